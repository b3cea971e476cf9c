//! Tries the law `replay`: wherever and whenever retries arrive, each operation counts once.

use super::law::OperationLaw;
use super::replicas::{HistoryRun, ModelReplica, TrialEnd, alternatives};
use super::views::{is_among, is_same, printed};
use rejoin_core::reconcile::update::Update;

pub(super) fn replay(
    run: &mut HistoryRun<'_, '_>,
    [a, b, c]: [ModelReplica; 3],
) -> Result<(), TrialEnd> {
    match elsewhere(run, a.clone(), b.clone()) {
        Ok(()) | Err(TrialEnd::Undecided) => {}
        end => return end,
    }
    for request in run.requests.clone() {
        let mut all = a.clone();
        run.merge(&mut all, &b)?;
        run.merge(&mut all, &c)?;
        check_unchanged(run, all, &run.retry(&request, 0))?;
    }
    crossed(run, a, b)
}

/// The first operation has its request id as actor, as in an exact bucket. Its retry arrives after the other operations: once
/// at the same replica, and once at a replica that has not heard of it.
fn elsewhere(
    run: &mut HistoryRun<'_, '_>,
    mut a: ModelReplica,
    mut b: ModelReplica,
) -> Result<(), TrialEnd> {
    let mut a_before = a.clone();
    run.renew(&mut a);
    let update = run.update(&mut a, 0);
    let retry = run.retry(&update, 0);
    run.accept(&mut a, &update)?;

    let mut later = a.clone();
    for index in 1..run.history.operations.len() {
        run.renew(&mut later);
        let other = run.update(&mut later, index);
        run.apply(&mut later, &other)?;
        run.apply(&mut b, &other)?;
    }
    check_unchanged(run, later, &retry)?;

    let b_before = b.clone();
    if run.apply(&mut b, &retry)?.is_none() {
        return Ok(());
    }
    let mut only_at_a = a.clone();
    run.merge(&mut only_at_a, &b_before)?;
    run.merge(&mut a, &b)?;
    if is_same(a.view(), only_at_a.view()) {
        return Ok(());
    }
    let mut only_at_b = a_before.clone();
    run.merge(&mut only_at_b, &b)?;
    run.merge(&mut a_before, &b_before)?;
    run.accept(&mut a_before, &retry)?;
    let once = [&only_at_a, &only_at_b, &a_before];
    if is_among(a.view(), &once.map(ModelReplica::view)) {
        return Ok(());
    }
    let problem = format!(
        "With the operation of {} applied once, it shows {}",
        update.by.actor,
        alternatives(&once)
    );
    Err(run.broken(OperationLaw::Replay, &a, problem))
}

/// Two operations end as unknown at A, and are retried at B in the other order.
fn crossed(
    run: &mut HistoryRun<'_, '_>,
    mut a: ModelReplica,
    mut b: ModelReplica,
) -> Result<(), TrialEnd> {
    if run.history.operations.len() < 2 {
        return Ok(());
    }
    run.merge(&mut a, &b)?;
    run.catch_up(&mut b, &a);
    let before = a.clone();
    let [first, second] = [0, 1].map(|index| {
        run.renew(&mut a);
        run.update(&mut a, index)
    });
    let (second_again, first_again) = (run.retry(&second, 0), run.retry(&first, 1));
    run.accept(&mut a, &first)?;
    run.accept(&mut a, &second)?;
    run.accept(&mut b, &second_again)?;
    run.accept(&mut b, &first_again)?;
    let mut merged = a.clone();
    run.merge(&mut merged, &b)?;
    let mut once = vec![a, b];
    let is_allowed = |once: &[ModelReplica]| {
        is_among(
            merged.view(),
            &Vec::from_iter(once.iter().map(ModelReplica::view)),
        )
    };
    // The two may also count as concurrent, each with the time of either attempt.
    for (one, other) in [
        (&first, &second_again),
        (&first_again, &second),
        (&first, &second),
        (&first_again, &second_again),
    ] {
        if is_allowed(&once) {
            break;
        }
        let (mut left, mut right) = (before.clone(), before.clone());
        run.accept(&mut left, one)?;
        run.accept(&mut right, other)?;
        run.merge(&mut left, &right)?;
        once.push(left);
    }
    if is_allowed(&once) {
        return Ok(());
    }
    let problem = format!(
        "With each of the two operations applied once, it shows {}",
        alternatives(&Vec::from_iter(&once))
    );
    Err(run.broken(OperationLaw::Replay, &merged, problem))
}

/// The replica already holds the operation.
fn check_unchanged(
    run: &mut HistoryRun<'_, '_>,
    mut later: ModelReplica,
    retry: &Update,
) -> Result<(), TrialEnd> {
    let expected = later.view().cloned();
    if run.apply(&mut later, retry)?.is_none() {
        let problem =
            "The last step is a retry, and its client would be told that nothing was stored";
        return Err(run.broken(OperationLaw::Replay, &later, problem.to_owned()));
    }
    if !is_same(later.view(), expected.as_ref()) {
        let problem = format!(
            "The last step is a retry, so it should still show {}",
            printed(expected.as_ref())
        );
        return Err(run.broken(OperationLaw::Replay, &later, problem));
    }
    Ok(())
}

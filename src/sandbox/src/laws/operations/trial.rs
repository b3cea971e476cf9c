//! Tries one law of operations on one history.
//!
//! Where an operation is refused in one of the compared runs, most laws decide nothing: a type may check its own state, as in "the
//! stock is never negative", and such a check is local by design.

use super::law::OperationLaw;
use super::parts::interleavings;
use super::queries::query;
use super::replicas::{HistoryRun, ModelReplica, TrialEnd, alternatives};
use super::retries::replay;
use super::views::{is_among, is_same, printed};
use rejoin_core::causality::version::Version;

/// Returns `Ok` if the law holds. For `Total`, it has the states and the delta that the history reached.
pub(super) fn try_law(
    run: &mut HistoryRun<'_, '_>,
    law: OperationLaw,
) -> Result<Vec<Version>, TrialEnd> {
    let [a, b, c] = run.set_up()?;
    match law {
        OperationLaw::Total => return total(run, [a, b, c]),
        OperationLaw::WholeState => whole_state(run, a, b)?,
        OperationLaw::Query => query(run, a, b)?,
        OperationLaw::Deterministic => deterministic(run, a)?,
        OperationLaw::Anonymous => anonymous(run, a)?,
        OperationLaw::Serial => serial(run, a, b)?,
        OperationLaw::NeedsLatest => needs_latest(run, a, b)?,
        OperationLaw::Convergent => convergent(run, [a, b, c])?,
        OperationLaw::Replay => replay(run, [a, b, c]).map_err(|end| match end {
            // Only a retry can give one writer two effects, so failing on that costs only `exact`.
            TrialEnd::Broken(mut failure) => {
                failure.law = OperationLaw::Replay;
                TrialEnd::Broken(failure)
            }
            end => end,
        })?,
    }
    Ok(Vec::new())
}

/// Each replica applies one operation, and then all merge.
fn total(
    run: &mut HistoryRun<'_, '_>,
    mut replicas: [ModelReplica; 3],
) -> Result<Vec<Version>, TrialEnd> {
    let mut reached = Vec::new();
    for (index, replica) in replicas
        .iter_mut()
        .enumerate()
        .take(run.history.operations.len())
    {
        let update = run.update(replica, index);
        let before = replica.clone();
        // Without a state the delta is the new state, whose view was just taken.
        if run.apply(replica, &update)?.is_some() && before.state.is_some() {
            reached = vec![run.delta(&before, replica, &update)?];
        }
    }
    reached.extend(replicas.iter().filter_map(|replica| replica.state.clone()));
    let [mut a, b, c] = replicas;
    run.merge(&mut a, &b)?;
    run.merge(&mut a, &c)?;
    Ok(reached)
}

/// Each operation is applied twice, because a retry has a delta too.
fn whole_state(
    run: &mut HistoryRun<'_, '_>,
    mut a: ModelReplica,
    b: ModelReplica,
) -> Result<(), TrialEnd> {
    run.merge(&mut a, &b)?;
    for index in 0..run.history.operations.len() {
        let update = run.update(&mut a, index);
        for _ in 0..2 {
            let before = a.clone();
            run.accept(&mut a, &update)?;
            let mut delta = before.clone();
            delta.state = Some(run.delta(&before, &a, &update)?);
            let mut merged = before;
            run.merge(&mut merged, &delta)?;
            if merged.bytes() != delta.bytes() {
                let problem = format!(
                    "The last delta is {}, but merging it into the state gives {}",
                    printed(delta.bytes()),
                    printed(merged.bytes())
                );
                return Err(run.broken(OperationLaw::WholeState, &a, problem));
            }
        }
    }
    Ok(())
}

fn deterministic(run: &mut HistoryRun<'_, '_>, before: ModelReplica) -> Result<(), TrialEnd> {
    let mut after = before.clone();
    let mut updates = Vec::new();
    for index in 0..run.history.operations.len() {
        let update = run.update(&mut after, index);
        run.apply(&mut after, &update)?;
        updates.push(update);
    }
    let count = updates.len();
    let problem = match run.apply_together(&before, updates)? {
        Ok(together) if together.state.as_ref() == after.bytes() => return Ok(()),
        Err(_) if run.history.is_extreme() => return Err(TrialEnd::Undecided),
        Err(failure) => format!("With the last {count} operations in one instance: {failure}"),
        Ok(together) => format!(
            "The state is {}, but with the last {count} operations in one instance it is {}",
            printed(after.bytes()),
            printed(together.state.as_ref())
        ),
    };
    Err(run.broken(OperationLaw::Deterministic, &after, problem))
}

fn anonymous(run: &mut HistoryRun<'_, '_>, mut one: ModelReplica) -> Result<(), TrialEnd> {
    let mut many = one.clone();
    let mut result = Err(TrialEnd::Undecided);
    for index in 0..run.history.operations.len() {
        let update = run.update(&mut one, index);
        let is_accepted = run.apply(&mut one, &update)?.is_some();
        run.renew(&mut many);
        let update = run.update(&mut many, index);
        let is_accepted_too = run.apply(&mut many, &update)?.is_some();
        let difference = match (is_accepted, is_accepted_too) {
            (false, false) => continue,
            (true, true) if is_same(one.view(), many.view()) => {
                result = Ok(());
                continue;
            }
            // One actor's total may overflow where those of several do not.
            (true, false) | (false, true) if run.history.is_extreme() => break,
            (_, true) => format!("it shows {}", printed(many.view())),
            (true, false) => "the operation is refused".to_owned(),
        };
        let actors = match index {
            0 => "the last operation".to_owned(),
            _ => format!("each of the last {} operations", index + 1),
        };
        let problem = format!(
            "With a new actor for {actors}, here {}, {difference}",
            update.by.actor
        );
        return Err(run.broken(OperationLaw::Anonymous, &one, problem));
    }
    result
}

fn serial(
    run: &mut HistoryRun<'_, '_>,
    mut a: ModelReplica,
    mut b: ModelReplica,
) -> Result<(), TrialEnd> {
    if run.history.operations.len() < 2 {
        return Err(TrialEnd::Undecided);
    }
    run.merge(&mut a, &b)?;
    run.catch_up(&mut b, &a);
    let before = a.clone();
    let first = run.update(&mut a, 0);
    let second = run.update(&mut b, 1);
    run.accept(&mut a, &first)?;
    run.accept(&mut b, &second)?;
    let mut in_order = a.clone();
    run.accept(&mut in_order, &second)?;
    let mut reversed = b.clone();
    run.accept(&mut reversed, &first)?;
    let mut merged = a.clone();
    run.merge(&mut merged, &b)?;
    let mut allowed = vec![in_order.view(), reversed.view()];
    if is_among(merged.view(), &allowed) {
        return Ok(());
    }
    let interleaved = interleavings(run, &before, [(&first, &a), (&second, &b)])?;
    allowed.extend(interleaved.iter().map(ModelReplica::view));
    if is_among(merged.view(), &allowed) {
        return Ok(());
    }
    let problem = format!(
        "One after the other, the last two operations show {}",
        alternatives(&[&in_order, &reversed])
    );
    Err(run.broken(OperationLaw::Serial, &merged, problem))
}

/// B has seen all that A has, and goes on. Then A applies the last operation without having heard of that.
fn needs_latest(
    run: &mut HistoryRun<'_, '_>,
    mut a: ModelReplica,
    mut b: ModelReplica,
) -> Result<(), TrialEnd> {
    let last = run.history.operations.len() - 1;
    run.merge(&mut b, &a)?;
    for index in 0..last {
        let update = run.update(&mut b, index);
        run.apply(&mut b, &update)?;
    }
    let update = run.update(&mut a, last);
    let mut informed = a.clone();
    if a.bytes() == b.bytes() || run.accept(&mut a, &update)? {
        return Err(TrialEnd::Undecided);
    }
    run.catch_up(&mut informed, &b);
    run.accept(&mut informed, &update)?;
    run.merge(&mut a, &b)?;
    if is_same(a.view(), informed.view()) {
        return Ok(());
    }
    let problem = format!(
        "Had A merged before its last operation, it would show {}",
        printed(informed.view())
    );
    Err(run.broken(OperationLaw::NeedsLatest, &a, problem))
}

/// The resolver's laws say the same, but are tried only on small states.
fn convergent(
    run: &mut HistoryRun<'_, '_>,
    mut replicas: [ModelReplica; 3],
) -> Result<(), TrialEnd> {
    if !run.history.is_large {
        return Err(TrialEnd::Undecided);
    }
    let mut earlier = run.earlier.clone();
    earlier.extend_from_slice(&replicas[..2]);
    for (index, replica) in replicas
        .iter_mut()
        .enumerate()
        .take(run.history.operations.len())
    {
        let update = run.update(replica, index);
        run.apply(replica, &update)?;
    }
    let [a, b, mut c] = replicas;
    let mut all = a.clone();
    run.merge(&mut all, &b)?;
    run.merge(&mut all, &c)?;
    run.merge(&mut c, &b)?;
    run.merge(&mut c, &a)?;
    if !is_same(all.view(), c.view()) {
        let problem = format!(
            "If C merges the states of B and A instead, it shows {}",
            printed(c.view())
        );
        return Err(run.broken(OperationLaw::Convergent, &all, problem));
    }
    for old in &earlier {
        let mut again = all.clone();
        run.merge(&mut again, old)?;
        if !is_same(again.view(), all.view()) {
            let problem = format!(
                "That last state is an earlier one, which showed {}, and should have changed nothing",
                printed(old.view())
            );
            return Err(run.broken(OperationLaw::Convergent, &again, problem));
        }
    }
    Ok(())
}

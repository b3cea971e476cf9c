//! Learns what the typical operations do: which of their names are fixed, and which of them never change a view.

use super::replicas::{HistoryRun, ModelReplica, TrialEnd};
use super::variation::Operation;
use super::views::{is_same, printed};
use std::collections::BTreeSet;

/// Long enough for an operation that ends a period to find one.
const PAUSE_MS: u64 = 400 * 24 * 3_600_000;

/// The names that users cannot choose, such as `add` in `{"op": "add"}`: with another in their place, more is refused.
pub(super) fn keywords(
    run: &mut HistoryRun<'_, '_>,
    typical: &[Operation],
) -> Result<BTreeSet<String>, TrialEnd> {
    let mut accepted_with = |old: &str, new: &str| {
        let [mut replica, ..] = run.set_up()?;
        let mut accepted = 0;
        for operation in typical {
            let update = run.next_update(
                &mut replica,
                operation.renamed(old, new).bytes,
                run.history.writers.now_ms(accepted, 0),
            );
            accepted += usize::from(run.apply(&mut replica, &update)?.is_some());
        }
        Ok::<_, TrialEnd>(accepted)
    };
    let usual = accepted_with("", "")?;
    let mut keywords = BTreeSet::new();
    for name in BTreeSet::from_iter(typical.iter().flat_map(Operation::names)) {
        if accepted_with(&name, "other")? < usual {
            keywords.insert(name);
        }
    }
    Ok(keywords)
}

/// The operations without an effect. A type's only operation may do nothing but create the key.
pub(super) fn idle(
    run: &mut HistoryRun<'_, '_>,
    typical: &[Operation],
    keywords: &BTreeSet<String>,
) -> Result<Vec<String>, TrialEnd> {
    let mut idle = Vec::new();
    for operation in typical.iter().filter(|_| typical.len() > 1) {
        if !has_effect(run, operation, typical, keywords)? {
            idle.push(printed(Some(&operation.bytes)));
        }
    }
    Ok(idle)
}

/// Whether the operation, or the same with other numbers or names, changes what is shown before or after typical ones.
fn has_effect(
    run: &mut HistoryRun<'_, '_>,
    operation: &Operation,
    typical: &[Operation],
    keywords: &BTreeSet<String>,
) -> Result<bool, TrialEnd> {
    let [empty, ..] = run.set_up()?;
    let mut forms = vec![
        operation.clone(),
        operation.with_numbers(1_000_000),
        operation.with_numbers(-1),
    ];
    let others = typical
        .iter()
        .flat_map(Operation::names)
        .filter(|name| !keywords.contains(name));
    let others = BTreeSet::from_iter(others.take(typical.len()).chain(["other".to_owned()]));
    for name in operation
        .names()
        .iter()
        .filter(|name| !keywords.contains(*name))
        .take(2)
    {
        forms.extend(others.iter().map(|other| operation.renamed(name, other)));
    }
    forms.dedup();
    for form in &forms {
        let alone = after(run, &empty, form, 0)?;
        let mut all = empty.clone();
        for other in typical {
            let one = after(run, &empty, other, 0)?;
            all = after(run, &all, other, 0)?;
            let pairs = [
                (after(run, &one, form, 1)?, &one),
                (after(run, &all, form, PAUSE_MS)?, &all),
                (after(run, &alone, other, 0)?, &one),
            ];
            if pairs.iter().any(|(with, without)| {
                without.state.is_some() && !is_same(with.view(), without.view())
            }) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn after(
    run: &mut HistoryRun<'_, '_>,
    replica: &ModelReplica,
    operation: &Operation,
    later_ms: u64,
) -> Result<ModelReplica, TrialEnd> {
    let mut replica = replica.clone();
    let update = run.next_update(
        &mut replica,
        operation.bytes.clone(),
        run.history.writers.now_ms(0, later_ms),
    );
    run.apply(&mut replica, &update)?;
    Ok(replica)
}

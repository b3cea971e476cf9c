//! The orders in which the parts of two concurrent operations can take effect.
//!
//! An operation such as `{"remove": ["milk"], "add": {"milk": 1}}` is two operations in one, and no replica can keep another's
//! parts from coming between them. Two of these leave two of milk, as if both removals came first.
//!
//! Invariant: an operation is taken apart only if the type accepts each of its JSON fields as an operation.

use super::replicas::{HistoryRun, ModelReplica, TrialEnd};
use bytes::Bytes;
use rejoin_core::reconcile::update::Update;
use serde_json::{Map, Value};

/// Four parts have 24 orders, and five have 120.
const PARTS_MAX: usize = 4;

/// The replica `before` after each order of the parts that it accepts. None if neither update has several parts.
///
/// Each update comes with the replica that has applied it.
pub(super) fn interleavings(
    run: &mut HistoryRun<'_, '_>,
    before: &ModelReplica,
    updates: [(&Update, &ModelReplica); 2],
) -> Result<Vec<ModelReplica>, TrialEnd> {
    let mut parts = Vec::new();
    for (update, after) in updates {
        let fields = fields_of(update);
        let mut is_compound = fields.len() > 1;
        for field in &fields {
            // One part may be valid only once another has been applied.
            is_compound = is_compound
                && (applied(run, before, field)?.is_some()
                    || applied(run, after, field)?.is_some());
        }
        if is_compound {
            parts.extend(fields);
        } else {
            parts.push(update.clone());
        }
    }
    if parts.len() > PARTS_MAX {
        return Err(TrialEnd::Undecided);
    }
    let mut results = Vec::new();
    if parts.len() > updates.len() {
        add_orders(run, before.clone(), &parts, &mut results)?;
    }
    Ok(results)
}

fn fields_of(update: &Update) -> Vec<Update> {
    let fields: Map<String, Value> = serde_json::from_slice(&update.operation).unwrap_or_default();
    let alone = |field| Update {
        operation: Bytes::from(Value::Object(Map::from_iter([field])).to_string()),
        ..update.clone()
    };
    fields.into_iter().map(alone).collect()
}

fn add_orders(
    run: &mut HistoryRun<'_, '_>,
    replica: ModelReplica,
    parts: &[Update],
    results: &mut Vec<ModelReplica>,
) -> Result<(), TrialEnd> {
    for (index, part) in parts.iter().enumerate() {
        if let Some(next) = applied(run, &replica, part)? {
            let rest = [&parts[..index], &parts[index + 1..]].concat();
            add_orders(run, next, &rest, results)?;
        } else if run.history.is_extreme() {
            return Err(TrialEnd::Undecided); // Concurrent operations can pass a limit at which this order is refused.
        }
    }
    if parts.is_empty() {
        results.push(replica);
    }
    Ok(())
}

/// None if the type refuses the part, or fails on it: its author never claimed that it is an operation.
fn applied(
    run: &mut HistoryRun<'_, '_>,
    replica: &ModelReplica,
    part: &Update,
) -> Result<Option<ModelReplica>, TrialEnd> {
    let mut replica = replica.clone();
    let update = run.next_update(&mut replica, part.operation.clone(), part.by.now_ms);
    match run.apply(&mut replica, &update) {
        Ok(Some(_)) => Ok(Some(replica)),
        Ok(None) | Err(TrialEnd::Broken(_)) => Ok(None),
        Err(end) => Err(end),
    }
}

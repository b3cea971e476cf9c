//! The law `query`: a type's answers follow from its view.
//!
//! It needs no specification of a query. It makes states that show the same but were reached differently, and compares their answers.
//!
//! Invariant: one trial makes a bounded number of states, however long its history is.

use super::law::OperationLaw;
use super::replicas::{HistoryRun, ModelReplica, TrialEnd};
use super::views::{is_same, printed};
use bytes::Bytes;

/// Every subset of so many operations is applied.
const COMBINED_OPERATIONS_MAX: usize = 3;

pub(super) fn query(
    run: &mut HistoryRun<'_, '_>,
    a: ModelReplica,
    b: ModelReplica,
) -> Result<(), TrialEnd> {
    let replicas = related_states(run, a, b)?;
    let Some(last) = replicas.last() else {
        return Err(TrialEnd::Undecided);
    };
    for query in run.queries(last)? {
        drop(run.query(last, &query)?);
        for (index, replica) in replicas.iter().enumerate() {
            let is_twin = |other: &&ModelReplica| {
                other.bytes() != replica.bytes() && is_same(other.view(), replica.view())
            };
            if let Some(twin) = replicas[..index].iter().find(is_twin) {
                compare(run, &query, replica, twin)?;
            }
        }
    }
    Ok(())
}

/// Leaving operations out gives states without a removed member, and merging gives states that hold an operation twice.
fn related_states(
    run: &mut HistoryRun<'_, '_>,
    a: ModelReplica,
    mut b: ModelReplica,
) -> Result<Vec<ModelReplica>, TrialEnd> {
    let mut replicas = vec![a];
    for index in 0..run.history.operations.len().min(COMBINED_OPERATIONS_MAX) {
        for mut replica in replicas.clone() {
            run.renew(&mut replica);
            let update = run.update(&mut replica, index);
            run.apply(&mut replica, &update)?;
            replicas.push(replica);
        }
    }
    replicas.push(b.clone());
    for replica in replicas.iter().rev().skip(1).take(2) {
        run.merge(&mut b, replica)?;
    }
    replicas.push(b);
    replicas.retain(|replica| replica.state.is_some());
    Ok(replicas)
}

fn compare(
    run: &mut HistoryRun<'_, '_>,
    query: &Bytes,
    replica: &ModelReplica,
    twin: &ModelReplica,
) -> Result<(), TrialEnd> {
    let answers = [run.query(replica, query)?, run.query(twin, query)?];
    let [own, other] = match answers {
        [Ok(own), Ok(other)] if is_same(Some(&own), Some(&other)) => return Ok(()),
        [Err(own), Err(other)] if own == other => return Ok(()),
        answers => answers.map(|answer| match answer {
            Ok(value) => printed(Some(&value)),
            Err(code) => format!("the refusal `{code}`"),
        }),
    };
    let problem = format!(
        "The query {} gives {own}, but {other} for the state {}, which shows the same",
        printed(Some(query)),
        printed(twin.bytes())
    );
    Err(run.broken(OperationLaw::Query, replica, problem))
}

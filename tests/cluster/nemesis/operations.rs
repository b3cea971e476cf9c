//! The operations of a history: what began, how it ended, and whether it all happened in one calm.
//!
//! A calm begins when the cluster has settled, and ends with the next fault, or with a node that ends by itself.

use super::history::{Line, Record};
use crate::checker::elements::operation::{End, Operation};
use std::collections::BTreeMap;

/// All operations in the order in which they began.
pub fn of(lines: &[Line]) -> Vec<Operation> {
    let mut operations: BTreeMap<u64, Operation> = BTreeMap::new();
    let mut calm = None;
    for line in lines {
        match &line.record {
            Record::Began {
                op,
                client,
                node,
                bucket,
                key,
                action,
            } => {
                let operation = Operation {
                    client: *client,
                    node: *node,
                    bucket: bucket.clone(),
                    key: key.clone(),
                    action: action.clone(),
                    began_us: line.at_us,
                    calm,
                    end: None,
                };
                assert!(operations.insert(*op, operation).is_none(), "op {op} twice");
            }
            Record::Ended {
                op,
                outcome,
                seen,
                siblings,
                primaries,
                ..
            } => {
                let operation = operations.get_mut(op).expect("it began");
                operation.calm = operation.calm.filter(|_| operation.calm == calm);
                operation.end = Some(End {
                    at_us: line.at_us,
                    outcome: *outcome,
                    seen: seen.clone(),
                    siblings: *siblings,
                    primaries: *primaries,
                });
            }
            Record::Calm { .. } => calm = Some(line.at_us),
            Record::Strikes { .. } | Record::Died { .. } => calm = None,
            _ => {}
        }
    }
    operations.into_values().collect()
}

//! Judges a run from its file: the checker has the keys, and this the nodes.

use super::buckets::promise;
use super::history::{Line, Record};
use super::operations;
use super::schedule::Kind;
use crate::checker::elements::operation::Operation;
use crate::checker::elements::{Ending, KeyHistory, Place, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// Copies of every key, unless the history says otherwise.
const COPIES: u32 = 3;

/// What must not happen to the cluster itself.
#[derive(Debug, PartialEq, Eq)]
pub enum Incident {
    Unsettled {
        why: String,
    },
    /// A node ended by itself, and nothing was wrong with its disk.
    Crashed {
        node: usize,
        window: Option<usize>,
    },
}

/// The keys of `workloads`.
pub fn judge(lines: &[Line]) -> Verdict {
    let operations = operations::of(lines);
    let mut by_key: BTreeMap<Place, Vec<&Operation>> = BTreeMap::new();
    for operation in &operations {
        by_key.entry(operation.place()).or_default().push(operation);
    }
    let mut endings = endings(lines);
    let n = lines
        .iter()
        .find_map(|line| match line.record {
            Record::Replicas { copies } => Some(copies),
            _ => None,
        })
        .unwrap_or(COPIES);
    let mut verdict = Verdict::default();
    for (place, operations) in by_key {
        verdict.add(&KeyHistory {
            place,
            promise: promise(place.0),
            copies: n,
            operations,
            ending: endings.remove(&place).unwrap_or_default(),
        });
    }
    verdict
}

/// The cluster settles between faults, and only a disk may end a node.
pub fn incidents(lines: &[Line]) -> Vec<Incident> {
    let mut incidents = Vec::new();
    let mut bad_disks: BTreeSet<(usize, usize)> = BTreeSet::new();
    for line in lines {
        match &line.record {
            Record::Unsettled { why } => {
                let why = why.clone();
                incidents.push(Incident::Unsettled { why });
            }
            Record::Strikes {
                window,
                kind: Kind::Flip | Kind::ReadOnly | Kind::Damaged | Kind::FailingReads,
                victims,
            } => bad_disks.extend(victims.iter().map(|node| (*window, *node))),
            Record::Died { node, window } => {
                let (node, window) = (*node, *window);
                if !window.is_some_and(|window| bad_disks.contains(&(window, node))) {
                    incidents.push(Incident::Crashed { node, window });
                }
            }
            _ => {}
        }
    }
    incidents
}

fn endings(lines: &[Line]) -> BTreeMap<Place<'_>, Ending<'_>> {
    let mut endings: BTreeMap<Place, Ending> = BTreeMap::new();
    for line in lines {
        match &line.record {
            Record::Final {
                bucket, key, seen, ..
            } => {
                let seen = seen.iter().map(String::as_str).collect();
                endings.entry((bucket, key)).or_default().seen = Some(seen);
            }
            Record::Copy {
                bucket, key, hash, ..
            } => {
                let ending = endings.entry((bucket, key)).or_default();
                ending.hashes.insert(*hash);
                ending.copies += 1;
            }
            _ => {}
        }
    }
    endings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::elements::Finding;
    use crate::checker::elements::operation::{Action, Outcome};
    use crate::nemesis::buckets::UNION;

    fn lines(records: impl IntoIterator<Item = Record>) -> Vec<Line> {
        let lines = (0..).zip(records);
        lines
            .map(|(at_us, record)| Line { at_us, record })
            .collect()
    }

    fn strike(kind: Kind) -> Record {
        Record::Strikes {
            window: 4,
            kind,
            victims: vec![2],
        }
    }

    fn operation(op: u64, action: Action) -> [Record; 2] {
        let began = Record::Began {
            op,
            client: 1,
            node: 0,
            bucket: UNION.to_owned(),
            key: "k".to_owned(),
            action,
        };
        let ended = Record::Ended {
            op,
            outcome: Outcome::Ok,
            seen: Vec::new(),
            siblings: 0,
            primaries: 2,
            why: String::new(),
        };
        [began, ended]
    }

    #[test]
    fn a_node_that_ends_by_itself_has_crashed_unless_its_disk_was_bad() {
        let window = Some(4);
        let found = |kind, node| incidents(&lines([strike(kind), Record::Died { node, window }]));
        assert_eq!(found(Kind::Flip, 2), []);
        for (kind, node) in [(Kind::Flip, 3), (Kind::Full, 2), (Kind::Pause, 2)] {
            assert_eq!(found(kind, node), [Incident::Crashed { node, window }]);
        }
    }

    #[test]
    fn a_cluster_that_does_not_settle_is_an_incident() {
        let why = || "3 hints".to_owned();
        let found = incidents(&lines([Record::Unsettled { why: why() }]));
        assert_eq!(found, [Incident::Unsettled { why: why() }]);
    }

    #[test]
    fn the_checker_gets_the_calms_and_the_ending_of_a_run() {
        let (bucket, key) = (|| UNION.to_owned(), || "k".to_owned());
        let findings = |between: Option<Record>| {
            let mut records = vec![Record::Calm { after_ms: 0 }];
            records.extend(operation(0, Action::Add("a".to_owned())));
            records.extend(between);
            records.extend(operation(1, Action::Read));
            records.push(Record::Final {
                bucket: bucket(),
                key: key(),
                seen: vec!["a".to_owned()],
                siblings: 1,
            });
            records.extend((0..COPIES).map(|number| Record::Copy {
                bucket: bucket(),
                key: key(),
                node: format!("n{number}"),
                hash: 7,
            }));
            Vec::from_iter(judge(&lines(records)).findings)
        };
        let backwards = Finding::Backwards {
            key: key(),
            element: "a".to_owned(),
        };
        assert_eq!(findings(None), [backwards]);
        assert_eq!(findings(Some(strike(Kind::Kill))), []);
    }
}

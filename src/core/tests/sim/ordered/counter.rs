//! A model of the counter type: a total for each actor, merged by maximum.
//!
//! Increment number `n` adds one to the `n`-th octal digit, so a sum shows how often each increment was counted.

use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::codec::{Reader, Writer};
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::{StateView, TypeRefusal, Update, UpdateEffect, UpdateOutcome};
use std::collections::BTreeMap;

/// Octal digits in a sum.
pub const INCREMENTS: u8 = 42;

/// A bad version of the plugin, which applies operations to an empty state.
pub const FORGETFUL: Digest = Digest([2; 32]);

/// Under which actor the model counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ActorChoice {
    /// The one that the coordinator gives it.
    Given,
    /// Broken: the coordinating node's name.
    NodeName,
    /// Broken: where the key has no value, the actor that this process used last, as if there were no marks.
    ReusedAfterDelete,
}

/// The plugin on all nodes.
pub struct CounterType {
    choice: ActorChoice,
    /// For `ReusedAfterDelete`: the name that each given actor counts under, and the last one of each process.
    aliases: BTreeMap<String, String>,
    last: BTreeMap<String, String>,
}

/// For each actor, its last operation and its total.
#[derive(Debug, Default)]
pub struct Counter(BTreeMap<String, (u64, u128)>);

impl Counter {
    pub fn merged<'a>(siblings: impl IntoIterator<Item = &'a Version>) -> Self {
        let mut merged = Self::default();
        for bytes in siblings.into_iter().filter_map(Version::bytes) {
            let mut reader = Reader::new(bytes.clone());
            while reader.remaining() > 0 {
                let actor = reader.text("an actor", 64).expect("a state");
                let counter = reader.number().expect("a state");
                let total = sum_in(&reader.raw(16).expect("a state"));
                let entry = merged.0.entry(actor).or_default();
                *entry = (entry.0.max(counter), entry.1.max(total));
            }
        }
        merged
    }

    pub fn sum(&self) -> u128 {
        self.0.values().map(|(_, total)| total).sum()
    }

    fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        for (actor, (counter, total)) in &self.0 {
            writer.bytes(actor.as_bytes());
            writer.number(*counter);
            writer.raw(&total.to_be_bytes());
        }
        writer.finish()
    }

    fn view(&self) -> StateView {
        StateView {
            value: self.sum().to_be_bytes().to_vec().into(),
            content_type: String::new(),
        }
    }
}

impl CounterType {
    pub fn new(choice: ActorChoice) -> Self {
        Self {
            choice,
            aliases: BTreeMap::new(),
            last: BTreeMap::new(),
        }
    }

    pub fn answer(&mut self, node: &str, question: &Question) -> Answer {
        match &question.ask {
            Ask::Resolve(siblings) => Answer::Resolved {
                resolution: Resolution::Merged(Counter::merged(siblings.iter()).encode()),
                fuel: 1,
            },
            Ask::Apply {
                siblings,
                operations,
            } => {
                let is_read = question.binding.digest != FORGETFUL;
                let mut counter = Counter::merged(siblings.iter().filter(|_| is_read));
                let apply = |update| {
                    let before = counter.view();
                    let outcome = self.apply(node, &mut counter, update);
                    (
                        outcome,
                        UpdateEffect::Shown {
                            is_changed: counter.view() != before,
                            earlier: Some(before.value),
                            view: counter.view(),
                        },
                    )
                };
                let (outcomes, effects) = operations.iter().map(apply).unzip();
                let exists = !counter.0.is_empty();
                Answer::Applied {
                    state: exists.then(|| counter.encode()),
                    view: exists.then(|| counter.view()),
                    outcomes,
                    effects,
                    parts: Vec::new(),
                    fuel: 1,
                }
            }
            Ask::View(state) => Answer::Viewed {
                view: Ok(Counter::merged([&Version::value(state.clone(), 0)]).view()),
                fuel: 1,
            },
            Ask::Validate(_)
            | Ask::Review(_)
            | Ask::Parse(_)
            | Ask::Fit(_)
            | Ask::Finish(_)
            | Ask::Upgrade { .. }
            | Ask::Query { .. } => {
                panic!("the bucket has no validator, editor or queries")
            }
        }
    }

    fn apply(&mut self, node: &str, counter: &mut Counter, update: &Update) -> UpdateOutcome {
        let number = update.operation[0];
        if is_refused(number) {
            return UpdateOutcome::Refused(TypeRefusal {
                code: "unlucky".to_owned(),
                message: String::new(),
            });
        }
        let actor = self.actor(node, &update.by.actor, counter.0.is_empty());
        let (last, total) = counter.0.entry(actor).or_default();
        if *last < update.by.counter || self.choice != ActorChoice::Given {
            *last = update.by.counter;
            *total += 1 << (3 * number);
        }
        UpdateOutcome::Accepted {
            needs_latest: number.is_multiple_of(7),
        }
    }

    fn actor(&mut self, node: &str, given: &str, is_absent: bool) -> String {
        match (self.choice, given.split_once('.')) {
            (ActorChoice::NodeName, _) => node.to_owned(),
            (ActorChoice::ReusedAfterDelete, Some((process, _))) => {
                let reused = self.last.get(process).filter(|_| is_absent);
                let name = reused.map_or(given, String::as_str).to_owned();
                let name = self.aliases.entry(given.to_owned()).or_insert(name);
                self.last.insert(process.to_owned(), name.clone());
                name.clone()
            }
            _ => given.to_owned(),
        }
    }
}

pub fn is_refused(number: u8) -> bool {
    number % 13 == 12
}

/// How often a sum has counted an increment.
pub fn count_in(sum: u128, number: u8) -> u8 {
    (sum >> (3 * number)) as u8 & 7
}

/// The number in a view.
pub fn sum_in(view: &[u8]) -> u128 {
    u128::from_be_bytes(view.try_into().expect("16 bytes"))
}

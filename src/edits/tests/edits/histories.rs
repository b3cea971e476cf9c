//! Random histories of three replicas and four writers, judged by the checker.
//!
//! `REJOIN_SEED` replays one and prints its steps, `REJOIN_SEEDS` sets how many are tried, and `REJOIN_SEED_BASE` the first of them.
//!
//! Invariant: whatever a run does follows from its seed.

use crate::checker::{Fault, Finding, History, Rule, Saves, Shape};
use crate::defaults::set_aside_at;
use crate::replica::{Base, Replica, variants};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

const SEEDS: u64 = 200;
const SAVES: usize = 40;
/// In the small ones, edits meet more often.
pub const SHAPES: [Shape; 5] = [
    Shape::DOCUMENT,
    Shape::ITEM,
    Shape::Record(&[("items", Shape::Keyed(&Shape::ITEM))]),
    Shape::Record(&[
        ("title", Shape::Number),
        ("groups", Shape::Each(&Shape::Set)),
    ]),
    Shape::Record(&[("tags", Shape::Set), ("favourite", Shape::ITEM)]),
];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Mutant {
    None,
    NoDeferral,
    NoOwnDots,
}

struct World {
    rng: ChaCha8Rng,
    mutant: Mutant,
    shape: Shape,
    rule: Rule,
    other_kind: f64,
    switching: f64,
    history: History,
    all: Saves,
    replicas: [(Replica, Saves); 3],
    writers: [(Base, Saves); 4],
    sides: [u8; 3],
    reads_deferrals: bool,
    /// Saves call some of their values defaults, which may then be hidden by a concurrent one.
    has_defaults: bool,
    has_read_deferral: bool,
    is_traced: bool,
}

impl World {
    fn new(seed: u64, mutant: Mutant) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let shape = SHAPES[rng.random_range(0..SHAPES.len())];
        Self {
            mutant,
            shape,
            rule: if rng.random_bool(0.2) {
                Rule::WinnerOnly
            } else {
                Rule::Siblings
            },
            other_kind: [0.0, 0.1][rng.random_range(0..2)],
            switching: [0.0, 0.3, 1.0][rng.random_range(0..3)],
            history: History::new(shape),
            all: Saves::new(),
            replicas: [0, 1, 2].map(|node| {
                (
                    Replica::new(node, &shape.layout().to_string()),
                    Saves::new(),
                )
            }),
            writers: Default::default(),
            sides: [0; 3],
            reads_deferrals: !seed.is_multiple_of(4),
            has_defaults: seed % 3 == 1,
            has_read_deferral: false,
            is_traced: number("REJOIN_SEED").is_some(),
            rng,
        }
    }

    fn run(mut self) -> Result<(), Finding> {
        for _ in 0..SAVES {
            if self.rng.random_bool(0.15) {
                self.sides = [(); 3].map(|()| self.rng.random_range(0..3));
                self.check_joins()?;
            }
            if self.rng.random_bool(0.05) {
                self.replicas[self.rng.random_range(0..3)].0.actor.1 += 1;
            }
            let writer = [0, 0, 0, 0, 1, 1, 1, 2, 2, 3][self.rng.random_range(0..10)];
            if self
                .rng
                .random_bool(if self.writers[writer].0.documents.is_empty() {
                    0.8
                } else {
                    0.2
                })
            {
                self.read(writer)?;
            }
            let at = self.coordinator(writer);
            self.save(writer, at);
            for other in [(at + 1) % 3, (at + 2) % 3] {
                if self.sides[other] == self.sides[at] && self.rng.random_bool(0.8) {
                    self.send(at, other);
                }
            }
            if self.rng.random_bool(0.4) {
                self.read(writer)?;
            }
        }
        self.check_joins()
    }

    fn coordinator(&mut self, writer: usize) -> usize {
        if self.rng.random_bool(self.switching) {
            self.rng.random_range(0..3)
        } else {
            writer % 3
        }
    }

    fn send(&mut self, source: usize, target: usize) {
        let [source, target] = self.replicas.get_disjoint_mut([source, target]).unwrap();
        target.0.join(&source.0);
        target.1.extend(&source.1);
    }

    fn read(&mut self, writer: usize) -> Result<(), Finding> {
        let at = self.coordinator(writer);
        let (replica, known) = &self.replicas[at];
        let mut base = replica.read();
        self.trace(format_args!(
            "read at {at} {known:?}: {}",
            base.documents.join(" | ")
        ));
        if self.mutant == Mutant::None {
            for (shown, rule) in self.judged(&values(&base)) {
                first(self.history.check_side(known, shown, rule))?;
            }
        }
        if !self.history.has_all_causes(known) {
            if !self.reads_deferrals {
                return Ok(());
            }
            self.has_read_deferral = true;
        }
        // As if a resolver had decided.
        if base.documents.len() > 1 && self.rng.random_bool(0.6) {
            base.documents = vec![
                base.documents
                    .remove(self.rng.random_range(0..base.documents.len())),
            ];
        }
        self.writers[writer] = (base, known.clone());
        Ok(())
    }

    /// With defaults, each sibling must be right by itself, but not every value has to be in one.
    fn judged<'v>(&self, siblings: &'v [Value]) -> Vec<(&'v [Value], Rule)> {
        if self.has_defaults && self.rule == Rule::Siblings && !siblings.is_empty() {
            Vec::from_iter(siblings.chunks(1).map(|one| (one, Rule::Any)))
        } else {
            vec![(siblings, self.rule)]
        }
    }

    fn draw(&mut self, from: &[Value]) -> Option<Value> {
        if from.is_empty() {
            return Some(self.shape.draw(&mut self.rng));
        }
        let mut to = from[self.rng.random_range(0..from.len())].clone();
        for _ in 0..self.rng.random_range(1..3) {
            self.shape.edit(&mut to, self.other_kind, &mut self.rng);
        }
        self.rng.random_bool(0.98).then_some(to)
    }

    fn save(&mut self, writer: usize, at: usize) {
        let (mut base, mut shown) = self.writers[writer].clone();
        if base.documents.is_empty() && self.rng.random() {
            (base, shown) = Default::default();
        }
        // Under a validator, nothing is deferred.
        if self.rule == Rule::WinnerOnly && !shown.is_subset(&self.replicas[at].1) {
            self.send((at + 1) % 3, at);
            self.send((at + 2) % 3, at);
        }
        let from = values(&base);
        let to = self.draw(&from);
        let text = to.as_ref().map(Value::to_string);
        let number = self.history.note(&from, to.as_ref(), &shown);
        self.trace(format_args!(
            "save {number} at {at} {:?} shown {shown:?}: {} => {}",
            self.replicas[at].1,
            base.documents.join(" | "),
            text.as_deref().unwrap_or("null")
        ));
        let (replica, known) = &mut self.replicas[at];
        let is_current = shown == *known && values(&replica.read()) == from;
        let before = base.seen.clone();
        let saved = replica.save_then(&mut base, text.as_deref(), |document, save, layout| {
            if self.mutant == Mutant::NoDeferral {
                document.abandon(&[save.dot]);
            }
            if let Some(text) = text.as_ref().filter(|_| self.has_defaults) {
                let mut paths = leaves(&serde_json::from_str(text).unwrap());
                paths.retain(|_| self.rng.random());
                set_aside_at(
                    document,
                    save,
                    layout,
                    text,
                    &Value::from(paths).to_string(),
                );
            }
            if self.rule == Rule::WinnerOnly
                && let all @ [_, _, ..] = &variants(document, layout)[..]
            {
                let winner = &all[self.rng.random_range(0..all.len())];
                document.keep_only(winner, save.dot, save.at_ms);
                assert_eq!(
                    variants(document, layout),
                    std::slice::from_ref(winner),
                    "only the winner stays"
                );
            }
        });
        if self.mutant == Mutant::NoOwnDots {
            base.seen = before;
        } else if is_current && self.mutant == Mutant::None {
            assert_eq!(
                values(&replica.read()),
                to.as_slice(),
                "a current writer reads back its save"
            );
            assert!(saved.voided.is_empty(), "{saved:?}");
        }
        for saves in [known, &mut shown, &mut self.all] {
            saves.insert(number);
        }
        self.writers[writer] = (base, shown);
    }

    /// Heals copies of the replicas, in several orders.
    fn check_joins(&self) -> Result<(), Finding> {
        let mut results = Vec::new();
        let mut copies = Vec::from_iter(self.replicas.iter().map(|(replica, _)| replica.clone()));
        // The last one joins the first three results.
        for order in [[0, 1, 2], [2, 1, 0], [2, 0, 1], [3, 4, 5]] {
            let mut healed = copies[order[0]].clone();
            for index in &order[1..] {
                healed.join(&copies[*index]);
            }
            copies.push(healed.clone());
            let base = healed.read();
            self.trace(format_args!(
                "healed {order:?}: {}",
                base.documents.join(" | ")
            ));
            assert_eq!(
                healed.load().deferred(),
                [],
                "no deferral outlives a partition"
            );
            let mut shown = values(&base);
            shown.iter_mut().for_each(sort_lists);
            if !results.contains(&shown) {
                for (shown, rule) in self.judged(&shown) {
                    first(self.history.check(&self.all, shown, rule))?;
                }
                results.push(shown);
            }
        }
        // Whether such a writer saw a stamp can no longer be told once the addition under it has gone.
        assert!(
            results.len() == 1 || self.has_read_deferral || self.mutant != Mutant::None,
            "the order of joins matters"
        );
        Ok(())
    }

    #[expect(clippy::print_stdout, reason = "the test runner captures it")]
    fn trace(&self, line: std::fmt::Arguments) {
        if self.is_traced {
            println!("{line}");
        }
    }
}

fn first(findings: Vec<Finding>) -> Result<(), Finding> {
    findings.into_iter().next().map_or(Ok(()), Err)
}

fn values(base: &Base) -> Vec<Value> {
    base.documents
        .iter()
        .map(|text| serde_json::from_str(text).unwrap())
        .collect()
}

/// The paths of all numbers and strings outside sets.
fn leaves(value: &Value) -> Vec<Vec<Value>> {
    let members = match value {
        Value::Object(fields) => Vec::from_iter(
            fields
                .iter()
                .map(|(name, field)| (name.clone().into(), field)),
        ),
        Value::Array(items) => Vec::from_iter(
            items
                .iter()
                .filter_map(|item| Some((item.get("id")?.clone(), item))),
        ),
        _ => return vec![Vec::new()],
    };
    let within = |(step, member): (Value, &Value)| {
        let paths = leaves(member).into_iter();
        paths.map(move |path| [vec![step.clone()], path].concat())
    };
    members.into_iter().flat_map(within).collect()
}

fn sort_lists(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(sort_lists);
            items.sort_by_cached_key(Value::to_string);
        }
        Value::Object(fields) => fields.values_mut().for_each(sort_lists),
        _ => {}
    }
}

fn number(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().expect("a number"))
}

#[test]
fn every_edit_holds_in_fresh_seeds() {
    let (base, count) = seeds(SEEDS);
    let failures = Vec::from_iter((0..count).filter_map(|index| {
        let seed = base.wrapping_add(index);
        let world = World::new(seed, Mutant::None);
        let setting = format!(
            "{:?}, other kinds {}, switching {}",
            world.rule, world.other_kind, world.switching
        );
        let failure = match std::panic::catch_unwind(|| world.run()) {
            Ok(result) => format!("{:?}", result.err()?),
            Err(panic) => panic
                .downcast_ref::<String>()
                .cloned()
                .unwrap_or_else(|| format!("{:?}", panic.downcast_ref::<&str>())),
        };
        Some(format!("REJOIN_SEED={seed} ({setting}): {failure}"))
    }));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A list takes the place of `null`, and later loses its implied addition. It then looks like one that a save has converted.
#[test]
fn stale_save_is_not_refused_under_a_rule_that_has_never_changed() {
    World::new(3_266, Mutant::None).run().unwrap();
}

/// `null` replaces an object, and then loses to another object that is itself replaced. Only spares are left.
#[test]
fn replaced_value_stays_hidden_when_its_successor_is_spare_too() {
    let world = World::new(69_307_074_195_552_258, Mutant::None);
    world.run().unwrap();
}

#[test]
fn variants_without_deferral_or_own_dots_are_caught() {
    for mutant in [Mutant::NoDeferral, Mutant::NoOwnDots] {
        let mut missing = BTreeSet::from([Fault::RevivedRemoval, Fault::OverwrittenChange]);
        let is_caught = (0..SEEDS)
            .filter_map(|seed| World::new(seed, mutant).run().err())
            .any(|finding| {
                missing.remove(&finding.fault);
                missing.is_empty()
            });
        assert!(is_caught, "{mutant:?} never had {missing:?}");
    }
}

/// The first seed, and how many there are.
pub fn seeds(count_default: u64) -> (u64, u64) {
    let now = UNIX_EPOCH.elapsed().unwrap().as_micros() as u64;
    match number("REJOIN_SEED") {
        Some(seed) => (seed, 1),
        None => (
            number("REJOIN_SEED_BASE").unwrap_or(now),
            number("REJOIN_SEEDS").unwrap_or(count_default),
        ),
    }
}

//! Runs one editing history: the plugin plays the clients, and merges what they put.
//!
//! Invariant: two results are compared only if each has taken in every update, so a smaller history fails for no new reason.

use super::history::{Delivery, EditHistory, EditStep};
use super::report::{EditCoverage, FailedEdits};
use crate::guest::call_types::{EditKind, EditRequest};
use crate::laws::bounds::{SHOWN_BYTES_MAX, TYPE_CHECKED_ONE_IN};
use crate::laws::equality::is_same;
use crate::laws::examiner::{CheckAbort, Examiner, Frame};
use crate::laws::law::Law;
use crate::laws::outcome::{TrialOutcome, first_difference};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::update::{Update, UpdateWriter};
use std::collections::{BTreeMap, BTreeSet};

/// What is asked of the plugin as a bucket's type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TypeDuty {
    /// It is not examined as a type.
    Untyped,
    /// `view` accepts what clients put. The operations have a check of their own.
    Views,
    /// It also lists no operations, so `apply` takes what clients put.
    TakesUpdates,
}

impl TypeDuty {
    pub fn of(examiner: &mut Examiner<'_>, frame: &Frame) -> Result<Self, CheckAbort> {
        if !examiner.candidate.is_typed {
            return Ok(Self::Untyped);
        }
        Ok(match examiner.operations(frame)? {
            Ok(operations) if operations.is_empty() => Self::TakesUpdates,
            _ => Self::Views,
        })
    }
}

/// Why a history did not run to its end.
pub(super) enum SessionEnd {
    /// The resolver kept or deleted the siblings where a client needs one state.
    Undecided,
    Broken(Box<FailedEdits>),
    Aborted(CheckAbort),
}

impl From<CheckAbort> for SessionEnd {
    fn from(abort: CheckAbort) -> Self {
        Self::Aborted(abort)
    }
}

/// What a client or a replica holds.
#[derive(Clone, Default)]
struct Held {
    /// Several if the resolver has kept them.
    siblings: Vec<Version>,
    /// The ids of the edits that it has taken in.
    edits: BTreeSet<u32>,
}

impl Held {
    fn value(&self) -> Option<&Bytes> {
        match &self.siblings[..] {
            [only] => only.bytes(),
            _ => None,
        }
    }
}

/// An edit that was made.
struct Made {
    /// Counts from 1, as in the report.
    number: usize,
    kind: EditKind,
    update: Held,
    state: Held,
}

/// One run of a history.
pub(super) struct EditSession<'a, 'b> {
    examiner: &'a mut Examiner<'b>,
    frame: &'a Frame,
    duty: TypeDuty,
    /// As far as it has run.
    history: EditHistory,
    clients: BTreeMap<u32, Held>,
    made: BTreeMap<u32, Made>,
    sentences: Vec<String>,
}

impl<'a, 'b> EditSession<'a, 'b> {
    pub fn new(examiner: &'a mut Examiner<'b>, frame: &'a Frame, duty: TypeDuty) -> Self {
        Self {
            examiner,
            frame,
            duty,
            history: EditHistory {
                steps: Vec::new(),
                delivery: Delivery::nothing(),
            },
            clients: BTreeMap::new(),
            made: BTreeMap::new(),
            sentences: Vec::new(),
        }
    }

    /// Takes the steps, and compares each delivery with merging the updates in order. `Ok` if some could be compared.
    pub fn run(&mut self, steps: &[EditStep], deliveries: &[Delivery]) -> Result<(), SessionEnd> {
        for step in steps {
            self.history.steps.push(*step);
            match *step {
                EditStep::Edit {
                    id,
                    actor,
                    kind,
                    seed,
                } => self.edit(id, EditRequest { actor, kind, seed })?,
                EditStep::Sync { from, to } => self.sync(from, to)?,
            }
        }
        let mut in_order = Held::default();
        let updates: Vec<Held> = self.made.values().map(|made| made.update.clone()).collect();
        for update in updates {
            in_order = self.merge(vec![in_order, update], "Merging the updates in order")?;
        }
        let Some(expected) = in_order.value() else {
            return Err(SessionEnd::Undecided);
        };
        self.check_storable(expected, "the merge of all updates", true)?;
        let mut verdict = Err(SessionEnd::Undecided);
        for delivery in deliveries {
            self.history.delivery = delivery.clone();
            let delivered = self.deliver(delivery)?;
            if delivered.edits == in_order.edits && delivered.siblings.len() <= 1 {
                self.compare(expected, delivered.value())?;
                if self.made.len() > 1 {
                    verdict = Ok(());
                }
            }
        }
        verdict
    }

    /// Counts this history and its edits.
    pub fn add_to(&self, coverage: &mut EditCoverage) {
        coverage.histories += 1;
        for made in self.made.values() {
            match made.kind {
                EditKind::Add => coverage.additions += 1,
                EditKind::Remove => coverage.removals += 1,
                EditKind::Replace => coverage.replacements += 1,
            }
        }
    }

    /// What the clients have put.
    pub fn updates(&self) -> Vec<Version> {
        self.made
            .values()
            .flat_map(|made| made.update.siblings.clone())
            .collect()
    }

    /// What the clients hold at the end.
    pub fn states(&self) -> Vec<Version> {
        self.clients
            .values()
            .flat_map(|held| held.siblings.clone())
            .collect()
    }

    fn edit(&mut self, id: u32, request: EditRequest) -> Result<(), SessionEnd> {
        let EditRequest { actor, kind, .. } = request;
        let before = self.clients.get(&actor).cloned().unwrap_or_default();
        let state = before.value();
        if state.is_none() && !before.edits.is_empty() {
            return Err(SessionEnd::Undecided);
        }
        let verb = match kind {
            EditKind::Add => "adds",
            EditKind::Remove => "removes",
            EditKind::Replace => "replaces",
        };
        let value = match self.examiner.edit(self.frame, state, request)? {
            Ok(Some(value)) => value,
            Ok(None) => return Ok(()),
            Err(failure) => {
                let problem =
                    format!("When actor {actor} {verb} something, `edit` fails: {failure}");
                return Err(self.broken(Law::Editable, problem));
            }
        };
        let number = self.made.len() + 1;
        let name = format!("u{number}");
        self.sentences.push(format!(
            "Actor {actor} {verb} something: {name} = {}",
            printed(&value)
        ));
        let update = Held {
            siblings: vec![Version::value(value.clone(), u64::from(id) + 1)],
            edits: BTreeSet::from([id]),
        };
        let made = Made {
            number,
            kind,
            update: update.clone(),
            state: Held::default(),
        };
        self.made.insert(id, made);
        let checks_type = id.is_multiple_of(TYPE_CHECKED_ONE_IN);
        self.check_storable(&value, &name, checks_type)?;

        let after = self.merge(
            vec![before.clone(), update],
            &format!("Merging {name} into the state of its actor"),
        )?;
        if let Some((state, changed)) = state.zip(after.value())
            && self.is_same(state, changed)?
        {
            let what = if state == changed {
                "bytes as before: `resolve` lost the edit, or it changed nothing"
            } else {
                "fingerprint as before"
            };
            let problem = format!("With {name}, the state of actor {actor} has the same {what}");
            return Err(self.broken(Law::Discerning, problem));
        }
        if checks_type && self.duty == TypeDuty::TakesUpdates {
            self.check_applied(&before, value, &after, &name)?;
        }
        self.made
            .entry(id)
            .and_modify(|made| made.state = after.clone());
        self.clients.insert(actor, after);
        Ok(())
    }

    fn sync(&mut self, from: u32, to: u32) -> Result<(), SessionEnd> {
        let [theirs, own] =
            [from, to].map(|actor| self.clients.get(&actor).cloned().unwrap_or_default());
        if !theirs.edits.is_subset(&own.edits) {
            self.sentences
                .push(format!("Actor {to} merges the state of actor {from}"));
            let merged = self.merge(vec![own, theirs], "That merge")?;
            self.clients.insert(to, merged);
        }
        Ok(())
    }

    fn deliver(&mut self, delivery: &Delivery) -> Result<Held, SessionEnd> {
        Ok(match delivery {
            Delivery::Update(id) => self
                .made
                .get(id)
                .map(|made| made.update.clone())
                .unwrap_or_default(),
            Delivery::State(id) => self
                .made
                .get(id)
                .map(|made| made.state.clone())
                .unwrap_or_default(),
            Delivery::Merge(parts) => {
                let parts = parts
                    .iter()
                    .map(|part| self.deliver(part))
                    .collect::<Result<_, _>>()?;
                let expression = self.expression(delivery).unwrap_or_default();
                self.merge(parts, &format!("Then {expression}"))?
            }
        })
    }

    /// `what` names the merge, in case it fails.
    fn merge(&mut self, parts: Vec<Held>, what: &str) -> Result<Held, SessionEnd> {
        let mut held = Held::default();
        for part in parts {
            held.siblings.extend(part.siblings);
            held.edits.extend(part.edits);
        }
        if held.siblings.len() < 2 {
            return Ok(held);
        }
        let may_decline = self.duty == TypeDuty::Untyped;
        match self.examiner.merge(self.frame, held.siblings.clone())? {
            TrialOutcome::One(merged) if !merged.is_tombstone() => held.siblings = vec![merged],
            TrialOutcome::One(_) if may_decline => held.siblings.clear(),
            TrialOutcome::Kept if may_decline => {}
            outcome => {
                return Err(self.broken(Law::Total, format!("{what} gives no value: {outcome}")));
            }
        }
        Ok(held)
    }

    /// A client must be able to put this value.
    fn check_storable(
        &mut self,
        value: &Bytes,
        name: &str,
        checks_type: bool,
    ) -> Result<(), SessionEnd> {
        if let Some(refusal) = self.examiner.parse_refusal(self.frame, value)? {
            return Err(self.broken(Law::Editable, format!("`parse` refuses {name}: {refusal}")));
        }
        if checks_type
            && self.duty != TypeDuty::Untyped
            && let Some(refusal) = self.examiner.view_refusal(self.frame, value)?
        {
            return Err(self.broken(Law::Editable, format!("`view` refuses {name}: {refusal}")));
        }
        Ok(())
    }

    /// An update has to have the same effect as an operation and as a put.
    fn check_applied(
        &mut self,
        before: &Held,
        operation: Bytes,
        after: &Held,
        name: &str,
    ) -> Result<(), SessionEnd> {
        let by = UpdateWriter {
            actor: "sample".to_owned(),
            counter: self.made.len() as u64,
            now_ms: 0,
        };
        let Some(delta) =
            self.examiner
                .delta(self.frame, before.value(), &Update::new(operation, by))?
        else {
            let problem =
                format!("The type lists no operations, and `apply` does not take {name} as one");
            return Err(self.broken(Law::Editable, problem));
        };
        let delta = Held {
            siblings: vec![Version::value(delta, 0)],
            ..Held::default()
        };
        let applied = self.merge(
            vec![before.clone(), delta],
            &format!("Merging the delta of {name}"),
        )?;
        if let Some((applied, put)) = applied.value().zip(after.value())
            && !self.is_same(applied, put)?
        {
            let problem =
                format!("Applying {name} as an operation gives another state than putting it");
            return Err(self.broken(Law::Editable, problem));
        }
        Ok(())
    }

    fn compare(&mut self, expected: &Bytes, got: Option<&Bytes>) -> Result<(), SessionEnd> {
        let difference = match got {
            None => "it is a delete".to_owned(),
            Some(got) if self.is_same(expected, got)? => return Ok(()),
            Some(got) => self.difference(expected, got)?,
        };
        let expression = self.expression(&self.history.delivery).unwrap_or_default();
        let problem =
            format!("Then {expression} differs from merging the updates in order: {difference}");
        Err(self.broken(Law::Convergent, problem))
    }

    /// Shows the fingerprints if there are any, because the values differ in harmless ways too.
    fn difference(&mut self, expected: &Bytes, got: &Bytes) -> Result<String, CheckAbort> {
        let mut pair = [expected.clone(), got.clone()];
        let mut what = "value";
        if self.examiner.traits().has_equality {
            what = "fingerprint";
            for value in &mut pair {
                *value = self
                    .examiner
                    .fingerprint(self.frame, value)?
                    .unwrap_or_default();
            }
        }
        let [expected, got] = pair;
        let detail = first_difference(&expected, &got).map(|detail| format!("; {detail}"));
        Ok(format!(
            "expected the {what} {}, got {}{}",
            printed(&expected),
            printed(&got),
            detail.unwrap_or_default()
        ))
    }

    fn is_same(&mut self, left: &Bytes, right: &Bytes) -> Result<bool, SessionEnd> {
        is_same(self.examiner, self.frame, left, right)?.map_err(|failure| {
            self.broken(
                Law::Total,
                format!("`fingerprint` fails on a merged value: {failure}"),
            )
        })
    }

    /// A delivery as the report writes it; `None` if it holds nothing.
    fn expression(&self, delivery: &Delivery) -> Option<String> {
        match delivery {
            Delivery::Update(id) => Some(format!("u{}", self.made.get(id)?.number)),
            Delivery::State(id) => Some(format!("the state after u{}", self.made.get(id)?.number)),
            Delivery::Merge(parts) => {
                let mut parts: Vec<String> = parts
                    .iter()
                    .filter_map(|part| self.expression(part))
                    .collect();
                match parts.len() {
                    0 | 1 => parts.pop(),
                    _ => Some(format!("resolve({})", parts.join(", "))),
                }
            }
        }
    }

    fn broken(&self, law: Law, problem: String) -> SessionEnd {
        SessionEnd::Broken(Box::new(FailedEdits {
            law,
            history: self.history.clone(),
            updates: self.updates(),
            steps: self.sentences.clone(),
            problem,
        }))
    }
}

fn printed(value: &[u8]) -> String {
    let shown = &value[..value.len().min(SHOWN_BYTES_MAX)];
    let rest = if shown.len() < value.len() { "…" } else { "" };
    format!("\"{}\"{rest}", shown.escape_ascii())
}

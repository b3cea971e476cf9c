//! Puts questions to one plugin and counts what they cost.
//!
//! An answer goes through the same `check_resolution` as in a node, so what is compared is what would be stored. Judges nothing.
//!
//! Invariant: a failure that another node might not have ends the check; it is never an outcome.

use super::bounds::{CALL_OVERHEAD_FUEL, FINGERPRINT_KEPT_BYTES_MAX, LIBRARY_FUEL_TIMES};
use super::outcome::TrialOutcome;
use crate::guest::call_types::{EditRequest, TypeCall, UpdateDelta};
use bytes::Bytes;
use rejoin_core::bucket::{Binding, GuestLimits, Scaling};
use rejoin_core::causality::ancestry::assume_ancestor;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::{GUEST_WALL_MS_MAX, KEY_BYTES_MAX};
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_core::reconcile::update::{TypeRefusal, Update};
use rejoin_core::reconcile::verdict::{NULL_RESULT, Verdict, check_resolution};
use std::collections::{BTreeMap, BTreeSet};

/// Part of the reason with which `max`, `min` and `newest` keep two numbers (`plugins/script/rules/rules.js`).
const UNIT_DOUBT: &str = " times in different units; ";

/// Whoever runs plugins.
pub trait GuestRunner {
    /// Asks one, on this thread. Also returns the whole cost of the call in fuel, the start of the instance included.
    fn ask(&self, question: &Question) -> (Answer, u64);

    /// The same for the plugin's upcaster, under the question's key and binding. The upgraded value counts as merged.
    fn upgrade(&self, _: &Question, value: &Bytes) -> (Answer, u64) {
        (
            Answer::Resolved {
                resolution: Resolution::Merged(value.clone()),
                fuel: 0,
            },
            0,
        )
    }

    /// Calls a data type's `apply` alone, under the question's key and binding.
    fn delta(
        &self,
        question: &Question,
        _: Option<&Bytes>,
        _: &Update,
    ) -> TypeCall<Result<UpdateDelta, TypeRefusal>> {
        lacks(question, "updater")
    }

    /// The typical operations of a data type, under the question's binding.
    fn operations(&self, question: &Question) -> TypeCall<Vec<Bytes>> {
        lacks(question, "updater")
    }

    /// The same for its typical queries.
    fn queries(&self, question: &Question) -> TypeCall<Vec<Bytes>> {
        lacks(question, "querier")
    }

    /// What a plugin brings that changes how it is examined.
    fn traits(&self, _: Digest) -> PluginTraits {
        PluginTraits::default()
    }

    /// Calls `fingerprint`, under the question's key and binding.
    fn fingerprint(&self, question: &Question, _: &Bytes) -> TypeCall<Bytes> {
        lacks(question, "equality")
    }

    /// Calls `edit`, under the question's key and binding.
    fn edit(
        &self,
        question: &Question,
        _: Option<&Bytes>,
        _: EditRequest,
    ) -> TypeCall<Option<Bytes>> {
        lacks(question, "editor")
    }

    /// Whether nothing more is to be asked: the node is going down.
    fn is_stopping(&self) -> bool {
        false
    }
}

/// The optional parts of a plugin that hold under any terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PluginTraits {
    pub has_equality: bool,
    pub is_editor: bool,
    pub declares_memory: bool,
    pub is_script: bool,
}

/// What is examined, and under which terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub digest: Digest,
    /// Fuel of each call.
    pub fuel: u64,
    /// Bytes of a value in the bucket.
    pub value_bytes_max: usize,
    pub is_resolver: bool,
    pub is_validator: bool,
    pub is_upcaster: bool,
    /// It is examined as a bucket's type, so bytes that its `view` refuses are never stored.
    pub is_typed: bool,
}

/// Why an examination cannot go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CheckAbort {
    /// Calls or fuel are spent.
    Spent,
    /// This node's fault.
    Host(GuestFailure),
    /// The node is going down.
    Stopped,
}

/// What all calls of a case have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    pub key: Bytes,
    pub params: Bytes,
    pub ancestor: Option<Bytes>,
}

/// One examination.
pub struct Examiner<'a> {
    guests: &'a dyn GuestRunner,
    pub candidate: Candidate,
    traits: PluginTraits,
    calls_left: u64,
    fuel_left: u64,
    has_met_a_limit: bool,
    /// A law was broken only with bytes that a typed bucket does not store.
    pub has_excused: bool,
    /// The last merge that was answered has kept its siblings with `UNIT_DOUBT`.
    has_doubted_units: bool,
    /// Fuel of each call that was answered.
    pub fuels: Vec<u64>,
    /// If set, records the siblings and the outcome of each merge.
    pub calls: Option<Vec<(Vec<Version>, TrialOutcome)>>,
    /// Answers to lists of the case at hand. A plugin that is asked twice answers the same, or breaks a law.
    known: BTreeMap<Vec<Version>, TrialOutcome>,
    /// Likewise, by value.
    fingerprints: BTreeMap<Bytes, Bytes>,
    parsed: BTreeSet<Bytes>,
    /// Likewise, by state and request.
    edits: BTreeMap<(Option<Bytes>, EditRequest), Option<Bytes>>,
}

impl<'a> Examiner<'a> {
    pub fn new(guests: &'a dyn GuestRunner, candidate: Candidate) -> Self {
        Self {
            guests,
            traits: guests.traits(candidate.digest),
            candidate,
            calls_left: 0,
            fuel_left: 0,
            has_met_a_limit: false,
            has_excused: false,
            has_doubted_units: false,
            fuels: Vec::new(),
            calls: None,
            known: BTreeMap::new(),
            fingerprints: BTreeMap::new(),
            parsed: BTreeSet::new(),
            edits: BTreeMap::new(),
        }
    }

    pub fn traits(&self) -> PluginTraits {
        self.traits
    }

    /// Sets what may be spent from now on.
    pub fn grant(&mut self, calls: u64, fuel: u64) {
        (self.calls_left, self.fuel_left) = (calls, fuel);
    }

    /// What is left of it.
    pub fn left(&self) -> (u64, u64) {
        (self.calls_left, self.fuel_left)
    }

    /// Another key and other params make other questions.
    pub fn forget(&mut self) {
        self.known.clear();
        self.fingerprints.clear();
        self.parsed.clear();
        self.edits.clear();
        self.has_met_a_limit = false;
    }

    /// The outcome for these siblings, if the current case has asked for it.
    pub fn remembered(&self, siblings: &[Version]) -> Option<&TrialOutcome> {
        self.known.get(siblings)
    }

    /// Whether a call on the current case ran out of fuel, memory, stack or room for its answer.
    pub fn has_met_a_limit(&self) -> bool {
        self.has_met_a_limit
    }

    /// Pays for one call, or for other work of the host, unless the check has to end.
    pub fn spend(&mut self, fuel: u64) -> Result<(), CheckAbort> {
        if self.calls_left == 0 || self.fuel_left == 0 {
            return Err(CheckAbort::Spent);
        }
        if self.guests.is_stopping() {
            return Err(CheckAbort::Stopped);
        }
        self.calls_left -= 1;
        self.fuel_left = self.fuel_left.saturating_sub(CALL_OVERHEAD_FUEL + fuel);
        Ok(())
    }

    /// The question that a node would ask about these siblings, if any.
    pub fn question(&self, frame: &Frame, mut siblings: Vec<Version>) -> Option<Question> {
        assume_ancestor(&mut siblings, frame.ancestor.as_ref());
        Some(Question {
            ask: Ask::Resolve(Siblings::new(canonical(siblings))?),
            ..self.blank_question(frame)
        })
    }

    fn blank_question(&self, frame: &Frame) -> Question {
        Question::blank(key(&frame.key), self.binding(frame))
    }

    /// What the node makes of these siblings: canonical order, one alone stands for itself, none is a delete.
    pub fn merge(
        &mut self,
        frame: &Frame,
        siblings: Vec<Version>,
    ) -> Result<TrialOutcome, CheckAbort> {
        let mut live: Vec<Version> = siblings;
        live.retain(|sibling| !sibling.is_tombstone());
        match live.len() {
            0 => Ok(TrialOutcome::One(Version::tombstone(0))),
            1 => Ok(TrialOutcome::One(live.remove(0))),
            _ => self.resolve_as_given(frame, &canonical(live)),
        }
    }

    /// What the plugin makes of the siblings in this order.
    pub fn resolve_as_given(
        &mut self,
        frame: &Frame,
        siblings: &[Version],
    ) -> Result<TrialOutcome, CheckAbort> {
        if let Some(known) = self.known.get(siblings)
            && self.calls.is_none()
        {
            return Ok(known.clone());
        }
        let outcome = match self.resolve_anew(frame, siblings)? {
            TrialOutcome::Priced(outcome, _) => *outcome,
            outcome => outcome,
        };
        self.known.insert(siblings.to_vec(), outcome.clone());
        if let Some(calls) = &mut self.calls {
            calls.push((siblings.to_vec(), outcome.clone()));
        }
        Ok(outcome)
    }

    /// The same with its fuel, and never from memory.
    pub fn resolve_anew(
        &mut self,
        frame: &Frame,
        siblings: &[Version],
    ) -> Result<TrialOutcome, CheckAbort> {
        let binding = self.binding(frame);
        let mut given = siblings.to_vec();
        assume_ancestor(&mut given, frame.ancestor.as_ref());
        let ask = match Siblings::try_from(given) {
            Ok(given) => Ask::Resolve(given),
            Err(_) => {
                let only = siblings.first().cloned().unwrap_or(Version::tombstone(0));
                return Ok(TrialOutcome::Priced(Box::new(TrialOutcome::One(only)), 0));
            }
        };
        let answer = self.ask(frame, binding.clone(), ask)?;
        let fuel = match &answer {
            Answer::Resolved { fuel, .. }
            | Answer::Judged { fuel, .. }
            | Answer::Applied { fuel, .. }
            | Answer::Viewed { fuel, .. } => *fuel,
            Answer::Failed(failure) => return Ok(TrialOutcome::Failed(failure.to_string())),
        };
        let keeps = matches!(
            &answer,
            Answer::Resolved {
                resolution: Resolution::KeepSiblings(_),
                ..
            }
        );
        self.has_doubted_units = matches!(
            &answer,
            Answer::Resolved { resolution: Resolution::KeepSiblings(reason), .. } if reason.contains(UNIT_DOUBT)
        );
        let value_bytes_max = self.candidate.value_bytes_max;
        let outcome = match check_resolution(answer, &binding, siblings, value_bytes_max) {
            Verdict::One { version, .. } => TrialOutcome::One(Version {
                merged_by: None,
                ..version
            }),
            Verdict::Siblings { reason } if keeps || reason == NULL_RESULT => TrialOutcome::Kept,
            Verdict::Siblings { reason } => TrialOutcome::Failed(reason),
        };
        Ok(TrialOutcome::Priced(Box::new(outcome), fuel))
    }

    /// Whether a rule keeps the siblings in this order because it cannot tell the units of two times.
    pub fn doubts_units(
        &mut self,
        frame: &Frame,
        siblings: &[Version],
    ) -> Result<bool, CheckAbort> {
        self.has_doubted_units = false;
        self.resolve_anew(frame, siblings)?;
        Ok(self.has_doubted_units)
    }

    /// What the plugin's upcaster makes of a value; `None` if it fails.
    pub fn upgrade(&mut self, frame: &Frame, value: &Bytes) -> Result<Option<Bytes>, CheckAbort> {
        self.spend(0)?;
        Ok(
            match self.account(self.guests.upgrade(&self.blank_question(frame), value))? {
                Answer::Resolved {
                    resolution: Resolution::Merged(upgraded),
                    ..
                } => Some(upgraded),
                _ => None,
            },
        )
    }

    /// What a validator says of a value, with its fuel.
    pub fn judge(
        &mut self,
        frame: &Frame,
        validator: Binding,
        value: &Version,
    ) -> Result<TrialOutcome, CheckAbort> {
        match self.ask(frame, validator, Ask::Validate(value.clone()))? {
            Answer::Judged { judgement, fuel } => {
                let outcome = match judgement {
                    Judgement::Accepted => TrialOutcome::Accepted,
                    Judgement::Refused { code, message } => {
                        TrialOutcome::Refused(format!("{code}: {message}"))
                    }
                };
                Ok(TrialOutcome::Priced(Box::new(outcome), fuel))
            }
            Answer::Failed(failure) => Ok(TrialOutcome::Failed(failure.to_string())),
            _ => Ok(TrialOutcome::Refused("it resolved".to_owned())),
        }
    }

    /// Why a typed bucket would not store these bytes; `None` if it would.
    pub fn view_refusal(
        &mut self,
        frame: &Frame,
        state: &Bytes,
    ) -> Result<Option<String>, CheckAbort> {
        Ok(
            match self.ask(frame, self.binding(frame), Ask::View(state.clone()))? {
                Answer::Viewed {
                    view: Err(refusal), ..
                } => Some(refusal.to_string()),
                Answer::Failed(failure) => Some(failure.to_string()),
                _ => None,
            },
        )
    }

    /// The delta of an operation; `None` if the data type refuses it or fails.
    pub fn delta(
        &mut self,
        frame: &Frame,
        state: Option<&Bytes>,
        update: &Update,
    ) -> Result<Option<Bytes>, CheckAbort> {
        self.spend(0)?;
        let call = self
            .guests
            .delta(&self.blank_question(frame), state, update);
        let made = self.account_type_call(call)?.ok().and_then(Result::ok);
        Ok(made.map(|made| made.delta))
    }

    /// The typical operations of a data type.
    pub fn operations(
        &mut self,
        frame: &Frame,
    ) -> Result<Result<Vec<Bytes>, GuestFailure>, CheckAbort> {
        self.spend(0)?;
        self.account_type_call(self.guests.operations(&self.blank_question(frame)))
    }

    /// The same for its typical queries.
    pub fn queries(
        &mut self,
        frame: &Frame,
    ) -> Result<Result<Vec<Bytes>, GuestFailure>, CheckAbort> {
        self.spend(0)?;
        self.account_type_call(self.guests.queries(&self.blank_question(frame)))
    }

    /// Why the plugin's editor would not let a client put this value; `None` if it would.
    pub fn parse_refusal(
        &mut self,
        frame: &Frame,
        value: &Bytes,
    ) -> Result<Option<String>, CheckAbort> {
        if self.parsed.contains(value) {
            return Ok(None);
        }
        match self.ask(frame, self.binding(frame), Ask::Parse(value.clone()))? {
            Answer::Judged {
                judgement: Judgement::Refused { message, .. },
                ..
            } => Ok(Some(message)),
            Answer::Failed(failure) => Ok(Some(failure.to_string())),
            _ => {
                self.parsed.insert(value.clone());
                Ok(None)
            }
        }
    }

    /// Whether a client could put each of these siblings. Without an editor it can put any bytes.
    pub fn parses_all(&mut self, frame: &Frame, siblings: &[Version]) -> Result<bool, CheckAbort> {
        if self.traits.is_editor {
            for value in siblings.iter().filter_map(Version::bytes) {
                if self.parse_refusal(frame, value)?.is_some() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    pub fn fingerprint(
        &mut self,
        frame: &Frame,
        value: &Bytes,
    ) -> Result<Result<Bytes, GuestFailure>, CheckAbort> {
        if let Some(known) = self.fingerprints.get(value) {
            return Ok(Ok(known.clone()));
        }
        self.spend(0)?;
        let call = self
            .guests
            .fingerprint(&self.library_question(frame), value);
        let made = self.account_type_call(call)?;
        match &made {
            Ok(fingerprint) if fingerprint.len() <= FINGERPRINT_KEPT_BYTES_MAX => {
                self.fingerprints.insert(value.clone(), fingerprint.clone());
            }
            Ok(_) => {}
            Err(failure) => self.has_met_a_limit |= is_limit(failure),
        }
        Ok(made)
    }

    /// What a client puts after one edit; `None` if the state allows no such edit.
    pub fn edit(
        &mut self,
        frame: &Frame,
        state: Option<&Bytes>,
        request: EditRequest,
    ) -> Result<Result<Option<Bytes>, GuestFailure>, CheckAbort> {
        let asked = (state.cloned(), request);
        if let Some(known) = self.edits.get(&asked) {
            return Ok(Ok(known.clone()));
        }
        self.spend(0)?;
        let call = self
            .guests
            .edit(&self.library_question(frame), state, request);
        let made = self.account_type_call(call)?;
        if let Ok(update) = &made {
            self.edits.insert(asked, update.clone());
        }
        Ok(made)
    }

    fn library_question(&self, frame: &Frame) -> Question {
        let mut question = self.blank_question(frame);
        question.binding.fuel *= LIBRARY_FUEL_TIMES;
        question
    }

    /// The plugin under the frame's params.
    pub fn binding(&self, frame: &Frame) -> Binding {
        Binding {
            digest: self.candidate.digest,
            params: frame.params.clone(),
            fuel: self.candidate.fuel,
            limits: patient(),
            needs_ancestor: false,
            // Declared memory applies only where memory may grow.
            scaling: if self.traits.declares_memory {
                Scaling::Memory
            } else {
                Scaling::Off
            },
        }
    }

    pub(super) fn ask(
        &mut self,
        frame: &Frame,
        binding: Binding,
        ask: Ask,
    ) -> Result<Answer, CheckAbort> {
        self.spend(0)?;
        let question = Question {
            key: key(&frame.key),
            binding,
            ask,
        };
        self.account(self.guests.ask(&question))
    }

    fn account(&mut self, (answer, cost): (Answer, u64)) -> Result<Answer, CheckAbort> {
        match &answer {
            Answer::Failed(failure) if !failure.is_deterministic() => {
                return Err(CheckAbort::Host(failure.clone()));
            }
            Answer::Failed(failure) => self.has_met_a_limit |= is_limit(failure),
            answer => self.fuels.extend(answer.fuel()),
        }
        self.fuel_left = self.fuel_left.saturating_sub(cost);
        Ok(answer)
    }

    fn account_type_call<R>(
        &mut self,
        call: TypeCall<R>,
    ) -> Result<Result<R, GuestFailure>, CheckAbort> {
        let cost = call_cost(call.start_fuel + call.fuel, call.memory_bytes);
        self.fuel_left = self.fuel_left.saturating_sub(cost);
        match call.result {
            Err(failure) if !failure.is_deterministic() => Err(CheckAbort::Host(failure)),
            result => Ok(result),
        }
    }
}

/// What a call costs, in fuel. Mapping and clearing the memory burns no fuel, but takes time.
pub(super) fn call_cost(fuel: u64, memory_bytes: usize) -> u64 {
    fuel + memory_bytes as u64 / 32
}

fn lacks<R>(question: &Question, role: &'static str) -> TypeCall<R> {
    TypeCall::failed(GuestFailure::WrongRole {
        digest: question.binding.digest,
        role,
    })
}

/// Only the message tells these limits from other traps; `a_limit_on_a_large_case_is_no_fault` holds the wording.
pub(super) fn is_limit(failure: &GuestFailure) -> bool {
    let message = failure.to_string();
    let limits = ["refused more", "stack exhausted", "the limit here"];
    matches!(failure, GuestFailure::OutOfFuel { .. })
        || limits.iter().any(|limit| message.contains(limit))
}

/// A guest sees the key's bytes only; a sample without a usable key gets one.
fn key(bytes: &Bytes) -> Key {
    let bucket = BucketName::new("sample").expect("a good name");
    let usable = (1..=KEY_BYTES_MAX).contains(&bytes.len());
    let bytes = match usable {
        true => bytes.clone(),
        false => Bytes::from_static(b"sample"),
    };
    Key::new(bucket, bytes).expect("a key within its bounds")
}

/// Fuel decides: the clock of a busy node must not.
fn patient() -> GuestLimits {
    GuestLimits {
        wall_ms: GUEST_WALL_MS_MAX,
        ..GuestLimits::default()
    }
}

//! Replicas of one key that apply operations and merge, by asking a data type what a node would ask.
//!
//! Each replica remembers the events that led to its state, so that a failure can be told as a story.
//!
//! Invariant: writers keep the promises of `wit/updater-v1`: a state that holds an actor's operation holds its earlier ones.

mod setup;

use super::history::{ClockStyle, History, REPLICAS};
use super::law::OperationLaw;
use super::report::FailedHistory;
use super::variation::Operation;
use super::views::{JSON_BYTES_MAX, printed};
use crate::laws::examiner::{CheckAbort, Examiner, Frame, is_limit};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::{Ask, canonical};
use rejoin_core::reconcile::update::{TypeRefusal, Update, UpdateOutcome, UpdateWriter};
use std::collections::BTreeMap;
use std::rc::Rc;

/// Answers that one run remembers.
const KNOWN_MAX: usize = 128;

/// Why a trial ends before its law is seen to hold.
pub(super) enum TrialEnd {
    /// The history says nothing about the law.
    Undecided,
    Broken(FailedHistory),
    Aborted(CheckAbort),
}

impl From<CheckAbort> for TrialEnd {
    fn from(abort: CheckAbort) -> Self {
        Self::Aborted(abort)
    }
}

/// One replica. A clone continues as an alternative to the original.
#[derive(Clone)]
pub(super) struct ModelReplica {
    name: char,
    pub state: Option<Version>,
    view: Option<Bytes>,
    actor: String,
    /// The actor's next counter.
    counter: u64,
    /// By their position in the run.
    events: BTreeMap<usize, Rc<Event>>,
}

impl ModelReplica {
    pub fn view(&self) -> Option<&Bytes> {
        self.view.as_ref()
    }

    pub fn bytes(&self) -> Option<&Bytes> {
        self.state.as_ref().and_then(Version::bytes)
    }
}

struct Event {
    replica: char,
    action: Action,
    result: EventResult,
}

enum Action {
    Apply(Update),
    Merge {
        from: char,
    },
    /// In words.
    Other(String),
}

enum EventResult {
    Shows(Option<Bytes>),
    Refused(TypeRefusal),
    Failed,
}

/// The plugin's answer to `Ask::Apply`.
#[derive(Clone)]
pub(super) struct Applied {
    pub state: Option<Bytes>,
    view: Option<Bytes>,
    outcomes: Vec<UpdateOutcome>,
}

/// The run of one history, which all laws share.
pub(super) struct HistoryRun<'a, 'b> {
    examiner: &'a mut Examiner<'b>,
    frame: &'a Frame,
    pub history: &'a History,
    actors: usize,
    events: usize,
    /// The clock after the steps of the setup so far.
    tick: usize,
    waited_ms: u64,
    /// The replicas and the number of actors after the setup.
    ready: Option<([ModelReplica; REPLICAS], usize)>,
    /// Some of the states that the setup has passed through.
    pub earlier: Vec<ModelReplica>,
    /// Some of its accepted operations that have an actor of their own.
    pub requests: Vec<Update>,
    /// The laws take many of the same steps.
    known: Vec<(Ask, Applied)>,
}

impl<'a, 'b> HistoryRun<'a, 'b> {
    pub fn new(examiner: &'a mut Examiner<'b>, frame: &'a Frame, history: &'a History) -> Self {
        Self {
            examiner,
            frame,
            history,
            actors: 0,
            events: 0,
            tick: 0,
            waited_ms: 0,
            ready: None,
            earlier: Vec::new(),
            requests: Vec::new(),
            known: Vec::new(),
        }
    }

    /// Gives the replica a new actor, whose counters start at 1.
    pub fn renew(&mut self, replica: &mut ModelReplica) {
        replica.actor = self.new_actor();
        replica.counter = 1;
    }

    /// The history's operation of this index, with the replica's next writer.
    pub fn update(&self, replica: &mut ModelReplica, index: usize) -> Update {
        let tick = self.tick + index;
        self.update_at(replica, &self.history.operations[index], tick)
    }

    /// Any operation, with the replica's next writer.
    pub fn next_update(&self, replica: &mut ModelReplica, operation: Bytes, now_ms: u64) -> Update {
        let by = UpdateWriter {
            actor: replica.actor.clone(),
            counter: replica.counter,
            now_ms,
        };
        replica.counter += 1 + self.history.writers.counter_gap;
        Update::new(operation, by)
    }

    /// The same update as it arrives again after all others, and after so many retries.
    pub fn retry(&self, update: &Update, retries: usize) -> Update {
        let tick = self.tick + self.history.operations.len() + retries;
        let mut retry = update.clone();
        retry.by.now_ms = self.history.writers.now_ms(tick, self.waited_ms);
        retry
    }

    /// Applies an operation. Returns whether it needs the latest state, or `None` if it is refused.
    pub fn apply(
        &mut self,
        replica: &mut ModelReplica,
        update: &Update,
    ) -> Result<Option<bool>, TrialEnd> {
        let action = Action::Apply(update.clone());
        let applied = match self.ask(
            replica.state.iter().cloned().collect(),
            vec![update.clone()],
        )? {
            Ok(applied) => applied,
            Err(failure) => return Err(self.failed(replica, action, &failure)),
        };
        match applied.outcomes.into_iter().next() {
            Some(UpdateOutcome::Accepted { needs_latest }) => {
                let before_ms = replica
                    .state
                    .as_ref()
                    .map_or(0, |state| state.written_at_ms);
                let written_at_ms = before_ms.max(update.by.now_ms);
                replica.state = applied
                    .state
                    .map(|state| Version::value(state, written_at_ms));
                replica.view = applied.view;
                self.record(replica, action, EventResult::Shows(replica.view.clone()));
                Ok(Some(needs_latest))
            }
            Some(UpdateOutcome::Refused(refusal)) => {
                self.record(replica, action, EventResult::Refused(refusal));
                Ok(None)
            }
            Some(UpdateOutcome::Failed(failure)) => Err(self.failed(replica, action, &failure)),
            Some(UpdateOutcome::Full { .. }) | None => Err(TrialEnd::Undecided),
        }
    }

    /// Applies an operation without which the trial says nothing. Returns whether it needs the latest state.
    pub fn accept(
        &mut self,
        replica: &mut ModelReplica,
        update: &Update,
    ) -> Result<bool, TrialEnd> {
        self.apply(replica, update)?.ok_or(TrialEnd::Undecided)
    }

    /// The state after all these operations in one instance, as a node applies those that wait for one key.
    pub fn apply_together(
        &mut self,
        replica: &ModelReplica,
        updates: Vec<Update>,
    ) -> Result<Result<Applied, GuestFailure>, TrialEnd> {
        let count = updates.len();
        match self.ask(replica.state.iter().cloned().collect(), updates)? {
            Ok(applied) if applied.outcomes.len() < count => Err(TrialEnd::Undecided),
            answer => Ok(answer),
        }
    }

    /// The delta of an operation that the replica has just accepted in the state `before`. It has to have a view.
    pub fn delta(
        &mut self,
        before: &ModelReplica,
        after: &ModelReplica,
        update: &Update,
    ) -> Result<Version, TrialEnd> {
        let Some(delta) = self.examiner.delta(self.frame, before.bytes(), update)? else {
            return Err(TrialEnd::Undecided);
        };
        if let Some(refusal) = self.examiner.view_refusal(self.frame, &delta)? {
            let problem = format!("Its delta {} has no view: {refusal}", printed(Some(&delta)));
            return Err(self.broken(OperationLaw::Total, after, problem));
        }
        Ok(Version::value(delta, update.by.now_ms))
    }

    /// The type's typical queries. A failure is told with this replica's events.
    pub fn queries(&mut self, replica: &ModelReplica) -> Result<Vec<Bytes>, TrialEnd> {
        let problem = match self.examiner.queries(self.frame)? {
            Ok(queries) if !queries.is_empty() => return Ok(queries),
            Ok(_) => "`queries` is empty, so no query could be checked".to_owned(),
            Err(failure) => format!("`queries` fails: {failure}"),
        };
        Err(self.broken(OperationLaw::Query, replica, problem))
    }

    /// The answer to a query, or the code of its refusal.
    pub fn query(
        &mut self,
        replica: &ModelReplica,
        query: &Bytes,
    ) -> Result<Result<Bytes, String>, TrialEnd> {
        let ask = Ask::Query {
            state: replica.bytes().ok_or(TrialEnd::Undecided)?.clone(),
            query: query.clone(),
        };
        match self
            .examiner
            .ask(self.frame, self.examiner.binding(self.frame), ask)?
        {
            Answer::Viewed { view, .. } => {
                Ok(view.map(|view| view.value).map_err(|refusal| refusal.code))
            }
            Answer::Failed(failure) if !(self.history.is_extreme() && is_limit(&failure)) => {
                let problem = format!("The query {} fails: {failure}", printed(Some(query)));
                Err(self.broken(OperationLaw::Query, replica, problem))
            }
            _ => Err(TrialEnd::Undecided),
        }
    }

    /// Merges another replica's state into this one's.
    pub fn merge(
        &mut self,
        replica: &mut ModelReplica,
        other: &ModelReplica,
    ) -> Result<(), TrialEnd> {
        let (own, theirs) = match (replica.state.clone(), other.state.clone()) {
            (_, None) => return Ok(()),
            (None, Some(_)) => {
                self.catch_up(replica, other);
                return Ok(());
            }
            (Some(own), Some(theirs)) => (own, theirs),
        };
        replica.events.extend(other.events.clone());
        let action = Action::Merge { from: other.name };
        let written_at_ms = own.written_at_ms.max(theirs.written_at_ms);
        match self.ask(canonical(vec![own, theirs]), Vec::new())? {
            Ok(merged) => {
                replica.state = merged
                    .state
                    .map(|state| Version::value(state, written_at_ms));
                replica.view = merged.view;
                self.record(replica, action, EventResult::Shows(replica.view.clone()));
                Ok(())
            }
            Err(failure) => Err(self.failed(replica, action, &failure)),
        }
    }

    /// Takes over the state of a replica that has seen all that this one has. A node needs no plugin for that.
    pub fn catch_up(&mut self, replica: &mut ModelReplica, other: &ModelReplica) {
        if replica.state != other.state {
            replica.state.clone_from(&other.state);
            replica.view.clone_from(&other.view);
            replica.events.extend(other.events.clone());
            let action = Action::Merge { from: other.name };
            self.record(replica, action, EventResult::Shows(other.view.clone()));
        }
    }

    /// A broken law, with the events that led to this replica's state.
    pub fn broken(&self, law: OperationLaw, replica: &ModelReplica, problem: String) -> TrialEnd {
        let steps = replica.events.values().map(|event| self.sentence(event));
        TrialEnd::Broken(FailedHistory {
            law,
            steps: steps.collect(),
            problem,
        })
    }

    fn new_actor(&mut self) -> String {
        self.actors += 1;
        self.history.writers.actor(self.actors)
    }

    fn update_at(&self, replica: &mut ModelReplica, operation: &Operation, tick: usize) -> Update {
        let now_ms = self.history.writers.now_ms(tick, self.waited_ms);
        self.next_update(replica, operation.bytes.clone(), now_ms)
    }

    fn ask(
        &mut self,
        siblings: Vec<Version>,
        operations: Vec<Update>,
    ) -> Result<Result<Applied, GuestFailure>, TrialEnd> {
        let ask = Ask::Apply {
            siblings,
            operations,
        };
        if let Some((_, applied)) = self.known.iter().find(|(known, _)| *known == ask) {
            return Ok(Ok(applied.clone()));
        }
        let binding = self.examiner.binding(self.frame);
        let applied = match self.examiner.ask(self.frame, binding, ask.clone())? {
            Answer::Applied {
                state,
                view,
                outcomes,
                ..
            } => Applied {
                state,
                view: view.map(|view| view.value),
                outcomes,
            },
            Answer::Failed(failure) => return Ok(Err(failure)),
            Answer::Resolved { .. } | Answer::Judged { .. } | Answer::Viewed { .. } => {
                return Err(CheckAbort::Host(GuestFailure::Host {
                    digest: self.examiner.candidate.digest,
                    message: "the sandbox answered another question".to_owned(),
                })
                .into());
            }
        };
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        if self.history.is_large && size(&applied.view).max(size(&applied.state)) > JSON_BYTES_MAX {
            return Err(TrialEnd::Undecided);
        }
        if self.ready.is_some() && self.known.len() < KNOWN_MAX {
            self.known.push((ask, applied.clone()));
        }
        Ok(Ok(applied))
    }

    fn record(&mut self, replica: &mut ModelReplica, action: Action, result: EventResult) {
        self.events += 1;
        let event = Event {
            replica: replica.name,
            action,
            result,
        };
        replica.events.insert(self.events, Rc::new(event));
    }

    fn failed(
        &mut self,
        replica: &mut ModelReplica,
        action: Action,
        failure: &GuestFailure,
    ) -> TrialEnd {
        if self.history.is_extreme() && is_limit(failure) {
            return TrialEnd::Undecided;
        }
        self.record(replica, action, EventResult::Failed);
        let problem = match failure {
            GuestFailure::Trap { message, .. } => format!("The plugin traps: {message}"),
            GuestFailure::OutOfFuel { fuel, .. } => {
                format!("The plugin uses all its {fuel} units of fuel")
            }
            GuestFailure::BadAnswer { message, .. } => {
                format!("The result cannot be used: {message}")
            }
            other => other.to_string(),
        };
        self.broken(OperationLaw::Total, replica, problem)
    }

    fn sentence(&self, event: &Event) -> String {
        let action = match &event.action {
            Action::Other(text) => text.clone(),
            Action::Merge { from } => format!("merges the state of {from}"),
            Action::Apply(Update { operation, by, .. }) => {
                let clock = match self.history.writers.clock {
                    ClockStyle::Advances
                        if self.waited_ms == 0 && self.history.writers.tick_ms.is_none() =>
                    {
                        String::new()
                    }
                    _ => {
                        format!(", now-ms {}", by.now_ms)
                    }
                };
                let operation = printed(Some(operation));
                format!(
                    "applies {operation} (actor {}, counter {}{clock})",
                    by.actor, by.counter
                )
            }
        };
        let result = match &event.result {
            EventResult::Shows(view) => format!(" and shows {}", printed(view.as_ref())),
            EventResult::Refused(refusal) => format!(", which is refused as `{}`", refusal.code),
            EventResult::Failed => String::new(),
        };
        format!("Replica {} {action}{result}", event.replica)
    }
}

/// Their views, for a message.
pub(super) fn alternatives(replicas: &[&ModelReplica]) -> String {
    let mut views: Vec<String> = replicas
        .iter()
        .map(|replica| printed(replica.view()))
        .collect();
    views.sort();
    views.dedup();
    views.join(" or ")
}

//! Does all the waiting of a write up to its store: for other replicas, for its key's turn, for plugins, and for its deadline.
//!
//! It runs `decide`, and makes each question of that a step for the router. Operations that wait for the same turn share one driver.
//!
//! Invariant: a decision goes on only with the answer to its latest question, and only while all its writes are still wanted.

use super::decide::guests::{PendingQuestion, PluginCalls, Task, TaskState};
use super::decide::turn::{Decision, Halt, Write, WriteTurn};
use super::decide::{CheckedValue, check_expiry, check_value, decide, needs_value_check};
use super::needs::{TurnNeed, WriteMethod, WriteNeeds, is_guarded};
use super::step::{ClientWrite, LocalCopy, PrimariesHeard, PutStep, ReadPurpose};
use crate::bucket::{Binding, Properties};
use crate::causality::dot::Dot;
use crate::causality::object::{ClockHash, Object};
use crate::coordinator::guest_deadline::{judge_by, out_of_time, resolve_by};
use crate::coordinator::request::{GetError, PutError, PutRequest, WriteKind};
use crate::coordinator::unmerge::Unmerged;
use crate::limits::resolving::{UPDATE_BATCH_BYTES, UPDATES_PER_CALL_MAX};
use crate::names::{Millis, NodeId, QuestionNumber};
use crate::reconcile::answer::{Answer, GuestFailure};
use crate::reconcile::question::{Ask, Sender, canonical_siblings};
use crate::reconcile::update::updates_per_call;
use std::sync::Arc;

#[derive(Debug)]
pub struct WriteDriver {
    known: Known,
    /// The writes whose clients wait.
    pub writes: Vec<Write>,
    stage: Stage,
    /// The number of the latest question to a plugin.
    number: QuestionNumber,
    /// The writes that have failed while the others go on, until the router has told their clients.
    pub failures: Vec<(ClientWrite, PutError)>,
    /// The operations that one turn had no room for, until the router has queued them again.
    overflow: Vec<Write>,
    pub unmerged: Option<Unmerged>,
    /// The key as an unmerge has last planned for it.
    planned_for: Option<ClockHash>,
}

/// What holds for every attempt at a decision, and for the overflow of a batch.
#[derive(Debug, Clone)]
struct Known {
    /// All operations of a batch have the key and the options of this one.
    first: Arc<ClientWrite>,
    bucket: Arc<Properties>,
    me: NodeId,
    needs: WriteNeeds,
    /// How many writes one turn takes.
    size_max: usize,
    checked_value: CheckedValue,
    /// A read of the replicas that has yet to be made. A batch needs a new one whenever an operation joins.
    due_read: Option<ReadPurpose>,
    /// After a read of the replicas: whether one with the key's whole partition has answered.
    is_confirmed: Option<bool>,
    heard: Option<PrimariesHeard>,
    /// What the replicas hold of a typed key, for a put that may be stored without its turn.
    found: Object,
}

#[derive(Debug)]
enum Stage {
    ReadingReplicas(ReadPurpose),
    ReadingLocal,
    /// Another write has the key's turn. At this time, one that only wants to merge goes on without it.
    Queued(Millis),
    Asking(Box<Asking>),
    Decided,
}

#[derive(Debug)]
struct Asking {
    task: Task<Result<Ended, Halt>>,
    /// How many writes the task is for.
    writes: usize,
    until: Millis,
    /// The answer that the task gets at that time.
    timeout: GuestFailure,
}

enum Ended {
    Checked(CheckedValue),
    Decided(Decision),
}

impl WriteDriver {
    /// A put or a delete of a value is stamped with this time of the coordinator's clock.
    pub fn new(mut write: ClientWrite, bucket: Properties, me: NodeId, wall_ms: u64) -> Self {
        let needs = WriteNeeds::of(&write, &bucket);
        let checked_value = CheckedValue {
            names_expiry: write.request.names_expiry(bucket.ttl_ms),
            ..CheckedValue::default()
        };
        if needs.method == WriteMethod::Value {
            write.request.stamp(wall_ms, bucket.ttl_ms);
        }
        // A validator has to see the state after each operation, and a condition the one before.
        let can_grow = needs.method == WriteMethod::Operations
            && bucket.validator.is_none()
            && write.request.terms.condition.is_none();
        let first = Arc::new(write);
        let writes = vec![Write::new(Arc::clone(&first))];
        let known = Known {
            first,
            bucket: Arc::new(bucket),
            me,
            needs,
            size_max: if can_grow { UPDATES_PER_CALL_MAX } else { 1 },
            checked_value,
            due_read: needs.read,
            is_confirmed: None,
            heard: None,
            found: Object::default(),
        };
        Self::at(Stage::ReadingLocal, known, writes)
    }

    fn at(stage: Stage, known: Known, writes: Vec<Write>) -> Self {
        Self {
            known,
            writes,
            stage,
            number: QuestionNumber::default(),
            failures: Vec::new(),
            overflow: Vec::new(),
            unmerged: None,
            planned_for: None,
        }
    }

    /// The write; of a batch, one that has its key and its options.
    pub fn first(&self) -> &ClientWrite {
        &self.known.first
    }

    pub fn bucket(&self) -> &Properties {
        &self.known.bucket
    }

    pub fn needs(&self) -> WriteNeeds {
        self.known.needs
    }

    /// When the last of its clients stops waiting.
    pub fn deadline(&self) -> Millis {
        self.deadlines().max().unwrap_or_default()
    }

    /// Whether further operations can join while it is queued.
    pub fn can_grow(&self) -> bool {
        self.known.size_max > 1
    }

    /// Whether it has read the replicas, and none with the key's whole partition has answered.
    pub fn is_unconfirmed(&self) -> bool {
        self.known.is_confirmed == Some(false)
    }

    /// Whether it is about to read the local copy, and has not been queued for its turn.
    pub fn is_reading_local(&self) -> bool {
        matches!(self.stage, Stage::ReadingLocal)
    }

    pub fn is_queued(&self) -> bool {
        matches!(self.stage, Stage::Queued(_))
    }

    /// Whether it waits for replicas or for a plugin.
    pub fn is_working(&self) -> bool {
        matches!(self.stage, Stage::ReadingReplicas(_) | Stage::Asking(_))
    }

    /// Whether this is an unmerge, and the key has been written since it was planned.
    pub fn is_outdated(&self, local: &Object) -> bool {
        self.planned_for
            .is_some_and(|hash| hash != local.clock_hash())
    }

    pub fn begin(&mut self, now: Millis) -> PutStep {
        let Known {
            first,
            bucket,
            needs,
            ..
        } = &self.known;
        match needs.method {
            WriteMethod::Save if let Err(error) = check_expiry(&first.request) => {
                PutStep::Fail(error)
            }
            WriteMethod::Value if needs_value_check(&first.request, bucket) => {
                let (write, guests) = (Arc::clone(first), self.guests());
                let checked_value = self.known.checked_value.clone();
                let task = Task::new(guests.clone(), async move {
                    Ok(Ended::Checked(
                        check_value(&write.request, checked_value, &guests).await?,
                    ))
                });
                self.run(task, None, now)
            }
            _ => self.read(),
        }
    }

    /// One write reads the replicas before its turn, so that a slow replica holds up no other. What the writes ahead of it store
    /// meanwhile is in the local copy. A batch first waits for its operations.
    fn read(&mut self) -> PutStep {
        self.stage = Stage::ReadingLocal;
        let step = (!self.can_grow()).then(|| self.take_due_read()).flatten();
        step.unwrap_or(PutStep::ReadLocal)
    }

    pub fn take_due_read(&mut self) -> Option<PutStep> {
        let purpose = self.known.due_read.take()?;
        self.stage = Stage::ReadingReplicas(purpose);
        Some(PutStep::ReadReplicas(purpose))
    }

    /// The replicas were read, and the local copy has what they hold.
    pub fn on_replicas(
        &mut self,
        found: &Object,
        is_confirmed: bool,
        heard: PrimariesHeard,
    ) -> PutStep {
        let known = &mut self.known;
        known.is_confirmed = Some(is_confirmed);
        if !is_confirmed && known.needs.must_know_key {
            return PutStep::Fail(GetError::NoWholeReplica.into());
        }
        if matches!(self.stage, Stage::ReadingReplicas(ReadPurpose::Missing)) {
            known.heard = Some(heard);
        }
        if known.bucket.is_typed() && known.needs.turn != TurnNeed::Required {
            known.found = known.bucket.with_expiry(found).into_owned();
            known.needs.on_typed_key(&known.first.request, &known.found);
        }
        self.stage = Stage::ReadingLocal;
        PutStep::ReadLocal
    }

    /// A put that only wants to merge waits for as long as it would for its own merge.
    pub fn on_queued(&mut self, now: Millis) {
        let Known {
            first,
            bucket,
            needs,
            ..
        } = &self.known;
        self.stage = Stage::Queued(match bucket.policy.resolver() {
            Some(resolver) if needs.turn == TurnNeed::Wanted => {
                let own = std::slice::from_ref(&first.request.version);
                resolve_by(now, first.deadline, resolver, own)
            }
            _ => Millis(u64::MAX),
        });
    }

    /// Takes in an operation, if this is a queued batch with room for it. A repeat of one of its operations stays out, and finds
    /// that one's receipt in a later turn.
    pub fn try_join(&mut self, write: ClientWrite) -> Option<ClientWrite> {
        let (new, first) = (&write.request, &self.known.first.request);
        let requests = || self.writes.iter().map(Write::request);
        let id = &new.terms.request_id;
        let token = |request: &PutRequest| request.terms.token.map(|it| it.token);
        let deciders = |request| token(request).map(|it| it.deciders);
        let bytes: usize = requests()
            .chain([new])
            .map(|it| it.version.size_bytes())
            .sum();
        let fits = new.terms.kind == WriteKind::Operation
            && new.terms.condition.is_none()
            && new.terms.caller.is_none() // The bucket has got a validator since this batch began.
            && self.is_queued()
            && self.writes.len() < self.known.size_max
            && bytes <= UPDATE_BATCH_BYTES
            && new.options == first.options
            && is_guarded(new, &self.known.bucket) == is_guarded(first, &self.known.bucket)
            && (id.is_empty() || requests().all(|it| it.terms.request_id != id))
            && deciders(new) == deciders(first)
            && (token(new).is_none() || requests().all(|it| token(it) != token(new)));
        if !fits {
            return Some(write);
        }
        self.writes.push(Write::new(Arc::new(write)));
        self.known.due_read = self.known.needs.read;
        None
    }

    /// The operations that are left for the next turn of the key.
    pub fn take_overflow(&mut self) -> Option<Self> {
        let rest = Some(std::mem::take(&mut self.overflow)).filter(|it| !it.is_empty())?;
        let mut known = self.known.clone();
        // A mandate is given to one put.
        known.due_read = known
            .due_read
            .or(known.needs.read.filter(|it| *it == ReadPurpose::Vote));
        Some(Self::at(Stage::Queued(Millis(u64::MAX)), known, rest))
    }

    /// Starts a decision on the local copy, in place of any earlier one. `dot` counts only if the write has to reserve one.
    pub fn on_local(&mut self, local: LocalCopy<'_>, dot: Dot) -> PutStep {
        let now = local.now.monotonic;
        if !self.expire(now, PutError::too_late) {
            return PutStep::Close;
        }
        if self.writes.len() > 1 {
            let room = updates_per_call(&canonical_siblings(local.object, local.now.wall_ms));
            let size = self.writes.len().min(room).min(self.known.size_max);
            self.overflow = self.writes.split_off(size);
        }
        if self.known.needs.method == WriteMethod::Unmerge {
            self.planned_for = Some(local.object.clock_hash());
        }
        let turn = WriteTurn {
            retained: local.retained.to_vec(),
            wall_ms: local.now.wall_ms,
            dot,
            ..self.turn(local.object.clone())
        };
        self.decide(turn, Some(local), now)
    }

    fn decide(&mut self, turn: WriteTurn, local: Option<LocalCopy<'_>>, now: Millis) -> PutStep {
        let guests = turn.guests.clone();
        let decision = decide(turn, local);
        let task = Task::new(guests, async { decision.await.map(Ended::Decided) });
        self.run(task, None, now)
    }

    /// An answer to an earlier question has come too late, and is dropped.
    pub fn on_answer(&mut self, number: QuestionNumber, answer: Answer, now: Millis) -> PutStep {
        if number != self.number || !matches!(self.stage, Stage::Asking(_)) {
            return PutStep::Wait;
        }
        self.expire(now, PutError::too_late);
        match std::mem::replace(&mut self.stage, Stage::ReadingLocal) {
            Stage::Asking(asking) if asking.writes == self.writes.len() => {
                self.run(asking.task, Some(answer), now)
            }
            _ if self.writes.is_empty() => PutStep::Close,
            // The new state would hold an operation whose client was told that nothing was stored.
            _ => PutStep::ReadLocal,
        }
    }

    /// When `on_timer` is due. None once all clients have their replies.
    pub fn wakes_at(&self) -> Option<Millis> {
        let own = match &self.stage {
            Stage::Queued(until) => Some(*until),
            Stage::Asking(asking) => Some(asking.until),
            Stage::ReadingReplicas(_) | Stage::ReadingLocal | Stage::Decided => None,
        };
        self.deadlines().chain(own).min()
    }

    /// Handles a timeout before the store.
    pub fn on_timer(&mut self, now: Millis) -> PutStep {
        let Known { first, needs, .. } = &self.known;
        let lacks_answers = matches!(self.stage, Stage::ReadingReplicas(_))
            && needs.method == WriteMethod::Value
            && first.request.terms.condition.is_some();
        if lacks_answers {
            return PutStep::Fail(GetError::NoAnswer.into());
        }
        if !self.expire(now, PutError::too_late) {
            return PutStep::Close;
        }
        match &self.stage {
            Stage::Asking(asking) if now >= asking.until => {
                self.on_answer(self.number, Answer::Failed(asking.timeout.clone()), now)
            }
            Stage::Queued(until) if now >= *until => {
                let found = std::mem::take(&mut self.known.found);
                let turn = WriteTurn {
                    is_out_of_turn: true,
                    ..self.turn(found)
                };
                self.decide(turn, None, now)
            }
            _ => PutStep::Wait,
        }
    }

    /// Fails the writes whose deadline has passed. Returns whether any is left.
    pub fn expire(&mut self, now: Millis, error: impl Fn() -> PutError) -> bool {
        self.fail_if(|write| now >= write.deadline, error)
    }

    /// Fails some of the writes. Returns whether any is left.
    pub fn fail_if(
        &mut self,
        is_meant: impl Fn(&ClientWrite) -> bool,
        error: impl Fn() -> PutError,
    ) -> bool {
        let failed = self.writes.extract_if(.., |write| is_meant(&write.client));
        self.failures
            .extend(failed.map(|write| (Arc::unwrap_or_clone(write.client), error())));
        !self.writes.is_empty()
    }

    fn deadlines(&self) -> impl Iterator<Item = Millis> {
        self.writes.iter().map(|write| write.client.deadline)
    }

    fn guests(&self) -> PluginCalls {
        let Known { first, bucket, .. } = &self.known;
        PluginCalls::new(first.request.key.clone(), Arc::clone(bucket))
    }

    fn turn(&self, object: Object) -> WriteTurn {
        let known = &self.known;
        let guests = self.guests();
        guests.warn(known.checked_value.warning.clone());
        let anew = |write: &Write| Write::new(Arc::clone(&write.client));
        WriteTurn {
            method: known.needs.method,
            writes: self.writes.iter().map(anew).collect(),
            guests,
            me: known.me.clone(),
            checked_value: known.checked_value.clone(),
            object,
            is_out_of_turn: false,
            retained: Vec::new(),
            wall_ms: known.first.request.version.written_at_ms,
            dot: Dot::UNASSIGNED,
            knows_key: known.is_confirmed == Some(true),
            heard: known.heard,
            unmerged: None,
        }
    }

    fn run(
        &mut self,
        mut task: Task<Result<Ended, Halt>>,
        answer: Option<Answer>,
        now: Millis,
    ) -> PutStep {
        let progress = task.run(answer);
        for (refused, error) in task.take_refused() {
            self.writes
                .retain(|write| !Arc::ptr_eq(&write.client, &refused));
            self.failures.push((Arc::unwrap_or_clone(refused), error));
        }
        self.stage = Stage::Decided;
        match progress {
            TaskState::Asks(asked) => self.ask(task, asked, now),
            TaskState::Ended(Ok(Ended::Checked(checked_value))) => {
                self.known.checked_value = checked_value;
                self.read()
            }
            TaskState::Ended(Ok(Ended::Decided(decision))) => self.on_decided(decision),
            TaskState::Ended(Err(halt)) => self.on_halt(halt),
        }
    }

    fn ask(
        &mut self,
        task: Task<Result<Ended, Halt>>,
        asked: PendingQuestion,
        now: Millis,
    ) -> PutStep {
        let PendingQuestion {
            question,
            blames_writer,
        } = asked;
        let is_unmerge = self.known.needs.method == WriteMethod::Unmerge;
        let binding: &Binding = &question.binding;
        let until = match &question.ask {
            _ if is_unmerge => self.deadline(),
            Ask::Resolve(siblings) => resolve_by(now, self.deadline(), binding, siblings),
            _ => judge_by(now, self.deadline()),
        };
        // No single caller is charged for a call with several operations. If it fails, each tries alone.
        let sender = match &self.writes[..] {
            [only] => only.request().sender(),
            _ => Sender::default(),
        };
        self.number = self.number.next();
        self.stage = Stage::Asking(Box::new(Asking {
            task,
            writes: self.writes.len(),
            until,
            timeout: out_of_time(binding, (now, until)),
        }));
        PutStep::Ask {
            number: self.number,
            question,
            sender: (blames_writer && !is_unmerge).then_some(sender),
            until,
        }
    }

    fn on_decided(&mut self, decision: Decision) -> PutStep {
        // The decision has kept the order, and has left out only the last writes.
        self.overflow
            .splice(..0, self.writes.split_off(decision.writes.len()));
        self.writes = decision.writes;
        self.unmerged = decision.unmerged;
        match (decision.store, self.writes[0].earlier) {
            (Some(store), _) => PutStep::Store(store),
            (None, Some(dot)) => PutStep::Resend(dot),
            (None, None) => PutStep::Answer,
        }
    }

    fn on_halt(&mut self, halt: Halt) -> PutStep {
        match halt {
            Halt::Fail(error) => return PutStep::Fail(error),
            Halt::StartAgain => return PutStep::ReadLocal,
            Halt::AskAllPrimaries => {
                self.stage = Stage::ReadingReplicas(ReadPurpose::Missing);
                return PutStep::ReadReplicas(ReadPurpose::Missing);
            }
            Halt::TryEachAlone => self.known.size_max = 1,
            Halt::AllRefused => {}
        }
        self.overflow.splice(..0, std::mem::take(&mut self.writes));
        PutStep::Close
    }
}

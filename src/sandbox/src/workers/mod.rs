//! The threads on which guests run, so that no long call holds up requests.
//!
//! A bounded, fair queue in front of a fixed number of threads; before it the memory of earlier merges, breakers and
//! budgets. A call that is likely to be short is tried inline first, on the thread that asks, because the two wake-ups would
//! cost more than the call. Knows nothing of what an answer is for.
//!
//! Invariant: every question gets exactly one report, also when the queue is full, a worker panics, or
//! the pool is shut down.

mod breaker;
mod budget;
mod key_breakers;
mod memo;
mod plugin_limits;
mod queue;
mod streak;
mod waste;

pub use breaker::Breaker;
pub use plugin_limits::Tenant;

use crate::guest::CallReport;
use crate::library::Library;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use memo::{Memo, Name};
use plugin_limits::{Lane, Tenants};
use queue::{FairQueue, Pushed};
use rejoin_core::limits::{GUEST_OPTIONAL_CALLS_MAX, GUEST_OPTIONAL_INLINE_BYTES};
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::{Question, Sender};
use rejoin_system::platform;
use rejoin_system::supervisor::{Supervisor, breakable};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

/// Ample for the host's side of a call; the guest's stack is bounded within it.
const STACK_BYTES: usize = 4 * 1024 * 1024;

/// A pool of guest threads; dropping it finishes what runs and refuses what waits.
pub struct Workers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

/// Who answers the questions of a pool, one at a time on each of its threads.
pub trait Answering: Send + Sync {
    fn answer<'a>(
        &'a self,
        question: &'a Question,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, CallReport>;

    /// The same answer at once, if it takes next to no time.
    fn answer_inline(&self, _question: &Question) -> Option<CallReport> {
        None
    }

    /// Whether a resolver's merges depend on the ancestor.
    fn takes_ancestor(&self, _resolver: Digest) -> bool {
        false
    }
}

impl Answering for Library {
    fn takes_ancestor(&self, resolver: Digest) -> bool {
        Library::takes_ancestor(self, resolver)
    }

    /// Runs the guest on the thread that asks.
    fn answer<'a>(
        &'a self,
        question: &'a Question,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, CallReport> {
        Box::pin(async move { self.answer_by(question, deadline) })
    }

    fn answer_inline(&self, question: &Question) -> Option<CallReport> {
        Library::answer_inline(self, question)
    }
}

struct Shared {
    answering: Arc<dyn Answering>,
    started: Instant,
    /// No guest runs while it is held, and no other lock is taken.
    state: Mutex<State>,
    changed: Notify,
    /// Held to ask or tell it one thing; no guest runs and nothing is awaited meanwhile.
    tenants: Mutex<Tenants>,
    /// Likewise.
    memo: Mutex<Memo>,
    optional_calls: Arc<Semaphore>,
}

struct State {
    queue: FairQueue<Job>,
    open: bool,
}

struct Job {
    question: Question,
    sender: Option<Sender>,
    kind: JobKind,
    deadline: Option<Instant>,
    reply: oneshot::Sender<CallReport>,
}

enum JobKind {
    Counted {
        /// The call's id within its tenant.
        number: u64,
        /// Under which its answer is remembered.
        name: Option<Name>,
    },
    /// The job holds the permit, because it stays in the queue when its caller has gone.
    Optional { _permit: OwnedSemaphorePermit },
}

/// How much is asked and remembered right now.
#[derive(Debug, Clone, Default)]
pub struct WorkersStatus {
    /// Questions that wait for a thread.
    pub waiting: usize,
    /// Merges that are remembered, and the bytes of their results.
    pub remembered: (usize, usize),
    pub breakers: Vec<(Tenant, Breaker)>,
}

impl Workers {
    /// Starts the threads; at most `waiting_max` questions wait for them.
    ///
    /// One lane runs on all threads but one, so that the others find one that is free soon.
    pub fn start(
        library: Arc<Library>,
        threads: usize,
        waiting_max: usize,
        supervisor: &Supervisor,
    ) -> std::io::Result<Self> {
        let mut workers = Self::of(library, threads, waiting_max);
        for number in 0..threads.max(1) {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .build()?;
            let shared = Arc::clone(&workers.shared);
            let name = format!("guest-{number}");
            let work = breakable(name.clone(), async move { shared.work().await });
            let thread = supervisor.service_thread(name, STACK_BYTES, move || {
                // The kernel preempts a long call as soon as a request needs the core.
                platform::lower_thread_priority();
                runtime.block_on(work);
            })?;
            workers.threads.push(thread);
        }
        Ok(workers)
    }

    /// The same in tasks: for tests whose guests block nothing.
    pub fn in_tasks(
        answering: Arc<dyn Answering>,
        tasks: usize,
        waiting_max: usize,
        supervisor: &Supervisor,
    ) -> Self {
        let workers = Self::of(answering, tasks, waiting_max);
        for number in 0..tasks.max(1) {
            let shared = Arc::clone(&workers.shared);
            let work = async move { shared.work().await };
            drop(supervisor.service(format!("guest-{number}"), work));
        }
        workers
    }

    /// Whether a resolver's merges depend on the ancestor.
    pub fn takes_ancestor(&self, resolver: Digest) -> bool {
        self.shared.answering.takes_ancestor(resolver)
    }

    fn of(answering: Arc<dyn Answering>, threads: usize, waiting_max: usize) -> Self {
        let shared = Arc::new(Shared {
            answering,
            started: Instant::now(),
            state: Mutex::new(State {
                queue: FairQueue::new(waiting_max, threads.max(1) - 1),
                open: true,
            }),
            changed: Notify::new(),
            tenants: Mutex::default(),
            memo: Mutex::default(),
            optional_calls: Arc::new(Semaphore::new(GUEST_OPTIONAL_CALLS_MAX)),
        });
        Self {
            shared,
            threads: Vec::new(),
        }
    }

    /// Asks a plugin. Busy at once if too many wait, and busy later if the deadline passes in the queue.
    pub async fn ask(&self, question: Question, deadline: Option<Instant>) -> CallReport {
        self.ask_for(None, question, deadline).await
    }

    /// The same about a sender's input that is not stored.
    pub async fn ask_for(
        &self,
        sender: Option<Sender>,
        question: Question,
        deadline: Option<Instant>,
    ) -> CallReport {
        let (digest, shared) = (question.binding.digest, &self.shared);
        let name = Name::of(&question);
        let remembered = name.and_then(|name| lock(&shared.memo).get(&name));
        if let Some(answer) = remembered {
            return CallReport::remembered(answer);
        }
        let admitted = lock(&shared.tenants).admit(shared.now_ms(), sender.as_ref(), &question);
        let number = match admitted {
            Ok(number) => number,
            Err(failure) => return CallReport::failed(failure),
        };
        if let Some(report) = shared.try_inline(&question) {
            shared.note(sender.as_ref(), &question, number, name, &report);
            return report;
        }
        let (reply, answered) = oneshot::channel();
        shared.push(Job {
            question,
            sender,
            kind: JobKind::Counted { number, name },
            deadline,
            reply,
        });
        let report = answered.await;
        report.unwrap_or_else(|_| CallReport::failed(lost(digest)))
    }

    /// Asks a question whose answer the caller can do without; `None` at the deadline. Breakers, budgets and the memo never
    /// learn of it.
    pub async fn ask_optional(&self, question: Question, deadline: Instant) -> Option<Answer> {
        let shared = &self.shared;
        if question.input_bytes() <= GUEST_OPTIONAL_INLINE_BYTES
            && let Some(report) = shared.answer_inline(&question)
        {
            return Some(report.answer);
        }
        let queued = async {
            let permit = Arc::clone(&shared.optional_calls)
                .acquire_owned()
                .await
                .ok()?;
            let (reply, answered) = oneshot::channel();
            shared.push(Job {
                question,
                sender: None,
                kind: JobKind::Optional { _permit: permit },
                deadline: Some(deadline),
                reply,
            });
            Some(answered.await.ok()?.answer)
        };
        tokio::time::timeout_at(deadline.into(), queued)
            .await
            .ok()?
    }

    pub fn status(&self) -> WorkersStatus {
        let breakers = lock(&self.shared.tenants);
        let breakers = breakers.breakers().map(|(tenant, b)| (tenant.clone(), b));
        WorkersStatus {
            breakers: breakers.collect(),
            waiting: lock(&self.shared.state).queue.waiting(),
            remembered: lock(&self.shared.memo).size(),
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        for job in self.shared.close() {
            // Whoever asked may be gone too.
            let _ = job.reply.send(CallReport::failed(GuestFailure::Busy));
        }
        for thread in self.threads.drain(..) {
            // A worker catches the panics of its jobs; there is nothing left to do about one that did not.
            let _ = thread.join();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    fn push(&self, job: Job) {
        let lane = lock(&self.tenants).lane(self.now_ms(), job.sender.as_ref(), &job.question);
        let mut state = lock(&self.state);
        let pushed = match state.open {
            true => state.queue.push(&lane, job),
            false => Pushed::Full(job),
        };
        drop(state);
        match pushed {
            Pushed::In => self.changed.notify_one(),
            Pushed::Instead(job) | Pushed::Full(job) => {
                self.finish(job, CallReport::failed(GuestFailure::Busy));
            }
        }
    }

    /// The next job, or none once the queue is closed.
    async fn pop(&self) -> Option<(Lane, Job)> {
        loop {
            let mut changed = pin!(self.changed.notified());
            // From here on a change is not slept through, though it comes before the wait.
            changed.as_mut().enable();
            {
                let mut state = lock(&self.state);
                if !state.open {
                    return None;
                }
                if let Some(next) = state.queue.pop() {
                    return Some(next);
                }
            }
            changed.await;
        }
    }

    fn close(&self) -> Vec<Job> {
        let mut state = lock(&self.state);
        state.open = false;
        self.changed.notify_waiters();
        state.queue.drain()
    }

    async fn work(&self) {
        while let Some((lane, job)) = self.pop().await {
            let report = self.run(&job).await;
            self.finish(job, report);
            lock(&self.state).queue.on_done(&lane);
            // Another thread may have left this lane alone because of it.
            self.changed.notify_one();
        }
    }

    async fn run(&self, job: &Job) -> CallReport {
        let is_late = job
            .deadline
            .is_some_and(|deadline| Instant::now() >= deadline);
        match is_late || job.reply.is_closed() {
            true => CallReport::failed(GuestFailure::Busy),
            false => self.answer(&job.question, job.deadline).await,
        }
    }

    /// A panic here is our bug; it costs this question its answer and nothing else.
    async fn answer(&self, question: &Question, deadline: Option<Instant>) -> CallReport {
        let answering = || self.answering.answer(question, deadline);
        let answered = match catch_unwind(AssertUnwindSafe(answering)) {
            Ok(answering) => AssertUnwindSafe(answering).catch_unwind().await,
            Err(panic) => Err(panic),
        };
        answered.unwrap_or_else(|_| CallReport::failed(lost(question.binding.digest)))
    }

    /// After a panic the call runs again on a guest thread, which reports it.
    fn answer_inline(&self, question: &Question) -> Option<CallReport> {
        let answering = AssertUnwindSafe(|| self.answering.answer_inline(question));
        catch_unwind(answering).unwrap_or_default()
    }

    fn try_inline(&self, question: &Question) -> Option<CallReport> {
        let lane = Lane::of(question);
        if !lock(&self.tenants).streak(&lane)?.allows_inline() {
            return None;
        }
        let report = self.answer_inline(question);
        if report.is_none() {
            lock(&self.tenants).streak(&lane)?.on_miss();
        }
        report
    }

    fn note(
        &self,
        sender: Option<&Sender>,
        question: &Question,
        number: u64,
        name: Option<Name>,
        report: &CallReport,
    ) {
        lock(&self.tenants).on_report(self.now_ms(), number, sender, question, report);
        if let Some(name) = name {
            lock(&self.memo).put(name, &report.answer);
        }
    }

    fn finish(&self, job: Job, report: CallReport) {
        if let JobKind::Counted { number, name } = job.kind {
            self.note(job.sender.as_ref(), &job.question, number, name, &report);
        }
        // Whoever asked may be gone.
        let _ = job.reply.send(report);
    }
}

fn lost(digest: Digest) -> GuestFailure {
    GuestFailure::Host {
        digest,
        message: "its worker panicked, which is a bug of Rejoin".to_owned(),
    }
}

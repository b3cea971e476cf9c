//! Starts every thread and task of a node by name, and detects when one ends unexpectedly.
//!
//! Three kinds of work. A *service* runs until the node stops: both its return and its panic are failures. A *task* or a *job*
//! returns when it is done, and only its panic is a failure; a stopping node waits for tasks, while jobs end by themselves.
//! *Request work* has a caller that waits for its result: a panic is logged and returned to that caller, so that no request ends
//! a node. The supervisor does not react to a failure: it passes the reason to its creator.
//!
//! Nothing here needs tokio but `on_runtime`, `starting_on`, `for_request` and `blocking`: a test runs the same work on an executor of
//! its own.
//!
//! Invariant: an unexpected end is reported, once per thread or task, until the node stops.
#![expect(
    clippy::disallowed_methods,
    reason = "it starts all other threads and tasks"
)]

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use std::any::Any;
use std::fmt::Display;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{oneshot, watch};

/// Set to `HOW NAME FILE`, it breaks the named thread or task once the file `FILE.PID` exists (with this process's id), and
/// removes the file. `HOW` is `panic`, `end`, `hang`, `block`, which also occupies a thread for blocking work, or `freeze`,
/// which stops the thread of the task like a hung disk. Only tests of the node's reaction set it.
pub const BREAK_VARIABLE: &str = "REJOIN_BREAK";
const BREAK_LOOK: Duration = Duration::from_millis(20);
/// A panic closes its channels before it is caught, so the services that read them return first. Their report waits this long,
/// and the node ends with the cause instead of a consequence.
const RETURN_GRACE: Duration = Duration::from_millis(500);

/// Owns the threads and tasks of one node. Clones are the same supervisor.
#[derive(Clone)]
pub struct Supervisor {
    shared: Arc<Shared>,
    /// Runs a task to its end, concurrently with the caller.
    start: Arc<dyn Fn(BoxFuture<'static, ()>) + Send + Sync>,
    /// `None` on an executor without a clock.
    return_grace: Option<Duration>,
}

struct Shared {
    /// Called with the reason when a thread or task ends unexpectedly.
    on_end: Box<dyn Fn(String) + Send + Sync>,
    is_stopping: AtomicBool,
    /// Services and tasks that have not ended.
    running: watch::Sender<usize>,
}

impl std::fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let running = *self.shared.running.borrow();
        f.debug_struct("Supervisor")
            .field("running", &running)
            .finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Service,
    /// A service that shutdown does not wait for.
    Server,
    Task,
    Job,
}

/// Resolves when the work that it was returned for has ended.
pub struct Ended(oneshot::Receiver<()>);

impl Ended {
    pub async fn wait(self) {
        // The other end is dropped with the work, never used.
        let _ = self.0.await;
    }
}

impl Supervisor {
    /// A supervisor on the current tokio runtime.
    pub fn on_runtime(on_end: impl Fn(String) + Send + Sync + 'static) -> Self {
        let runtime = tokio::runtime::Handle::current();
        Self {
            return_grace: Some(RETURN_GRACE),
            ..Self::on_executor(move |task| drop(runtime.spawn(task)), on_end)
        }
    }

    /// A supervisor on the given executor.
    pub fn on_executor(
        start: impl Fn(BoxFuture<'static, ()>) + Send + Sync + 'static,
        on_end: impl Fn(String) + Send + Sync + 'static,
    ) -> Self {
        Self {
            return_grace: None,
            start: Arc::new(start),
            shared: Arc::new(Shared {
                on_end: Box::new(on_end),
                is_stopping: AtomicBool::new(false),
                running: watch::Sender::new(0),
            }),
        }
    }

    /// The same supervisor, which starts its tasks on another runtime.
    pub fn starting_on(&self, runtime: tokio::runtime::Handle) -> Self {
        Self {
            start: Arc::new(move |task| drop(runtime.spawn(task))),
            ..self.clone()
        }
    }

    /// For threads of a library that is used without a node: a panic is only logged.
    pub fn of_library() -> Self {
        Self::on_executor(|task| drop(tokio::spawn(task)), |_| {})
    }

    /// Starts a task that works until the node stops.
    pub fn service(
        &self,
        name: impl Into<String>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Ended {
        self.run(name.into(), Kind::Service, work.map(|()| None))
    }

    /// A service that is told to end after the others, so `all_ended` does not wait for it.
    pub fn late_service(
        &self,
        name: impl Into<String>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Ended {
        self.run(name.into(), Kind::Server, work.map(|()| None))
    }

    /// A service that may end with an error, and that ends after all others.
    pub fn server<E: Display>(
        &self,
        name: impl Into<String>,
        work: impl Future<Output = Result<(), E>> + Send + 'static,
    ) -> Ended {
        let why = |ended: Result<(), E>| ended.err().map(|error| format!("{error:#}"));
        self.run(name.into(), Kind::Server, work.map(why))
    }

    /// Starts a task that returns by itself, at the latest when the node stops.
    pub fn task(
        &self,
        name: impl Into<String>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Ended {
        self.run(name.into(), Kind::Task, work.map(|()| None))
    }

    /// Starts a task that ends soon by itself, or with what it serves. Shutdown does not wait for it.
    pub fn job(
        &self,
        name: impl Into<String>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Ended {
        self.run(name.into(), Kind::Job, work.map(|()| None))
    }

    fn run(
        &self,
        name: String,
        kind: Kind,
        work: impl Future<Output = Option<String>> + Send + 'static,
    ) -> Ended {
        let (guard, ended) = oneshot::channel::<()>();
        let running = Running::begin(self, kind);
        let supervisor = self.clone();
        let work = async move {
            let _guard = guard;
            let _running = running;
            let work = breakable(name.clone(), work);
            match AssertUnwindSafe(work).catch_unwind().await {
                Ok(why) => {
                    if let Some(grace) = supervisor.return_grace
                        && kind == Kind::Service
                        && !supervisor.is_stopping()
                    {
                        tokio::time::sleep(grace).await;
                    }
                    supervisor.returned("task", &name, kind, why);
                }
                Err(panic) => supervisor.panicked("task", &name, &*panic),
            }
        };
        (self.start)(Box::pin(work));
        Ended(ended)
    }

    /// Starts a thread that returns by itself, at the latest when it is told to; its panic is a failure.
    pub fn thread(
        &self,
        name: impl Into<String>,
        work: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        self.begin_thread(std::thread::Builder::new(), name.into(), Kind::Task, work)
    }

    /// Starts a thread that works until the node stops, with the given stack size in bytes.
    pub fn service_thread(
        &self,
        name: impl Into<String>,
        stack_bytes: usize,
        work: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        let builder = std::thread::Builder::new().stack_size(stack_bytes);
        self.begin_thread(builder, name.into(), Kind::Service, work)
    }

    fn begin_thread(
        &self,
        builder: std::thread::Builder,
        name: String,
        kind: Kind,
        work: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        let supervisor = self.clone();
        builder
            .name(name.clone())
            .spawn(move || match catch_unwind(AssertUnwindSafe(work)) {
                Ok(()) => supervisor.returned("thread", &name, kind, None),
                Err(panic) => supervisor.panicked("thread", &name, &*panic),
            })
    }

    /// From now on, threads and tasks are expected to end.
    pub fn stop(&self) {
        self.shared.is_stopping.store(true, Ordering::SeqCst);
    }

    pub fn is_stopping(&self) -> bool {
        self.shared.is_stopping.load(Ordering::SeqCst)
    }

    /// Resolves when no service and no task runs.
    pub async fn all_ended(&self) {
        let mut running = self.shared.running.subscribe();
        // The sender is in this very supervisor.
        drop(running.wait_for(|running| *running == 0).await);
    }

    fn returned(&self, what: &str, name: &str, kind: Kind, why: Option<String>) {
        if matches!(kind, Kind::Service | Kind::Server) && !self.is_stopping() {
            let why = why.unwrap_or_else(|| "it returned unexpectedly".to_owned());
            self.tell(format!("the {what} {name} ended: {why}"));
        } else if let Some(why) = why {
            tracing::error!("the {what} {name} failed: {why}");
        }
    }

    fn panicked(&self, what: &str, name: &str, panic: &(dyn Any + Send)) {
        self.tell(format!("the {what} {name} panicked: {}", message(panic)));
    }

    fn tell(&self, why: String) {
        tracing::error!("{why}");
        if !self.is_stopping() {
            (self.shared.on_end)(why);
        }
    }
}

/// One service or task that has not ended.
struct Running(Option<Supervisor>);

impl Running {
    fn begin(supervisor: &Supervisor, kind: Kind) -> Self {
        if matches!(kind, Kind::Job | Kind::Server) {
            return Self(None);
        }
        supervisor.shared.running.send_modify(|count| *count += 1);
        Self(Some(supervisor.clone()))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(supervisor) = &self.0 {
            supervisor.shared.running.send_modify(|count| *count -= 1);
        }
    }
}

fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "without a message".to_owned())
}

/// Starts request work that continues if the client disconnects; the handle reports a panic.
pub fn for_request<T: Send + 'static>(
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    tokio::spawn(async move {
        match AssertUnwindSafe(work).catch_unwind().await {
            Ok(made) => made,
            Err(panic) => log_and_go_on(name, panic),
        }
    })
}

/// Runs blocking work outside the asynchronous threads; a panic is reported to the caller. The work continues if the caller stops
/// waiting, so it must itself hold the permit or lock that bounds it.
pub fn blocking<T: Send + 'static>(
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    tokio::task::spawn_blocking(move || match catch_unwind(AssertUnwindSafe(work)) {
        Ok(made) => made,
        Err(panic) => log_and_go_on(name, panic),
    })
}

fn log_and_go_on(name: &str, panic: Box<dyn Any + Send>) -> ! {
    tracing::error!("{name} panicked: {}", message(&*panic));
    resume_unwind(panic)
}

/// Runs work until `stop` is set or dropped, and drops it then.
pub async fn until_stopped(
    work: impl Future<Output = ()>,
    mut stop: tokio::sync::watch::Receiver<bool>,
) {
    tokio::select! {
        () = work => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

/// The work, unless a test breaks it.
pub async fn breakable<T: Default>(name: String, work: impl Future<Output = T>) -> T {
    let Ok(order) = std::env::var(BREAK_VARIABLE) else {
        return work.await;
    };
    let mut work = pin!(work); // Hanging work is not dropped.
    tokio::select! {
        made = &mut work => return made,
        hangs = broken(&name, &order) => if !hangs {
            return T::default();
        },
    }
    std::future::pending().await
}

/// Waits for the injected fault; returns whether the task then appears to keep running.
async fn broken(name: &str, order: &str) -> bool {
    let mut words = order.splitn(3, ' ');
    let (how, whom, file) = (words.next(), words.next(), words.next());
    let (Some(how), Some(file), true) = (how, file, whom == Some(name)) else {
        return std::future::pending().await;
    };
    let file = format!("{file}.{}", std::process::id());
    while std::fs::remove_file(&file).is_err() {
        tokio::time::sleep(BREAK_LOOK).await;
    }
    match how {
        "panic" => panic!("{BREAK_VARIABLE} says so"),
        "block" => {
            drop(blocking("a test", || {
                loop {
                    std::thread::park();
                }
            }));
            std::future::pending().await
        }
        "freeze" => loop {
            std::thread::park();
        },
        how => how == "hang",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Mutex, PoisonError};

    /// A supervisor, and the reasons that it has reported.
    fn supervisor() -> (Supervisor, Arc<Mutex<Vec<String>>>) {
        let told: Arc<Mutex<Vec<String>>> = Arc::default();
        let telling = Arc::clone(&told);
        let note = move |why| {
            let mut told = telling.lock().unwrap_or_else(PoisonError::into_inner);
            told.push(why);
        };
        (Supervisor::on_runtime(note), told)
    }

    fn told(told: &Mutex<Vec<String>>) -> Vec<String> {
        told.lock().expect("nobody panics with it").clone()
    }

    #[tokio::test]
    async fn a_service_may_not_return_and_nothing_may_panic() {
        let (supervisor, reasons) = supervisor();
        supervisor.service("gossip", async {}).wait().await;
        let bad = async { Err("no socket".to_owned()) };
        supervisor.server("clients", bad).wait().await;
        supervisor.task("copy", async {}).wait().await;
        let panics = async { panic!("a bug") };
        supervisor.task("dial", panics).wait().await;
        supervisor
            .job("ask", async { panic!("{}", 7) })
            .wait()
            .await;
        let thread = supervisor.thread("commit", || panic!("no disk"));
        thread.expect("it starts").join().expect("it is caught");
        let thread = supervisor.service_thread("shard-0", 1 << 20, || {});
        thread.expect("it starts").join().expect("it ends");
        let expected = [
            "the task gossip ended: it returned unexpectedly",
            "the task clients ended: no socket",
            "the task dial panicked: a bug",
            "the task ask panicked: 7",
            "the thread commit panicked: no disk",
            "the thread shard-0 ended: it returned unexpectedly",
        ];
        assert_eq!(told(&reasons), expected);
    }

    #[tokio::test]
    async fn a_panic_is_reported_before_the_returns_that_it_causes() {
        let (supervisor, reasons) = supervisor();
        let consequence = supervisor.service("dial", async {});
        supervisor
            .service("gossip", async { panic!("a bug") })
            .wait()
            .await;
        consequence.wait().await;
        assert_eq!(told(&reasons)[0], "the task gossip panicked: a bug");
    }

    #[tokio::test]
    async fn what_ends_at_a_stop_was_asked_to_and_is_waited_for() {
        let (supervisor, reasons) = supervisor();
        let (stop, mut stopped) = watch::channel(false);
        let serving = async move { drop(stopped.wait_for(|stop| *stop).await) };
        let ended = supervisor.service("gossip", serving);
        drop(supervisor.job("stream", std::future::pending()));
        supervisor.stop();
        stop.send_replace(true);
        supervisor.all_ended().await;
        ended.wait().await;
        assert!(told(&reasons).is_empty());
    }

    #[tokio::test]
    async fn a_panic_of_request_work_is_told_to_who_waits_and_to_nobody_else() {
        let died = blocking("a look", || panic!("a bug")).await;
        assert!(died.expect_err("it is told").is_panic());
        let died = for_request("an upload", async { panic!("a bug") }).await;
        assert!(died.expect_err("it is told").is_panic());
    }
}

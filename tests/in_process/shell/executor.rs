//! An executor of one thread whose choices are drawn from a seed, and a clock that only it moves.
//!
//! Of the tasks that are ready any may be next. Time moves when nothing is ready, and now and then a little while something
//! is, as it does for real threads.
//!
//! Invariant: the same seed polls the same tasks in the same order.

use futures_util::future::BoxFuture;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_server::runtime::clock::VirtualTime;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

/// One poll in so many lets a millisecond pass.
const POLLS_OF_A_MS: u32 = 64;

/// Runs tasks. Clones are the same executor.
#[derive(Clone)]
pub struct SeededExecutor(Arc<Mutex<State>>);

struct State {
    rng: ChaCha8Rng,
    now_ms: u64,
    /// None while it is polled.
    tasks: BTreeMap<u64, Option<BoxFuture<'static, ()>>>,
    ready: Vec<u64>,
    used: u64,
    timers: BTreeMap<(u64, u64), Waker>,
    polls: u64,
}

impl std::fmt::Debug for SeededExecutor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "an executor")
    }
}

impl SeededExecutor {
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            rng: ChaCha8Rng::seed_from_u64(seed),
            now_ms: 0,
            tasks: BTreeMap::new(),
            ready: Vec::new(),
            used: 0,
            timers: BTreeMap::new(),
            polls: 0,
        })))
    }

    /// Never held while a task is polled or dropped.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics with it")
    }

    pub fn spawn(&self, task: BoxFuture<'static, ()>) {
        let mut state = self.lock();
        state.used += 1;
        let number = state.used;
        state.tasks.insert(number, Some(task));
        state.ready.push(number);
    }

    /// A number below `end`.
    pub fn draw(&self, end: u64) -> u64 {
        self.lock().rng.random_range(0..end)
    }

    pub fn polls(&self) -> u64 {
        self.lock().polls
    }

    pub async fn sleep(&self, ms: u64) {
        let until = self.uptime_ms() + ms;
        self.sleep_until(until).await;
    }

    /// Runs until something is so, or time has come. Whether it is so.
    pub fn run(&self, until_ms: u64, is_so: impl Fn() -> bool) -> bool {
        while !is_so() {
            if !self.step(until_ms) {
                return false;
            }
        }
        true
    }

    /// False: nothing happens until then.
    fn step(&self, until_ms: u64) -> bool {
        let mut state = self.lock();
        if state.ready.is_empty() {
            let next = state.timers.keys().next().map(|(at, _)| *at);
            let Some(at) = next.filter(|at| *at <= until_ms) else {
                state.now_ms = state.now_ms.max(until_ms);
                return false;
            };
            return Self::pass(state, at);
        }
        state.polls += 1;
        if state.rng.random_range(0..POLLS_OF_A_MS) == 0 && state.now_ms < until_ms {
            let at = state.now_ms + 1;
            return Self::pass(state, at);
        }
        let place = state.ready.len();
        let place = state.rng.random_range(0..place);
        let number = state.ready.swap_remove(place);
        let Some(mut task) = state.tasks.get_mut(&number).and_then(Option::take) else {
            return true; // It ended after it was woken.
        };
        drop(state);
        let waker = Waker::from(Arc::new(Woken {
            number,
            executor: self.clone(),
        }));
        match task.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Pending => {
                self.lock().tasks.insert(number, Some(task));
            }
            Poll::Ready(()) => {
                self.lock().tasks.remove(&number);
                drop(task);
            }
        }
        true
    }

    fn pass(mut state: MutexGuard<'_, State>, at: u64) -> bool {
        state.now_ms = at.max(state.now_ms);
        let end = (state.now_ms + 1, 0);
        let later = state.timers.split_off(&end);
        let due = std::mem::replace(&mut state.timers, later);
        drop(state);
        due.into_values().for_each(Waker::wake);
        true
    }
}

struct Woken {
    number: u64,
    executor: SeededExecutor,
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        let mut state = self.executor.lock();
        if state.tasks.contains_key(&self.number) && !state.ready.contains(&self.number) {
            state.ready.push(self.number);
        }
    }
}

impl VirtualTime for SeededExecutor {
    fn uptime_ms(&self) -> u64 {
        self.lock().now_ms
    }

    fn sleep_until(&self, uptime_ms: u64) -> BoxFuture<'static, ()> {
        Box::pin(Sleep {
            at: uptime_ms,
            timer: None,
            executor: self.clone(),
        })
    }
}

struct Sleep {
    at: u64,
    timer: Option<(u64, u64)>,
    executor: SeededExecutor,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let executor = self.executor.clone();
        let mut state = executor.lock();
        if let Some(timer) = self.timer.take() {
            state.timers.remove(&timer);
        }
        if state.now_ms >= self.at {
            return Poll::Ready(());
        }
        state.used += 1;
        let timer = (self.at, state.used);
        state.timers.insert(timer, cx.waker().clone());
        self.timer = Some(timer);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(timer) = self.timer.take() {
            let removed = self.executor.lock().timers.remove(&timer);
            drop(removed);
        }
    }
}

//! Lets a decision wait for a plugin, and lets its driver go on with the answer.
//!
//! Invariant: a task that has not ended has asked exactly one question, and goes on only with the answer to that.

use crate::bucket::{Binding, Properties};
use crate::coordinator::put::step::ClientWrite;
use crate::coordinator::request::PutError;
use crate::coordinator::warning::Warning;
use crate::names::Key;
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Ask, Question};
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Waker};

/// The plugins of one key's bucket, as a decision sees them.
#[derive(Clone)]
pub struct PluginCalls {
    pub key: Key,
    pub bucket: Arc<Properties>,
    #[expect(
        clippy::disallowed_types,
        reason = "only one thread ever has it; a cell would keep a shard from moving to its thread"
    )]
    exchange: Arc<std::sync::Mutex<Exchange>>,
}

/// What passes between a task and its driver.
#[derive(Default)]
struct Exchange {
    asked: Option<PendingQuestion>,
    answer: Option<Answer>,
    refused: Vec<(Arc<ClientWrite>, PutError)>,
    /// The latest refusal of a validator that only warns.
    warning: Option<Warning>,
}

pub struct PendingQuestion {
    pub question: Box<Question>,
    /// Whether a failure of the plugin counts against the writer. It does not if the value is stored whatever the answer.
    pub blames_writer: bool,
}

impl PluginCalls {
    pub fn new(key: Key, bucket: Arc<Properties>) -> Self {
        Self {
            key,
            bucket,
            exchange: Arc::default(),
        }
    }

    pub fn question(&self, binding: &Binding, ask: Ask) -> Question {
        Question {
            key: self.key.clone(),
            binding: binding.clone(),
            ask,
        }
    }

    /// A plugin that is late, busy or broken gives `Answer::Failed`.
    pub fn ask(&self, binding: &Binding, ask: Ask) -> impl Future<Output = Answer> {
        self.put(self.question(binding, ask), true)
    }

    pub fn put(&self, question: Question, blames_writer: bool) -> impl Future<Output = Answer> {
        let asked = PendingQuestion {
            question: Box::new(question),
            blames_writer,
        };
        self.with(|exchange| exchange.asked = Some(asked));
        std::future::poll_fn(|_| {
            self.with(|exchange| exchange.answer.take().map_or(Poll::Pending, Poll::Ready))
        })
    }

    /// Fails one write of a batch at once, while the decision goes on for the others.
    pub fn refuse(&self, write: Arc<ClientWrite>, error: PutError) {
        self.with(|exchange| exchange.refused.push((write, error)));
    }

    pub fn warn(&self, warning: Option<Warning>) {
        self.with(|exchange| exchange.warning = warning);
    }

    pub fn take_warning(&self) -> Option<Warning> {
        self.with(|exchange| exchange.warning.take())
    }

    fn with<T>(&self, action: impl FnOnce(&mut Exchange) -> T) -> T {
        action(&mut self.exchange.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A future that waits for nothing but the answers of its guests.
pub struct Task<T> {
    future: Pin<Box<dyn Future<Output = T> + Send>>,
    guests: PluginCalls,
}

pub enum TaskState<T> {
    Asks(PendingQuestion),
    Ended(T),
}

impl<T> Task<T> {
    pub fn new(guests: PluginCalls, future: impl Future<Output = T> + Send + 'static) -> Self {
        let future = Box::pin(future);
        Self { future, guests }
    }

    /// Runs it from its start, or on from its question.
    pub fn run(&mut self, answer: Option<Answer>) -> TaskState<T> {
        self.guests.with(|exchange| exchange.answer = answer);
        let mut context = Context::from_waker(Waker::noop());
        match self.future.as_mut().poll(&mut context) {
            Poll::Ready(result) => TaskState::Ended(result),
            Poll::Pending => {
                let asked = self.guests.with(|exchange| exchange.asked.take());
                TaskState::Asks(asked.expect("a task waits only for a guest"))
            }
        }
    }

    pub fn take_refused(&self) -> Vec<(Arc<ClientWrite>, PutError)> {
        self.guests
            .with(|exchange| std::mem::take(&mut exchange.refused))
    }
}

impl<T> fmt::Debug for Task<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Task").finish_non_exhaustive()
    }
}

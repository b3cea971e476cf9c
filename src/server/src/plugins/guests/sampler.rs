//! Picks merges and operations of live traffic for the law monitor and for audits.
//!
//! Invariant: a call never waits here; what does not fit into the bounded queues is not sampled.

use bytes::Bytes;
use rejoin_core::limits::resolving::{AUDIT_BYTES_MAX, AUDITS_WAITING_MAX, MONITORED_KEYS_MAX};
use rejoin_core::names::Key;
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::{Ask, Question};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// The samples of one node.
#[derive(Default)]
pub struct Sampler {
    /// 0: no audits.
    audit_one_in: u64,
    calls: AtomicU64,
    /// Keys whose siblings were resolved.
    pub(crate) keys: SampleQueue<Key, MONITORED_KEYS_MAX>,
    /// Encoded questions, with this node's answers.
    pub(crate) audits: SampleQueue<(Bytes, Answer), AUDITS_WAITING_MAX>,
    /// Keys on which the monitor has tried the laws.
    pub(crate) keys_checked: AtomicU64,
    /// Merges whose outcome was compared with another node's.
    pub(crate) merges_audited: AtomicU64,
    /// Gets and puts that were warned of a missing ancestor.
    pub(crate) merges_without_ancestor: AtomicU64,
}

/// Distinct items for one consumer.
pub(crate) struct SampleQueue<T, const MAX: usize> {
    /// Nothing is awaited while it is held.
    items: Mutex<VecDeque<T>>,
    added: Notify,
}

impl Sampler {
    pub fn new(audit_one_in: u64) -> Self {
        Self {
            audit_one_in,
            ..Self::default()
        }
    }

    /// Calls that merged or applied operations so far.
    pub(crate) fn calls(&self) -> u64 {
        self.calls.load(Relaxed)
    }

    /// Counts a call. Returns its encoding if it is to be audited.
    pub(super) fn on_question(&self, question: &Question) -> Option<Bytes> {
        if !matches!(question.ask, Ask::Resolve(_) | Ask::Apply { .. }) {
            return None;
        }
        let is_due = (self.calls.fetch_add(1, Relaxed) + 1).is_multiple_of(self.audit_one_in);
        (is_due && question.input_bytes() <= AUDIT_BYTES_MAX).then(|| question.encode())?
    }

    pub(super) fn on_answer(&self, key: Key, audited: Option<Bytes>, answer: &Answer) {
        if let Answer::Resolved { .. } = answer {
            self.keys.offer(key);
        }
        if let (Some(question), Answer::Resolved { .. } | Answer::Applied { .. }) =
            (audited, answer)
        {
            self.audits.offer((question, answer.clone()));
        }
    }
}

impl<T, const MAX: usize> Default for SampleQueue<T, MAX> {
    fn default() -> Self {
        Self {
            items: Mutex::default(),
            added: Notify::new(),
        }
    }
}

impl<T: PartialEq, const MAX: usize> SampleQueue<T, MAX> {
    fn offer(&self, item: T) {
        let mut items = self.lock();
        if items.len() < MAX && !items.contains(&item) {
            items.push_back(item);
            self.added.notify_one();
        }
    }

    pub async fn next(&self) -> T {
        loop {
            if let Some(item) = self.lock().pop_front() {
                return item;
            }
            self.added.notified().await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<T>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[test]
    fn a_full_queue_drops_samples_until_one_is_taken() {
        let queue = SampleQueue::<u8, 2>::default();
        let take = || queue.next().now_or_never();
        [1, 1, 2, 3].into_iter().for_each(|item| queue.offer(item));
        assert_eq!(take(), Some(1));
        queue.offer(4);
        assert_eq!([take(), take(), take()], [Some(2), Some(4), None]);
    }
}

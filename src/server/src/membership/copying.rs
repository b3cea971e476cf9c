//! How far the cluster's moves and refills are, and how long they will take at their recent rate.
//!
//! Each node counts from what it has seen of the catalog, so it starts over after a restart.

use super::attention::partitions_refilling;
use super::handle::MembershipHandle;
use crate::runtime::clock::Clock;
use rejoin_core::names::Millis;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Counting goes through all partitions, and the catalog can change many times a second.
const COUNT_INTERVAL: Duration = Duration::from_millis(500);
/// Copying is stalled after this long without progress, and ten times as long as a partition has taken.
const STALL_MS_MIN: u64 = 30_000;
/// Partitions end in waves, so the rate is taken over no fewer than this.
const RATE_PARTITIONS_MIN: u64 = 16;

/// The partitions that move or are refilled, since there last were none.
#[derive(Debug, Clone, Copy, Default)]
pub struct CopyProgress {
    pub done: u64,
    pub left: u64,
    since: Option<Millis>,
    /// Its age when the latest partition was done.
    advanced_ms: u64,
    /// The rate counts from the first. The second takes its place when twice as many are done, so that an early wait is forgotten.
    milestones: [Milestone; 2],
}

#[derive(Debug, Clone, Copy, Default)]
struct Milestone {
    done: u64,
    age_ms: u64,
}

impl CopyProgress {
    pub fn age_ms(&self, now: Millis) -> u64 {
        self.since.map_or(0, |since| now.since(since))
    }

    /// Unknown until a partition is done, and while copying is stalled.
    pub fn remaining_ms(&self, now: Millis) -> Option<u64> {
        let age_ms = self.age_ms(now);
        let each_ms = self.advanced_ms.checked_div(self.done)?;
        let [from, _] = self.milestones;
        (age_ms <= self.advanced_ms + STALL_MS_MIN.max(10 * each_ms)).then(|| {
            age_ms.saturating_sub(from.age_ms).saturating_mul(self.left) / (self.done - from.done)
        })
    }

    fn on_count(&mut self, left: u64, now: Millis) {
        *self = match left {
            0 => Self::default(),
            _ => Self {
                done: self.done + self.left.saturating_sub(left),
                left,
                since: self.since.or(Some(now)),
                advanced_ms: if left < self.left {
                    self.age_ms(now)
                } else {
                    self.advanced_ms
                },
                milestones: self.milestones,
            },
        };
        let [_, latest] = self.milestones;
        if self.done >= RATE_PARTITIONS_MIN.max(2 * latest.done) {
            let reached = Milestone {
                done: self.done,
                age_ms: self.age_ms(now),
            };
            self.milestones = [latest, reached];
        }
    }
}

/// Keeps `progress` up to date while the membership task runs.
pub async fn follow(
    membership: Arc<MembershipHandle>,
    clock: Clock,
    progress: watch::Sender<CopyProgress>,
) {
    let mut snapshots = membership.watch();
    loop {
        let snapshot = Arc::clone(&snapshots.borrow_and_update());
        let refilling: usize = snapshot
            .placement
            .refills()
            .keys()
            .map(|node| partitions_refilling(&snapshot, node))
            .sum();
        let left = snapshot.placement.unsettled().count() + refilling;
        progress.send_modify(|progress| progress.on_count(left as u64, clock.now().monotonic));
        tokio::time::sleep(COUNT_INTERVAL).await;
        if snapshots.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_forgets_the_wait_for_a_node_that_was_down_at_first() {
        let mut progress = CopyProgress::default();
        progress.on_count(256, Millis(0));
        for done in 1..=64 {
            progress.on_count(256 - done, Millis(600_000 + 100 * done));
        }
        assert_eq!(progress.remaining_ms(Millis(606_400)), Some(19_200));
    }

    #[test]
    fn estimate_follows_the_rate_also_when_work_is_added() {
        let mut progress = CopyProgress::default();
        let counts = [
            (0, 0),
            (100, 40),
            (110, 30),
            (110, 50),
            (120, 50),
            (130, 0),
            (900, 8),
            (902, 4),
        ];
        let estimates = counts.map(|(ms, left)| {
            progress.on_count(left, Millis(ms));
            progress.remaining_ms(Millis(ms))
        });
        assert_eq!(
            estimates,
            [
                None,
                None,
                Some(30),
                Some(50),
                Some(100),
                None,
                None,
                Some(2)
            ]
        );
        assert_eq!(progress.remaining_ms(Millis(903 + STALL_MS_MIN)), None);
    }
}

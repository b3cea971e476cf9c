//! The questions that wait for a thread, by bucket and plugin, so that one bucket does not take all threads.
//!
//! Takes turns among those who wait. Knows no threads and no time.
//!
//! Invariant: whoever has the most waiting gives way first, and no tenant runs on more threads than it may.

use super::plugin_limits::Tenant;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

/// Questions in the order in which they came, tenant by tenant.
pub struct FairQueue<J> {
    waiting: BTreeMap<Tenant, VecDeque<J>>,
    running: BTreeMap<Tenant, usize>,
    /// Who had the last turn.
    last: Option<Tenant>,
    total: usize,
    waiting_max: usize,
    running_max: usize,
}

/// What became of a question that was to wait.
pub enum Pushed<J> {
    In,
    /// It is in, and this one, the latest of the longest tenant, is out.
    Instead(J),
    Full(J),
}

impl<J> FairQueue<J> {
    /// At most so many wait, and so many of one tenant run.
    pub fn new(waiting_max: usize, running_max: usize) -> Self {
        Self {
            waiting: BTreeMap::new(),
            running: BTreeMap::new(),
            last: None,
            total: 0,
            waiting_max,
            running_max: running_max.max(1),
        }
    }

    pub fn push(&mut self, tenant: &Tenant, job: J) -> Pushed<J> {
        if self.total < self.waiting_max {
            self.total += 1;
            self.waiting
                .entry(tenant.clone())
                .or_default()
                .push_back(job);
            return Pushed::In;
        }
        let mine = self.waiting.get(tenant).map_or(0, VecDeque::len);
        let longest = self.waiting.values_mut().max_by_key(|jobs| jobs.len());
        let Some(longest) = longest.filter(|jobs| jobs.len() > mine + 1) else {
            return Pushed::Full(job);
        };
        let Some(out) = longest.pop_back() else {
            return Pushed::Full(job);
        };
        self.waiting
            .entry(tenant.clone())
            .or_default()
            .push_back(job);
        Pushed::Instead(out)
    }

    /// The next question that may run. Whoever takes it says `on_done` afterwards.
    pub fn pop(&mut self) -> Option<(Tenant, J)> {
        let tenant = self.next_tenant()?.clone();
        let jobs = self.waiting.get_mut(&tenant)?;
        let job = jobs.pop_front()?;
        if jobs.is_empty() {
            self.waiting.remove(&tenant);
        }
        self.total -= 1;
        *self.running.entry(tenant.clone()).or_insert(0) += 1;
        self.last = Some(tenant.clone());
        Some((tenant, job))
    }

    fn next_tenant(&self) -> Option<&Tenant> {
        let may_run = |tenant: &&Tenant| {
            let running = self.running.get(*tenant);
            running.is_none_or(|running| *running < self.running_max)
        };
        let behind = match &self.last {
            Some(last) => self.waiting.range((Excluded(last), Unbounded)),
            None => self.waiting.range::<Tenant, _>(..),
        };
        let all = behind.chain(self.waiting.iter());
        all.map(|(tenant, _)| tenant).find(may_run)
    }

    /// A question of this tenant has been answered.
    pub fn on_done(&mut self, tenant: &Tenant) {
        if let Some(running) = self.running.get_mut(tenant) {
            *running -= 1;
            if *running == 0 {
                self.running.remove(tenant);
            }
        }
    }

    pub fn waiting(&self) -> usize {
        self.total
    }

    /// Everything that waits, in no order that matters.
    pub fn drain(&mut self) -> Vec<J> {
        self.total = 0;
        let waiting = std::mem::take(&mut self.waiting);
        waiting.into_values().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::names::{BucketId, BucketName, Digest};

    fn tenant(bucket: &str) -> Tenant {
        Tenant {
            bucket: BucketId::new(&BucketName::new(bucket).unwrap(), 0),
            digest: Digest([1; 32]),
        }
    }

    #[test]
    fn tenants_take_turns_however_much_one_of_them_wants() {
        let mut queue = FairQueue::new(100, 8);
        for number in 0..50 {
            queue.push(&tenant("noisy"), number);
        }
        queue.push(&tenant("quiet"), 100);
        queue.push(&tenant("quiet"), 101);
        let served: Vec<i32> = (0..4)
            .filter_map(|_| queue.pop())
            .map(|(_, job)| job)
            .collect();
        assert_eq!(served, [0, 100, 1, 101]);
    }

    #[test]
    fn a_full_queue_makes_room_at_the_cost_of_the_longest_tenant() {
        let mut queue = FairQueue::new(4, 8);
        for number in 0..4 {
            queue.push(&tenant("noisy"), number);
        }
        assert!(matches!(
            queue.push(&tenant("quiet"), 9),
            Pushed::Instead(3)
        ));
        assert!(matches!(queue.push(&tenant("noisy"), 5), Pushed::Full(5)));
        assert!(matches!(
            queue.push(&tenant("quiet"), 8),
            Pushed::Instead(2)
        ));
        assert!(matches!(queue.push(&tenant("quiet"), 7), Pushed::Full(7)));
        assert_eq!(queue.waiting(), 4);
        assert_eq!(queue.drain().len(), 4);
    }

    #[test]
    fn a_tenant_leaves_a_thread_to_the_others() {
        let mut queue = FairQueue::new(10, 1);
        queue.push(&tenant("noisy"), 1);
        queue.push(&tenant("noisy"), 2);
        assert!(queue.pop().is_some());
        assert!(queue.pop().is_none());
        queue.push(&tenant("quiet"), 3);
        assert_eq!(queue.pop().map(|(_, job)| job), Some(3));
        queue.on_done(&tenant("noisy"));
        assert_eq!(queue.pop().map(|(_, job)| job), Some(2));
    }
}

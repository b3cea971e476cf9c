//! A shard of which some bucket has another N, R or W than before: carries out the steps of `repair::backfill`.
//!
//! Invariant: what this shard says of a transition, it says of its own partitions alone.

use super::background::Purpose;
use super::effect::Effect;
use super::request_table::Conversation;
use super::router::Machine;
use crate::limits::TRANSFERS_MAX;
use crate::repair::backfill::Reported;
use crate::replica::storage::Storage;

impl<S: Storage> Machine<S> {
    /// The buckets or the owners are others.
    pub(super) fn look_for_transitions(&mut self) {
        let background = &mut self.background;
        let outlook = background.cluster.outlook(&self.me, &self.view.placement);
        let tickets = self.requests.tickets_used;
        let buckets = &self.view.buckets;
        if background.backfill.look(outlook, buckets, tickets) {
            background.work.cancel(Purpose::Backfill);
        }
    }

    /// Begins as many exchanges as may be.
    pub(super) fn begin_backfills(&mut self) {
        let now = self.requests.now.monotonic;
        let background = &mut self.background;
        let outlook = background.cluster.outlook(&self.me, &self.view.placement);
        background.backfill.begin(outlook);
        while background.work.count(Purpose::Backfill) < TRANSFERS_MAX
            && let Some(job) = background.backfill.next(now)
        {
            background.work.begin(job, Purpose::Backfill, now);
        }
    }

    /// Says how far this shard is with the transitions. Whether there was anything to say.
    pub(super) fn tell_transitions(&mut self, effects: &mut Vec<Effect>) -> bool {
        let mut reports = self.background.backfill.take_complete();
        if self.background.backfill.is_adopting() {
            let oldest = self.oldest_write();
            reports.extend(self.background.backfill.take_adopted(oldest));
        }
        let share = self.background.share();
        let has_any = !reports.is_empty();
        let reports = reports.into_iter();
        effects.extend(reports.map(|reported: Reported| Effect::Reported { reported, share }));
        has_any
    }

    /// The first ticket of a write that this node coordinates.
    fn oldest_write(&self) -> Option<u64> {
        let mut conversations = self.requests.conversations.iter();
        let oldest = conversations.find(|(_, (_, conversation))| {
            matches!(
                conversation,
                Conversation::Put(_) | Conversation::Restore(_)
            )
        });
        oldest.map(|(ticket, _)| ticket.count)
    }
}

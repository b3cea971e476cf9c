//! Backfills replicas after the N, R or W of a bucket has changed: executes the steps of `repair::backfill`.
//!
//! Invariant: a shard reports on a transition for its own partitions only.

use super::exchanges::{EndedExchange, ExchangePurpose, Exchanges};
use super::turn::TurnOutcome;
use crate::limits::PROGRESS_INTERVAL_MS;
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::effect::Effect;
use crate::names::Millis;
use crate::repair::backfill::Backfill;

/// A shard's part in the quorum transitions of all buckets.
#[derive(Debug, Default)]
pub struct QuorumTransitions {
    backfill: Backfill,
}

impl QuorumTransitions {
    pub fn on_view(&mut self, cx: &ShardContext, exchanges: &mut Exchanges) {
        let last_request = cx.in_flight.last_id().count;
        if self
            .backfill
            .look(cx.view.for_transfers(), cx.view.buckets(), last_request)
        {
            exchanges.cancel(ExchangePurpose::Backfill);
        }
    }

    pub fn pause(&mut self, exchanges: &mut Exchanges, now: Millis) {
        self.backfill.pause(true);
        for job in exchanges.cancel(ExchangePurpose::Backfill) {
            self.backfill.on_end(job, now, false);
        }
    }

    pub fn resume(&mut self) {
        self.backfill.pause(false);
    }

    pub fn start_backfills(&mut self, cx: &ShardContext, exchanges: &mut Exchanges) {
        let now = cx.now.monotonic;
        self.backfill.begin(cx.view.for_transfers());
        exchanges.fill(ExchangePurpose::Backfill, now, || self.backfill.next(now));
    }

    pub fn on_exchange_ended(&mut self, ended: EndedExchange, now: Millis) {
        self.backfill.on_end(ended.job, now, ended.outcome.is_ok());
    }

    /// Reports the transitions that this shard has adopted or completed.
    pub fn report(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let mut reports = self.backfill.take_complete();
        if self.backfill.is_adopting() {
            let oldest_write = cx
                .in_flight
                .iter()
                .find(|(_, kind)| matches!(kind, InFlightKind::Put | InFlightKind::Restore));
            reports.extend(
                self.backfill
                    .take_adopted(oldest_write.map(|(id, _)| id.count)),
            );
        }
        let (outcome, share) = (TurnOutcome::of(reports.len()), cx.view.settings().share);
        for reported in reports {
            cx.outbox.push(Effect::Reported { reported, share });
        }
        outcome
    }

    pub fn next_deadline(&self, exchanges: &Exchanges, now: Millis) -> Option<Millis> {
        let retry = self
            .backfill
            .wakes_at()
            .filter(|_| exchanges.has_capacity(ExchangePurpose::Backfill));
        // Polls for the end of the puts that started under the earlier settings.
        let poll = self
            .backfill
            .is_adopting()
            .then(|| now.after(PROGRESS_INTERVAL_MS));
        retry.into_iter().chain(poll).min()
    }
}

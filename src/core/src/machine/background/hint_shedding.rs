//! Deletes hints that only repeat this node's own copy, while they crowd its disk (invariant 19). Anti-entropy makes up for them.
//!
//! Invariant: a hint goes only if this node is a primary of its key and has all its versions, so no acknowledgement rests on it.

use super::turn::TurnOutcome;
use crate::limits::HINT_SLICE_ITEMS;
use crate::limits::disk::{HINTS_SHED_AGAIN_MS, SPARE_PER_HINT_BYTE};
use crate::machine::context::ShardContext;
use crate::names::{Millis, NodeId};
use crate::repair::admission::WorkKind;
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::hints::Hint;
use crate::replica::layout::hint_key;
use bytes::Bytes;

#[derive(Debug, Default)]
pub struct HintShedding {
    /// The nodes whose hints this pass has yet to go through, and the latest hint for the last of them.
    homes: Vec<NodeId>,
    after: Option<Bytes>,
    /// The hints that a pass leaves are needed, so the next one can wait.
    rests_until: Millis,
}

impl HintShedding {
    pub fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        (self.homes.is_empty() && is_needed(cx)).then_some(self.rests_until)
    }

    pub fn turn(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let now = cx.now.monotonic;
        let waiter = DiskWaiter::Shedding;
        if self.next_deadline(cx).is_some_and(|at| at <= now) {
            self.homes = cx.store.hint_index().homes().cloned().collect();
        }
        let Some(home) = self.homes.last().filter(|_| is_needed(cx)) else {
            return TurnOutcome::Idle;
        };
        if !cx.permit_reading(WorkKind::Hints, &waiter) {
            return TurnOutcome::Throttled;
        }
        if !cx.is_loaded(&waiter, || {
            cx.store.probe_shedding(home, self.after.clone())
        }) {
            return TurnOutcome::Idle;
        }
        let hints = cx
            .store
            .hints_for(home, self.after.take(), HINT_SLICE_ITEMS);
        for hint in hints.unwrap_or_default() {
            self.after = Some(hint_key(home, hint.partition, &hint.key));
            if is_spare(cx, &hint) && cx.store.forget_hint(&hint) == Ok(true) {
                cx.drop_missed_write(home);
            }
        }
        if self.after.is_none() {
            self.homes.pop();
            self.rests_until = now.after(HINTS_SHED_AGAIN_MS);
        }
        TurnOutcome::Progressed
    }
}

/// Shedding begins later than new hints are refused, so that no hint is written only to be deleted.
fn is_needed(cx: &ShardContext) -> bool {
    cx.has_less_spare_than(SPARE_PER_HINT_BYTE / 2)
}

fn is_spare(cx: &mut ShardContext, hint: &Hint) -> bool {
    let n = cx.view.n_of(&hint.key);
    n.is_some_and(|n| cx.view.is_primary(hint.partition, n))
        && cx.view.keeps(hint.partition, hint.key.bucket())
        && cx
            .store
            .record(hint.partition, &hint.key)
            .is_ok_and(|own| own.object.descends(&hint.object))
}

//! Holds new writes back while this node doubts too many peers for their quorum or lacks their plugin, or for a moment after another attempt was in their way.
//!
//! If the node is cut off, a write that it had stored would end with an unknown outcome. One that waits here can still be refused,
//! and sent to another node.
//!
//! Invariant: a held write has stored nothing, and leaves by its deadline.

use crate::coordinator::put::step::ClientWrite;
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::names::{Millis, RequestId};
use std::collections::BTreeMap;

/// Each write, and whether this node is its last resort.
#[derive(Debug, Default)]
pub struct HeldWrites(BTreeMap<RequestId, (ClientWrite, bool)>);

impl HeldWrites {
    pub fn hold(
        &mut self,
        cx: &mut ShardContext,
        write: ClientWrite,
        is_last_resort: bool,
        until: Millis,
    ) {
        let until = until.min(write.deadline);
        let id = cx.in_flight.open(InFlightKind::HeldWrite, until);
        cx.in_flight.hold(id, write.request.version.size_bytes());
        self.0.insert(id, (write, is_last_resort));
    }

    pub fn release(&mut self, cx: &mut ShardContext, id: RequestId) -> Option<(ClientWrite, bool)> {
        cx.in_flight.close(id);
        self.0.remove(&id)
    }

    /// Oldest first.
    pub fn release_all(&mut self, cx: &mut ShardContext) -> Vec<(ClientWrite, bool)> {
        let held = std::mem::take(&mut self.0);
        held.keys().for_each(|id| cx.in_flight.close(*id));
        held.into_values().collect()
    }
}

//! Who is asked for a put, when it is admitted and again when it is stored (Dynamo 4.5, 4.6).
//!
//! Sends nothing. Between the two a guest may have taken a while, and a partition may have changed hands.
//!
//! Invariant: what is stored goes to those who own the key then.

use super::router::Machine;
use crate::bucket::Properties;
use crate::coordinator::durable::Durable;
use crate::coordinator::quorum::Needed;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::request::{PutError, PutRequest};
use crate::names::{NodeId, Ticket};
use crate::replica::layout::ReplicaRole;
use crate::replica::storage::Storage;
use crate::ring::placement::PreferenceList;

impl<S: Storage> Machine<S> {
    /// Who is asked for a put that this node coordinates in this place.
    pub(super) fn tracker(
        &self,
        request: &PutRequest,
        properties: &Properties,
        preference_list: PreferenceList,
        place: &ReplicaRole,
    ) -> QuorumTracker {
        let needed = needed(request, properties);
        let asked = (request.dw, request.ack);
        let durable = Durable::of(asked, properties, needed.answers, &self.me);
        let tracker = QuorumTracker::new(
            preference_list,
            |node| self.is_unlikely(node, request),
            needed,
        )
        .with_durable(durable);
        match place {
            ReplicaRole::Hint(home) => tracker.led_by(&self.me, home),
            ReplicaRole::Home => tracker,
        }
    }

    /// Why a put cannot get to enough nodes, if so many are known to be out of reach: a shortage that is known is told
    /// before anything is stored, so that the client may retry (law 8). A write that one node is enough for always finds
    /// this one (law 2).
    pub(super) fn too_few_reachable(
        &self,
        preference_list: &PreferenceList,
        needed: Needed,
    ) -> Option<PutError> {
        let is_reachable = |node: &&NodeId| **node == self.me || !self.is_out_of_reach(node);
        let primaries = preference_list
            .primaries
            .iter()
            .take(usize::from(needed.among))
            .filter(is_reachable)
            .count();
        let others = preference_list
            .fallbacks
            .iter()
            .filter(is_reachable)
            .count();
        let all = || {
            preference_list
                .primaries
                .iter()
                .chain(&preference_list.fallbacks)
        };
        let mine = usize::from(!all().any(|node| *node == self.me));
        let reachable = primaries + others + mine;
        let (w, pw) = (usize::from(needed.answers), usize::from(needed.primaries));
        if preference_list.primaries.len() < w {
            return None; // The cluster is too small, which the put itself says.
        }
        if reachable < w {
            let why = format!("{reachable} nodes that could keep the key can be reached, w is {w}");
            return Some(PutError::NotStored(why));
        }
        (primaries < pw).then(|| {
            let all = preference_list
                .primaries
                .len()
                .min(usize::from(needed.among));
            let why = format!("{primaries} of {all} primaries can be reached, pw is {pw}");
            PutError::NotStored(why)
        })
    }

    /// The same for a put that is about to be stored: its guest may have taken a while.
    pub(super) fn has_lost_its_quorum(&mut self, ticket: Ticket) -> Option<PutError> {
        let put = self.requests.put(ticket)?;
        let (key, needed) = (put.request.key.clone(), put.needed());
        let properties = self.view.properties(&key)?;
        let preference_list = self.view.preference_list(&key, properties.n);
        self.too_few_reachable(&preference_list, needed)
    }

    /// Draws the quorum tracker of a put again if the owners have changed since: its guest took a while, and who owns the key
    /// now has to get the write. `false` if this node may no longer make its dot.
    pub(super) fn is_still_seated(&mut self, ticket: Ticket) -> bool {
        let hash = self.view.placement.hash();
        let Some(put) = self.requests.put(ticket) else {
            return false;
        };
        let n = self.view.copies_of(&put.request.key).unwrap_or_default();
        let owners = (hash, n);
        if put.drawn_by(owners) {
            return true;
        }
        let (request, place) = (put.request.clone(), put.place().clone());
        let Some(properties) = self.view.properties(&request.key) else {
            return true; // A bucket that was removed meanwhile is for those to notice who store.
        };
        let preference_list = self.view.preference_list(&request.key, properties.n);
        let is_primary = preference_list.primaries.contains(&self.me);
        let is_seated = match &place {
            ReplicaRole::Home => is_primary,
            ReplicaRole::Hint(home) => !is_primary && preference_list.primaries.contains(home),
        };
        if is_seated {
            let tracker = self.tracker(&request, &properties, preference_list, &place);
            if let Some(put) = self.requests.put(ticket) {
                put.redraw(tracker, owners);
            }
        }
        is_seated
    }
}

/// Whose acknowledgements a put waits for.
pub(super) fn needed(request: &PutRequest, properties: &Properties) -> Needed {
    Needed::new(
        request.w.unwrap_or(properties.w),
        request.pw.unwrap_or(properties.pw),
    )
    .narrowed(properties)
}

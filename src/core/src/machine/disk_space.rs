//! A shard whose node has little room on its disk, and what it knows of others that have little (Dynamo 4.6).
//!
//! A client's value is left to nodes that have room: to another primary to coordinate, to a fallback to keep. Deletes and
//! repairs are taken for as long as the engine can do without the last of the disk; then nothing is written at all.
//!
//! Does not measure the disk, and asks nobody: a node learns of another's disk from a refusal, and forgets it soon.
//!
//! Invariant: what is left to others for want of room is stored nowhere here, so that it makes one dot however often it is
//! passed on.

use super::effect::Effect;
use super::puts::Admitted;
use super::router::Machine;
use crate::coordinator::forward::{Forward, Resort};
use crate::coordinator::put::PutOrigin;
use crate::coordinator::quorum::Needed;
use crate::coordinator::request::{PutError, PutRequest};
use crate::names::{ClientId, Millis, NodeId};
use crate::repair::hints::Arming;
use crate::replica::disk_space::DiskSpace;
use crate::replica::storage::Storage;
use crate::ring::placement::PreferenceList;

impl<S: Storage> Machine<S> {
    /// The disk has so much room from now on.
    pub(super) fn on_room(&mut self, room: DiskSpace, effects: &mut Vec<Effect>) {
        self.replicas.set_room(room);
        self.background_turn(effects);
    }

    /// Nothing is done that would write unasked, or, by a node that has departed, that would bring its data to others.
    pub(super) fn is_at_rest(&self) -> bool {
        self.replicas.room() == DiskSpace::Exhausted || self.view.placement.has_departed(&self.me)
    }

    /// Whether this shard holds neither copies nor hints, so that nothing is lost with its disk.
    pub fn holds_nothing(&self) -> bool {
        let share = self.settings.share;
        let all = self.view.placement.partitions().all();
        let mut mine = all.filter(|partition| share.holds(*partition));
        matches!(self.arming, Arming::Done)
            && self.replicas.hint_index().total().count == 0
            && mine.all(|partition| matches!(self.replicas.has_any(partition), Ok(false)))
    }

    pub(super) fn has_room_for(&self, request: &PutRequest) -> bool {
        self.replicas.room().takes(request.version.is_tombstone())
    }

    /// Whether somebody else has to keep what was sent.
    pub(super) fn lacks_room(&self, is_new: bool) -> bool {
        !self.replicas.room().takes(!is_new)
    }

    /// What a node says that has no room for a put.
    pub(super) fn no_room(&self) -> String {
        format!("the disk of {} is full", self.me)
    }

    /// Leaves a client's put to others: to the primaries, and after them to those who stand in.
    pub(super) fn leave_for_want_of_room(
        &mut self,
        client: ClientId,
        request: PutRequest,
        Admitted {
            preference_list, ..
        }: Admitted,
        deadline: Millis,
        effects: &mut Vec<Effect>,
    ) {
        let primaries = self.in_order(&request, preference_list.primaries);
        let resort = Resort::Others(self.in_order(&request, preference_list.fallbacks));
        let forward = Forward::start(client, request, primaries, resort, deadline);
        let failure = self.no_room();
        self.pass_on(forward.for_want_of_room(), failure, effects);
    }

    /// Whether a node is asked only when there is nobody else.
    pub(super) fn is_unlikely(&self, node: &NodeId, request: &PutRequest) -> bool {
        let is_value = !request.version.is_tombstone();
        self.detector.is_down(node) || (is_value && self.is_full(node))
    }

    fn is_full(&self, node: &NodeId) -> bool {
        self.pressure.is_full(node, self.requests.now.monotonic)
    }

    /// Why a put cannot get to enough disks, if so many are known to be full: better said before anything is stored.
    pub(super) fn too_few_disks(
        &self,
        origin: &PutOrigin,
        request: &PutRequest,
        preference_list: &PreferenceList,
        needed: Needed,
    ) -> Option<PutError> {
        let all = || {
            preference_list
                .primaries
                .iter()
                .chain(&preference_list.fallbacks)
        };
        if request.version.is_tombstone() || !all().any(|node| self.is_full(node)) {
            return None;
        }
        let has_room = |node: &&NodeId| **node == self.me || !self.is_unlikely(node, request);
        let primaries = preference_list
            .primaries
            .iter()
            .take(usize::from(needed.among))
            .filter(has_room)
            .count();
        if all().filter(has_room).count() >= usize::from(needed.answers)
            && primaries >= usize::from(needed.primaries)
        {
            return None;
        }
        let Needed {
            answers: w,
            primaries: pw,
            ..
        } = needed;
        let why =
            format!("the disks of too many of the key's nodes are full, w is {w}, pw is {pw}");
        Some(match origin {
            // Whom it comes from would take it for this node's own disk.
            PutOrigin::Forwarded { .. } => PutError::NotStored(why),
            _ => PutError::DiskFull(why),
        })
    }
}

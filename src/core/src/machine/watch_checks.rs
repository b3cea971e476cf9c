//! Holds back the report of a change to watchers until the other owners have said whether they have it too.
//!
//! Clients drop a report whose dots they know, so the first one that names them must not come before a get would show the write.
//!
//! Invariant: changes are reported in their order, each within one wait round. One is settled only if every default read quorum, in
//! every zone, has an owner with its versions. A key's last change is reported again if it settles later.

use super::context::ShardContext;
use super::effect::Effect;
use super::message::Message;
use crate::coordinator::scope::ReplicaScope;
use crate::limits::feeds::{
    WATCH_CHECKS_MAX, WATCH_LATE_KEYS_MAX, WATCH_RECHECK_MS, WATCH_RECHECKS_MAX, WATCHED_MS,
};
use crate::machine::context::peer_state::PeerState;
use crate::names::{BucketName, Key, Millis, NodeId, RequestId};
use crate::replica::change::KeyChange;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug)]
struct WatchCheck {
    change: KeyChange,
    /// None for a change that is not checked, and only keeps its place in the order.
    scope: Option<Arc<ReplicaScope>>,
    read_quorum: usize,
    holders: Vec<NodeId>,
    awaited: Vec<NodeId>,
    until: Millis,
}

#[derive(Debug, Default)]
pub struct WatchChecks {
    /// Until when the changes of each bucket are checked.
    watched: BTreeMap<BucketName, Millis>,
    open: BTreeMap<RequestId, WatchCheck>,
    /// Those that were reported unsettled. They keep their ids, so an answer counts however late it is.
    late: BTreeMap<RequestId, WatchCheck>,
    late_keys: BTreeMap<Key, RequestId>,
    /// When the owners are asked again, and from which of them on.
    recheck_at: Millis,
    recheck_from: Option<RequestId>,
    /// Some were dropped for lack of room. A resync follows once all up to this one have ended.
    dropped_before: Option<RequestId>,
}

impl WatchChecks {
    pub fn on_watched(&mut self, bucket: BucketName, now: Millis) {
        self.watched.retain(|_, until| *until > now);
        self.watched.insert(bucket, now.after(WATCHED_MS));
    }

    pub fn on_change(&mut self, cx: &mut ShardContext, change: KeyChange) {
        if !is_watched(cx, &self.watched, &change.key)
            && self.open.is_empty()
            && self.late.is_empty()
        {
            return cx.outbox.push(Effect::Changed(change));
        }
        let mut check = WatchCheck {
            change,
            scope: None,
            read_quorum: 0,
            holders: vec![cx.view.me().clone()],
            awaited: Vec::new(),
            until: cx.wait_round().ends_at(),
        };
        let request_id = cx.in_flight.next_id();
        check.ask(cx, request_id, &self.watched);
        self.open.insert(request_id, check);
        self.report(cx);
    }

    pub fn awaits(&self, id: RequestId) -> bool {
        self.open.contains_key(&id) || self.late.contains_key(&id)
    }

    /// Takes a `ReadMatch` or a `ReadReply`.
    pub fn on_reply(&mut self, cx: &mut ShardContext, from: NodeId, reply: &Message) {
        let id = reply.request_id();
        if let Some(check) = self.open.get_mut(&id).or(self.late.get_mut(&id)) {
            check.awaited.retain(|node| *node != from);
            let has_it = match reply {
                Message::ReadReply { outcome, .. } => outcome.as_ref().is_ok_and(|object| {
                    check
                        .change
                        .dots
                        .iter()
                        .all(|dot| object.count_of(dot.actor) >= dot.counter)
                }),
                _ => true,
            };
            if has_it && !check.holders.contains(&from) {
                check.holders.push(from);
            }
        }
        if self.late.get(&id).is_some_and(WatchCheck::is_settled) {
            self.report_again(cx, id);
        }
        self.report(cx);
    }

    pub fn on_tick(&mut self, cx: &mut ShardContext) {
        self.report(cx);
        if cx.now.monotonic < self.recheck_at {
            return;
        }
        self.recheck_at = cx.now.monotonic.after(WATCH_RECHECK_MS);
        let from = self.recheck_from;
        let mut ids = self.late.keys().copied().skip_while(|id| Some(*id) < from);
        let due = Vec::from_iter(ids.by_ref().take(WATCH_RECHECKS_MAX));
        self.recheck_from = ids.next();
        for id in due {
            if let Some(check) = self.late.get_mut(&id) {
                check.ask(cx, id, &self.watched);
                if check.scope.is_none() || check.is_settled() {
                    self.report_again(cx, id);
                }
            }
        }
        let is_over = |last: &mut RequestId| self.late.range(..=*last).next().is_none();
        if self.dropped_before.take_if(is_over).is_some() {
            cx.outbox.push(Effect::Resync);
        }
    }

    fn report_again(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(check) = self.late.remove(&id) {
            self.late_keys.remove(&check.change.key);
            cx.outbox.push(check.event());
        }
    }

    /// A check takes the place of the earlier one of its key.
    fn on_reported(&mut self, id: RequestId, check: WatchCheck) {
        if let Some(earlier) = self.late_keys.remove(&check.change.key) {
            self.late.remove(&earlier);
        }
        if check.scope.is_none() || check.is_settled() {
            return;
        }
        self.late_keys.insert(check.change.key.clone(), id);
        self.late.insert(id, check);
        if self.late.len() > WATCH_LATE_KEYS_MAX
            && let Some((_, oldest)) = self.late.pop_first()
        {
            self.late_keys.remove(&oldest.change.key);
            self.dropped_before = Some(id);
        }
    }

    /// Reports the oldest changes, as far as their checks have ended.
    fn report(&mut self, cx: &mut ShardContext) {
        while let Some((_, check)) = self.open.first_key_value() {
            if !check.is_settled()
                && !check.awaited.is_empty()
                && check.until > cx.now.monotonic
                && self.open.len() <= WATCH_CHECKS_MAX
            {
                return;
            }
            if let Some((id, check)) = self.open.pop_first() {
                cx.outbox.push(check.event());
                self.on_reported(id, check);
            }
        }
    }

    pub fn next_deadline(&self) -> Option<Millis> {
        let first = self.open.first_key_value().map(|(_, check)| check.until);
        let has_late = !self.late.is_empty() || self.dropped_before.is_some();
        first
            .into_iter()
            .chain(has_late.then_some(self.recheck_at))
            .min()
    }
}

fn is_watched(cx: &ShardContext, watched: &BTreeMap<BucketName, Millis>, key: &Key) -> bool {
    watched
        .get(key.bucket())
        .is_some_and(|until| *until > cx.now.monotonic)
}

impl WatchCheck {
    /// Asks the present owners that are not known to have the change.
    fn ask(
        &mut self,
        cx: &mut ShardContext,
        request_id: RequestId,
        watched: &BTreeMap<BucketName, Millis>,
    ) {
        let key = &self.change.key;
        let Some(properties) = cx
            .view
            .properties(key)
            .filter(|_| is_watched(cx, watched, key))
        else {
            self.scope = None;
            return;
        };
        let partition = cx.view.partition_of(key);
        let scope = cx
            .view
            .scope(partition, properties, properties.zoning.quorum);
        self.read_quorum = scope.read_quorum(properties, None, None).answers.into();
        self.awaited = scope
            .primaries()
            .filter(|owner| {
                !self.holders.contains(owner) && cx.peers.state(owner) != PeerState::Down
            })
            .cloned()
            .collect();
        self.scope = Some(scope);
        if self.is_settled() {
            return;
        }
        let placement_version = cx.view.placement().precedence_in([partition]);
        for to in &self.awaited {
            let read = Message::Read {
                request_id,
                key: key.clone(),
                hint_for: None,
                placement_version,
                known: Some(self.change.clock),
            };
            cx.outbox.send(to.clone(), read);
        }
    }

    fn event(&self) -> Effect {
        Effect::Changed(KeyChange {
            is_settled: self.is_settled(),
            ..self.change.clone()
        })
    }

    fn is_settled(&self) -> bool {
        let is_covered = |owners: &Vec<NodeId>| {
            owners
                .iter()
                .filter(|node| !self.holders.contains(node))
                .count()
                < self.read_quorum
        };
        self.scope.as_ref().is_some_and(|scope| {
            is_covered(&scope.list.primaries) && scope.remote.iter().all(is_covered)
        })
    }
}

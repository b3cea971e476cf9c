//! Holds back the report of a change to watchers until the other owners have said whether they have it too.
//!
//! Clients drop a report whose dots they know, so the first one that names them must not come before a get would show the write.
//!
//! Invariant: changes are reported in their order, each within one wait round. One is settled only if every default read quorum, in
//! every zone, has an owner with its versions.

use super::context::ShardContext;
use super::effect::Effect;
use super::message::Message;
use crate::coordinator::scope::ReplicaScope;
use crate::limits::feeds::{WATCH_CHECKS_MAX, WATCHED_MS};
use crate::names::{BucketName, Millis, NodeId, RequestId};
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
}

impl WatchChecks {
    pub fn on_watched(&mut self, bucket: BucketName, now: Millis) {
        self.watched.retain(|_, until| *until > now);
        self.watched.insert(bucket, now.after(WATCHED_MS));
    }

    pub fn on_change(&mut self, cx: &mut ShardContext, change: KeyChange) {
        let key = change.key.clone();
        let is_watched = self
            .watched
            .get(key.bucket())
            .is_some_and(|until| *until > cx.now.monotonic);
        let properties = is_watched.then(|| cx.view.properties(&key)).flatten();
        if properties.is_none() && self.open.is_empty() {
            return cx.outbox.push(Effect::Changed(change));
        }
        let partition = cx.view.partition_of(&key);
        let scope = properties.map(|properties| {
            cx.view
                .scope(partition, properties, properties.zoning.quorum)
        });
        let read_quorum = scope
            .as_ref()
            .zip(properties)
            .map_or(0, |(scope, properties)| {
                scope.read_quorum(properties, None, None).answers.into()
            });
        let known = Some(change.clock);
        let mut check = WatchCheck {
            change,
            scope,
            read_quorum,
            holders: vec![cx.view.me().clone()],
            awaited: Vec::new(),
            until: cx.wait_round().ends_at(),
        };
        let request_id = cx.in_flight.next_id();
        if let Some(scope) = check.scope.as_ref().filter(|_| !check.is_settled()) {
            check.awaited = scope
                .primaries()
                .filter(|node| *node != cx.view.me() && !cx.peers.is_down(node))
                .cloned()
                .collect();
        }
        let placement_version = cx.view.placement().precedence_in([partition]);
        for to in &check.awaited {
            cx.outbox.send(
                to.clone(),
                Message::Read {
                    request_id,
                    key: key.clone(),
                    hint_for: None,
                    placement_version,
                    known,
                },
            );
        }
        self.open.insert(request_id, check);
        self.report(cx);
    }

    pub fn awaits(&self, id: RequestId) -> bool {
        self.open.contains_key(&id)
    }

    /// Takes a `ReadMatch` or a `ReadReply`.
    pub fn on_reply(&mut self, cx: &mut ShardContext, from: NodeId, reply: &Message) {
        if let Some(check) = self.open.get_mut(&reply.request_id()) {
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
            check.holders.extend(has_it.then_some(from));
        }
        self.report(cx);
    }

    /// Reports the oldest changes, as far as their checks have ended.
    pub fn report(&mut self, cx: &mut ShardContext) {
        while let Some((_, check)) = self.open.first_key_value() {
            let is_settled = check.is_settled();
            if !is_settled
                && !check.awaited.is_empty()
                && check.until > cx.now.monotonic
                && self.open.len() <= WATCH_CHECKS_MAX
            {
                return;
            }
            if let Some((_, check)) = self.open.pop_first() {
                cx.outbox.push(Effect::Changed(KeyChange {
                    is_settled,
                    ..check.change
                }));
            }
        }
    }

    pub fn next_deadline(&self) -> Option<Millis> {
        self.open.first_key_value().map(|(_, check)| check.until)
    }
}

impl WatchCheck {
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

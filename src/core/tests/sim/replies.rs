//! What clients are told, held against what happened.
//!
//! Invariant: every request has one reply, by its deadline; a connection that broke counts as an unknown
//! outcome, known to the client.

use super::clients::{Pending, Token};
use super::guests;
use super::history::{Check, Told};
use super::marks::Marks;
use super::mutant::{Mutant, widened};
use super::plan::Manners;
use super::world::World;
use rejoin_core::bucket::Policy;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{GetError, GetReply, PutError, PutReply, Resolved};
use rejoin_core::names::ClientId;

impl World {
    pub fn on_get_reply(&mut self, id: ClientId, outcome: Result<Box<GetReply>, GetError>) {
        self.cluster.trace.note(
            self.cluster.now_ms,
            &[b'g', u8::from(outcome.is_ok())],
            || format!("client {} got {outcome:?}", id.0),
        );
        let Some(pending) = self.close(id) else {
            return;
        };
        if let Ok(mut reply) = outcome {
            if self.mutant == Mutant::WidensContexts {
                reply.context = widened(&reply.context);
            }
            if self.slips.is_judging && reply.versions.is_empty() {
                self.on_denied(pending.key);
            }
            self.check_view((pending.node, pending.key), &reply);
            let key = pending.key;
            let seen = self.history.on_shown(key, &reply.siblings, &reply.context);
            self.check_seen(&pending, &seen);
            let token = Token::new(&reply.context, &self.setup.plan.keys[key], seen);
            if let Some(client) = pending.client {
                self.clients.all[client].remember(key, token);
            }
        }
        self.think(&pending);
    }

    pub fn on_put_reply(&mut self, id: ClientId, outcome: Result<Box<PutReply>, PutError>) {
        self.cluster.trace.note(
            self.cluster.now_ms,
            &[b'p', u8::from(outcome.is_ok())],
            || format!("client {} got {outcome:?}", id.0),
        );
        if self.mutant == Mutant::SwallowsReplies {
            return;
        }
        let Some(pending) = self.close(id) else {
            return;
        };
        if self.mutant == Mutant::RepeatsReplies {
            self.close(id);
        }
        let attempt = pending.attempt.expect("puts are answered as puts");
        match outcome {
            Ok(reply) => self.on_acknowledged(&pending, attempt, &reply),
            Err(error) => self.on_failed(attempt, Some(&error)),
        }
        self.think(&pending);
    }

    fn on_acknowledged(&mut self, pending: &Pending, attempt: usize, reply: &PutReply) {
        self.check_unspent(attempt);
        self.check_zones(attempt, reply);
        let told = Told {
            replicas: reply.replicas_answered,
            primaries: reply.primaries_answered,
            durable: reply.durable_answered,
            homes: &self.setup.homes_ever(pending.key),
        };
        let seen = self
            .history
            .on_acknowledged(attempt, reply.dot, &reply.context, &told);
        let key = pending.key;
        let token = Token::new(&reply.context, &self.setup.plan.keys[key], seen);
        if let Some(client) = pending.client {
            self.clients.all[client].remember(key, token);
        }
    }

    /// Where nothing goes wrong, a strict read sees all that was acknowledged when it was asked.
    fn check_seen(&mut self, pending: &Pending, seen: &Marks) {
        if let Some(must_see) = &pending.must_see
            && !self.has_rival_changes
            && !must_see.is_within(seen)
        {
            let (key, node) = (pending.key, pending.node);
            let what = format!("a get of key {key} by n{node} missed an acknowledged put");
            self.history.accuse(Check::Missed, what);
        }
    }

    /// Takes the request off the list: in time, and for the first time.
    fn close(&mut self, id: ClientId) -> Option<Pending> {
        let Some(pending) = self.clients.pending.remove(&id) else {
            let what = format!("request {} was answered twice, or never asked", id.0);
            self.history.accuse(Check::Replies, what);
            return None;
        };
        if self.cluster.now_ms > pending.due_ms {
            let late_ms = self.cluster.now_ms - pending.due_ms;
            let what = format!("request {} was answered {late_ms} ms late", id.0);
            self.history.accuse(Check::Replies, what);
        }
        Some(pending)
    }

    fn think(&mut self, pending: &Pending) {
        if let Some(client) = pending.client {
            self.act_again(client, 200);
        }
    }

    /// The connection to a node broke: its clients know that they do not know.
    pub fn break_connections(&mut self, node: usize) {
        let broken: Vec<ClientId> = self
            .clients
            .pending
            .iter()
            .filter(|(_, pending)| pending.node == node)
            .map(|(id, _)| *id)
            .collect();
        for id in broken {
            let pending = self.clients.pending.remove(&id).expect("just found");
            if let Some(attempt) = pending.attempt {
                self.on_failed(attempt, None);
            }
            self.think(&pending);
        }
    }

    /// The values of a reply are those of its siblings, or what a lawful policy makes of them.
    pub fn check_view(&mut self, (node, key): (usize, usize), reply: &GetReply) {
        let siblings = reply.siblings.iter().map(|(_, version)| version);
        let wall_ms = self.cluster.nodes[node].now(self.cluster.now_ms).wall_ms;
        let live: Vec<&Version> = siblings
            .filter(|version| version.is_live(wall_ms))
            .collect();
        let policy = &self.setup.plan.properties(key).policy;
        let lawful = *policy == Policy::Resolver(guests::Guest::Union.binding());
        let is_right = match &reply.resolved {
            Resolved::Single => live.len() < 2 && reply.versions.iter().collect::<Vec<_>>() == live,
            Resolved::Siblings { .. } => {
                // Siblings are shown as a resolver gets them, without the store's own notes.
                let shown = |version: &&Version| Version {
                    trail: None,
                    ..(*version).clone()
                };
                let mut sorted: Vec<Version> = live.iter().map(shown).collect();
                sorted.sort();
                // What two nodes have merged to the same is shown once.
                sorted.dedup_by(|a, b| a == b && a.merged_by.is_some());
                live.len() > 1 && reply.versions == sorted
            }
            Resolved::Merged { .. } if lawful => {
                let wanted = guests::union(live.iter().copied());
                reply.versions.len() == 1 && reply.versions[0].bytes() == Some(&wanted)
            }
            Resolved::Merged { .. } => reply.versions.len() < 2 && *policy != Policy::Siblings,
        };
        if !is_right {
            let what = format!("a get of key {key} was answered {reply:?}");
            self.history.accuse(Check::Resolved, what);
        }
    }

    /// Polite clients never leave more siblings than there are of them.
    pub fn check_siblings(&mut self) {
        let plan = &self.setup.plan;
        if plan.manners != Manners::Polite {
            return;
        }
        let machines = self
            .cluster
            .nodes
            .iter()
            .filter_map(|node| node.machine.as_ref());
        let most = machines
            .map(|machine| machine.activity().copies.siblings_max)
            .max();
        if most.is_some_and(|most| most > plan.clients as u64) {
            let what = format!("{most:?} siblings of {} polite clients", plan.clients);
            self.history.accuse(Check::Siblings, what);
        }
    }
}

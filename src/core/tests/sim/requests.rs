//! Sends what clients wish for to the nodes.

use super::clients::{Pending, Wish};
use super::history::Meant;
use super::mutant::Mutant;
use super::world::{Cue, World};
use rand::RngExt;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{GetRequest, PutRequest, ReadOptions, WriteOptions};
use rejoin_core::machine::event::Event;
use rejoin_sim::shell::Shell as _;

/// A client's version carries the number of its put, so that the oracle knows it again.
const PUT_NAME: &str = "put";

impl World {
    pub fn act(&mut self, client: usize) {
        let up: Vec<usize> = (0..self.cluster.nodes.len())
            .filter(|node| self.serves(*node) && self.setup.plan.is_asked(*node))
            .collect();
        if self.clients.all[client].left == 0 {
            return;
        }
        if up.is_empty() {
            return self.act_again(client, 500);
        }
        self.clients.all[client].left -= 1;
        let node = up[self.cluster.rng.random_range(0..up.len())];
        let wish = self
            .clients
            .wish(client, &self.setup.plan, &mut self.cluster.rng);
        self.ask(Some(client), node, wish);
    }

    /// The client thinks, and then asks for the next thing.
    pub fn act_again(&mut self, client: usize, pause_ms: u64) {
        let pause_ms = self.cluster.rng.random_range(0..=pause_ms);
        self.cluster.cue(pause_ms, Cue::Act { client });
    }

    /// Sends a client's request to a node.
    pub fn ask(&mut self, client: Option<usize>, node: usize, wish: Wish) {
        match wish {
            Wish::Get {
                key,
                r,
                pr,
                timeout_ms,
            } => {
                let is_strict = self.setup.plan.is_strict() && !self.is_outsider(node);
                let pending = Pending {
                    client,
                    node,
                    key,
                    due_ms: self.cluster.now_ms + timeout_ms,
                    attempt: None,
                    must_see: is_strict.then(|| self.history.acknowledged(key)),
                };
                let id = self.clients.open(pending);
                let key = self.setup.plan.keys[key].clone();
                let event = Event::Get {
                    client: id,
                    request: GetRequest {
                        key,
                        options: ReadOptions {
                            quorum: (client.is_none() && !self.slips.is_judging)
                                .then_some(QuorumScope::Global),

                            r,
                            pr,
                            ..ReadOptions::default()
                        },
                    },
                    timeout_ms,
                };
                self.step(node, event);
            }
            Wish::Put {
                key,
                mut token,
                delete,
                w,
                pw,
                ack,
                timeout_ms,
            } => {
                if self.mutant == Mutant::ForgetsContexts {
                    token = super::clients::Token::default();
                }
                let name = self.setup.plan.keys[key].clone();
                let context = token.context(&name);
                let properties = self.setup.plan.properties(key);
                let least = self.setup.plan.least.get(name.bucket()).copied();
                let (least_w, least_pw) = least.unwrap_or((properties.w, properties.pw));
                let (w_meant, ack_meant) = (w.unwrap_or(least_w), ack.unwrap_or(properties.ack));
                let sweeps = delete && context.is_absent();
                let meant = Meant {
                    w: usize::from(w_meant),
                    pw: usize::from(pw.unwrap_or(least_pw)),
                    ack: ack_meant,
                    dw: match (ack, properties.dw) {
                        (None, Some(dw)) => usize::from(dw.min(w_meant)),
                        _ => 0,
                    },
                };
                let attempt = self.history.begin(key, token.seen, sweeps, meant);
                let pending = Pending {
                    client,
                    node,
                    key,
                    due_ms: self.cluster.now_ms + timeout_ms,
                    attempt: Some(attempt),
                    must_see: None,
                };
                let id = self.clients.open(pending);
                let mut request = PutRequest {
                    options: WriteOptions {
                        w,
                        pw,
                        ack,
                        zones: self.setup.plan.zone_terms(attempt),
                        ..WriteOptions::default()
                    },
                    ..PutRequest::new(name, context, version(attempt, delete))
                };
                self.add_token(node, attempt, &mut request);
                let request = Box::new(request);
                let event = Event::Put {
                    client: id,
                    request,
                    timeout_ms,
                };
                self.step(node, event);
            }
        }
    }
}

fn version(attempt: usize, delete: bool) -> Version {
    let mut version = match delete {
        true => Version::tombstone(0),
        false => Version::value(format!("w{attempt}"), 0),
    };
    let name = PUT_NAME.to_owned();
    version.metadata.insert(name, attempt.to_string());
    version
}

pub fn named(version: &Version) -> Option<usize> {
    version.metadata.get(PUT_NAME)?.parse().ok()
}

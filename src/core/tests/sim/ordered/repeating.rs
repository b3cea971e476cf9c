//! Clients that repeat late writes with a token, as `clients/conformance/README.md` prescribes.
//!
//! Invariant: a write ends as "not stored" only if all its attempts have said so, or one has spent the token.

use super::cluster::key;
use rand::RngExt as _;
use rejoin_core::coordinator::request::{PutError, PutReply, PutRequest};
use rejoin_core::coordinator::token::{TokenUse, WriteToken};
use rejoin_core::machine::event::Event;
use rejoin_core::names::ClientId;
use rejoin_sim::service::{Outcome, Service, is_unknown};
use std::collections::BTreeMap;

const ATTEMPTS_MAX: usize = 7;

pub struct Repeaters {
    pub service: Service,
    /// After so long, and twice as long each time, an attempt is late.
    pub late_ms: u64,
    pub timeout_ms: u64,
    /// Otherwise the next writes are sent once.
    pub has_tokens: bool,
    writes: Vec<Write>,
    /// The write of each attempt and alarm.
    ids: BTreeMap<ClientId, usize>,
}

struct Write {
    request: PutRequest,
    first_node: usize,
    attempts: usize,
    in_flight: usize,
    is_unknown: bool,
    errors: Vec<PutError>,
    has_ended: bool,
}

#[derive(Debug)]
pub enum Ending {
    Stored(Box<PutReply>),
    NotStored(PutError),
    /// With the errors of its attempts.
    Unknown(#[expect(dead_code, reason = "failures show it")] Vec<PutError>),
}

impl Repeaters {
    pub fn new(service: Service, late_ms: u64, timeout_ms: u64) -> Self {
        Self {
            service,
            late_ms,
            timeout_ms,
            has_tokens: true,
            writes: Vec::new(),
            ids: BTreeMap::new(),
        }
    }

    pub fn deciders(&self) -> Vec<usize> {
        let placement = self.service.placement();
        let primaries = placement.primaries(placement.partition_of(&key()), 3);
        let index = |id| self.service.cluster.index(id);
        primaries.iter().map(index).collect()
    }

    /// Returns the write's number.
    pub fn begin(&mut self, request: PutRequest) -> usize {
        let cluster = &mut self.service.cluster;
        let node = cluster.rng.random_range(0..cluster.nodes.len());
        self.begin_at(node, request)
    }

    pub fn begin_at(&mut self, first_node: usize, mut request: PutRequest) -> usize {
        let deciders = self.deciders();
        let cluster = &mut self.service.cluster;
        let token = WriteToken {
            at_ms: cluster.now(0).wall_ms,
            nonce: cluster.rng.random(),
            deciders: [0, 1, 2].map(|rank| cluster.nodes[deciders[rank]].process),
        };
        request.terms.token = self.has_tokens.then(|| TokenUse::new(token, true));
        self.writes.push(Write {
            request,
            first_node,
            attempts: 0,
            in_flight: 0,
            is_unknown: false,
            errors: Vec::new(),
            has_ended: false,
        });
        self.send(self.writes.len() - 1);
        self.writes.len() - 1
    }

    /// Runs until a write ends; none if all have.
    pub fn next_ending(&mut self) -> Option<(usize, Ending)> {
        while self.writes.iter().any(|it| !it.has_ended) {
            let (id, outcome) = self.service.next_outcome();
            let number = self.ids[&id];
            if let Some(ending) = self.on_outcome(number, outcome) {
                self.writes[number].has_ended = true;
                return Some((number, ending));
            }
        }
        None
    }

    /// Lets time pass, in which the attempts end that nobody waits for.
    pub fn wait(&mut self, ms: u64) {
        let alarm = self.id_for(usize::MAX);
        self.service.wake(alarm, ms);
        while self.service.next_outcome().0 != alarm {}
    }

    fn on_outcome(&mut self, number: usize, outcome: Outcome) -> Option<Ending> {
        let write = self.writes.get_mut(number).filter(|it| !it.has_ended)?;
        let Outcome::Put(outcome) = outcome else {
            if write.attempts < ATTEMPTS_MAX && write.request.terms.token.is_some() {
                self.send(number);
                return None;
            }
            if write.in_flight == 0 {
                return Some(Ending::Unknown(write.errors.clone()));
            }
            let alarm = self.id_for(number);
            self.service.wake(alarm, self.late_ms);
            return None;
        };
        write.in_flight -= 1;
        match outcome {
            Ok(reply) => Some(Ending::Stored(reply)),
            Err(PutError::Final(error)) => Some(Ending::NotStored(*error)),
            Err(error) => {
                write.is_unknown |= is_unknown(&error);
                write.errors.push(error.clone());
                let is_settled = write.in_flight == 0 && !write.is_unknown;
                (is_settled && error.is_verdict()).then_some(Ending::NotStored(error))
            }
        }
    }

    fn send(&mut self, number: usize) {
        let [client, alarm] = [(); 2].map(|()| self.id_for(number));
        let write = &mut self.writes[number];
        let nodes = 0..self.service.cluster.nodes.len();
        let serving = Vec::from_iter(nodes.filter(|node| self.service.serves(*node)));
        let node = serving[(write.first_node + write.attempts) % serving.len()];
        let mut request = Box::new(write.request.clone());
        if let Some(used) = &mut request.terms.token {
            used.is_sole = write.in_flight == 0 && !write.is_unknown;
        }
        self.service
            .wake(alarm, self.late_ms << write.attempts.min(3));
        write.attempts += 1;
        write.in_flight += 1;
        let event = Event::Put {
            client,
            request,
            timeout_ms: self.timeout_ms,
        };
        self.service.submit_at(node, event);
    }

    fn id_for(&mut self, number: usize) -> ClientId {
        let id = ClientId(self.ids.len() as u64);
        self.ids.insert(id, number);
        id
    }
}

//! Clients that increment one counter, retry, delete it and let it expire; and the check of what is left.

use super::cluster::{counter_bucket, delete, get_by, increment, key, start};
use super::counter::{ActorChoice, Counter, INCREMENTS, count_in, is_refused, sum_in};
use rand::RngExt as _;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::Dot;
use rejoin_core::coordinator::request::{PutError, PutReply, PutRequest, Ttl};
use rejoin_core::names::ClientId;
use rejoin_sim::service::{Outcome, Service, is_unknown};
use std::collections::BTreeMap;

const CLIENTS: u64 = 5;
/// Fewer than an octal digit can count.
const ATTEMPTS_MAX: u8 = 4;

#[derive(Debug, Clone, Default)]
struct Increment {
    attempts: u8,
    /// Attempts that were not told that nothing was stored.
    may_count: u8,
    is_acknowledged: bool,
    /// A delete has seen it, or it was part of a value that has expired.
    may_vanish: bool,
    /// What its latest stored attempt has seen, if that is known.
    seen: Option<Context>,
}

struct Run {
    service: Service,
    /// Each increment counts once at most: the bucket is exact, or one node sees all attempts.
    is_once: bool,
    /// The ids are of the clients' own kind, so the increments are ordinary writes.
    has_automatic_ids: bool,
    has_faults: bool,
    deletes: bool,
    expires: bool,
    changes_members: bool,
    increments: Vec<Increment>,
    /// They are sent from the largest down, so that an actor's old total would swallow a new one.
    unsent: u8,
    /// The increment that each client is sending; it is deleting if it has none.
    sending: BTreeMap<ClientId, u8>,
    /// The sum that each deleting client has read.
    deleting: BTreeMap<ClientId, u128>,
    /// The deletes that may have ended a life of the key, with their dots if they were acknowledged.
    endings: Vec<Option<Dot>>,
    /// The sums that deletes have reported as gone.
    deleted: Vec<u128>,
}

/// Returns the number of joins and departures that ended during the run.
pub fn run(seed: u64, choice: ActorChoice) -> Result<usize, String> {
    let is_exact = seed.is_multiple_of(3);
    let has_faults = !seed.is_multiple_of(7);
    let mut service = start(seed, counter_bucket(is_exact), choice, has_faults);
    let changes_members = has_faults && seed.is_multiple_of(2);
    if changes_members {
        service.keep_changing_members();
    }
    let mut run = Run {
        changes_members,
        deletes: service.cluster.rng.random(),
        expires: service.cluster.rng.random_ratio(1, 3),
        service,
        is_once: is_exact || !has_faults,
        has_automatic_ids: !seed.is_multiple_of(5),
        has_faults,
        increments: vec![Increment::default(); INCREMENTS.into()],
        unsent: INCREMENTS,
        sending: BTreeMap::new(),
        deleting: BTreeMap::new(),
        endings: Vec::new(),
        deleted: Vec::new(),
    };
    (0..CLIENTS).for_each(|client| run.pause(ClientId(client)));
    let mut busy = CLIENTS;
    while busy > 0 {
        match run.service.next_outcome() {
            (_, Outcome::Woken) if run.unsent == 0 => busy -= 1,
            (client, Outcome::Woken) => run.begin(client),
            (client, Outcome::Got(Ok(found))) => {
                let seen = Counter::merged(found.siblings.iter().map(|(_, version)| version));
                run.excuse(seen.sum());
                run.deleting.insert(client, seen.sum());
                let request = PutRequest {
                    context: found.context,
                    ..delete()
                };
                run.service.write(client, request);
            }
            (client, Outcome::Put(outcome)) if run.sending.contains_key(&client) => {
                run.on_outcome(client, outcome)?
            }
            (client, Outcome::Put(outcome)) => run.on_deleted(client, outcome),
            (client, _) => run.pause(client),
        }
    }
    run.check_end()?;
    Ok(run.service.changes_completed())
}

impl Run {
    fn pause(&mut self, client: ClientId) {
        // A transfer that meets a fault is retried after a second, so runs with changes must last several.
        let long_ms = if self.changes_members { 1_500 } else { 120 };
        let longest_ms = if self.service.cluster.rng.random() {
            2
        } else {
            long_ms
        };
        let after_ms = self.service.cluster.rng.random_range(0..longest_ms);
        self.service.wake(client, after_ms);
    }

    fn begin(&mut self, client: ClientId) {
        if self.deletes && self.service.cluster.rng.random_ratio(1, 6) {
            return self.service.submit(get_by(client));
        }
        self.unsent -= 1;
        self.send(client, self.unsent);
    }

    fn send(&mut self, client: ClientId, number: u8) {
        let record = &mut self.increments[usize::from(number)];
        record.attempts += 1;
        record.may_count += 1;
        self.sending.insert(client, number);
        let mut request = increment(number);
        request.terms.is_id_automatic = self.has_automatic_ids;
        if self.expires && number % 10 == 3 {
            request.ttl = Ttl::Of(80);
        }
        if self.has_faults && self.service.cluster.rng.random_ratio(1, 8) {
            let timeout_ms = self.service.cluster.rng.random_range(1..12);
            self.service.write_within(client, request, timeout_ms);
        } else {
            self.service.write(client, request);
        }
    }

    fn on_outcome(
        &mut self,
        client: ClientId,
        outcome: Result<Box<PutReply>, PutError>,
    ) -> Result<(), String> {
        let number = self.sending.remove(&client).expect("it is sending");
        let record = &mut self.increments[usize::from(number)];
        let may_retry = record.attempts < ATTEMPTS_MAX && !is_refused(number);
        match &outcome {
            Ok(reply) => {
                record.is_acknowledged = true;
                if !reply.is_replayed {
                    record.seen = Some(reply.context.clone());
                }
                let view = reply.view.as_ref().and_then(|view| view.bytes());
                let sum = view.map_or(0, |view| sum_in(view));
                if !reply.is_replayed && count_in(sum, number) == 0 {
                    return Err(format!("increment {number} is missing from its own view"));
                }
                self.check_counts(sum)?;
            }
            Err(error) if !self.has_faults && !is_refused(number) => {
                return Err(format!(
                    "increment {number} failed without a fault: {error}"
                ));
            }
            Err(error) => record.may_count -= u8::from(!is_unknown(error)),
        }
        // A client also retries if the acknowledgement was lost on its way.
        if may_retry && (outcome.is_err() || self.service.cluster.rng.random_ratio(1, 8)) {
            self.send(client, number);
        } else {
            self.pause(client);
        }
        Ok(())
    }

    fn on_deleted(&mut self, client: ClientId, outcome: Result<Box<PutReply>, PutError>) {
        let sum = self.deleting.remove(&client).expect("it is deleting");
        // Under faults, a get can miss a state that the delete's context still reaches.
        let may_end = sum > 0 || self.has_faults || self.expires;
        match outcome {
            Ok(reply) if may_end => {
                self.endings.push(Some(reply.dot));
                self.deleted.push(sum);
            }
            Err(error) if is_unknown(&error) => self.endings.push(None),
            _ => {}
        }
        self.pause(client);
    }

    /// Whether no delete is concurrent with it, or later.
    fn follows_deletes(&self, record: &Increment) -> bool {
        let is_seen = |dot| record.seen.as_ref().is_some_and(|seen| seen.covers(dot));
        self.endings.iter().all(|dot| dot.is_some_and(is_seen))
    }

    fn excuse(&mut self, sum: u128) {
        for (record, number) in self.increments.iter_mut().zip(0..) {
            record.may_vanish |= count_in(sum, number) > 0;
        }
    }

    fn check_counts(&self, sum: u128) -> Result<(), String> {
        for (record, number) in self.increments.iter().zip(0..) {
            let count = count_in(sum, number);
            if count > record.may_count || (self.is_once && count > 1) {
                return Err(format!(
                    "increment {number} counts {count} times: {record:?}"
                ));
            }
        }
        Ok(())
    }

    fn check_end(&mut self) -> Result<(), String> {
        let (object, wall_ms) = self.service.stored(&key());
        let mut expired = std::mem::take(&mut self.service.expiring);
        expired.retain(|version| version.is_expired(wall_ms));
        expired.dedup();
        for version in &expired {
            self.excuse(Counter::merged([version]).sum());
        }
        let has_ended = object.ended_lives();
        let sum = Counter::merged(object.live(wall_ms).filter(|it| !has_ended(it))).sum();
        for (record, number) in self.increments.iter().zip(0..) {
            let is_there = count_in(sum, number) > 0;
            let is_owed = record.is_acknowledged && !record.may_vanish;
            if is_owed && self.follows_deletes(record) && !is_there {
                return Err(format!("increment {number} was acknowledged, and is lost"));
            }
            let was_deleted = self.deleted.iter().any(|sum| count_in(*sum, number) > 0);
            if was_deleted && is_there && record.attempts == 1 && !self.has_faults && !self.expires
            {
                return Err(format!("increment {number} was deleted, and has returned"));
            }
        }
        self.check_counts(sum)
    }
}

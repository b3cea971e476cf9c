//! A logout holds: a delete with the context of a counter's creation beats the operations that race with it.
//!
//! Those may reach nodes that have not heard of the key, and create it again. Meanwhile the network is split, and nodes crash.

use super::cluster::{counter_bucket, delete, increment, key, start};
use super::counter::{ActorChoice, Counter, count_in, is_refused};
use super::survey;
use rand::RngExt as _;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::lifetime::with_shared_expiry;
use rejoin_core::coordinator::request::{PutReply, PutRequest};
use rejoin_core::names::{ClientId, Key};
use rejoin_sim::service::{Outcome, Service};

const SEEDS: u64 = 200;
const SESSIONS: u64 = 12;
const TOUCHES: u64 = 4;
/// The client that logs in and out.
const OWNER: ClientId = ClientId(0);

/// Returns how many logouts were acknowledged.
fn run(seed: u64) -> Result<usize, String> {
    let mut service = start(seed, counter_bucket(false), ActorChoice::Given, true);
    let mut numbers = (0..).filter(|number| !is_refused(*number));
    let login = numbers.next().expect("an increment");
    let touch = numbers.next().expect("another");
    let mut ended = Vec::new();
    for session in 0..SESSIONS {
        let key = Key::new(key().bucket().clone(), session.to_string().into()).expect("a key");
        service.write(OWNER, operation(&key, login));
        if let (_, Outcome::Put(Ok(reply))) = service.next_outcome()
            && reply.view.is_some()
            && let Some(logout) = log_out(&mut service, &key, reply.context, touch)
        {
            ended.push((key, logout));
        }
    }
    for (key, logout) in &ended {
        let (stored, wall_ms) = service.stored(key);
        let shown = Counter::merged(with_shared_expiry(&stored).live(wall_ms));
        if count_in(shown.sum(), login) > 0 {
            return Err(format!("the session is back after {logout:?}: {stored:?}"));
        }
    }
    Ok(ended.len())
}

fn operation(key: &Key, number: u8) -> PutRequest {
    let mut request = increment(number);
    request.key = key.clone();
    request.terms.request_id.clear();
    request
}

/// None unless the delete was acknowledged.
fn log_out(service: &mut Service, key: &Key, seen: Context, touch: u8) -> Option<Box<PutReply>> {
    // Some race within a plugin's call, and others across a change of the network.
    let latest_ms = [8, 120][service.cluster.rng.random_range(0..2)];
    for client in (0..=TOUCHES).map(ClientId) {
        let after_ms = service.cluster.rng.random_range(1..latest_ms);
        service.wake(client, after_ms);
    }
    let mut logout = None;
    // Each client is woken, and then gets its reply.
    for _ in 0..2 * (1 + TOUCHES) {
        match service.next_outcome() {
            (OWNER, Outcome::Woken) => {
                let mut request = delete();
                request.key = key.clone();
                request.context = seen.clone();
                service.write(OWNER, request);
            }
            (client, Outcome::Woken) => service.write(client, operation(key, touch)),
            (OWNER, Outcome::Put(outcome)) => logout = outcome.ok(),
            _ => {}
        }
    }
    logout
}

#[test]
fn survey_finds_no_session_after_its_logout() {
    survey("survey_finds_no_session", SEEDS, run);
}

#[test]
fn most_logouts_succeed() {
    let logouts: usize = (0..10).map(|seed| run(seed).expect("no violation")).sum();
    assert!(logouts > 10 * SESSIONS as usize / 2, "{logouts}");
}

#[test]
fn logout_holds_although_three_nodes_have_created_the_key() {
    run(6_395).expect("no violation");
}

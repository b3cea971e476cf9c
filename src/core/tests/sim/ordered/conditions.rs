//! Clients that read a set, add a member, and put it back if it has not changed.
//!
//! Without faults each value has one successor, and every client gets through. With faults there may be siblings, but no
//! acknowledged member is lost, and no put that was turned down leaves one.

use super::cluster::{get_by, key, put, start};
use super::counter::{ActorChoice, sum_in};
use rand::RngExt as _;
use rejoin_core::bucket::Properties;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{PutError, PutRequest};
use rejoin_core::names::ClientId;
use rejoin_sim::service::{Outcome, is_unknown};
use std::collections::BTreeMap;

const CLIENTS: u64 = 4;
const WINS: u32 = 8;
/// Each put has its own member, one bit of the set.
const PUTS_MAX: u32 = 60;

/// A put that waits for its outcome.
struct Sent {
    request: PutRequest,
    member: u128,
    read: u128,
    attempts: u8,
    may_be_stored: bool,
}

fn union<'a>(versions: impl Iterator<Item = &'a Version>) -> u128 {
    let sets = versions.filter_map(Version::bytes);
    sets.fold(0, |all, set| all | sum_in(set))
}

pub fn run(seed: u64, has_conditions: bool) -> Result<(), String> {
    let has_faults = seed.is_multiple_of(2);
    let mut service = start(seed, Properties::default(), ActorChoice::Given, has_faults);
    let mut sent: BTreeMap<ClientId, Sent> = BTreeMap::new();
    // The member that was acknowledged on top of each set that was read.
    let mut successors: BTreeMap<u128, u128> = BTreeMap::new();
    let mut acknowledged = 0u128;
    let mut refused = 0u128;
    let mut puts = 0;
    let mut busy = CLIENTS;
    (0..CLIENTS).for_each(|client| service.wake(ClientId(client), 0));
    while busy > 0 {
        let (client, outcome) = service.next_outcome();
        match outcome {
            Outcome::Woken if acknowledged.count_ones() >= WINS || puts >= PUTS_MAX => busy -= 1,
            Outcome::Woken => service.submit(get_by(client)),
            Outcome::Got(Err(_))
            | Outcome::Unmerged(_)
            | Outcome::Scanned(_)
            | Outcome::Followed(_) => service.wake(client, 30),
            Outcome::Got(Ok(found)) => {
                puts += 1;
                let member = 1u128 << puts;
                let read = union(found.versions.iter());
                let mut request = put((read | member).to_be_bytes().to_vec(), vec![puts as u8]);
                request.context = found.context;
                request.terms.condition = has_conditions.then_some(match read {
                    0 => WriteCondition::IfAbsent,
                    _ => WriteCondition::IfContext,
                });
                service.write(client, request.clone());
                let put = Sent {
                    request,
                    member,
                    read,
                    attempts: 1,
                    may_be_stored: false,
                };
                sent.insert(client, put);
            }
            Outcome::Put(outcome) => {
                let put = sent.get_mut(&client).expect("it has sent a put");
                let is_repeated = put.may_be_stored;
                put.may_be_stored |= outcome.as_ref().err().is_none_or(is_unknown);
                match &outcome {
                    Ok(reply) => {
                        acknowledged |= put.member;
                        let first = *successors.entry(put.read).or_insert(put.member);
                        if !has_faults && first != put.member {
                            return Err(format!("{first:x} and {:x} both won", put.member));
                        }
                        if !has_faults && reply.is_replayed != is_repeated {
                            return Err(format!("{:x} is wrong about its replay", put.member));
                        }
                    }
                    Err(PutError::Condition(_)) if !is_repeated => refused |= put.member,
                    Err(error) if !has_faults => return Err(format!("without a fault: {error}")),
                    Err(_) if !put.may_be_stored => refused |= put.member,
                    Err(_) => {}
                }
                let wants_retry = outcome.is_err() || service.cluster.rng.random_ratio(1, 3);
                if put.may_be_stored && wants_retry && put.attempts < 3 {
                    put.attempts += 1;
                    service.write(client, put.request.clone());
                } else {
                    let after_ms = service.cluster.rng.random_range(0..20);
                    service.wake(client, after_ms);
                }
            }
        }
    }
    let (object, _) = service.stored(&key());
    let stored = union(object.values());
    if acknowledged & !stored != 0 || refused & stored != 0 {
        return Err(format!(
            "stored {stored:x}, acknowledged {acknowledged:x}, refused {refused:x}"
        ));
    }
    if !has_faults && (acknowledged.count_ones() < WINS || object.values().count() != 1) {
        return Err(format!("{puts} puts left {acknowledged:x} in {object:?}"));
    }
    Ok(())
}

//! Two callers and an admin write to a key that a real script guards, under the faults of `run`.
//!
//! These writes reach every kind of bucket, so they also serve to compare a feed with gets.

use crate::checker::combination::{Combination, Feature, Plugin, Quorums};
use crate::checker::guarded::{Guard, GuardedHistory, Round, Shown};
use crate::checker::guarded_write::{Caller, Store, Verb, Write};
use crate::clients::write_condition;
use crate::plugins::{GUARDS, shipped};
use crate::run::Run;
use crate::script::Step;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::bucket::{Ack, Policy, ValidatorLevel};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutRequest, Ttl, WriteKind, WriteOptions, ZoneTerms};
use rejoin_core::names::ClientId;
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_sim::clocks::WALL_MS;
use rejoin_sim::service::{NODES, Outcome, SKEW_MS, TIMEOUT_MS, is_unknown};
use std::collections::BTreeSet;

const SEEDS_DEFAULT: u64 = 1_000;
const FEED_SEEDS_DEFAULT: u64 = 500;
const MOVES: usize = 24;

#[derive(Debug)]
struct Setting {
    seed: u64,
    guard: Guard,
    store: Store,
    combination: Combination,
}

#[derive(Debug, Clone)]
enum Move {
    Round(Vec<Write>),
    Fault(Step),
    Rebind {
        is_paused: bool,
    },
    /// Sets the bucket's limit of a value, which also bounds the result of a merge.
    Limit(usize),
}

fn draw(seed: u64) -> (Setting, Vec<Move>) {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let guards = [Guard::OnlyOwner, Guard::NeverBackwards, Guard::AtMostThree];
    let guard = *guards.choose(rng).expect("a choice");
    let store = *Store::ALL.choose(rng).expect("a choice");
    let plugin = if store.is_typed() {
        Plugin::Set
    } else {
        Plugin::Resolver
    };
    let quorums = [
        Quorums::Strict,
        Quorums::Strict,
        Quorums::Sloppy,
        Quorums::AllZones,
    ];
    let mut combination = Combination::draw(plugin, &quorums, rng);
    combination
        .features
        .retain(|feature| matches!(feature, Feature::BucketTtl | Feature::KeepExpiry));
    combination
        .features
        .extend((store == Store::Exact).then_some(Feature::Exact));
    let has_faults = rng.random();
    let moves = (0..MOVES).map(|_| match rng.random_range(0..24) {
        0..2 if has_faults => Move::Fault(Step::Cut {
            sides: rng.random(),
            is_noticed: rng.random_ratio(3, 4),
        }),
        2..4 if has_faults => Move::Fault(Step::Crash(rng.random_range(0..NODES))),
        4 if has_faults => Move::Fault(Step::Lossy),
        0..6 => Move::Round((0..3).map(|_| Write::draw(store, rng)).collect()),
        6..8 => Move::Fault(Step::Settle),
        8 => Move::Fault(Step::Wait(rng.random_range(0..1_000))),
        9 => Move::Rebind {
            is_paused: rng.random_ratio(1, 4),
        },
        _ => Move::Round(vec![Write::draw(store, rng)]),
    });
    let end = [Move::Fault(Step::Settle), Move::Round(Vec::new())];
    (
        Setting {
            seed,
            guard,
            store,
            combination,
        },
        moves.chain(end).collect(),
    )
}

fn start(setting: &Setting) -> Run {
    let plugin = shipped(setting.combination.plugin);
    let mut bucket = plugin.bucket(&setting.combination, 2);
    // A guard would refuse most of the siblings that a feed has to show.
    if !setting.combination.has(Feature::Feed) {
        bucket.validator = Some(GUARDS.binding.clone());
        bucket.validator_level = ValidatorLevel::Stored;
    }
    match setting.store {
        Store::Siblings => (bucket.policy, bucket.merge_on_put) = (Policy::Siblings, false),
        Store::LastWriteWins => {
            (bucket.policy, bucket.merge_on_put) =
                (Policy::LastWriteWins, setting.seed.is_multiple_of(2))
        }
        Store::MergeOnGet => bucket.merge_on_put = false,
        Store::MergeOnPut | Store::Typed | Store::Exact => {}
    }
    let guests = move |_: &str, question: &Question| match question.ask {
        Ask::Validate(_) | Ask::Review(_) => GUARDS.answer(question),
        _ => plugin.answer(question),
    };
    let key = format!("{:?}-{}", setting.guard, setting.seed % 16);
    Run::new(
        setting.seed,
        &setting.combination,
        bucket,
        key,
        Box::new(guests),
        false,
    )
}

fn play(run: &mut Run, setting: &Setting, moves: &[Move]) -> GuardedHistory {
    let (mut rounds, mut gets) = (Vec::new(), Vec::new());
    let mut is_settled = true;
    for next in moves {
        match next {
            Move::Fault(step) => {
                run.take(step);
                is_settled |= matches!(step, Step::Settle);
            }
            Move::Rebind { is_paused } => run.edit(|bucket| {
                bucket.activation.epoch += 1;
                bucket.activation.is_paused = *is_paused && bucket.policy.resolver().is_some();
            }),
            Move::Limit(bytes) => run.edit(|bucket| bucket.value_bytes_max = *bytes),
            Move::Round(writes) => rounds.push(Round {
                is_settled: std::mem::take(&mut is_settled),
                ..round(run, writes, &mut gets)
            }),
        }
        if setting.combination.has(Feature::Feed) && run.service.cluster.rng.random() {
            run.follow();
        }
    }
    GuardedHistory {
        guard: setting.guard,
        is_strict: setting.combination.quorums == Quorums::Strict,
        rounds,
    }
}

fn round(run: &mut Run, writes: &[Write], gets: &mut Vec<(BTreeSet<u32>, Context)>) -> Round {
    let mut round = Round {
        is_calm: run.is_calm(),
        ..Round::default()
    };
    for (client, write) in (0..).zip(writes) {
        let request = request(run, write, gets);
        run.service.write_within(
            ClientId(client),
            request,
            write.deadline_ms.unwrap_or(TIMEOUT_MS),
        );
    }
    for _ in writes {
        let (client, outcome) = run.service.next_outcome();
        let write = writes[client.0 as usize].clone();
        match outcome {
            Outcome::Put(Ok(_)) => round.accepted.push(write),
            Outcome::Put(Err(error)) if is_unknown(&error) => round.unknown.push(write),
            _ => {}
        }
    }
    if let Some(reply) = run.get() {
        let views = run.clients.views(reply.versions);
        let shown = Vec::from_iter(
            views
                .iter()
                .map(|view| Shown::new(view.bytes().expect("a value"), view.expires_at_ms)),
        );
        gets.push((
            shown
                .iter()
                .flat_map(|value| value.members.clone())
                .collect(),
            reply.context,
        ));
        round.shown = Some(shown);
    }
    round.wall_ms = (WALL_MS + SKEW_MS) as u64 + run.service.cluster.now_ms;
    round
}

fn request(run: &Run, write: &Write, gets: &[(BTreeSet<u32>, Context)]) -> PutRequest {
    let (members, context) = write.basis(gets);
    let labelled = |value| Version {
        content_type: write.content_type.clone(),
        metadata: write.metadata.clone(),
        expires_at_ms: write
            .expires_in_ms
            .map(|ms| WALL_MS as u64 + run.service.cluster.now_ms + ms),
        ..Version::value(value, 0)
    };
    let version = match write.verb {
        Verb::Put => labelled(bytes::Bytes::from(write.body(members))),
        Verb::PutState => labelled(
            run.clients
                .state_after(write.body(members), gets.len() * 16 + write.member as usize),
        ),
        Verb::Apply => Version::value(write.body(members), 0),
        Verb::Delete | Verb::ForcedDelete => Version::tombstone(0),
    };
    let mut put = PutRequest::new(run.clients.key.clone(), context, version);
    put.ttl = Ttl::of(write.ttl_ms)
        .expect("in bounds")
        .or_kept(write.keeps_expiry);
    if write.verb == Verb::Apply {
        put.terms.kind = WriteKind::Operation;
        put.terms.omits_view = write.omits_value;
    }
    put.terms.condition = write.condition.map(write_condition);
    put.terms.request_id = write.request_id().into();
    put.terms.caller = Some(format!("{:?}", write.caller).to_lowercase().into());
    put.terms.sender = put.terms.caller.clone();
    put.terms.is_admin = write.caller == Caller::Admin;
    put.terms.is_forced = write.verb == Verb::ForcedDelete;
    put.options = WriteOptions {
        w: write.w,
        pw: write.pw,
        dw: write.dw,
        ack: write.is_durable.map(|is_durable| {
            if is_durable {
                Ack::Durable
            } else {
                Ack::Buffered
            }
        }),
        zones: ZoneTerms {
            quorum: write.is_local.map(|is_local| {
                if is_local {
                    QuorumScope::Local
                } else {
                    QuorumScope::Global
                }
            }),
            write_zones: write.write_zones,
        },
        require_first_primary: write.requires_first_primary,
    };
    put
}

#[test]
fn gets_show_nothing_that_a_rule_forbids_in_fresh_seeds() {
    crate::survey::search(SEEDS_DEFAULT, draw, |setting, moves| {
        let history = play(&mut start(setting), setting, moves);
        history.judge().map_err(|(breach, index)| {
            let rounds = history.rounds[..=index].iter();
            let replies = Vec::from_iter(
                rounds.map(|round| (round.accepted.len(), round.unknown.len(), &round.shown)),
            );
            (breach, format!("accepted, unknown and shown: {replies:?}"))
        })
    });
}

#[test]
fn forced_delete_waits_for_as_many_primaries_as_its_bucket() {
    let (setting, moves) = draw(64_001_943);
    assert_eq!(
        play(&mut start(&setting), &setting, &moves).judge().err(),
        None
    );
}

#[test]
fn copy_of_a_feed_equals_a_get_in_every_kind_of_bucket_in_fresh_seeds() {
    let with_feed = |seed: u64| {
        let (mut setting, mut moves) = draw(seed);
        if !setting.store.is_typed() && seed.is_multiple_of(3) {
            moves.extend([Move::Limit(5), Move::Fault(Step::Settle)]);
        }
        let features = &mut setting.combination.features;
        features.insert(Feature::Feed);
        features.extend((seed % 4 < 2).then_some(Feature::Collections));
        (setting, moves)
    };
    crate::survey::search(FEED_SEEDS_DEFAULT, with_feed, |setting, moves| {
        let mut run = start(setting);
        let history = play(&mut run, setting, moves);
        run.take(&Step::Settle);
        let earliest_ms = (WALL_MS - SKEW_MS) as u64 + run.service.cluster.now_ms;
        if !run.follow() {
            return Err(("the consumer does not catch up", String::new()));
        }
        let versions = run.get().expect("all members are up").versions;
        let got = run.clients.values(versions);
        let reads = earliest_ms..=(WALL_MS + SKEW_MS) as u64 + run.service.cluster.now_ms;
        let (stored, _) = run.stored();
        let is_expiring = stored.values().any(|value| {
            value
                .expires_at_ms
                .is_some_and(|at_ms| reads.contains(&at_ms))
        });
        let copy = run.consumer.copy.values(run.service.cluster.now_ms);
        match copy.filter(|_| !is_expiring) {
            Some(copy) if copy != got => {
                Err(("the copy differs", format!("{copy:?}, not {got:?}")))
            }
            Some(_) => Ok(history
                .rounds
                .iter()
                .map(|round| round.accepted.len())
                .sum()),
            None => Ok(0),
        }
    });
}

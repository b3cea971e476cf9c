//! Ordered writes on a cluster without faults, one claim at a time.

use super::cluster::{Cluster, Outcome, counter_bucket, delete, increment, key, put};
use super::counter::{ActorChoice, Counter, FORGETFUL, count_in, is_refused, sum_in};
use rejoin_core::bucket::activation::Blame;
use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{GetReply, PutError, PutReply, PutRequest, Rejection, Ttl};
use rejoin_core::coordinator::unmerge::{Effort, UnmergeRequest, Unmerged};
use rejoin_core::names::ClientId;

const CLIENT: ClientId = ClientId(0);

fn calm(properties: Properties) -> Cluster {
    Cluster::new(1, properties, ActorChoice::Given, false)
}

fn write(cluster: &mut Cluster, request: PutRequest) -> Result<Box<PutReply>, PutError> {
    cluster.write(CLIENT, request);
    match cluster.next_outcome() {
        (_, Outcome::Put(outcome)) => outcome,
        _ => panic!("not the outcome of a write"),
    }
}

fn get(cluster: &mut Cluster) -> Box<GetReply> {
    cluster.get(CLIENT);
    match cluster.next_outcome() {
        (_, Outcome::Got(Some(found))) => found,
        _ => panic!("the get failed"),
    }
}

fn wait(cluster: &mut Cluster, ms: u64) {
    cluster.wake(CLIENT, ms);
    cluster.next_outcome();
}

fn view(cluster: &mut Cluster, request: PutRequest) -> (u128, Option<u64>) {
    let view = write(cluster, request)
        .expect("stored")
        .view
        .expect("a view");
    (sum_in(view.bytes().expect("a value")), view.expires_at_ms)
}

/// With the context as a client would pass it back.
fn provided(condition: WriteCondition, context: &Context, mut request: PutRequest) -> PutRequest {
    request.terms.condition = Some(condition);
    request.context =
        Context::decode(context.encode(&request.key), &request.key).expect("a context");
    request
}

fn text(value: &str) -> PutRequest {
    put(value.into(), Vec::new())
}

#[track_caller]
fn assert_unfulfilled(outcome: Result<Box<PutReply>, PutError>) {
    assert!(
        matches!(outcome, Err(PutError::Condition(_))),
        "{outcome:?}"
    );
}

#[test]
fn expired_lease_is_not_renewed_but_can_be_taken_by_a_new_reader() {
    let mut cluster = calm(Properties::default());
    let lease = |context: &Context| PutRequest {
        ttl: Ttl::Of(500),
        ..provided(WriteCondition::IfContext, context, text("lease"))
    };
    let taken = write(&mut cluster, lease(&Context::default())).unwrap();
    let renewed = write(&mut cluster, lease(&taken.context)).unwrap();
    let read_in_time = get(&mut cluster).context;
    wait(&mut cluster, 500);
    assert_unfulfilled(write(&mut cluster, lease(&renewed.context)));
    assert_unfulfilled(write(&mut cluster, lease(&read_in_time)));
    let read_late = get(&mut cluster).context;
    write(&mut cluster, lease(&read_late)).unwrap();
    assert_unfulfilled(write(&mut cluster, lease(&read_late)));
}

#[test]
fn unseen_tombstone_fails_only_a_writer_who_saw_a_value() {
    let mut cluster = calm(Properties::default());
    let first = write(&mut cluster, text("first")).unwrap();
    let if_present = provided(WriteCondition::IfPresent, &Context::default(), delete());
    write(&mut cluster, if_present.clone()).unwrap();
    assert_unfulfilled(write(&mut cluster, if_present));
    let saw_nothing = get(&mut cluster).context;
    write(&mut cluster, delete()).unwrap();
    wait(&mut cluster, 50);
    let late = provided(WriteCondition::IfContext, &first.context, text("late"));
    assert_unfulfilled(write(&mut cluster, late));
    let fresh = provided(WriteCondition::IfContext, &saw_nothing, text("fresh"));
    write(&mut cluster, fresh).unwrap();
    assert_eq!(get(&mut cluster).siblings.len(), 1);
}

#[test]
fn receipt_outlives_its_value_and_a_restart() {
    let mut cluster = calm(Properties::default());
    let original = put(b"first".to_vec(), b"id".to_vec());
    let first = write(&mut cluster, original.clone()).unwrap();
    let next = provided(WriteCondition::IfContext, &first.context, text("second"));
    write(&mut cluster, next).unwrap();
    cluster.restart_all();
    let again = write(&mut cluster, original).unwrap();
    assert!(again.is_replayed && again.dot == first.dot, "{again:?}");
    let stale = provided(WriteCondition::IfContext, &again.context, text("third"));
    assert_unfulfilled(write(&mut cluster, stale));
    assert_eq!(get(&mut cluster).versions.len(), 1);
    let reused = write(&mut cluster, put(b"other".to_vec(), b"id".to_vec()));
    assert!(matches!(
        reused,
        Err(PutError::Rejected {
            kind: Rejection::RequestIdReused,
            ..
        })
    ));
}

#[test]
fn hot_key_applies_its_queue_in_few_calls_and_remembers_all_of_it() {
    let mut cluster = calm(counter_bucket(false));
    for is_repetition in [false, true] {
        for number in 0..40 {
            cluster.write(ClientId(number.into()), increment(number));
        }
        for _ in 0..40 {
            let (ClientId(number), Outcome::Put(outcome)) = cluster.next_outcome() else {
                panic!("not the outcome of a write");
            };
            let expected = (!is_refused(number as u8)).then_some(is_repetition);
            assert_eq!(outcome.ok().map(|reply| reply.is_replayed), expected);
        }
    }
    assert!(cluster.guest_calls <= 8, "{}", cluster.guest_calls);
    let sum = Counter::merged(&get(&mut cluster).versions).sum();
    assert!((0..40).all(|number| count_in(sum, number) == u8::from(!is_refused(number))));
}

#[test]
fn operation_keeps_the_expiry_and_starts_afresh_after_it_or_a_delete() {
    let mut cluster = calm(counter_bucket(false));
    let expiring = PutRequest {
        ttl: Ttl::Of(500),
        ..increment(0)
    };
    let (_, expiry) = view(&mut cluster, expiring);
    assert!(expiry.is_some());
    assert_eq!(view(&mut cluster, increment(1)), (0o11, expiry));
    wait(&mut cluster, 500);
    assert_eq!(view(&mut cluster, increment(2)), (0o100, None));
    write(&mut cluster, delete()).unwrap();
    assert_eq!(view(&mut cluster, increment(3)), (0o1000, None));
}

#[test]
fn counter_gets_one_actor_for_each_restart_and_stays_small() {
    let mut cluster = calm(counter_bucket(false));
    for restart in 0..100 {
        for round in 0..3 {
            let mut request = increment(1);
            request.terms.request_id = vec![restart, round].into();
            write(&mut cluster, request).unwrap();
        }
        cluster.restart_all();
    }
    let (object, wall_ms) = cluster.stored();
    assert_eq!(Counter::merged(object.live(wall_ms)).sum(), 300 << 3);
    assert_eq!(object.actors(), 100);
    assert!(
        object.encode().len() < 8 * 1024,
        "{}",
        object.encode().len()
    );
}

fn bind(cluster: &mut Cluster, policy: Policy) {
    cluster.edit(|bucket| {
        bucket.policy = policy;
        bucket.activation.epoch += 1;
    });
}

fn unmerge_forgetful(cluster: &mut Cluster) -> Unmerged {
    let request = UnmergeRequest {
        key: key(),
        blame: Blame {
            digests: [FORGETFUL].into(),
            ..Blame::default()
        },
        effort: Effort::Best,
    };
    loop {
        cluster.unmerge(CLIENT, request.clone());
        match cluster.next_outcome() {
            (_, Outcome::Unmerged(Unmerged::Elsewhere | Unmerged::Later { .. })) => {}
            (_, Outcome::Unmerged(outcome)) => return outcome,
            _ => panic!("not the outcome of an unmerge"),
        }
    }
}

#[test]
fn unmerge_restores_what_a_bad_version_dropped_from_a_hot_key_but_not_what_was_deleted() {
    let good = counter_bucket(true);
    let mut cluster = calm(good.clone());
    view(&mut cluster, increment(0));
    bind(&mut cluster, good.policy.clone());
    view(&mut cluster, increment(1));
    write(&mut cluster, delete()).unwrap();
    view(&mut cluster, increment(2));
    view(&mut cluster, increment(3));
    assert_eq!(unmerge_forgetful(&mut cluster), Unmerged::Unchanged);
    bind(&mut cluster, Policy::Resolver(Binding::new(FORGETFUL)));
    for number in (13..25).chain([4]) {
        view(&mut cluster, increment(number));
    }
    bind(&mut cluster, good.policy);
    assert_eq!(view(&mut cluster, increment(5)).0, 0o110_000);
    assert_eq!(cluster.logged(), 3, "one for each change of the binding");
    wait(&mut cluster, 50);
    let outcome = unmerge_forgetful(&mut cluster);
    assert!(
        matches!(
            outcome,
            Unmerged::Rewritten {
                is_whole: false,
                ..
            }
        ),
        "{outcome:?}"
    );
    wait(&mut cluster, 50);
    assert_eq!(view(&mut cluster, increment(6)).0, 0o1_111_100);
    wait(&mut cluster, 50);
    assert_eq!(unmerge_forgetful(&mut cluster), Unmerged::Unchanged);
}

#[test]
fn checkpoints_are_spread_over_the_retention() {
    let mut properties = counter_bucket(false);
    properties.retention.age_ms = 8_000;
    let mut cluster = calm(properties);
    for number in 0..11 {
        view(&mut cluster, increment(number));
        wait(&mut cluster, 500);
    }
    assert_eq!(cluster.logged(), 2, "one every 2 s");
}

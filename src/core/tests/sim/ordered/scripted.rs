//! Ordered writes on a cluster without faults, one claim at a time.

use super::cluster::{counter_bucket, delete, get_by, increment, key, put, start};
use super::counter::{ActorChoice, Counter, FORGETFUL, count_in, is_refused, sum_in};
use rejoin_core::bucket::activation::Blame;
use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{GetReply, PutError, PutReply, PutRequest, Rejection, Ttl};
use rejoin_core::coordinator::unmerge::{Effort, UnmergeRequest, Unmerged};
use rejoin_core::names::ClientId;
use rejoin_sim::service::{Outcome, Service};

const CLIENT: ClientId = ClientId(0);

fn calm(properties: Properties) -> Service {
    start(1, properties, ActorChoice::Given, false)
}

fn write(service: &mut Service, request: PutRequest) -> Result<Box<PutReply>, PutError> {
    service.write(CLIENT, request);
    match service.next_outcome() {
        (_, Outcome::Put(outcome)) => outcome,
        _ => panic!("not the outcome of a write"),
    }
}

fn get(service: &mut Service) -> Box<GetReply> {
    service.submit(get_by(CLIENT));
    match service.next_outcome() {
        (_, Outcome::Got(Ok(found))) => found,
        _ => panic!("the get failed"),
    }
}

fn wait(service: &mut Service, ms: u64) {
    service.wake(CLIENT, ms);
    service.next_outcome();
}

fn view(service: &mut Service, request: PutRequest) -> (u128, Option<u64>) {
    let view = write(service, request)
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
    let mut service = calm(Properties::default());
    let lease = |context: &Context| PutRequest {
        ttl: Ttl::Of(500),
        ..provided(WriteCondition::IfContext, context, text("lease"))
    };
    let taken = write(&mut service, lease(&Context::default())).unwrap();
    let renewed = write(&mut service, lease(&taken.context)).unwrap();
    let read_in_time = get(&mut service).context;
    wait(&mut service, 500);
    assert_unfulfilled(write(&mut service, lease(&renewed.context)));
    assert_unfulfilled(write(&mut service, lease(&read_in_time)));
    let read_late = get(&mut service).context;
    write(&mut service, lease(&read_late)).unwrap();
    assert_unfulfilled(write(&mut service, lease(&read_late)));
}

#[test]
fn unseen_tombstone_fails_only_a_writer_who_saw_a_value() {
    let mut service = calm(Properties::default());
    let first = write(&mut service, text("first")).unwrap();
    let if_present = provided(WriteCondition::IfPresent, &Context::default(), delete());
    write(&mut service, if_present.clone()).unwrap();
    assert_unfulfilled(write(&mut service, if_present));
    let saw_nothing = get(&mut service).context;
    write(&mut service, delete()).unwrap();
    wait(&mut service, 50);
    let late = provided(WriteCondition::IfContext, &first.context, text("late"));
    assert_unfulfilled(write(&mut service, late));
    let fresh = provided(WriteCondition::IfContext, &saw_nothing, text("fresh"));
    write(&mut service, fresh).unwrap();
    assert_eq!(get(&mut service).siblings.len(), 1);
}

#[test]
fn receipt_outlives_its_value_and_a_restart() {
    let mut service = calm(Properties::default());
    let original = put(b"first".to_vec(), b"id".to_vec());
    let first = write(&mut service, original.clone()).unwrap();
    let next = provided(WriteCondition::IfContext, &first.context, text("second"));
    write(&mut service, next).unwrap();
    service.restart_all();
    let again = write(&mut service, original).unwrap();
    assert!(again.is_replayed && again.dot == first.dot, "{again:?}");
    let stale = provided(WriteCondition::IfContext, &again.context, text("third"));
    assert_unfulfilled(write(&mut service, stale));
    assert_eq!(get(&mut service).versions.len(), 1);
    let reused = write(&mut service, put(b"other".to_vec(), b"id".to_vec()));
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
    let mut service = calm(counter_bucket(false));
    for is_repetition in [false, true] {
        for number in 0..40 {
            service.write(ClientId(number.into()), increment(number));
        }
        for _ in 0..40 {
            let (ClientId(number), Outcome::Put(outcome)) = service.next_outcome() else {
                panic!("not the outcome of a write");
            };
            let expected = (!is_refused(number as u8)).then_some(is_repetition);
            assert_eq!(outcome.ok().map(|reply| reply.is_replayed), expected);
        }
    }
    assert!(service.plugin_calls <= 8, "{}", service.plugin_calls);
    let sum = Counter::merged(&get(&mut service).versions).sum();
    assert!((0..40).all(|number| count_in(sum, number) == u8::from(!is_refused(number))));
}

#[test]
fn operation_keeps_the_expiry_and_starts_afresh_after_it_or_a_delete() {
    let mut service = calm(counter_bucket(false));
    let expiring = PutRequest {
        ttl: Ttl::Of(500),
        ..increment(0)
    };
    let (_, expiry) = view(&mut service, expiring);
    assert!(expiry.is_some());
    assert_eq!(view(&mut service, increment(1)), (0o11, expiry));
    wait(&mut service, 500);
    assert_eq!(view(&mut service, increment(2)), (0o100, None));
    write(&mut service, delete()).unwrap();
    assert_eq!(view(&mut service, increment(3)), (0o1000, None));
}

#[test]
fn counter_gets_one_actor_for_each_restart_and_stays_small() {
    let mut service = calm(counter_bucket(false));
    for restart in 0..100 {
        for round in 0..3 {
            let mut request = increment(1);
            request.terms.request_id = vec![restart, round].into();
            write(&mut service, request).unwrap();
        }
        service.restart_all();
    }
    let (object, wall_ms) = service.stored(&key());
    assert_eq!(Counter::merged(object.live(wall_ms)).sum(), 300 << 3);
    assert_eq!(object.actors(), 100);
    assert!(
        object.encode().len() < 8 * 1024,
        "{}",
        object.encode().len()
    );
}

/// The most entries that any node's merge log has for the key.
fn logged(service: &mut Service) -> usize {
    let nodes = service.cluster.nodes.iter_mut();
    let logs = nodes.map(|node| {
        node.machine_mut()
            .inspect(&key())
            .expect("readable")
            .1
            .len()
    });
    logs.max().unwrap_or(0)
}

fn bind(service: &mut Service, policy: Policy) {
    service.edit(key().bucket(), |bucket| {
        bucket.policy = policy;
        bucket.activation.epoch += 1;
    });
}

fn unmerge_forgetful(service: &mut Service) -> Unmerged {
    let request = UnmergeRequest {
        key: key(),
        blame: Blame {
            digests: [FORGETFUL].into(),
            ..Blame::default()
        },
        effort: Effort::Best,
    };
    loop {
        service.unmerge(CLIENT, request.clone());
        match service.next_outcome() {
            (_, Outcome::Unmerged(Ok(Unmerged::Elsewhere | Unmerged::Later { .. }))) => {}
            (_, Outcome::Unmerged(outcome)) => return outcome.expect("no faults"),
            _ => panic!("not the outcome of an unmerge"),
        }
    }
}

#[test]
fn unmerge_restores_what_a_bad_version_dropped_from_a_hot_key_but_not_what_was_deleted() {
    let good = counter_bucket(true);
    let mut service = calm(good.clone());
    view(&mut service, increment(0));
    bind(&mut service, good.policy.clone());
    view(&mut service, increment(1));
    write(&mut service, delete()).unwrap();
    view(&mut service, increment(2));
    view(&mut service, increment(3));
    assert_eq!(unmerge_forgetful(&mut service), Unmerged::Unchanged);
    bind(&mut service, Policy::Resolver(Binding::new(FORGETFUL)));
    for number in (13..25).chain([4]) {
        view(&mut service, increment(number));
    }
    bind(&mut service, good.policy);
    assert_eq!(view(&mut service, increment(5)).0, 0o110_000);
    assert_eq!(
        logged(&mut service),
        3,
        "one for each change of the binding"
    );
    wait(&mut service, 50);
    let outcome = unmerge_forgetful(&mut service);
    assert_eq!(outcome, Unmerged::Rewritten { is_whole: false });
    wait(&mut service, 50);
    assert_eq!(view(&mut service, increment(6)).0, 0o1_111_100);
    wait(&mut service, 50);
    assert_eq!(unmerge_forgetful(&mut service), Unmerged::Unchanged);
}

#[test]
fn checkpoints_are_spread_over_the_retention() {
    let mut properties = counter_bucket(false);
    properties.retention.age_ms = 8_000;
    let mut service = calm(properties);
    for number in 0..11 {
        view(&mut service, increment(number));
        wait(&mut service, 500);
    }
    assert_eq!(logged(&mut service), 2, "one every 2 s");
}

//! The level `stored`: when a validator moves to it, and what its writes say while a plugin is busy.

use super::cluster::{Cluster, key, node};
use super::upkeep::cluster;
use rejoin_core::bucket::{Binding, Policy, ValidatorLevel};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutError, PutRequest, Rejection, Ttl};
use rejoin_core::machine::event::Event;
use rejoin_core::names::{ClientId, Digest};
use rejoin_core::previous_release::PreviousRelease;
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::review::WriteAction;
use rejoin_core::reconcile::update::StateView;

/// A validator that forbids deletes, and a resolver that has no time to merge.
fn guest(question: &Question) -> Answer {
    let judged = |judgement| Answer::Judged { judgement, fuel: 1 };
    match &question.ask {
        Ask::Review(write) if write.action == WriteAction::Delete => judged(Judgement::Refused {
            code: "kept".to_owned(),
            message: String::new(),
        }),
        Ask::Review(_) => judged(Judgement::Accepted),
        Ask::Upgrade { value, .. } => Answer::Viewed {
            view: Ok(StateView {
                value: value.bytes().expect("a value").clone(),
                content_type: String::new(),
            }),
            fuel: 1,
        },
        _ => Answer::Failed(GuestFailure::Busy),
    }
}

/// A resolver that strings the values together, and a validator that allows two bytes.
fn two_digits(question: &Question) -> Answer {
    match &question.ask {
        Ask::Resolve(siblings) => {
            let bytes = siblings.iter().filter_map(Version::bytes).flatten();
            Answer::Resolved {
                resolution: Resolution::Merged(bytes.copied().collect()),
                fuel: 1,
            }
        }
        Ask::Review(write) if write.next.bytes().is_some_and(|next| next.len() > 2) => {
            let judgement = Judgement::Refused {
                code: "long".to_owned(),
                message: String::new(),
            };
            Answer::Judged { judgement, fuel: 1 }
        }
        _ => guest(question),
    }
}

fn guarded(declared: ValidatorLevel) -> Cluster {
    let mut cluster = cluster(&["a", "b", "c"]);
    cluster.guest = Some(guest);
    cluster.edit("notes", |bucket| {
        bucket.policy = Policy::Siblings;
        bucket.merge_on_put = false;
        bucket.validator = Some(Binding::new(Digest([1; 32])));
        bucket.validator_level = declared;
    });
    cluster
}

fn put(cluster: &mut Cluster, name: &str, ttl: Ttl) -> Result<(), PutError> {
    put_value(cluster, name, "1", ttl)
}

fn put_value(
    cluster: &mut Cluster,
    name: &str,
    value: &'static str,
    ttl: Ttl,
) -> Result<(), PutError> {
    let value = Version::value(value, 0);
    let mut request = PutRequest::new(key("notes", name), Context::default(), value);
    request.ttl = ttl;
    request.terms.caller = Some("anna".into());
    let event = Event::Put {
        client: ClientId(1),
        request: Box::new(request),
        timeout_ms: 5_000,
    };
    cluster.step(&node("a"), event);
    cluster.deliver();
    cluster.put_outcome.take().expect("an answer").map(drop)
}

fn rejection(outcome: Result<(), PutError>) -> Option<Rejection> {
    match outcome {
        Err(PutError::Rejected { kind, .. }) => Some(kind),
        _ => None,
    }
}

#[test]
fn validator_of_writes_moves_to_stored_when_the_last_node_has_upgraded() {
    let mut cluster = guarded(ValidatorLevel::Writes);
    let run = |cluster: &mut Cluster, versions: [u32; 2]| {
        cluster.edit("notes", |bucket| {
            bucket.previous_release = PreviousRelease::new(versions.into_iter());
        });
    };
    run(&mut cluster, [11, 10]);
    for _ in 0..2 {
        assert_eq!(put(&mut cluster, "early", Ttl::Of(1_000)), Ok(()));
    }

    run(&mut cluster, [11, 11]);
    let expiring = put(&mut cluster, "late", Ttl::Of(1_000));
    assert!(matches!(expiring, Err(PutError::Refused { .. })));
    assert_eq!(put(&mut cluster, "late", Ttl::Bucket), Ok(()));
    // Its clients may never have sent a context.
    assert_eq!(put(&mut cluster, "late", Ttl::Bucket), Ok(()));
}

#[test]
fn validator_of_writes_judges_the_merge_that_a_get_will_show() {
    let mut cluster = guarded(ValidatorLevel::Writes);
    cluster.guest = Some(two_digits);
    cluster.edit("notes", |bucket| {
        bucket.policy = Policy::Resolver(Binding::new(Digest([2; 32])));
    });
    let mut put = |value| put_value(&mut cluster, "k", value, Ttl::Bucket);
    assert_eq!([put("1"), put("2")], [Ok(()), Ok(())]);
    assert!(matches!(put("3"), Err(PutError::Refused { .. })));
}

#[test]
fn validator_that_declares_stored_refuses_siblings() {
    let mut cluster = guarded(ValidatorLevel::Stored);
    assert_eq!(put(&mut cluster, "k", Ttl::Bucket), Ok(()));
    let sibling = put(&mut cluster, "k", Ttl::Bucket);
    assert_eq!(rejection(sibling), Some(Rejection::Conflict));
}

#[test]
fn busy_resolver_is_no_conflict() {
    let mut cluster = guarded(ValidatorLevel::Stored);
    cluster.edit("notes", |bucket| {
        bucket.policy = Policy::Resolver(Binding::new(Digest([2; 32])));
        bucket.merge_on_put = true;
    });
    assert_eq!(put(&mut cluster, "k", Ttl::Bucket), Ok(()));
    let merged = put(&mut cluster, "k", Ttl::Bucket);
    assert_eq!(rejection(merged), Some(Rejection::PluginUnavailable));
}

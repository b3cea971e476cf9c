//! When a resolver is asked about a document's conflicts, and what happens if it has no time.

use super::{Desk, Held, rejection};
use rejoin_core::bucket::{Binding, Policy};
use rejoin_core::coordinator::request::{GetError, Rejection};
use rejoin_core::limits::edits::UNCHOSEN_VARIANTS_BYTES_MAX;
use rejoin_core::names::Digest;
use rejoin_core::previous_release::PreviousRelease;
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use serde_json::{Value, json};

/// Picks the document with the greatest `n`, or under params that with the least.
fn extreme(question: &Question) -> Answer {
    let Ask::Resolve(siblings) = &question.ask else {
        panic!("{question:?} is no merge");
    };
    let sign = if question.binding.params.is_empty() {
        1
    } else {
        -1
    };
    let texts = siblings.iter().map(|sibling| sibling.bytes().unwrap());
    let rank = |text: &&bytes::Bytes| {
        sign * serde_json::from_slice::<Value>(text).unwrap()["n"]
            .as_i64()
            .unwrap()
    };
    Answer::Resolved {
        resolution: Resolution::Merged(texts.max_by_key(rank).unwrap().clone()),
        fuel: 1,
    }
}

fn busy(_: &Question) -> Answer {
    Answer::Failed(GuestFailure::Busy)
}

fn bind(desk: &mut Desk, params: &'static str) {
    desk.cluster.guest = Some(extreme);
    desk.cluster.edit("notes", |bucket| {
        bucket.policy = Policy::Resolver(Binding {
            params: params.into(),
            ..Binding::new(Digest([1; 32]))
        });
    });
}

fn list() -> (Desk, Held) {
    let mut desk = Desk::new(json!({ "n": 0 }));
    bind(&mut desk, "");
    let first = desk.get();
    (desk, first)
}

fn race(desk: &mut Desk, first: &Held) {
    for n in [9, 2] {
        desk.save(first, json!({ "n": n })).unwrap();
    }
}

#[test]
fn decided_conflict_needs_the_resolver_only_after_a_change_of_the_rule() {
    let (mut desk, first) = list();
    race(&mut desk, &first);
    desk.cluster.guest = Some(|question| panic!("{question:?} was asked"));
    desk.update(json!({ "tea": 1 })).unwrap();
    desk.via = 1;
    assert_eq!(desk.get().value, json!({ "n": 9, "tea": 1 }));
    bind(&mut desk, "least");
    assert_eq!(desk.get().value, json!({ "n": 2, "tea": 1 }));
}

#[test]
fn gauge_counts_a_document_while_its_conflict_is_open() {
    let open = |desk: &Desk| {
        desk.cluster
            .machines()
            .map(|it| it.activity().conflicts_open)
            .sum::<u64>()
    };
    let mut desk = Desk::new(json!({ "n": 0 }));
    let first = desk.get();
    race(&mut desk, &first);
    assert_eq!(open(&desk), 3);
    bind(&mut desk, "");
    desk.update(json!({ "tea": 1 })).unwrap();
    assert_eq!(open(&desk), 0);
}

#[test]
fn large_document_takes_as_many_values_as_a_new_rule_can_be_asked_about() {
    const BYTES: usize = 210_000;
    let (mut desk, first) = list();
    desk.update(json!({ "text": "x".repeat(BYTES) })).unwrap();
    let values = UNCHOSEN_VARIANTS_BYTES_MAX / BYTES;
    for n in 1..=values {
        desk.save(&first, json!({ "n": n })).unwrap();
    }
    let one_more = desk.save(&first, json!({ "n": -1 }));
    assert_eq!(rejection(one_more), Rejection::KeyFull);
    assert_eq!(desk.get().value["n"], values);
    bind(&mut desk, "least");
    desk.update(json!({ "tea": 1 })).unwrap();
    desk.cluster.guest = Some(busy);
    assert_eq!(desk.get().value["n"], 1);
    desk.update(json!({ "n": 500 })).unwrap();
    desk.save(&first, json!({ "n": -1 })).unwrap();
}

#[test]
fn busy_resolver_fails_a_read_and_makes_no_siblings() {
    let (mut desk, first) = list();
    desk.cluster.guest = Some(busy);
    race(&mut desk, &first);
    let (name, key) = (desk.names[0].clone(), desk.key.clone());
    desk.cluster.get(&name, &key);
    desk.cluster.run_until(|cluster| cluster.got.is_some());
    let got = desk.cluster.got.take().unwrap();
    assert!(matches!(got, Err(GetError::ResolverBusy(_))), "{got:?}");

    desk.cluster.guest = Some(extreme);
    let held = desk.get();
    assert_eq!(held.value["n"], 9);
    desk.cluster.guest = Some(busy);
    let outcome = desk.save(&held, json!({ "n": 5 }));
    assert_eq!(rejection(outcome), Rejection::PluginUnavailable);
    desk.save(&held, json!({ "tea": 1 })).unwrap();
}

#[test]
fn stamps_keep_their_first_format_beside_the_previous_release() {
    let mut desk = Desk::new(json!({}));
    desk.key = super::key("notes", "other");
    for (versions, format) in [(vec![10], 1), (vec![], 2), (vec![10], 2)] {
        desk.cluster.edit("notes", |bucket| {
            bucket.previous_release = PreviousRelease::new(versions.into_iter());
        });
        desk.update(json!({ "n": format })).unwrap();
        let object = desk.object();
        let stamps = object.values().next().unwrap().stamps.as_ref().unwrap();
        assert_eq!(stamps.bytes()[0], format);
    }
}

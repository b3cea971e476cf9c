//! Saves whose `from` or context is not what a node has handed out.

use super::{Desk, Held, rejection};
use rejoin_core::causality::dot::Dot;
use rejoin_core::coordinator::request::Rejection;
use serde_json::json;

#[test]
fn from_of_another_read_is_refused_at_every_node() {
    let mut desk = Desk::new(json!({ "milk": 1 }));
    let old = desk.get();
    for via in 0..4 {
        desk.via = via;
        let mut own = desk.get();
        desk.save_unseen(&mut own, json!({ "tea": via })).unwrap();
        let merged = desk.update(json!({ "jam": via })).unwrap().context;
        for context in [desk.get().context, own.context.clone(), merged] {
            let mixed = Held {
                context,
                ..old.clone()
            };
            let outcome = desk.save(&mixed, json!({ "milk": null }));
            assert_eq!(rejection(outcome), Rejection::BadContext);
        }
        desk.save(&own, json!({ "tea": null })).unwrap();
    }
    assert_eq!(desk.get().value, json!({ "milk": 1, "jam": 3 }));
}

#[test]
fn from_may_be_spelled_in_any_way() {
    let mut desk = Desk::new(json!({ "a": 10, "b": "é" }));
    let read = desk.get();
    let mut request = desk.request(&read, json!({ "a": null }));
    request.terms.base = r#"{ "b": "\u00e9", "a": 1.0e1 }"#.into();
    desk.send(request).unwrap();
    assert_eq!(desk.get().value, json!({ "b": "é" }));
}

#[test]
fn context_that_claims_the_coordinators_next_saves_is_refused() {
    let mut desk = Desk::new(json!({ "milk": 1 }));
    let dot = desk.update(json!({ "tea": 1 })).unwrap().dot;
    let mut read = desk.get();
    read.context.cover(Dot {
        counter: 1_000,
        ..dot
    });
    let outcome = desk.save(&read, json!({ "milk": null }));
    assert_eq!(rejection(outcome), Rejection::BadContext);
}

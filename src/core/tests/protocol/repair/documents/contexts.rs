//! What a writer can do with a context that does not cover the whole key.

use super::{DAY_MS, Desk, Held, rejection};
use rejoin_core::bucket::ValidatorLevel;
use rejoin_core::causality::context::Context;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{PutError, Rejection, WriteKind};
use serde_json::json;

#[test]
fn condition_notices_a_save_before_the_writers_own() {
    let mut desk = Desk::new(json!({ "stock": 1 }));
    let mut held = desk.get();
    desk.update(json!({ "stock": 0 })).unwrap();
    desk.restart();
    desk.save_unseen(&mut held, json!({ "note": 1 })).unwrap();
    let mut sale = desk.request(&held, json!({ "stock": 0 }));
    sale.terms.condition = Some(WriteCondition::IfContext);
    assert!(matches!(desk.send(sale), Err(PutError::Condition(_))));
}

#[test]
fn removal_after_a_repeated_replacement_holds_or_is_refused() {
    for is_changed in [false, true] {
        let mut desk = Desk::new(json!({ "milk": 1 }));
        let value = json!({ "jam": 1, "tea": 1 });
        let mut put = desk.request(&Held::default(), value.clone());
        put.context = desk.get().context;
        put.terms.kind = WriteKind::Version;
        put.terms.condition = Some(WriteCondition::IfPresent);
        put.terms.request_id = "once".into();
        desk.update(json!({ "jam": 1 })).unwrap();
        desk.send(put.clone()).unwrap();
        if is_changed {
            desk.update(json!({ "tea": 2 })).unwrap();
        }
        let context = desk.send(put).unwrap().context;
        let removal = desk.save(&Held { value, context }, json!({ "jam": null }));
        if is_changed {
            assert_eq!(rejection(removal), Rejection::DocumentGone);
        } else {
            assert_eq!(desk.get().value, json!({ "tea": 1 }));
        }
    }
}

#[test]
fn from_with_the_context_of_a_missing_key_is_the_writers_defaults() {
    for is_collected in [false, true] {
        let mut desk = Desk::new(json!({ "old": 1 }));
        desk.delete(Context::default()).unwrap();
        if is_collected {
            desk.cluster.run(7 * DAY_MS);
            desk.collect();
        }
        let defaults = Held {
            value: json!({ "theme": "light", "size": 12, "zoom": 1 }),
            context: desk.get().context,
        };
        desk.save(&defaults, json!({ "theme": "dark" })).unwrap();
        desk.save(&defaults, json!({ "size": 10 })).unwrap();
        assert_eq!(
            desk.get().value,
            json!({ "theme": "dark", "size": 10, "zoom": 1 })
        );
        assert_eq!(desk.object().live(0).count(), 1);
    }
}

#[test]
fn named_defaults_of_an_added_object_replace_no_value() {
    let mut desk = Desk::new(json!({ "name": "anna" }));
    let start = desk.get();
    let mut add = |address, defaults: &'static str| {
        let mut save = desk.request(&start, json!({ "address": address }));
        save.terms.defaults = defaults.into();
        desk.send(save)
    };
    for malformed in ["{}", r#"["address"]"#, "[[]]"] {
        assert_eq!(
            rejection(add(json!({}), malformed)),
            Rejection::OperationRefused
        );
    }
    add(
        json!({ "city": "Oslo", "zip": "" }),
        r#"[["address","zip"]]"#,
    )
    .unwrap();
    add(
        json!({ "city": "", "zip": "0150" }),
        r#"[["address","city"]]"#,
    )
    .unwrap();
    assert_eq!(
        desk.get().value["address"],
        json!({ "city": "Oslo", "zip": "0150" })
    );
}

#[test]
fn delete_under_a_validator_leaves_nothing_of_a_document_that_was_created_twice() {
    let mut desk = Desk::new(json!({ "owner": "anna" }));
    desk.guard(ValidatorLevel::Stored);
    let first = desk.get();
    desk.save(&Held::default(), json!({ "jam": 1 })).unwrap();
    desk.delete(first.context).unwrap();
    assert_eq!(desk.get().value, json!(null));
}

#[test]
fn writer_who_never_reads_outlasts_more_restarts_than_a_context_has_room_for() {
    let mut desk = Desk::new(json!({ "count": 0 }));
    let mut held = desk.get();
    for count in 1..700 {
        desk.restart();
        if count % 100 == 0 {
            desk.collect();
        }
        desk.save_unseen(&mut held, json!({ "count": count }))
            .unwrap();
    }
    assert_eq!(desk.get().value, held.value);
}

#[test]
fn edits_of_a_new_document_do_not_reach_one_that_has_yet_to_arrive() {
    let mut desk = Desk::new(json!({ "size": 0 }));
    desk.save_apart(3, json!({ "size": { "width": 1 } }));
    desk.via = 3;
    let mut new = Held::default();
    desk.save_unseen(&mut new, json!({ "size": {} })).unwrap();
    desk.save_unseen(&mut new, json!({ "size": { "height": 2 } }))
        .unwrap();
    desk.delete(new.context).unwrap();
    desk.via = 0;
    desk.heal();
    assert_eq!(desk.get().value, json!({ "size": { "width": 1 } }));
}

#[test]
fn context_with_nothing_but_own_saves_is_not_empty() {
    let mut desk = Desk::new(json!({ "milk": 1 }));
    let first = desk.get();
    let mut own = Held::default();
    desk.save_unseen(&mut own, json!({ "jam": 1 })).unwrap();
    desk.delete(first.context).unwrap();
    let deleted = desk.delete(own.context.clone()).unwrap();

    let mut save = desk.request(&own, json!({ "jam": 2 }));
    save.terms.condition = Some(WriteCondition::IfContext);
    assert!(matches!(desk.send(save), Err(PutError::Condition(_))));

    let mut put = desk.request(&Held::default(), json!({ "tea": 1 }));
    put.terms.kind = WriteKind::Version;
    put.context = deleted.context;
    desk.send(put).unwrap();
}

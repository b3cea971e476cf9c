//! Fills a document up to each bound of `limits::edits`. It must still accept a removal.

use super::{Desk, Held, Outcome, rejection};
use crate::repair::cluster::key;
use crate::repair::upkeep::store;
use rejoin_core::bucket::{BucketKind, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::object::Object;
use rejoin_core::codec::{Reader, Writer};
use rejoin_core::coordinator::request::Rejection;
use rejoin_core::coordinator::warning::Warning;
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_core::limits::edits::{
    DEFERRALS_MAX, DOCUMENT_ACTORS_MAX, DOCUMENT_RECEIPTS_MAX, FIELD_RIVALS_MAX, LAYOUT_BYTES_MAX,
    STAMPS_BYTES_FULL, STAMPS_BYTES_MAX, STAMPS_WORK_MAX, VARIANTS_BYTES_MAX,
};
use rejoin_edits::Layout;
use serde_json::{Value, json};

const LARGE_BYTES: usize = 900_000;

fn text(number: usize, bytes: usize) -> String {
    format!("{number}{}", "x".repeat(bytes))
}

fn list() -> (Desk, Held) {
    let mut desk = Desk::new(json!({ "milk": 1, "note": "" }));
    let first = desk.get();
    (desk, first)
}

#[track_caller]
fn assert_full_after(
    saves: usize,
    desk: &mut Desk,
    mut save: impl FnMut(&mut Desk, usize) -> Outcome,
) {
    for number in 0..saves {
        assert_eq!(save(desk, number).err(), None, "save {number}");
    }
    let full = desk.object();
    assert_eq!(rejection(save(desk, saves)), Rejection::KeyFull);
    assert!(desk.object() == full);
    desk.update(json!({ "milk": null })).unwrap();
    assert!(desk.get().value["milk"].is_null());
}

#[test]
fn merged_document_keeps_to_the_limit_of_a_value() {
    let (mut desk, first) = list();
    assert_full_after(VALUE_BYTES_MAX / 400_000, &mut desk, |desk, number| {
        desk.save(&first, json!({ number.to_string(): text(0, 400_000) }))
    });
}

#[test]
fn concurrent_values_of_a_field_are_bounded_until_someone_settles_them() {
    let (mut desk, first) = list();
    assert_full_after(FIELD_RIVALS_MAX, &mut desk, |desk, number| {
        desk.save(&first, json!({ "note": number }))
    });
    let held = desk.get();
    let mut settling = desk.request(&held, json!({ "note": "settled" }));
    assert_eq!(rejection(desk.send(settling.clone())), Rejection::Conflict);
    let siblings = (0..FIELD_RIVALS_MAX).map(|note| held.with(json!({ "note": note })));
    settling.terms.base = Value::from_iter(siblings).to_string().into();
    assert_eq!(desk.send(settling).unwrap().siblings, 1);
    let mut save = desk.request(&first, json!({}));
    save.terms.base = json!(vec![first.value; 4 * FIELD_RIVALS_MAX + 1])
        .to_string()
        .into();
    assert_eq!(rejection(desk.send(save)), Rejection::OperationRefused);
}

#[test]
fn variants_of_a_large_document_are_bounded() {
    let (mut desk, first) = list();
    desk.update(json!({ "large": text(0, LARGE_BYTES) }))
        .unwrap();
    assert_full_after(
        VARIANTS_BYTES_MAX / LARGE_BYTES,
        &mut desk,
        |desk, number| desk.save(&first, json!({ "note": number })),
    );
}

#[test]
fn large_rivals_are_bounded_by_their_work() {
    let (mut desk, first) = list();
    // Ten rivals, times the nine that are in the stamps.
    let bytes = STAMPS_WORK_MAX / 90;
    assert_full_after(9, &mut desk, |desk, number| {
        desk.save(&first, json!({ "note": text(number, bytes) }))
    });
}

#[test]
fn values_that_have_lost_are_bounded_across_fields() {
    let (mut desk, first) = list();
    desk.cluster.edit("notes", |bucket| {
        bucket.kind = BucketKind::Edits(Layout::Latest.into())
    });
    // Each field gets a large value, and then a small one.
    assert_full_after(
        2 * (STAMPS_BYTES_FULL / LARGE_BYTES) + 1,
        &mut desk,
        |desk, number| {
            desk.save(
                &first,
                json!({ (number / 2).to_string(): text(0, [LARGE_BYTES, 0][number % 2]) }),
            )
        },
    );
}

#[test]
fn actors_of_a_document_fit_into_its_context() {
    let (mut desk, first) = list();
    assert_full_after(DOCUMENT_ACTORS_MAX, &mut desk, |desk, number| {
        desk.restart();
        desk.save(&first, json!({ number.to_string(): 1 }))
    });
    let context = desk.get().context;
    assert_eq!(
        Context::decode(context.encode(&desk.key), &desk.key),
        Ok(context)
    );
}

#[test]
fn deferred_saves_are_bounded() {
    let (mut desk, _) = list();
    let mut held = desk.save_apart(2, json!({ "jam": 1 }));
    assert_full_after(DEFERRALS_MAX, &mut desk, |desk, number| {
        desk.save_unseen(&mut held, json!({ "note": number }))
    });
    desk.save(&held, json!({ "jam": null })).unwrap();
    desk.heal();
    assert_eq!(desk.get().value, json!({ "note": DEFERRALS_MAX - 1 }));
    assert_eq!(desk.deferrals(), 0);
}

/// A key that so many sides of a partition have created, each with a large value in the named field.
fn overfilled(sides: usize, field: fn(usize) -> String) -> Desk {
    let (mut desk, _) = list();
    let mut all = Object::default();
    for side in 0..sides {
        desk.key = key("notes", &side.to_string());
        desk.update(json!({ "milk": 1, field(side): text(side, LARGE_BYTES) }))
            .unwrap();
        all.sync(desk.object());
    }
    store(&mut desk.cluster, std::slice::from_ref(&desk.key), &all);
    desk.cluster.run(10);
    desk
}

#[test]
fn document_that_a_partition_has_overfilled_can_be_read_and_shrunk() {
    let mut desk = overfilled(2, |side| side.to_string());
    let mut held = desk.get();
    assert_eq!(held.value["0"], text(0, LARGE_BYTES));
    desk.save_unseen(&mut held, json!({ "0": null })).unwrap();
    assert_eq!(
        desk.get().value,
        json!({ "milk": 1, "1": text(1, LARGE_BYTES) })
    );
}

#[test]
fn stamps_too_large_to_store_need_a_removal_that_shrinks_them() {
    let mut desk = overfilled(STAMPS_BYTES_MAX / LARGE_BYTES + 2, |_| "note".to_owned());
    let held = desk.get();
    assert_eq!(
        rejection(desk.save(&held, json!({ "milk": null }))),
        Rejection::KeyFull
    );
    desk.save(&held, json!({ "note": null })).unwrap();
    assert_eq!(desk.get().value, json!({ "milk": 1 }));
}

#[test]
fn chosen_ids_and_the_latest_automatic_ones_outlive_a_restart() {
    for is_automatic in [false, true] {
        let (mut desk, first) = list();
        let saves = Vec::from_iter((0..=DOCUMENT_RECEIPTS_MAX).map(|number| {
            let mut save = desk.request(&first, json!({ "note": number }));
            save.terms.request_id = number.to_string().into();
            save.terms.is_id_automatic = is_automatic;
            desk.send(save.clone()).unwrap();
            save
        }));
        desk.restart();
        assert!(desk.send(saves[1].clone()).unwrap().is_replayed);
        let oldest = desk.send(saves[0].clone()).unwrap();
        assert_eq!(oldest.is_replayed, !is_automatic);
    }
}

#[test]
fn warning_names_the_first_voided_changes() {
    let item = |n| json!({ "x": { "a": n, "b": n, "c": n, "d": n, "e": n, "f": n } });
    let mut desk = Desk::new(item(0));
    let first = desk.get();
    desk.update(json!({ "x": null })).unwrap();
    let paths = "/x/a, /x/b, /x/c, /x/d and 2 more".to_owned();
    assert_eq!(
        desk.save(&first, item(1)).unwrap().warnings,
        [Warning::Voided { paths }]
    );
}

#[test]
fn row_with_too_long_a_layout_is_not_read() {
    for bytes in [LAYOUT_BYTES_MAX - 100, LAYOUT_BYTES_MAX] {
        let layout = json!({ "fields": { text(0, bytes): "set" } }).to_string();
        let bucket = Properties {
            kind: BucketKind::Edits(Layout::parse(layout.as_bytes()).unwrap().into()),
            ..Properties::default()
        };
        let mut row = Writer::with_capacity(bytes);
        bucket.encode_fixed(&mut row);
        let read = Properties::default().decode_fixed(&mut Reader::new(row.finish()));
        assert_eq!(read.is_ok(), bytes < LAYOUT_BYTES_MAX);
    }
}

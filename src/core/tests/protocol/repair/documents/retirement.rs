//! Which actors leave the clock of a document.

use super::Desk;
use crate::repair::upkeep::HORIZON_MS;
use rejoin_core::limits::ACTORS_RETIRE_FROM;
use rejoin_core::limits::edits::HOPELESS_DEFERRALS_MAX;
use rejoin_core::replica::candidates::Removable;
use rejoin_sim::suite;
use serde_json::json;

const MINUTE_MS: u64 = 60_000;
const MONTH_MINUTES: u64 = 30 * 24 * 60;

#[test]
fn actor_that_a_stamp_names_is_never_retired() {
    let mut desk = Desk::new(json!({ "count": "none" }));
    desk.restart();
    let adder = desk.update(json!({ "milk": 1 })).unwrap().dot.actor;
    desk.wear();
    let mut object = desk.object();
    object.retire(&object.context());
    assert!(object.names(adder));
    desk.collect();
    assert_eq!(desk.object(), object);
    desk.update(json!({ "milk": null, "count": 0 })).unwrap();
    assert_eq!(desk.get().value, json!({ "count": 0 }));
}

#[test]
fn document_whose_actors_all_have_stamps_needs_no_proof() {
    let mut desk = Desk::new(json!({}));
    for field in 0..=ACTORS_RETIRE_FROM {
        desk.restart();
        desk.update(json!({ field.to_string(): 1 })).unwrap();
    }
    assert_eq!(Removable::of(&desk.object()), None);
}

/// A message that is still on its way may have the stamp.
#[test]
fn actor_whose_last_stamp_goes_during_a_proof_stays() {
    let mut desk = Desk::new(json!({ "count": "none" }));
    desk.restart();
    let adder = desk.update(json!({ "milk": 1 })).unwrap().dot.actor;
    desk.wear();
    desk.cluster.run(10_000);
    desk.begin_proof();
    desk.cluster.run(HORIZON_MS - 1_000);
    desk.update(json!({ "milk": null })).unwrap();
    desk.cluster.run(2_000);
    assert_eq!(desk.object().actors(), 3);
    assert!(desk.object().names(adder));
}

/// The coordinator restarts twice an hour. One writer is up to date, and the other reads once a day.
#[test]
fn document_that_is_saved_every_minute_for_a_month_stays_bounded() {
    let mut desk = Desk::new(json!({ "clock": 0 }));
    let mut stale = desk.get();
    let mut record_bytes = Vec::new();
    let mut context_bytes = 0;
    let minutes = suite::size(MONTH_MINUTES);
    for minute in 1..=minutes {
        if minute % 30 == 0 {
            desk.restart();
        }
        if minute % 10 == 5 {
            desk.begin_proof();
        }
        if minute % (24 * 60) == 0 {
            stale = desk.get();
        }
        let reply = if minute % 2 == 0 {
            desk.save_unseen(&mut stale, json!({ "clock": minute }))
        } else {
            desk.update(
                json!({ minute.to_string(): 1, minute.saturating_sub(20).to_string(): null }),
            )
        };
        context_bytes = context_bytes.max(reply.unwrap().context.encode(&desk.key).len());
        record_bytes.push(desk.object().encode().len());
        desk.cluster.run(MINUTE_MS);
    }
    let days = record_bytes.chunks(24 * 60);
    let peaks = Vec::from_iter(days.map(|day| *day.iter().max().unwrap()));
    println!("daily peaks of {peaks:?} bytes in the record, and {context_bytes} in a context");
    assert!(context_bytes < 2_000);
    // After a retirement, the stale writer's saves may be deferred with its context.
    assert!(peaks.iter().max() < Some(&(HOPELESS_DEFERRALS_MAX * context_bytes)));
    let (early, late) = peaks.split_at(peaks.len() * 2 / 3);
    if suite::is_long() {
        assert!(*late.iter().max().unwrap() < early.iter().max().unwrap() * 21 / 20);
    }
    let last = desk.get().value;
    assert_eq!(last["clock"], minutes);
    assert_eq!(last.as_object().unwrap().len(), 11);
}

#[test]
fn writer_who_never_reads_forgets_retired_actors() {
    let mut desk = Desk::new(json!({ "count": "none" }));
    let mut own = desk.get();
    for count in 0..2 * ACTORS_RETIRE_FROM {
        desk.restart();
        desk.save_unseen(&mut own, json!({ "count": count }))
            .unwrap();
    }
    desk.collect();
    let mut sizes = Vec::new();
    for count in 0..HOPELESS_DEFERRALS_MAX {
        desk.save_unseen(&mut own, json!({ "count": -(count as i64) }))
            .unwrap();
        sizes.push(desk.object().encode().len());
    }
    assert_eq!(desk.deferrals(), 1);
    assert!(own.context.clock().count() < 4, "{:?}", own.context);
    assert!(sizes.last() < Some(&(2 * sizes[0])), "{sizes:?}");
    assert_eq!(desk.get().value, own.value);
}

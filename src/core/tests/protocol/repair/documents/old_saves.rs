//! Saves whose contexts name writes that the coordinator lacks, and may never get.

use super::{DAY_MS, Desk, Held, rejection};
use crate::repair::cluster::node;
use rejoin_core::bucket::ValidatorLevel;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutError, Rejection};
use rejoin_core::limits::edits::{HOPELESS_DEFERRAL_MS, HOPELESS_DEFERRALS_MAX};
use serde_json::json;

const LEVELS: [Option<ValidatorLevel>; 3] = [
    None,
    Some(ValidatorLevel::Writes),
    Some(ValidatorLevel::Stored),
];

fn list(level: Option<ValidatorLevel>) -> Desk {
    let mut desk = Desk::new(json!({ "milk": 1, "eggs": 1, "count": "none" }));
    if let Some(level) = level {
        desk.guard(level);
    }
    desk
}

/// Returns a week-old document, whose context names actors that have been retired since.
fn retire(desk: &mut Desk) -> Held {
    desk.wear();
    let old = desk.get();
    desk.update(json!({ "milk": null, "count": "last" }))
        .unwrap();
    desk.collect();
    assert_eq!(desk.object().actors(), 2);
    desk.cluster.run(7 * DAY_MS);
    old
}

/// Returns a week-old document, of which no tombstone is left.
fn erase(desk: &mut Desk) -> Held {
    let old = desk.get();
    desk.delete(Context::default()).unwrap();
    desk.cluster.run(7 * DAY_MS);
    desk.collect();
    assert!(desk.object().is_empty());
    old
}

#[test]
fn document_is_gone_after_its_tombstone_was_removed() {
    for level in LEVELS {
        let mut desk = list(level);
        let old = erase(&mut desk);
        assert_eq!(
            rejection(desk.save(&old, json!({ "jam": 1 }))),
            Rejection::DocumentGone
        );
        assert!(desk.object().is_empty());
        desk.update(json!({ "milk": 2 })).unwrap();
        assert_eq!(
            rejection(desk.save(&old, json!({ "milk": null }))),
            Rejection::DocumentGone
        );
        desk.delete(old.context).unwrap();
        assert_eq!(desk.get().value, json!({ "milk": 2 }));
    }
}

#[test]
fn majority_of_the_primaries_can_tell_that_a_document_is_gone() {
    for pause_ms in [0, 60_000] {
        let mut desk = list(None);
        let old = erase(&mut desk);
        desk.cluster.edit("notes", |bucket| bucket.w = 2);
        desk.cut_off(2);
        desk.cluster.run(pause_ms);
        assert_eq!(
            rejection(desk.save(&old, json!({ "jam": 1 }))),
            Rejection::DocumentGone
        );
        assert!(desk.object().is_empty());
    }
}

#[test]
fn save_that_waits_for_a_removed_tombstone_stays_readable_for_the_retention() {
    let mut desk = list(None);
    let old = erase(&mut desk);
    // With W = 1, the third primary alone may have acknowledged the document.
    desk.cut_off(2);
    let reply = desk.save(&old, json!({ "jam": 1 })).unwrap();
    assert!(
        reply.warnings[0]
            .to_string()
            .contains("never if it was deleted")
    );
    desk.heal();
    desk.collect();
    assert!(desk.get().value.is_null());
    let machine = desk.cluster.machine_mut(&node(&desk.names[0]));
    let (_, merges) = machine.inspect(&desk.key).unwrap();
    let logged = merges
        .iter()
        .flat_map(|merge| &merge.inputs)
        .filter_map(Version::bytes);
    assert_eq!(
        Vec::from_iter(logged),
        [&old.with(json!({ "jam": 1 })).to_string()]
    );
    desk.cluster.run(2 * DAY_MS);
    desk.collect();
    assert!(desk.object().is_empty());
}

#[test]
fn week_old_save_works_after_its_actors_were_retired() {
    for level in LEVELS {
        let mut desk = list(level);
        let old = retire(&mut desk);
        let reply = desk.save(&old, json!({ "eggs": null, "jam": 1 })).unwrap();
        assert!(reply.view.is_some());
        assert_eq!(desk.get().value, json!({ "jam": 1, "count": "last" }));
        assert_eq!(desk.deferrals(), usize::from(level.is_none()));
    }
}

#[test]
fn deferrals_that_no_primary_can_serve_end_by_number_and_by_age() {
    let mut desk = list(None);
    let old = retire(&mut desk);
    for _ in 0..2 * HOPELESS_DEFERRALS_MAX {
        desk.save(&old, json!({ "eggs": 2 })).unwrap();
    }
    desk.update(json!({ "eggs": 0 })).unwrap();
    assert_eq!(desk.deferrals(), HOPELESS_DEFERRALS_MAX);
    desk.cluster.run(HOPELESS_DEFERRAL_MS + 1);
    desk.update(json!({ "jam": 1 })).unwrap();
    assert_eq!(desk.deferrals(), 0);
    assert_eq!(
        desk.get().value,
        json!({ "eggs": 0, "jam": 1, "count": "last" })
    );
}

#[test]
fn removal_waits_for_a_primary_however_long_it_is_away() {
    let mut desk = list(None);
    let held = desk.save_apart(2, json!({ "jam": 1 }));
    assert!(
        desk.save(&held, json!({ "jam": null }))
            .unwrap()
            .view
            .is_none()
    );
    desk.cluster.sim.now_ms += 7 * DAY_MS;
    desk.update(json!({ "count": null })).unwrap();
    assert_eq!(desk.deferrals(), 1);
    desk.heal();
    assert_eq!(desk.deferrals(), 0);
    assert_eq!(desk.get().value, json!({ "milk": 1, "eggs": 1 }));
}

#[test]
fn removal_holds_although_only_a_hint_has_its_target() {
    let mut desk = list(None);
    let held = desk.save_apart(3, json!({ "jam": 1, "tea": 1 }));
    let reply = desk.save(&held, json!({ "jam": null })).unwrap();
    assert!(reply.view.is_some(), "all primaries have answered");
    desk.update(json!({ "count": null })).unwrap();
    desk.heal();
    assert_eq!(desk.get().value, json!({ "milk": 1, "eggs": 1, "tea": 1 }));
    assert_eq!(desk.deferrals(), 0);
}

#[test]
fn guarded_save_fails_instead_of_being_deferred() {
    let mut desk = list(None);
    let held = desk.save_apart(2, json!({ "jam": 1 }));
    desk.guard(ValidatorLevel::Writes);
    assert!(matches!(
        desk.save(&held, json!({ "jam": null })),
        Err(PutError::NotStored(_))
    ));
    desk.heal();
    desk.save(&held, json!({ "jam": null })).unwrap();
    assert!(desk.get().value["jam"].is_null());
}

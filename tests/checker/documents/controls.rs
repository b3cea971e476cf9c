//! Constructed logs that break each rule of `verdict`.

use super::Anomaly;
use super::log::{Entry, Fate, Health, Log, View, Write, dots};
use super::setting::{Resolver, Setting};
use crate::checker::edits::Fault;
use serde_json::json;

/// After so many writes, each of which has set the title to its own number.
fn view(writes: u64) -> View {
    View {
        documents: Vec::from_iter((writes > 0).then(|| json!({ "title": writes }))),
        dots: dots([("a", writes)].into_iter()),
    }
}

fn put(from: u64, fate: Fate, health: Health) -> Entry {
    let write = Write {
        from: view(from),
        to: view(from + 1).documents.pop(),
        is_put: true,
        omits_value: false,
        condition: None,
        request_id: String::new(),
    };
    Entry::Write(write, fate, health)
}

fn stored(from: u64, counter: u64) -> Entry {
    let fate = Fate::Stored {
        dot: format!("a:{counter}"),
        is_replayed: false,
    };
    put(from, fate, Health::Quiet)
}

fn anomaly(later: &[Entry], kept: u64) -> Option<Anomaly> {
    let log = Log {
        setting: Setting {
            resolver: Resolver::None,
            is_guarded: false,
            mixes_kinds: false,
            shape: 0,
        },
        entries: [&[stored(0, 1), Entry::Settled(view(1))], later].concat(),
    };
    log.judge(&|number| number == kept)
        .err()
        .map(|(anomaly, _)| anomaly)
}

#[test]
fn only_a_write_with_an_unknown_outcome_explains_a_dot() {
    let after = |fate| anomaly(&[put(1, fate, Health::Doubtful), Entry::Read(view(2))], 2);
    assert_eq!(after(Fate::Unknown), None);
    assert_eq!(after(Fate::Changed), Some(Anomaly::StrayWrite));
}

#[test]
fn healthy_cluster_must_accept_a_current_put_and_refuse_a_stale_one() {
    for fate in [Fate::Gone, Fate::Changed, Fate::Conflict, Fate::Unknown] {
        assert_eq!(
            anomaly(&[put(1, fate, Health::Quiet)], 1),
            Some(Anomaly::WronglyRefused)
        );
    }
    assert_eq!(
        anomaly(&[stored(1, 2), Entry::Settled(view(2)), stored(1, 3)], 2),
        Some(Anomaly::WronglyAccepted)
    );
}

#[test]
fn acknowledged_value_must_stay_until_it_is_replaced_or_expires() {
    assert_eq!(anomaly(&[stored(1, 2)], 2), None);
    assert_eq!(anomaly(&[stored(1, 2)], 1), Some(Anomaly::SilentLoss));
    assert_eq!(
        anomaly(&[stored(1, 2), Entry::Settled(view(1))], 2),
        Some(Anomaly::Document(Fault::OverwrittenChange))
    );
    assert_eq!(
        anomaly(
            &[Entry::Expiry { is_certain: true }, Entry::Settled(view(1))],
            1
        ),
        Some(Anomaly::Document(Fault::RevivedRemoval))
    );
}

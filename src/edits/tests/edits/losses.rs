//! Changes that are not shown: how they are reported, and how an old conflict ends.

use crate::replica::{Replica, json};
use rejoin_edits::{LossCause, LostChange};

const LAYOUT: &str = r#"{"fields":{"items":{"by":"id"}}}"#;

fn pair(first: &str) -> [Replica; 2] {
    let [mut one, mut two] = [1, 2].map(|node| Replica::new(node, LAYOUT));
    one.update(first);
    two.join(&one);
    [one, two]
}

fn named(changes: &[LostChange]) -> Vec<(&str, &str, LossCause)> {
    let changes = changes.iter();
    Vec::from_iter(changes.map(|it| (&it.path[..], &it.value[..], it.cause)))
}

/// Its field `n` has the concurrent values 1 and 2.
fn in_conflict() -> [Replica; 2] {
    let [mut one, mut two] = pair(r#"{"n":0}"#);
    one.update(r#"{"n":1}"#);
    two.update(r#"{"n":2}"#);
    one.join(&two);
    two.join(&one);
    [one, two]
}

#[test]
fn note_in_a_removed_item_is_reported_whichever_comes_first() {
    let first = r#"{"items":[{"id":1,"n":5}]}"#;
    let saves = [
        r#"{"items":[]}"#,
        r#"{"items":[{"id":1,"n":5,"note":"x"}]}"#,
    ];
    let expected = [("/items/1/note", r#""x""#, LossCause::Voided)];
    for [early, late] in [saves, [saves[1], saves[0]]] {
        let [mut one, mut two] = pair(first);
        one.update(early);
        let saved = one.clone().save(&mut two.read(), Some(late));
        assert_eq!(named(&saved.lost), expected);
        two.update(late);
        let voided = one.join(&two);
        assert_eq!(named(&voided), expected);
        let logged = LostChange::encode_all(&voided);
        assert_eq!(LostChange::decode_all(logged.as_bytes()), voided);
    }
}

#[test]
fn only_a_value_that_has_lost_is_overruled() {
    let [one, _] = in_conflict();
    let overruled = |shown| one.load().overruled(&json(shown), &one.layout);
    let lost = overruled(r#"{"n":2}"#);
    assert_eq!(named(&lost), [("/n", "1", LossCause::Overruled)]);
    assert_eq!(overruled(r#"{"n":3}"#), [], "a sum needs its inputs");
}

#[test]
fn old_conflict_ends_and_its_reader_can_still_edit_the_field() {
    let [mut one, _] = in_conflict();
    let mut reader = one.read();
    assert!(!one.load().has_old_conflict(one.now_ms));
    assert!(one.load().has_old_conflict(u64::MAX));
    let lost = one.end_conflicts(r#"{"n":2}"#, u64::MAX);
    assert_eq!(named(&lost), [("/n", "1", LossCause::Overruled)]);
    assert!(!one.load().has_old_conflict(u64::MAX));
    one.save(&mut reader, Some(r#"{"n":0}"#));
    assert_eq!(one.read().documents, [r#"{"n":0}"#]);
}

#[test]
fn conflict_that_two_rules_have_ended_differently_is_open_again() {
    let [mut one, mut two] = in_conflict();
    one.end_conflicts(r#"{"n":1}"#, u64::MAX);
    two.end_conflicts(r#"{"n":2}"#, u64::MAX);
    one.join(&two);
    let mut documents = one.read().documents;
    documents.sort();
    assert_eq!(documents, [r#"{"n":1}"#, r#"{"n":2}"#]);
}

#[test]
fn context_that_claims_unmade_saves_removes_no_later_addition() {
    let item = r#"{"items":[{"id":1}]}"#;
    let [mut one, mut two] = pair(item);
    let mut boaster = two.read();
    boaster.seen.clock.insert(one.actor, 1_000);
    two.save(&mut boaster, Some(r#"{"items":[]}"#));
    one.join(&two);
    one.update(item);
    let mut other_way = two.clone();
    other_way.join(&one);
    one.join(&two);
    for joined in [one, other_way] {
        assert_eq!(joined.read().documents, [item]);
    }
}

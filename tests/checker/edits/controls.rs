//! Constructed histories, each with a right result and wrong ones.

use super::Fault::{Fragment, Invented, LostAddition, OverwrittenChange, RevivedRemoval};
use super::{Fault, History, Rule, Saves, Shape};
use serde_json::{Value, json};

/// The first document, and concurrent saves from it. Null deletes.
fn fork(base: Value, edits: &[Value]) -> History {
    let mut history = History::new(Shape::DOCUMENT);
    let shown = [history.note(&[], Some(&base), &Saves::new())].into();
    for to in edits {
        history.note(
            std::slice::from_ref(&base),
            Some(to).filter(|to| !to.is_null()),
            &shown,
        );
    }
    history
}

fn faults(history: &History, shown: &[Value], rule: Rule) -> Vec<Fault> {
    let all = (0..history.pasts.len()).collect();
    history
        .check(&all, shown, rule)
        .iter()
        .map(|finding| finding.fault)
        .collect()
}

#[track_caller]
fn expect(history: &History, shown: Value, expected: &[Fault]) {
    for rule in [Rule::Siblings, Rule::Max, Rule::WinnerOnly] {
        assert_eq!(
            faults(history, std::slice::from_ref(&shown), rule),
            expected,
            "{rule:?}"
        );
    }
}

#[test]
fn revived_lost_and_invented_members_are_found() {
    for removal in [json!({"tags": []}), json!({})] {
        let history = fork(
            json!({"tags": ["a"]}),
            &[removal, json!({"tags": ["a", "b"]})],
        );
        expect(&history, json!({"tags": ["b"]}), &[]);
        expect(&history, json!({"tags": ["a", "b"]}), &[RevivedRemoval]);
        expect(&history, json!({"tags": []}), &[LostAddition]);
        expect(&history, json!({"tags": ["b", "b"]}), &[Invented]);
        expect(&history, json!({"tags": ["b", "c"]}), &[Invented]);
    }
}

#[test]
fn overwritten_change_is_found() {
    let history = fork(
        json!({"title": 9}),
        &[json!({"title": 1}), json!({"title": 9})],
    );
    expect(&history, json!({"title": 1}), &[]);
    expect(&history, json!({"title": 9}), &[OverwrittenChange]);
}

#[test]
fn missing_concurrent_value_is_found() {
    let both = [json!({"title": 1}), json!({"title": 2})];
    let history = fork(json!({"title": 9}), &both);
    assert_eq!(faults(&history, &both, Rule::Siblings), []);
    assert_eq!(
        faults(&history, &both[1..], Rule::Siblings),
        [OverwrittenChange]
    );
    assert_eq!(faults(&history, &both[1..], Rule::Max), []);
    assert_eq!(faults(&history, &both[..1], Rule::Max), [OverwrittenChange]);
}

#[test]
fn fragment_and_item_revived_by_a_change_are_found() {
    let list = |qty: u64| json!({"items": [{"id": "a", "qty": qty}]});
    let empty = json!({"items": []});
    let mut history = fork(list(1), &[list(2), empty.clone()]);
    expect(&history, empty.clone(), &[]);
    expect(&history, list(2), &[RevivedRemoval]);
    history.note(std::slice::from_ref(&empty), Some(&list(3)), &[0, 2].into());
    expect(&history, list(3), &[]);
    expect(&history, empty, &[LostAddition]);
    expect(&history, json!({"items": [{"id": "a"}]}), &[Fragment]);
}

#[test]
fn delete_is_demanded_only_if_it_was_applied() {
    let edited = [json!({"title": 2})];
    let history = fork(json!({"title": 1}), &[edited[0].clone(), Value::Null]);
    assert_eq!(faults(&history, &[], Rule::Max), []);
    assert_eq!(faults(&history, &edited, Rule::Max), [RevivedRemoval]);
    assert_eq!(history.check(&[0, 1].into(), &edited, Rule::Max), []);
    assert_eq!(history.check(&[0, 1].into(), &[], Rule::Max), []);
}

#[test]
fn side_must_show_only_what_it_has() {
    let history = fork(json!({}), &[json!({"title": 1})]);
    assert_eq!(history.check_side(&[0].into(), &[json!({})], Rule::Max), []);
    assert_eq!(
        history.check_side(&[0, 1].into(), &[json!({})], Rule::Max)[0].fault,
        LostAddition
    );
}

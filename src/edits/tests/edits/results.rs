//! The table of results in `docs/edits.md`, and the cases that shaped the mechanism.

use crate::replica::{Base, Replica, json};
use rejoin_edits::{
    CautionKind, Document, DocumentEdit, DocumentError, Layout, Save, SaveDot, SeenSaves,
    conflicts, decide,
};

pub const LAYOUT: &str = r#"{"fields": {"items": {"by": "id"}, "tags": "set", "stock": {"each": "auto"}, "place": "single", "note": "latest"}}"#;

/// Each replica's clock is an hour ahead of the one before.
pub fn replicas(base: &str) -> [Replica; 3] {
    copies(Replica::new(1, LAYOUT), base)
}

pub fn copies(mut first: Replica, base: &str) -> [Replica; 3] {
    first.update(base);
    [0, 1, 2].map(|index| {
        let mut replica = first.clone();
        replica.actor.0 += index;
        replica.now_ms += index * 3_600_000;
        replica
    })
}

/// Two writers start from `base`: on two sides, then on one, in both orders. An empty text deletes.
#[track_caller]
fn merges(base: &str, earlier: &[&str], later: &[&str], expected: &[&str]) {
    let start = replicas(base);
    let run = |on: &Replica, side: usize| {
        let mut replica = Replica {
            stored: on.stored.clone(),
            ..start[side].clone()
        };
        let mut writer = start[side].read();
        for to in [earlier, later][side] {
            replica.save(&mut writer, Some(*to).filter(|to| !to.is_empty()));
        }
        replica
    };
    for side in [0, 1] {
        let mut one = run(&start[0], side);
        shows(&run(&one, 1 - side), expected);
        one.join(&run(&start[0], 1 - side));
        shows(&one, expected);
    }
}

#[track_caller]
fn shows(replica: &Replica, expected: &[&str]) {
    assert_eq!(replica.read().documents, expected);
}

#[test]
fn change_stays_beside_an_untouched_field() {
    merges(
        r#"{"a":1,"b":1}"#,
        &[r#"{"a":null,"b":1}"#],
        &[r#"{"a":1,"b":2}"#],
        &[r#"{"a":null,"b":2}"#],
    );
}

#[test]
fn different_values_are_siblings_unless_the_latest_wins() {
    merges(
        r#"{"a":1}"#,
        &[r#"{"a":2,"b":1}"#],
        &[r#"{"a":3}"#],
        &[r#"{"a":3,"b":1}"#, r#"{"a":2,"b":1}"#],
    );
    merges(
        r#"{"note":1}"#,
        &[r#"{"note":3}"#],
        &[r#"{"note":2}"#],
        &[r#"{"note":2}"#],
    );
    merges(
        r#"{"a":10}"#,
        &[r#"{"a":9}"#],
        &[r#"{"a":9}"#],
        &[r#"{"a":9}"#],
    );
}

/// The cautions of a save of `later`, whose writer has not seen that of `earlier`. An empty text deletes.
fn cautions(base: &str, earlier: &str, later: &str) -> Vec<(CautionKind, String)> {
    let [mut one, stale, _] = replicas(base);
    assert_eq!(one.update(earlier).cautions, []);
    let saved = one.save(&mut stale.read(), Some(later).filter(|to| !to.is_empty()));
    let cautions = saved.cautions.into_iter();
    cautions.map(|it| (it.kind, it.paths.join(" "))).collect()
}

#[test]
fn later_save_is_cautioned_if_two_changes_of_a_value_do_not_merge() {
    use CautionKind::{RivalValue, SameNumber};
    for (field, values, expected) in [
        ("note", ["10", "15", "13"], Some(RivalValue)),
        ("note", [r#""ab""#, r#""Ab""#, r#""aB""#], Some(RivalValue)),
        ("note", ["10", "9", "9.0"], Some(SameNumber)),
        ("place", ["10", "9", "9"], Some(SameNumber)),
        (
            "place",
            [r#""1.00""#, r#""2.50""#, r#""2.50""#],
            Some(SameNumber),
        ),
        ("note", [r#""new""#, r#""paid""#, r#""paid""#], None),
        ("note", ["10", "10", "13"], None),
        ("place", ["10", "15", "13"], None),
    ] {
        let [base, earlier, later] = values.map(|value| format!(r#"{{"{field}":{value}}}"#));
        let expected = Vec::from_iter(expected.map(|kind| (kind, format!("/{field}"))));
        assert_eq!(cautions(&base, &earlier, &later), expected, "{later}");
    }
}

#[test]
fn removal_is_cautioned_if_it_takes_an_unseen_change_along() {
    let [base, changed] =
        [1, 2].map(|n| format!(r#"{{"items":[{{"id":1,"n":{n}}}],"a":{{"n":{n}}}}}"#));
    for (later, paths) in [
        (r#"{"items":[],"a":{"n":1}}"#, "/items/1"),
        (r#"{"a":null}"#, "/items /a"),
        ("", ""),
    ] {
        let expected = [(CautionKind::TakesAlong, paths.to_owned())];
        assert_eq!(cautions(&base, &changed, later), expected);
    }
    // The new member outlives its collection, and the other field is not removed.
    assert_eq!(
        cautions(
            r#"{"tags":[1],"a":1}"#,
            r#"{"tags":[1,2],"a":2}"#,
            r#"{"a":1}"#
        ),
        []
    );
}

#[test]
fn different_items_with_one_id_are_cautioned() {
    let [milk, jam] =
        ["milk", "jam"].map(|it| format!(r#"{{"items":[{{"id":2,"name":"{it}"}}]}}"#));
    let empty = r#"{"items":[]}"#;
    let expected = [(CautionKind::AddedTwice, "/items/2".to_owned())];
    assert_eq!(cautions(empty, &milk, &jam), expected);
    assert_eq!(cautions(empty, &milk, &milk), []);
}

#[test]
fn siblings_in_from_are_settled() {
    for winner in [r#"{"a":null}"#, r#"{"a":{"b":1}}"#] {
        let [mut one, ..] = replicas(r#"{"a":null}"#);
        assert_eq!(
            one.save(&mut Base::default(), Some(r#"{"a":{"b":1}}"#))
                .crowd,
            2
        );
        assert_eq!(one.stored.variants, 2);
        one.update(winner);
        shows(&one, &[winner]);
    }
}

#[test]
fn resolver_decides_only_the_conflicts() {
    let variants = [r#"{"a":1,"b":1}"#, r#"{"a":2,"b":1}"#].map(json);
    let answer = json(r#"{"a":3,"c":1}"#);
    assert_eq!(
        decide(&variants, &answer, &Layout::Auto),
        Ok(json(r#"{"a":3,"b":1}"#))
    );
    assert_eq!(
        decide(&variants, &json("null"), &Layout::Auto),
        Err("/a".to_owned())
    );
    assert_eq!(
        conflicts(&variants, Some(&answer), &Layout::Auto)[0].values,
        ["1", "2"]
    );
}

#[test]
fn removal_beats_a_change_but_not_a_new_addition() {
    let [old, changed, empty, new] = [
        r#"{"items":[{"id":1,"n":1}]}"#,
        r#"{"items":[{"id":1,"n":2,"m":1}]}"#,
        r#"{"items":[]}"#,
        r#"{"items":[{"id":1,"n":3}]}"#,
    ];
    merges(old, &[empty], &[changed], &[empty]);
    merges(old, &[empty, new], &[empty], &[new]);
    merges(old, &[empty, new], &[changed], &[new]);
    let [mut one, two, _] = replicas(old);
    assert!(!one.update(empty).has_dropped_unseen);
    let saved = one.save(&mut two.read(), Some(changed));
    assert_eq!(saved.voided, ["/items/1/n", "/items/1/m"]);
    assert!(saved.has_dropped_unseen);
}

#[test]
fn only_a_new_member_outlives_its_collection() {
    let new = r#"{"items":[{"id":2}],"tags":[2],"stock":{"b":2}}"#;
    merges(
        r#"{"items":[{"id":1}],"tags":[1],"stock":{"a":1}}"#,
        &["{}"],
        &[r#"{"items":[{"id":1},{"id":2}],"tags":[1,2],"stock":{"a":1,"b":2}}"#],
        &[new],
    );
    merges(
        r#"{"items":null,"tags":null,"stock":null}"#,
        &["{}"],
        &[new],
        &[new],
    );
}

#[test]
fn new_member_follows_its_predecessor() {
    merges(
        r#"{"tags":[5,3,1]}"#,
        &[r#"{"tags":[9,5,3,1,8]}"#],
        &[r#"{"tags":[5,7,6,3,1]}"#],
        &[r#"{"tags":[9,5,7,6,3,1,8]}"#],
    );
    merges(
        r#"{"tags":[1,2,3]}"#,
        &[r#"{"tags":[1,3]}"#],
        &[r#"{"tags":[1,2,4,3]}"#],
        &[r#"{"tags":[1,4,3]}"#],
    );
}

#[test]
fn later_append_comes_last_however_stale_its_writer() {
    let [mut one, _, stale] = replicas(r#"{"tags":[1]}"#);
    one.update(r#"{"tags":[1,2,3]}"#);
    one.save(&mut stale.read(), Some(r#"{"tags":[1,4,5]}"#));
    shows(&one, &[r#"{"tags":[1,2,3,4,5]}"#]);
}

#[test]
fn move_neither_copies_nor_revives() {
    merges(
        r#"{"tags":[1,2,3]}"#,
        &[r#"{"tags":[1,2]}"#],
        &[r#"{"tags":[3,1,2]}"#],
        &[r#"{"tags":[1,2]}"#],
    );
    let [mut one, mut two, three] = replicas(r#"{"tags":[1,2,3]}"#);
    one.update(r#"{"tags":[3,1,2]}"#);
    two.update(r#"{"tags":[1,3,2]}"#);
    one.join(&two);
    one.save(&mut three.read(), Some(r#"{"tags":[1,4,2,3]}"#));
    shows(&one, &[r#"{"tags":[1,4,3,2]}"#]);
}

#[test]
fn single_objects_and_other_arrays_are_one_value() {
    for [base, earlier, later] in [
        [
            r#"{"place":{"x":1,"y":1}}"#,
            r#"{"place":{"x":2,"y":1}}"#,
            r#"{"place":{"x":1,"y":2}}"#,
        ],
        [r#"{"a":[1]}"#, r#"{"a":[1,2]}"#, r#"{"a":[1,3]}"#],
    ] {
        merges(base, &[earlier], &[later], &[later, earlier]);
    }
}

#[test]
fn only_a_save_without_from_undoes_a_delete() {
    merges(r#"{"tags":[]}"#, &[""], &[r#"{"tags":[1],"a":1}"#], &[]);
    merges(
        r#"{"tags":[]}"#,
        &["", r#"{"b":1}"#],
        &[r#"{"tags":[1],"a":1}"#],
        &[r#"{"b":1}"#],
    );
}

#[test]
fn addition_that_counts_twice_outlives_one_removal() {
    let [empty, added] = [r#"{"tags":[]}"#, r#"{"tags":[1]}"#];
    merges(empty, &[added, empty], &[added], &[added]);
}

#[test]
fn item_stays_whole_if_its_remover_saw_a_change_but_not_the_addition_under_it() {
    let [mut one, mut two, _] = replicas(r#"{"items":[]}"#);
    one.update(r#"{"items":[{"id":1,"n":1}]}"#);
    two.update(r#"{"items":[{"id":1,"n":2}]}"#);
    two.save(&mut one.read(), Some(r#"{"items":[{"id":1,"n":3}]}"#));
    two.update(r#"{"items":[]}"#);
    one.join(&two);
    shows(&one, &[r#"{"items":[{"id":1,"n":3}]}"#]);
}

#[test]
fn replicas_that_joined_in_different_orders_keep_a_value() {
    let [mut one, mut two, mut three] = replicas(r#"{"a":1}"#);
    one.update("{}");
    one.update(r#"{"a":2}"#);
    two.save(&mut one.read(), Some(r#"{"a":3}"#));
    three.save(&mut two.read(), Some(r#"{"a":4}"#));
    one.join(&two);
    one.join(&three);
    three.join(&two);
    one.join(&three);
    shows(&one, &[r#"{"a":3}"#]);
}

#[test]
fn replaced_value_does_not_return_beside_its_successor() {
    let [mut one, mut two, mut three] = replicas("{}");
    one.update(r#"{"a":1}"#);
    two.update(r#"{"a":1}"#);
    three.update(r#"{"a":1}"#);
    let mut both = one.clone();
    both.join(&two);
    one.join(&three);
    one.save(&mut both.read(), Some(r#"{"a":2}"#));
    three.save(&mut one.read(), Some(r#"{"a":3}"#));
    three.update(r#"{"a":4}"#);
    three.update("{}");
    two.update("{}");
    one.join(&two);
    one.join(&three);
    shows(&one, &[r#"{"a":3}"#]);
}

#[test]
fn addition_keeps_another_that_its_writer_was_not_shown() {
    let [mut one, mut two, _] = replicas("{}");
    one.save(&mut Base::default(), Some("{}"));
    let mut three = Replica::new(3, LAYOUT);
    three.save(&mut one.read(), Some(r#"{"tags":[1]}"#));
    two.save(&mut two.read(), None);
    two.update("{}");
    two.join(&three);
    shows(&two, &["{}"]);
    one.join(&three);
    one.save(&mut two.read(), Some(r#"{"tags":[]}"#));
    one.join(&two);
    shows(&one, &[r#"{"tags":[1]}"#]);
}

#[test]
fn winner_under_a_validator_serves_the_addition_that_lost() {
    let [mut one, mut two, _] = replicas(r#"{"a":1}"#);
    one.save_then(
        &mut Base::default(),
        Some(r#"{"a":2}"#),
        |document, save, layout| {
            assert_eq!(document.view(layout).unwrap().variants(), 2);
            document.keep_only(&json(r#"{"a":1}"#), save.dot, save.at_ms);
        },
    );
    two.save(&mut two.read(), None);
    one.join(&two);
    shows(&one, &[r#"{"a":1}"#]);
}

#[test]
fn repeated_change_under_a_validator_does_not_conflict_with_the_next_edit() {
    let [mut one, stale, _] = replicas(r#"{"a":1}"#);
    one.update(r#"{"a":2}"#);
    let mut owner = one.read();
    one.save_then(
        &mut stale.read(),
        Some(r#"{"a":2}"#),
        |document, save, _| document.keep_only(&json(r#"{"a":2}"#), save.dot, save.at_ms),
    );
    one.save(&mut owner, Some(r#"{"a":3}"#));
    shows(&one, &[r#"{"a":3}"#]);
}

#[test]
fn concurrent_objects_count_as_a_crowd() {
    let [mut one, two, _] = replicas(r#"{"a":null}"#);
    for count in 1..5 {
        assert_eq!(
            one.save(&mut two.read(), Some(r#"{"a":{"b":1}}"#)).crowd,
            count
        );
    }
}

#[test]
fn later_layout_declares_a_list_also_across_a_join() {
    let mut old = Replica::new(1, r#""auto""#);
    old.update(r#"{"tags":[1,2],"a":1}"#);
    let mut new = Replica::new(2, LAYOUT);
    new.join(&old);
    new.update(r#"{"tags":[2],"a":1}"#);
    new.save(&mut old.read(), Some(r#"{"tags":[1,2,3],"a":1}"#));
    old.update(r#"{"tags":[1,2],"a":2}"#);
    for (mut one, other) in [(old.clone(), &new), (new.clone(), &old)] {
        one.join(other);
        shows(&one, &[r#"{"tags":[2,3],"a":2}"#]);
        one.update(r#"{"tags":[3,4],"a":2}"#);
        shows(&one, &[r#"{"tags":[3,4],"a":2}"#]);
    }
    assert_eq!(old.layout.changed_path(&new.layout), None);
    assert_eq!(
        new.layout.changed_path(&old.layout).as_deref(),
        Some("/items")
    );
}

#[test]
fn numbers_are_exact_and_their_spelling_is_no_change() {
    merges(
        r#"{"a":9007199254740992,"b":1.10,"c":1e400,"tags":[1.0,"\u0061"]}"#,
        &[r#"{"a":9007199254740993,"b":2.50,"c":1e400,"tags":[]}"#],
        &[r#"{"a":9007199254740992,"b":1.1,"c":10e399,"tags":[1,"a"]}"#],
        &[r#"{"a":9007199254740993,"b":2.50,"c":1e400,"tags":[]}"#],
    );
}

#[test]
fn documents_that_cannot_be_merged_are_refused() {
    let Replica { actor, layout, .. } = Replica::new(1, LAYOUT);
    let ids = DocumentError::Ids {
        path: "/items".to_owned(),
        id: "id".to_owned(),
    };
    for (to, error) in [
        ("[]", &DocumentError::NotAnObject),
        (r#"{"items":[{}]}"#, &ids),
        (r#"{"items":[{"id":1},{"id":1.0}]}"#, &ids),
    ] {
        let save = Save {
            dot: SaveDot { actor, counter: 1 },
            at_ms: 0,
            seen: &SeenSaves::default(),
            has_rule_changed: false,
            is_ordered: false,
        };
        let edit = DocumentEdit {
            siblings: &[],
            from: &[],
            to: Some(&json(to)),
        };
        assert_eq!(
            Document::default().save(save, edit, &layout).as_ref(),
            Err(error)
        );
    }
}

#[test]
fn blank_id_is_refused_but_a_stored_one_can_stay_or_be_repaired() {
    const STORED: &str = r#"{"items":[{"id":null,"n":1}]}"#;
    let mut replica = Replica::new(1, r#""auto""#);
    replica.update(STORED);
    replica.layout = Layout::parse(LAYOUT.as_bytes()).unwrap();
    for to in [
        r#"{"items":[{"id":null,"n":2}]}"#,
        r#"{"items":[{"id":""}]}"#,
    ] {
        let save = Save {
            dot: SaveDot {
                actor: replica.actor,
                counter: 2,
            },
            at_ms: 0,
            seen: &replica.read().seen,
            has_rule_changed: false,
            is_ordered: false,
        };
        let edit = DocumentEdit {
            siblings: &[],
            from: &[json(STORED)],
            to: Some(&json(to)),
        };
        let refusal = replica.load().save(save, edit, &replica.layout);
        assert!(
            matches!(refusal, Err(DocumentError::BlankId { .. })),
            "{to}"
        );
    }
    for to in [
        r#"{"items":[{"id":null,"n":1},{"id":2}]}"#,
        r#"{"items":[{"id":1,"n":1},{"id":2}]}"#,
    ] {
        replica.update(to);
        assert_eq!(replica.read().documents, [to]);
    }
}

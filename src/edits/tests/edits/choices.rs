//! Fields with concurrent values: what a rule has chosen, and what it leaves open.

use crate::replica::{RULE, Replica, json, load, variants};
use crate::results::{LAYOUT, replicas};
use rejoin_edits::{
    DocumentError, Layout, SaveActor, Summary, decide, with_agreed_parts, without_agreed_parts,
};
use rejoin_json::Json;

/// Each of these saves starts from `base`.
fn raced(mut replica: Replica, base: &str, saves: &[&str]) -> Replica {
    replica.update(base);
    let start = replica.read();
    for to in saves {
        replica.save(&mut start.clone(), Some(to));
    }
    replica
}

fn race(base: &str, saves: &[&str]) -> Replica {
    raced(Replica::new(1, LAYOUT), base, saves)
}

/// Stores what the rule has made of the replica's siblings.
fn choose(replica: &mut Replica, shown: &[&str]) {
    let shown = Vec::from_iter(shown.iter().map(|text| json(text)));
    let mut document = replica.load();
    let stored = document.store_shown(&shown, &replica.layout, usize::MAX);
    assert_eq!(load(&stored), document);
    replica.stored = stored;
}

fn decided_by(replica: &Replica) -> Option<u64> {
    Summary::read(&replica.stored.stamps).unwrap().decided_by
}

#[test]
fn choice_is_the_stored_value_and_outlives_other_saves() {
    let mut replica = race(r#"{"a":0}"#, &[r#"{"a":9}"#, r#"{"a":2}"#]);
    assert_eq!(decided_by(&replica), None);
    choose(&mut replica, &[r#"{"a":9}"#]);
    replica.update(r#"{"a":9,"b":1}"#);
    assert_eq!(replica.stored.value.as_deref(), Some(r#"{"a":9,"b":1}"#));
    assert_eq!(decided_by(&replica), Some(RULE));
    replica.update(r#"{"a":1,"b":1}"#);
    assert!(Summary::read(&replica.stored.stamps).unwrap().is_plain);
}

#[test]
fn new_value_meets_only_the_choice_until_the_rule_changes() {
    let [mut one, mut two, _] = replicas(r#"{"a":0}"#);
    let start = one.read();
    for to in [r#"{"a":3}"#, r#"{"a":4}"#] {
        one.save(&mut start.clone(), Some(to));
    }
    choose(&mut one, &[r#"{"a":7}"#]);
    two.update(r#"{"a":5}"#);
    two.join(&one);
    assert_eq!(two.read().documents, [r#"{"a":5}"#, r#"{"a":7}"#]);
    let mut document = two.load();
    document.follow_rule(Some(RULE + 1));
    let all = [r#"{"a":5}"#, r#"{"a":4}"#, r#"{"a":3}"#].map(json);
    assert_eq!(variants(&mut document, &two.layout), all);
}

#[test]
fn choice_ends_with_one_of_its_values() {
    let [mut replica, ..] = replicas(r#"{"a":0}"#);
    let [mut first, mut second] = [replica.read(), replica.read()];
    replica.save(&mut first, Some(r#"{"a":9}"#));
    replica.save(&mut second, Some(r#"{"a":5}"#));
    choose(&mut replica, &[r#"{"a":9}"#]);
    replica.save(&mut first, Some(r#"{"a":1}"#));
    assert_eq!(replica.read().documents, [r#"{"a":1}"#, r#"{"a":5}"#]);
}

#[test]
fn decided_field_stays_so_beside_an_open_one() {
    let mut replica = race(
        r#"{"a":0,"b":0}"#,
        &[r#"{"a":9,"b":1}"#, r#"{"a":2,"b":2}"#],
    );
    let siblings = [r#"{"a":9,"b":2}"#, r#"{"a":9,"b":1}"#];
    choose(&mut replica, &siblings);
    assert_eq!(replica.read().documents, siblings);
    assert_eq!(decided_by(&replica), None);
}

#[test]
fn choice_of_an_object_over_null_is_stored_too() {
    let mut replica = race(r#"{"a":0}"#, &[r#"{"a":{"x":1}}"#, r#"{"a":null}"#]);
    choose(&mut replica, &[r#"{"a":{"x":1}}"#]);
    assert_eq!(replica.stored.value.as_deref(), Some(r#"{"a":{"x":1}}"#));
    assert_eq!(decided_by(&replica), Some(RULE));
}

#[test]
fn save_from_one_sibling_replaces_no_other() {
    let open = [
        (r#"{"a":[1]}"#, r#"{"a":[2]}"#, r#"{"a":[2,3]}"#, "/a"),
        (
            r#"{"a":null}"#,
            r#"{"a":{"x":1}}"#,
            r#"{"a":{"x":2}}"#,
            "/a",
        ),
        (r#"{"a":{"x":1}}"#, r#"{"a":null}"#, r#"{"a":3}"#, "/a"),
        (
            r#"{"a":{"x":1}}"#,
            r#"{"a":{"x":2}}"#,
            r#"{"a":{"x":3}}"#,
            "/a/x",
        ),
    ];
    for (earlier, later, to, path) in open {
        let mut replica = race(r#"{"a":0}"#, &[earlier, later]);
        let mut one = replica.read();
        assert_eq!(one.documents, [later, earlier]);
        one.documents.truncate(1);
        let path = path.to_owned();
        assert_eq!(
            replica.refusal(&one, to),
            Some(DocumentError::Undecided { path })
        );
        for harmless in [later.replacen('{', r#"{"b":1,"#, 1), "{}".to_owned()] {
            assert_eq!(replica.refusal(&one, &harmless), None);
        }
        assert_eq!(replica.refusal(&replica.read(), to), None);
        replica.update(to);
        assert_eq!(replica.read().documents, [to]);
    }
}

#[test]
fn writer_who_has_not_seen_the_other_sibling_goes_on() {
    let [mut replica, ..] = replicas(r#"{"a":0}"#);
    let mut writer = replica.read();
    replica.update(r#"{"a":1}"#);
    replica.save(&mut writer, Some(r#"{"a":2}"#));
    assert_eq!(replica.refusal(&writer, r#"{"a":3}"#), None);
}

const APPENDS: [&str; 2] = [r#"{"note":[1]}"#, r#"{"note":[2]}"#];

#[test]
fn latest_chooses_between_arrays_only_where_it_always_has() {
    let base = r#"{"note":[]}"#;
    assert_eq!(
        race(base, &APPENDS).read().documents,
        [APPENDS[1], APPENDS[0]]
    );
    let mut stored = raced(Replica::of_first_format(1, LAYOUT), base, &APPENDS);
    assert_eq!(stored.read().documents, [APPENDS[1]]);
    stored.is_renewed = true;
    let saved = r#"{"note":[2],"a":1}"#;
    stored.update(saved);
    assert_eq!(stored.read().documents, [saved]);
}

#[test]
fn list_that_0_5_0_has_converted_keeps_its_members_beside_a_later_addition() {
    let mut one = Replica::of_first_format(1, r#"{"fields": {"note": "set"}}"#);
    one.update(r#"{"note":[1]}"#);
    one.update(r#"{"note":[1,2]}"#);
    let mut two = Replica {
        actor: SaveActor(2, 1),
        now_ms: one.now_ms + 1_000,
        ..one.clone()
    };
    one.layout = Layout::parse(LAYOUT.as_bytes()).unwrap();
    one.update(r#"{"note":[1,2,3]}"#);
    two.update(r#"{"note":[1,2,4]}"#);
    one.join(&two);
    one.is_renewed = true;
    assert_eq!(one.read().documents, [r#"{"note":[1,2,3,4]}"#]);
}

#[test]
fn whole_and_the_last_write_take_the_later_value() {
    let whole = Replica::new(1, r#"{"fields": {"note": "whole"}}"#);
    let last = Replica {
        layout: Layout::LastWrite,
        ..whole.clone()
    };
    for replica in [whole.clone(), last] {
        let replica = raced(replica, r#"{"note":[]}"#, &APPENDS);
        assert_eq!(replica.read().documents, [APPENDS[1]]);
        assert_eq!(decided_by(&replica), Some(RULE));
    }
    let dates = [
        r#"{"note":{"from":1,"to":9}}"#,
        r#"{"note":{"from":0,"to":2}}"#,
    ];
    let replica = raced(whole, r#"{"note":{"from":0,"to":9}}"#, &dates);
    assert_eq!(replica.read().documents, [dates[1]]);
}

#[test]
fn winner_keeps_its_spelling() {
    let both = [r#"{"a":2.50}"#, r#"{"a":1}"#].map(json);
    let decided = decide(&both, &json(r#"{"a":2.5}"#), &Layout::Auto).unwrap();
    assert_eq!(decided.compact(), r#"{"a":2.50}"#);
}

#[test]
fn rule_is_shown_only_the_conflicts_and_their_ids() {
    let layout = Layout::parse(LAYOUT.as_bytes()).unwrap();
    let document = |n: u8| {
        format!(
            r#"{{"items":[{{"id":1,"n":0}},{{"id":2,"m":0,"n":{n}}}],"place":{{"x":0,"y":{n}}},"b":0}}"#
        )
    };
    let texts = [document(1), document(2)];
    let both = texts.each_ref().map(|text| json(text));
    let (parts, values) = without_agreed_parts(&both, &layout);
    assert_eq!(values, 4);
    assert_eq!(
        Json::compact(&parts[1]),
        r#"{"items":[{"id":2,"n":2}],"place":{"x":0,"y":2}}"#
    );
    assert_eq!(
        with_agreed_parts(&both, &parts[1], &layout).compact(),
        texts[1]
    );
    let partial = with_agreed_parts(&both, &json(r#"{"items":[{"id":2,"n":2}]}"#), &layout);
    assert_eq!(decide(&both, &partial, &layout), Err("/place".to_owned()));
}

//! Two writers create one document or one part of it, each from the defaults of its type.

use crate::replica::{Base, Replica, json};
use crate::results::LAYOUT;
use rejoin_edits::{Document, Layout, Save, SuppliedField};

const DEFAULTS: &str =
    r#"{"size":12,"note":"","box":{"a":0,"b":0},"tags":["inbox"],"items":[{"id":1,"n":0,"m":0}]}"#;

fn create(replica: &mut Replica, change: [&str; 2]) -> Base {
    let mut writer = Base::default();
    let to = DEFAULTS.replace(change[0], change[1]);
    replica.save_then(&mut writer, Some(&to), |document, save, layout| {
        document.set_defaults_aside(&json(DEFAULTS), save.dot, layout);
    });
    writer
}

#[track_caller]
fn shows(replica: &Replica, changes: &[[&str; 2]]) {
    let expected = changes
        .iter()
        .fold(DEFAULTS.to_owned(), |text, [old, new]| {
            text.replace(old, new)
        });
    let found = replica.read().documents;
    assert_eq!(
        Vec::from_iter(found.iter().map(|text| json(text))),
        [json(&expected)]
    );
}

const SETTINGS: [[&str; 2]; 6] = [
    [r#""size":12"#, r#""size":10"#],
    [r#""note":"""#, r#""note":"mine""#],
    [r#""a":0"#, r#""a":1"#],
    [r#""b":0"#, r#""b":2"#],
    [r#""n":0"#, r#""n":3"#],
    [r#""m":0"#, r#""m":4"#],
];

#[test]
fn default_loses_to_what_another_has_set_in_any_order_and_across_a_partition() {
    for one in SETTINGS {
        for other in SETTINGS.into_iter().filter(|other| *other != one) {
            let [mut left, mut right] = [1, 2].map(|node| Replica::new(node, LAYOUT));
            create(&mut left, one);
            shows(&left, &[one]);
            let mut both = left.clone();
            create(&mut both, other);
            shows(&both, &[one, other]);
            create(&mut right, other);
            left.join(&right);
            shows(&left, &[one, other]);
        }
    }
}

#[test]
fn removed_default_stays_removed_at_a_node_that_has_both_saves() {
    let removal = [r#"["inbox"]"#, "[]"];
    for changes in [[removal, SETTINGS[0]], [SETTINGS[0], removal]] {
        let mut replica = Replica::new(1, LAYOUT);
        for change in changes {
            create(&mut replica, change);
        }
        shows(&replica, &changes);
    }
}

#[test]
fn both_creators_can_go_on_to_change_a_default() {
    for is_joined in [false, true] {
        for turn in [0, 1] {
            let [mut left, mut right] = [1, 2].map(|node| Replica::new(node, LAYOUT));
            let first = create(&mut left, SETTINGS[0]);
            let second = create(if is_joined { &mut right } else { &mut left }, SETTINGS[1]);
            left.join(&right);
            let mut writer = [first, second][turn].clone();
            let to = writer.documents[0].replace(SETTINGS[2][0], SETTINGS[2][1]);
            left.save(&mut writer, Some(&to));
            shows(&left, &SETTINGS[..3]);
        }
    }
}

#[test]
fn two_values_that_were_both_set_still_conflict() {
    let mut replica = Replica::new(1, LAYOUT);
    create(&mut replica, SETTINGS[0]);
    create(&mut replica, [SETTINGS[0][0], r#""size":14"#]);
    assert_eq!(replica.read().documents.len(), 2);
}

pub fn set_aside_at(document: &mut Document, save: Save, layout: &Layout, to: &str, paths: &str) {
    let paths = json(paths);
    let fields = SuppliedField::parse_all(&paths).unwrap();
    document.set_defaults_aside_at(&json(to), &fields, save.dot, layout);
}

/// The siblings after two concurrent saves, each a `to` with its `defaults`. They are the same at one node, and across a partition.
fn after_both(from: &str, saves: [[&str; 2]; 2]) -> Vec<String> {
    let [together, apart] = [false, true].map(|is_apart| {
        let mut left = Replica::new(1, LAYOUT);
        left.update(from);
        let mut right = Replica::new(2, LAYOUT);
        right.join(&left);
        let start = left.read();
        for (index, [to, paths]) in saves.into_iter().enumerate() {
            let replica = if is_apart && index == 1 {
                &mut right
            } else {
                &mut left
            };
            replica.save_then(&mut start.clone(), Some(to), |document, save, layout| {
                set_aside_at(document, save, layout, to, paths);
            });
        }
        left.join(&right);
        let mut siblings = Vec::from_iter(
            left.read()
                .documents
                .iter()
                .map(|text| json(text).canonical()),
        );
        siblings.sort();
        siblings
    });
    assert_eq!(together, apart);
    together
}

#[test]
fn defaults_of_an_added_object_or_item_lose_to_what_another_has_set() {
    let one = [
        r#"{"box":{"a":1,"b":0},"items":[{"id":"x","m":0,"n":3}]}"#,
        r#"[["box","b"],["items","x","m"]]"#,
    ];
    let other = [
        r#"{"box":{"a":0,"b":2},"items":[{"id":"x","m":4,"n":0}]}"#,
        r#"[["box","a"],["items","x","n"]]"#,
    ];
    for from in [r#"{"items":[]}"#, r#"{"box":null,"items":[]}"#] {
        for saves in [[one, other], [other, one]] {
            assert_eq!(
                after_both(from, saves),
                [r#"{"box":{"a":1,"b":2},"items":[{"id":"x","m":4,"n":3}]}"#]
            );
        }
    }
}

#[test]
fn path_to_a_field_that_the_save_has_not_added_changes_nothing() {
    let paths = r#"[["size"],["nowhere",1],["size","within"],[7]]"#;
    let siblings = after_both(
        r#"{"size":1}"#,
        [[r#"{"size":2}"#, paths], [r#"{"size":3}"#, "[]"]],
    );
    assert_eq!(siblings, [r#"{"size":2}"#, r#"{"size":3}"#]);
}

#[test]
fn member_that_one_writer_removed_from_a_supplied_collection_stays_removed() {
    let cases = [
        [
            "tags",
            r#"["a","b"]"#,
            r#"["b"]"#,
            r#"["a","b","c"]"#,
            r#"["b","c"]"#,
        ],
        [
            "stock",
            r#"{"a":1,"b":1}"#,
            r#"{"b":1}"#,
            r#"{"a":1,"b":1,"c":1}"#,
            r#"{"b":1,"c":1}"#,
        ],
        [
            "items",
            r#"[{"id":1}]"#,
            "[]",
            r#"[{"id":1},{"id":2}]"#,
            r#"[{"id":2}]"#,
        ],
    ];
    for [name, default, removed, added, merged] in cases {
        let with = |value| format!(r#"{{"{name}":{value},"title":"t"}}"#);
        let defaults = format!(r#"[{{"path":["{name}"],"default":{default}}}]"#);
        for values in [[removed, added], [added, removed]] {
            let mut replica = Replica::new(1, LAYOUT);
            replica.update(r#"{"title":"t"}"#);
            let start = replica.read();
            for to in values.map(with) {
                replica.save_then(&mut start.clone(), Some(&to), |document, save, layout| {
                    set_aside_at(document, save, layout, &to, &defaults);
                });
            }
            let found = replica.read().documents;
            let found = Vec::from_iter(found.iter().map(|text| json(text).canonical()));
            assert_eq!(found, [with(merged)], "{values:?}");
        }
    }
}

#[test]
fn malformed_defaults_are_not_read() {
    for text in [
        "{}",
        "[[]]",
        "[1]",
        r#"[{"path":["a"]}]"#,
        r#"[{"path":[],"default":1}]"#,
        r#"[{"path":["a"],"value":1}]"#,
    ] {
        assert!(SuppliedField::parse_all(&json(text)).is_none(), "{text}");
    }
}

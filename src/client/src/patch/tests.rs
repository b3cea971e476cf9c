//! The law that one edit changes one stored path, over types that lose in every way.

use super::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

const LAYOUT: &str = r#"{"fields": {"items": {"by": "id"}, "times": "set"}}"#;

fn patched(texts: [&str; 3]) -> Result<String, UnclearPart> {
    let layout = Layout::parse(LAYOUT.as_bytes()).unwrap();
    Patch::default().apply(texts, &layout).map(Cow::into_owned)
}

/// A type, by what it loses. Each bit of `losses` stands for one kind.
fn read(value: &Value, losses: u8) -> Value {
    let loses = |bit: u8| losses & (1 << bit) != 0;
    match value {
        Value::Object(fields) => {
            let kept = fields.iter().filter(|(name, value)| {
                !(loses(0) && *name == "unknown" || loses(1) && **value == json!(0))
            });
            let mut object =
                Value::from_iter(kept.map(|(name, value)| (name.clone(), read(value, losses))));
            if loses(2) {
                object["filled"] = json!({"a": "", "b": ""});
            }
            object
        }
        Value::Array(items) => {
            let mut items = Vec::from_iter(items.iter().map(|item| read(item, losses)));
            if loses(3) && items.iter().all(|item| item["id"].is_number()) {
                items.sort_by_key(|item| item["name"].to_string());
            }
            items.into()
        }
        Value::String(text) if loses(4) => text.replace(".000Z", "Z").into(),
        Value::Number(number) if loses(5) && number.as_u64().is_some_and(|it| it > 1 << 53) => {
            (number.as_u64().unwrap() & !1).into()
        }
        other => other.clone(),
    }
}

fn document(random: &mut StdRng) -> Value {
    let time = |index: u64| format!("0{index}:00:00.000Z");
    let mut list = || {
        let item = |index: u64, draw: u64| json!({"id": (1 << 53) + 4 * index + 1, "name": format!("{draw}-{index}"), "n": draw % 2, "at": time(index), "unknown": index});
        let count = random.random_range(1..6);
        Value::from_iter((0..count).map(|index| item(index, random.random_range(0..9))))
    };
    json!({"items": list(), "log": list(), "times": Value::from_iter((0..4).map(time)), "n": 0, "unknown": [1]})
}

#[test]
fn one_edit_changes_one_stored_path_whatever_the_type_loses() {
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..64 * 40 {
        let losses = (round % 64) as u8;
        let stored = document(&mut random);
        let seen = read(&stored, losses);
        let list = ["items", "log"][random.random_range(0..2)];
        let shown = random.random_range(0..seen[list].as_array().unwrap().len());
        let mut items = stored[list].as_array().unwrap().iter();
        let origin = items
            .position(|item| item["name"] == seen[list][shown]["name"])
            .unwrap();
        let kind = random.random_range(0..6);
        let edit = |document: &Value, index: usize| {
            let mut document = document.clone();
            match kind {
                0 => document[list][index]["name"] = json!("new"),
                1 => drop(document[list].as_array_mut().unwrap().remove(index)),
                2 => document[list]
                    .as_array_mut()
                    .unwrap()
                    .push(json!({"id": 7})),
                3 => drop(document["times"].as_array_mut().unwrap().remove(round % 4)),
                4 => document[list][index]["filled"]["a"] = json!("set"),
                _ => document["n"] = json!(5),
            }
            document
        };
        let texts = [&stored, &seen, &edit(&seen, shown)].map(Value::to_string);
        let found = patched(texts.each_ref().map(String::as_str));
        assert_eq!(
            found,
            Ok(edit(&stored, origin).to_string()),
            "losses {losses:06b}, edit {kind}"
        );
    }
}

#[test]
fn unclear_pairing_fails_only_if_it_matters() {
    let unclear = Err(UnclearPart("/l".to_owned()));
    let seen = r#"{"l":[{"a":1},{"a":2}]}"#;
    let edited = r#"{"l":[{"a":3}]}"#;
    assert_eq!(
        patched([r#"{"l":[{"a":1,"x":1},{"a":2,"x":2}]}"#, seen, edited]),
        unclear
    );
    assert_eq!(
        patched([r#"{"l":[{"a": 1}, {"a": 2}]}"#, seen, edited]).unwrap(),
        edited
    );
    let twins = [
        r#"{"l":[{"a":1,"x":1},{"a":1,"x":2}]}"#,
        r#"{"l":[{"a":1},{"a":1}]}"#,
        r#"{"l":[{"a":1}]}"#,
    ];
    assert_eq!(patched(twins), unclear);
}

#[test]
fn new_item_does_not_inherit_from_a_removed_one_that_shares_a_value() {
    let stored = r#"[{"n":"a","role":1,"key":1},{"n":"b","role":2,"key":2}]"#;
    let seen = r#"[{"n":"a","role":1},{"n":"b","role":2}]"#;
    let replaced = r#"[{"n":"b","role":2},{"n":"c","role":1}]"#;
    assert_eq!(
        patched([stored, seen, replaced]),
        Err(UnclearPart(String::new()))
    );
    assert_eq!(patched([seen, seen, replaced]).unwrap(), replaced);
    let renamed = r#"[{"n":"c","role":1},{"n":"b","role":2}]"#;
    let kept = patched([stored, seen, renamed]).unwrap();
    assert!(kept.contains(r#""key":1"#), "{kept}");
}

#[test]
fn items_that_the_type_drops_stay_unless_they_repeat_a_removed_one() {
    assert_eq!(
        patched([
            r#"["b",null,"a","b","c"]"#,
            r#"["a","b","c"]"#,
            r#"["a","c"]"#
        ])
        .unwrap(),
        r#"[null,"a","c"]"#
    );
}

#[test]
fn items_that_move_and_change_keep_their_own_hidden_fields() {
    let texts = [
        r#"[{"a":1,"x":1},{"a":2,"x":2}]"#,
        r#"[{"a":1},{"a":2}]"#,
        r#"[{"a":2,"d":1},{"a":1,"d":1}]"#,
    ];
    assert_eq!(
        patched(texts).unwrap(),
        r#"[{"a":2,"d":1,"x":2},{"a":1,"d":1,"x":1}]"#
    );
}

/// All clients share this table. The type lacks `hours`.
#[test]
fn hidden_fields_follow_an_item_within_its_movable_lists() {
    fn without_hours(value: &Value) -> Value {
        match value {
            Value::Object(fields) => fields
                .iter()
                .filter(|(name, _)| *name != "hours")
                .map(|(name, field)| (name.clone(), without_hours(field)))
                .collect(),
            Value::Array(items) => items.iter().map(without_hours).collect(),
            other => other.clone(),
        }
    }
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../clients/conformance/moves.json"
    );
    let table: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let layout = Layout::parse(table["layout"].to_string().as_bytes()).unwrap();
    for case in table["cases"].as_array().unwrap() {
        let seen = without_hours(&case["stored"]);
        let texts = [&case["stored"], &seen, &case["edited"]].map(Value::to_string);
        let saved = Patch::default()
            .apply(texts.each_ref().map(String::as_str), &layout)
            .unwrap();
        let saved: Value = serde_json::from_str(&saved).unwrap();
        assert_eq!(saved, case["saved"], "{}", case["name"]);
    }
}

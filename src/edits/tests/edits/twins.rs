//! Saves in one order, as under a validator: a field that was added twice is one field.

use crate::checker::Shape;
use crate::histories::SHAPES;
use crate::replica::{Base, Replica, json, variants};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::Value;

const LAYOUT: &str = r#"{"fields":{"tags":"set","items":{"by":"id"},"lists":{"each":"set"}}}"#;

fn ordered(first: &str) -> Replica {
    let mut replica = Replica::new(1, LAYOUT);
    replica.is_ordered = true;
    replica.update(first);
    replica
}

fn shows(replica: &Replica, expected: &str) {
    let documents = replica.read().documents;
    let shown = Vec::from_iter(documents.iter().map(|text| json(text)));
    assert_eq!(shown, [json(expected)], "{documents:?}");
}

#[test]
fn either_adder_can_go_on_to_change_or_remove_the_item() {
    let added = r#"{"items":[{"id":1,"n":5}]}"#;
    for next in [r#"{"items":[]}"#, r#"{"items":[{"id":1,"n":1}]}"#, "{}"] {
        for adder in 0..2 {
            let mut replica = ordered(r#"{"items":[]}"#);
            let mut writers = [replica.read(), replica.read()];
            for writer in &mut writers {
                replica.save(writer, Some(added));
            }
            shows(&replica, added);
            replica.save(&mut writers[adder], Some(next));
            shows(&replica, next);
        }
    }
}

#[test]
fn save_that_shows_no_change_cancels_no_edit() {
    let stored = r#"{"n":1,"tags":[1],"contact":{"phone":1},"lists":{"a":[1]}}"#;
    let false_starts = [
        "{}",
        r#"{"n":0,"tags":[],"contact":{},"lists":{}}"#,
        r#"{"n":null,"tags":null,"contact":null,"lists":null}"#,
        r#"{"n":1,"tags":[1],"contact":{"phone":0},"lists":{"a":[]}}"#,
    ];
    let edits = [
        "{}",
        r#"{"n":2,"tags":[2],"contact":{"phone":2},"lists":{"a":[2]}}"#,
        r#"{"n":1,"tags":[],"contact":{},"lists":{}}"#,
        r#"{"n":null,"tags":null,"contact":null,"lists":null}"#,
    ];
    for (from, edit) in false_starts
        .iter()
        .flat_map(|from| edits.map(|edit| (from, edit)))
    {
        let mut replica = ordered(stored);
        let mut owner = replica.read();
        for _ in 0..2 {
            let mut stranger = Base {
                documents: vec![(*from).to_owned()],
                ..replica.read()
            };
            replica.save(&mut stranger, Some(stored));
            shows(&replica, stored);
        }
        replica.save(&mut owner, Some(edit));
        shows(&replica, edit);
    }
}

#[test]
fn member_that_the_remover_does_not_know_outlives_its_collection() {
    let mut replica = ordered(r#"{"tags":[]}"#);
    let mut adder = replica.read();
    replica.update(r#"{"tags":[1]}"#);
    let mut remover = replica.read();
    replica.save(&mut adder, Some(r#"{"tags":[1,2]}"#));
    replica.save(&mut remover, Some("{}"));
    shows(&replica, r#"{"tags":[2]}"#);
}

#[test]
fn either_beginner_of_a_collection_removes_only_its_own_members() {
    for first in ["{}", r#"{"tags":null}"#] {
        for (remover, left) in [(0, r#"{"tags":[3]}"#), (1, r#"{"tags":[1]}"#)] {
            let mut replica = ordered(first);
            let mut writers = [replica.read(), replica.read()];
            replica.save(&mut writers[0], Some(r#"{"tags":[1,2]}"#));
            replica.save(&mut writers[1], Some(r#"{"tags":[2,3]}"#));
            replica.save(&mut writers[remover], Some("{}"));
            shows(&replica, left);
        }
    }
}

#[test]
fn namesake_that_was_added_later_is_left_alone() {
    let item = r#"{"items":[{"id":1,"n":5}]}"#;
    for late in [r#"{"items":[]}"#, r#"{"items":[{"id":1,"n":1}]}"#] {
        let mut replica = ordered(item);
        let mut stale = replica.read();
        replica.update(r#"{"items":[]}"#);
        replica.update(item);
        replica.save(&mut stale, Some(late));
        shows(&replica, item);
    }
}

/// Saves as a node does under a validator, with a rule that takes the latest value. Returns the merged document.
fn save_judged(replica: &mut Replica, writer: &mut Base, to: &Value) -> Value {
    replica.save_then(writer, Some(&to.to_string()), |document, save, layout| {
        if let [latest, _, ..] = &variants(document, layout)[..] {
            document.keep_only(latest, save.dot, save.at_ms);
        }
    });
    let [only] = &replica.read().documents[..] else {
        panic!("{:?}", replica.read());
    };
    unordered(only)
}

fn unordered(document: &str) -> Value {
    fn sort(value: &mut Value) {
        match value {
            Value::Array(items) => {
                items.iter_mut().for_each(sort);
                items.sort_by_key(|item| item.get("id").unwrap_or(item).to_string());
            }
            Value::Object(fields) => fields.values_mut().for_each(sort),
            _ => {}
        }
    }
    let mut value = serde_json::from_str(document).unwrap();
    sort(&mut value);
    value
}

fn edited(shape: Shape, writer: &Base, rng: &mut ChaCha8Rng) -> Value {
    let mut value = serde_json::from_str(&writer.documents[0]).unwrap();
    for _ in 0..rng.random_range(1..4) {
        shape.edit(&mut value, 0.1, rng);
    }
    value
}

/// The stranger sends the stored document as `to`, with any `from` and any context that the key has had.
#[test]
fn owner_who_misses_only_unseen_saves_reads_back_its_own() {
    for seed in 0..1_000 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let shape = *SHAPES.choose(rng).unwrap();
        let mut replica = Replica::new(1, &shape.layout().to_string());
        replica.is_ordered = true;
        replica.update(&shape.draw(rng).to_string());
        let mut reads = vec![Base::default()];
        for _ in 0..8 {
            let mut owner = replica.read();
            reads.push(owner.clone());
            let stored: Value = serde_json::from_str(&owner.documents[0]).unwrap();
            for _ in 0..2 {
                let mut stranger = reads.choose(rng).unwrap().clone();
                if rng.random() {
                    stranger.documents = vec![edited(shape, &owner, rng).to_string()];
                }
                let mut tried = replica.clone();
                if save_judged(&mut tried, &mut stranger, &stored) == unordered(&owner.documents[0])
                {
                    replica = tried;
                }
            }
            let to = edited(shape, &owner, rng);
            let merged = save_judged(&mut replica, &mut owner, &to);
            assert_eq!(
                merged,
                unordered(&to.to_string()),
                "seed {seed}, from {stored}"
            );
        }
    }
}

//! The stored form: its bytes, its size, and damage to it.

use crate::replica::{Base, Replica, json, load, variants};
use crate::results::{LAYOUT, copies, replicas};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_edits::{
    Document, DocumentEdit, Save, SaveActor, SaveDot, StoredDocument, Summary, decide,
};
use rejoin_json::DEPTH_MAX;
use serde_json::{Value, json};

/// It has each kind of container and of intent, a conflict, a spare value, and a deferred save with a single dot.
fn with_first_tags(empty: Replica) -> Replica {
    let [mut one, mut two, three] = copies(
        empty,
        r#"{"items":[{"id":1,"n":1}],"tags":[1],"a":1,"b":1,"c":null}"#,
    );
    one.save(&mut Base::default(), Some(r#"{"a":2,"c":{}}"#));
    one.save(
        &mut three.read(),
        Some(r#"{"items":[{"id":1,"n":1}],"tags":[1],"a":3,"b":1,"c":null}"#),
    );
    two.update(r#"{"items":[{"id":1,"n":1}],"tags":[1],"a":1,"b":2,"c":null}"#);
    let mut writer = one.read();
    writer.documents =
        vec![r#"{"items":[{"id":1,"n":1}],"tags":[1],"a":3,"b":1,"c":{}}"#.to_owned()];
    two.save(
        &mut writer,
        Some(r#"{"items":[{"id":1,"n":2}],"tags":[1],"a":3,"b":1,"c":{}}"#),
    );
    one.save(
        &mut writer,
        Some(r#"{"items":[{"id":1,"n":3}],"tags":[1,2],"a":3,"c":{"d":1}}"#),
    );
    one
}

/// It also has a move, a choice that is shown, and one that a later value has joined.
fn with_every_tag() -> Replica {
    let mut replica = with_first_tags(Replica::new(1, LAYOUT));
    let start = replica.read();
    let edit = |replica: &mut Replica, fields: &str| {
        let mut writer = start.clone();
        writer.documents.truncate(1);
        let to = writer.documents[0]
            .replace("[1,2]", "[2,1]")
            .replacen('{', fields, 1);
        replica.save(&mut writer, Some(&to));
    };
    edit(&mut replica, r#"{"x":1,"y":1,"#);
    edit(&mut replica, r#"{"x":2,"y":2,"#);
    let shown = replica.read().documents[0].clone();
    let stored = replica
        .load()
        .store_shown(&[json(&shown)], &replica.layout, usize::MAX);
    replica.stored = stored;
    edit(&mut replica, r#"{"y":3,"#);
    replica
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn stamps_keep_their_bytes() {
    let text = |empty: Replica, rich: Replica| {
        let [plain, ..] = copies(empty, "{}");
        let StoredDocument { value, stamps, .. } = rich.stored;
        format!(
            "{}\n{}\n{}\n",
            hex(&plain.stored.stamps),
            value.unwrap(),
            hex(&stamps)
        )
    };
    let first = Replica::of_first_format(1, LAYOUT);
    assert_eq!(
        text(first.clone(), with_first_tags(first)),
        include_str!("stamps-1.txt")
    );
    assert_eq!(
        text(Replica::new(1, LAYOUT), with_every_tag()),
        include_str!("stamps-2.txt")
    );
}

#[test]
fn damaged_stamps_cause_no_panic() {
    let sound = with_every_tag();
    let layout = &sound.layout;
    let value = sound.stored.value.as_deref().unwrap();
    let to = json(r#"{"items":[{"id":2},{"id":1,"n":4}],"tags":[2,3],"a":{},"c":{"e":1}}"#);
    for length in 0..sound.stored.stamps.len() {
        assert!(Document::load(Some(value.as_bytes()), &sound.stored.stamps[..length]).is_err());
    }
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut loaded = 0;
    for _ in 0..10_000 {
        let mut stamps = sound.stored.stamps.clone();
        for _ in 0..rng.random_range(1..4) {
            let index = rng.random_range(0..stamps.len());
            match rng.random_range(0..8) {
                0 => drop(stamps.remove(index)),
                1 => drop(stamps.splice(index..index, [0xff; 9])),
                2..5 => stamps[index] = rng.random_range(0..8),
                _ => stamps[index] ^= 1 << rng.random_range(0..8),
            }
        }
        let Ok(damaged) = Document::load(Some(value.as_bytes()), &stamps) else {
            continue;
        };
        loaded += 1;
        assert!(Summary::read(&stamps).is_ok());
        let mut documents = [damaged.clone(), damaged.clone(), sound.load()];
        documents[1].join(sound.load());
        documents[2].join(damaged);
        for mut document in documents {
            document.store(layout, usize::MAX);
            let dot = SaveDot {
                actor: SaveActor(9, 9),
                counter: 1,
            };
            let save = Save {
                dot,
                at_ms: 0,
                seen: &document.clock().clone(),
                has_rule_changed: false,
                is_ordered: false,
            };
            document
                .save(
                    save,
                    DocumentEdit {
                        siblings: &[],
                        from: &[json(value)],
                        to: Some(&to),
                    },
                    layout,
                )
                .unwrap();
            if let Some(winner) = variants(&mut document, layout).last() {
                document.keep_only(winner, dot, 0);
            }
            document.store(layout, usize::MAX);
        }
    }
    assert!(loaded > 1_000, "{loaded}");
}

#[test]
fn oversized_document_moves_into_the_stamps_and_back() {
    for replica in [with_every_tag(), replicas(r#"{"a":1}"#)[0].clone()] {
        let bytes = replica.stored.document_bytes;
        let stored = replica.load().store(&replica.layout, bytes - 1);
        assert_eq!(stored.value.as_deref(), Some("{}"));
        assert_eq!(stored.document_bytes, bytes);
        assert!(!Summary::read(&stored.stamps).unwrap().is_plain);
        assert_eq!(load(&stored).store(&replica.layout, bytes), replica.stored);
    }
}

#[test]
fn deepest_document_fits_a_small_stack() {
    let merge = || {
        let [base, earlier, later] = ["1", "2", "3"]
            .map(|leaf| r#"{"a":"#.repeat(DEPTH_MAX) + leaf + &"}".repeat(DEPTH_MAX));
        let [mut one, mut two, _] = replicas(&base);
        one.update(&earlier);
        two.update(&later);
        one.join(&two);
        let mut document = one.load();
        let both = variants(&mut document, &one.layout);
        assert_eq!(both, [json(&later), json(&earlier)]);
        let winner = decide(&both, &both[1], &one.layout).unwrap();
        document.keep_only(
            &winner,
            SaveDot {
                actor: one.actor,
                counter: 2,
            },
            0,
        );
        assert_eq!(variants(&mut document, &one.layout), [json(&earlier)]);
    };
    std::thread::Builder::new()
        .stack_size(2 << 20)
        .spawn(merge)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn month_of_saves_through_restarts_stays_bounded() {
    let mut replica = Replica::new(1, LAYOUT);
    for minute in 0..43_200 {
        replica.actor = SaveActor(minute % 3, minute / 60);
        let to = format!(r#"{{"a":{minute},"tags":[{minute},{}]}}"#, minute + 1);
        let mut writer = Base {
            documents: Vec::from_iter(replica.stored.value.clone()),
            seen: replica.load().clock().clone(),
        };
        replica.save(&mut writer, Some(&to));
        if minute % 60 == 59 {
            let named = Summary::read(&replica.stored.stamps).unwrap().actors;
            writer.seen.clock.retain(|actor, _| named.contains(actor));
            let mut document = replica.load();
            document.set_clock(writer.seen.clock);
            replica.stored = document.store(&replica.layout, usize::MAX);
        }
        assert_eq!(replica.stored.value, Some(to));
        assert!(replica.stored.stamps.len() < 128, "{minute}");
    }
}

#[test]
fn context_of_a_writer_stays_small_while_its_saves_are_deferred() {
    let [mut one, mut two, _] = replicas(r#"{"a":0}"#);
    one.update(r#"{"a":0,"b":0}"#);
    two.update(r#"{"a":1}"#);
    let mut writer = two.read();
    for count in 2..100 {
        one.save(&mut writer, Some(&format!(r#"{{"a":{count}}}"#)));
        assert_eq!(writer.seen.dots.len(), 1);
    }
    one.join(&two);
    assert_eq!(one.read().documents, [r#"{"a":99,"b":0}"#]);
}

#[test]
fn fifty_edited_fields_need_under_650_bytes() {
    let name = |index: u64| format!("field{index:03}");
    let mut document = Value::from_iter((0..50).map(|index| (name(index), "initial")));
    let [mut replica, ..] = replicas(&document.to_string());
    for index in 0..500 {
        replica.actor = SaveActor(u64::MAX - index % 3, u64::MAX);
        document[name(index % 50)] = json!(format!("{index:07}"));
        replica.update(&document.to_string());
    }
    assert!(replica.stored.document_bytes >= 1024);
    assert!(
        replica.stored.stamps.len() < 650,
        "{}",
        replica.stored.stamps.len()
    );
}

//! The three-way save: one example for each of its results, and random histories against an oracle of what each writer meant.

use crate::replica::{Base, Replica, json};
use crate::totals::oracle::{Ledger, SaveFate};
use crate::totals::renovation::{self, LAYOUT};
use crate::totals::writer::{FRESHNESS, Renovator};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_edits::{CautionKind, DocumentError, Layout, Saved};
use serde_json::Value;

const BOARD: &str = r#"{"fields": {"n": "sum", "t": "text", "who": "first", "stock": {"each": "sum"}, "tags": "set",
    "todo": {"movable": "m", "list": {"by": "id", "items": {"fields": {"n": "sum", "in": {"movable": "m"}}, "others": "latest"}}},
    "done": {"movable": "m"}}, "others": "latest"}"#;

fn save(key: &mut Replica, base: &mut Base, to: &str) -> Result<Saved, DocumentError> {
    key.save_in_order(base, to, str::to_owned, |merged, _| merged)
}

fn created(document: &str) -> (Replica, Base) {
    let mut key = Replica::new(1, BOARD);
    save(&mut key, &mut Base::default(), document).unwrap();
    let base = key.read();
    (key, base)
}

/// What is stored after saves that all start from the first document, or why the last was refused.
fn merged(documents: &[&str]) -> String {
    let (mut key, base) = created(documents[0]);
    for to in &documents[1..] {
        if let Err(error) = save(&mut key, &mut base.clone(), to) {
            return error.to_string();
        }
    }
    key.stored.value.unwrap()
}

fn field(name: &str, values: [&str; 3]) -> String {
    let documents = values.map(|it| match it {
        "" => "{}".to_owned(),
        _ => format!(r#"{{"{name}":{it}}}"#),
    });
    let result = merged(&documents.each_ref().map(String::as_str));
    let value = result.strip_prefix(&format!(r#"{{"{name}":"#));
    value
        .map_or(&result[..], |it| &it[..it.len() - 1])
        .to_owned()
}

#[test]
fn sums_add_each_difference() {
    for (values, sum) in [
        (["10", "9", "9"], "8"),
        (["1", "0", "0"], "-1"),
        (["", "2", "3"], "5"),
        (["null", "2", "3"], "5"),
        (["3", "", "7"], "4"),
        (["3", "7", ""], "4"),
        (["3", "3", ""], "{}"),
        (["0", "0.1", "0.2"], "0.3"),
        (["19.90", "20.00", "20.90"], "21.00"),
        (
            ["9007199254740993", "9007199254740994", "9007199254740995"],
            "9007199254740996",
        ),
        (["0", "0.30000000000000004", "1000"], "1000.3"),
        (
            ["0", "0.10000000000000000001", "1"],
            "1.10000000000000000001",
        ),
        (
            ["3", "", "1"],
            "/n was removed, and more would be taken from it than it had",
        ),
        (
            ["3", "", ""],
            "/n was removed, and more would be taken from it than it had",
        ),
        (
            ["0", "1", "1e999999999"],
            "/n has too many digits to add them up",
        ),
        (
            [r#""1""#, r#""2""#, r#""2""#],
            "/n was changed by another save too, and `sum` adds only numbers",
        ),
    ] {
        assert_eq!(field("n", values), sum, "{values:?}");
    }
}

#[test]
fn texts_merge_by_words() {
    let overlap = "/t has a passage that another save has changed, moved or reformatted";
    for (texts, wanted) in [
        (["a b c", "x b c", "a b y"], "x b y"),
        (["a b c", "a x c", "a x c"], "a x c"),
        (["a b c", "a x c d", "z a x c"], "z a x c d"),
        (["b", "x b", "y b"], "x y b"),
        (["", "one", "two"], "one\ntwo"),
        (
            ["Buy milk.", "Buy milk and tea.", "Buy fresh milk."],
            "Buy fresh milk and tea.",
        ),
        (["a\n", "a\nb\n", "a\nc\n"], "a\nb\nc\n"),
        (
            ["a\r\n  b", "x\r\na\r\n  b", "a\r\n  b\r\nc"],
            "x\r\na\r\n  b\r\nc",
        ),
        (["a b c", "b c", "a b"], "b"),
        (
            ["买牛奶。打电话。", "买茶。打电话。", "买牛奶。写信。"],
            "买茶。写信。",
        ),
        (["at 10:30", "at 11:30", "at 10:45"], overlap),
        (["a b c", "a c", "a x c"], overlap),
        (
            ["TODO Bob\n", "TODO rent\nTODO Bob\n", "DONE Bob\n"],
            "TODO rent\nDONE Bob\n",
        ),
        (
            [
                "[ ] milk\n[ ] eggs",
                "[ ] tea\n[ ] milk\n[ ] eggs",
                "[x] milk\n[ ] eggs",
            ],
            "[ ] tea\n[x] milk\n[ ] eggs",
        ),
        (
            [
                "[ ] milk\n[ ] eggs",
                "[ ] tea\n[x] milk\n[ ] eggs",
                "[ ] oat milk\n[ ] eggs",
            ],
            "[ ] tea\n[x] oat milk\n[ ] eggs",
        ),
        (
            [
                "[ ] milk\n[ ] eggs\n[ ] jam",
                "[ ] milk\n[ ] jam",
                "[ ] milk\n[x] eggs\n[ ] jam",
            ],
            overlap,
        ),
        (
            [
                "[ ] milk\n[ ] eggs",
                "[ ] tea\n[ ] eggs",
                "[x] milk\n[ ] eggs",
            ],
            overlap,
        ),
        (
            [
                "A: no\nB: no\nC: no",
                "B: no\nC: no\nA: no",
                "A: yes\nB: no\nC: no",
            ],
            overlap,
        ),
        (["TODO Bob", "TODO rent, TODO Bob", "DONE Bob"], overlap),
        (["a\nb\nc\nd\ne", "b\nc\nd\ne\na", "b\nc\na\nd\ne"], overlap),
        (["a\nb\nc", "b\nc\na", "b\nc"], overlap),
        (["Ring twice", "", "Ring twice please"], overlap),
        (
            [
                "Ann takes 5 daily. Bob takes 5 weekly.",
                "Bob takes 5 weekly. Ann takes 5 daily.",
                "Ann takes 9 daily. Bob takes 5 weekly.",
            ],
            overlap,
        ),
        (
            [
                "Ann takes 5 mg. Bob takes 5 mg.",
                "Bob takes 5 mg. Ann takes 5 mg.",
                "Ann takes 5 mg. Bob takes 9 mg.",
            ],
            overlap,
        ),
        (
            [
                "Ann pays. Bob pays. Meet at 5.",
                "Bob pays. Ann pays. Meet at 5.",
                "Ann pays. Bob pays. Meet at 6.",
            ],
            "Bob pays. Ann pays. Meet at 6.",
        ),
        (
            [
                "It is free and open.",
                "It is open.",
                "It is not free and open.",
            ],
            overlap,
        ),
        (["It is free.", "It is not free.", "It is final."], overlap),
        (
            [
                "Bring milk, eggs, bread.",
                "Bring milk, bread.",
                "Bring milk, 12 eggs, bread.",
            ],
            overlap,
        ),
        (
            ["Buy milk and eggs", "Buy milk", "Buy milk and eggs (large)"],
            overlap,
        ),
        (
            [
                "Open at 9. Dogs welcome. Parking free.",
                "Open at 9. Parking free.",
                "Open at 9. Small Dogs welcome. Parking free.",
            ],
            overlap,
        ),
        (
            [
                "Open at 9. Dogs welcome.",
                "Open at 9. Cats welcome.",
                "Open at 9. Ring twice. Dogs welcome.",
            ],
            "Open at 9. Ring twice. Cats welcome.",
        ),
        (
            ["Pay 5 now", "Pay 5 euros now", "Pay 5 euros right now"],
            "Pay 5 euros right now",
        ),
    ] {
        let quoted = texts.map(|it| Value::from(it).to_string());
        let result = field("t", quoted.each_ref().map(String::as_str));
        let text = serde_json::from_str(&result).unwrap_or(result);
        assert_eq!(text, wanted, "{texts:?}");
    }
}

#[test]
fn first_keeps_the_stored_value_and_says_so() {
    assert_eq!(field("who", ["null", "1", "2"]), "1");
    assert_eq!(field("who", ["", "1", "2"]), "1");
    assert_eq!(field("who", ["1", "2", ""]), "2");
    assert_eq!(field("who", ["1", "1", "2"]), "2");
    let (mut key, base) = created("{}");
    save(&mut key, &mut base.clone(), r#"{"who":1}"#).unwrap();
    let saved = save(&mut key, &mut base.clone(), r#"{"who":2}"#).unwrap();
    assert_eq!(saved.cautions[0].kind, CautionKind::RivalFirst);
    assert_eq!(
        (&saved.lost[0].path[..], &saved.lost[0].value[..]),
        ("/who", "2")
    );
}

#[test]
fn edits_and_removals_follow_a_moved_item() {
    let start = r#"{"todo":[{"id":1,"n":1},{"id":2}],"done":[]}"#;
    let moved = r#"{"todo":[{"id":2}],"done":[{"id":1,"n":4}]}"#;
    for (other, wanted) in [
        (
            r#"{"todo":[{"id":1,"n":3},{"id":2}],"done":[]}"#,
            r#"{"todo":[{"id":2}],"done":[{"id":1,"n":6}]}"#,
        ),
        (
            r#"{"todo":[{"id":2}],"done":[]}"#,
            r#"{"todo":[{"id":2}],"done":[]}"#,
        ),
    ] {
        assert_eq!(merged(&[start, moved, other]), wanted);
        assert_eq!(merged(&[start, other, moved]), wanted);
    }
    let nested = r#"{"todo":[{"id":2,"in":[{"id":1,"n":1}]}],"done":[]}"#;
    assert_eq!(
        merged(&[start, moved, nested]),
        nested.replace(r#""n":1"#, r#""n":4"#)
    );
    let inverse = r#"{"todo":[{"id":1,"n":1,"in":[{"id":2}]}],"done":[]}"#;
    assert!(merged(&[start, nested, inverse]).contains("would be inside itself"));
    let twice = r#"{"todo":[{"id":2}],"done":[{"id":2}]}"#;
    assert!(merged(&[start, twice]).starts_with("the id 2 is in /done and"));
}

#[test]
fn removal_that_follows_an_item_out_of_its_container_names_it() {
    let (mut key, base) = created(r#"{"todo":[{"id":1,"in":[{"id":2}]}],"done":[]}"#);
    save(
        &mut key,
        &mut base.clone(),
        r#"{"todo":[{"id":1,"in":[]}],"done":[{"id":2}]}"#,
    )
    .unwrap();
    let saved = save(&mut key, &mut base.clone(), r#"{"todo":[],"done":[]}"#).unwrap();
    assert_eq!(saved.cautions[0].paths, ["/todo/1", "/done/2"]);
    assert_eq!(saved.lost[1].value, r#"{"id":2}"#);
}

#[test]
fn changes_to_a_namesake_are_voided() {
    let (mut key, mut stale) = created(r#"{"todo":[{"id":1,"n":1}]}"#);
    let mut other = stale.clone();
    save(&mut key, &mut other, r#"{"todo":[]}"#).unwrap();
    save(&mut key, &mut other, r#"{"todo":[{"id":1,"n":1}]}"#).unwrap();
    for to in [r#"{"todo":[{"id":1,"n":5}]}"#, r#"{"todo":[]}"#] {
        assert_eq!(save(&mut key, &mut stale, to).unwrap().voided, ["/todo/1"]);
        assert_eq!(key.read().documents, [r#"{"todo":[{"id":1,"n":1}]}"#]);
    }
}

#[test]
fn item_added_to_a_namesake_does_not_add_to_one_that_is_there() {
    let (mut key, mut stale) = created(r#"{"todo":[{"id":9,"in":[]}]}"#);
    let mut other = stale.clone();
    let anew = r#"{"todo":[{"id":9,"in":[{"id":2,"n":1}]}]}"#;
    save(&mut key, &mut other, r#"{"todo":[]}"#).unwrap();
    save(&mut key, &mut other, anew).unwrap();
    save(&mut key, &mut stale, anew).unwrap();
    assert_eq!(key.read().documents, [anew]);
}

#[test]
fn starting_balance_counts_once_and_a_creator_can_go_on() {
    let defaults = Base {
        documents: vec![r#"{"n":50,"tags":["new"]}"#.to_owned()],
        ..Base::default()
    };
    let mut key = Replica::new(1, BOARD);
    save(&mut key, &mut defaults.clone(), r#"{"n":45,"tags":[]}"#).unwrap();
    let mut second = defaults.clone();
    save(&mut key, &mut second, r#"{"n":60,"tags":["new","x"]}"#).unwrap();
    assert!(key.load().is_known_to(&second.seen));
    save(&mut key, &mut second, r#"{"n":61,"tags":["new"]}"#).unwrap();
    assert_eq!(key.read().documents, [r#"{"n":56,"tags":[]}"#]);
}

#[test]
fn new_member_outlives_the_removal_of_its_collection() {
    assert_eq!(field("tags", [r#"["a"]"#, "", r#"["a","b"]"#]), r#"["b"]"#);
    assert_eq!(field("tags", [r#"["a"]"#, r#"["a","b"]"#, ""]), r#"["b"]"#);
    assert_eq!(
        field("tags", ["null", r#"["a"]"#, r#"["b"]"#]),
        r#"["a","b"]"#
    );
}

#[test]
fn both_sides_reorderings_hold() {
    let lists = ["abcdef", "bacdef", "abcdfe"]
        .map(|it| Value::from_iter(it.chars().map(String::from)).to_string());
    assert_eq!(
        field("tags", lists.each_ref().map(String::as_str)),
        r#"["b","a","c","d","f","e"]"#
    );
}

#[test]
fn moves_that_would_nest_too_deeply_are_refused() {
    let chain = |ids: std::ops::Range<usize>, rest: &str| {
        ids.rev().fold(rest.to_owned(), |inner, id| {
            format!(r#"{{"id":{id},"in":[{inner}]}}"#)
        })
    };
    let [a, b, c] = [0..25, 25..50, 50..75].map(|ids| chain(ids, ""));
    let documents = [
        format!("{a},{b},{c}"),
        format!("{},{c}", chain(0..50, "")),
        format!("{a},{}", chain(25..75, "")),
    ];
    let documents = documents.map(|it| format!(r#"{{"todo":[{it}]}}"#));
    assert!(merged(&documents.each_ref().map(String::as_str)).contains("nested too deeply"));
}

#[test]
fn ordinary_saves_join_again_after_the_rule_is_gone() {
    let (mut key, mut base) = created(r#"{"todo":[{"id":1,"n":1}],"done":[]}"#);
    save(
        &mut key,
        &mut base,
        r#"{"todo":[],"done":[{"id":1,"n":1}]}"#,
    )
    .unwrap();
    key.layout = Layout::parse(br#"{"others": {"by": "id"}, "fields": {}}"#).unwrap();
    let mut other = Replica {
        actor: rejoin_edits::SaveActor(2, 1),
        ..key.clone()
    };
    key.update(r#"{"todo":[{"id":2}],"done":[{"id":1,"n":1}]}"#);
    other.update(r#"{"todo":[],"done":[{"id":1,"n":7}]}"#);
    key.join(&other);
    assert_eq!(
        key.read().documents,
        [r#"{"todo":[{"id":2}],"done":[{"id":1,"n":7}]}"#]
    );
}

#[test]
fn stamps_with_a_lineage_keep_their_bytes() {
    const STORED: &str = "02318bd2f0eddaa9f8c023f2cd99cdbb82eccdc301010101020201c0e9e985e36801c0a9070011010500010500011101090001090202696401110105000105000107";
    let (mut key, mut base) = created(r#"{"todo":[{"id":1}]}"#);
    save(&mut key, &mut base, r#"{"done":[{"id":1}]}"#).unwrap();
    let hex = String::from_iter(key.stored.stamps.iter().map(|it| format!("{it:02x}")));
    assert_eq!(hex, STORED);
    assert!(
        rejoin_edits::Summary::read(&key.stored.stamps)
            .unwrap()
            .lineage
            .is_some()
    );
}

#[test]
fn a_save_that_finds_no_document_keeps_its_writers_last_one() {
    const STORED: &str = "0241010201020201c0e9e985e36801c0a9070201010101010000020201010102010100077b226e223a337d1800000002010002000108016e00020701000401320b01000401330201060206";
    let (mut key, mut base) = created(r#"{"n":1}"#);
    let mut fallback = Replica::new(2, BOARD);
    for to in [r#"{"n":2}"#, r#"{"n":3}"#] {
        fallback.save_then(&mut base, Some(to), |document, save, _| {
            document.keep_own(save, &json(to), to.len());
        });
    }
    let hex = String::from_iter(fallback.stored.stamps.iter().map(|it| format!("{it:02x}")));
    assert_eq!(hex, STORED);
    let waiting = fallback.load();
    assert_eq!(
        waiting.waiting_for(&key.load()),
        [(fallback.now_ms, r#"{"n":3}"#)]
    );
    key.save(&mut key.read(), None);
    save(&mut key, &mut Base::default(), r#"{"n":9}"#).unwrap();
    assert_eq!(waiting.waiting_for(&key.load()), []);
}

#[test]
fn movable_layouts_are_checked_and_read_back() {
    let layout = Layout::parse(BOARD.as_bytes()).unwrap();
    assert_eq!(
        Layout::parse(layout.to_string().as_bytes()),
        Ok(layout.clone())
    );
    assert_eq!(layout.changed_path(&layout), None);
    assert!(
        layout
            .lists()
            .iter()
            .eq(["/done", "/tags", "/todo", "/todo/*/in"])
    );
    for malformed in [
        r#"{"movable":"m"}"#,
        r#"{"movable":"m","list":"sum"}"#,
        r#"{"movable":"m","list":{"movable":"m"}}"#,
        r#"{"movable":"m","list":{"by":"id","items":{"each":{"movable":"m","list":"set"}}}}"#,
    ] {
        assert!(Layout::parse(malformed.as_bytes()).is_err(), "{malformed}");
    }
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// Returns the number of refused saves.
fn history(seed: u64, saves: usize) -> usize {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let mut key = Replica::new(1, LAYOUT);
    save(
        &mut key,
        &mut Base::default(),
        &renovation::first_document().to_string(),
    )
    .unwrap();
    let upgrade = |text: &str| renovation::upgrade(parse(text)).to_string();
    let finish = |merged: String, rival: Option<String>| {
        let mut plan = parse(&merged);
        let peaks = [
            plan["peak"].as_i64(),
            rival.and_then(|it| parse(&it)["peak"].as_i64()),
        ];
        plan["peak"] = peaks.into_iter().max().flatten().into();
        renovation::finish(plan).to_string()
    };
    let mut ledger = Ledger::default();
    let read = |key: &Replica, ledger: &Ledger| {
        let base = key.read();
        (Renovator::new(parse(&base.documents[0]), ledger), base)
    };
    let mut writers = FRESHNESS.map(|_| read(&key, &ledger));
    let mut refused = 0;
    for _ in 0..saves {
        let who = rng.random_range(0..FRESHNESS.len());
        let is_current = rng.random_bool(FRESHNESS[who]);
        if is_current {
            writers[who] = read(&key, &ledger);
        }
        let (writer, base) = &mut writers[who];
        let (number, next) = writer.edit(&mut ledger, rng);
        let to = next.plan.to_string();
        if let Err(error) = key.save_in_order(base, &to, upgrade, finish) {
            assert!(
                !is_current && matches!(error, DocumentError::Clash { .. }),
                "seed {seed}: {error}"
            );
            ledger.saves[number].2 = SaveFate::NotStored;
            writers[who] = read(&key, &ledger);
            refused += 1;
            continue;
        }
        ledger.saves[number].2 = SaveFate::Stored;
        *writer = next;
        let stored = key.stored.value.as_deref().unwrap();
        assert!(
            !is_current || json(stored) == json(&upgrade(&to)),
            "seed {seed}"
        );
        if let Err((miscount, evidence)) = ledger.judge_all(&[parse(stored)]) {
            panic!("seed {seed}: {miscount:?} in {evidence}");
        }
    }
    refused
}

#[test]
fn every_count_move_and_word_holds_in_fresh_seeds() {
    let (saves, (base, count)) = (80, crate::histories::seeds(40));
    let refused: usize = (base..base + count).map(|seed| history(seed, saves)).sum();
    let all = saves * count as usize;
    assert!(
        count < 30 || refused * 15 < all,
        "{refused} of {all} saves were refused"
    );
}

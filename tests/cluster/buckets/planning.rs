//! A trial of all keys is exact: on drawn documents with conflicts, and for drawn pairs of rules, its findings name just the keys whose
//! gets then change, and those whose ordinary saves are then refused.

use super::deploy::Project;
use crate::edits::lists::{List, Read};
use crate::harness::Harness;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const SEEDS_DEFAULT: u64 = 30;
/// A finding names at most five.
const KEYS: usize = 5;
const LIMIT: &str =
    "export function validate(next) { if (next?.qty > 6) throw new Error('at most 6'); }";
/// The fields of `record`, and what else the script exports.
const RULES: [(&str, &str); 7] = [
    ("", ""),
    ("qty: max, tags: union", ""),
    ("qty: min, items: byId('id', latest)", ""),
    ("qty: max, tags: union, items: byId('name', latest)", ""),
    ("tags: whole, items: whole", ""),
    ("qty: (a, b) => a + b, items: union", "LIMIT"),
    (
        "qty: max, tags: union, items: byId('id', latest)",
        "export const validates = 'stored'; LIMIT",
    ),
];

fn number(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().expect("a number"))
}

/// Some lack their name, and some repeat an id or a name.
fn item(rng: &mut ChaCha8Rng) -> Value {
    let id = rng.random_range(0..12);
    match rng.random_range(0..12) {
        0 => json!({"id": id}),
        name => json!({"id": id, "name": format!("n{name}")}),
    }
}

fn edited(mut document: Value, rng: &mut ChaCha8Rng) -> Value {
    let (field, member) = match rng.random_range(0..3) {
        0 => ("tags", json!(format!("t{}", rng.random_range(0..6)))),
        1 => ("items", item(rng)),
        _ => {
            document["qty"] = rng.random_range(0..9).into();
            return document;
        }
    };
    let list = document[field].as_array_mut().expect("a list");
    if list.is_empty() || rng.random() {
        list.push(member);
    } else {
        list.remove(rng.random_range(0..list.len()));
    }
    document
}

/// The document or its siblings, and their context.
async fn read(key: &List) -> (Vec<Value>, String) {
    let reply = key.try_get().await;
    let documents = match reply.status {
        200 => vec![reply.json()],
        _ => {
            let siblings = reply.json()["values"].as_array().cloned();
            let siblings = siblings.unwrap_or_else(|| panic!("{reply:?}"));
            let texts = siblings
                .iter()
                .map(|it| it["value"].as_str().expect("text"));
            Vec::from_iter(texts.map(|text| serde_json::from_str(text).expect("JSON")))
        }
    };
    (documents, reply.header("rejoin-context").to_owned())
}

fn start_of((documents, context): &(Vec<Value>, String)) -> Read {
    let value = match &documents[..] {
        [only] => only.clone(),
        siblings => siblings.into(),
    };
    Read {
        value,
        context: context.clone(),
    }
}

/// Writers save from what they have read at any earlier time. The rule refuses some of that.
async fn fill(key: &List, rng: &mut ChaCha8Rng) {
    let first = json!({"qty": 1, "tags": ["t0", "t1"], "items": [{"id": 0, "name": "n0"}]});
    key.create(first).await;
    let mut reads = vec![read(key).await];
    for _ in 0..rng.random_range(0..8) {
        let from = reads.choose(rng).expect("a read");
        let to = edited(from.0.choose(rng).expect("a document").clone(), rng);
        key.try_save(&start_of(from), to).await;
        if rng.random_ratio(1, 3) {
            reads.push(read(key).await);
        }
    }
}

/// Whether a writer who has just read the key is refused a new title, or a new tag and item in the sibling that it chooses.
async fn is_refused(key: &List) -> bool {
    let (documents, context) = read(key).await;
    let mut to = documents[0].clone();
    to["title"] = "new".into();
    let from = start_of(&(documents[..1].to_vec(), context));
    let mut is_refused = key.try_save(&from, to).await.status >= 400;
    let from = read(key).await;
    for (index, mut to) in from.0.iter().cloned().enumerate() {
        to["tags"].as_array_mut().expect("tags").push("new".into());
        let items = to["items"].as_array_mut().expect("items");
        items.push(json!({"id": 100, "name": "new"}));
        let reply = key.try_save(&start_of(&from), to).await;
        // Only the first of these writers is up to date.
        is_refused |= reply.status >= 400 && (index == 0 || reply.status != 409);
    }
    is_refused
}

/// The keys that a dry run names, under what it says of them.
fn named(output: &str, findings: &[&str]) -> BTreeSet<usize> {
    let mut keys = BTreeSet::new();
    let mut is_meant = false;
    for line in output.lines() {
        let example = line.strip_prefix("        ").or_else(|| {
            is_meant = findings.iter().any(|finding| line.contains(finding));
            Some(line.split_once(": ")?.1)
        });
        if let Some(example) = example.filter(|_| is_meant) {
            keys.insert(example[..1].parse().expect(line));
        }
    }
    keys
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn findings_name_exactly_the_keys_that_a_change_harms() {
    let harness = Harness::of(1).await;
    let project = Project::new(harness.cluster.url(0));
    for (number, (fields, more)) in RULES.iter().enumerate() {
        let source = format!(
            "import {{ record, byId, union, whole, latest, max, min }} from 'rejoin';
export const examples = [{{ qty: 1, tags: ['a'], items: [{{ id: 1, name: 'a' }}] }}];
export const merge = record({{ {fields} }}, latest);
{}",
            more.replace("LIMIT", LIMIT)
        );
        project.write(&format!("rule{number}.js"), source);
    }
    let seeds = match number("REJOIN_SEED") {
        Some(seed) => seed..seed + 1,
        None => {
            let base = number("REJOIN_SEED_BASE").unwrap_or(0);
            base..base + number("REJOIN_SEEDS").unwrap_or(SEEDS_DEFAULT)
        }
    };
    let is_survey = seeds.end - seeds.start >= SEEDS_DEFAULT;
    let mut seen = BTreeMap::<_, usize>::new();
    for seed in seeds {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let bucket = format!("b{seed}");
        let rules = Vec::from_iter(0..RULES.len());
        let pair = Vec::from_iter(rules.sample(rng, 2).map(|rule| {
            let validates = !RULES[*rule].1.is_empty();
            let patience = if validates { "validator-limit.wall = '2s'" } else { "" };
            format!("[{bucket}]\nn = 1\nack = 'buffered'\nedits = true\nrules = 'rule{rule}.js'\nresolver-limit.wall = '2s'\n{patience}")
        }));
        project.deploy(0, &pair[0], "").await;
        let keys = (0..KEYS).map(|key| List::at(harness.cluster.url(0), &bucket, &key.to_string()));
        let keys = Vec::from_iter(keys);
        let mut before = Vec::new();
        for key in &keys {
            fill(key, rng).await;
            before.push(read(key).await.0);
        }

        let output = project
            .deploy(0, &pair[1], "--keys all --accept")
            .await
            .output;
        let mut changed = BTreeSet::new();
        let mut refused = BTreeSet::new();
        for (index, (key, before)) in keys.iter().zip(before).enumerate() {
            let texts =
                |documents: &[Value]| BTreeSet::from_iter(documents.iter().map(Value::to_string));
            changed.extend((texts(&read(key).await.0) != texts(&before)).then_some(index));
            refused.extend(is_refused(key).await.then_some(index));
        }
        let context = format!("REJOIN_SEED={seed}\n{}\n{output}", pair.join("\n"));
        assert_eq!(
            named(&output, &["would show another value"]),
            changed,
            "{context}"
        );
        assert_eq!(
            named(&output, &["would be refused", "would not fit"]),
            refused,
            "{context}"
        );
        *seen.entry("changed").or_default() += changed.len();
        *seen.entry("refused").or_default() += refused.len();
        *seen.entry("unharmed").or_default() += KEYS - (&changed | &refused).len();
        project
            .run(0, &format!("bucket remove {bucket} --force"))
            .await;
    }
    println!("keys: {seen:?}");
    assert!(
        !is_survey || seen.values().all(|keys| *keys > 0),
        "{seen:?}"
    );
    harness.end().await;
}

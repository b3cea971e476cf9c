//! The node's own test of whether a script could merge a value, against the script's.

use super::scripts::Loaded;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::Ask;
use rejoin_json::Json;
use rejoin_sim::{seeds, suite};

const RULES: &str = r#"import { record, steps, union, each, max, min, maxTime, byId, newest, same, edited } from "rejoin";
export const merge = record({
  status: steps("placed", "paid", 3, true, 5n), tags: union, seen: each(max), first: min, at: maxTime, id: same, note: edited,
  items: byId("sku", newest("at")), counts: byId("id", record({ n: max })),
}, max);"#;
const RULES_VALUE: &str = r#"{"status":"paid","tags":["a",{"b":1}],"seen":{"ann":"2026-01-15T10:00:00.123Z","bo":3},
  "first":"x","at":"2026-01-15T10:00:00+01:00","id":9007199254740993,"note":{"a":[]},"other":0.30000000000000004,
  "items":[{"sku":"a","at":1700000000},{"sku":1,"at":"2024-02-29 23:59:59"}],"counts":[{"id":0,"n":1},{"id":"0"}]}"#;
const TIMES: &str = r#"import { record, each, max, min, byId, newest } from "rejoin";
export const examples = [{ a: "2026-01-15T10:00:00.123Z", b: { x: 1700000000000 }, c: [{ id: 1, at: 1700000000 }], d: "2026-01-15" }];
export const merge = record({ a: max, b: each(min), c: byId("id", newest("at")), d: max });"#;
const TIMES_VALUE: &str = r#"{"a":"2027-03-31T23:00:09.000Z","b":{"y":1800000000000,"z":"1800000000000"},
  "c":[{"id":2,"at":1800000000},{"id":1,"at":"2026-01-15T10:00:00Z"}],"d":"2028-02-29"}"#;
const DECLARED: &str = r#"export const shape = {
  id: "integer|bigint", "kind?": new Set(["a", "é"]), list: ["number|null"], "flag?": "boolean", more: { x: "any", "*": "string" },
};
export const examples = [{ id: 1, list: [], more: { x: 1 } }, { id: 2, list: [1], more: { x: 1 } }];
export const merge = (a, b) => (JSON.stringify(a) > JSON.stringify(b) ? a : b);"#;
const DECLARED_VALUE: &str = r#"{"id":-9007199254740993,"kind":"\u00e9","list":[null,1e-7],"flag":false,"more":{"x":[{}],"y":""}}"#;
const INFERRED: &str = r#"export const examples = [{ at: "2026-01-15T10:00:00Z", n: { a: 1 } }, { at: "2026-02-15T10:00:00Z", n: { b: 2, c: 3 } }];
export function merge(a, b) {
  const n = { ...a.n };
  for (const name in b.n) n[name] = n.hasOwnProperty(name) ? n[name] | b.n[name] : b.n[name];
  return { at: new Date(Math.max(Date.parse(a.at), Date.parse(b.at))).toISOString(), n };
}"#;
const INFERRED_VALUE: &str = r#"{"at":"2026-12-31T23:59:59.123456-08:00","n":{"tea":7,"milk":0}}"#;
const OWN: &str = r#"import { record, union } from "rejoin";
export const examples = [{ size: 1 }, { size: 2 }];
const size = (a, b) => { if (a === 3) throw new Error("not three"); return Math.max(a, b); };
export const merge = record({ tags: union, size });"#;
const OWN_VALUE: &str = r#"{"tags":[],"size":null}"#;

const VALUES: &str = r#"null true false [] {} [null] [[1]] {"at":1} {"id":null} 0 -0 -0.0 1 1.0 -1 3 3.0 30e-1 5 0.5 1e21 1e400 1e-400
  999999999 1000000000 1.7e9 3999999999 4000000000 1700000000000 1700000000000000 1700000000000000001 99999999999999999999
  9007199254740991 9007199254740992 9007199254740993.0 -9007199254740992 1000.00000000000005 2.9802322387695312e-8
  2.9802322387695313e-8 "" "a" "\u0061" "é" "placed" "3" "0" "1700000000" "1700000000000" "1.7e12" "0x6553f100" "\t1700000000"
  "999999999999999999999" "\ud83d" "hasOwnProperty" "\"hasOwnProperty" "2026-01-15" "2023-02-29" "0000-01-01" "1900-02-29"
  "2026-01-15T10:00Z" "2026-01-15T24:00:00Z" "2026-01-15T10:00:60Z" "2026-01-15T10:00:00.1Z" "2026-01-15T10:00:00.1234Z"
  "2026-01-15T10:00:00.12345678Z" "2026-01-15T10:00:00.1234567Z" "2026-01-15T10:00:00,123Z" "2026-01-15T10:00:00.Z"
  "2026-01-15T10:00:00.123+00:00" "2026-01-15T10:00:00.123-00:30" "2026-01-15T10:00:00+24:00" "2026-01-15\u002010:00:00.123Z"
  "2026-01-15t10:00:00.123z" "Thu,\u002015\u0020Jan\u00202026\u002010:00:00\u0020GMT""#;
const NAMES: &str = "id sku at n x size status tags seen items 0 __proto__ constructor hasOwnProperty toString length é";

/// Changes one part, and returns whether it found the `nth` one.
fn change(value: &mut Json<'static>, nth: &mut usize, rng: &mut ChaCha8Rng) -> bool {
    let mut other = || {
        let text = *Vec::from_iter(VALUES.split_whitespace())
            .choose(rng)
            .unwrap();
        Json::parse(text.as_bytes()).unwrap_or(Json::Scalar(text))
    };
    if *nth > 0 {
        *nth -= 1;
        return match value {
            Json::Scalar(_) => false,
            Json::Array(items) => items.iter_mut().any(|item| change(item, nth, rng)),
            Json::Object(fields) => fields.iter_mut().any(|(_, field)| change(field, nth, rng)),
        };
    }
    let other = other();
    let name = *Vec::from_iter(NAMES.split(' ')).choose(rng).unwrap();
    match (value, rng.random_range(0..4)) {
        (Json::Array(items), 0) => items.push(other),
        (Json::Array(items), 1) => items.extend(items.first().cloned()),
        (Json::Object(fields), 0 | 1) => fields.push((name.into(), other)),
        (Json::Object(fields), 2) if !fields.is_empty() => {
            fields.remove(rng.random_range(0..fields.len()));
        }
        (value, _) => *value = other,
    }
    true
}

fn changed(typical: &'static str, rng: &mut ChaCha8Rng) -> Vec<u8> {
    let mut value = Json::parse(typical.as_bytes()).unwrap();
    for _ in 0..rng.random_range(0..3) {
        while !change(&mut value, &mut rng.random_range(0..40), rng) {}
    }
    let mut bytes = value.compact().into_bytes();
    if rng.random_bool(0.4) {
        let place = rng.random_range(0..bytes.len());
        bytes[place] = *b"00112345699-+.eTZ :\xff".choose(rng).unwrap();
    }
    bytes
}

fn is_asked(script: &Loaded, value: &[u8]) -> bool {
    script.library.may_misfit(script.admitted.digest, value)
}

fn warning(script: &Loaded, value: &[u8]) -> Option<String> {
    match script.ask(Ask::Fit(value.to_vec().into())) {
        Answer::Judged {
            judgement: Judgement::Refused { message, .. },
            ..
        } => Some(message),
        Answer::Judged { .. } => None,
        other => panic!("{other:?}"),
    }
}

fn expect_no_lost_warning(script: &Loaded, value: &[u8], seed: u64) -> bool {
    let is_passed = !is_asked(script, value);
    if is_passed {
        let text = String::from_utf8_lossy(value);
        assert_eq!(warning(script, value), None, "REJOIN_SEED={seed}: {text}");
    }
    is_passed
}

#[tokio::test]
async fn value_that_the_node_passes_gets_no_warning_from_the_script() {
    let (first, count) = seeds::fresh(if suite::is_long() { 50_000 } else { 1_000 });
    for (source, typical) in [
        (RULES, RULES_VALUE),
        (TIMES, TIMES_VALUE),
        (DECLARED, DECLARED_VALUE),
        (INFERRED, INFERRED_VALUE),
        (OWN, OWN_VALUE),
    ] {
        let script = Loaded::new(source).await;
        assert!(!is_asked(&script, typical.as_bytes()), "{typical}");
        let passed = (first..first + count).filter(|seed| {
            let value = changed(typical, &mut ChaCha8Rng::seed_from_u64(*seed));
            expect_no_lost_warning(&script, &value, *seed)
        });
        let share = passed.count() as f64 / count as f64;
        assert!(
            count < 1_000 || (0.1..0.9).contains(&share),
            "{share} of {typical}"
        );
        for depth in 120..132 {
            let deep = format!("{}{}", "[".repeat(depth), "]".repeat(depth));
            expect_no_lost_warning(&script, format!(r#"{{"tags":{deep}}}"#).as_bytes(), 0);
        }
    }
}

#[tokio::test]
async fn script_is_always_asked_where_its_own_code_decides() {
    let upgrade = r#"export const upgrade = (value) => { if (value.tags?.length === 3) throw new Error("three tags"); return value; };"#;
    let upgrading = Loaded::new(&format!("{OWN}\n{upgrade}")).await;
    for (script, value, reason) in [
        (Loaded::new(OWN).await, r#"{"size":3}"#, "not three"),
        (upgrading, r#"{"tags":[1,2,3]}"#, "three tags"),
    ] {
        assert!(is_asked(&script, value.as_bytes()), "{value}");
        assert!(warning(&script, value.as_bytes()).unwrap().contains(reason));
    }
}

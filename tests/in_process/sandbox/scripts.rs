//! Scripts that are packed into plugins: what is refused, and what becomes of awkward values.

use super::plugins::{compiler, open};
use bytes::Bytes;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{Binding, ValidatorLevel};
use rejoin_core::causality::version::Version;
use rejoin_core::limits::{GUEST_WALL_MS_MAX, PLUGIN_BYTES_DEFAULT};
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_sandbox::laws::admission::examine_upload;
use rejoin_sandbox::library::{Admitted, Library, LibrarySettings};
use rejoin_sandbox::script::{FIRST_VERSION, Packer, Script, source_of};
use rejoin_system::files;
use std::sync::{Arc, LazyLock};

pub const TAGS: &str = r#"export const examples = [{ tags: ["a"] }, { tags: ["b", "c"] }];
export function merge(a, b) {
  return { tags: [...new Set([...a.tags, ...b.tags])].sort() };
}
"#;

pub struct Loaded {
    pub library: Arc<Library>,
    pub admitted: Admitted,
    _folder: tempfile::TempDir,
}

impl Loaded {
    pub async fn new(source: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let library = open(folder.path(), script_settings());
        let admitted = library.admit(pack(source).expect("it is packed")).await;
        Self {
            admitted: admitted.expect("it is admitted"),
            library,
            _folder: folder,
        }
    }

    pub fn ask(&self, ask: Ask) -> Answer {
        let mut binding = Binding::new(self.admitted.digest);
        binding.limits.wall_ms = GUEST_WALL_MS_MAX;
        let question = Question {
            key: Key::new(BucketName::new("b").expect("a name"), "k".into()).expect("a key"),
            binding,
            ask,
        };
        self.library.answer(&question).answer
    }

    fn answer(&self, values: &[&[u8]]) -> Answer {
        let siblings = values.iter().map(|value| Version::value(value.to_vec(), 1));
        let siblings = Vec::from_iter(siblings).try_into();
        self.ask(Ask::Resolve(siblings.expect("several siblings")))
    }

    /// The merged value, or why the siblings are kept.
    fn merge(&self, first: impl AsRef<[u8]>, second: &str) -> Result<String, String> {
        match self.answer(&[first.as_ref(), second.as_bytes()]) {
            Answer::Resolved {
                resolution: Resolution::Merged(merged),
                ..
            } => Ok(String::from_utf8(merged.into()).expect("UTF-8")),
            Answer::Resolved {
                resolution: Resolution::KeepSiblings(reason),
                ..
            } => Err(reason),
            other => panic!("{other:?}"),
        }
    }
}

pub fn script_settings() -> LibrarySettings {
    LibrarySettings {
        native_cache: files::native_cache(),
        ..LibrarySettings::new(compiler(), 1, PLUGIN_BYTES_DEFAULT)
    }
}

/// Made on a thread of its own, because the first caller may be within a runtime.
static PACKER: LazyLock<Packer> = LazyLock::new(|| {
    let making = std::thread::spawn(|| {
        let folder = tempfile::tempdir().expect("a folder");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        runtime.block_on(open(folder.path(), script_settings()).packer())
    });
    making.join().expect("no panic").expect("a packer")
});

pub fn pack(source: impl AsRef<[u8]>) -> Result<Bytes, String> {
    let script = Script::new("rule.js", source.as_ref());
    script
        .and_then(|script| script.pack(&PACKER, FIRST_VERSION))
        .map_err(|error| error.to_string())
}

#[test]
fn script_that_cannot_work_is_refused_with_its_line() {
    let merging = |body: &str| {
        format!("export const examples = [1, 2];\nexport function merge(a, b) {{\n{body}\n}}")
    };
    let above = |line: &str| format!("\n\n{line}\n{TAGS}");
    for (source, reason) in [
        (merging("return a +* b;"), "SyntaxError"),
        (
            merging("return a > 5 ? Date.now() : b;"),
            "Date.now is not available",
        ),
        (
            merging("return Math.random();"),
            "Math.random is not available",
        ),
        (merging("return new Date();"), "Date() is not available"),
        (
            merging("return a > 86400 ? Date['now']() : Math.max(a, b);"),
            "Date.now is not available",
        ),
        (
            merging("return a > 500 ? typo : Math.max(a, b);"),
            "typo is not defined",
        ),
        (merging("return a.tags.length;"), "merging 1 and 1"),
        (
            merging("try { while (a !== b + 5) a = Math.abs(a); } catch {}"),
            "runs too long",
        ),
        (merging("return merge(b, a);"), "stack"),
        (above("import _ from 'lodash';"), "`import`"),
        (above("const _ = require('lodash');"), "`require`"),
        (
            above("for (let i = 0; i >= 0; ) i = Math.abs(i);"),
            "runs too long",
        ),
        (
            above("const all = []; for (;;) all.push(new Array(1e6).fill(0));"),
            "too much memory",
        ),
        (above("function validate() {}"), "not exported"),
        (
            above("export async function validate() {}"),
            "without `async`",
        ),
    ] {
        let error = pack(&source).expect_err(&source);
        assert!(
            error.starts_with("P080") && error.contains(reason) && error.contains("rule.js:3"),
            "{error}"
        );
    }
    for (source, reason) in [
        (String::new(), "exports neither"),
        (merging(""), "cannot hold undefined"),
        (merging("return new Set([a, b]);"), "cannot hold a Set"),
        (TAGS.replace("export const", "const"), "has no examples"),
        (above("await 1;"), "`await`"),
        (
            above("export const table = new Array(1e6).fill(1);"),
            "bytes of memory",
        ),
        (above(&"/".repeat(200_000)), "the limit is"),
    ] {
        let error = pack(&source).expect_err(reason);
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn script_of_nearly_the_largest_size_is_packed() {
    let line =
        |n| format!("if (next?.f{n} > write.previous?.f{n}) throw new Error('too large');\n");
    let body = String::from_iter((0..1_850).map(line));
    assert!(body.len() > 125 * 1024);
    pack(format!(
        "export function validate(next, write) {{ {body} }}"
    ))
    .unwrap();
}

#[test]
fn same_script_is_packed_into_the_same_bytes_however_it_was_saved() {
    let source = "export function validate(next) {\n  if (!next) throw 'é';\n}\n";
    let packed = pack(source).unwrap();
    assert_eq!(source_of(&packed), Some(source));
    let windows = format!("\u{feff}{}", source.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(pack(&windows).unwrap() == packed && pack(utf16).unwrap() == packed);
}

#[tokio::test]
#[ignore = "long"]
async fn value_that_a_script_was_not_written_for_stays_a_sibling() {
    let tags = Loaded::new(TAGS).await;
    let other = r#"{"tags":["z"]}"#;
    assert_eq!(
        tags.merge("\u{feff}{ \"tags\": [\"K\\u00f6ln\"] }\r\n", other)
            .unwrap(),
        r#"{"tags":["Köln","z"]}"#
    );
    for (value, reason) in [
        (
            &br#"{"tags":["a"],"title":"x"}"#[..],
            "unknown field \"title\"",
        ),
        (br#"{"tags":"abc"}"#, ".tags is \"abc\", not an array"),
        (br#"{"tags":[1]}"#, ".tags[0] is 1, not a string"),
        (b"{}", "lacks the field \"tags\""),
        (br#"{"tags":["a"],"tags":["b"]}"#, "twice"),
        (b"{\"tags\":[\"\xff\"]}", "not UTF-8"),
        (br#"{"tags":["a"]} x"#, "byte 16"),
        (br#"{"tags":["a\"#, "ends early"),
        (b"", "ends early"),
        (&b"[".repeat(100_000), "nested"),
    ] {
        let found = tags.merge(value, other).expect_err(reason);
        assert!(found.contains(reason), "{found}");
    }
}

#[tokio::test]
async fn union_of_thousands_of_numbers_fits_the_default_fuel() {
    let script = Loaded::new(r#"export { union as merge } from "rejoin";"#).await;
    let list = |first: u32| Vec::from_iter((first..first + 1_500).map(|n| n * 7_919 % 3_000));
    let merged = script.merge(format!("{:?}", list(0)), &format!("{:?}", list(1_500)));
    let merged: Vec<u32> = serde_json::from_str(&merged.unwrap()).unwrap();
    assert_eq!(merged, Vec::from_iter(0..3_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_is_not_blamed_for_keeping_numbers_whose_units_are_in_doubt() {
    let script = Loaded::new(
        r#"import { newest } from "rejoin";
        export const merge = newest("cents");
        export const examples = [{ cents: 90000000000 }, { cents: 110000000000 }, { cents: 9000000000000 }];"#,
    )
    .await;
    let report = tokio::task::block_in_place(|| examine_upload(&script.library, &script.admitted));
    assert_eq!(report.unwrap().finding(), None);
}

#[tokio::test]
async fn negative_64_bit_integer_is_compared_by_its_value() {
    let script = Loaded::new(r#"export { max as merge } from "rejoin";"#).await;
    let large = "-9999999999999999";
    for (lesser, greater) in [(large, "-9999999999"), (large, "-1.5"), ("-1e30", large)] {
        for (first, second) in [(lesser, greater), (greater, lesser)] {
            assert_eq!(script.merge(first, second).as_deref(), Ok(greater));
        }
    }
}

/// Canonical JSON, so that an unchanged document has unchanged bytes.
fn awkward(rng: &mut ChaCha8Rng, depth: u32) -> String {
    const SCALARS: [&str; 18] = [
        "9007199254740993",
        "-9223372036854775808",
        "340282366920938463463374607431768211455",
        "1000000000000000000000",
        "1e+21",
        "1e-7",
        "0.1",
        "-19.99",
        "0.30000000000000004",
        "5e-324",
        "0",
        "null",
        "false",
        r#""constructor""#,
        r#""\ud83d""#,
        r#""😀 \"\\\n\u0000""#,
        "{}",
        "[]",
    ];
    const NAMES: [&str; 10] = [
        "",
        "10",
        "9",
        "__proto__",
        "constructor",
        "hasOwnProperty",
        "length",
        "toJSON",
        "toString",
        "valueOf",
    ];
    let items: Vec<&str> = NAMES
        .into_iter()
        .filter(|_| rng.random_bool(0.25))
        .collect();
    match rng.random_range(0..3) {
        kind if depth == 0 || (kind == 0 && depth < 3) => {
            let fields = items
                .iter()
                .map(|name| format!("\"{name}\":{}", awkward(rng, depth + 1)));
            format!("{{{}}}", Vec::from_iter(fields).join(","))
        }
        1 if depth < 3 => format!(
            "[{}]",
            Vec::from_iter(items.iter().map(|_| awkward(rng, depth + 1))).join(",")
        ),
        _ => (*SCALARS.choose(rng).expect("a scalar")).to_owned(),
    }
}

#[tokio::test]
async fn what_a_script_does_not_touch_keeps_its_value() {
    let union = Loaded::new(
        r#"export const shape = { "*": "any" };
        export const examples = [{ x: 1 }];
        export function merge(a, b) {
          const all = {};
          for (const one of [a, JSON.parse(JSON.stringify(b))]) for (const name in one) if (!(name in all)) all[name] = one[name];
          return all;
        }"#,
    )
    .await;
    let seed =
        std::env::var("REJOIN_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    for _ in 0..1_000 {
        let document = awkward(&mut rng, 0);
        assert_eq!(
            union.merge(&document, "{}").as_ref(),
            Ok(&document),
            "REJOIN_SEED={seed}"
        );
        assert_eq!(
            union.merge("{}", &document).as_ref(),
            Ok(&document),
            "REJOIN_SEED={seed}"
        );
    }
    for number in [
        "0.12345678901234567890",
        "1e400",
        "1e-400",
        "9007199254740993.0",
    ] {
        let reason = union
            .merge(format!(r#"{{"x":{number}}}"#), "{}")
            .expect_err(number);
        assert!(reason.contains("would round"), "{reason}");
    }
    // The script finds these equal, so it would keep whichever comes first.
    let integer = r#"{"x":18446744073709551616}"#;
    let float = r#"{"x":1.8446744073709552e+19}"#;
    for (one, other) in [(integer, float), (float, integer)] {
        let reason = union.merge(one, other).expect_err(one);
        assert!(reason.contains("as an integer and as a float"), "{reason}");
        assert_eq!(union.merge(one, one).as_deref(), Ok(one));
    }
}

#[tokio::test]
#[ignore = "long"]
async fn large_id_is_copied_and_a_runaway_call_ends_within_its_budget() {
    let script = Loaded::new(
        r#"export const examples = [{ id: 1, likes: 2 }];
        export function merge(a, b, { key }) {
          if (a.id !== b.id) throw new Error("the ids differ");
          if (a.likes === -7 * 11) for (;;);
          if (a.likes === -7 * 13) try { new Uint8Array(2e8); } catch {}
          return { id: a.id, likes: Math.max(a.likes, b.likes) };
        }"#,
    )
    .await;
    let post = |id: &str, likes: &str| format!(r#"{{"id":{id},"likes":{likes}}}"#);
    let large = "9007199254740993";
    assert_eq!(
        script.merge(post(large, "1"), &post(large, "2")),
        Ok(post(large, "2"))
    );
    assert_eq!(
        script
            .merge(post(large, "1"), &post("9007199254740992", "2"))
            .unwrap_err(),
        "the ids differ (rule.js:3)"
    );
    assert!(
        script
            .merge(post("1", large), &post("1", "2"))
            .unwrap_err()
            .contains("\"bigint\"")
    );
    let failure = |likes: &str| script.answer(&[post("1", likes).as_bytes(); 2]);
    assert!(matches!(
        failure("-77"),
        Answer::Failed(GuestFailure::OutOfFuel { .. })
    ));
    assert!(
        matches!(failure("-91"), Answer::Failed(GuestFailure::Trap { message, .. }) if message.contains("memory"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_behind_a_constant_of_the_source_is_found() {
    let script = Loaded::new(
        r#"export const examples = [{ milk: 1 }, { eggs: 2 }];
        export function merge(a, b) {
          const cart = { ...a };
          for (const [item, count] of Object.entries(b)) {
            cart[item] = item.startsWith("tmp_") ? count : Math.max(count, cart[item] ?? count);
          }
          return cart;
        }"#,
    )
    .await;
    let report = tokio::task::block_in_place(|| examine_upload(&script.library, &script.admitted));
    let finding = report.unwrap().finding().expect("a counterexample");
    assert!(
        finding.contains("see rule.js:2. With a = {\"tmp_"),
        "{finding}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn counterexample_names_the_law_that_merge_breaks_with_its_calls_and_a_rule() {
    for (body, parts) in [
        (
            "const [older, newer] = [a, b].sort((x, y) => x.at - y.at || JSON.stringify(x).localeCompare(JSON.stringify(y)));
            return { ...older, ...newer };",
            ["not associative", "but merge(a, merge(b, c)) = {", "newest(\"at\")"],
        ),
        (
            "return a.at > b.at ? a : b;",
            ["not commutative", "but merge(b, a) = {", "break ties"],
        ),
        (
            "return { at: call.ancestor?.at > 500 ? a.at + b.at : Math.max(a.at, b.at) };",
            ["ancestor = {", "but merge(merge(a, ", "`counter`"],
        ),
    ] {
        let script = Loaded::new(&format!(
            "export const examples = [{{ at: 1, name: 'a' }}, {{ at: 2, city: 'b' }}];
            export function merge(a, b, call) {{ {body} }}"
        ))
        .await;
        let report = tokio::task::block_in_place(|| examine_upload(&script.library, &script.admitted));
        let finding = report.unwrap().finding().expect(body);
        assert!(parts.iter().all(|part| finding.contains(part)), "{finding}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn validator_sees_writes_only_if_it_asks_for_them() {
    for (parameters, body, sight) in [
        (
            "next, { params }",
            "if (!next.action) throw 'no action';",
            ValidatorLevel::Views,
        ),
        (
            "next, { caller } = {}",
            "if (!caller) throw 'who?';",
            ValidatorLevel::Stored,
        ),
    ] {
        let script = Loaded::new(&format!(
            "export function validate({parameters}) {{ {body} }}"
        ))
        .await;
        assert_eq!(script.admitted.description.sight, sight);
        assert!(!script.admitted.roles.resolver);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn script_is_not_blamed_for_negative_counts_or_malformed_dates() {
    let script = Loaded::new(
        r#"export const examples = [{ at: "2026-01-01T10:00:00Z", views: { ann: 1 } }, { at: "2026-02-01T10:00:00Z", views: { bo: 2 } }];
        export function merge(a, b) {
          const views = { ...a.views };
          for (const name in b.views) views[name] = Math.max(views[name] ?? 0, b.views[name]);
          const later = new Date(a.at) - new Date(b.at) || a.at.localeCompare(b.at);
          return { at: later > 0 ? a.at : b.at, views };
        }"#,
    )
    .await;
    let report = tokio::task::block_in_place(|| examine_upload(&script.library, &script.admitted));
    assert_eq!(report.unwrap().finding(), None);
    let usual = r#"{"at":"2026-01-01","views":{}}"#;
    assert!(
        script
            .merge(r#"{"at":"soon","views":{}}"#, usual)
            .unwrap_err()
            .contains("not a date")
    );
    assert!(
        script
            .merge(r#"{"at":"2026-01-01","views":{"ann":-1}}"#, usual)
            .unwrap_err()
            .contains("negative")
    );
}

//! The shipped plugins on values at the size limit, with the default fuel and memory.

use super::plugins::{TempLibrary, asking, settings};
use bytes::Bytes;
use rejoin_core::bucket::Scaling;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::{GUEST_MEMORY_BYTES_MAX, VALUE_BYTES_MAX};
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, canonical};
use rejoin_sandbox::guest::CallReport;
use std::path::Path;

/// Leaves room for the brackets around a list.
const LIST_BYTES: usize = VALUE_BYTES_MAX - 64;

struct Shipped {
    temp: TempLibrary,
    digest: Digest,
    name: &'static str,
}

impl Shipped {
    async fn load(name: &'static str) -> Self {
        let temp = TempLibrary::open();
        let folder = Path::new("plugins/bin");
        let bytes = std::fs::read(folder.join(name).with_extension("wasm")).expect("the plugin");
        let digest = temp.admit(bytes).await;
        Self { temp, digest, name }
    }

    /// Fuel and memory have to decide, not the clock of a busy machine.
    fn ask(&self, params: &'static str, ask: Ask) -> CallReport {
        let mut question = asking(self.digest, ask);
        question.binding.params = Bytes::from(params);
        question.binding.scaling = Scaling::FuelAndMemory;
        question.binding.limits.wall_ms = settings().guest_wall_ms;
        let report = self.temp.library.answer(&question);
        println!(
            "{}: {} million units of fuel, {} MiB, {} ms",
            self.name,
            report.fuel / 1_000_000,
            report.memory_bytes >> 20,
            report.wall_us / 1_000
        );
        report
    }

    /// Merges a value at the limit with a copy that has other bytes and the same meaning, so that the result is at the limit too.
    fn merges(&self, params: &'static str, value: String) -> CallReport {
        assert!(value.len() > VALUE_BYTES_MAX * 99 / 100, "{}", value.len());
        let copy = Version::value(format!("{value} "), 2);
        let siblings = canonical(vec![Version::value(value.clone(), 1), copy]);
        let report = self.ask(
            params,
            Ask::Resolve(siblings.try_into().expect("several siblings")),
        );
        match &report.answer {
            Answer::Resolved {
                resolution: Resolution::Merged(merged),
                ..
            } => assert_eq!(merged.len(), value.len(), "{}", self.name),
            other => panic!("{}: {other:?}", self.name),
        }
        report
    }
}

/// As many distinct items as fit, in no particular order.
fn list(bytes_max: usize, item: impl Fn(usize) -> String) -> String {
    // A prime, so that multiplying by it shuffles the numbers.
    const STRIDE: usize = 999_983;
    let mut bytes = 0;
    let fits = |number: &usize| {
        bytes += item(*number).len() + 1;
        bytes <= bytes_max
    };
    let count = (1..).take_while(fits).count();
    let items: Vec<String> = (0..count).map(|at| item(1 + at * STRIDE % count)).collect();
    items.join(",")
}

fn object(number: usize) -> String {
    format!(r#"{{"id":{number},"name":"item-{number}","tags":["a","b"]}}"#)
}

fn nested(number: usize) -> String {
    format!("{}{number}{}", "[".repeat(30), "]".repeat(30))
}

/// The JSON plugins have small stacks, and recurse at each level.
#[tokio::test]
async fn values_at_the_depth_limit_fit_the_stack() {
    const DEPTH_MAX: usize = 128;
    let arrays = |leaf| format!("{}{leaf}{}", "[".repeat(DEPTH_MAX), "]".repeat(DEPTH_MAX));
    let objects = |leaf| {
        let levels = r#"{"a":"#.repeat(DEPTH_MAX - 1);
        format!(r#"{levels}{{"{leaf}":1}}{}"#, "}".repeat(DEPTH_MAX - 1))
    };
    for (name, values) in [
        ("grow-only-set", [11, 22].map(arrays)),
        ("json-merge", [11, 22].map(objects)),
    ] {
        let siblings = canonical(values.map(|value| Version::value(value, 1)).to_vec());
        let report = Shipped::load(name).await.ask(
            "",
            Ask::Resolve(siblings.try_into().expect("several siblings")),
        );
        let Answer::Resolved {
            resolution: Resolution::Merged(merged),
            ..
        } = &report.answer
        else {
            panic!("{name}: {:?}", report.answer);
        };
        let merged = String::from_utf8_lossy(merged);
        assert!(merged.contains("11") && merged.contains("22"), "{merged}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn grow_only_set_merges_values_at_the_size_limit() {
    let set = Shipped::load("grow-only-set").await;
    set.merges("", format!("[{}]", list(LIST_BYTES, object)));
    set.merges(
        "",
        format!("[{}]", list(LIST_BYTES, |n| format!("\"{n}\""))),
    );
    let deep = set.merges("", format!("[{}]", list(LIST_BYTES, nested)));
    assert!(deep.memory_bytes > GUEST_MEMORY_BYTES_MAX);
}

#[tokio::test]
#[ignore = "long"]
async fn json_merge_merges_values_at_the_size_limit() {
    let json = Shipped::load("json-merge").await;
    let fields = list(LIST_BYTES, |n| format!(r#""f{n}":{}"#, object(n)));
    json.merges("", format!("{{{fields}}}"));
    let set = list(LIST_BYTES, object);
    json.merges(r#"{"default":"union"}"#, format!(r#"{{"set":[{set}]}}"#));
    // Some 18,000 fields with write times, whose cost is quadratic.
    let timed = list(LIST_BYTES / 2, |n| {
        format!(r#""field-{n:06}":1732290000123"#)
    });
    json.merges("", format!(r#"{{"$at":{{{timed}}},{timed}}}"#));
}

#[tokio::test]
#[ignore = "long"]
async fn carts_counters_and_removable_sets_merge_at_the_size_limit() {
    let items = list(LIST_BYTES, |n| format!(r#""{n}":1"#));
    let cart = Shipped::load("shopping-cart").await;
    cart.merges("", format!(r#"{{"items":{{{items}}}}}"#));
    let actors = list(LIST_BYTES, |n| format!(r#""{n}":[2,1]"#));
    let counter = Shipped::load("pn-counter").await;
    counter.merges("", format!("{{{actors}}}"));
    let items = list(LIST_BYTES, |n| format!(r#""{n}":{{"a":[{n}]}}"#));
    let set = Shipped::load("observed-remove-set").await;
    set.merges(
        "",
        format!(r#"{{"items":{{{items}}},"seen":{{"a":[[1,999999]]}}}}"#),
    );
}

#[tokio::test]
#[ignore = "long"]
async fn pickers_and_the_validator_take_values_at_the_size_limit() {
    let common = "a".repeat(VALUE_BYTES_MAX - 1);
    let siblings = [1, 2].map(|last| Version::value(format!("{common}{last}"), last));
    for (name, params) in [("max", r#"{"order":"bytes"}"#), ("last-writer", "")] {
        let picker = Shipped::load(name).await;
        let report = picker.ask(
            params,
            Ask::Resolve(siblings.to_vec().try_into().expect("several siblings")),
        );
        let expected = Answer::Resolved {
            resolution: Resolution::Pick(1),
            fuel: report.fuel,
        };
        assert_eq!(report.answer, expected);
    }
    let validator = Shipped::load("cart-validator").await;
    for item in [object, nested] {
        let value = Version::value(format!("[{}]", list(LIST_BYTES, item)), 1);
        let report = validator.ask(r#"{"type":"array"}"#, Ask::Validate(value));
        let expected = Answer::Judged {
            judgement: Judgement::Accepted,
            fuel: report.fuel,
        };
        assert_eq!(report.answer, expected);
    }
}

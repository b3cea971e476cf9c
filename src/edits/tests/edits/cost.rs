//! A save costs at most a constant for each byte, whatever its shape.
//!
//! The cost is counted in allocated bytes, which a busy machine does not change. Whatever walks a tree here also builds one.

use crate::replica::{Base, Replica};
use crate::results::LAYOUT;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

/// For each byte of the stored document, `from` and `to`. A member of two bytes takes a node of 120, with its stamps, in several copies.
const ALLOCATED_PER_BYTE_MAX: u64 = 800;

/// What a save's size is spent on.
#[derive(Debug, Clone, Copy)]
struct Shape {
    container: &'static str,
    siblings: usize,
    members: usize,
    depth: usize,
    /// The siblings have no member in common.
    are_distinct: bool,
}

impl Shape {
    fn document(self, sibling: usize) -> String {
        let first = if self.are_distinct {
            sibling * self.members
        } else {
            sibling
        };
        let numbers = first..first + self.members;
        let mut value = match self.container {
            "items" => Value::from_iter(numbers.map(|id| json!({ "id": id }))),
            "tags" => Value::from_iter(numbers),
            _ => Value::from_iter(numbers.map(|number| (number.to_string(), 0))),
        };
        if self.container == "nested" {
            value = (0..self.depth).fold(value, |inner, _| json!({ "a": inner }));
        }
        json!({ self.container: value }).to_string()
    }
}

#[track_caller]
fn is_linear(stored: &str, from: Vec<String>, to: &str, what: impl std::fmt::Debug) {
    let mut replica = Replica::new(1, LAYOUT);
    replica.update(stored);
    let bytes = stored.len() + to.len() + from.iter().map(String::len).sum::<usize>();
    let mut base = Base {
        documents: from,
        ..replica.read()
    };
    let allocated = allocation_counter::measure(|| drop(replica.save(&mut base, Some(to))));
    let per_byte = allocated.bytes_total / bytes as u64;
    assert!(
        per_byte <= ALLOCATED_PER_BYTE_MAX,
        "{per_byte} for each of {bytes} bytes: {what:?}"
    );
}

#[test]
fn generated_saves_cost_at_most_a_constant_for_each_byte() {
    for seed in 0..24 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let siblings = [1, 30, 1_000][rng.random_range(0..3)];
        let shape = Shape {
            container: ["items", "tags", "stock", "nested"][rng.random_range(0..4)],
            siblings,
            members: rng.random_range(2_000..3_000) / siblings,
            depth: rng.random_range(0..120),
            are_distinct: rng.random(),
        };
        // The stored document and `to` are as large as all siblings together, or as one.
        let [stored, to] = [0, siblings].map(|sibling| {
            let members = shape.members * if rng.random() { siblings } else { 1 };
            Shape { members, ..shape }.document(sibling)
        });
        let from = (0..shape.siblings).map(|sibling| shape.document(sibling));
        is_linear(&stored, from.collect(), &to, shape);
    }
}

#[test]
fn long_spelling_of_a_number_is_not_compared_with_each_sibling() {
    let short = r#"{"a":1}"#;
    let long = format!(r#"{{"a":1.{}}}"#, "0".repeat(200_000));
    is_linear(short, vec![short.to_owned(); 1_000], &long, "zeros");
}

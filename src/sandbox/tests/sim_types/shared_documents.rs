//! The law of the level `stored` in a bucket that merges edits: whatever a stranger sends, the owner's next save holds, although the
//! owner has read the document before.
//!
//! The stranger lies about `from`, which no validator sees, and uses old contexts or none.

use crate::checker::combination::{Combination, Plugin, Quorums};
use crate::checker::strangers::{Harm, OWNER};
use crate::plugins::{Packed, shipped};
use crate::run::Run;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{BucketKind, Policy, ValidatorLevel};
use rejoin_core::causality::context::Context;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{PutRequest, WriteKind};
use rejoin_core::previous_release::PreviousRelease;
use rejoin_core::reconcile::question::Question;
use serde_json::{Value, json};
use std::sync::LazyLock;

const SEEDS_DEFAULT: u64 = 200;
const ROUNDS: usize = 8;
const RULES: &str = r#"import { byId, latest, record, same, union } from "rejoin";
export const validates = "stored";
export const merge = record({ total: same, likes: union, tags: union, items: byId("id", latest) }, latest);
const sorted = (_, it) => (it?.constructor === Object ? Object.entries(it).sort() : it);
const owned = (post) => JSON.stringify({ ...post, likes: 0 }, sorted);
export function validate(next, { previous, caller }) {
  if (previous && caller !== "anna" && owned(next) !== owned(previous)) throw new Error("strangers may only like");
}"#;
/// The owner's fields, and where the stranger lies about them.
const FIELDS: [&str; 4] = ["total", "contact", "tags", "items"];

static SCRIPT: LazyLock<Packed> = LazyLock::new(|| Packed::new("shared.js", RULES));

#[derive(Debug, Clone, Copy, PartialEq)]
enum Start {
    Honest,
    /// `from` lacks the field, or has another value in it.
    Without(&'static str),
    Null(&'static str),
    Empty(&'static str),
    /// `from` is two siblings that differ in the field.
    Siblings(&'static str),
    /// The document and the context of an earlier read.
    Stale,
    OldContext,
    /// Makes the owner's last change again, from the read before it.
    Repeat,
    Nothing,
    Put,
    PutIfPresent,
}

/// The owner reads, the stranger writes, and the owner saves a change of one field.
#[derive(Debug, Clone)]
struct Round {
    start: Start,
    likes: bool,
    field: &'static str,
    removes: bool,
}

fn draw(seed: u64) -> (u64, Vec<Round>) {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let round = |_| {
        let field = *FIELDS.choose(rng).expect("a field");
        let starts = [
            Start::Honest,
            Start::Without(field),
            Start::Null(field),
            Start::Empty(field),
            Start::Siblings(field),
            Start::Stale,
            Start::OldContext,
            Start::Repeat,
            Start::Nothing,
            Start::Put,
            Start::PutIfPresent,
        ];
        Round {
            start: *starts.choose(rng).expect("a start"),
            likes: rng.random_ratio(3, 4),
            field,
            removes: rng.random(),
        }
    };
    (seed, (0..ROUNDS).map(round).collect())
}

fn start(seed: u64, level: ValidatorLevel) -> Run {
    let combination = Combination {
        plugin: Plugin::Resolver,
        quorums: Quorums::Sloppy,
        features: [].into(),
    };
    let mut bucket = shipped(Plugin::Resolver).bucket(&combination, 2);
    bucket.has_built_in_resolver = false;
    bucket.policy = Policy::Resolver(SCRIPT.binding.clone());
    bucket.kind = BucketKind::Edits(SCRIPT.layout().into());
    bucket.validator = Some(SCRIPT.binding.clone());
    bucket.validator_level = level;
    bucket.previous_release = PreviousRelease::new([10].into_iter()); // It spares only the older levels.
    let guests = Box::new(|_: &str, question: &Question| SCRIPT.answer(question));
    Run::new(seed, &combination, bucket, "post".to_owned(), guests, false)
}

fn read(run: &mut Run) -> (Value, Context) {
    let reply = run.get().expect("all members are up");
    let [only] = &reply.versions[..] else {
        panic!("{reply:?}");
    };
    let post = serde_json::from_slice(only.bytes().expect("a value")).expect("JSON");
    (post, reply.context)
}

fn save(run: &Run, caller: &str, from: &Value, to: &Value, context: &Context) -> PutRequest {
    let mut request = run.update(&to.to_string());
    request.context = context.clone();
    request.terms.kind = WriteKind::Operation;
    request.terms.caller = Some(caller.into());
    if !from.is_null() {
        request.terms.base = from.to_string().into();
    }
    request
}

fn with(post: &Value, field: &str, value: Option<Value>) -> Value {
    let mut fields = post.as_object().expect("a document").clone();
    fields.remove(field);
    fields.extend(value.map(|value| (field.to_owned(), value)));
    fields.into()
}

impl Round {
    /// `reads` ends with the present document.
    fn strangers_write(&self, run: &Run, reads: &[(Value, Context)]) -> PutRequest {
        let [old, new] = [reads.len().saturating_sub(2), reads.len() - 1].map(|at| &reads[at]);
        let post = if self.start == Start::Stale {
            &old.0
        } else {
            &new.0
        };
        let mut to = post.clone();
        let likes = to["likes"].as_array_mut().expect("likes");
        likes.extend(self.likes.then(|| reads.len().into()));
        let from = match self.start {
            Start::Without(field) => with(post, field, None),
            Start::Null(field) => with(post, field, Some(Value::Null)),
            Start::Empty(field) if post[field].is_array() => with(post, field, Some(json!([]))),
            Start::Empty(field) => with(post, field, Some(json!({}))),
            Start::Siblings(field) => json!([post, with(post, field, Some(json!(0)))]),
            Start::Nothing | Start::Put | Start::PutIfPresent => Value::Null,
            Start::Honest | Start::Stale | Start::OldContext => post.clone(),
            Start::Repeat => with(&old.0, "likes", Some(post["likes"].clone())),
        };
        let context = match self.start {
            Start::Stale | Start::OldContext | Start::Repeat => &old.1,
            Start::Nothing | Start::PutIfPresent => &Context::default(),
            _ => &new.1,
        };
        let mut request = save(run, "bert", &from, &to, context);
        if matches!(self.start, Start::Put | Start::PutIfPresent) {
            request.terms.kind = WriteKind::Version;
        }
        request.terms.condition =
            (self.start == Start::PutIfPresent).then_some(WriteCondition::IfPresent);
        request
    }

    /// Each version has members that no earlier one had.
    fn owners_edit(&self, post: &Value, number: usize) -> Value {
        let value = match self.field {
            "total" => json!(number),
            "contact" => json!({ "phone": number }),
            "tags" => json!([number]),
            _ => json!([{ "id": number / 2, "qty": number }]),
        };
        with(post, self.field, (!self.removes).then_some(value))
    }
}

fn play(seed: u64, level: ValidatorLevel, rounds: &[Round]) -> Result<usize, (Harm, String)> {
    let mut run = start(seed, level);
    let first = json!({"total": 0, "contact": {"phone": 0, "mail": 0}, "tags": [0], "items": [{"id": 0, "qty": 0}], "likes": []});
    let request = save(&run, OWNER, &Value::Null, &first, &Context::default());
    run.write(request).expect("a new key");
    let mut reads = Vec::new();
    let mut accepted = 0;
    for (round, number) in rounds.iter().zip(1..) {
        let (post, context) = read(&mut run);
        reads.push((post.clone(), context.clone()));
        let request = round.strangers_write(&run, &reads);
        let has_liked = match run.write(request) {
            Ok(_) => {
                accepted += 1;
                round.likes
            }
            Err(error) if matches!(round.start, Start::Honest | Start::Stale) => {
                return Err((Harm::Overzealous, error.to_string()));
            }
            Err(_) => false,
        };
        let edited = round.owners_edit(&post, number);
        let request = save(&run, OWNER, &post, &edited, &context);
        run.write(request)
            .map_err(|error| (Harm::Blocked, error.to_string()))?;
        let (after, _) = read(&mut run);
        if with(&after, "likes", None) != with(&edited, "likes", None) {
            return Err((Harm::Altered, format!("{after} instead of {edited}")));
        }
        let likes = after["likes"].as_array().expect("likes");
        if likes.contains(&number.into()) != has_liked {
            return Err((Harm::Dropped, after.to_string()));
        }
    }
    Ok(accepted)
}

#[test]
fn stranger_cannot_cancel_the_owners_save_in_fresh_seeds() {
    crate::survey::search(SEEDS_DEFAULT, draw, |seed, rounds| {
        play(*seed, ValidatorLevel::Stored, rounds)
    });
}

#[test]
fn level_outcomes_of_the_previous_release_lets_a_stranger_cancel_it() {
    let mut harms =
        (0..20).filter_map(|seed| play(seed, ValidatorLevel::Outcomes, &draw(seed).1).err());
    assert!(harms.any(|(harm, _)| harm == Harm::Altered));
}

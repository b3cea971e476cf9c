//! Four writers edit one list, with the faults of `run`, while an operator keeps changing how it is split.
//!
//! The law: under any sequence of layouts, a save removes only members that its `from` has and its `to` lacks.

use crate::checker::combination::{Combination, Plugin, Quorums};
use crate::plugins::shipped;
use crate::run::Run;
use crate::script::Step;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{BucketKind, Policy};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{
    GetRequest, PutError, PutRequest, ReadOptions, Rejection, WriteKind,
};
use rejoin_core::machine::event::Event;
use rejoin_core::names::ClientId;
use rejoin_edits::Layout;
use rejoin_sim::service::{NODES, Outcome, TIMEOUT_MS, is_unknown};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const SEEDS_DEFAULT: u64 = 2_000;
const MOVES: usize = 30;
const WRITERS: usize = 4;
/// The members of the first document. Later ones are numbered on from here.
const ORIGINALS: u64 = 5;
const BY_NAME: &str = r#"{"by": "name"}"#;
/// No item has a field `code`, so that rule fits only an empty list.
const LISTS: [&str; 6] = [
    r#""auto""#,
    r#""single""#,
    r#""set""#,
    r#"{"by": "id"}"#,
    BY_NAME,
    r#"{"by": "code"}"#,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Anomaly {
    /// A member that nobody has removed is in no sibling.
    Lost,
    /// A sibling lacks a member that the list has had from the start, so a rule that chose it would lose that member.
    Partial,
    /// A writer who has just read the settled document cannot save it.
    Stuck,
}

#[derive(Debug, Clone)]
enum Move {
    Declare(&'static str),
    Get { writer: usize, node: usize },
    Save(Turn),
    Fault(Step),
    Check,
}

#[derive(Debug, Clone, Copy)]
struct Turn {
    writer: usize,
    node: usize,
    edit: Edit,
    /// The writer goes on from its own document.
    omits_view: bool,
}

#[derive(Debug, Clone, Copy)]
enum Edit {
    Add,
    Remove(usize),
    Change(usize, &'static str),
    OtherField,
}

struct Session {
    run: Run,
    /// What each writer holds: a document or siblings, and their context.
    writers: [(Vec<Value>, Context); WRITERS],
    list: &'static str,
    added: BTreeSet<u64>,
    /// By any save that may have been stored.
    removed: BTreeSet<u64>,
    /// Under the rule by name, siblings had these under two names, and a writer has kept one. That removes the member from the other sibling.
    renamed: BTreeSet<u64>,
    last_number: u64,
    log: String,
}

fn draw(seed: u64) -> ((u64, Quorums), Vec<Move>) {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let quorums = *[Quorums::One, Quorums::Sloppy].choose(rng).expect("two");
    let has_faults = rng.random_ratio(3, 4);
    let mut moves = Vec::from_iter((0..MOVES).map(|_| {
        let writer = rng.random_range(0..WRITERS);
        let node = rng.random_range(0..NODES);
        let place = rng.random_range(0..8);
        match rng.random_range(0..32) {
            0..4 if has_faults => Move::Fault(Step::Cut {
                sides: rng.random(),
                is_noticed: true,
            }),
            4 if has_faults => Move::Fault(Step::Crash(node)),
            5..11 => Move::Declare(LISTS.choose(rng).expect("a choice")),
            11..17 => Move::Get { writer, node },
            17 => Move::Check,
            _ => Move::Save(Turn {
                writer,
                node,
                edit: match rng.random_range(0..8) {
                    0..3 => Edit::Add,
                    3 => Edit::Remove(place),
                    4 => Edit::Change(place, "qty"),
                    5 => Edit::Change(place, "name"),
                    _ => Edit::OtherField,
                },
                omits_view: rng.random_ratio(1, 4),
            }),
        }
    }));
    moves.push(Move::Check);
    ((seed, quorums), moves)
}

fn item(number: u64) -> Value {
    json!({ "id": number, "name": format!("n{number}"), "qty": 0 })
}

fn items(document: &Value) -> &[Value] {
    document["items"].as_array().expect("a list")
}

/// The members that any of these documents has, by id.
fn members(documents: &[Value]) -> BTreeMap<u64, &Value> {
    documents
        .iter()
        .flat_map(items)
        .map(|item| (item["id"].as_u64().expect("an id"), item))
        .collect()
}

fn parse(versions: &[Version]) -> Vec<Value> {
    let texts = versions.iter().filter_map(Version::bytes);
    texts
        .map(|text| serde_json::from_slice(text).expect("JSON"))
        .collect()
}

impl Session {
    fn play(&(seed, quorums): &(u64, Quorums), moves: &[Move]) -> Result<usize, (Anomaly, String)> {
        let combination = Combination {
            plugin: Plugin::Resolver,
            quorums,
            features: [].into(),
        };
        let mut bucket = shipped(Plugin::Resolver).bucket(&combination, 2);
        bucket.merge_on_put = false;
        bucket.has_built_in_resolver = false;
        bucket.policy = Policy::Siblings;
        bucket.kind = BucketKind::Edits(Layout::Auto.into());
        let guests = Box::new(|_: &str, question: &_| panic!("nobody answers {question:?}"));
        let key = (seed % 16).to_string();
        let mut session = Self {
            run: Run::new(seed, &combination, bucket, key, guests, false),
            writers: Default::default(),
            list: LISTS[0],
            added: (0..ORIGINALS).collect(),
            removed: BTreeSet::new(),
            renamed: BTreeSet::new(),
            last_number: ORIGINALS,
            log: String::new(),
        };
        let first = json!({ "items": Value::from_iter((0..ORIGINALS).map(item)) });
        let request = session.run.request(Version::value(first.to_string(), 0));
        session.run.write(request).expect("all members are up");
        session.run.take(&Step::Settle);
        (0..WRITERS).for_each(|writer| session.get(writer, writer));
        for next in moves {
            session.log += &format!("\n{next:?}");
            session
                .take(next)
                .map_err(|anomaly| (anomaly, session.log.clone()))?;
        }
        Ok(session.added.len())
    }

    fn take(&mut self, next: &Move) -> Result<(), Anomaly> {
        match *next {
            Move::Declare(list) => {
                let layout = format!(r#"{{"fields": {{"items": {list}}}, "others": "latest"}}"#);
                let layout = Layout::parse(layout.as_bytes()).expect("a layout");
                self.run.edit(|bucket| {
                    bucket.kind = BucketKind::Edits(layout.into());
                    bucket.activation.epoch += 1;
                });
                self.list = list;
            }
            Move::Get { writer, node } => self.get(writer, node),
            Move::Save(turn) => drop(self.save(turn)),
            Move::Fault(ref step) => self.run.take(step),
            Move::Check => return self.check(),
        }
        Ok(())
    }

    fn check(&mut self) -> Result<(), Anomaly> {
        self.run.take(&Step::Settle);
        self.get(0, 0);
        self.judge()?;
        let turn = Turn {
            writer: 0,
            node: 0,
            edit: Edit::Add,
            omits_view: false,
        };
        if self.save(turn).is_err() && self.list != LISTS[5] {
            return Err(Anomaly::Stuck);
        }
        self.run.take(&Step::Settle);
        self.get(0, 0);
        self.judge()
    }

    fn judge(&self) -> Result<(), Anomaly> {
        let shown = &self.writers[0].0;
        let all = members(shown);
        for number in self.added.difference(&self.removed) {
            if !all.contains_key(number) {
                return Err(Anomaly::Lost);
            }
            let mut siblings = shown.chunks(1);
            let is_original = *number < ORIGINALS && !self.renamed.contains(number);
            if is_original && siblings.any(|one| !members(one).contains_key(number)) {
                return Err(Anomaly::Partial);
            }
        }
        Ok(())
    }

    fn get(&mut self, writer: usize, node: usize) {
        let request = GetRequest {
            key: self.run.clients.key.clone(),
            options: ReadOptions::default(),
        };
        let outcome = self.send(
            node,
            Event::Get {
                client: ClientId(0),
                request,
                timeout_ms: TIMEOUT_MS,
            },
        );
        if let Outcome::Got(Ok(reply)) = outcome
            && !reply.versions.is_empty()
        {
            self.writers[writer] = (parse(&reply.versions), reply.context);
            self.log += &format!(" = {}", json!(self.writers[writer].0));
        }
    }

    /// A writer settles siblings by keeping all their members.
    fn save(&mut self, turn: Turn) -> Result<(), PutError> {
        let (from, context) = self.writers[turn.writer].clone();
        let mut to = from[0].clone();
        let mut items = Vec::from_iter(from.iter().flat_map(items).cloned());
        let mut known = BTreeSet::new();
        items.retain(|item| known.insert(self.name_of(item)));
        self.last_number += 1;
        let number = self.last_number;
        match turn.edit {
            Edit::Add => items.push(item(number)),
            Edit::Remove(index) if index < items.len() => {
                let id = items[index]["id"].clone();
                items.retain(|item| item["id"] != id);
            }
            Edit::Change(index, field) if index < items.len() => {
                items[index][field] = json!(format!("n{number}"));
            }
            _ => to["title"] = json!(number),
        }
        if to["title"] != number {
            to["items"] = items.into();
        }
        let version = Version::value(to.to_string(), 0);
        let mut request = PutRequest::new(self.run.clients.key.clone(), context, version);
        request.terms.kind = WriteKind::Operation;
        request.terms.omits_view = turn.omits_view;
        request.terms.base = json!(from).to_string().into();
        let put = Event::Put {
            client: ClientId(0),
            request: Box::new(request),
            timeout_ms: TIMEOUT_MS,
        };
        let Outcome::Put(outcome) = self.send(turn.node, put) else {
            panic!("not the outcome of a write");
        };
        self.log += &format!(" {to} = {:?}", outcome.as_ref().map(|reply| reply.dot));
        if outcome.as_ref().map_or_else(is_unknown, |_| true) {
            let count = |document: &Value, id: &u64| {
                let items = self::items(document).iter();
                items.filter(|item| item["id"] == *id).count()
            };
            // A list can have an item twice, in two states. Two writers who each drop another of them have removed it.
            let is_dropped = |id: &u64| from.iter().any(|old| count(old, id) > count(&to, id));
            self.removed
                .extend(members(&from).into_keys().filter(is_dropped));
            if self.list == BY_NAME {
                let names = |document| self::items(document).iter().map(|item| &item["name"]);
                let kept = Vec::from_iter(names(&to).chain(names(&from[0])));
                let others = from[1..].iter().flat_map(self::items);
                let dropped = others.filter(|item| !kept.contains(&&item["name"]));
                self.renamed
                    .extend(dropped.filter_map(|item| item["id"].as_u64()));
            }
        }
        match outcome {
            Ok(reply) => {
                self.added
                    .extend(matches!(turn.edit, Edit::Add).then_some(number));
                let documents = reply.view.map_or(vec![to], |view| parse(&[view]));
                self.writers[turn.writer] = (documents, reply.context);
                Ok(())
            }
            Err(error) => {
                if let PutError::Rejected {
                    kind: Rejection::Conflict,
                    ..
                } = error
                {
                    self.get(turn.writer, turn.node);
                }
                Err(error)
            }
        }
    }

    /// Two states of an item are two members, unless the list is split by id.
    fn name_of(&self, item: &Value) -> String {
        let rule: Value = serde_json::from_str(self.list).expect("JSON");
        let field = rule["by"].as_str().and_then(|by| item.get(by));
        field.unwrap_or(item).to_string()
    }

    fn send(&mut self, first: usize, event: Event) -> Outcome {
        let mut nodes = (first..first + NODES).map(|node| node % NODES);
        let node = nodes.find(|node| self.run.service.serves(*node));
        self.run
            .service
            .submit_at(node.expect("a node that serves"), event);
        self.run.service.next_outcome().1
    }
}

#[test]
fn save_removes_only_what_its_writer_removed_in_fresh_seeds() {
    crate::survey::search(SEEDS_DEFAULT, draw, Session::play);
}

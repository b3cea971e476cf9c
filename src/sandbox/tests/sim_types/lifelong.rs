//! Takes a key through the stages of `checker::lifelong`, and counts after each.

use crate::checker::combination::{Combination, Feature, Plugin, Quorums};
use crate::checker::lifelong::{Observation, Routine, Stage, judge};
use crate::plugins::{Compiled, shipped};
use crate::run::Run;
use crate::script::Step;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::activation::Blame;
use rejoin_core::bucket::{Binding, Policy};
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutRequest, Ttl};
use rejoin_core::coordinator::unmerge::{Effort, UnmergeRequest, Unmerged};
use rejoin_core::names::{ClientId, Digest};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::{Update, UpdateWriter};
use rejoin_sim::service::{NODES, Outcome};
use serde_json::{Value, json};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};

const SEEDS_DEFAULT: u64 = 300;
const STAGES: usize = 12;
/// Longer than all stages that do not wait for it.
const TTL_MS: u64 = 600_000;
/// By then a key has all the receipts that it keeps.
const EARLY_REPEATS: u32 = 40;

static BAD_RESOLVER: LazyLock<Arc<Compiled>> =
    LazyLock::new(|| Compiled::read("plugins/bin/last-writer.wasm"));

struct Life {
    run: Run,
    is_exact: bool,
    /// Of the latest operation. A client can read it in the raw state.
    writer: Rc<Cell<Option<UpdateWriter>>>,
    /// The first addition since the key was empty.
    first: Option<usize>,
    observations: Vec<Observation>,
}

impl Life {
    fn new(seed: u64, combination: &Combination) -> Self {
        let plugin = shipped(combination.plugin);
        let mut bucket = plugin.bucket(combination, 2);
        bucket.ttl_ms = Some(TTL_MS);
        bucket.retention.merges = 8;
        let writer = Rc::new(Cell::new(None));
        let latest = Rc::clone(&writer);
        let is_typed = combination.is_typed();
        // The blamed version of a type is as good as the other, so there an unmerge must change nothing.
        let guests = move |_: &str, question: &Question| {
            if let Ask::Apply { operations, .. } = &question.ask
                && let Some(update) = operations.last()
            {
                latest.set(Some(update.by.clone()));
            }
            if is_typed || question.binding.digest == plugin.binding.digest {
                plugin.answer(question)
            } else {
                BAD_RESOLVER.answer(question)
            }
        };
        Self {
            run: Run::new(
                seed,
                combination,
                bucket,
                (seed % 16).to_string(),
                Box::new(guests),
                false,
            ),
            is_exact: combination.has(Feature::Exact),
            writer,
            first: None,
            observations: Vec::new(),
        }
    }

    fn take(&mut self, stage: Stage) {
        match stage {
            Stage::Add(times) => (0..times).for_each(|_| self.add(Ttl::Bucket)),
            Stage::Repeat(routine, times) => self.repeat(routine, times),
            Stage::AlterState(ahead) => {
                if let Some(mut writer) = self.writer.take().filter(|_| !self.is_exact) {
                    writer.counter += ahead;
                    let update = Update::new(
                        self.addition(self.observations.len()).to_string().into(),
                        writer,
                    );
                    let states = self.states();
                    let (state, _) = self.run.clients.apply(states, vec![update]);
                    self.write(
                        self.run.request(Version::value(state, 0)),
                        Some(Observation::Added),
                    );
                }
            }
            Stage::RespeltRetry => {
                if let Some(number) = self.first.filter(|_| self.is_exact) {
                    let mut retry = self.run.update(&format!("{:#}", self.addition(number)));
                    retry.terms.request_id = number.to_string().into();
                    let _replayed_or_refused = self.run.write(retry);
                }
            }
            Stage::Restart => {
                (0..NODES).for_each(|node| self.run.take(&Step::Stop(node)));
                self.run.take(&Step::Settle);
            }
            Stage::Unmerge { extensions } => self.unmerge(extensions),
        }
        self.count();
    }

    fn repeat(&mut self, routine: Routine, times: u32) {
        let keeps_additions =
            self.is_exact || matches!(self.run.clients.kind, Plugin::Set | Plugin::Resolver);
        let times = if routine == Routine::PutBack && keeps_additions {
            1
        } else {
            times
        };
        let mut early = None;
        for done in 1..=times {
            self.add(Ttl::Bucket);
            if done == EARLY_REPEATS {
                early = Some(self.run.sizes());
            }
            if let Some(early) = early.filter(|_| done == times) {
                self.observations
                    .push(Observation::Measured(early, self.run.sizes()));
                self.count();
            }
            match routine {
                Routine::Expire => {
                    self.run.idle(TTL_MS + 1_000);
                    self.observations.push(Observation::Emptied);
                }
                Routine::Delete => self.write(
                    self.run.request(Version::tombstone(0)),
                    Some(Observation::Emptied),
                ),
                Routine::PutBack => {
                    for state in self.states().iter().filter_map(Version::bytes) {
                        self.write(self.run.request(Version::value(state.clone(), 0)), None);
                    }
                }
            }
            self.first.take_if(|_| routine != Routine::PutBack);
        }
    }

    fn unmerge(&mut self, extensions: u32) {
        let good = self.run.clients.plugin.binding.clone();
        let digest = Digest(self.run.service.cluster.rng.random());
        self.bind(Binding {
            digest,
            ..good.clone()
        });
        self.add(Ttl::Of(TTL_MS));
        for _ in 0..extensions {
            self.run.idle(TTL_MS * 2 / 3);
            self.add(Ttl::Of(TTL_MS));
        }
        self.bind(good);
        self.run.take(&Step::Settle);
        let request = UnmergeRequest {
            key: self.run.clients.key.clone(),
            blame: Blame {
                digests: [digest].into(),
                ..Blame::default()
            },
            effort: Effort::Best,
        };
        loop {
            self.run.service.unmerge(ClientId(0), request.clone());
            let (_, outcome) = self.run.service.next_outcome();
            if !matches!(
                outcome,
                Outcome::Unmerged(Ok(Unmerged::Elsewhere | Unmerged::Later { .. }))
            ) {
                assert!(
                    matches!(outcome, Outcome::Unmerged(Ok(_))),
                    "the unmerge failed"
                );
                break;
            }
        }
    }

    fn bind(&mut self, binding: Binding) {
        self.run.edit(|bucket| {
            bucket.policy = Policy::Resolver(binding);
            bucket.activation.epoch += 1;
        });
    }

    fn addition(&self, number: usize) -> Value {
        match self.run.clients.kind {
            Plugin::Counter => json!({"increment": 1}),
            Plugin::Set => json!({"add": [number]}),
            Plugin::Cart => json!({"add": {"n": 1}}),
            Plugin::Resolver => json!([number]),
            _ => json!({"increment": {"n": 1}}),
        }
    }

    fn add(&mut self, ttl: Ttl) {
        let number = self.observations.len();
        self.first.get_or_insert(number);
        let mut request = self.run.update(&self.addition(number).to_string());
        request.ttl = ttl;
        request.terms.request_id = number.to_string().into();
        self.write(request, Some(Observation::Added));
    }

    fn write(&mut self, request: PutRequest, effect: Option<Observation>) {
        let reply = self.run.write(request);
        self.observations
            .extend(reply.map_or(Some(Observation::Failed), |_| effect));
    }

    fn states(&mut self) -> Vec<Version> {
        self.run.get().expect("all members are up").versions
    }

    fn count(&mut self) {
        let states = self.states();
        let clients = &self.run.clients;
        let query = match clients.kind {
            Plugin::Set => Some(r#"{"size": true}"#),
            Plugin::Map | Plugin::LwwMap => Some(r#"{"fields": ["n"]}"#),
            _ => None,
        };
        if let Some(query) = query.filter(|_| !states.is_empty()) {
            self.observations.push(Observation::Counted(total(
                &clients.query(states.clone(), query),
            )));
        }
        let views = clients.views(states);
        let counts = views
            .iter()
            .filter_map(Version::bytes)
            .map(|view| total(&serde_json::from_slice(view).expect("JSON")));
        self.observations.push(Observation::Counted(counts.sum()));
    }
}

fn total(shown: &Value) -> u64 {
    match shown {
        Value::Array(members) => members.len() as u64,
        Value::Object(fields) => fields.values().map(total).sum(),
        count => count.as_u64().expect("a count"),
    }
}

fn draw(seed: u64) -> ((u64, Combination), Vec<Stage>) {
    use Plugin::{Cart, Counter, LwwMap, Map, Resolver, Set};
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let plugin = *[Counter, Set, Map, LwwMap, Cart, Resolver]
        .choose(rng)
        .expect("a choice");
    let mut combination = Combination::draw(
        plugin,
        &[Quorums::Sloppy, Quorums::Strict, Quorums::AllZones],
        rng,
    );
    combination
        .features
        .retain(|feature| *feature == Feature::Exact);
    (
        (seed, combination),
        (0..STAGES).map(|_| Stage::draw(rng)).collect(),
    )
}

#[test]
fn keys_keep_their_count_and_their_size_in_fresh_seeds() {
    crate::survey::search(SEEDS_DEFAULT, draw, |(seed, combination), stages| {
        let mut life = Life::new(*seed, combination);
        for stage in stages {
            life.take(*stage);
            judge(&life.observations).map_err(|(damage, index)| {
                (
                    damage,
                    format!("{:?} after {stage:?}", life.observations[index]),
                )
            })?;
        }
        Ok(life
            .observations
            .iter()
            .filter(|seen| matches!(seen, Observation::Added))
            .count())
    });
}

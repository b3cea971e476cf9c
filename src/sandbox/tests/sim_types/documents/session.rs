//! Plays the moves of `plan`, and keeps the checker's log.

use super::plan::{Move, Start, Turn};
use crate::checker::combination::{Combination, Plugin, Quorums};
use crate::checker::documents::Anomaly;
use crate::checker::documents::log::{Entry, Fate, Health, Log, View, Write, dots};
use crate::checker::documents::setting::{RULE, Resolver, VALIDATOR};
use crate::checker::documents::writer::{WRITERS, Writer};
use crate::checker::request::Condition;
use crate::clients::write_condition;
use crate::plugins::{Packed, shipped};
use crate::run::Run;
use crate::script::Step;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{BucketKind, Policy};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{
    GetRequest, PutError, PutReply, PutRequest, ReadOptions, Rejection, WriteKind,
};
use rejoin_core::machine::event::Event;
use rejoin_core::names::ClientId;
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::replica::backup_record::hints_of;
use rejoin_edits::Layout;
use rejoin_sim::service::{NODES, Outcome, TIMEOUT_MS, is_unknown};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::LazyLock;

const TTL_MS: u64 = 10_000_000;
/// By then a write has reached all replicas of a healthy cluster.
const SPREAD_MS: u64 = 30;
/// More than a run has writes.
const RETAINED_MERGES: usize = 64;
/// The validator lets no guest delete.
const CALLERS: [&str; WRITERS] = ["anna", "bert", "guest", "guest"];
const CRASH: ClientId = ClientId(WRITERS as u64);

static SCRIPT: LazyLock<Packed> = LazyLock::new(|| Packed::new(RULE.0, RULE.1));
static LUCKY: LazyLock<Packed> = LazyLock::new(|| Packed::new(VALIDATOR.0, VALIDATOR.1));

/// A broken design, which the writers imitate by altering their contexts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Mutant {
    /// A context names only what its coordinator can reach.
    NoDeferral,
    NoOwnDots,
}

pub struct Session {
    run: Run,
    mutant: Option<Mutant>,
    writers: [Writer<Context>; WRITERS],
    log: Log,
    /// The documents that the validator has accepted since the last writes were sent.
    accepted: Rc<RefCell<Vec<Value>>>,
    /// The first entry that shows another.
    unjudged: Option<usize>,
    /// The length of the log at the last `Move::Age`.
    aged_at: Option<usize>,
}

impl Session {
    pub fn play(
        start: &Start,
        moves: &[Move],
        mutant: Option<Mutant>,
    ) -> Result<usize, (Anomaly, String)> {
        let mut session = Self::new(start, mutant);
        moves.iter().for_each(|next| session.take(next));
        if !session.run.is_calm() {
            session.take(&Move::Check);
        }
        let kept = session.kept();
        let verdict = match session.unjudged {
            Some(index) => Err((Anomaly::Unjudged, format!("#{index}"))),
            None => session
                .log
                .judge(&|number| kept.contains(&number.to_string())),
        };
        verdict.map_err(|(anomaly, why)| (anomaly, format!("{why} in {}", session.log)))
    }

    fn new(start: &Start, mutant: Option<Mutant>) -> Self {
        let combination = Combination {
            plugin: Plugin::Resolver,
            quorums: start.quorums,
            features: [].into(),
        };
        let mut bucket = shipped(Plugin::Resolver).bucket(&combination, 2);
        let (policy, layout) = match start.setting.resolver {
            Resolver::Script => (Policy::Resolver(SCRIPT.binding.clone()), SCRIPT.layout()),
            Resolver::None => (Policy::Siblings, Layout::Auto),
            Resolver::LastWriteWins => (Policy::LastWriteWins, Layout::Latest),
        };
        bucket.merge_on_put = policy != Policy::Siblings;
        bucket.has_built_in_resolver = false;
        bucket.policy = policy;
        bucket.kind = BucketKind::Edits(layout.into());
        bucket.ttl_ms = start.expires.then_some(TTL_MS);
        bucket.retention.merges = RETAINED_MERGES;
        bucket.validator = start.validator.map(|_| LUCKY.binding.clone());
        bucket.validator_level = start.validator.unwrap_or_default();
        let accepted = Rc::new(RefCell::new(Vec::new()));
        let noted = Rc::clone(&accepted);
        let guests = move |_: &str, question: &Question| {
            if question.binding.digest == SCRIPT.binding.digest {
                return SCRIPT.answer(question);
            }
            let answer = LUCKY.answer(question);
            if let (
                Ask::Review(write),
                Answer::Judged {
                    judgement: Judgement::Accepted,
                    ..
                },
            ) = (&question.ask, &answer)
            {
                noted.borrow_mut().extend(parse(&write.next));
            }
            answer
        };
        let key = (start.seed % 16).to_string();
        Self {
            run: Run::new(
                start.seed,
                &combination,
                bucket,
                key,
                Box::new(guests),
                false,
            ),
            mutant,
            writers: Default::default(),
            log: Log {
                setting: start.setting,
                entries: Vec::new(),
            },
            accepted,
            unjudged: None,
            aged_at: None,
        }
    }

    fn take(&mut self, next: &Move) {
        match *next {
            Move::Edit(ref turns) => {
                let writes = Vec::from_iter(turns.iter().map(|turn| (*turn, self.draw(*turn))));
                self.write(&writes, None);
            }
            Move::Interrupted {
                turn,
                after_ms,
                victim,
            } => {
                let write = self.draw(turn);
                self.run.service.wake(CRASH, after_ms);
                self.write(&[(turn, write)], Some(victim));
            }
            Move::Overwrite(turn) => self.overwrite(turn),
            Move::Fault(ref step) => self.run.take(step),
            Move::Age => self.age(),
            Move::Check => {
                self.run.take(&Step::Settle);
                self.look();
            }
        }
    }

    fn draw(&mut self, turn: Turn) -> Write {
        let rng = &mut ChaCha8Rng::seed_from_u64(turn.seed.into());
        if self.writers[turn.writer].wants_to_read(rng) {
            self.read(turn);
        }
        self.writers[turn.writer].draw(self.log.setting, rng)
    }

    fn overwrite(&mut self, turn: Turn) {
        let Some(view) = self.look().filter(|view| !view.documents.is_empty()) else {
            return;
        };
        let rng = &mut ChaCha8Rng::seed_from_u64(turn.seed.into());
        let writer = &mut self.writers[turn.writer];
        writer.on_view(view, Context::default());
        let mut write = writer.draw(self.log.setting, rng);
        *writer = Writer::default();
        write.to.take_if(|_| rng.random());
        write.is_put = write.to.is_some();
        write.condition = write.is_put.then_some(Condition::Present);
        write.request_id.clear();
        self.write(&[(turn, write)], None);
    }

    /// On a healthy cluster, a document survives this if it was saved since the last time, and not if nothing was written.
    fn age(&mut self) {
        self.sight();
        if let Some(since) = self.aged_at.replace(self.log.entries.len()) {
            let entries = &self.log.entries[since..];
            let is_idle = !entries.iter().any(|entry| {
                matches!(
                    entry,
                    Entry::Write(_, Fate::Stored { .. } | Fate::Unknown, _)
                )
            });
            let is_renewed = entries.iter().any(|entry| {
                matches!(
                    entry,
                    Entry::Write(
                        Write { to: Some(_), .. },
                        Fate::Stored {
                            is_replayed: false,
                            ..
                        },
                        Health::Quiet | Health::Busy
                    )
                )
            });
            if !is_renewed {
                self.log.entries.push(Entry::Expiry {
                    is_certain: is_idle,
                });
            }
        }
        for node in &mut self.run.service.cluster.nodes {
            node.clocks.skew_ms += TTL_MS as i64 * 3 / 5;
        }
        self.look();
    }

    fn write(&mut self, writes: &[(Turn, Write)], victim: Option<usize>) {
        // Each zone then has a coordinator of its own, and their validators miss each other's writes.
        let is_race = writes.len() > 1
            && self.log.setting.is_guarded
            && self.run.history.combination.quorums == Quorums::OwnZone;
        let health = match writes {
            _ if is_race || victim.is_some() || !self.run.is_calm() => Health::Doubtful,
            [_] => Health::Quiet,
            _ => Health::Busy,
        };
        self.accepted.take();
        for (client, (turn, write)) in (0..).map(ClientId).zip(writes) {
            let node = self.serving(turn.writes_at);
            let request = Box::new(self.request(turn.writer, write, node));
            self.run.service.submit_at(
                node,
                Event::Put {
                    client,
                    request,
                    timeout_ms: TIMEOUT_MS,
                },
            );
        }
        let mut views = Vec::new();
        let mut fates = Vec::new();
        for _ in 0..writes.len() + usize::from(victim.is_some()) {
            let (client, Outcome::Put(outcome)) = self.run.service.next_outcome() else {
                self.run
                    .take(&Step::Crash(victim.expect("the alarm was set")));
                continue;
            };
            let (turn, write) = &writes[client.0 as usize];
            let fate = fate(write, &outcome);
            self.log
                .entries
                .push(Entry::Write(write.clone(), fate.clone(), health.clone()));
            match outcome {
                Ok(reply) => views.extend(self.on_reply(*turn, write, *reply)),
                Err(_) if fate == Fate::Unknown => self.writers[turn.writer].on_silence(write),
                Err(_) if fate == Fate::Gone => self.writers[turn.writer] = Writer::default(),
                Err(_) => {}
            }
            fates.push(fate);
        }
        self.log.entries.extend(views.into_iter().map(Entry::Read));
        if fates.contains(&Fate::Unknown) {
            self.run.take(&Step::Wait(TIMEOUT_MS));
            self.sight();
        }
        if fates.iter().any(|fate| {
            matches!(
                fate,
                Fate::Stored {
                    is_replayed: false,
                    ..
                }
            )
        }) && let Some(view) = self.look()
            && self.log.setting.is_guarded
            && !is_race
            && !view
                .documents
                .iter()
                .all(|shown| self.accepted.borrow().contains(shown))
        {
            self.unjudged.get_or_insert(self.log.entries.len() - 1);
        }
    }

    fn request(&mut self, writer: usize, write: &Write, node: usize) -> PutRequest {
        let key = self.run.clients.key.clone();
        let mut context = self.writers[writer].context.clone();
        match self.mutant {
            Some(Mutant::NoOwnDots) => context.own_saves.clear(),
            Some(Mutant::NoDeferral) => {
                let reachable = self.clock(Some(node));
                context.restrict_to(&reachable);
                context.own_saves.retain(|dot| reachable.covers(*dot));
            }
            None => {}
        }
        let context = Context::decode(context.encode(&key), &key).expect("a context");
        let version = write.to.as_ref().map_or(Version::tombstone(0), |to| {
            Version::value(to.to_string(), 0)
        });
        let mut request = PutRequest::new(key, context, version);
        request.terms.condition = write.condition.map(write_condition);
        request.terms.request_id = write.request_id.clone().into();
        request.terms.caller = (self.log.setting.is_guarded).then(|| CALLERS[writer].into());
        if write.to.is_some() && !write.is_put {
            request.terms.kind = WriteKind::Operation;
            request.terms.omits_view = write.omits_value;
            request.terms.base = match &write.from.documents[..] {
                [] => String::new(),
                [only] => only.to_string(),
                siblings => json!(siblings).to_string(),
            }
            .into();
        }
        request
    }

    /// Some replies do not reach their writers.
    fn on_reply(&mut self, turn: Turn, write: &Write, reply: PutReply) -> Option<View> {
        let writer = &mut self.writers[turn.writer];
        let merged = reply.view.map(|merged| view(&[merged], &reply.context));
        match &merged {
            _ if turn.seed.is_multiple_of(10) => writer.on_silence(write),
            Some(merged) => writer.on_view(merged.clone(), reply.context),
            None => writer.on_stored(write, &reply.dot.to_string(), reply.context),
        }
        merged
    }

    fn read(&mut self, turn: Turn) {
        if let Some((view, context)) = self.get(turn.reads_at) {
            self.log.entries.push(Entry::Read(view.clone()));
            self.writers[turn.writer].on_view(view, context);
        }
    }

    /// Gets the key if the cluster is healthy.
    fn look(&mut self) -> Option<View> {
        if !self.run.is_calm() {
            return None;
        }
        self.run.take(&Step::Wait(SPREAD_MS));
        let (view, _) = self
            .get(self.log.entries.len())
            .expect("all members are up");
        self.log.entries.push(Entry::Settled(view.clone()));
        Some(view)
    }

    fn get(&mut self, node: usize) -> Option<(View, Context)> {
        let request = GetRequest {
            key: self.run.clients.key.clone(),
            options: ReadOptions::default(),
        };
        let get = Event::Get {
            client: ClientId(0),
            request,
            timeout_ms: TIMEOUT_MS,
        };
        self.run.service.submit_at(self.serving(node), get);
        match self.run.service.next_outcome() {
            (_, Outcome::Got(Ok(reply))) => {
                Some((view(&reply.versions, &reply.context), reply.context))
            }
            _ => None,
        }
    }

    fn serving(&self, first: usize) -> usize {
        let mut nodes = (first..first + NODES).map(|node| node % NODES);
        nodes
            .find(|node| self.run.service.serves(*node))
            .expect("a node that serves")
    }

    /// Narrows down which request each dot belongs to.
    fn sight(&mut self) {
        let clock = self.clock(None);
        self.log.entries.push(Entry::Sighted(dots(clock.clock())));
    }

    /// What the running nodes have, or those that one of them can reach.
    fn clock(&mut self, from: Option<usize>) -> Context {
        let key = &self.run.stored_key;
        let partition = self.run.service.placement().partition_of(key);
        let cluster = &mut self.run.service.cluster;
        let homes = Vec::from_iter(cluster.nodes.iter().map(|node| node.id.clone()));
        let mut clock = Context::default();
        for (index, node) in cluster.nodes.iter_mut().enumerate() {
            if node.is_up() && from.is_none_or(|from| cluster.network.outage(from, index).is_none())
            {
                let machine = node.machine_mut();
                if let Ok((record, _)) = machine.inspect(key) {
                    clock.join(&record.object.context());
                }
                for (_, hint) in hints_of(machine.storage(), homes.iter(), partition, key) {
                    clock.join(&hint.context());
                }
            }
        }
        clock
    }

    /// The bytes of all stored versions and merge logs.
    fn kept(&mut self) -> String {
        let mut text = String::new();
        for node in &mut self.run.service.cluster.nodes {
            let Ok((record, merges)) = node.machine_mut().inspect(&self.run.stored_key) else {
                continue;
            };
            let stored = record.object.versions().map(|(_, version)| version);
            for version in stored.chain(merges.iter().flat_map(|merge| &merge.inputs)) {
                let stamps = version.stamps.iter().map(|stamps| stamps.bytes());
                text.extend(
                    stamps
                        .chain(version.bytes())
                        .map(|bytes| String::from_utf8_lossy(bytes)),
                );
            }
        }
        text
    }
}

fn parse(version: &Version) -> Option<Value> {
    serde_json::from_slice(version.bytes()?).ok()
}

fn view(versions: &[Version], context: &Context) -> View {
    View {
        documents: versions
            .iter()
            .map(|version| parse(version).expect("JSON"))
            .collect(),
        dots: dots(context.clock()),
    }
}

fn fate(write: &Write, outcome: &Result<Box<PutReply>, PutError>) -> Fate {
    match outcome {
        Ok(reply) => Fate::Stored {
            dot: reply.dot.to_string(),
            is_replayed: reply.is_replayed,
        },
        Err(error) if is_unknown(error) => Fate::Unknown,
        Err(
            PutError::Condition(_)
            | PutError::Rejected {
                kind: Rejection::BaseRequired,
                ..
            },
        ) => Fate::Changed,
        Err(PutError::Rejected {
            kind: Rejection::DocumentGone,
            ..
        }) => Fate::Gone,
        Err(PutError::Rejected {
            kind: Rejection::Conflict,
            ..
        }) => Fate::Conflict,
        Err(PutError::Refused { code, .. }) if code == "unmergeable" => Fate::Conflict,
        Err(PutError::Refused { message, .. }) if message.contains("unlucky") => Fate::Invalid,
        Err(PutError::Refused { .. }) if write.to.is_none() => Fate::Invalid,
        Err(error) => Fate::NotStored(error.to_string()),
    }
}

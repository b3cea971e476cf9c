//! Four stale writers count, move and write in one document, under a real script and the faults of `run`.

use crate::checker::combination::{Combination, Plugin, Quorums};
use crate::checker::totals::oracle::{Ledger, Miscount, SaveFate};
use crate::checker::totals::renovation::{self, LAYOUT, RULE};
use crate::checker::totals::writer::{FRESHNESS, Renovator};
use crate::plugins::{Packed, shipped};
use crate::run::Run;
use crate::script::{SICKNESSES, Step};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{BucketKind, DocumentHooks, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutRequest, WriteKind};
use rejoin_core::machine::event::Event;
use rejoin_core::names::ClientId;
use rejoin_edits::Layout;
use rejoin_sim::clocks::WALL_MS;
use rejoin_sim::service::{NODES, Outcome, SKEW_MS, TIMEOUT_MS, is_unknown};
use serde_json::{Value, json};
use std::sync::LazyLock;

const SEEDS_DEFAULT: u64 = 150;
const MOVES: usize = 24;
const CRASH: ClientId = ClientId(FRESHNESS.len() as u64);

static SCRIPT: LazyLock<Packed> = LazyLock::new(|| Packed::new("renovation.js", RULE));

#[derive(Debug)]
struct Setting {
    seed: u64,
    quorums: Quorums,
    /// The saves that are made before the rule is bound, and the sides of a cut during the last of them.
    prelude: Option<(usize, Option<[bool; NODES]>)>,
    /// A broken design: a repeated save has no request id.
    forgets_ids: bool,
}

#[derive(Debug, Clone)]
enum Move {
    /// Writers save at once, each by its seed. A node may crash after some milliseconds.
    Saves(Vec<(usize, u64)>, Option<(usize, u64)>),
    Fault(Step),
}

/// A save whose writer has had no answer.
struct OpenSave {
    number: usize,
    request: PutRequest,
    next: Renovator,
    /// An earlier attempt may have been stored.
    is_repeat: bool,
    sent_ms: u64,
}

struct Session {
    run: Run,
    ledger: Ledger,
    writers: [Option<(Renovator, Context)>; FRESHNESS.len()],
    open: [Option<OpenSave>; FRESHNESS.len()],
    forgets_ids: bool,
}

fn draw(seed: u64) -> (Setting, Vec<Move>) {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let quorums = [
        Quorums::Sloppy,
        Quorums::Sloppy,
        Quorums::Strict,
        Quorums::AllZones,
    ];
    let setting = Setting {
        seed,
        quorums: *quorums.choose(rng).expect("a choice"),
        prelude: (rng.random_ratio(1, 3)).then(|| {
            (
                rng.random_range(1..6),
                rng.random_ratio(1, 3).then(|| rng.random()),
            )
        }),
        forgets_ids: false,
    };
    let moves = (0..MOVES).map(|_| match rng.random_range(0..30) {
        0..2 => Move::Fault(Step::Cut {
            sides: rng.random(),
            is_noticed: rng.random(),
        }),
        2 => Move::Fault(Step::Crash(rng.random_range(0..NODES))),
        3 => Move::Fault(Step::Lossy),
        4 => Move::Fault(Step::Afflict(
            rng.random_range(0..NODES),
            *SICKNESSES[1..].choose(rng).expect("a choice"),
        )),
        5 => Move::Fault(Step::ChangeMembers),
        6..9 => Move::Fault(Step::Settle),
        kind => {
            let count = rng.random_range(1..=3);
            let writers = rand::seq::index::sample(rng, FRESHNESS.len(), count).into_iter();
            let writers = writers.map(|who| (who, rng.random())).collect();
            let crash = (kind < 12).then(|| (rng.random_range(0..NODES), rng.random_range(1..30)));
            Move::Saves(writers, crash)
        }
    });
    (setting, moves.collect())
}

fn bind(bucket: &mut Properties) {
    bucket.kind = BucketKind::Edits(SCRIPT.layout().into());
    bucket.hooks = DocumentHooks {
        upgrades: true,
        finishes: true,
    };
    bucket.activation.epoch += 1;
}

fn play(setting: &Setting, moves: &[Move]) -> Result<usize, (Miscount, String)> {
    let combination = Combination {
        plugin: Plugin::Resolver,
        quorums: setting.quorums,
        features: [].into(),
    };
    let mut bucket = shipped(Plugin::Resolver).bucket(&combination, 2);
    bucket.has_built_in_resolver = false;
    bucket.policy = Policy::Resolver(SCRIPT.binding.clone());
    let tasks = (0..8).fold(
        json!("auto"),
        |steps, _| json!({"by": "id", "items": {"fields": {"steps": steps}}}),
    );
    let unordered = json!({"fields": {"journal": "set", "inside": tasks}}).to_string();
    bucket.kind = BucketKind::Edits(
        Layout::parse(unordered.as_bytes())
            .expect("a layout")
            .into(),
    );
    let (key, guests) = (
        (setting.seed % 16).to_string(),
        Box::new(|_: &str, question: &_| SCRIPT.answer(question)),
    );
    let mut session = Session {
        run: Run::new(setting.seed, &combination, bucket, key, guests, false),
        ledger: Ledger::default(),
        writers: Default::default(),
        open: Default::default(),
        forgets_ids: setting.forgets_ids,
    };
    let first = Version::value(renovation::first_document().to_string(), 0);
    let first = session.run.request(first);
    session.run.write(first).expect("the cluster is healthy");
    let (saves, cut) = setting.prelude.unwrap_or_default();
    session.ledger.unruled = setting.prelude.map_or(0, |_| saves + 1);
    for number in 0..=saves {
        session.run.take(&Step::Wait(30));
        session.read(number % FRESHNESS.len());
        if let Some(sides) = cut.filter(|_| number == saves) {
            let is_noticed = true;
            session.run.take(&Step::Cut { sides, is_noticed });
        }
        if setting.prelude.is_some() {
            session.save(
                &[(number % FRESHNESS.len(), setting.seed ^ number as u64)],
                None,
                false,
            );
            session.open = Default::default();
        }
    }
    session.run.edit(bind);
    for next in moves {
        match next {
            Move::Saves(writers, crash) => session.save(writers, *crash, true),
            Move::Fault(step) => session.run.take(step),
        }
    }
    session.run.take(&Step::Settle);
    let versions = session.run.get().expect("all members are up").versions;
    let siblings = Vec::from_iter(versions.iter().map(parse));
    assert!(
        cut.is_some() || siblings.len() == 1,
        "seed {}: {siblings:?}",
        setting.seed
    );
    session.ledger.judge_all(&siblings)
}

impl Session {
    fn read(&mut self, who: usize) {
        if let Some(reply) = self.run.get()
            && let [only] = &reply.versions[..]
        {
            self.writers[who] = Some((Renovator::new(parse(only), &self.ledger), reply.context));
        }
    }

    fn prepare(&mut self, who: usize, rng: &mut ChaCha8Rng, may_read: bool) {
        if let Some(open) = &mut self.open[who] {
            open.is_repeat = true;
            open.request.terms.repeats_since_ms =
                open.request.terms.is_id_automatic.then_some(open.sent_ms);
            if self.forgets_ids {
                open.request.terms.request_id.clear();
            }
            if rng.random_ratio(3, 4) {
                return;
            }
            (self.open[who], self.writers[who]) = (None, None);
        }
        if self.writers[who].is_none() || (may_read && rng.random_bool(FRESHNESS[who])) {
            self.read(who);
        }
        let Some((writer, context)) = &self.writers[who] else {
            return;
        };
        let (number, next) = writer.edit(&mut self.ledger, rng);
        let mut request = self.run.request(Version::value(next.plan.to_string(), 0));
        request.context = context.clone();
        request.terms.kind = WriteKind::Operation;
        request.terms.base = writer.plan.to_string().into();
        request.terms.omits_view = rng.random_ratio(2, 3);
        request.terms.is_id_automatic = may_read && rng.random();
        request.terms.request_id = if may_read {
            format!("save-{number}").into()
        } else {
            Default::default()
        };
        self.open[who] = Some(OpenSave {
            number,
            request,
            next,
            is_repeat: false,
            sent_ms: (WALL_MS - SKEW_MS) as u64 + self.run.service.cluster.now_ms,
        });
    }

    /// Before the rule is bound, writers are up to date and send no request id, which would need a majority.
    fn save(&mut self, writers: &[(usize, u64)], crash: Option<(usize, u64)>, is_bound: bool) {
        let mut rngs = std::collections::BTreeMap::new();
        for (who, seed) in writers {
            let rng = rngs.entry(*who).or_insert(ChaCha8Rng::seed_from_u64(*seed));
            self.prepare(*who, rng, is_bound);
        }
        rngs.retain(|who, _| self.open[*who].is_some());
        for (who, rng) in &mut rngs {
            let first = rng.random_range(0..NODES);
            let mut nodes = (first..first + NODES).map(|node| node % NODES);
            let node = nodes.find(|node| self.run.service.serves(*node));
            let put = Event::Put {
                client: ClientId(*who as u64),
                request: Box::new(
                    self.open[*who]
                        .as_ref()
                        .expect("it is open")
                        .request
                        .clone(),
                ),
                timeout_ms: TIMEOUT_MS,
            };
            self.run.service.submit_at(node.expect("one serves"), put);
        }
        crash.inspect(|(_, after_ms)| self.run.service.wake(CRASH, *after_ms));
        for _ in 0..rngs.len() + usize::from(crash.is_some()) {
            let (client, Outcome::Put(outcome)) = self.run.service.next_outcome() else {
                self.run
                    .take(&Step::Crash(crash.expect("the alarm was set").0));
                continue;
            };
            let who = client.0 as usize;
            let open = self.open[who].take().expect("it is open");
            let loses_reply = rngs.get_mut(&who).expect("it has saved").random_ratio(1, 8);
            let fate = &mut self.ledger.saves[open.number].2;
            match outcome {
                Ok(reply) => {
                    *fate = SaveFate::Stored;
                    if loses_reply {
                        self.open[who] = Some(open);
                        continue;
                    }
                    let writer = match &reply.view {
                        Some(view) => Renovator::new(parse(view), &self.ledger),
                        None if is_bound => open.next,
                        None => Renovator::new(open.next.plan, &self.ledger),
                    };
                    self.writers[who] = Some((writer, reply.context));
                }
                Err(error) if is_unknown(&error) || open.is_repeat => self.open[who] = Some(open),
                Err(_) => (*fate, self.writers[who]) = (SaveFate::NotStored, None),
            }
        }
    }
}

fn parse(version: &Version) -> Value {
    serde_json::from_slice(version.bytes().expect("a value")).expect("JSON")
}

#[test]
fn every_count_move_and_word_holds_in_fresh_seeds() {
    assert_eq!(Ok(SCRIPT.layout()), Layout::parse(LAYOUT.as_bytes()));
    crate::survey::search(SEEDS_DEFAULT, draw, play);
}

#[test]
fn a_save_that_waits_for_its_document_is_shown_beside_a_three_way_save() {
    for seed in [107004752, 107007497, 107009286] {
        let (setting, moves) = draw(seed);
        play(&setting, &moves).unwrap();
    }
}

#[test]
fn repeats_without_a_request_id_are_caught() {
    let is_caught = (0..SEEDS_DEFAULT).map(draw).any(|(setting, moves)| {
        let forgets_ids = true;
        play(
            &Setting {
                forgets_ids,
                ..setting
            },
            &moves,
        )
        .is_err()
    });
    assert!(is_caught);
}

//! Three clients edit a list under a real script, with the faults of `run`, while an operator unmerges.
//!
//! An unmerge goes on beside the next moves. It blames the bound script, or a resolver that has dropped items.

use crate::checker::combination::{Combination, Plugin, Quorums};
use crate::checker::saves::editor::{EDITORS, Editor, Intent};
use crate::checker::saves::history::{Entry, Fate, Lifetime, List, ListHistory, Read, Save};
use crate::checker::saves::setting::{ListRule, Setting};
use crate::plugins::{list_script, shipped};
use crate::run::Run;
use crate::script::Step;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{Binding, Policy};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{PutError, PutReply, PutRequest, Ttl};
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_sim::clocks::WALL_MS;
use rejoin_sim::service::{NODES, SKEW_MS, TIMEOUT_MS, is_unknown};

const SEEDS_DEFAULT: u64 = 1_000;
const MOVES: usize = 30;
/// Resolvers that keep only the items of the first sibling, or of the last.
const FORGETFUL: [Digest; 2] = [Digest([7; 32]), Digest([8; 32])];

#[derive(Debug)]
struct Start {
    seed: u64,
    setting: Setting,
    quorums: Quorums,
}

#[derive(Debug, Clone)]
enum Move {
    Edit(usize, Intent),
    Fault(Step),
    /// Ends all faults, and gets the key.
    Check,
    BindForgetful,
    /// At this primary, of the forgetful resolvers' merges. The second of those may serve as the correction of the first.
    Undo {
        primary: usize,
        is_right: bool,
    },
}

struct Session {
    run: Run,
    script: Binding,
    setting: Setting,
    editors: [Editor<Context>; EDITORS],
    history: ListHistory,
    /// Nothing has been written since the replicas last agreed.
    is_settled: bool,
}

fn draw(seed: u64) -> (Start, Vec<Move>) {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let rule = *[ListRule::Union, ListRule::Union, ListRule::Edited]
        .choose(rng)
        .expect("a choice");
    let start = Start {
        seed,
        setting: Setting::draw(rule, rng),
        quorums: *Quorums::ALL.choose(rng).expect("a choice"),
    };
    let has_faults = rng.random_ratio(3, 4);
    let has_expiries = rng.random_ratio(1, 3);
    let has_bad_rule = rng.random_ratio(1, 3);
    let mut moves = Vec::from_iter(has_bad_rule.then_some(Move::BindForgetful));
    if has_bad_rule && has_faults {
        moves.extend(spoil_both_sides(rng));
    }
    for _ in 0..MOVES {
        let node = rng.random_range(0..NODES);
        moves.push(match rng.random_range(0..36) {
            0..3 if has_faults => Move::Fault(Step::Cut {
                sides: rng.random(),
                is_noticed: rng.random_ratio(3, 4),
            }),
            3 if has_faults => Move::Fault(Step::Crash(node)),
            4 if has_faults => Move::Fault(Step::Lossy),
            5 if has_faults => Move::Fault(Step::Heal),
            6..8 => Move::Fault(Step::Wait(rng.random_range(0..1_500))),
            8..11 => Move::Check,
            11..15 if has_bad_rule => Move::Undo {
                primary: node,
                is_right: rng.random_ratio(2, 3),
            },
            11..15 => Move::Fault(Step::Unmerge(node)),
            15 if has_bad_rule => Move::BindForgetful,
            _ => Move::Edit(
                rng.random_range(0..EDITORS),
                Intent::draw(has_expiries, rng),
            ),
        });
    }
    moves.push(Move::Check);
    (start, moves)
}

/// Both sides of a partition make wrong merges, and clients read some of them. They still have those contexts after the unmerge.
fn spoil_both_sides(rng: &mut ChaCha8Rng) -> Vec<Move> {
    let mut moves = vec![Move::Fault(Step::Cut {
        sides: rng.random(),
        is_noticed: true,
    })];
    for editor in 0..EDITORS {
        let put = Move::Edit(editor, Intent::PutAnew(Lifetime::Endless));
        moves.extend([put.clone(), put, Move::Edit(editor, Intent::Get)]);
    }
    moves.push(Move::Check);
    for is_right in [rng.random(), true] {
        let primary = rng.random_range(0..NODES);
        moves.extend([
            Move::Undo { primary, is_right },
            Move::Fault(Step::Wait(50)),
        ]);
    }
    moves
}

fn forget(question: &Question) -> Answer {
    let Ask::Resolve(siblings) = &question.ask else {
        panic!("{question:?} is no merge");
    };
    let is_first = question.binding.digest == FORGETFUL[0];
    let kept = if is_first { 0 } else { siblings.len() - 1 };
    let list = List {
        items: list_of(&siblings[kept..=kept]).items,
        ..list_of(siblings)
    };
    Answer::Resolved {
        resolution: Resolution::Merged(list.encode().into()),
        fuel: 1,
    }
}

fn list_of(versions: &[Version]) -> List {
    let values = versions.iter().filter_map(Version::bytes);
    List::decode(values.map(|value| &value[..]))
}

fn fate_of(save: &Save, outcome: &Result<Box<PutReply>, PutError>) -> Fate {
    match outcome {
        Ok(reply) => {
            let merged = reply.merged.as_ref().map(std::slice::from_ref);
            save.fate_of(merged.map(list_of), reply.siblings)
        }
        Err(PutError::Condition(_)) => Fate::ConditionFailed,
        Err(error) if is_unknown(error) => Fate::Unknown,
        Err(_) => Fate::NotStored,
    }
}

impl Session {
    fn new(start: &Start) -> Self {
        let setting = start.setting;
        let combination = Combination {
            plugin: Plugin::Resolver,
            quorums: start.quorums,
            features: [].into(),
        };
        let packed = list_script(setting.rule);
        let mut script = packed.binding.clone();
        script.limits.output_bytes = setting.output_bytes as usize;
        let mut bucket = shipped(Plugin::Resolver).bucket(&combination, 2);
        bucket.policy = Policy::Resolver(script.clone());
        bucket.merge_on_put = setting.merges_on_put;
        bucket.ancestors = setting.ancestors;
        bucket.value_bytes_max = setting.value_bytes_max as usize;
        bucket.retention.merges = setting.retained_merges as usize;
        bucket.retention.age_ms = setting.retained_ms;
        bucket.retention.bytes = setting.retained_bytes as usize;
        let guests = move |_: &str, question: &Question| {
            if FORGETFUL.contains(&question.binding.digest) {
                forget(question)
            } else {
                packed.answer(question)
            }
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
            script,
            setting,
            editors: Default::default(),
            history: ListHistory {
                entries: Vec::new(),
                skew_ms: SKEW_MS as u64,
            },
            is_settled: true,
        }
    }

    fn play(start: &Start, moves: &[Move]) -> ListHistory {
        let mut session = Self::new(start);
        moves.iter().for_each(|next| session.take(next));
        session.history
    }

    fn take(&mut self, next: &Move) {
        match *next {
            Move::Edit(editor, intent) => {
                match self.editors[editor].prepare(intent, self.history.entries.len()) {
                    Some((save, context)) => self.save(editor, save, context),
                    None => self.get(Some(editor)),
                }
            }
            Move::Fault(ref step) => self.run.take(step),
            Move::Check => {
                self.run.take(&Step::Settle);
                self.is_settled = true;
                self.get(None);
            }
            Move::BindForgetful => self.bind(Binding::new(FORGETFUL[0])),
            Move::Undo {
                primary,
                is_right: true,
            } => {
                self.bind(self.script.clone());
                self.run.unmerge(primary, &FORGETFUL);
            }
            Move::Undo {
                primary,
                is_right: false,
            } => {
                self.bind(Binding::new(FORGETFUL[1]));
                self.run.unmerge(primary, &FORGETFUL[..1]);
            }
        }
    }

    fn bind(&mut self, binding: Binding) {
        self.run.edit(|bucket| {
            bucket.policy = Policy::Resolver(binding);
            bucket.activation.epoch += 1;
        });
        self.history.entries.push(Entry::BadRule);
        self.is_settled = false;
    }

    fn get(&mut self, editor: Option<usize>) {
        let began_ms = self.now_ms();
        let Some(reply) = self.run.get() else {
            return;
        };
        let list = list_of(&reply.versions);
        if let Some(editor) = editor {
            self.editors[editor].on_read(self.history.entries.len(), list.clone(), reply.context);
        }
        self.history.entries.push(Entry::Read(Read {
            time: began_ms..self.now_ms(),
            list,
            is_settled: self.is_settled && self.run.is_calm(),
        }));
    }

    fn save(&mut self, editor: usize, mut save: Save, context: Context) {
        let value = save.list.as_ref().map(List::encode);
        if value.as_ref().map_or(0, Vec::len) as u64 > self.setting.value_bytes_max {
            return;
        }
        let version = value.map_or(Version::tombstone(0), |value| Version::value(value, 0));
        let mut request = PutRequest::new(self.run.clients.key.clone(), context, version);
        match save.lifetime {
            Lifetime::Endless => {}
            Lifetime::Ms(ms) => request.ttl = Ttl::Of(ms),
            Lifetime::Over => request.version.expires_at_ms = Some(WALL_MS as u64 - 1_000),
        }
        request.terms.condition = save.if_unchanged_since.map(|_| WriteCondition::IfContext);
        let began_ms = self.now_ms();
        let outcome = self.run.write(request);
        save.fate = fate_of(&save, &outcome);
        let late_ms = if save.fate == Fate::Unknown {
            TIMEOUT_MS
        } else {
            0
        };
        save.time = began_ms..self.now_ms() + late_ms;
        save.is_calm = self.run.is_calm();
        let context = outcome.ok().map(|reply| reply.context);
        self.editors[editor].on_saved(self.history.entries.len(), &save, context);
        self.is_settled &= !save.fate.may_be_stored();
        self.history.entries.push(Entry::Save(save));
    }

    fn now_ms(&self) -> u64 {
        self.run.service.cluster.now_ms
    }
}

#[test]
fn what_a_client_removed_stays_removed_in_fresh_seeds() {
    crate::survey::search(SEEDS_DEFAULT, draw, |start, moves| {
        let history = Session::play(start, moves);
        history.judge().map_err(|(anomaly, why)| {
            let entries = history.entries.iter().enumerate();
            let lines = entries.map(|(index, entry)| format!("\n#{index} {entry:?}"));
            (anomaly, why + &String::from_iter(lines))
        })
    });
}

/// A known failure (`docs/testing.md#known-failures`). Once it is fixed, `undone_removal` belongs among the rules.
#[test]
fn rule_edited_is_known_to_let_a_stale_writer_undo_a_removal() {
    let mut histories = (0..1_000)
        .map(draw)
        .filter(|(start, _)| start.setting.rule == ListRule::Edited)
        .map(|(start, mut moves)| {
            moves.retain(|next| matches!(next, Move::Edit(..) | Move::Check));
            Session::play(&start, &moves)
        });
    assert!(histories.any(|history| history.undone_removal().is_some()));
}

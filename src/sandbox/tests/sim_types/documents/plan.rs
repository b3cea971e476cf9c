//! Draws a bucket, and a list of moves from which any can be left out.

use crate::checker::combination::Quorums;
use crate::checker::documents::setting::{Resolver, Setting};
use crate::checker::documents::writer::{self, WRITERS};
use crate::script::{NOTICED_MS, SICKNESSES, Step};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::ValidatorLevel;
use rejoin_sim::service::NODES;

const MOVES: usize = 36;

#[derive(Debug)]
pub struct Start {
    pub seed: u64,
    pub setting: Setting,
    pub quorums: Quorums,
    pub validator: Option<ValidatorLevel>,
    pub expires: bool,
}

#[derive(Debug, Clone)]
pub enum Move {
    /// These writers write at the same time.
    Edit(Vec<Turn>),
    Interrupted {
        turn: Turn,
        after_ms: u64,
        victim: usize,
    },
    /// A delete or an if-present put without a context, if the cluster is healthy.
    Overwrite(Turn),
    Fault(Step),
    /// More than half of the time to live passes.
    Age,
    /// Ends all faults, and gets the key.
    Check,
}

#[derive(Debug, Clone, Copy)]
pub struct Turn {
    pub writer: usize,
    pub reads_at: usize,
    pub writes_at: usize,
    /// Decides what it does.
    pub seed: u32,
}

pub fn draw(seed: u64) -> (Start, Vec<Move>) {
    use ValidatorLevel::{Bytes, Outcomes, Stored, Writes};
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let resolvers = [
        Resolver::Script,
        Resolver::Script,
        Resolver::Script,
        Resolver::None,
        Resolver::LastWriteWins,
    ];
    let resolver = *resolvers.choose(rng).expect("a choice");
    let validator = [Bytes, Writes, Outcomes, Stored]
        .get(rng.random_range(0..12))
        .copied();
    let start = Start {
        seed,
        setting: Setting::draw(
            resolver,
            validator.is_some_and(ValidatorLevel::sees_writes),
            rng,
        ),
        quorums: *[&Quorums::ALL[..], &[Quorums::One, Quorums::Sloppy]]
            .concat()
            .choose(rng)
            .expect("a choice"),
        validator,
        expires: rng.random_ratio(1, 4),
    };
    let [has_cuts, has_crashes, has_sickness, changes_members] =
        [0.75, 0.5, 0.3, 0.2].map(|share| rng.random_bool(share));
    let may_lose_disk =
        !changes_members && matches!(start.quorums, Quorums::Sloppy | Quorums::Strict);
    let switching = *[0.1, 0.4, 1.0].choose(rng).expect("a choice");
    let turn = |writer, rng: &mut ChaCha8Rng| {
        let [reads_at, writes_at] = [(); 2].map(|()| {
            if rng.random_bool(switching) {
                rng.random_range(0..NODES)
            } else {
                writer
            }
        });
        Turn {
            writer,
            reads_at,
            writes_at,
            seed: rng.random(),
        }
    };
    let mut moves = Vec::from_iter((0..MOVES).map(|_| {
        let node = rng.random_range(0..NODES);
        let one = turn(writer::choose(rng), rng);
        match rng.random_range(0..48) {
            0..5 if has_cuts => Move::Fault(Step::Cut {
                sides: rng.random(),
                is_noticed: rng.random_ratio(4, 5),
            }),
            5 if has_cuts => Move::Fault(if rng.random() {
                Step::Heal
            } else {
                Step::Lossy
            }),
            6 if has_crashes && may_lose_disk => Move::Fault(Step::Wipe(node)),
            6..8 if has_crashes => Move::Fault(Step::Stop(node)),
            8..10 if has_crashes => Move::Interrupted {
                turn: one,
                after_ms: rng.random_range(1..20),
                victim: node,
            },
            10..12 if has_sickness => {
                let kinds = &SICKNESSES[usize::from(!may_lose_disk)..];
                Move::Fault(Step::Afflict(node, *kinds.choose(rng).expect("a choice")))
            }
            12 => Move::Fault(Step::Wait(
                rng.random_range(0..if has_sickness { NOTICED_MS } else { 500 }),
            )),
            13..15 if changes_members => Move::Fault(Step::ChangeMembers),
            15..19 if start.expires => Move::Age,
            19..21 => Move::Check,
            21 => Move::Overwrite(one),
            22..24 => Move::Edit((1..WRITERS).map(|writer| turn(writer, rng)).collect()),
            _ => Move::Edit(vec![one]),
        }
    }));
    moves.extend([Move::Check, Move::Edit(vec![turn(WRITERS - 1, rng)])]);
    (start, moves)
}

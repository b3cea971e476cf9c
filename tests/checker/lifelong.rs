//! Draws and judges the long life of a key that one client counts in, while all members are up.
//!
//! Invariant: only an addition, a delete or an expiry changes the count, so each get has one right answer.

use rand::{Rng, RngExt as _};

/// A context travels in an HTTP header.
const CONTEXT_BYTES_MAX: usize = 1_000;
/// Counters get longer, and another primary may write.
const GROWTH_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, Copy)]
pub enum Stage {
    Add(u32),
    /// So many times, each after an addition.
    Repeat(Routine, u32),
    /// Puts a state in which the latest writer has added one more, under a counter that is higher by this much.
    AlterState(u64),
    /// Repeats the key's first operation with other spacing.
    RespeltRetry,
    Restart,
    /// Binds a bad version, adds, extends the time to live so many times, binds the good version, and unmerges.
    Unmerge {
        extensions: u32,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Routine {
    Expire,
    Delete,
    /// Puts the state that a raw get returns.
    PutBack,
}

#[derive(Debug, Clone)]
pub enum Observation {
    Added,
    Emptied,
    /// By a view or a query.
    Counted(u64),
    /// A valid request failed.
    Failed,
    /// Early and late in one routine.
    Measured(Sizes, Sizes),
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Sizes {
    pub context_bytes: usize,
    pub record_bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    Lost,
    Overcounted,
    Unusable,
    Unbounded,
}

impl Stage {
    pub fn draw(rng: &mut impl Rng) -> Self {
        let routine = [Routine::Expire, Routine::Delete, Routine::PutBack][rng.random_range(0..3)];
        match rng.random_range(0..1_000) {
            0 => Self::Repeat(routine, 3_000),
            1..25 => Self::Repeat(routine, 120),
            25..150 => Self::Repeat(routine, 1),
            150..250 => Self::Add(40),
            250..400 => Self::AlterState(1 << rng.random_range(0..24u32)),
            400..550 => Self::RespeltRetry,
            550..700 => Self::Restart,
            700..800 => Self::Unmerge {
                extensions: rng.random_range(0..4),
            },
            _ => Self::Add(2),
        }
    }
}

impl Sizes {
    pub fn is_bounded_by(self, early: Self) -> bool {
        self.context_bytes < CONTEXT_BYTES_MAX
            && self.record_bytes <= early.record_bytes + GROWTH_BYTES_MAX
    }
}

/// The first damage, with the index of its observation.
pub fn judge(observations: &[Observation]) -> Result<(), (Damage, usize)> {
    let mut count = 0;
    for (index, observation) in observations.iter().enumerate() {
        match *observation {
            Observation::Added => count += 1,
            Observation::Emptied => count = 0,
            Observation::Counted(shown) if shown < count => return Err((Damage::Lost, index)),
            Observation::Counted(shown) if shown > count => {
                return Err((Damage::Overcounted, index));
            }
            Observation::Failed => return Err((Damage::Unusable, index)),
            Observation::Measured(early, late) if !late.is_bounded_by(early) => {
                return Err((Damage::Unbounded, index));
            }
            Observation::Counted(_) | Observation::Measured(..) => {}
        }
    }
    Ok(())
}

#[test]
fn each_damage_is_found() {
    use Observation::{Added, Counted, Emptied, Failed, Measured};
    let sizes = |context_bytes, record_bytes| Sizes {
        context_bytes,
        record_bytes,
    };
    for (last, damage) in [
        (Counted(1), None),
        (Counted(0), Some(Damage::Lost)),
        (Counted(2), Some(Damage::Overcounted)),
        (Failed, Some(Damage::Unusable)),
        (Measured(sizes(30, 200), sizes(32, 210)), None),
        (
            Measured(sizes(30, 200), sizes(30, 600)),
            Some(Damage::Unbounded),
        ),
        (
            Measured(sizes(990, 2_000), sizes(1_024, 2_000)),
            Some(Damage::Unbounded),
        ),
    ] {
        assert_eq!(
            judge(&[Added, Emptied, Added, last]).err(),
            damage.map(|damage| (damage, 3))
        );
    }
}

//! The share of a request's deadline that a guest may take (Dynamo 2.2: what counts is the 99.9th percentile).
//!
//! Knows nothing of what is asked. The time in a queue counts like the time of the call.
//!
//! Invariant: after the guest deadline there is time left for the rest of the request.

use crate::bucket::Binding;
use crate::causality::version::Version;
use crate::limits::GUEST_DEADLINE_PARTS;
use crate::names::Millis;
use crate::reconcile::answer::GuestFailure;
use crate::reconcile::siblings::Siblings;

/// The resolver's deadline: its own time limit for these siblings, capped by its share of the remaining time.
pub fn resolve_by(
    now: Millis,
    deadline: Millis,
    binding: &Binding,
    siblings: &[Version],
) -> Millis {
    let part_ms = deadline.since(now) / GUEST_DEADLINE_PARTS;
    now.after(part_ms.min(binding.allowance(siblings).wall_ms))
}

/// That of a get or a scan. The reader of a document has no use for siblings, so it waits longer.
pub fn read_by(now: Millis, deadline: Millis, binding: &Binding, siblings: &Siblings) -> Millis {
    if siblings.are_variants {
        judge_by(now, deadline)
    } else {
        resolve_by(now, deadline, binding, siblings)
    }
}

/// The deadline of a validator or a data type. It may queue for longer, because nothing is stored without its answer.
pub fn judge_by(now: Millis, deadline: Millis) -> Millis {
    now.after(deadline.since(now) / GUEST_DEADLINE_PARTS)
}

/// The failure of a guest that missed its deadline. Reports the time allowed, not how late the timeout was noticed.
pub fn out_of_time(binding: &Binding, (asked_at, until): (Millis, Millis)) -> GuestFailure {
    GuestFailure::OutOfTime {
        digest: binding.digest,
        limit_ms: until.since(asked_at),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::GUEST_WALL_MS;
    use crate::names::Digest;

    #[test]
    fn a_short_deadline_is_shared_and_a_long_one_is_not_used_up() {
        let binding = Binding::new(Digest([1; 32]));
        let by = |deadline| resolve_by(Millis(1_000), Millis(deadline), &binding, &[]);
        assert_eq!(by(1_100), Millis(1_050));
        assert_eq!(by(6_000), Millis(1_000 + GUEST_WALL_MS));
        assert_eq!(by(1_000), Millis(1_000));
        assert_eq!(judge_by(Millis(1_000), Millis(6_000)), Millis(3_500));
    }
}

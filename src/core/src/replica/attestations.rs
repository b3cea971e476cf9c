//! What this node has attested: that all it knows of a key is one settled object, and since when (law 9).
//!
//! Not in the paper, which is silent on deletes. A removal needs more than two checks of a key, because something may have come
//! and gone between them; so an attesting node watches the key from then on.
//!
//! Invariant: a valid attestation has seen no write of its key, and no pause of this process, since it was given.

use super::key_table::KeyTable;
use crate::limits::{
    ATTESTATION_LIFE_MS, ATTESTATION_PAUSE_MS_MAX, ATTESTATION_PULSE_MS, ATTESTATIONS_MAX,
    KEYS_KNOWN_BYTES_MAX,
};
use crate::names::{Key, Millis, Now};
use crate::ring::change::ChangeId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Attest {
    fingerprint: u128,
    since: Millis,
    /// It has served in a second round, and is kept only in case the proof is repeated.
    is_confirmed: bool,
}

/// The attestations of one shard. They are lost when the process ends.
#[derive(Debug)]
pub struct Attestations {
    standing: KeyTable<Attest>,
    /// The membership change under which they were given; none before the first.
    change: Option<ChangeId>,
    /// The time of the last clock check, while any attestation is valid.
    looked_at: Option<Now>,
    pulse_at: Millis,
    /// Attestations from this time on do not count yet: the other nodes could not tell an older copy of the disk from this one
    /// (`membership::rollback`).
    unwitnessed_from: Millis,
    given: u64,
}

impl Default for Attestations {
    fn default() -> Self {
        Self {
            standing: KeyTable::with_room(ATTESTATIONS_MAX, KEYS_KNOWN_BYTES_MAX),
            change: None,
            looked_at: None,
            pulse_at: Millis(0),
            unwitnessed_from: Millis(u64::MAX),
            given: 0,
        }
    }
}

impl Attestations {
    /// Checks the clocks. A paused process may have queued messages older than any bound on a message's life, so a pause voids
    /// all attestations. The wall clock is checked too, since the monotonic clock may stop with the machine; a clock adjustment
    /// costs only the attestations.
    pub fn on_time(&mut self, now: Now) {
        if let Some(last) = self.looked_at {
            let passed_ms = now.monotonic.since(last.monotonic);
            let shown_ms = now.wall_ms.abs_diff(last.wall_ms);
            if passed_ms.max(shown_ms) > ATTESTATION_PAUSE_MS_MAX {
                self.standing.clear();
            }
        }
        if now.monotonic >= self.pulse_at {
            self.pulse_at = now.monotonic.after(ATTESTATION_PULSE_MS);
            let is_young =
                |attest: &Attest| now.monotonic.since(attest.since) < ATTESTATION_LIFE_MS;
            let has_room = self.standing.is_half_empty();
            self.standing
                .retain(|attest| is_young(attest) && (has_room || !attest.is_confirmed));
        }
        self.looked_at = (!self.standing.is_empty()).then_some(now);
    }

    /// When the attestations need their next clock check.
    pub fn wakes_at(&self) -> Option<Millis> {
        self.looked_at.map(|_| self.pulse_at)
    }

    /// Sets the current membership change. Attestations given under another one are void, even if both have the same version.
    pub fn set_change(&mut self, change: ChangeId) {
        if self.change != Some(change) {
            self.change = Some(change);
            self.standing.clear();
        }
    }

    /// All nodes remember a mark that this disk made at `time`.
    pub fn on_witnessed(&mut self, time: Millis) {
        self.unwitnessed_from = time;
    }

    /// The number of attestations since the process started.
    pub fn given(&self) -> u64 {
        self.given
    }

    /// Attests a key, or continues to. Returns the attestation's age in milliseconds, which is 0 until it is witnessed; none if
    /// there are too many.
    pub fn give(&mut self, key: &Key, fingerprint: u128, now: Now) -> Option<u64> {
        let fresh = Attest {
            fingerprint,
            since: now.monotonic,
            is_confirmed: false,
        };
        let known = self.standing.get(key).copied();
        if known.is_none() && self.standing.is_full() {
            return None;
        }
        let attest = known.filter(|known| known.fingerprint == fingerprint);
        self.given += u64::from(attest.is_none());
        let attest = Attest {
            is_confirmed: false,
            ..attest.unwrap_or(fresh)
        };
        self.standing.insert(key.clone(), attest);
        if self.looked_at.is_none() {
            self.looked_at = Some(now);
            self.pulse_at = now.monotonic.after(ATTESTATION_PULSE_MS);
        }
        if attest.since >= self.unwitnessed_from {
            return Some(0);
        }
        Some(now.monotonic.since(attest.since))
    }

    /// A key's attestation has served in a second round, and may make room for others. Only the owners hear of the removal.
    pub fn on_confirmed(&mut self, key: &Key) {
        if let Some(attest) = self.standing.get_mut(key) {
            attest.is_confirmed = true;
        }
    }

    /// Voids a key's attestation, because the key was written or no longer qualifies.
    pub fn strike(&mut self, key: &Key) {
        self.standing.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::BucketName;

    fn key(name: &'static str) -> Key {
        let bucket = BucketName::new("b").expect("a good name");
        Key::new(bucket, name.into()).expect("a good key")
    }

    fn at(ms: u64) -> Now {
        Now {
            monotonic: Millis(ms),
            wall_ms: 1_000_000 + ms,
        }
    }

    /// Advances time like a shard that wakes at each of its deadlines.
    fn pass(attestations: &mut Attestations, from: u64, to: u64) {
        for ms in from..to {
            if attestations.wakes_at().is_some_and(|at| at.0 <= ms) {
                attestations.on_time(at(ms));
            }
        }
    }

    #[test]
    fn a_vouch_counts_from_the_first_time_it_was_given() {
        let mut attestations = Attestations::default();
        assert_eq!(attestations.give(&key("k"), 7, at(10)), Some(0));
        pass(&mut attestations, 10, 9_010);
        assert_eq!(attestations.give(&key("k"), 7, at(9_010)), Some(9_000));
        assert_eq!(
            attestations.give(&key("k"), 8, at(9_020)),
            Some(0),
            "another object"
        );
    }

    #[test]
    fn a_write_of_the_key_ends_it_even_if_everything_is_as_it_was_afterwards() {
        let mut attestations = Attestations::default();
        attestations.give(&key("k"), 7, at(0));
        attestations.give(&key("l"), 7, at(0));
        attestations.strike(&key("k"));
        pass(&mut attestations, 0, 3_000);
        assert_eq!(attestations.give(&key("k"), 7, at(3_000)), Some(0));
        assert_eq!(attestations.give(&key("l"), 7, at(3_000)), Some(3_000));
    }

    #[test]
    fn a_process_that_stood_still_starts_again() {
        let standstill = [
            at(2_000 + ATTESTATION_PAUSE_MS_MAX),
            Now {
                wall_ms: 9_000_000,
                ..at(2_000)
            },
        ];
        for woken in standstill {
            let mut attestations = Attestations::default();
            attestations.give(&key("k"), 7, at(0));
            pass(&mut attestations, 0, 1_500);
            attestations.on_time(woken);
            assert_eq!(attestations.give(&key("k"), 7, woken), Some(0));
        }
    }

    #[test]
    fn an_attestation_has_no_age_until_a_later_mark_is_witnessed() {
        let mut attestations = Attestations::default();
        attestations.give(&key("k"), 7, at(10));
        attestations.on_witnessed(Millis(10));
        assert_eq!(attestations.give(&key("k"), 7, at(50)), Some(0));
        attestations.on_witnessed(Millis(11));
        assert_eq!(attestations.give(&key("k"), 7, at(50)), Some(40));
        assert_eq!(attestations.given(), 1);
    }

    #[test]
    fn other_owners_start_again() {
        let mut attestations = Attestations::default();
        attestations.set_change(ChangeId(1));
        attestations.give(&key("k"), 7, at(0));
        attestations.set_change(ChangeId(1));
        assert_eq!(attestations.give(&key("k"), 7, at(5)), Some(5));
        attestations.set_change(ChangeId(2));
        assert_eq!(attestations.give(&key("k"), 7, at(6)), Some(0));
    }

    #[test]
    fn nobody_wakes_for_nothing_and_nothing_stands_for_ever() {
        let mut attestations = Attestations::default();
        assert_eq!(attestations.wakes_at(), None);
        attestations.give(&key("k"), 7, at(0));
        for second in 0..=ATTESTATION_LIFE_MS / 1_000 {
            attestations.on_time(at(second * 1_000));
        }
        assert_eq!(attestations.wakes_at(), None);
    }

    #[test]
    fn beyond_its_bound_nothing_more_is_vouched_for() {
        let mut attestations = Attestations::default();
        let bucket = BucketName::new("b").expect("a good name");
        for number in 0..=ATTESTATIONS_MAX {
            let name = number.to_string().into();
            let key = Key::new(bucket.clone(), name).expect("a good key");
            assert_eq!(
                attestations.give(&key, 7, at(0)).is_some(),
                number < ATTESTATIONS_MAX
            );
        }
    }

    #[test]
    fn finished_proofs_make_room_for_others_and_open_ones_stay() {
        let mut attestations = Attestations::default();
        attestations.give(&key("open"), 7, at(0));
        for number in 0..ATTESTATIONS_MAX {
            let proved =
                Key::new(key("k").bucket().clone(), number.to_string().into()).expect("a good key");
            attestations.give(&proved, 7, at(0));
            attestations.on_confirmed(&proved);
        }
        assert_eq!(attestations.give(&key("next"), 7, at(0)), None);
        let later = at(ATTESTATION_PULSE_MS);
        attestations.on_time(later);
        assert_eq!(attestations.give(&key("next"), 7, later), Some(0));
        assert_eq!(
            attestations.give(&key("open"), 7, later),
            Some(ATTESTATION_PULSE_MS)
        );
    }
}

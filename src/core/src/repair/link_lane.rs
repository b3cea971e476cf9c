//! Decides when the large messages of one stream leave, and in which pieces. Small messages do not wait here.
//!
//! Only a window of bytes is on the wire, so small messages and keep-alives find no long queue there. Once the oldest message is
//! late, it shares the link equally with the one that has least left to send.
//!
//! A message may be too old to be served when its last piece arrives. The receiver keeps the pieces, so the fresh message that
//! repeats it has almost nothing to send, and arrives in time.
//!
//! Invariant: a message that does not expire arrives as long as shipments are confirmed, and its age includes all its time here.

use super::link_pieces::{Piece, SentPieces};
use super::link_window::LinkWindow;
use crate::limits::links::{
    LANE_LATE_MS, LANE_PARCELS_MAX, LANE_QUEUE_MS, LANE_WIDE_BYTES, LANE_WIDE_WINDOWS,
    LANE_WINDOW_BYTES_FIRST, PARCELS_KEPT_MAX, PIECES_KEPT_BYTES, PIECES_KEPT_MS,
};
use crate::limits::{MESSAGE_LIFE_MS_MAX, PEER_QUEUE_BYTES_MAX};
use crate::names::{Digest, Millis};
use bytes::Bytes;
use std::collections::VecDeque;

/// The large messages that wait for one stream.
#[derive(Debug)]
pub struct LinkLane<P> {
    waiting: VecDeque<WaitingParcel<P>>,
    window: LinkWindow,
    unconfirmed: VecDeque<SentShipment>,
    unconfirmed_bytes: usize,
    /// The bytes that the oldest message has sent beyond those of the shortest.
    lead_bytes: isize,
    pieces: SentPieces,
    /// The size and the pieces of each message that may be repeated, oldest first.
    kept: VecDeque<(usize, Vec<u64>)>,
    kept_until: Millis,
}

/// A large message.
pub trait Parcel {
    fn size_bytes(&self) -> usize;
    fn encode(&self) -> Bytes;
    /// Whether nobody waits for it beyond the life of a message.
    fn expires(&self) -> bool;
    /// Must resist collisions, because clients choose the bytes.
    fn hash(bytes: &[u8]) -> Digest;
}

/// What leaves in one frame. The receiver confirms each.
#[derive(Debug)]
pub enum Shipment<P> {
    Whole(P),
    Pieces {
        pieces: Vec<Piece>,
        /// The message that is complete now, and all its pieces.
        completed: Option<(P, Vec<u64>)>,
    },
}

#[derive(Debug)]
struct WaitingParcel<P> {
    parcel: P,
    since: Millis,
    /// Empty until it is cut.
    ids: Vec<u64>,
    unsent: VecDeque<Piece>,
    unsent_bytes: usize,
    is_hashed: bool,
    /// The receiver had most of it already.
    is_repeat: bool,
}

#[derive(Debug)]
struct SentShipment {
    at: Millis,
    bytes: usize,
    /// With those before it that were on the wire.
    used_bytes: usize,
}

impl<P> Default for LinkLane<P> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            window: LinkWindow::starting_at(LANE_WINDOW_BYTES_FIRST),
            unconfirmed: VecDeque::new(),
            unconfirmed_bytes: 0,
            lead_bytes: 0,
            pieces: SentPieces::default(),
            kept: VecDeque::new(),
            kept_until: Millis(0),
        }
    }
}

impl<P: Parcel> LinkLane<P> {
    /// A message beyond the bound is lost, and its request times out.
    pub fn push(&mut self, parcel: P, now: Millis) {
        if self.waiting.len() < LANE_PARCELS_MAX {
            self.waiting.push_back(WaitingParcel {
                unsent_bytes: parcel.size_bytes(),
                parcel,
                since: now,
                ids: Vec::new(),
                unsent: VecDeque::new(),
                is_hashed: false,
                is_repeat: false,
            });
        }
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether `on_time` will have nothing to do.
    pub fn is_idle(&self) -> bool {
        self.is_empty() && self.kept.is_empty()
    }

    /// The messages that are late, oldest first.
    pub fn late(&self, now: Millis) -> impl Iterator<Item = &P> {
        self.waiting
            .iter()
            .take_while(move |one| now.since(one.since) >= LANE_LATE_MS)
            .map(|one| &one.parcel)
    }

    /// The next shipment, if the window has room.
    pub fn ship(&mut self, now: Millis) -> Option<Shipment<P>> {
        if self.is_empty() || self.unconfirmed_bytes >= self.window.bytes() {
            return None;
        }
        let is_shared = self.lead_bytes > 0 && self.late(now).next().is_some();
        let index = if is_shared { self.shortest() } else { 0 };
        if self.needs_cut(&self.waiting[index]) {
            self.cut(index);
        }
        let (bytes, shipment) = if self.waiting[index].ids.is_empty() {
            let whole = self.waiting.remove(index)?;
            (whole.unsent_bytes, Shipment::Whole(whole.parcel))
        } else {
            self.ship_pieces(index, now)
        };
        let change = if is_shared {
            -(bytes as isize)
        } else {
            bytes as isize
        };
        self.lead_bytes = (self.lead_bytes + change).min(self.window.bytes() as isize);
        self.unconfirmed_bytes += bytes;
        self.unconfirmed.push_back(SentShipment {
            at: now,
            bytes,
            used_bytes: self.unconfirmed_bytes,
        });
        Some(shipment)
    }

    /// So many more shipments have arrived.
    pub fn on_confirmed(&mut self, count: u64, now: Millis) {
        let count = count.min(self.unconfirmed.len() as u64) as usize;
        for sent in self.unconfirmed.drain(..count) {
            self.unconfirmed_bytes -= sent.bytes;
            self.window.on_carried(
                sent.bytes,
                sent.used_bytes,
                now.since(sent.at),
                LANE_QUEUE_MS,
            );
        }
    }

    /// Drops what is too old. The first message is finished all the same, for the sake of the one that will repeat it.
    pub fn on_time(&mut self, now: Millis) {
        for one in std::mem::take(&mut self.waiting) {
            let is_old = one.parcel.expires() && now.since(one.since) > MESSAGE_LIFE_MS_MAX;
            if is_old && !self.waiting.is_empty() {
                self.retire(one, now);
            } else {
                self.waiting.push_back(one);
            }
        }
        if now >= self.kept_until {
            for (_, ids) in self.kept.drain(..) {
                self.pieces.release(&ids);
            }
        }
    }

    /// The pieces that the receiver can drop once it has all shipments so far.
    pub fn take_released(&mut self) -> Vec<u64> {
        self.pieces.take_released()
    }

    /// Only a cut shows that a message is a repeat, so each call cuts the latest one that needs it.
    fn shortest(&mut self) -> usize {
        if let Some(index) = self.waiting.iter().rposition(|one| self.needs_cut(one)) {
            self.cut(index);
        }
        (0..self.waiting.len())
            .min_by_key(|index| self.waiting[*index].unsent_bytes)
            .unwrap_or(0)
    }

    fn needs_cut(&self, one: &WaitingParcel<P>) -> bool {
        one.ids.is_empty() && one.unsent_bytes > self.window.bytes()
    }

    fn cut(&mut self, index: usize) {
        let window = self.window.bytes();
        let one = &mut self.waiting[index];
        one.is_hashed = window < LANE_WIDE_BYTES || one.unsent_bytes > LANE_WIDE_WINDOWS * window;
        let hash: fn(&[u8]) -> Digest = P::hash;
        let mut pieces = self
            .pieces
            .cut(one.parcel.encode(), one.is_hashed.then_some(hash));
        one.ids = pieces.iter().map(|(id, _)| *id).collect();
        pieces.retain(|(id, _)| !self.pieces.is_sent(*id));
        one.unsent_bytes = pieces.iter().map(|(_, bytes)| bytes.len()).sum();
        one.is_repeat = one.unsent_bytes < one.parcel.size_bytes() / 2;
        one.unsent = pieces.into();
    }

    /// Takes a quarter of the window, so that confirmations come while the rest is on the wire.
    fn ship_pieces(&mut self, index: usize, now: Millis) -> (usize, Shipment<P>) {
        let one = &mut self.waiting[index];
        if one.is_hashed {
            self.kept_until = now.after(PIECES_KEPT_MS);
        }
        let mut pieces = Vec::new();
        let mut bytes = 0;
        while bytes < self.window.bytes() / 4
            && let Some((id, piece)) = one.unsent.pop_front()
        {
            one.unsent_bytes -= piece.len();
            if !self.pieces.is_sent(id) {
                self.pieces.on_sent(id, piece.len());
                bytes += piece.len();
                pieces.push((id, piece));
            }
        }
        let mut completed = None;
        if one.unsent.is_empty()
            && let Some(done) = self.waiting.remove(index)
        {
            let ids = done.ids.clone();
            bytes += size_of_val(ids.as_slice());
            completed = Some((self.retire(done, now), ids));
        }
        (bytes, Shipment::Pieces { pieces, completed })
    }

    /// Keeps the pieces of a message if it would take long to send them again.
    fn retire(&mut self, one: WaitingParcel<P>, now: Millis) -> P {
        let is_slow = one.is_repeat || now.since(one.since) >= LANE_LATE_MS;
        let size_bytes = one.parcel.size_bytes();
        if !one.is_hashed || !is_slow || one.unsent_bytes == size_bytes {
            self.pieces.release(&one.ids);
            return one.parcel;
        }
        self.kept.push_back((size_bytes, one.ids));
        let waiting = self.waiting.iter().map(|other| other.parcel.size_bytes());
        let largest = self
            .kept
            .iter()
            .map(|(bytes, _)| *bytes)
            .chain(waiting)
            .max();
        let bytes_max = (PIECES_KEPT_BYTES + 2 * largest.unwrap_or(0)).min(PEER_QUEUE_BYTES_MAX);
        while (self.pieces.held_bytes() > bytes_max || self.kept.len() > PARCELS_KEPT_MAX)
            && let Some((_, ids)) = self.kept.pop_front()
        {
            self.pieces.release(&ids);
        }
        one.parcel
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repair::link_pieces::ReceivedPieces;
    use std::hash::{DefaultHasher, Hasher as _};

    const MB: usize = 1_000_000;

    /// Its bytes, when it was sent, and whether it expires.
    struct Letter(Bytes, u64, bool);

    impl Parcel for Letter {
        fn size_bytes(&self) -> usize {
            self.0.len()
        }

        fn encode(&self) -> Bytes {
            self.0.clone()
        }

        fn expires(&self) -> bool {
            self.2
        }

        fn hash(bytes: &[u8]) -> Digest {
            let mut hasher = DefaultHasher::new();
            hasher.write(bytes);
            let mut digest = [0; 32];
            digest[..8].copy_from_slice(&hasher.finish().to_le_bytes());
            Digest(digest)
        }
    }

    fn noise(seed: u64, bytes: usize) -> Vec<u8> {
        let mut hasher = DefaultHasher::new();
        let word = |_| {
            hasher.write_u64(seed);
            hasher.finish().to_le_bytes()
        };
        (0..bytes / 8).flat_map(word).collect()
    }

    /// A link with a round trip of 40 ms.
    #[derive(Default)]
    struct Wire {
        lane: LinkLane<Letter>,
        received: ReceivedPieces,
        bytes_per_ms: u64,
        now: u64,
        free_at_us: u64,
        confirmations: VecDeque<u64>,
        carried: usize,
        longest_queue_ms: u64,
    }

    impl Wire {
        fn new(mbit: u64) -> Self {
            Self {
                bytes_per_ms: 125 * mbit,
                ..Self::default()
            }
        }

        fn send(&mut self, bytes: Vec<u8>, expires: bool) {
            self.lane
                .push(Letter(bytes.into(), self.now, expires), Millis(self.now));
        }

        /// Runs until a message is complete, and returns its size and age.
        fn arrival(&mut self) -> (usize, u64) {
            loop {
                assert!(self.now < 1_000_000, "nothing arrives");
                let now = Millis(self.now);
                while self.confirmations.pop_front_if(|at| *at <= now.0).is_some() {
                    self.lane.on_confirmed(1, now);
                }
                self.lane.on_time(now);
                while let Some(shipment) = self.lane.ship(now) {
                    if let Some(letter) = self.carry(shipment) {
                        return (letter.0.len(), self.now - letter.1);
                    }
                }
                self.now += 1;
            }
        }

        fn carry(&mut self, shipment: Shipment<Letter>) -> Option<Letter> {
            let (bytes, letter) = match shipment {
                Shipment::Whole(letter) => (letter.0.len(), Some(letter)),
                Shipment::Pieces { pieces, completed } => {
                    for (id, bytes) in &pieces {
                        self.received.insert(*id, bytes).unwrap();
                    }
                    let letter = completed.map(|(letter, ids)| {
                        assert!(self.received.join(&ids).unwrap() == letter.0);
                        letter
                    });
                    (pieces.iter().map(|(_, bytes)| bytes.len()).sum(), letter)
                }
            };
            for id in self.lane.take_released() {
                self.received.release(id);
            }
            self.carried += bytes;
            self.free_at_us =
                self.free_at_us.max(self.now * 1_000) + bytes as u64 * 1_000 / self.bytes_per_ms;
            self.confirmations.push_back(self.free_at_us / 1_000 + 40);
            self.longest_queue_ms = self
                .longest_queue_ms
                .max(self.free_at_us / 1_000 - self.now);
            letter
        }
    }

    #[test]
    fn large_message_fills_a_link_of_any_width_and_builds_no_long_queue() {
        for (mbit, bytes, queue_ms_max) in [(1, MB, 600), (10, 5 * MB, 250), (100, 15 * MB, 250)] {
            let mut wire = Wire::new(mbit);
            wire.send(noise(1, bytes), false);
            let (_, age_ms) = wire.arrival();
            assert!(
                age_ms < bytes as u64 / wire.bytes_per_ms * 5 / 4,
                "{mbit}: {age_ms} ms"
            );
            assert!(
                wire.longest_queue_ms < queue_ms_max,
                "{mbit}: {} ms",
                wire.longest_queue_ms
            );
        }
    }

    #[test]
    fn repeat_of_a_message_that_came_too_late_passes_others_and_costs_little() {
        let mut wire = Wire::new(1);
        wire.send(noise(1, 2 * MB), false);
        wire.send(noise(2, 2 * MB), false);
        assert!(wire.arrival().1 > MESSAGE_LIFE_MS_MAX);
        wire.send([vec![7; 3], noise(1, 2 * MB)].concat(), false);
        let (bytes, age_ms) = wire.arrival();
        assert!(
            bytes == 2 * MB + 3 && age_ms < 2_000,
            "{bytes} bytes, {age_ms} ms"
        );
        wire.arrival();
        assert!(wire.carried < 4 * MB + MB / 10, "{}", wire.carried);
        wire.lane.on_time(Millis(wire.now + PIECES_KEPT_MS));
        assert!(wire.lane.is_idle() && wire.lane.pieces.held_bytes() == 0);
    }

    #[test]
    fn shorter_messages_pass_a_large_one_but_do_not_starve_it() {
        let mut wire = Wire::new(1);
        wire.send(noise(0, MB), false);
        for seed in 1..=300 {
            wire.send(noise(seed, 8_000), false);
        }
        let passed = (0..300).take_while(|_| wire.arrival().0 < MB).count();
        assert!((100..150).contains(&passed), "{passed}");
    }

    #[test]
    fn messages_that_nobody_waits_for_any_more_are_not_sent() {
        let mut wire = Wire::new(1);
        for seed in 0..5 {
            wire.send(noise(seed, MB), seed < 4);
        }
        while !wire.lane.is_empty() {
            wire.arrival();
        }
        assert_eq!(wire.carried / MB, 3);
    }

    #[test]
    fn receiver_keeps_a_bounded_number_of_bytes() {
        let mut wire = Wire::new(10);
        for seed in 0..20 {
            wire.send(noise(seed, MB), false);
            wire.arrival();
        }
        let held = wire.lane.pieces.held_bytes();
        assert!(
            (PIECES_KEPT_BYTES..=PIECES_KEPT_BYTES + 2 * MB).contains(&held),
            "{held}"
        );
    }
}

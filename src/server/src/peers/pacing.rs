//! The two directions of a stream on which large messages are paced: turns the decisions of `core::repair::link_lane` into frames,
//! and frames back into messages.
//!
//! Invariant: a message is reported to be in transit only just after the receiver has confirmed a shipment, so a link that stands
//! still extends no timeout.

use super::client::{BATCH_BYTES, BATCH_MAX, OnFramed, enclose};
use super::queue::{OutgoingMessage, Queued};
use crate::runtime::wake_batches::woken_in_batches;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use prost::Message as _;
use rejoin_core::limits::PEER_MESSAGE_SMALL_BYTES;
use rejoin_core::limits::links::{LANE_LATE_MS, LANE_PARCELS_MAX};
use rejoin_core::machine::message::Message;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::names::{Digest, Millis, RequestId};
use rejoin_core::repair::link_lane::{LinkLane, Parcel, Shipment};
use rejoin_core::repair::link_pieces::{PieceError, ReceivedPieces};
use rejoin_sandbox::library::digest_of;
use rejoin_wire::proto::peer::{self as proto, Frame};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// Reads the frames of one stream.
pub struct FrameReader {
    pieces: ReceivedPieces,
    counts: watch::Sender<ShipmentCounts>,
    late_requests: mpsc::Receiver<Vec<RequestId>>,
}

/// Why a stream cannot be read any further.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error(transparent)]
    Piece(#[from] PieceError),
    #[error("the peer's pieces make no frame: {0}")]
    Decode(#[from] prost::DecodeError),
}

/// Since the stream began.
#[derive(Debug, Clone, Copy, Default)]
struct ShipmentCounts {
    /// Those of the peer that have arrived here.
    received: u64,
    /// Those of this node that have arrived there.
    confirmed: u64,
}

/// The frames to send for a queue, and the reader of the same stream.
pub fn open(
    queue: mpsc::Receiver<Queued<OutgoingMessage>>,
    on_framed: OnFramed,
) -> (BoxStream<'static, Frame>, FrameReader) {
    let (counts, watched_counts) = watch::channel(ShipmentCounts::default());
    let (report, late_requests) = mpsc::channel(1);
    let reader = FrameReader {
        pieces: ReceivedPieces::default(),
        counts,
        late_requests,
    };
    let writer = FrameWriter {
        queue,
        on_framed,
        lane: LinkLane::default(),
        counts: watched_counts,
        handled: ShipmentCounts::default(),
        late_requests: report,
        began: Instant::now(),
        reported_at: Millis(0),
        swept_at: Millis(0),
        has_shipped: false,
    };
    let paced = futures_util::stream::unfold(writer, |mut writer| async move {
        let frame = writer.next_frame().await?;
        Some((frame, writer))
    });
    (paced.boxed(), reader)
}

impl FrameReader {
    /// Takes the pieces out of a frame, and puts in the message that they complete.
    pub fn read(&mut self, frame: &mut Frame) -> Result<(), FrameError> {
        if frame.is_shipment || frame.confirmed > 0 {
            self.counts.send_modify(|counts| {
                counts.received += u64::from(frame.is_shipment);
                counts.confirmed = counts.confirmed.max(frame.confirmed);
            });
        }
        for piece in frame.pieces.drain(..) {
            self.pieces.insert(piece.id, &piece.content)?;
        }
        if !frame.joined.is_empty() {
            let joined = Frame::decode(self.pieces.join(&frame.joined)?)?;
            move_messages(joined, frame);
        }
        for id in frame.released.drain(..) {
            self.pieces.release(id);
        }
        Ok(())
    }

    /// This node's requests that are still crossing the link, or whose replies are, as far as that is news with this frame.
    pub fn in_transit(&mut self, frame: &Frame) -> Vec<RequestId> {
        let mut ids = self.late_requests.try_recv().unwrap_or_default();
        let replies = frame.late_replies.iter().take(LANE_PARCELS_MAX);
        ids.extend(replies.map(|id| RequestId {
            life: id.life,
            count: id.count,
        }));
        ids
    }
}

struct FrameWriter {
    queue: mpsc::Receiver<Queued<OutgoingMessage>>,
    on_framed: OnFramed,
    lane: LinkLane<LargeMessage>,
    counts: watch::Receiver<ShipmentCounts>,
    handled: ShipmentCounts,
    late_requests: mpsc::Sender<Vec<RequestId>>,
    began: Instant,
    reported_at: Millis,
    swept_at: Millis,
    /// The last frame was a shipment, so it is the turn of small messages.
    has_shipped: bool,
}

impl FrameWriter {
    /// `None` once the queue is closed and all of it is sent, or the reader is gone, without which nothing is confirmed.
    async fn next_frame(&mut self) -> Option<Frame> {
        let mut first = None;
        let mut is_open = true;
        loop {
            let frame = self.fill(first.take());
            if frame != Frame::default() {
                return Some(frame);
            }
            if !is_open && self.lane.is_empty() {
                return None;
            }
            let sweep = async { tokio::time::sleep(Duration::from_millis(LANE_LATE_MS)).await };
            tokio::select! {
                biased;
                queued = woken_in_batches(self.queue.recv()), if is_open => {
                    is_open = queued.is_some();
                    first = queued;
                }
                changed = self.counts.changed() => changed.ok()?,
                () = sweep, if !self.lane.is_idle() => {}
            }
        }
    }

    /// A frame has either a shipment or small messages, because it states one age for all.
    fn fill(&mut self, first: Option<Queued<OutgoingMessage>>) -> Frame {
        let now = Millis(self.began.elapsed().as_millis() as u64);
        let mut frame = Frame::default();
        if now.since(self.swept_at) >= LANE_LATE_MS {
            self.swept_at = now;
            self.lane.on_time(now);
        }
        self.confirm(&mut frame, now);
        if first.is_none() && !self.has_shipped {
            self.ship(&mut frame, now);
        }
        if !frame.is_shipment {
            self.gather(&mut frame, first, now);
            if frame.envelopes.is_empty() && frame.gossip.is_empty() {
                self.ship(&mut frame, now);
            }
        }
        self.has_shipped = frame.is_shipment;
        frame.released = self.lane.take_released();
        frame
    }

    fn confirm(&mut self, frame: &mut Frame, now: Millis) {
        let counts = *self.counts.borrow_and_update();
        let before = std::mem::replace(&mut self.handled, counts);
        if counts.received > before.received {
            frame.confirmed = counts.received;
        }
        if counts.confirmed > before.confirmed {
            self.lane
                .on_confirmed(counts.confirmed - before.confirmed, now);
            if now.since(self.reported_at) >= LANE_LATE_MS {
                self.reported_at = now;
                self.report_late(frame, now);
            }
        }
    }

    /// Only background work can wait longer, so the messages of reads are not reported.
    fn report_late(&self, frame: &mut Frame, now: Millis) {
        let mut requests = Vec::new();
        for late in self.lane.late(now) {
            let OutgoingMessage::Message(message) = &late.queued.outgoing else {
                continue;
            };
            let id = message.request_id();
            match message {
                Message::Write { .. } | Message::Repair { .. } => requests.push(id),
                Message::Repaired { .. } => frame.late_replies.push(proto::RequestId {
                    life: id.life,
                    count: id.count,
                }),
                _ => {}
            }
        }
        if !requests.is_empty() {
            drop(self.late_requests.try_send(requests)); // The next report repeats it.
        }
    }

    /// Takes small messages from the queue into the frame, and large ones into the lane.
    fn gather(
        &mut self,
        frame: &mut Frame,
        mut first: Option<Queued<OutgoingMessage>>,
        now: Millis,
    ) {
        let mut bytes = 0;
        for _ in 0..BATCH_MAX {
            let Some(queued) = first.take().or_else(|| self.queue.try_recv().ok()) else {
                break;
            };
            if is_large(&queued.outgoing) {
                // A peer asks for the catalog again and again until it has one. More copies would only hold up the first.
                if !(is_catalog(&queued.outgoing)
                    && self
                        .lane
                        .late(now)
                        .any(|late| is_catalog(&late.queued.outgoing)))
                {
                    self.lane.push(LargeMessage::new(queued), now);
                }
                continue;
            }
            if bytes == 0 {
                frame.waited_ms = queued.waited_ms(); // Later messages have waited less.
                frame
                    .envelopes
                    .reserve_exact(BATCH_MAX.min(1 + self.queue.len()));
            }
            bytes += enclose(frame, &queued.outgoing);
            (self.on_framed)(&queued.outgoing);
            if bytes >= BATCH_BYTES {
                break;
            }
        }
    }

    fn ship(&mut self, frame: &mut Frame, now: Millis) {
        let Some(shipment) = self.lane.ship(now) else {
            return;
        };
        frame.is_shipment = true;
        match shipment {
            Shipment::Whole(message) => {
                frame.waited_ms = message.queued.waited_ms();
                (self.on_framed)(&message.queued.outgoing);
                move_messages(message.frame, frame);
            }
            Shipment::Pieces { pieces, completed } => {
                frame.pieces = pieces
                    .into_iter()
                    .map(|(id, content)| proto::Piece { id, content })
                    .collect();
                if let Some((message, ids)) = completed {
                    frame.waited_ms = message.queued.waited_ms();
                    (self.on_framed)(&message.queued.outgoing);
                    frame.joined = ids;
                }
            }
        }
    }
}

/// A message in the lane. It still counts for the bytes of its queue.
struct LargeMessage {
    queued: Queued<OutgoingMessage>,
    /// With this message alone.
    frame: Frame,
    size_bytes: usize,
}

impl LargeMessage {
    fn new(queued: Queued<OutgoingMessage>) -> Self {
        let mut frame = Frame::default();
        enclose(&mut frame, &queued.outgoing);
        Self {
            size_bytes: frame.encoded_len(),
            queued,
            frame,
        }
    }
}

impl Parcel for LargeMessage {
    fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    fn encode(&self) -> Bytes {
        self.frame.encode_to_vec().into()
    }

    fn expires(&self) -> bool {
        match &self.queued.outgoing {
            OutgoingMessage::Message(Message::Write { is_from_hint, .. }) => !is_from_hint,
            OutgoingMessage::Message(Message::Repair { .. } | Message::Repaired { .. }) => false,
            OutgoingMessage::Message(_) | OutgoingMessage::Gossip { .. } => true,
        }
    }

    fn hash(bytes: &[u8]) -> Digest {
        digest_of(bytes)
    }
}

fn is_large(outgoing: &OutgoingMessage) -> bool {
    let bytes = match outgoing {
        OutgoingMessage::Message(message) => message.size_bytes(),
        OutgoingMessage::Gossip { gossip, .. } => gossip.size_bytes(),
    };
    bytes > PEER_MESSAGE_SMALL_BYTES
}

fn is_catalog(outgoing: &OutgoingMessage) -> bool {
    matches!(
        outgoing,
        OutgoingMessage::Gossip {
            gossip: Gossip::Rows { .. } | Gossip::Pulled { .. },
            ..
        }
    )
}

fn move_messages(from: Frame, to: &mut Frame) {
    to.envelopes = from.envelopes;
    to.gossip = from.gossip;
    to.health = from.health;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::client::messages;
    use crate::peers::link::PeerLink;
    use futures_util::FutureExt as _;
    use rejoin_core::causality::dot::{Actor, Incarnation};
    use rejoin_core::causality::object::Object;
    use rejoin_core::causality::version::Version;
    use rejoin_core::coordinator::replica_slot::Standing;

    fn reply(count: u64, words: u32) -> Message {
        let mut object = Object::default();
        let actor = Actor {
            incarnation: Incarnation(1),
            epoch: 1,
        };
        let value: Vec<u8> = (0..words).flat_map(u32::to_le_bytes).collect();
        object.event(actor, Version::value(value, 1));
        Message::ReadReply {
            request_id: RequestId { life: 1, count },
            outcome: Ok(object),
            standing: Standing::Asked,
        }
    }

    /// Carries the frames that are ready, and returns their messages.
    fn carry(from: &mut BoxStream<'static, Frame>, to: &mut FrameReader) -> Vec<Message> {
        let mut arrived = Vec::new();
        while let Some(Some(mut frame)) = from.next().now_or_never() {
            to.read(&mut frame).unwrap();
            for received in messages(frame) {
                if let OutgoingMessage::Message(message) = received.unwrap() {
                    arrived.push(message);
                }
            }
        }
        arrived
    }

    #[tokio::test]
    async fn small_message_passes_a_large_one() {
        let near = PeerLink::default();
        let far = PeerLink::default();
        let (mut forth, mut near_reader) = open(near.accept().1, Box::new(|_| {}));
        let (mut back, mut far_reader) = open(far.accept().1, Box::new(|_| {}));
        let mut sent = [reply(1, 50_000), reply(2, 1)];
        let mut arrived = Vec::new();
        for message in &sent {
            near.send_reply(message.clone()).unwrap();
            arrived.extend(carry(&mut forth, &mut far_reader));
        }
        for _ in 0..50 {
            carry(&mut back, &mut near_reader);
            arrived.extend(carry(&mut forth, &mut far_reader));
        }
        sent.reverse();
        assert!(arrived == sent);
        assert_eq!(near.counts().queued_bytes, 0);
    }
}

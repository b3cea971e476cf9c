//! What this node sends to a peer: frames of messages on a stream, and calls beside the stream.
//!
//! Queued messages share a frame. Does not interpret the messages.

use super::queue::{OutgoingMessage, Queued};
use crate::runtime::wake_batches::woken_in_batches;
use rejoin_core::health::{Ailment, Health};
use rejoin_core::limits::PEER_MESSAGE_BYTES_MAX;
use rejoin_core::membership::gossip::Gossip;
use rejoin_wire::peer::{decode, encode};
use rejoin_wire::proto::peer::Frame;
use rejoin_wire::proto::peer::peer_client::PeerClient;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tonic::transport::Channel;

/// Called for each message whose last byte is put into a frame.
pub type OnFramed = Box<dyn Fn(&OutgoingMessage) + Send + Sync>;

/// Messages of one frame.
pub(super) const BATCH_MAX: usize = 256;
/// The size at which a frame is full.
pub(super) const BATCH_BYTES: usize = 1024 * 1024;

/// A client for the calls beside the stream.
pub fn client(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel)
        .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
}

/// Batches queued peer messages into frames, whole and in order, for a peer that knows no `pacing`.
pub fn frames(
    queue: mpsc::Receiver<Queued<OutgoingMessage>>,
    on_framed: OnFramed,
) -> impl Stream<Item = Frame> + Send + 'static {
    futures_util::stream::unfold((queue, on_framed), async |(mut queue, on_framed)| {
        let first = woken_in_batches(queue.recv()).await?;
        let mut frame = Frame::default();
        frame
            .envelopes
            .reserve_exact(BATCH_MAX.min(1 + queue.len()));
        frame.waited_ms = first.waited_ms(); // Later messages have waited less.
        let mut bytes = enclose(&mut frame, &first.outgoing);
        on_framed(&first.outgoing);
        let mut count = 1;
        while count < BATCH_MAX && bytes < BATCH_BYTES {
            let Ok(next) = queue.try_recv() else { break };
            bytes += enclose(&mut frame, &next.outgoing);
            on_framed(&next.outgoing);
            count += 1;
        }
        Some((frame, (queue, on_framed)))
    })
}

/// Adds a peer message to a frame; returns its size.
pub(super) fn enclose(frame: &mut Frame, outgoing: &OutgoingMessage) -> usize {
    match outgoing {
        OutgoingMessage::Message(message) => {
            frame.envelopes.push(encode(message));
            message.size_bytes()
        }
        OutgoingMessage::Gossip { gossip, health } => {
            frame.is_full = health.lacks_room();
            frame.health = health.bits();
            let gossip = gossip.encode();
            let bytes = gossip.len();
            frame.gossip.push(gossip);
            bytes
        }
    }
}

/// The peer messages of a frame, with an error for each one that cannot be decoded.
pub fn messages(frame: Frame) -> impl Iterator<Item = Result<OutgoingMessage, String>> {
    let message = |envelope| match decode(envelope) {
        Ok(message) => Ok(OutgoingMessage::Message(message)),
        Err(error) => Err(error.to_string()),
    };
    let health = match frame.health {
        0 if frame.is_full => Health::from(Ailment::NearlyFull), // An earlier release says no more.
        bits => Health::from_bits(bits),
    };
    let gossip = move |bytes| match Gossip::decode(bytes) {
        Ok(gossip) => Ok(OutgoingMessage::Gossip { gossip, health }),
        Err(error) => Err(format!("gossip {error}")),
    };
    let messages = frame.envelopes.into_iter().map(message);
    let gossip = frame.gossip.into_iter().map(gossip);
    messages.chain(gossip)
}

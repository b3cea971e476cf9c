//! What this node sends to a peer: frames of messages on a stream, and calls beside the stream.
//!
//! Queued messages share a frame. Does not interpret the messages.

use super::queue::OutgoingMessage;
use rejoin_core::health::Health;
use rejoin_core::limits::PEER_MESSAGE_BYTES_MAX;
use rejoin_core::membership::gossip::Gossip;
use rejoin_wire::peer::{decode, encode};
use rejoin_wire::proto::peer::Frame;
use rejoin_wire::proto::peer::peer_client::PeerClient;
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

/// Adds a peer message to a frame; returns its size.
pub(super) fn enclose(frame: &mut Frame, outgoing: &OutgoingMessage) -> usize {
    match outgoing {
        OutgoingMessage::Message(message) => {
            frame.envelopes.push(encode(message));
            message.size_bytes()
        }
        OutgoingMessage::Gossip { gossip, health } => {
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
    let health = Health::from_bits(frame.health);
    let gossip = move |bytes| match Gossip::decode(bytes) {
        Ok(gossip) => Ok(OutgoingMessage::Gossip { gossip, health }),
        Err(error) => Err(format!("gossip {error}")),
    };
    let messages = frame.envelopes.into_iter().map(message);
    let gossip = frame.gossip.into_iter().map(gossip);
    messages.chain(gossip)
}

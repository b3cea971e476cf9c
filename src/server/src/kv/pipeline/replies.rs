//! What one stream has yet to send, and how it is cut into messages.
//!
//! Invariant: replies take turns, a part at a time, so a large one delays another by one part. Each stays reserved in the
//! connection's budget until its last part has left.

use crate::admission::budget::{QueuedReservation, Reservation};
use prost::Message as _;
use rejoin_core::limits::pipeline::{PIPELINE_MESSAGE_BYTES_MAX, PIPELINE_PART_BYTES_MAX};
use rejoin_wire::proto::v1::{
    PipelineCallsResponse, PipelineClosing, PipelineReady, PipelineReply,
};
use std::collections::VecDeque;

/// The unsent replies and notices of a stream.
#[derive(Default)]
pub struct ReplyQueue {
    pub ready: Option<PipelineReady>,
    pub closing: Option<PipelineClosing>,
    replies: VecDeque<(PipelineReply, QueuedReservation)>,
}

/// A message on its way to the connection, with the reservations of the replies that it completes.
pub struct QueuedMessage {
    pub message: PipelineCallsResponse,
    _reservations: Vec<QueuedReservation>,
}

impl ReplyQueue {
    pub fn push(&mut self, reply: PipelineReply, reservation: Reservation) {
        self.replies.push_back((reply, reservation.queue()));
    }

    pub fn cancel(&mut self, id: u64) {
        self.replies.retain(|(reply, _)| reply.id != id);
    }

    pub fn reply_count(&self) -> usize {
        self.replies.len()
    }

    pub fn is_empty(&self) -> bool {
        self.replies.is_empty() && self.ready.is_none() && self.closing.is_none()
    }

    pub fn next_message(&mut self) -> QueuedMessage {
        let mut replies = Vec::with_capacity(self.replies.len());
        let mut reservations = Vec::with_capacity(self.replies.len());
        let mut bytes = 0;
        while bytes < PIPELINE_MESSAGE_BYTES_MAX / 2
            && let Some((mut reply, reservation)) = self.replies.pop_front()
        {
            let part = if reply.response.len() > PIPELINE_PART_BYTES_MAX {
                let part = PipelineReply {
                    id: reply.id,
                    response: reply.response.split_to(PIPELINE_PART_BYTES_MAX),
                    more: true,
                    ..PipelineReply::default()
                };
                self.replies.push_back((reply, reservation));
                part
            } else {
                reservations.push(reservation);
                reply
            };
            bytes += part.encoded_len();
            replies.push(part);
        }
        QueuedMessage {
            message: PipelineCallsResponse {
                replies,
                ready: self.ready.take(),
                closing: self.closing.take(),
            },
            _reservations: reservations,
        }
    }
}

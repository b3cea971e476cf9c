//! What the gate needs to know of an input that starts a request, and how such an input is refused.
//!
//! Invariant: a refused request has stored nothing, and its reply says so.

use super::gate::RESERVE_MAX;
use crate::runtime::inbox::Input;
use rejoin_core::coordinator::request::{GetError, PutError};
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::message::Message;
use rejoin_core::names::BucketName;
use std::time::{Duration, Instant};

/// A client's request, or a write that a peer has forwarded for its client.
pub struct NewRequest<'a> {
    bucket: &'a BucketName,
    timeout_ms: u64,
    since: Instant,
    /// Its client has given up.
    pub is_abandoned: bool,
}

impl<'a> NewRequest<'a> {
    /// `None` for any other input.
    pub fn new(input: &'a Input) -> Option<Self> {
        let (bucket, &timeout_ms, &since, is_abandoned) = match input {
            Input::Get {
                request,
                timeout_ms,
                since,
                reply,
                ..
            } => (request.key.bucket(), timeout_ms, since, reply.is_closed()),
            Input::Put {
                request,
                timeout_ms,
                since,
                reply,
                ..
            } => (request.key.bucket(), timeout_ms, since, reply.is_closed()),
            Input::List {
                key_range,
                timeout_ms,
                since,
                reply,
                ..
            } => (&key_range.bucket, timeout_ms, since, reply.is_closed()),
            Input::Scan {
                request,
                timeout_ms,
                since,
                reply,
                ..
            } => (&request.bucket, timeout_ms, since, reply.is_closed()),
            Input::Feed {
                request,
                timeout_ms,
                since,
                reply,
            } => (&request.bucket, timeout_ms, since, reply.is_closed()),
            Input::Message {
                message:
                    Message::Forward {
                        request,
                        timeout_ms,
                        ..
                    },
                since,
                ..
            } => (request.key.bucket(), timeout_ms, since, false),
            _ => return None,
        };
        Some(Self {
            bucket,
            timeout_ms,
            since,
            is_abandoned,
        })
    }

    /// The name that clients know.
    pub fn bucket(&self) -> BucketName {
        self.bucket.of(0)
    }

    /// The time that it must have left when it starts.
    pub fn reserve(&self) -> Duration {
        RESERVE_MAX.min(Duration::from_millis(self.timeout_ms) / 2)
    }

    /// The reserve by which the gate charges it. If its timeout is less than requests need now, too many are in progress, and this falls
    /// steeply. A thread with time to spare makes up for that with more turns.
    pub fn urgent_reserve(&self, needed: Duration) -> Duration {
        let timeout = Duration::from_millis(self.timeout_ms);
        if timeout >= needed {
            return self.reserve();
        }
        self.reserve()
            .mul_f64(timeout.div_duration_f64(needed).powi(4))
    }

    /// How much longer it may wait to be started.
    pub fn patience(&self) -> Duration {
        self.left().saturating_sub(self.reserve())
    }

    pub fn left(&self) -> Duration {
        Duration::from_millis(self.timeout_ms).saturating_sub(self.since.elapsed())
    }

    pub fn has_expired(&self) -> bool {
        self.since.elapsed() >= Duration::from_millis(self.timeout_ms)
    }
}

/// Refuses a new request, because so many are waiting. Returns the reply that has to go to a peer.
pub fn refuse(input: Input, limit: usize) -> Option<Effect> {
    let overloaded = GetError::Overloaded { limit };
    match input {
        Input::Get { reply, .. } => drop(reply.send(Err(overloaded))),
        Input::List { reply, .. } => drop(reply.send(Err(overloaded))),
        Input::Scan { reply, .. } => drop(reply.send(Err(overloaded))),
        Input::Feed { reply, .. } => drop(reply.send(Err(overloaded))),
        Input::Put { reply, .. } => drop(reply.send(Err(PutError::Overloaded { limit }))),
        // After `Overloaded`, the peer would stop counting on this node as a replica, which it still is.
        Input::Message { from, message, .. } => {
            let message = Message::ForwardReply {
                request_id: message.request_id(),
                outcome: Err(PutError::too_late()),
            };
            return Some(Effect::Send { to: from, message });
        }
        _ => {}
    }
    None
}

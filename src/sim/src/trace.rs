//! What happened, as a hash over everything and, when asked for, as lines to read.
//!
//! Invariant: the hash does not depend on whether the lines are kept.

use crate::seeds::number;
use rejoin_core::machine::message::Message;
use rejoin_core::names::NodeId;
use rejoin_core::repair::inquiry::TreeAnswer;
use std::collections::VecDeque;
use xxhash_rust::xxh3::Xxh3;

/// Lines shown of a run that failed, unless `REJOIN_LINES` says otherwise.
const LINES_MAX: usize = 120;

pub struct Trace {
    /// None if nothing is recorded.
    hash: Option<Box<Xxh3>>,
    keeps: bool,
    lines_max: usize,
    lines: VecDeque<String>,
}

impl Trace {
    pub fn off() -> Self {
        Self {
            hash: None,
            keeps: false,
            lines_max: 0,
            lines: VecDeque::new(),
        }
    }

    pub fn hashed() -> Self {
        Self {
            hash: Some(Box::default()),
            ..Self::off()
        }
    }

    pub fn kept() -> Self {
        Self {
            keeps: true,
            lines_max: number("REJOIN_LINES").map_or(LINES_MAX, |max| max as usize),
            ..Self::hashed()
        }
    }

    pub fn note(&mut self, at_ms: u64, bytes: &[u8], line: impl FnOnce() -> String) {
        let Some(hash) = &mut self.hash else {
            return;
        };
        hash.update(&at_ms.to_be_bytes());
        hash.update(bytes);
        if self.keeps {
            self.lines.push_back(format!("{at_ms:>7} {}", line()));
            if self.lines.len() > self.lines_max {
                self.lines.pop_front();
            }
        }
    }

    pub(crate) fn note_sent(&mut self, at_ms: u64, from: usize, to: &NodeId, message: &Message) {
        if self.hash.is_some() {
            let line = || format!("n{from} -> {to} {message:?}");
            self.note(at_ms, &hashed_part(message), line);
        }
    }

    /// Keeps no more lines: what led to a violation is worth more than what followed.
    pub fn freeze(&mut self) {
        self.keeps = false;
    }

    pub fn hash(&self) -> u64 {
        self.hash.as_ref().map_or(0, |hash| hash.digest())
    }

    pub fn tail(&self) -> String {
        let lines: Vec<&str> = self.lines.iter().map(String::as_str).collect();
        lines.join("\n")
    }
}

/// What of a message goes into the trace's hash.
fn hashed_part(message: &Message) -> Vec<u8> {
    let request_id = message.request_id();
    let mut bytes = request_id.life.to_be_bytes().to_vec();
    bytes.extend(request_id.count.to_be_bytes());
    match message {
        Message::ReadReply {
            outcome: Ok(object),
            ..
        }
        | Message::Write { object, .. } => bytes.extend(object.encode()),
        Message::Read { .. } => bytes.push(1),
        Message::ReadReply { .. } | Message::ReadMatch { .. } => bytes.push(2),
        Message::OfferReply { refusal, .. } => bytes.push(u8::from(refusal.is_some())),
        Message::WriteReply { outcome, .. } => bytes.push(3 + u8::from(outcome.is_ok())),
        Message::Vote { request, .. } => bytes.extend(request.encode()),
        Message::VoteReply { outcome, .. } => {
            bytes.extend(outcome.iter().flat_map(|it| it.encode()))
        }
        Message::Forward { .. } => bytes.push(5),
        Message::ForwardReply { outcome, .. } => bytes.push(6 + u8::from(outcome.is_ok())),
        Message::Repair { ask, .. } => bytes.extend(ask.size_bytes().to_be_bytes()),
        Message::Repaired { answer, .. } => match &**answer {
            TreeAnswer::Root(root) => bytes.extend(root.to_be_bytes()),
            TreeAnswer::Copies(copies) => {
                bytes.extend(copies.iter().flat_map(|copy| copy.object.encode()))
            }
            other => bytes.extend(other.size_bytes().to_be_bytes()),
        },
        Message::Ping { .. } => bytes.push(8),
        Message::Pong { .. } => bytes.push(9),
        Message::List { .. } | Message::ListReply { .. } => bytes.push(10),
        Message::Scan { .. } | Message::ScanReply { .. } => bytes.push(20),
        Message::Feed { .. } | Message::FeedReply { .. } | Message::FeedChanged { .. } => {
            bytes.push(21)
        }
    }
    bytes
}

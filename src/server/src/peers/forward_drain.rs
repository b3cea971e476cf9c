//! Lets a node stop without leaving the outcome of a forwarded write unknown.
//!
//! A stopping node starts no more forwarded writes, and answers those that it has started. Others may still be on their way when it
//! ends a stream, so its last status says that the stream is *drained*: whatever is unanswered was never started.
//!
//! Invariant: a stream is called drained only if it starts no more writes, and has carried the reply to each one that it started.

use super::link::PeerLink;
use super::pending_requests::refused_by_stop;
use super::queue::OutgoingMessage;
use rejoin_core::limits::IN_FLIGHT_MAX;
use rejoin_core::machine::message::Message;
use rejoin_core::names::RequestId;
use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tonic::Status;
use tonic::metadata::MetadataValue;

/// The metadata of a drained stream's last status.
const DRAINED: &str = "rejoin-drained";
/// How long new writes are held back for the started ones. A healthy cluster finishes those far sooner.
const HOLD: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Replies can get lost, so a stream keeps track of no more writes than several shards can have in flight.
const UNANSWERED_MAX: usize = 4 * IN_FLIGHT_MAX;

/// The forwarded writes of all streams that peers have dialled.
#[derive(Default)]
pub struct ForwardDrain(Mutex<DrainState>);

#[derive(Default)]
struct DrainState {
    phase: DrainPhase,
    streams: Vec<Weak<StreamForwards>>,
}

/// What happens to a forwarded write that arrives now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum DrainPhase {
    #[default]
    Starting,
    /// Its refusal waits. Another node would coordinate it at once, and could let a second conditional write win.
    Holding,
    Refusing,
}

/// The forwarded writes of one stream.
pub struct StreamForwards {
    link: Arc<PeerLink>,
    state: Mutex<StreamState>,
}

#[derive(Default)]
struct StreamState {
    phase: DrainPhase,
    unanswered: HashSet<RequestId>,
    has_lost_track: bool,
    held: Vec<RequestId>,
}

impl ForwardDrain {
    /// Registers a stream that the peer of this link has dialled.
    pub fn add_stream(&self, link: &Arc<PeerLink>) -> Arc<StreamForwards> {
        let mut drain = lock(&self.0);
        let stream = Arc::new(StreamForwards {
            link: Arc::clone(link),
            state: Mutex::new(StreamState {
                phase: drain.phase,
                ..StreamState::default()
            }),
        });
        drain.streams.retain(|stream| stream.strong_count() > 0);
        drain.streams.push(Arc::downgrade(&stream));
        stream
    }

    /// Starts no more forwarded writes, and resolves when the others are answered. The caller bounds the wait.
    pub async fn run(&self) {
        self.enter(DrainPhase::Holding);
        drop(tokio::time::timeout(HOLD, self.all_answered()).await);
        self.enter(DrainPhase::Refusing);
        self.all_answered().await;
    }

    fn enter(&self, phase: DrainPhase) {
        let mut drain = lock(&self.0);
        drain.phase = phase;
        for stream in drain.streams.iter().filter_map(Weak::upgrade) {
            let mut state = lock(&stream.state);
            state.phase = phase;
            for id in std::mem::take(&mut state.held) {
                stream.refuse(id);
            }
        }
    }

    async fn all_answered(&self) {
        let is_answered = || {
            let drain = lock(&self.0);
            let mut streams = drain.streams.iter().filter_map(Weak::upgrade);
            streams.all(|stream| lock(&stream.state).unanswered.is_empty())
        };
        while !is_answered() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl StreamForwards {
    /// Whether a message that has arrived goes on to its recipient. If not, it is answered here.
    pub fn admits(&self, received: &OutgoingMessage) -> bool {
        let OutgoingMessage::Message(Message::Forward { request_id, .. }) = received else {
            return true;
        };
        let mut state = lock(&self.state);
        match state.phase {
            DrainPhase::Starting if state.unanswered.len() >= UNANSWERED_MAX => {
                state.has_lost_track = true;
                state.unanswered = HashSet::from([*request_id]);
            }
            DrainPhase::Starting => drop(state.unanswered.insert(*request_id)),
            DrainPhase::Holding => state.held.push(*request_id),
            DrainPhase::Refusing => self.refuse(*request_id),
        }
        state.phase == DrainPhase::Starting
    }

    /// The last byte of a message is in a frame of this stream.
    pub fn on_framed(&self, sent: &OutgoingMessage) {
        if let OutgoingMessage::Message(Message::ForwardReply { request_id, .. }) = sent {
            lock(&self.state).unanswered.remove(request_id);
        }
    }

    /// Marks the status that ends this stream, if the stream is drained.
    pub fn mark(&self, last: &mut Status) {
        let state = lock(&self.state);
        if state.phase != DrainPhase::Starting
            && state.unanswered.is_empty()
            && !state.has_lost_track
        {
            last.metadata_mut()
                .insert(DRAINED, MetadataValue::from_static("1"));
        }
    }

    fn refuse(&self, id: RequestId) {
        // If there is no room for it, the last status says the same.
        drop(self.link.send_reply(refused_by_stop(id)));
    }
}

/// Whether the peer has started none of the forwarded writes that are unanswered on the stream that ended so.
pub fn is_drained(last: &Status) -> bool {
    last.metadata().contains_key(DRAINED)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use rejoin_core::causality::context::Context;
    use rejoin_core::causality::version::Version;
    use rejoin_core::coordinator::request::PutRequest;
    use rejoin_core::names::{BucketName, Key};

    fn id(count: u64) -> RequestId {
        RequestId { life: 1, count }
    }

    fn forward(count: u64) -> OutgoingMessage {
        let key = Key::new(BucketName::new("b").unwrap(), "k".into()).unwrap();
        let request = PutRequest::new(key, Context::default(), Version::tombstone(0));
        OutgoingMessage::Message(Message::Forward {
            request_id: id(count),
            request: Box::new(request),
            timeout_ms: 100,
            is_fallback: false,
        })
    }

    fn ends_drained(stream: &StreamForwards) -> bool {
        let mut last = Status::unavailable("stopped");
        stream.mark(&mut last);
        is_drained(&last)
    }

    #[tokio::test]
    async fn new_writes_are_refused_only_when_the_started_ones_are_answered() {
        let (drain, link) = (ForwardDrain::default(), Arc::<PeerLink>::default());
        let (_replies, mut queue) = link.accept();
        let (stream, other) = (drain.add_stream(&link), drain.add_stream(&link));
        assert!(!ends_drained(&stream), "a failing node drains nothing");
        assert!(stream.admits(&forward(1)));
        let mut draining = Box::pin(drain.run());
        assert!((&mut draining).now_or_never().is_none());
        assert!(!stream.admits(&forward(2)) && queue.is_empty());

        let reply = OutgoingMessage::Message(refused_by_stop(id(1)));
        other.on_framed(&reply);
        assert!(!ends_drained(&stream), "the reply went on another stream");
        stream.on_framed(&reply);
        draining.await;
        assert!(ends_drained(&stream));

        assert!(!drain.add_stream(&link).admits(&forward(3)));
        for count in [2, 3] {
            let refusal = queue.try_recv().unwrap().outgoing;
            assert!(
                matches!(refusal, OutgoingMessage::Message(it) if it == refused_by_stop(id(count)))
            );
        }
    }

    #[tokio::test]
    async fn stream_that_has_lost_track_is_never_drained() {
        let drain = ForwardDrain::default();
        let stream = drain.add_stream(&Arc::default());
        let last = UNANSWERED_MAX as u64;
        assert!((0..=last).all(|count| stream.admits(&forward(count))));
        stream.on_framed(&OutgoingMessage::Message(refused_by_stop(id(last))));
        drain.run().await;
        assert!(!ends_drained(&stream));
    }
}

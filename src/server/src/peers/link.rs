//! The link to one other node: the state of its connection, and its send queues.
//!
//! A request goes out on the stream that this node dialled, a reply on the stream on which its request came.
//!
//! In a large cluster an idle link *rests*: its connection is closed, but it still counts as connected and accepts messages. The
//! first of them wakes it, and they wait for the handshake. Only a failed handshake disconnects it.
//!
//! Invariant: a request that is refused here certainly never left the node; an accepted request is answered, or fails when its
//! stream breaks.

use super::demand::{Demand, Traffic};
use super::name_claim::NameHolder;
use super::pending_requests::{Asked, Unanswered, asked, broken, refused_by_stop};
use super::queue::{Load, OutgoingMessage, Queued};
use crate::runtime::shard_router::ShardRouter;
use rejoin_core::health::Health;
use rejoin_core::limits::PEER_QUEUE_MAX;
use rejoin_core::machine::message::Message;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::names::NodeId;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc};
use tonic::transport::Channel;

/// The most streams held for one peer; more means that the peer dials without closing old streams.
const STREAMS_MAX: usize = 8;

/// One other node.
#[derive(Default)]
pub struct PeerLink {
    /// Guards the streams' queues and the pending requests; never held over an await.
    state: Mutex<LinkState>,
    load: Load,
    /// Which process has the node's name.
    pub name: Arc<NameHolder>,
    /// Held while the shards are told that the connection came up or broke: they are told in that order.
    telling: tokio::sync::Mutex<()>,
    /// Notified when a resting link is woken, and when that has succeeded or failed.
    phase_changed: Notify,
    /// Notified when the peer has dialled this node.
    accepted: Notify,
}

/// What the metrics show of a link.
#[derive(Debug, Clone, Copy)]
pub struct LinkCounts {
    pub connects: u64,
    pub queued_bytes: u64,
    /// Requests without an answer yet.
    pub pending: u64,
    pub replies: u64,
    /// The total time from those requests to their replies.
    pub reply_wait: Duration,
}

/// The part of these counts that only grows.
#[derive(Default)]
struct LinkTotals {
    connects: u64,
    replies: u64,
    reply_wait: Duration,
}

/// The state of the connection that this node dials.
#[derive(Default)]
enum LinkPhase {
    #[default]
    Disconnected,
    /// The channel serves other calls over the same connection.
    Open(Channel),
    Resting {
        /// The messages for the next stream.
        queue: mpsc::Receiver<Queued<OutgoingMessage>>,
        is_woken: bool,
    },
}

#[derive(Default)]
struct LinkState {
    /// The queue of the stream that this node dialled; `None` while it is not connected.
    requests: Option<mpsc::Sender<Queued<OutgoingMessage>>>,
    phase: LinkPhase,
    demand: Demand,
    /// The connection is open only while it has traffic, so gossip prefers one that the peer has dialled.
    may_rest: bool,
    /// The queues of the streams that the peer dialled, latest last. There are briefly several when it reconnects.
    replies: Vec<mpsc::Sender<Queued<OutgoingMessage>>>,
    /// It was dialled since the process started, however that ended.
    was_dialled: bool,
    /// The queue of the stream that the peer used last: an opened but unused stream gets no reply.
    spoken: Option<mpsc::Sender<Queued<OutgoingMessage>>>,
    /// Requests that were sent and not answered, and when they were sent.
    asked: Unanswered<(Asked, Instant)>,
    /// The stream has ended, and the peer has started none of the forwarded writes among those requests.
    is_drained: bool,
    totals: LinkTotals,
    /// As the peer last said.
    health: Health,
}

impl PeerLink {
    pub(super) fn new(load: Load) -> Self {
        Self {
            load,
            ..Self::default()
        }
    }

    /// Queues a message. The error is the reply for the sender: the request certainly did not leave.
    pub(super) fn send(&self, message: Message) -> Result<(), Option<Box<Message>>> {
        match asked(&message) {
            Some(kind) => self.send_request(kind, message),
            None if matches!(message, Message::Ping { .. }) => self.send_probe(message),
            None => self.send_reply(message),
        }
    }

    fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send_request(&self, kind: Asked, message: Message) -> Result<(), Option<Box<Message>>> {
        let weight = self.load.take(message.size_bytes());
        let mut state = self.lock();
        let request_id = message.request_id();
        let (Some(requests), Some(weight)) = (&state.requests, weight) else {
            return Err(message.undelivered().map(Box::new));
        };
        match requests.try_send(Queued::now(OutgoingMessage::Message(message), weight)) {
            Ok(()) => {
                let now = Instant::now();
                state.asked.insert(request_id, (kind, now), now);
                let traffic = match kind {
                    Asked::Repair => Traffic::Background,
                    _ => Traffic::Client,
                };
                self.on_sent(&mut state, traffic, now);
                Ok(())
            }
            Err(error) => match error.into_inner().outgoing {
                OutgoingMessage::Message(message) => Err(message.undelivered().map(Box::new)),
                OutgoingMessage::Gossip { .. } => Err(None),
            },
        }
    }

    /// Probes are not tracked as pending: a lost probe is not reported.
    fn send_probe(&self, message: Message) -> Result<(), Option<Box<Message>>> {
        let Some(weight) = self.load.take(message.size_bytes()) else {
            return Err(None);
        };
        let mut state = self.lock();
        self.on_sent(&mut state, Traffic::Background, Instant::now());
        match &state.requests {
            Some(requests) => requests
                .try_send(Queued::now(OutgoingMessage::Message(message), weight))
                .map_err(|_| None),
            None => Err(None),
        }
    }

    /// Queues a reply. If there is no room for it, the peer is told so, and can ask other nodes.
    pub fn send_reply(&self, message: Message) -> Result<(), Option<Box<Message>>> {
        let weigh = |message: Message| Some((self.load.take(message.size_bytes())?, message));
        let refusal = message.withheld();
        let Some((weight, message)) = weigh(message).or_else(|| weigh(refusal?)) else {
            return Err(None);
        };
        match self.lock().reply_queue() {
            Some(replies) => replies
                .try_send(Queued::now(OutgoingMessage::Message(message), weight))
                .map_err(|_| None),
            None => Err(None),
        }
    }

    pub(super) fn send_gossip(&self, gossip: Gossip, health: Health) {
        let weight = self.load.take(gossip.size_bytes());
        let mut state = self.lock();
        let prefers_theirs = state.may_rest || state.channel().is_none();
        let stream = if prefers_theirs && state.reply_queue().is_some() {
            state.reply_queue()
        } else {
            self.on_sent(&mut state, Traffic::Background, Instant::now());
            state.requests.as_ref()
        };
        let sent = stream.zip(weight).map(|(stream, weight)| {
            let queued = Queued::now(OutgoingMessage::Gossip { gossip, health }, weight);
            stream.try_send(queued).is_ok()
        });
        if sent != Some(true) {
            tracing::trace!("dropped gossip that could not be sent");
        }
    }

    fn on_sent(&self, state: &mut LinkState, traffic: Traffic, now: Instant) {
        state.demand.on_sent(traffic, now);
        if let LinkPhase::Resting { is_woken, .. } = &mut state.phase
            && !std::mem::replace(is_woken, true)
        {
            self.phase_changed.notify_waiters();
        }
    }

    /// Whether the link is open or rests.
    pub fn is_connected(&self) -> bool {
        self.lock().requests.is_some()
    }

    /// Whether the connection was closed for lack of traffic, and is not open again yet.
    pub fn is_resting(&self) -> bool {
        matches!(self.lock().phase, LinkPhase::Resting { .. })
    }

    /// Whether a stream is open, whichever side dialled it.
    pub fn has_stream(&self) -> bool {
        let state = self.lock();
        state.channel().is_some() || state.reply_queue().is_some()
    }

    /// Ends an idle stream in good order: it still carries what was queued, and the peer then ends its half.
    pub fn rest_if_idle(&self, now: Instant) {
        let mut state = self.lock();
        state.may_rest = true;
        if state.channel().is_some() && state.demand.is_idle(state.asked.len() > 0, now) {
            let (requests, queue) = mpsc::channel(PEER_QUEUE_MAX);
            state.requests = Some(requests);
            state.asked = Unanswered::default();
            state.phase = LinkPhase::Resting {
                queue,
                is_woken: false,
            };
        }
    }

    /// The opposite of `rest_if_idle`.
    pub fn keep_open(&self) {
        self.lock().may_rest = false;
        self.wake();
    }

    /// Has a resting link dialled, and keeps an open one from resting for a while.
    pub fn wake(&self) {
        self.on_sent(&mut self.lock(), Traffic::Background, Instant::now());
    }

    /// Resolves when a resting link has to be dialled.
    pub async fn woken(&self) {
        self.wait_while(|phase| {
            matches!(
                phase,
                LinkPhase::Resting {
                    is_woken: false,
                    ..
                }
            )
        })
        .await;
    }

    /// Registers the new stream of a resting link, and returns its send queue.
    pub fn resume(&self, channel: Channel) -> Option<mpsc::Receiver<Queued<OutgoingMessage>>> {
        self.on_heard(Instant::now());
        self.set_phase(&mut self.lock(), LinkPhase::Open(channel))
    }

    /// Returns the messages that have waited, if the link rested.
    fn set_phase(
        &self,
        state: &mut LinkState,
        phase: LinkPhase,
    ) -> Option<mpsc::Receiver<Queued<OutgoingMessage>>> {
        self.phase_changed.notify_waiters();
        match std::mem::replace(&mut state.phase, phase) {
            LinkPhase::Resting { queue, .. } => Some(queue),
            LinkPhase::Disconnected | LinkPhase::Open(_) => None,
        }
    }

    /// A channel for a call. Dials a resting link, which takes no longer than the dialler's timeouts.
    pub async fn reach(&self) -> Option<Channel> {
        self.wake();
        self.wait_while(|phase| matches!(phase, LinkPhase::Resting { is_woken: true, .. }))
            .await;
        self.channel()
    }

    async fn wait_while(&self, holds: fn(&LinkPhase) -> bool) {
        loop {
            let changed = self.phase_changed.notified();
            if !holds(&self.lock().phase) {
                return;
            }
            changed.await;
        }
    }

    /// Resolves when the peer has dialled this node since the last call.
    pub async fn accepted(&self) {
        self.accepted.notified().await;
    }

    /// Records a frame on the stream that this node dialled.
    pub fn on_heard(&self, now: Instant) {
        self.lock().demand.on_heard(now);
    }

    /// The time since the last such frame.
    pub fn silence(&self) -> Duration {
        self.lock().demand.silence(Instant::now())
    }

    pub fn note_health(&self, health: Health) {
        self.lock().health = health;
    }

    /// What is wrong with the peer, as its last gossip said.
    pub fn health(&self) -> Health {
        self.lock().health
    }

    /// Whether it is known if the peer can be reached: it was connected, or it refused, or it did not answer in time.
    pub fn was_dialled(&self) -> bool {
        self.lock().was_dialled
    }

    /// Records a failed attempt to reach the peer. Returns whether it was the first.
    pub fn on_not_reached(&self) -> bool {
        !std::mem::replace(&mut self.lock().was_dialled, true)
    }

    /// The channel of the connection, if it is open now.
    pub fn channel(&self) -> Option<Channel> {
        self.lock().channel().cloned()
    }

    /// Registers the stream that this node dialled and notifies the shards. Returns its send queue; `None` if there is a stream
    /// already. `met` receives the link to disconnect when the stream ends, even if this future is cancelled.
    pub async fn connect(
        self: &Arc<Self>,
        peer: &NodeId,
        channel: Channel,
        shard_router: &ShardRouter,
        met: &mut Option<(NodeId, Arc<Self>)>,
    ) -> Option<mpsc::Receiver<Queued<OutgoingMessage>>> {
        let _told = self.telling.lock().await;
        let (requests, queue) = mpsc::channel(PEER_QUEUE_MAX);
        {
            let mut state = self.lock();
            if state.requests.is_some() {
                return None;
            }
            state.was_dialled = true;
            state.totals.connects += 1;
            state.requests = Some(requests);
            state.phase = LinkPhase::Open(channel);
            state.demand.on_heard(Instant::now());
        }
        *met = Some((peer.clone(), Arc::clone(self)));
        shard_router.tell_of(peer, true).await;
        Some(queue)
    }

    /// Requests that were sent and have neither been answered nor failed.
    pub fn unanswered(&self) -> usize {
        self.lock().asked.len()
    }

    pub fn on_answer(&self, message: &Message) {
        if matches!(
            message,
            Message::Pong { .. } | Message::OfferReply { refusal: None, .. }
        ) {
            return; // A peer sends these beside its reply, with the same id.
        }
        let mut state = self.lock();
        if let Some((_, sent)) = state.asked.remove(message.request_id()) {
            state.totals.replies += 1;
            state.totals.reply_wait += sent.elapsed();
        }
    }

    pub fn counts(&self) -> LinkCounts {
        let state = self.lock();
        LinkCounts {
            connects: state.totals.connects,
            queued_bytes: self.load.bytes() as u64,
            pending: state.asked.len() as u64,
            replies: state.totals.replies,
            reply_wait: state.totals.reply_wait,
        }
    }

    /// The peer has drained the stream that this node dialled. `disconnect` follows.
    pub fn on_drained(&self) {
        self.lock().is_drained = true;
    }

    /// The stream that this node dialled has ended, or a resting link has got none: fails all its pending requests.
    pub async fn disconnect(&self, peer: &NodeId, shard_router: &ShardRouter) {
        let _told = self.telling.lock().await;
        let mut unsent = Vec::new();
        let (asked, is_drained) = {
            let mut state = self.lock();
            state.requests = None;
            if let Some(mut queue) = self.set_phase(&mut state, LinkPhase::Disconnected) {
                while let Ok(queued) = queue.try_recv() {
                    if let OutgoingMessage::Message(message) = queued.outgoing {
                        state.asked.remove(message.request_id());
                        unsent.extend(message.undelivered());
                    }
                }
            }
            (state.asked.take(), std::mem::take(&mut state.is_drained))
        };
        shard_router.tell_of(peer, false).await;
        for refusal in unsent {
            shard_router.deliver(peer, refusal).await;
        }
        for (request_id, (kind, _)) in asked {
            let failure = match kind {
                Asked::Forward if is_drained => refused_by_stop(request_id),
                _ => broken(request_id, kind),
            };
            shard_router.deliver(peer, failure).await;
        }
    }

    /// Registers a stream that the peer dialled. Returns its reply queue.
    pub fn accept(
        &self,
    ) -> (
        mpsc::Sender<Queued<OutgoingMessage>>,
        mpsc::Receiver<Queued<OutgoingMessage>>,
    ) {
        let (replies, queue) = mpsc::channel(PEER_QUEUE_MAX);
        let mut state = self.lock();
        if state.replies.len() >= STREAMS_MAX {
            state.replies.remove(0);
        }
        state.replies.push(replies.clone());
        self.accepted.notify_one();
        (replies, queue)
    }

    /// Records traffic on a stream that the peer dialled, which marks it as the stream in use.
    pub fn on_spoken(&self, replies: &mpsc::Sender<Queued<OutgoingMessage>>) {
        let mut state = self.lock();
        let is_known = state.spoken.as_ref();
        if is_known.is_none_or(|spoken| !spoken.same_channel(replies)) {
            state.spoken = Some(replies.clone());
        }
    }

    /// A stream that the peer dialled is gone; the others stay.
    pub fn abandon(&self, replies: &mpsc::Sender<Queued<OutgoingMessage>>) {
        let mut state = self.lock();
        state.spoken.take_if(|spoken| spoken.same_channel(replies));
        state.replies.retain(|other| !other.same_channel(replies));
    }
}

impl LinkState {
    fn channel(&self) -> Option<&Channel> {
        match &self.phase {
            LinkPhase::Open(channel) => Some(channel),
            LinkPhase::Disconnected | LinkPhase::Resting { .. } => None,
        }
    }

    /// Where the peer waits for replies.
    fn reply_queue(&self) -> Option<&mpsc::Sender<Queued<OutgoingMessage>>> {
        self.spoken.as_ref().or(self.replies.last())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::inbox::Input;
    use crate::runtime::shard_router::ShardHandle;
    use futures_util::FutureExt as _;
    use rejoin_core::causality::context::Context;
    use rejoin_core::causality::dot::{Actor, Incarnation};
    use rejoin_core::causality::object::Object;
    use rejoin_core::causality::version::Version;
    use rejoin_core::coordinator::replica_slot::Standing;
    use rejoin_core::coordinator::request::{PutError, PutRequest};
    use rejoin_core::limits::PEER_QUEUE_BYTES_MAX;
    use rejoin_core::machine::message::ReplicaFailure;
    use rejoin_core::names::{BucketName, Key, RequestId};
    use rejoin_core::ring::partition::Partitions;
    use tonic::transport::Endpoint;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn pong(count: u64) -> Message {
        let request_id = RequestId { life: 1, count };
        Message::Pong {
            request_id,
            health: Health::default(),
        }
    }

    #[test]
    fn replies_go_to_the_stream_that_the_peer_uses_not_to_the_latest() {
        let link = PeerLink::default();
        let (used, mut used_queue) = link.accept();
        link.on_spoken(&used);
        let (unused, mut unused_queue) = link.accept();
        assert!(link.send(pong(1)).is_ok());
        assert!(used_queue.try_recv().is_ok() && unused_queue.try_recv().is_err());
        link.abandon(&unused);
        assert!(link.send(pong(2)).is_ok());
        assert!(used_queue.try_recv().is_ok());
        let (next, mut next_queue) = link.accept();
        link.abandon(&used);
        assert!(link.send(pong(3)).is_ok());
        assert!(next_queue.try_recv().is_ok());
        link.abandon(&next);
        assert!(link.send(pong(4)).is_err());
    }

    #[test]
    fn a_reply_that_there_is_no_room_for_is_told_as_overload_and_acknowledgements_pass() {
        let link = PeerLink::default();
        let (replies, mut queue) = link.accept();
        link.on_spoken(&replies);
        let reply = |count: u64| {
            let mut object = Object::default();
            let actor = Actor {
                incarnation: Incarnation(1),
                epoch: 1,
            };
            object.event(actor, Version::value(vec![0; PEER_QUEUE_BYTES_MAX / 2], 1));
            Message::ReadReply {
                request_id: RequestId { life: 1, count },
                outcome: Ok(object),
                standing: Standing::Asked,
            }
        };
        for count in 0..3 {
            assert!(link.send(reply(count)).is_ok());
        }
        assert!(link.send(pong(3)).is_ok());
        let mut told = Vec::new();
        while let Ok(queued) = queue.try_recv() {
            let OutgoingMessage::Message(message) = queued.outgoing else {
                panic!("nobody gossips");
            };
            told.push(match message {
                Message::ReadReply { outcome, .. } => outcome.err(),
                _ => None,
            });
        }
        let overloaded = Some(ReplicaFailure::Overloaded);
        assert_eq!(told, [None, overloaded.clone(), overloaded, None]);
        assert!(link.send(reply(4)).is_ok());
        let next = queue.try_recv().expect("there is room again").outgoing;
        assert!(matches!(next, OutgoingMessage::Message(message) if !message.is_failure()));
    }

    #[tokio::test]
    async fn shards_hear_of_the_end_of_a_connection_before_they_hear_of_the_next() {
        let (inbox, mut queue) = mpsc::channel(1);
        let partitions = Partitions::new(4).expect("in bounds");
        let shard_router = ShardRouter::new(partitions, vec![ShardHandle { inbox, life: 1 }]);
        let channel = Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
        let link: Arc<PeerLink> = Arc::default();
        let peer = node("n2");
        let (mut met, mut met_again) = (None, None);
        let first = link.connect(&peer, channel.clone(), &shard_router, &mut met);
        assert!(first.await.is_some());
        // The inbox is full, so notifying the shards waits.
        let ending = link.disconnect(&peer, &shard_router);
        let starting = link.connect(&peer, channel, &shard_router, &mut met_again);
        let listening = async {
            let mut heard = Vec::new();
            while heard.len() < 3 {
                tokio::task::yield_now().await;
                match queue.recv().await {
                    Some(Input::Peer { is_connected, .. }) => heard.push(is_connected),
                    _ => break,
                }
            }
            heard
        };
        let ((), started, heard) = tokio::join!(ending, starting, listening);
        assert!(started.is_some());
        assert_eq!(heard, [true, false, true]);
    }

    fn lazy_channel() -> Channel {
        Endpoint::from_static("http://127.0.0.1:1").connect_lazy()
    }

    /// A link that has rested until a put was forwarded over it, and its only shard.
    async fn woken_by_a_put() -> (Arc<PeerLink>, ShardRouter, mpsc::Receiver<Input>) {
        let (inbox, mut inputs) = mpsc::channel(8);
        let partitions = Partitions::new(4).expect("in bounds");
        let shards = ShardRouter::new(partitions, vec![ShardHandle { inbox, life: 1 }]);
        let link: Arc<PeerLink> = Arc::default();
        let first = link
            .connect(&node("n2"), lazy_channel(), &shards, &mut None)
            .await;
        inputs.try_recv().expect("the shard is told");
        link.rest_if_idle(Instant::now() + Duration::from_secs(3_600));
        assert!(first.expect("it was connected").is_closed());
        assert!(link.is_connected() && link.woken().now_or_never().is_none());
        let key = Key::new(BucketName::new("b").expect("a good name"), "k".into());
        let put = Message::Forward {
            request_id: RequestId { life: 1, count: 1 },
            request: Box::new(PutRequest::new(
                key.expect("a good key"),
                Context::default(),
                Version::tombstone(0),
            )),
            timeout_ms: 100,
            is_fallback: false,
        };
        assert!(link.send_request(Asked::Forward, put).is_ok());
        assert!(link.woken().now_or_never().is_some());
        (link, shards, inputs)
    }

    #[tokio::test]
    async fn requests_and_calls_wait_for_a_resting_link_and_shards_notice_nothing() {
        let (link, _, inputs) = woken_by_a_put().await;
        let (channel, queue) = tokio::join!(link.reach(), async { link.resume(lazy_channel()) });
        assert!(channel.is_some() && inputs.is_empty());
        assert_eq!(queue.expect("it rested").len(), 1);
    }

    #[tokio::test]
    async fn pong_with_the_id_of_a_request_is_not_its_reply() {
        let (link, ..) = woken_by_a_put().await;
        link.on_answer(&pong(1));
        assert_eq!(link.unanswered(), 1);
    }

    #[tokio::test]
    async fn unanswered_put_is_known_not_to_be_stored_only_if_its_stream_was_drained() {
        for is_drained in [false, true] {
            let (link, shards, mut inputs) = woken_by_a_put().await;
            link.resume(lazy_channel());
            if is_drained {
                link.on_drained();
            }
            link.disconnect(&node("n2"), &shards).await;
            inputs.try_recv().expect("the shard is told");
            let Ok(Input::Message {
                message: Message::ForwardReply { outcome, .. },
                ..
            }) = inputs.try_recv()
            else {
                panic!("the put is not answered");
            };
            assert_eq!(matches!(outcome, Err(PutError::NotStored(_))), is_drained);
            assert!(!link.lock().is_drained, "the next stream starts afresh");
        }
    }

    #[tokio::test]
    async fn a_put_that_waited_for_a_failed_dial_is_known_not_to_be_stored() {
        let (link, shards, mut inputs) = woken_by_a_put().await;
        let peer = node("n2");
        let (channel, ()) = tokio::join!(link.reach(), link.disconnect(&peer, &shards));
        assert!(channel.is_none() && !link.is_connected());
        assert!(matches!(
            inputs.try_recv(),
            Ok(Input::Peer {
                is_connected: false,
                ..
            })
        ));
        let Ok(Input::Message {
            message: Message::ForwardReply { outcome, .. },
            ..
        }) = inputs.try_recv()
        else {
            panic!("the put is not answered");
        };
        assert!(matches!(outcome, Err(PutError::NotStored(_))) && inputs.is_empty());
    }
}

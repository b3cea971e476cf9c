//! Keeps the link to another node connected: dials it at the start, after a failure, and when it is woken from rest.
//!
//! A resting link keeps the peer's name for the process that it last spoke to. Does not interpret the messages.
//!
//! Invariant: a peer counts as connected only after both sides have identified themselves (`handshake`).

use super::handle::Hearing;
use super::streams::{PeerContext, PeerFilter, PeerMisfit, check_fit, until_misfit};
use crate::peers::certificates::{connect, peer_url};
use crate::peers::client::{client, messages};
use crate::peers::forward_drain::is_drained;
use crate::peers::handshake::{PeerProcess, check_named};
use crate::peers::link::PeerLink;
use crate::peers::name_claim::NameTaken;
use crate::peers::pacing::{self, FrameReader};
use crate::peers::queue::{FrameAge, OutgoingMessage, Queued};
use crate::runtime::inbox::Input;
use anyhow::Context as _;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _};
use rejoin_core::limits::links::{REDIAL_MS_MAX, REDIAL_MS_PER_NODE};
use rejoin_core::limits::transport::{PEER_CONNECTION_WINDOW_BYTES, PEER_STREAM_WINDOW_BYTES};
use rejoin_core::membership::mesh::is_sparse;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::names::NodeId;
use rejoin_security::revocation_guard::RevocationGuard;
use rejoin_wire::proto::peer::Frame;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio_stream::Stream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// A peer that is silent for longer is gone, or so busy that others should be asked.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// From the first packet to the peer's handshake.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The interval between checks of a peer that another task has already dialled.
const AGAIN_INTERVAL: Duration = Duration::from_secs(1);
/// The retry interval after either side refused the other's certificate: an operator has to act first, and each attempt adds a
/// line to the peer's log.
const REFUSED_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between checks of a seed that need not be dialled.
const SEED_INTERVAL: Duration = Duration::from_secs(10);

/// The node to dial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DialTarget {
    /// A node that is known by name.
    Node(NodeId),
    /// Any node at the address; the handshake gives its name (4.8.2).
    Seed,
}

/// Dials one address again and again until `stopping` says so.
pub async fn keep_connected(
    target: DialTarget,
    address: String,
    exchange: PeerContext,
    mut stopping: watch::Receiver<bool>,
) {
    let mut backoff = BACKOFF_MIN;
    let mut complaint = Complaint::default();
    let mut seen = match &target {
        DialTarget::Node(peer) => Some(peer.clone()),
        DialTarget::Seed => None,
    };
    loop {
        let mut met = None;
        let dialled = tokio::select! {
            dialled = exchange.dial(&address, &mut seen, &mut met) => Some(dialled),
            _ = stopping.wait_for(|stop| *stop) => None,
        };
        let Some(dialled) = dialled else {
            return exchange.part(met).await;
        };
        let is_lasting = dialled.is_err() && backoff == BACKOFF_MAX;
        let pause = match dialled {
            Ok(Dialled::Served) => {
                backoff = BACKOFF_MIN;
                backoff
            }
            Ok(Dialled::NotNeeded) => match &target {
                DialTarget::Node(_) => AGAIN_INTERVAL,
                DialTarget::Seed => SEED_INTERVAL,
            },
            Err(error) if is_taken(&error) => {
                complaint.say(&target, &address, format!("{error:#}"));
                backoff // The other process may have ended a moment ago.
            }
            Err(error) => {
                if let DialTarget::Node(peer) = &target
                    && let Some(link) = exchange.peers.meet(peer)
                    && link.on_not_reached()
                {
                    exchange.shard_router.tell_of(peer, false).await;
                }
                if let Some(refusal) = error
                    .downcast_ref::<Status>()
                    .filter(|status| status.code() == Code::FailedPrecondition)
                {
                    complaint.say(&target, &address, refusal.message().to_owned());
                } else if error.is::<PeerMisfit>() {
                    complaint.say(&target, &address, error.to_string());
                }
                let is_refused = complaint.about(&target, &address, format!("{error:#}"));
                if target == DialTarget::Seed {
                    seen = None; // Another node may have the address now.
                }
                if is_refused {
                    REFUSED_INTERVAL
                } else {
                    backoff
                }
            }
        };
        exchange.part(met).await;
        let pausing = async {
            tokio::time::sleep(pause).await;
            if let Some(peer) = seen.as_ref().filter(|_| is_lasting) {
                exchange.spread_redials(peer).await;
            }
        };
        tokio::select! {
            () = pausing => {}
            _ = stopping.wait_for(|stop| *stop) => break,
        }
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

/// Logs once why the connection to a running peer fails, because an operator has to fix it. Ignores peers that are down.
#[derive(Default)]
struct Complaint {
    last: String,
}

impl Complaint {
    fn say(&mut self, target: &DialTarget, address: &str, error: String) {
        if error != self.last {
            tracing::warn!(dialled = ?target, address, error, "not connected");
            self.last = error;
        }
    }

    /// Returns whether the error needs an operator.
    fn about(&mut self, target: &DialTarget, address: &str, error: String) -> bool {
        let is_refusal = ["certificate", "alert", "corrupt message"]
            .iter()
            .any(|word| error.contains(word));
        match is_refusal && error != self.last {
            true => tracing::warn!(dialled = ?target, address, error, "not connected"),
            false => tracing::debug!(dialled = ?target, address, error, "not connected"),
        }
        if is_refusal {
            self.last = error;
        }
        is_refusal
    }
}

/// Whether there is no connection because another process has the name, here or there.
fn is_taken(error: &anyhow::Error) -> bool {
    let status = error.downcast_ref::<Status>();
    let is_refused = status.is_some_and(|status| status.code() == Code::AlreadyExists);
    is_refused || error.downcast_ref::<NameTaken>().is_some()
}

enum Dialled {
    /// It was up for a while.
    Served,
    /// The peer is already connected, or is this node itself.
    NotNeeded,
}

impl PeerContext {
    /// Connects, and serves the stream until it breaks. `seen` is the node expected or last seen at the address; `met` receives
    /// the link to disconnect when the stream ends.
    async fn dial(
        &self,
        address: &str,
        seen: &mut Option<NodeId>,
        met: &mut Option<(NodeId, Arc<PeerLink>)>,
    ) -> anyhow::Result<Dialled> {
        let known = seen.as_ref().and_then(|peer| self.peers.link(peer));
        let is_me = seen.as_ref() == Some(self.peers.me());
        if is_me || self.peers.is_closed() || known.is_some_and(|link| link.is_connected()) {
            return Ok(Dialled::NotNeeded);
        }
        let opened = self.open(address, seen.as_ref(), false).await?;
        let process = opened.peer.clone();
        let peer = process.node.clone();
        let is_seed = seen.is_none();
        if let Some(expected) = seen {
            anyhow::ensure!(peer == *expected, "{address} is {peer}, not {expected}");
        }
        let link = self.peers.meet(&peer).context("too many nodes are known")?;
        *seen = Some(peer.clone());
        if peer == *self.peers.me() {
            return Ok(Dialled::NotNeeded);
        }
        self.admit(&process)?;
        let mut claim = link
            .name
            .claim(&process, |disk| self.membership.has_departed(&peer, disk))?;
        let (channel, shard_router) = (opened.channel.clone(), &self.shard_router);
        let Some(queue) = link.connect(&peer, channel, shard_router, met).await else {
            self.membership.seed(peer);
            return Ok(Dialled::NotNeeded);
        };
        let reader = opened.start(queue)?;
        tracing::info!(%peer, address, "connected");
        if is_seed {
            self.membership.seed(peer.clone());
        }
        self.membership.met(peer.clone());
        let disk = opened.disk;
        let reason = tokio::select! {
            reason = self.serve_link(address, &link, opened, reader) => reason,
            why = self.peers.closed() => why,
            () = claim.displaced() => "another process has taken its name".to_owned(),
            () = self.rollback.held() => "the disk of this node went backwards".to_owned(),
            why = self.changed(&process, disk) => why,
            misfit = until_misfit(&self.membership, &process) => misfit.to_string(),
        };
        tracing::info!(%peer, reason, "disconnected");
        Ok(Dialled::Served)
    }

    fn admit(&self, peer: &PeerProcess) -> anyhow::Result<()> {
        if let Hearing::Departed = self.membership.hearing(&peer.node, peer.disk) {
            anyhow::bail!("{} has left the cluster with disk {}", peer.node, peer.disk);
        }

        check_fit(&self.membership, peer)?;
        Ok(self.rollback.check(peer)?)
    }

    /// Serves one stream after another, with rests in between, until one breaks or cannot be opened; says why.
    async fn serve_link(
        &self,
        address: &str,
        link: &PeerLink,
        mut opened: Opened,
        mut reader: FrameReader,
    ) -> String {
        let (node, process) = (
            opened.peer.node.clone(),
            (opened.peer.process, opened.peer.disk),
        );
        loop {
            tokio::select! {
                ended = self.serve(&opened.peer, link, &mut opened.incoming, reader) => match ended {
                    Ok(()) if link.is_resting() => {}
                    Ok(()) => return "the peer closed the stream".to_owned(),
                    Err(status) => {
                        if is_drained(&status) {
                            link.on_drained();
                        }
                        return status.message().to_owned();
                    }
                },
                () = is_cut(&mut opened.revocation_guard) => return "the certificate of the peer is revoked".to_owned(),
            }
            drop(opened);
            link.woken().await;
            let resuming = async {
                let opened = self.open(address, Some(&node), true).await?;
                let found = (opened.peer.process, opened.peer.disk);
                anyhow::ensure!(found == process, "another process has its address");
                self.admit(&opened.peer)?;
                let queue = link.resume(opened.channel.clone());
                let reader = opened.start(queue.context("the link did not rest")?)?;
                Ok((opened, reader))
            };
            (opened, reader) = match resuming.await {
                Ok(resumed) => resumed,
                Err(error) => return format!("{error:#}"),
            };
        }
    }

    /// Every node dials one that is unreachable, so in a large cluster each waits longer, unless the peer dials first.
    async fn spread_redials(&self, peer: &NodeId) {
        let snapshot = self.membership.snapshot();
        let pause_ms =
            REDIAL_MS_MAX.min(REDIAL_MS_PER_NODE * snapshot.placement.nodes().len() as u64);
        if let Some(link) = self.peers.link(peer).filter(|_| is_sparse(&snapshot)) {
            let pause = Duration::from_millis(rand::random_range(pause_ms / 2..=pause_ms));
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = link.accepted() => {}
            }
        }
    }

    async fn open(
        &self,
        address: &str,
        expected: Option<&NodeId>,
        is_resumed: bool,
    ) -> anyhow::Result<Opened> {
        // A connection that is closed while it is being set up has been seen to leave the call without an answer.
        let opening = Box::pin(self.shake_hands(address, expected, is_resumed));
        tokio::time::timeout(OPEN_TIMEOUT, opening)
            .await
            .context("opening the stream took too long")?
    }

    async fn shake_hands(
        &self,
        address: &str,
        expected: Option<&NodeId>,
        is_resumed: bool,
    ) -> anyhow::Result<Opened> {
        let endpoint = endpoint(peer_url(&self.transport, address))?;
        let connected = connect(&self.transport, endpoint, expected).await?;
        let (first, rest) = mpsc::channel(1);
        let disk = self.membership.snapshot().disk;
        let known = expected.map(|node| (node.clone(), self.membership.catalog().disk(node)));
        let outgoing = outgoing(self.hello(disk, known, is_resumed), rest);
        let mut client = client(connected.channel.clone());
        let mut incoming = client.link(Request::new(outgoing)).await?.into_inner();
        let hello = incoming.message().await?;
        let peer = self.identity.check(hello.unwrap_or_default())?;
        if let Some(named) = &connected.certificate {
            check_named(&peer.node, named.as_str())?;
        }
        Ok(Opened {
            peer,
            disk,
            channel: connected.channel,
            first,
            incoming,
            revocation_guard: connected.revocation_guard,
        })
    }

    /// Resolves when the peer has left the cluster for good, or this node has left and has a new disk id, which needs a new
    /// handshake.
    async fn changed(&self, peer: &PeerProcess, mine: DiskId) -> String {
        let mut published = self.membership.watch();
        let is_over = |snapshot: &Arc<Snapshot>| {
            snapshot.disk != mine || snapshot.catalog.departed(&peer.node, peer.disk).is_some()
        };
        if published.wait_for(is_over).await.is_err() {
            std::future::pending::<()>().await; // The node is going down.
        }
        "one of the two has left the cluster".to_owned()
    }

    /// The stream has ended: fails all its pending requests.
    async fn part(&self, met: Option<(NodeId, Arc<PeerLink>)>) {
        if let Some((peer, link)) = met {
            link.disconnect(&peer, &self.shard_router).await;
        }
    }

    /// Hands answers to their shards until the stream ends.
    async fn serve(
        &self,
        peer: &PeerProcess,
        link: &PeerLink,
        incoming: &mut Streaming<Frame>,
        mut reader: FrameReader,
    ) -> Result<(), Status> {
        let reception = PeerFilter {
            peer,
            link,
            remote: None,
            shard_router: &self.shard_router,
            membership: &self.membership,
            rollback: &self.rollback,
            access: &self.access,
        };
        let mut age = FrameAge::new(Instant::now());
        while let Some(mut frame) = incoming.message().await? {
            let now = Instant::now();
            link.on_heard(now);
            let since = age.read(now, frame.waited_ms);
            reader
                .read(&mut frame)
                .map_err(|error| Status::invalid_argument(error.to_string()))?;
            let requests = reader.in_transit(&frame);
            if !requests.is_empty() {
                let input = || Input::InTransit {
                    peer: peer.node.clone(),
                    requests: requests.clone(),
                };
                self.shard_router.tell_all(input).await;
            }
            for received in messages(frame) {
                if let Ok(OutgoingMessage::Message(message)) = &received {
                    link.on_answer(message);
                }
                // A request on this stream is answered on the one that its sender dials.
                drop(reception.take(received, since).await);
            }
            age.done(Instant::now());
        }
        Ok(())
    }
}

/// A stream to a peer that has completed the handshake.
struct Opened {
    peer: PeerProcess,
    /// This node's disk id, as sent in the handshake.
    disk: DiskId,
    channel: Channel,
    /// Passes the outgoing frames to the stream.
    first: mpsc::Sender<BoxStream<'static, Frame>>,
    incoming: Streaming<Frame>,
    revocation_guard: Option<RevocationGuard>,
}

impl Opened {
    fn start(&self, queue: mpsc::Receiver<Queued<OutgoingMessage>>) -> anyhow::Result<FrameReader> {
        let (frames, reader) = pacing::open(queue, Box::new(|_| {}));
        self.first
            .try_send(frames)
            .ok()
            .context("the stream broke at once")?;
        Ok(reader)
    }
}

/// Never resolves on a connection without certificates.
async fn is_cut(revocation_guard: &mut Option<RevocationGuard>) {
    match revocation_guard {
        Some(revocation_guard) => revocation_guard.is_cut().await,
        None => std::future::pending().await,
    }
}

fn endpoint(url: String) -> anyhow::Result<Endpoint> {
    Ok(Endpoint::from_shared(url)?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(PEER_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(PEER_CONNECTION_WINDOW_BYTES))
}

/// The handshake frame and then, once the peer has answered it, the queued messages.
fn outgoing(
    hello: Frame,
    mut queue: mpsc::Receiver<BoxStream<'static, Frame>>,
) -> impl Stream<Item = Frame> + Send + 'static {
    let frames = async move {
        match queue.recv().await {
            Some(frames) => frames.left_stream(),
            None => futures_util::stream::empty().right_stream(),
        }
    };
    tokio_stream::once(hello).chain(frames.flatten_stream())
}

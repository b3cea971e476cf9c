//! Keeps one stream to every other node, for as long as this node runs.
//!
//! Streams are long-lived. Does not interpret the messages.
//!
//! Invariant: a peer counts as connected only after both sides have identified themselves (`handshake`).

use super::handle::Hearing;
use super::streams::{PeerContext, PeerFilter, check_protocol, until_too_old};
use crate::peers::certificates::{connect, peer_url};
use crate::peers::client::{client, frames, messages};
use crate::peers::handshake::{PeerProcess, check_named};
use crate::peers::links::{NameTaken, OutgoingMessage, PeerLink};
use crate::peers::queue::{FrameAge, Queued};
use anyhow::Context as _;
use futures_util::{FutureExt as _, StreamExt as _};
use rejoin_core::limits::transport::{PEER_CONNECTION_WINDOW_BYTES, PEER_STREAM_WINDOW_BYTES};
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
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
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
        // A connection that is closed while it is being set up has been seen to leave the call without an answer.
        let opening = tokio::time::timeout(OPEN_TIMEOUT, self.open(address, seen.as_ref()));
        let mut opened = opening
            .await
            .context("opening the stream took too long")??;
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
        if let Hearing::Departed = self.membership.hearing(&peer, process.disk) {
            anyhow::bail!("{peer} has left the cluster with disk {}", process.disk);
        }
        check_protocol(&self.membership, &process)?;
        self.rollback.check(&process)?;
        let mut claim = link.claim(&process, |disk| self.membership.has_departed(&peer, disk))?;
        let (channel, shard_router) = (opened.channel, &self.shard_router);
        let Some(queue) = link.connect(&peer, channel, shard_router, met).await else {
            self.membership.seed(peer);
            return Ok(Dialled::NotNeeded);
        };
        anyhow::ensure!(
            opened.first.send(queue).await.is_ok(),
            "the stream broke at once"
        );
        tracing::info!(%peer, address, "connected");
        if is_seed {
            self.membership.seed(peer.clone());
        }
        self.membership.met(peer.clone());
        let reason = tokio::select! {
            reason = self.serve(&process, &link, &mut opened.incoming) => reason,
            () = is_cut(&mut opened.revocation_guard) => "the certificate of the peer is revoked".to_owned(),
            why = self.peers.closed() => why,
            () = claim.displaced() => "another process has taken its name".to_owned(),
            () = self.rollback.held() => "the disk of this node went backwards".to_owned(),
            why = self.changed(&process, opened.disk) => why,
            too_old = until_too_old(&self.membership, &process) => too_old.to_string(),
        };
        tracing::info!(%peer, reason, "disconnected");
        Ok(Dialled::Served)
    }

    async fn open(&self, address: &str, expected: Option<&NodeId>) -> anyhow::Result<Opened> {
        let endpoint = endpoint(peer_url(&self.transport, address))?;
        let connected = connect(&self.transport, endpoint, expected).await?;
        let (first, rest) = mpsc::channel(1);
        let disk = self.membership.snapshot().disk;
        let outgoing = outgoing(self.identity.hello(disk, self.rollback.ledger()), rest);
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

    /// Hands answers to their shards until the stream ends; says why it did.
    async fn serve(
        &self,
        peer: &PeerProcess,
        link: &PeerLink,
        incoming: &mut Streaming<Frame>,
    ) -> String {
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
        loop {
            match incoming.message().await {
                Ok(Some(frame)) => {
                    let since = age.read(Instant::now(), frame.waited_ms);
                    for received in messages(frame) {
                        if let Ok(OutgoingMessage::Message(message)) = &received {
                            link.on_answer(message);
                        }
                        // A request on this stream is answered on the one that its sender dials.
                        drop(reception.take(received, since).await);
                    }
                    age.done(Instant::now());
                }
                Ok(None) => return "the peer closed the stream".to_owned(),
                Err(status) => return status.message().to_owned(),
            }
        }
    }
}

/// A stream to a peer that has completed the handshake.
struct Opened {
    peer: PeerProcess,
    /// This node's disk id, as sent in the handshake.
    disk: DiskId,
    channel: Channel,
    /// Passes the queue of outgoing messages to the stream.
    first: mpsc::Sender<mpsc::Receiver<Queued<OutgoingMessage>>>,
    incoming: Streaming<Frame>,
    revocation_guard: Option<RevocationGuard>,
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
    mut queue: mpsc::Receiver<mpsc::Receiver<Queued<OutgoingMessage>>>,
) -> impl Stream<Item = Frame> + Send + 'static {
    let frames = async move {
        match queue.recv().await {
            Some(queue) => frames(queue).left_stream(),
            None => futures_util::stream::empty().right_stream(),
        }
    };
    tokio_stream::once(hello).chain(frames.flatten_stream())
}

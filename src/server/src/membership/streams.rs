//! Accepts the streams that peers dial, and filters the messages of all streams by the peer's membership.
//!
//! Invariant: a stream is served only after its peer has named this cluster and the size of its ring. Shards receive messages only
//! from members; the membership node receives them from all but departed disks, and decides itself which to trust. No peer controls
//! how many lines are logged about it.

use super::handle::{Hearing, MembershipHandle};
use super::rollback::RollbackHandle;
use crate::admission::authorization::ResponseStream;
use crate::admission::connection::Arrived;
use crate::admission::pauses::{Arrival, DelayedMessages};
use crate::peers::client::messages;
use crate::peers::forward_drain::StreamForwards;
use crate::peers::handshake::{PeerIdentity, PeerProcess, check_named};
use crate::peers::link::PeerLink;
use crate::peers::links::Peers;
use crate::peers::name_claim::NameClaim;
use crate::peers::pacing::{self, FrameReader};
use crate::peers::queue::{FrameAge, OutgoingMessage, Queued};
use crate::runtime::shard_router::ShardRouter;
use crate::status;
use futures_util::{FutureExt as _, StreamExt as _};
use rejoin_core::limits::transport::PEER_STREAM_WINDOW_BYTES;
use rejoin_core::machine::message::Message;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::origin::{ClusterOrigin, OtherCluster};
use rejoin_core::names::NodeId;
use rejoin_security::access::Access;
use rejoin_security::connection::ConnectionInfo;
use rejoin_security::transport::Transport;
use rejoin_system::supervisor::Supervisor;
use rejoin_wire::proto::peer as proto;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The components that the stream of a peer uses.
#[derive(Clone)]
pub struct PeerContext {
    pub identity: PeerIdentity,
    pub peers: Arc<Peers>,
    pub shard_router: ShardRouter,
    pub membership: Arc<MembershipHandle>,
    pub rollback: Arc<RollbackHandle>,
    pub transport: Arc<Transport>,
    pub access: Arc<Access>,
}

impl PeerContext {
    /// This node's handshake, for a peer and its disk if they are known. `is_resumed`: the stream ends the rest of a link.
    pub(super) fn hello(
        &self,
        disk: DiskId,
        peer: Option<(NodeId, DiskId)>,
        is_resumed: bool,
    ) -> proto::Frame {
        let resumed = peer.as_ref().filter(|_| is_resumed).map(|(node, _)| node);
        let ledger = self.rollback.ledger(resumed);
        let mut meeting = vec![(self.identity.node.clone(), disk)];
        meeting.extend(peer);
        let origin = ClusterOrigin::of(&self.membership.catalog(), &meeting);
        self.identity.hello(disk, ledger, is_resumed, origin)
    }
}

/// Why this node does not talk to a peer.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0} and its peer {1}; check `data` and `members` on both. Stop all nodes of the wrong side, keep the folders that they have now, and only then start them on their own folders or on empty ones"
)]
pub(super) struct PeerMisfit(NodeId, OtherCluster);

/// Checks that a peer is of this cluster.
pub(super) fn check_fit(
    membership: &MembershipHandle,
    peer: &PeerProcess,
) -> Result<(), PeerMisfit> {
    let Some(origin) = &peer.origin else {
        return Ok(());
    };
    origin
        .check(&membership.catalog())
        .map_err(|why| PeerMisfit(peer.node.clone(), why))
}

/// Resolves when a connected peer no longer fits the catalog.
pub(super) async fn until_misfit(membership: &MembershipHandle, peer: &PeerProcess) -> PeerMisfit {
    let mut published = membership.watch();
    loop {
        if let Err(misfit) = check_fit(membership, peer) {
            return misfit;
        }
        if published.changed().await.is_err() {
            std::future::pending::<()>().await; // The node is going down.
        }
    }
}

/// Serves a stream that a peer dialled.
pub async fn accept(
    context: &PeerContext,
    supervisor: &Supervisor,
    request: Request<Streaming<proto::Frame>>,
) -> Result<Response<ResponseStream<proto::Frame>>, Status> {
    let connection = connection(&request);
    let used = Arrived::use_of(&request);
    let arrival = request.extensions().get::<Arrival>().cloned();
    let arrival = arrival.ok_or_else(status::uncounted)?;
    let mut incoming = request.into_inner();
    let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message())
        .await
        .map_err(|_| Status::deadline_exceeded("no hello within 5 s"))??;
    let peer = context
        .identity
        .check(first.unwrap_or_default())
        .inspect_err(|refusal| {
            context
                .access
                .refused_peer(connection.remote, refusal.message());
        })?;
    if let Some(named) = &connection.certificate {
        check_named(&peer.node, named).inspect_err(|refusal| {
            context
                .access
                .refused_peer(connection.remote, refusal.message());
        })?;
    }
    if let Err(misfit) = check_fit(&context.membership, &peer) {
        let why = misfit.to_string();
        context.access.refused_peer(connection.remote, &why);
        return Err(Status::failed_precondition(why));
    }
    context
        .rollback
        .check(&peer)
        .map_err(|held| Status::unavailable(held.to_string()))?;
    let Some(link) = context.peers.meet(&peer.node) else {
        return Err(Status::resource_exhausted("too many nodes are known"));
    };
    if link.is_resting() && link.name.process() != Some(peer.process) {
        // Only a dial shows whether the process that has the name still runs.
        link.reach().await;
    }
    let (dialler, is_resumed) = ((peer.node.clone(), peer.disk), peer.is_resumed);
    let claim = claim_name(context, &link, &peer)?;
    let hearing = context.membership.hearing(&peer.node, peer.disk);
    if let (Some(used), Hearing::Known) = (used, hearing) {
        used.note_known();
    }
    let incoming = arrival.messages(incoming, PEER_STREAM_WINDOW_BYTES);
    let (replies, queue) = link.accept();
    let forwards = context.peers.forwards.add_stream(&link);
    let (framed, ending) = (Arc::clone(&forwards), Arc::clone(&forwards));
    let on_framed = Box::new(move |sent: &OutgoingMessage| framed.on_framed(sent));
    let (frames, reader) = pacing::open(queue, on_framed);
    let (shard_router, membership) = (
        context.shard_router.clone(),
        Arc::clone(&context.membership),
    );
    let access = Arc::clone(&context.access);
    let rollback = Arc::clone(&context.rollback);
    let closed = context.peers.closed();
    let name = format!("a stream of {}", peer.node);
    // Not awaited: the job ends with the stream, which ends with the connection or the node.
    drop(supervisor.job(name, async move {
        let reception = PeerFilter {
            peer: &peer,
            link: &link,
            remote: connection.remote,
            shard_router: &shard_router,
            membership: &membership,
            rollback: &rollback,
            access: &access,
        };
        let displaced = async move {
            match claim {
                Some(mut claim) => claim.displaced().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = receive(incoming, reader, &replies, &forwards, reception) => {}
            () = displaced => {}
            _ = until_misfit(&membership, &peer) => {}
            () = rollback.held() => {}
            _ = closed => {}
        }
        link.abandon(&replies);
    }));
    let disk = context.membership.snapshot().disk;
    let hello = tokio_stream::once(context.hello(disk, Some(dialler), is_resumed));
    let frames = hello.chain(frames).map(Ok);
    let (me, peers) = (context.identity.node.clone(), Arc::clone(&context.peers));
    let closed = peers.closed();
    // A stream that ends for another reason, as when its name was taken, has nothing to wait for.
    let goodbye = async move {
        let why = peers.close_reason();
        let ends = |why| {
            let mut last = Status::unavailable(format!("{me} ends: {why}"));
            ending.mark(&mut last);
            Err(last)
        };
        futures_util::stream::iter(why.map(ends))
    };
    let frames = frames.take_until(closed).chain(goodbye.flatten_stream());
    Ok(Response::new(Box::pin(frames)))
}

/// Claims the peer's name while the stream lasts. A process that has left the cluster does not block the name.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn claim_name(
    context: &PeerContext,
    link: &Arc<PeerLink>,
    peer: &PeerProcess,
) -> Result<Option<NameClaim>, Status> {
    let membership = &context.membership;
    if let Hearing::Departed = membership.hearing(&peer.node, peer.disk) {
        return Ok(None);
    }
    let claim = link
        .name
        .claim(peer, |disk| membership.has_departed(&peer.node, disk));
    match claim {
        Ok(claim) => Ok(Some(claim)),
        Err(taken) => Err(Status::already_exists(taken.to_string())),
    }
}

/// A node that has a certificate but does not take part in the cluster may neither read nor write. Without certificates,
/// callers cannot be distinguished.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn check_known<T>(context: &PeerContext, request: &Request<T>) -> Result<(), Status> {
    let connection = connection(request);
    let Some(named) = &connection.certificate else {
        return Ok(());
    };
    let is_known = NodeId::new(named).is_ok_and(|node| context.membership.knows(&node));
    if is_known {
        return Ok(());
    }
    let why = format!("node {named} is not in this cluster");
    context.access.refused_peer(connection.remote, &why);
    Err(Status::permission_denied(why))
}

/// Information about the connection of a request.
fn connection<T>(request: &Request<T>) -> ConnectionInfo {
    let info = Arrived::of(request).map(|arrived| arrived.info.clone());
    info.unwrap_or_default()
}

/// Receives the messages of a stream that a peer dialled, until it ends.
async fn receive(
    mut incoming: DelayedMessages<proto::Frame>,
    mut reader: FrameReader,
    replies: &mpsc::Sender<Queued<OutgoingMessage>>,
    forwards: &StreamForwards,
    reception: PeerFilter<'_>,
) {
    let mut age = FrameAge::new(Instant::now());
    while let Some(Ok((mut frame, paused))) = incoming.next().await {
        let waited_ms = frame.waited_ms.saturating_add(paused.as_millis() as u64);
        let since = age.read(Instant::now(), waited_ms);
        if let Err(error) = reader.read(&mut frame) {
            return reception.refuse(&format!(
                "a stream of {} cannot be read: {error}",
                reception.peer.node
            ));
        }
        reception.link.on_spoken(replies);
        for received in messages(frame) {
            if received.as_ref().is_ok_and(|it| !forwards.admits(it)) {
                continue;
            }
            if let Some(refusal) = reception.take(received, since).await {
                // A peer that does not read its replies misses this one.
                drop(reception.link.send_reply(refusal));
            }
        }
        age.done(Instant::now());
    }
}

/// The filter of one stream.
pub struct PeerFilter<'a> {
    pub peer: &'a PeerProcess,
    pub link: &'a PeerLink,
    /// The remote address, if the peer dialled the stream.
    pub remote: Option<SocketAddr>,
    pub shard_router: &'a ShardRouter,
    pub membership: &'a MembershipHandle,
    pub rollback: &'a RollbackHandle,
    pub access: &'a Access,
}

impl PeerFilter<'_> {
    /// Delivers a peer message to its recipient. Returns the reply to a refused request: its sender may have just become a
    /// member, and this node may not know it yet.
    pub async fn take(
        &self,
        received: Result<OutgoingMessage, String>,
        since: Instant,
    ) -> Option<Message> {
        let (peer, disk) = (&self.peer.node, self.peer.disk);
        match (received, self.membership.hearing(peer, disk)) {
            (Ok(OutgoingMessage::Gossip { .. }), Hearing::Departed) => {
                self.membership.on_departed(peer.clone(), disk);
                None
            }
            (Ok(OutgoingMessage::Gossip { gossip, health }), _) => {
                self.link.note_health(health);
                if let Gossip::Ledger {
                    ledger,
                    wants_answer,
                } = gossip
                {
                    self.rollback.hear(self.peer, ledger, wants_answer);
                } else {
                    self.membership.hear(peer.clone(), gossip);
                }
                None
            }
            (Ok(OutgoingMessage::Message(message)), Hearing::Known) => {
                self.shard_router.deliver_since(peer, message, since).await;
                None
            }
            (Ok(OutgoingMessage::Message(message)), _) => {
                self.refuse(&format!("{peer} takes no part in this cluster"));
                message.undelivered()
            }
            (Err(error), _) => {
                self.refuse(&format!("a message of {peer} cannot be read: {error}"));
                None
            }
        }
    }

    fn refuse(&self, why: &str) {
        self.access.refused_peer(self.remote, why);
    }
}

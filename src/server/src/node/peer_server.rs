//! Serves the other nodes: their streams, and plugins.
//!
//! On a listener of its own, apart from clients.
//!
//! Invariant: a stream is served only after its peer has named this cluster and the size of its ring, and every other call only
//! if the certificate names a node that takes part. `peer_filter` decides which messages of a stream are accepted.

use crate::admission::slots::ConnectionUse;
use crate::cluster::handshake::{PeerIdentity, PeerProcess, check_named};
use crate::cluster::membership_handle::{Hearing, MembershipHandle};
use crate::cluster::message_age::{FrameAge, Queued};
use crate::cluster::peer_client::{frames, letters};
use crate::cluster::peer_filter::PeerFilter;
use crate::cluster::peers::{NameClaim, OutgoingMessage, PeerLink, Peers};
use crate::ops::claims::Claims;
use crate::ops::inspect::{Inspected, Inspector};
use crate::ops::unmerge::key_range;
use crate::plugins::auditor;
use crate::plugins::distribution::Plugins;
use crate::plugins::guests::Guests;
use crate::plugins::replay::{ReplayReport, Replayer};
use crate::plugins::shadows::{ShadowReport, Shadows};
use crate::runtime::clock::Clock;
use crate::runtime::shard_router::ShardRouter;
use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _};
use rejoin_core::bucket::{Binding, GuestLimits};
use rejoin_core::codec::Reader;
use rejoin_core::limits::FUEL_MAX;
use rejoin_core::metadata::facts::INSPECT_SINCE;
use rejoin_core::names::{BucketName, Digest, NodeId};
use rejoin_core::reconcile::question::Question;
use rejoin_core::replica::merge_log::as_much_as_fits;
use rejoin_core::ring::partition::PartitionId;
use rejoin_security::access::Access;
use rejoin_security::connection::ConnectionInfo;
use rejoin_system::supervisor::Supervisor;
use rejoin_wire::inspection::{decode_request, encode};
use rejoin_wire::proto::peer as proto;
use rejoin_wire::proto::peer::peer_server::Peer;
use rejoin_wire::unmerge;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of a plugin in one message.
const CHUNK_BYTES: usize = 512 * 1024;

type Outgoing<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The `rejoin.peer.v1.Peer` service.
pub struct PeerService {
    pub identity: PeerIdentity,
    pub peers: Arc<Peers>,
    pub shard_router: ShardRouter,
    pub membership: Arc<MembershipHandle>,
    pub plugins: Arc<Plugins>,
    pub shadows: Arc<Shadows>,
    pub guests: Arc<Guests>,
    pub claims: Arc<Claims>,
    pub inspector: Inspector,
    pub access: Arc<Access>,
    pub replayer: Replayer,
    pub clock: Clock,
    pub supervisor: Supervisor,
}

#[tonic::async_trait]
impl Peer for PeerService {
    type LinkStream = Outgoing<proto::Frame>;
    type FetchPluginStream = Outgoing<proto::FetchPluginResponse>;

    async fn link(
        &self,
        request: Request<Streaming<proto::Frame>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let connection = connection(&request);
        let used = request.extensions().get::<Arc<ConnectionUse>>().cloned();
        let mut incoming = request.into_inner();
        let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message())
            .await
            .map_err(|_| Status::deadline_exceeded("no hello within 5 s"))??;
        let peer = self.identity.check(first.unwrap_or_default())?;
        if let Some(named) = &connection.certificate {
            check_named(&peer.node, named).inspect_err(|refusal| {
                self.access
                    .refused_peer(connection.remote, refusal.message());
            })?;
        }
        let Some(link) = self.peers.meet(&peer.node) else {
            return Err(Status::resource_exhausted("too many nodes are known"));
        };
        let claim = self.claim_name(&link, &peer)?;
        let hearing = self.membership.hearing(&peer.node, peer.disk);
        if let (Some(used), Hearing::Known) = (used, hearing) {
            used.note_known();
        }
        let (replies, queue) = link.accept();
        let (shard_router, membership) = (self.shard_router.clone(), Arc::clone(&self.membership));
        let access = Arc::clone(&self.access);
        let closed = self.peers.closed();
        let name = format!("a stream of {}", peer.node);
        // Not awaited: the job ends with the stream, which ends with the connection or the node.
        drop(self.supervisor.job(name, async move {
            let reception = PeerFilter {
                peer: &peer,
                link: &link,
                remote: connection.remote,
                shard_router: &shard_router,
                membership: &membership,
                access: &access,
            };
            let displaced = async move {
                match claim {
                    Some(mut claim) => claim.displaced().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = receive(incoming, &replies, reception) => {}
                () = displaced => {}
                _ = closed => {}
            }
            link.abandon(&replies);
        }));
        let disk = self.membership.snapshot().disk;
        let hello = tokio_stream::once(self.identity.hello(disk));
        let frames = hello.chain(frames(queue)).map(Ok);
        let (me, closed) = (self.identity.node.clone(), self.peers.closed().shared());
        let last = closed.clone();
        // A stream that ends for another reason, as when its name was taken, has nothing to wait for.
        let goodbye = async move {
            let why = last.now_or_never();
            let ends = |why| Err(Status::unavailable(format!("{me} ends: {why}")));
            futures_util::stream::iter(why.map(ends))
        };
        let frames = frames.take_until(closed).chain(goodbye.flatten_stream());
        Ok(Response::new(Box::pin(frames)))
    }

    async fn fetch_plugin(
        &self,
        request: Request<proto::FetchPluginRequest>,
    ) -> Result<Response<Self::FetchPluginStream>, Status> {
        self.check_known(&request)?;
        let digest = decode_digest(request.into_inner().digest)?;
        let bytes = self.plugins.library().upload(digest);
        let bytes = bytes
            .await
            .map_err(|error| Status::not_found(error.to_string()))?;
        let size_bytes = bytes.len() as u64;
        let chunks = (0..bytes.len()).step_by(CHUNK_BYTES).map(move |start| {
            let end = bytes.len().min(start + CHUNK_BYTES);
            Ok(proto::FetchPluginResponse {
                size_bytes,
                chunk: bytes.slice(start..end),
            })
        });
        Ok(Response::new(Box::pin(tokio_stream::iter(chunks))))
    }

    async fn inspect(
        &self,
        request: Request<proto::InspectRequest>,
    ) -> Result<Response<proto::InspectResponse>, Status> {
        self.check_known(&request)?;
        if self.identity.speaks.max < INSPECT_SINCE {
            return Err(Status::unimplemented("this node speaks an earlier version"));
        }
        let key = decode_request(request.into_inner());
        let key = key.map_err(|error| Status::invalid_argument(format!("the question {error}")))?;
        let held = self.inspector.here(key).await;
        let held = held.map_err(|error| Status::internal(error.to_string()))?;
        let Inspected {
            object,
            actor,
            replaced,
            hints,
        } = held;
        let response = encode((object, as_much_as_fits(replaced), actor, hints));
        Ok(Response::new(response))
    }

    async fn audit(
        &self,
        request: Request<proto::AuditRequest>,
    ) -> Result<Response<proto::AuditResponse>, Status> {
        self.check_known(&request)?;
        let question = Question::decode(request.into_inner().question)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let outcome = auditor::repeat(self.guests.workers(), question)
            .await
            .unwrap_or_default();
        Ok(Response::new(outcome))
    }

    async fn claim(
        &self,
        request: Request<proto::ClaimRequest>,
    ) -> Result<Response<proto::ClaimResponse>, Status> {
        self.check_known(&request)?;
        Ok(Response::new(
            self.claims
                .apply(request.into_inner(), std::time::Instant::now()),
        ))
    }

    async fn stage_plugin(
        &self,
        request: Request<proto::StagePluginRequest>,
    ) -> Result<Response<proto::StagePluginResponse>, Status> {
        self.check_known(&request)?;
        let proto::StagePluginRequest { digest, rehearse } = request.into_inner();
        let digest = decode_digest(digest)?;
        let rehearsed = match rehearse {
            None => match self.plugins.stage(digest).await {
                Ok(()) => Ok(None),
                Err(error) => Err(format!("{error:#}")),
            },
            Some(proto::Rehearse { params, fuel }) => {
                let binding = Binding {
                    digest,
                    params,
                    fuel: fuel.clamp(1, FUEL_MAX),
                    limits: GuestLimits::default(),
                };
                let rehearsed = self.plugins.rehearse(binding).await;
                rehearsed.map(Some).map_err(|error| error.to_string())
            }
        };
        let (rehearsed, message) = match rehearsed {
            Ok(rehearsed) => (Some(rehearsed), String::new()),
            Err(why) => (None, why),
        };
        let is_ready = rehearsed.is_some();
        let rehearsed = rehearsed.flatten();
        Ok(Response::new(proto::StagePluginResponse {
            is_ready,
            message,
            rehearsal: rehearsed
                .map(|found| Bytes::copy_from_slice(&found.hash.0))
                .unwrap_or_default(),
            calls: rehearsed.map_or(0, |found| found.calls),
        }))
    }

    async fn list_own(
        &self,
        request: Request<proto::ListOwnRequest>,
    ) -> Result<Response<proto::ListOwnResponse>, Status> {
        self.check_known(&request)?;
        let asked = request.into_inner();
        let bucket = BucketName::new(&asked.bucket);
        let bucket = bucket.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let partition = u16::try_from(asked.partition).ok().map(PartitionId);
        let partition = partition.filter(|found| found.0 < self.identity.partitions.count());
        let partition = partition.ok_or_else(|| Status::invalid_argument("no such partition"))?;
        let listed = self
            .shard_router
            .list_own(key_range(bucket, partition, asked.after));
        let listed = listed
            .await
            .map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(proto::ListOwnResponse {
            keys: listed.keys.into_iter().map(|listed| listed.key).collect(),
            more: listed.more,
        }))
    }

    async fn unmerge(
        &self,
        request: Request<proto::UnmergeRequest>,
    ) -> Result<Response<proto::UnmergeResponse>, Status> {
        self.check_known(&request)?;
        let requests = unmerge::decode_request(request.into_inner());
        let requests = requests.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let outcomes = self.shard_router.unmerge(requests).await;
        let outcomes = outcomes.into_iter().map(unmerge::encode_outcome);
        Ok(Response::new(proto::UnmergeResponse {
            outcomes: outcomes.collect(),
        }))
    }

    async fn shadow_report(
        &self,
        request: Request<proto::ShadowReportRequest>,
    ) -> Result<Response<proto::ShadowReportResponse>, Status> {
        self.check_known(&request)?;
        let asked = request.into_inner();
        let bucket = BucketName::new(&asked.bucket);
        let bucket = bucket.map_err(|error| Status::invalid_argument(error.to_string()))?;
        if asked.replay {
            let replayed = self.replayer.replay(bucket, self.clock.now().wall_ms).await;
            let replayed = replayed.map_err(|error| Status::failed_precondition(error.to_string()));
            return replayed.map(encode_replayed).map(Response::new);
        }
        let id = self.membership.catalog().bucket_id(&bucket);
        let report = id.and_then(|id| self.shadows.report(&id));
        let report = report.map(encode_report);
        Ok(Response::new(report.unwrap_or_default()))
    }
}

impl PeerService {
    /// Claims the peer's name while the stream lasts. A process that has left the cluster does not block the name.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn claim_name(
        &self,
        link: &Arc<PeerLink>,
        peer: &PeerProcess,
    ) -> Result<Option<NameClaim>, Status> {
        let membership = &self.membership;
        if let Hearing::Departed = membership.hearing(&peer.node, peer.disk) {
            return Ok(None);
        }
        let claim = link.claim(peer, |disk| membership.has_departed(&peer.node, disk));
        match claim {
            Ok(claim) => Ok(Some(claim)),
            Err(taken) => Err(Status::already_exists(taken.to_string())),
        }
    }

    /// A node that has a certificate but does not take part in the cluster may neither read nor write. Without certificates,
    /// callers cannot be distinguished.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn check_known<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let connection = connection(request);
        let Some(named) = &connection.certificate else {
            return Ok(());
        };
        let is_known = NodeId::new(named).is_ok_and(|node| self.membership.knows(&node));
        if is_known {
            return Ok(());
        }
        let why = format!("node {named} is not in this cluster");
        self.access.refused_peer(connection.remote, &why);
        Err(Status::permission_denied(why))
    }
}

/// Information about the connection of a request.
fn connection<T>(request: &Request<T>) -> ConnectionInfo {
    let connection = request.extensions().get::<ConnectionInfo>();
    connection.cloned().unwrap_or_default()
}

/// Encodes this node's shadow report for the node that sums the reports.
pub fn encode_report(report: ShadowReport) -> proto::ShadowReportResponse {
    let differences = report.differences.into_iter();
    proto::ShadowReportResponse {
        shadow: Bytes::copy_from_slice(&report.binding.digest.0),
        calls: report.calls,
        same: report.same,
        different: report.different,
        failed: report.failed,
        last_failure: report.last_failure,
        dropped: report.dropped,
        differences: differences
            .map(|(key, (active, shadow))| proto::ShadowDifference {
                key,
                active,
                shadow,
            })
            .collect(),
        active_fuel: report.active.fuel.into(),
        shadow_fuel: report.shadow.fuel.into(),
        active_bytes: report.active.bytes,
        shadow_bytes: report.shadow.bytes,
        is_replay: false,
        is_cut: false,
    }
}

/// Encodes this node's replay report for the node that sums the reports.
pub fn encode_replayed(replayed: ReplayReport) -> proto::ShadowReportResponse {
    proto::ShadowReportResponse {
        is_replay: true,
        is_cut: replayed.is_cut,
        ..encode_report(replayed.report)
    }
}

/// Receives the messages of a stream that a peer dialled, until it ends.
async fn receive(
    mut incoming: Streaming<proto::Frame>,
    replies: &mpsc::Sender<Queued<OutgoingMessage>>,
    reception: PeerFilter<'_>,
) {
    let mut age = FrameAge::new(Instant::now());
    while let Ok(Some(frame)) = incoming.message().await {
        let since = age.read(Instant::now(), frame.waited_ms);
        reception.link.on_spoken(replies);
        for letter in letters(frame) {
            if let Some(refusal) = reception.take(letter, since).await {
                // A peer that does not read its replies misses this one.
                drop(reception.link.send_reply(refusal));
            }
        }
        age.done(Instant::now());
    }
}

fn decode_digest(bytes: Bytes) -> Result<Digest, Status> {
    let digest = Reader::new(bytes).digest();
    digest.map_err(|error| Status::invalid_argument(format!("the digest {error}")))
}

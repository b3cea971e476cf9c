//! The client's view of the cluster (Dynamo 6.4).
//!
//! Downloads the ring from any node, whenever `refresh` asks for it. Sends no gets or puts.
//!
//! Invariant: an invalid ring is ignored. The client moves to another cluster only if no node of its own answers, and all the addresses
//! that it was given lead to the same other one.

use crate::error::Error;
use crate::lanes::BalancerLanes;
use crate::lateness::WaitingTimes;
use crate::node_channel::{NodeChannel, timed_out};
use crate::node_health::DoubtCause;
use crate::nodes::Nodes;
use crate::origin::name_origin;
use crate::placement::{CopyCount, RouteRequest, RoutingTable, Target};
use crate::retry::{is_from_own_cluster, is_wrong_cluster, judge_get};
use crate::retry_budget::RetryBudget;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use rejoin_core::limits::{CLIENT_RING_TIMEOUT_MS, MEMBERS_MAX};
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use tonic::{Code, Request, Status};

/// When a download of the ring is late. Downloads are too rare to be measured.
const RING_WAIT: Duration = Duration::from_millis(250);

/// The cluster as a client knows it.
#[derive(Debug)]
pub struct Membership {
    pub nodes: Nodes,
    pub retries: RetryBudget,
    pub lanes: BalancerLanes,
    pub times: WaitingTimes,
    /// The client's own.
    zone: Option<String>,
    seeds: Vec<Arc<str>>,
    /// Addresses by node name; they override those in the ring.
    addresses: BTreeMap<String, String>,
    placement: watch::Sender<Arc<RoutingTable>>,
    /// Signals that the ring is stale.
    stale: Notify,
    /// The copies of the buckets that were used. Guards the map; never held over an await.
    replicas: Mutex<BTreeMap<BucketName, CopyCount>>,
}

impl Membership {
    /// Asks the seeds for the ring.
    pub async fn discover(
        seeds: Vec<Arc<str>>,
        addresses: BTreeMap<String, String>,
        nodes: Nodes,
        zone: Option<String>,
    ) -> Result<Self, Error> {
        let placement = download(&nodes, seeds.clone(), &addresses)
            .await
            .map_err(|failure| failure.error)?;
        Ok(Self {
            zone,
            seeds,
            addresses,
            ..Self::with_ring(nodes, placement)
        })
    }

    pub fn with_ring(nodes: Nodes, placement: RoutingTable) -> Self {
        Self {
            nodes,
            retries: RetryBudget::default(),
            lanes: BalancerLanes::default(),
            times: WaitingTimes::default(),
            zone: None,
            seeds: Vec::new(),
            addresses: BTreeMap::new(),
            placement: watch::Sender::new(Arc::new(placement)),
            stale: Notify::new(),
            replicas: Mutex::default(),
        }
    }

    pub fn placement(&self) -> Arc<RoutingTable> {
        Arc::clone(&self.placement.borrow())
    }

    /// The nodes to try for a request of this client, best first.
    pub(crate) fn candidates(&self, request: RouteRequest<'_>) -> Vec<Target> {
        let request = RouteRequest {
            zone: self.zone.as_deref(),
            turn: rand::random::<u32>() as usize,
            ..request
        };
        let mut targets = self
            .placement()
            .route(request, |url| self.nodes.is_doubted(url));
        // Through a tunnel, only the given addresses lead to the cluster.
        let is_doubted = |target: &Target| self.nodes.is_doubted(&target.url);
        if request.key.is_none() || targets.first().is_some_and(is_doubted) {
            for url in &self.seeds {
                if targets.iter().all(|target| target.url != *url) {
                    let url = Arc::clone(url);
                    targets.push(Target { url, node: None });
                }
            }
            targets.sort_by_cached_key(is_doubted);
        }
        targets
    }

    /// A new token for a write of this client that goes to `asked` first, if it can have one.
    pub(crate) fn write_token(
        &self,
        request: RouteRequest<'_>,
        is_local: bool,
        asked: &Target,
    ) -> Option<Bytes> {
        let request = RouteRequest {
            zone: self.zone.as_deref(),
            ..request
        };
        let table = self.placement();
        let token = table.write_token(request, is_local, asked.node.as_ref())?;
        Some(token.encode())
    }

    /// A receiver that is notified whenever the ring or an address changes.
    pub fn watch(&self) -> watch::Receiver<Arc<RoutingTable>> {
        self.placement.subscribe()
    }

    /// Handles the ring hash in a node's reply, if the node reported one.
    pub fn on_ring_hash(&self, hash: u64) {
        if hash != 0 && hash != self.placement.borrow().hash() {
            self.suspect();
        }
    }

    /// Schedules a download because the ring may be stale.
    pub fn suspect(&self) {
        self.stale.notify_one();
    }

    pub async fn until_suspected(&self) {
        self.stale.notified().await;
    }

    /// Downloads the ring. Returns whether a node of the cluster has answered.
    pub async fn refresh(&self) -> bool {
        let candidates = self.candidates(RouteRequest::default());
        let urls = candidates.into_iter().map(|target| target.url).collect();
        match download(&self.nodes, urls, &self.addresses).await {
            Ok(fresh) => {
                self.take(fresh);
                return true;
            }
            Err(failure) if failure.has_met_foreign && !failure.has_met_own => {
                self.adopt().await;
            }
            Err(NoRing { error, .. }) => tracing::debug!(%error, "cannot refresh the ring"),
        }
        false
    }

    /// Moves to the cluster that all seeds belong to, if there is one: ours was wiped, or restored into a new one.
    async fn adopt(&self) -> Option<()> {
        let ask = async |url: &Arc<str>, origin: &str| {
            let mut request = Request::new(proto::RingRequest {});
            name_origin(&mut request, origin);
            let line = self.nodes.line(url).ok()?;
            ask_ring(&line, request).await.ok()
        };
        let (first, others) = self.seeds.split_first()?;
        let ring = ask(first, "").await?;
        let origin = ring.origin.clone();
        let fresh = RoutingTable::of(ring, first, &self.addresses).ok()?;
        for url in others {
            // Every node accepts the empty origin, so there the answers must agree.
            ask(url, &origin)
                .await
                .filter(|ring| !origin.is_empty() || ring.origin.is_empty())?;
        }
        tracing::warn!(
            "no node of the cluster answers, and all given addresses lead to another one; this client now uses that cluster"
        );
        self.nodes.pin(&origin);
        self.nodes.forget_failures();
        self.known_replicas().clear();
        self.take(fresh);
        Some(())
    }

    fn take(&self, fresh: RoutingTable) {
        let urls = fresh.targets().map(|(_, target)| &target.url);
        let used: BTreeSet<&str> = urls.chain(&self.seeds).map(|url| &**url).collect();
        self.nodes.keep(|url| used.contains(url));
        self.placement.send_if_modified(|current| {
            let is_new = **current != fresh;
            // An equal table still has a later time for write tokens, and may have other processes.
            *current = Arc::new(fresh);
            is_new
        });
    }

    pub(crate) fn known_replicas(&self) -> MutexGuard<'_, BTreeMap<BucketName, CopyCount>> {
        self.replicas.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the bucket of `key` is known to keep replicas per zone.
    pub fn is_per_zone(&self, key: &Key) -> bool {
        self.known_replicas()
            .get(key.bucket())
            .is_some_and(|copies| copies.per_zone > 0)
    }
}

/// Why no ring was downloaded, and who has answered.
struct NoRing {
    error: Error,
    has_met_own: bool,
    has_met_foreign: bool,
}

/// Downloads the first valid ring that a node returns, and pins its origin. Asks one more node whenever one fails or is late.
async fn download(
    nodes: &Nodes,
    urls: Vec<Arc<str>>,
    addresses: &BTreeMap<String, String>,
) -> Result<RoutingTable, NoRing> {
    let mut message = "no address was given".to_owned();
    let mut refusal = None;
    let mut has_met_own = false;
    let mut has_met_foreign = false;
    let mut urls = urls.into_iter().take(MEMBERS_MAX).peekable();
    let mut downloads = FuturesUnordered::new();
    while urls.peek().is_some() || !downloads.is_empty() {
        if let Some(url) = urls.next() {
            match nodes.line(&url) {
                Ok(line) => downloads.push(async move { (ring(&line).await, url, line) }),
                Err(error) => {
                    message = error.to_string();
                    continue;
                }
            }
        }
        let Ok(Some((outcome, url, line))) =
            tokio::time::timeout(RING_WAIT, downloads.next()).await
        else {
            continue;
        };
        match outcome {
            Ok(mut ring) => {
                let origin = std::mem::take(&mut ring.origin);
                match RoutingTable::of(ring, &url, addresses) {
                    Ok(placement) => {
                        // A node that is cut off has a ring too.
                        line.health().on_probe_answered(Instant::now());
                        // It is empty while no data folder has an id.
                        if !origin.is_empty() {
                            nodes.pin(&origin);
                        }
                        return Ok(placement);
                    }
                    Err(error) => message = format!("the ring from {url} was rejected: {error}"),
                }
            }
            Err(status) => {
                has_met_own |= is_from_own_cluster(&status);
                has_met_foreign |= is_wrong_cluster(&status);
                line.doubt(DoubtCause::Failed);
                message = format!("{url}: {}", status.message());
                if matches!(
                    status.code(),
                    Code::Unauthenticated | Code::PermissionDenied
                ) {
                    refusal = Some(judge_get(&status).error);
                }
            }
        }
    }
    Err(NoRing {
        has_met_own,
        has_met_foreign,
        error: refusal.unwrap_or(Error::NoRing { message }),
    })
}

pub(super) async fn ring(line: &NodeChannel) -> Result<proto::RingResponse, Status> {
    ask_ring(line, Request::new(proto::RingRequest {})).await
}

async fn ask_ring(
    line: &NodeChannel,
    mut asked: Request<proto::RingRequest>,
) -> Result<proto::RingResponse, Status> {
    let timeout = Duration::from_millis(CLIENT_RING_TIMEOUT_MS);
    asked.set_timeout(timeout);
    let mut cluster = line.cluster();
    within(timeout, cluster.ring(asked)).await
}

/// Enforces the deadline from the request header on the client side too (law 12).
pub(super) async fn within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(timeout, call).await {
        Ok(reply) => Ok(reply?.into_inner()),
        Err(_) => Err(timed_out()),
    }
}

#[cfg(test)]
impl Membership {
    /// Sets the ring as if it had been downloaded.
    pub fn knows(&self, placement: RoutingTable) {
        self.take(placement);
    }
}

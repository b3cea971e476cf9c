//! The client's view of the cluster, and its refresh (Dynamo 6.4).
//!
//! Downloads the ring from any node: at startup, every ten seconds, and as soon as a reply shows that it is stale.
//! Sends no gets or puts.
//!
//! Invariant: an invalid ring is ignored, and there is a minimum interval between two downloads. The client moves to another cluster
//! only if no node of its own answers, and all the addresses that it was given lead to the same other one.

use crate::error::Error;
use crate::liveness::take_responsive;
use crate::nodes::{NodeChannel, Nodes, timed_out};
use crate::origin::name_origin;
use crate::placement::{CopyCount, RouteRequest, RoutingTable, Target};
use crate::retry::{backoff, is_from_own_cluster, is_wrong_cluster, judge_get};
use crate::retry_budget::RetryBudget;
use bytes::Bytes;
use rejoin_core::limits::{
    CLIENT_BUCKETS_MAX, CLIENT_REFRESH_GAP_MS, CLIENT_RING_TIMEOUT_MS, MEMBERS_MAX, N_MAX,
};
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tonic::{Code, Request, Status};

/// The cluster as a client knows it.
#[derive(Debug)]
pub struct Membership {
    pub nodes: Nodes,
    pub retries: RetryBudget,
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

/// Keeps refreshing the membership until it is dropped.
#[derive(Debug)]
pub struct Fresh {
    pub membership: Arc<Membership>,
    refreshing: AbortHandle,
}

impl Drop for Fresh {
    fn drop(&mut self) {
        self.refreshing.abort();
    }
}

impl Fresh {
    /// Asks the seeds for the ring, and refreshes it every `interval`.
    #[expect(
        clippy::disallowed_methods,
        reason = "runs in the user's program, which has no supervisor"
    )]
    pub async fn start(
        seeds: Vec<Arc<str>>,
        addresses: BTreeMap<String, String>,
        interval: Duration,
        nodes: Nodes,
        zone: Option<String>,
    ) -> Result<Self, Error> {
        let placement = download(&nodes, seeds.clone(), &addresses)
            .await
            .map_err(|failure| failure.error)?;
        let membership = Arc::new(Membership {
            nodes,
            retries: RetryBudget::default(),
            zone,
            seeds,
            addresses,
            placement: watch::Sender::new(Arc::new(placement)),
            stale: Notify::new(),
            replicas: Mutex::default(),
        });
        let refreshing = tokio::spawn(Arc::clone(&membership).keep_fresh(interval));
        Ok(Self {
            membership,
            refreshing: refreshing.abort_handle(),
        })
    }
}

impl Membership {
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
            .route(request, |url| self.nodes.is_avoided(url));
        // Through a tunnel, only the given addresses lead to the cluster.
        let has_failed = |target: &Target| self.nodes.has_failed(&target.url);
        if request.key.is_none() || targets.first().is_some_and(has_failed) {
            for url in &self.seeds {
                if targets.iter().all(|target| target.url != *url) {
                    let url = Arc::clone(url);
                    targets.push(Target { url, node: None });
                }
            }
            targets.sort_by_cached_key(|target| self.nodes.is_avoided(&target.url));
        }
        targets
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

    #[expect(
        clippy::disallowed_methods,
        reason = "runs in the user's program, which has no supervisor"
    )]
    async fn keep_fresh(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::select! {
                () = tokio::time::sleep(jittered(interval)) => {}
                () = self.stale.notified() => {}
            }
            // Before the ring is asked for: it may be the certificate that nobody takes any more.
            let looking = Arc::clone(&self);
            let looked = tokio::task::spawn_blocking(move || looking.nodes.look_again());
            if let Err(error) = looked.await {
                tracing::warn!(%error, "cannot check the certificates for changes");
            }
            self.refresh().await;
            let gap = Duration::from_millis(CLIENT_REFRESH_GAP_MS);
            tokio::time::sleep(jittered(gap)).await;
        }
    }

    async fn refresh(&self) {
        let candidates = self.candidates(RouteRequest::default());
        let urls = candidates.into_iter().map(|target| target.url).collect();
        match download(&self.nodes, urls, &self.addresses).await {
            Ok(fresh) => {
                self.take(fresh);
                self.refresh_replicas().await;
            }
            Err(failure) if failure.has_met_foreign && !failure.has_met_own => {
                self.adopt().await;
            }
            Err(NoRing { error, .. }) => tracing::debug!(%error, "cannot refresh the ring"),
        }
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
            if is_new {
                *current = Arc::new(fresh);
            }
            is_new
        });
    }

    fn known_replicas(&self) -> MutexGuard<'_, BTreeMap<BucketName, CopyCount>> {
        self.replicas.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many of the owners of `key` keep it.
    pub(crate) async fn replicas(&self, key: &Key, deadline: Instant) -> Result<CopyCount, Error> {
        if let Some(n) = self.known_replicas().get(key.bucket()) {
            return Ok(*n);
        }
        let n = self.ask_replicas(key, deadline).await?;
        let mut known = self.known_replicas();
        if known.len() >= CLIENT_BUCKETS_MAX {
            known.clear(); // They are asked for again as they are used.
        }
        known.insert(key.bucket().clone(), n);
        Ok(n)
    }

    /// Whether the bucket of `key` is known to keep replicas per zone.
    pub fn is_per_zone(&self, key: &Key) -> bool {
        self.known_replicas()
            .get(key.bucket())
            .is_some_and(|copies| copies.per_zone > 0)
    }

    async fn ask_replicas(&self, key: &Key, deadline: Instant) -> Result<CopyCount, Error> {
        let mut last = Error::Unanswered {
            message: "no node responded in time".to_owned(),
        };
        let mut candidates = self.candidates(RouteRequest::default());
        let mut rounds = 0;
        while let Some(target) = take_responsive(&self.nodes, &mut candidates, deadline).await {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            let Ok(line) = self.nodes.line(&target.url) else {
                continue; // The address was no address; it is in the ring all the same.
            };
            let asked = proto::PreferenceListRequest {
                bucket: key.bucket().as_str().to_owned(),
                key: key.bytes().clone(),
            };
            match preference(&line, asked, left / 2).await {
                Ok(reply) => {
                    return Ok(CopyCount {
                        n: reply.n.clamp(1, u32::from(N_MAX)) as u8,
                        per_zone: reply.replicas_per_zone.min(u32::from(N_MAX)) as u8,
                    });
                }
                Err(status) => {
                    let judged = judge_get(&status);
                    if judged.is_node_unwell {
                        line.on_failure(rand::random());
                        self.suspect();
                    }
                    if !judged.may_go_on {
                        return Err(judged.error);
                    }
                    // The word of a node that answered says more than the silence of another.
                    if !matches!(last, Error::Refused { .. }) {
                        last = judged.error;
                    }
                    if is_wrong_cluster(&status) {
                        line.on_foreign(&target.url);
                        // The client may be about to adopt that cluster.
                        if candidates.is_empty() && !matches!(last, Error::Refused { .. }) {
                            rounds += 1;
                            tokio::time::sleep(backoff(rounds, rand::random()).min(left)).await;
                            candidates = self.candidates(RouteRequest::default());
                        }
                    }
                }
            }
        }
        Err(last)
    }

    /// An operator may have changed N.
    async fn refresh_replicas(&self) {
        let buckets: Vec<BucketName> = self.known_replicas().keys().cloned().collect();
        for bucket in buckets {
            let Ok(key) = Key::new(bucket.clone(), Bytes::from_static(b"any")) else {
                continue;
            };
            let deadline = Instant::now() + Duration::from_millis(CLIENT_RING_TIMEOUT_MS);
            if let Ok(n) = self.ask_replicas(&key, deadline).await
                && let Some(known) = self.known_replicas().get_mut(&bucket)
            {
                *known = n;
            }
        }
    }
}

async fn preference(
    line: &NodeChannel,
    asked: proto::PreferenceListRequest,
    timeout: Duration,
) -> Result<proto::PreferenceListResponse, Status> {
    let mut asked = Request::new(asked);
    asked.set_timeout(timeout);
    let mut cluster = line.cluster();
    within(timeout, cluster.preference_list(asked)).await
}

/// Why no ring was downloaded, and who has answered.
struct NoRing {
    error: Error,
    has_met_own: bool,
    has_met_foreign: bool,
}

/// Downloads the first valid ring that a node returns, and pins its origin.
async fn download(
    nodes: &Nodes,
    urls: Vec<Arc<str>>,
    addresses: &BTreeMap<String, String>,
) -> Result<RoutingTable, NoRing> {
    let mut message = "no address was given".to_owned();
    let mut refusal = None;
    let mut has_met_own = false;
    let mut has_met_foreign = false;
    for url in urls.into_iter().take(MEMBERS_MAX) {
        let line = match nodes.line(&url) {
            Ok(line) => line,
            Err(error) => {
                message = error.to_string();
                continue;
            }
        };
        match ring(&line).await {
            Ok(mut ring) => {
                let origin = std::mem::take(&mut ring.origin);
                match RoutingTable::of(ring, &url, addresses) {
                    Ok(placement) => {
                        line.on_answer();
                        // A member of an earlier release names none.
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
                line.on_failure(rand::random());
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

/// Adds jitter, so that clients started together do not refresh together.
fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(0.9 + 0.2 * rand::random::<f64>())
}

#[cfg(test)]
impl Fresh {
    /// A membership with this ring and no refresh.
    pub fn knowing(placement: RoutingTable) -> Self {
        let membership = Arc::new(Membership {
            nodes: Nodes::default(),
            retries: RetryBudget::default(),
            zone: None,
            seeds: Vec::new(),
            addresses: BTreeMap::new(),
            placement: watch::Sender::new(Arc::new(placement)),
            stale: Notify::new(),
            replicas: Mutex::default(),
        });
        let refreshing = tokio::spawn(std::future::pending::<()>());
        Self {
            membership,
            refreshing: refreshing.abort_handle(),
        }
    }
}

#[cfg(test)]
impl Membership {
    /// Sets the ring as if it had been downloaded.
    pub fn knows(&self, placement: RoutingTable) {
        self.take(placement);
    }
}

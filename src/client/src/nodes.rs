//! Connections to nodes, and which of them are avoided for a while.
//!
//! Knows addresses only. Connects when something is to be sent.
//!
//! Invariant: each address has one connection for requests, of which it takes a bounded number. Watches and feeds never use
//! that one. A failed node is tried last until its backoff ends, but is never excluded.

use crate::pipeline::CallPipeline;
use crate::tls::{AddressError, Tls, endpoint};
use crate::token::{Bearer, BearerToken, Known};
use prost::Message;
use rejoin_core::limits::pipeline::CLIENT_ALIVE_MS;
use rejoin_core::limits::{
    CLIENT_AVOID_MS, CLIENT_AVOID_MS_MAX, CLIENT_CONNECT_MS, CLIENT_REQUESTS_PER_NODE_MAX,
    CLIENT_RING_BYTES_MAX, GET_BYTES_MAX,
};
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1::buckets_client::BucketsClient;
use rejoin_wire::proto::v1::cluster_client::ClusterClient;
use rejoin_wire::proto::v1::kv_client::KvClient;
use rejoin_wire::proto::v1::plugins_client::PluginsClient;
use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

/// A node that does not even answer pings counts as down.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Every release answers it on its request threads, and it needs no rights.
const PROBE_PATH: &str = "/grpc.health.v1.Health/Check";

/// The connections of one client.
#[derive(Debug, Default)]
pub struct Nodes {
    bearer: Bearer,
    pipelining: bool,
    /// Guards the list, and the TLS settings; never held over an await.
    lines: Mutex<Lines>,
}

#[derive(Debug, Default)]
struct Lines {
    tls: Option<Tls>,
    open: BTreeMap<Arc<str>, Arc<NodeChannel>>,
    /// The connections of watches. Each closes with its last watch.
    watching: Vec<(Arc<str>, Weak<NodeChannel>)>,
    /// The connections of feeds, which stay open between pages. An unread watch would use up their flow-control window.
    feeds: Vec<(Arc<str>, Arc<NodeChannel>)>,
}

/// Room for one stream on a connection that carries only watches, or only feeds.
#[derive(Debug)]
pub(crate) struct WatchSlot {
    pub line: Arc<NodeChannel>,
    pub permit: OwnedSemaphorePermit,
}

/// The connection to one address.
#[derive(Debug)]
pub struct NodeChannel {
    channel: Known,
    /// Each in-flight request holds one permit.
    pub places: Arc<Semaphore>,
    /// Never held over an await.
    health: Mutex<Health>,
    /// Held during a probe, so that concurrent calls share one.
    probing: tokio::sync::Mutex<()>,
    /// None: all calls are unary.
    pipeline: Option<CallPipeline>,
}

#[derive(Debug, Default)]
struct Health {
    /// The number of consecutive failures.
    failures: u32,
    avoided_until: Option<Instant>,
    /// The last answer, unless a failure has followed it.
    answered_at: Option<Instant>,
    /// A node of another cluster has answered since the last answer of one of ours.
    is_foreign: bool,
}

impl Nodes {
    /// An empty pool whose connections will use these TLS settings and this token.
    pub fn secured(tls: Option<Tls>, token: Option<BearerToken>, pipelining: bool) -> Self {
        Self {
            bearer: Bearer::of(token),
            pipelining,
            lines: Mutex::new(Lines {
                tls,
                ..Lines::default()
            }),
        }
    }

    /// Reloads changed certificate files for new connections. Open connections close once their requests have finished.
    /// Invalid files are ignored. Blocks on file I/O: do not call it on an async thread.
    pub fn look_again(&self) {
        let Some(before) = self.lines().tls.clone() else {
            return;
        };
        match before.read_again() {
            Ok(None) => {}
            Ok(Some(tls)) => {
                let mut lines = self.lines();
                lines.tls = Some(tls);
                lines.open.clear();
                lines.watching.clear();
                lines.feeds.clear();
                tracing::info!("new certificates are used for new connections");
            }
            Err(error) => {
                tracing::warn!(%error, "cannot load the changed certificate files; keeping the previous certificates");
            }
        }
    }

    /// From now on, only nodes of the cluster with this origin serve this client.
    pub fn pin(&self, origin: &str) {
        self.bearer.pin(origin);
    }

    /// Forgets which nodes have failed or were of another cluster.
    pub fn forget_failures(&self) {
        for line in self.lines().open.values() {
            *line.health() = Health::default();
        }
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The channel to `url`. A missing channel is created, but not yet connected.
    pub fn line(&self, url: &Arc<str>) -> Result<Arc<NodeChannel>, AddressError> {
        let mut lines = self.lines();
        if let Some(line) = lines.open.get(url) {
            return Ok(Arc::clone(line));
        }
        let line = Arc::new(NodeChannel::open(
            url,
            lines.tls.as_ref(),
            &self.bearer,
            self.pipelining,
        )?);
        lines.open.insert(Arc::clone(url), Arc::clone(&line));
        Ok(line)
    }

    /// A node limits the streams of a connection, so watches that shared one with requests could block them.
    pub(crate) fn watch_slot(&self, url: &Arc<str>) -> Result<WatchSlot, AddressError> {
        let mut lines = self.lines();
        lines.watching.retain(|(_, line)| line.strong_count() > 0);
        let shared = lines.watching.iter().filter(|(address, _)| address == url);
        if let Some(slot) = shared
            .filter_map(|(_, line)| line.upgrade())
            .find_map(WatchSlot::take)
        {
            return Ok(slot);
        }
        let line = Arc::new(NodeChannel::open(
            url,
            lines.tls.as_ref(),
            &self.bearer,
            false,
        )?);
        lines
            .watching
            .push((Arc::clone(url), Arc::downgrade(&line)));
        Ok(WatchSlot::take(line).expect("a new connection has room"))
    }

    /// Never waits: a request for changes may hold its slot for a long time, so another connection is opened when all are full.
    pub(crate) fn feed_slot(&self, url: &Arc<str>) -> Result<WatchSlot, AddressError> {
        let mut lines = self.lines();
        let free = lines
            .feeds
            .iter()
            .filter(|(address, _)| address == url)
            .find_map(|(_, line)| WatchSlot::take(Arc::clone(line)));
        if let Some(slot) = free {
            return Ok(slot);
        }
        let line = NodeChannel::open(url, lines.tls.as_ref(), &self.bearer, false)?;
        let line = Arc::new(line);
        lines.feeds.push((Arc::clone(url), Arc::clone(&line)));
        Ok(WatchSlot::take(line).expect("a new connection has room"))
    }

    /// Whether `url` has failed recently.
    pub fn is_avoided(&self, url: &str) -> bool {
        self.lines()
            .open
            .get(url)
            .is_some_and(|line| line.is_avoided())
    }

    /// Whether `url` has answered no request since it last failed.
    pub fn has_failed(&self, url: &str) -> bool {
        self.lines()
            .open
            .get(url)
            .is_some_and(|line| line.health().failures > 0)
    }

    /// Closes the channels to all other addresses, once their requests have finished, and the idle connections of feeds.
    pub fn keep(&self, is_kept: impl Fn(&str) -> bool) {
        let mut lines = self.lines();
        lines.open.retain(|url, _| is_kept(url));
        lines.feeds.retain(|(_, line)| Arc::strong_count(line) > 1);
    }
}

impl WatchSlot {
    fn take(line: Arc<NodeChannel>) -> Option<Self> {
        let permit = Arc::clone(&line.places).try_acquire_owned().ok()?;
        Some(Self { line, permit })
    }
}

impl NodeChannel {
    fn open(
        url: &str,
        tls: Option<&Tls>,
        bearer: &Bearer,
        pipelining: bool,
    ) -> Result<Self, AddressError> {
        bearer.check_address(url)?;
        let endpoint = endpoint(url, tls)?
            .connect_timeout(Duration::from_millis(CLIENT_CONNECT_MS))
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        let channel = bearer.on(&endpoint.connect_lazy());
        Ok(Self {
            pipeline: pipelining.then(|| CallPipeline::new(channel.clone())),
            channel,
            probing: tokio::sync::Mutex::default(),
            places: Arc::new(Semaphore::new(CLIENT_REQUESTS_PER_NODE_MAX)),
            health: Mutex::default(),
        })
    }

    /// Makes one call, pipelined if possible, and ends by the timeout. The caller holds one of the `places`.
    pub(crate) async fn call<Q: UnaryRequest>(
        self: Arc<Self>,
        message: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, Status> {
        let deadline = Instant::now() + timeout;
        let is_concurrent = self.places.available_permits() + 1 < CLIENT_REQUESTS_PER_NODE_MAX;
        let call = async {
            if let Some(pipeline) = &self.pipeline
                && let Some(outcome) = pipeline.call(message, deadline, is_concurrent).await
            {
                return outcome;
            }
            let mut request = Request::new(message.clone());
            // A node refuses a timeout of zero as malformed.
            let left = deadline.saturating_duration_since(Instant::now());
            request.set_timeout(left.max(Duration::from_nanos(1)));
            // Boxed, because this future is several times as large as a pipelined call's.
            Box::pin(self.unary(Q::PATH, request)).await
        };
        let outcome = tokio::time::timeout_at(deadline.into(), call).await;
        outcome.unwrap_or_else(|_| Err(timed_out()))
    }

    async fn unary<Q: Message + 'static, R: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: Request<Q>,
    ) -> Result<R, Status> {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(GET_BYTES_MAX);
        grpc.ready()
            .await
            .map_err(|error| Status::from_error(error.into()))?;
        let path = PathAndQuery::from_static(path);
        Ok(grpc
            .unary(request, path, ProstCodec::default())
            .await?
            .into_inner())
    }

    /// Returns when the node has shown a sign of life, or its connection has failed.
    pub(crate) async fn probe(&self) {
        let _probing = self.probing.lock().await;
        if self.is_alive() {
            return;
        }
        let outcome: Result<(), Status> = self.unary(PROBE_PATH, Request::new(())).await;
        // A status without a source came from the other end.
        if outcome.err().is_none_or(|status| status.source().is_none()) {
            self.health().answered_at = Some(Instant::now());
        }
    }

    /// Whether the node has answered recently.
    pub(crate) fn is_alive(&self) -> bool {
        let answered_at = self.health().answered_at;
        answered_at.is_some_and(|at| at.elapsed() < Duration::from_millis(CLIENT_ALIVE_MS))
    }

    pub fn kv(&self) -> KvClient<Known> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(GET_BYTES_MAX)
    }

    pub fn buckets(&self) -> BucketsClient<Known> {
        BucketsClient::new(self.channel.clone())
    }

    pub fn plugins(&self) -> PluginsClient<Known> {
        PluginsClient::new(self.channel.clone())
    }

    pub fn cluster(&self) -> ClusterClient<Known> {
        ClusterClient::new(self.channel.clone()).max_decoding_message_size(CLIENT_RING_BYTES_MAX)
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn is_avoided(&self) -> bool {
        let until = self.health().avoided_until;
        until.is_some_and(|until| Instant::now() < until)
    }

    /// Records that the node replied, even if with an error.
    pub fn on_answer(&self) {
        *self.health() = Health {
            answered_at: Some(Instant::now()),
            ..Health::default()
        };
    }

    /// Warns, once, that `url` leads to another cluster.
    pub fn on_foreign(&self, url: &str) {
        if !std::mem::replace(&mut self.health().is_foreign, true) {
            tracing::warn!(
                "{url} leads to a node of another cluster, and is avoided; check the nodes' `advertise_client`, or give the client their addresses"
            );
        }
    }

    /// Records that the node did not reply. It is tried last for a period that grows with each failure. `jitter` is a
    /// random number from 0 to 1.
    pub fn on_failure(&self, jitter: f64) {
        let mut health = self.health();
        let longest = CLIENT_AVOID_MS << health.failures.min(16);
        let longest = longest.min(CLIENT_AVOID_MS_MAX) as f64;
        let avoided = Duration::from_secs_f64(longest * (0.5 + 0.5 * jitter) / 1000.0);
        health.failures = health.failures.saturating_add(1);
        health.answered_at = None;
        health.avoided_until = Some(Instant::now() + avoided);
    }
}

/// The error of a call that the client gave up at its deadline.
pub fn timed_out() -> Status {
    Status::deadline_exceeded("the node did not answer in time")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_that_failed_is_avoided_until_it_answers() {
        let nodes = Nodes::default();
        let url: Arc<str> = "http://127.0.0.1:1".into();
        assert!(!nodes.is_avoided(&url));
        let line = nodes.line(&url).expect("an address");
        line.on_failure(0.5);
        assert!(nodes.is_avoided(&url));
        assert!(Arc::ptr_eq(&line, &nodes.line(&url).expect("the same")));
        line.on_answer();
        assert!(!nodes.is_avoided(&url));
        nodes.keep(|kept| kept != &*url);
        assert!(!Arc::ptr_eq(&line, &nodes.line(&url).expect("another")));
    }

    #[tokio::test]
    async fn files_that_have_changed_are_used_for_the_next_connection_and_broken_ones_are_not() {
        use crate::tls::TlsFiles;
        use rcgen::generate_simple_self_signed;
        let folder = tempfile::tempdir().expect("a folder");
        let authorities = folder.path().join("ca.crt");
        let write = |text: &str| std::fs::write(&authorities, text).expect("written");
        let made = || generate_simple_self_signed(vec!["localhost".to_owned()]).expect("made");
        write(&made().cert.pem());
        let files = TlsFiles {
            authorities: authorities.clone(),
            shown: None,
        };
        let tls = Tls::from_files(files).expect("one certificate");
        let nodes = Nodes::secured(Some(tls), None, true);
        let url: Arc<str> = "https://127.0.0.1:1".into();
        let line = nodes.line(&url).expect("an address");
        let is_same = || Arc::ptr_eq(&line, &nodes.line(&url).expect("an address"));
        nodes.look_again();
        assert!(is_same(), "nothing has changed");
        write("nothing");
        nodes.look_again();
        assert!(is_same(), "it is broken");
        write(&made().cert.pem());
        nodes.look_again();
        assert!(!is_same());
    }

    #[tokio::test]
    async fn feed_connections_are_filled_reused_and_closed_when_idle() {
        let nodes = Nodes::default();
        let url: Arc<str> = "http://127.0.0.1:1".into();
        let take = || nodes.feed_slot(&url).expect("an address");
        let full = Vec::from_iter((0..CLIENT_REQUESTS_PER_NODE_MAX).map(|_| take()));
        assert_eq!(nodes.lines().feeds.len(), 1);
        for _ in 0..2 {
            assert!(!Arc::ptr_eq(&take().line, &full[0].line));
        }
        assert_eq!(nodes.lines().feeds.len(), 2);
        nodes.keep(|_| true);
        assert_eq!(nodes.lines().feeds.len(), 1);
    }

    #[test]
    fn what_is_no_address_is_refused() {
        let nodes = Nodes::default();
        assert!(nodes.line(&"not an address".into()).is_err());
    }
}

//! The connection to one address, and the probes that tell whether it still leads to a live node.
//!
//! Invariant: a connection is replaced only by one that has answered a probe, and the calls in flight on it may still finish.

use crate::lateness::WaitingTime;
use crate::node_health::{DoubtCause, NodeHealth};
use crate::pipeline::CallPipeline;
use crate::retry::judge_get;
use crate::tls::{AddressError, Tls, endpoint};
use crate::token::{Bearer, Known};
use prost::Message;
use rejoin_core::limits::{
    CLIENT_CONNECT_MS, CLIENT_REQUESTS_PER_NODE_MAX, CLIENT_RING_BYTES_MAX, GET_BYTES_MAX,
};
use rejoin_wire::copies::COPIES_HEADER;
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1::buckets_client::BucketsClient;
use rejoin_wire::proto::v1::cluster_client::ClusterClient;
use rejoin_wire::proto::v1::kv_client::KvClient;
use rejoin_wire::proto::v1::plugins_client::PluginsClient;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

/// A node that does not even answer pings counts as down.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Every release answers it on its request threads, and it needs no rights.
const PROBE_PATH: &str = "/grpc.health.v1.Health/Check";

/// The connection to one address.
#[derive(Debug)]
pub struct NodeChannel {
    endpoint: Endpoint,
    bearer: Bearer,
    connection: watch::Sender<Arc<NodeConnection>>,
    /// Each in-flight request holds one permit.
    pub places: Arc<Semaphore>,
    /// Never held over an await.
    health: Mutex<NodeHealth>,
    /// Held during a probe, so that concurrent calls share one.
    probing: tokio::sync::Mutex<()>,
    pub probe_time: WaitingTime,
}

#[derive(Debug)]
pub struct NodeConnection {
    channel: Known,
    /// None: all calls are unary.
    pipeline: Option<CallPipeline>,
    opened_at: Instant,
}

/// What became of the earlier attempts of a request.
#[derive(Debug, Clone, Copy, Default)]
pub struct EarlierAttempts {
    /// Then the call shares no stream, which a proxy keeps at the node that has failed or is late.
    pub exist: bool,
    pub in_flight: usize,
    /// Tells a load balancer which node to use. Such a call shares no stream either.
    pub lane: Option<u32>,
}

impl EarlierAttempts {
    /// Lets the node hold back a large reply, of which a copy may be on its way.
    pub fn mention<T>(self, request: &mut Request<T>) {
        if let Some(lane) = self.lane {
            request.metadata_mut().insert("rejoin-lane", lane.into());
        }
        if self.in_flight > 0 {
            request
                .metadata_mut()
                .insert(COPIES_HEADER, self.in_flight.into());
        }
    }
}

/// How a probe has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeEnd {
    Answered,
    /// The connection has failed, or a proxy has answered in the node's place.
    Failed,
    Silent,
}

impl NodeChannel {
    /// Connects when something is to be sent.
    pub fn open(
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
        Ok(Self {
            connection: watch::Sender::new(NodeConnection::new(&endpoint, bearer, pipelining)),
            endpoint,
            bearer: bearer.clone(),
            places: Arc::new(Semaphore::new(CLIENT_REQUESTS_PER_NODE_MAX)),
            health: Mutex::default(),
            probing: tokio::sync::Mutex::default(),
            probe_time: WaitingTime::default(),
        })
    }

    fn connection(&self) -> Arc<NodeConnection> {
        Arc::clone(&self.connection.borrow())
    }

    /// When the present connection was opened.
    pub fn opened_at(&self) -> Instant {
        self.connection.borrow().opened_at
    }

    /// Resolves when the connection is found dead and replaced. The other connections of its age are likely dead too.
    pub async fn replaced_since(&self, time: Instant) {
        let mut connections = self.connection.subscribe();
        drop(connections.wait_for(|it| it.opened_at > time).await);
    }

    /// Makes one call, and ends by the timeout. The caller holds one of the `places`.
    pub async fn call<Q: UnaryRequest>(
        &self,
        message: &Q,
        timeout: Duration,
        earlier: EarlierAttempts,
    ) -> Result<Q::Response, Status> {
        let deadline = Instant::now() + timeout;
        let is_concurrent = self.places.available_permits() + 1 < CLIENT_REQUESTS_PER_NODE_MAX;
        let connection = self.connection();
        let may_share = !earlier.exist && earlier.lane.is_none();
        let call = async {
            if let Some(pipeline) = connection.pipeline.as_ref().filter(|_| may_share)
                && let Some(outcome) = pipeline.call(message, deadline, is_concurrent).await
            {
                return outcome;
            }
            let mut request = Request::new(message.clone());
            earlier.mention(&mut request);
            // A node refuses a timeout of zero as malformed.
            let left = deadline.saturating_duration_since(Instant::now());
            request.set_timeout(left.max(Duration::from_nanos(1)));
            // Boxed, because this future is several times as large as a pipelined call's.
            Box::pin(connection.unary(Q::PATH, request)).await
        };
        let outcome = tokio::time::timeout_at(deadline.into(), call).await;
        outcome.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Asks for a sign of life, unless there is a recent one.
    pub async fn probe(&self) -> ProbeEnd {
        let _probing = self.probing.lock().await;
        if self.is_alive() {
            return ProbeEnd::Answered;
        }
        let sent_at = Instant::now();
        let waiting_time = self.probe_time.get();
        let end = self.race_connections(waiting_time).await;
        if end == ProbeEnd::Answered {
            let now = Instant::now();
            self.probe_time.on_answer(sent_at, now, waiting_time);
            self.health().on_probe_answered(now);
        } else {
            self.doubt(DoubtCause::Failed);
        }
        end
    }

    /// While this process was frozen, something on the way may have dropped its connection without a word.
    async fn race_connections(&self, waiting_time: Duration) -> ProbeEnd {
        let old = self.connection();
        let mut on_old = std::pin::pin!(old.probe());
        if let Ok(end) = timeout(4 * waiting_time, &mut on_old).await {
            return end;
        }
        let new = NodeConnection::new(&self.endpoint, &self.bearer, old.pipeline.is_some());
        let race = async {
            tokio::select! {
                biased;
                end = on_old => end,
                ProbeEnd::Answered = new.probe() => {
                    self.connection.send_replace(Arc::clone(&new));
                    ProbeEnd::Answered
                }
            }
        };
        let limit = Duration::from_millis(CLIENT_CONNECT_MS) + 4 * waiting_time;
        timeout(limit, race).await.unwrap_or(ProbeEnd::Silent)
    }

    /// Whether the client doubts the node. If so, it is probed in the background from time to time.
    #[expect(
        clippy::disallowed_methods,
        reason = "runs in the user's program, which has no supervisor"
    )]
    pub fn is_doubted(self: &Arc<Self>) -> bool {
        let mut health = self.health();
        let is_doubted = health.doubted_since().is_some();
        if is_doubted && health.take_probe(Instant::now()) {
            let line = Arc::clone(self);
            tokio::spawn(async move {
                line.probe().await;
                line.health().on_probe_ended(Instant::now(), rand::random());
            });
        }
        is_doubted
    }

    /// Whether the node has answered recently.
    pub fn is_alive(&self) -> bool {
        self.health().is_alive(Instant::now())
    }

    pub fn kv(&self) -> KvClient<Known> {
        KvClient::new(self.channel()).max_decoding_message_size(GET_BYTES_MAX)
    }

    pub fn buckets(&self) -> BucketsClient<Known> {
        BucketsClient::new(self.channel())
    }

    pub fn plugins(&self) -> PluginsClient<Known> {
        PluginsClient::new(self.channel())
    }

    pub fn cluster(&self) -> ClusterClient<Known> {
        ClusterClient::new(self.channel()).max_decoding_message_size(CLIENT_RING_BYTES_MAX)
    }

    fn channel(&self) -> Known {
        self.connection.borrow().channel.clone()
    }

    pub fn health(&self) -> MutexGuard<'_, NodeHealth> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the node has answered a request, even if with a refusal.
    pub fn on_answer(&self) {
        self.health().on_answer(Instant::now());
    }

    /// The node is tried last until it answers.
    pub fn doubt(&self, cause: DoubtCause) {
        self.health()
            .on_doubt(cause, Instant::now(), rand::random());
    }

    /// A request is late. The node is doubted, and probed if that is due.
    pub fn on_late(self: &Arc<Self>) {
        self.doubt(DoubtCause::Late);
        self.is_doubted();
    }

    /// Warns, once, that `url` leads to another cluster.
    pub fn on_foreign(&self, url: &str) {
        if !std::mem::replace(&mut self.health().is_foreign, true) {
            tracing::warn!(
                "{url} leads to a node of another cluster, and is avoided; check the nodes' `advertise_client`, or give the client their addresses"
            );
        }
    }
}

impl NodeConnection {
    fn new(endpoint: &Endpoint, bearer: &Bearer, pipelining: bool) -> Arc<Self> {
        let channel = bearer.on(&endpoint.connect_lazy());
        Arc::new(Self {
            pipeline: pipelining.then(|| CallPipeline::new(channel.clone())),
            channel,
            opened_at: Instant::now(),
        })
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

    async fn probe(&self) -> ProbeEnd {
        match self.unary::<(), ()>(PROBE_PATH, Request::new(())).await {
            Err(status) if judge_get(&status).is_node_unwell => ProbeEnd::Failed,
            _ => ProbeEnd::Answered,
        }
    }
}

/// The error of a call that the client gave up at its deadline.
pub fn timed_out() -> Status {
    Status::deadline_exceeded("the node did not answer in time")
}

//! A client of one node, for the commands.

use crate::arguments::Server;
use crate::output::Format;
use crate::plugin_names::PluginNames;
use rejoin_client::pipeline::CallPipeline;
use rejoin_client::tls::{Tls, endpoint};
use rejoin_client::token::{Bearer, BearerToken, Known};
use rejoin_core::limits::GET_BYTES_MAX;
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1::backups_client::BackupsClient;
use rejoin_wire::proto::v1::buckets_client::BucketsClient;
use rejoin_wire::proto::v1::cluster_client::ClusterClient;
use rejoin_wire::proto::v1::inbox_client::InboxClient;
use rejoin_wire::proto::v1::kv_client::KvClient;
use rejoin_wire::proto::v1::plugins_client::PluginsClient;
use rejoin_wire::proto::v1::{ListPluginsRequest, RingRequest};
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than the node's `BINDING_MS_MAX`, so that its answer says what became of a slow law check.
const BINDING_TIMEOUT: Duration = Duration::from_secs(600);
/// A get may return many siblings.
const DECODED_BYTES_MAX: usize = GET_BYTES_MAX;

/// There is no connection to a node, so nothing was sent.
#[derive(Debug, thiserror::Error)]
#[error("no node answers at {url}: {cause}; {fix}")]
pub struct UnreachableNode {
    url: String,
    pub cause: String,
    fix: &'static str,
}

impl UnreachableNode {
    fn new(url: &str, error: impl Into<anyhow::Error>) -> Self {
        let fix = match url.split_once("://") {
            None => "begin the address with http:// or https://",
            Some(("https", _)) => "check --server, and the certificates of --ca and --cert",
            Some(_) => "start a cluster with `rejoin dev`, or name another node with --server",
        };
        let (url, cause) = (url.to_owned(), error.into().root_cause().to_string());
        Self { url, cause, fix }
    }
}

/// The address of a member leads to another node, as that of a load balancer does.
#[derive(Debug, thiserror::Error)]
#[error("the address of {expected} leads to {answered}; give each node its own `advertise_client`")]
pub struct WrongNode {
    expected: String,
    answered: String,
}

impl WrongNode {
    pub fn check(expected: &str, answered: &str) -> Result<(), Self> {
        if expected == answered {
            return Ok(());
        }
        Err(Self {
            expected: expected.to_owned(),
            answered: answered.to_owned(),
        })
    }
}

/// Clients of the services of one node, over one connection.
#[derive(Debug, Clone)]
pub struct Connection {
    channel: Channel,
    bearer: Bearer,
    timeout: Duration,
    trace: bool,
}

impl Connection {
    /// Connects to the node that the command line names.
    pub async fn open(server: &Server) -> anyhow::Result<Self> {
        Self::open_at(&server.server, server).await
    }

    /// Connects to another node than the command line names, in the way that it says.
    pub async fn open_at(url: &str, server: &Server) -> anyhow::Result<Self> {
        server.check_variables()?;
        let timeout = Duration::from_millis(server.timeout_ms);
        let tls = server.trust.load()?;
        let bearer = Bearer::of(server.credential.load()?);
        bearer.check_address(url)?;
        let connection = Self::secured(url, timeout, tls.as_ref()).await?;
        Ok(Self {
            bearer,
            ..connection
        })
    }

    /// Connects to `url` in plain text; every request has `timeout`.
    pub async fn to(url: &str, timeout: Duration) -> anyhow::Result<Self> {
        Self::secured(url, timeout, None).await
    }

    /// The same, with certificates if the address asks for them.
    pub async fn secured(url: &str, timeout: Duration, tls: Option<&Tls>) -> anyhow::Result<Self> {
        let endpoint = endpoint(url, tls)?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true);
        // The endpoint's own limit does not cover the TLS handshake.
        let connected = tokio::time::timeout(CONNECT_TIMEOUT + timeout, endpoint.connect()).await;
        let channel = connected
            .map_err(|elapsed| UnreachableNode::new(url, elapsed))?
            .map_err(|error| UnreachableNode::new(url, error))?;
        Ok(Self {
            channel,
            bearer: Bearer::default(),
            timeout,
            trace: false,
        })
    }

    /// The same connection, on which every request shows a token.
    pub fn showing(&self, token: BearerToken) -> Self {
        Self {
            bearer: Bearer::of(Some(token)),
            ..self.clone()
        }
    }

    /// The same connection, on which requests ask for their steps if `trace` is set.
    pub fn with_trace(self, trace: bool) -> Self {
        Self { trace, ..self }
    }

    /// Fails with [`WrongNode`] unless this connection leads to `node`.
    pub async fn check_node(&self, node: &str) -> anyhow::Result<()> {
        let ring = self.cluster().ring(self.request(RingRequest {})).await?;
        Ok(WrongNode::check(node, &ring.get_ref().node)?)
    }

    fn known(&self) -> Known {
        self.bearer.on(&self.channel)
    }

    /// A request with the deadline of this connection.
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.timeout);
        if self.trace {
            let metadata = request.metadata_mut();
            metadata.insert("rejoin-trace", MetadataValue::from_static("1"));
        }
        request
    }

    /// A request that may make the node check a resolver, which can take minutes.
    pub fn binding_request<T>(&self, message: T) -> Request<T> {
        let mut request = self.request(message);
        request.set_timeout(BINDING_TIMEOUT);
        request
    }

    /// The answer, after its trace was shown if one was asked for.
    #[allow(clippy::result_large_err)] // As the generated clients have it.
    pub fn shown<T>(&self, answer: Result<Response<T>, Status>) -> Result<T, Status> {
        let metadata = match &answer {
            Ok(response) => response.metadata(),
            Err(status) => status.metadata(),
        };
        for step in metadata.get_all("rejoin-trace") {
            errln!("{}", step.to_str().unwrap_or_default());
        }
        answer.map(Response::into_inner)
    }

    /// Makes one call of `Kv`.
    pub async fn unary<Q: UnaryRequest>(&self, message: Q) -> Result<Q::Response, Status> {
        let mut grpc = Grpc::new(self.known()).max_decoding_message_size(DECODED_BYTES_MAX);
        grpc.ready()
            .await
            .map_err(|error| Status::from_error(error.into()))?;
        let path = PathAndQuery::from_static(Q::PATH);
        self.shown(
            grpc.unary(self.request(message), path, ProstCodec::default())
                .await,
        )
    }

    /// Lets concurrent calls of `Kv` share a stream of this connection.
    pub fn pipeline(&self) -> CallPipeline {
        CallPipeline::new(self.known())
    }

    /// The names that the text of an answer needs. If the node does not give them, the text has digests.
    pub async fn plugin_names(&self, format: Format) -> PluginNames {
        if format == Format::Json {
            return PluginNames::default();
        }
        let reply = self
            .plugins()
            .list(self.request(ListPluginsRequest {}))
            .await;
        reply.map_or_else(
            |_| PluginNames::default(),
            |reply| PluginNames::new(&reply.get_ref().plugins),
        )
    }

    pub fn kv(&self) -> KvClient<Known> {
        KvClient::new(self.known()).max_decoding_message_size(DECODED_BYTES_MAX)
    }

    pub fn buckets(&self) -> BucketsClient<Known> {
        BucketsClient::new(self.known()).max_decoding_message_size(DECODED_BYTES_MAX)
    }

    pub fn inbox(&self) -> InboxClient<Known> {
        InboxClient::new(self.known()).max_decoding_message_size(DECODED_BYTES_MAX)
    }

    pub fn backups(&self) -> BackupsClient<Known> {
        BackupsClient::new(self.known()).max_decoding_message_size(DECODED_BYTES_MAX)
    }

    pub fn plugins(&self) -> PluginsClient<Known> {
        PluginsClient::new(self.known())
    }

    pub fn cluster(&self) -> ClusterClient<Known> {
        ClusterClient::new(self.known()).max_decoding_message_size(DECODED_BYTES_MAX)
    }
}

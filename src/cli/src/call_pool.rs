//! Spreads the many small calls of a bulk job over several connections, and pipelines them.
//!
//! A node limits the requests of one connection, and a unary call costs both sides more than a pipelined one.
//! The client's routing table chooses the node. The given server takes the calls for members that cannot be reached,
//! as behind a proxy, and forwards them.
//!
//! Invariant: a call ends by its deadline, and is sent once.

use crate::arguments::Server;
use crate::bucket::fetch_properties;
use crate::connection::Connection;
use crate::failure::{CommandEffect, FailureKind, kind_of_status};
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use rejoin_client::pipeline::CallPipeline;
use rejoin_client::placement::RoutingTable;
use rejoin_core::collection::Separator;
use rejoin_core::limits::CLIENT_REQUESTS_PER_NODE_MAX;
use rejoin_core::names::{BucketName, Key, NodeId};
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1 as proto;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::OnceCell;
use tonic::Status;
use url::{Host, Url};

const CONNECTIONS: usize = 4;
/// The calls that a pool can have in flight without queueing any.
pub const POOLED_CALLS_MAX: usize = CONNECTIONS * CLIENT_REQUESTS_PER_NODE_MAX;
/// The job waits so long, once, for members whose addresses may lead nowhere.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);
/// Long, because each try of a frozen member holds up the job for a whole timeout.
const AVOIDANCE: Duration = Duration::from_secs(60);

pub struct CallPool<'a> {
    server: &'a Server,
    /// To the node that the command line names.
    connections: Vec<PooledConnection>,
    bucket: Option<RoutedBucket>,
    /// Set when calls first overlap: one call at a time is not worth more connections.
    is_routing: Cell<bool>,
    routes: OnceCell<Option<MemberRoutes>>,
    timeout: Duration,
    /// Only unary calls print their steps.
    is_traced: bool,
}

struct PooledConnection {
    connection: Connection,
    pipeline: CallPipeline,
    in_flight: Cell<usize>,
}

struct RoutedBucket {
    /// With its separator, so that keys are placed by their collections.
    name: BucketName,
    replicas_per_zone: u8,
    /// A local quorum is that of the given server's zone, so calls stay there.
    is_local: bool,
}

/// The ring is read once. If it changes, the nodes forward.
struct MemberRoutes {
    table: RoutingTable,
    /// Of the given server.
    zone: String,
    members: BTreeMap<NodeId, PooledMember>,
}

struct PooledMember {
    connections: Vec<PooledConnection>,
    failed_at: Cell<Option<Instant>>,
}

impl<'a> CallPool<'a> {
    pub async fn open(server: &'a Server, is_traced: bool) -> anyhow::Result<Self> {
        Ok(Self {
            server,
            connections: connect(&server.server, CONNECTIONS, server, is_traced).await?,
            bucket: None,
            is_routing: Cell::new(false),
            routes: OnceCell::new(),
            timeout: Duration::from_millis(server.timeout_ms),
            is_traced,
        })
    }

    /// Names the bucket of all calls, and their `proto::Quorum`, so that each can go to its key's first primary.
    pub fn route(&mut self, bucket: &str, properties: &proto::Properties, quorum: i32) {
        let separator = Separator::new(&properties.collection_separator).ok();
        self.bucket = BucketName::new(bucket).ok().map(|name| RoutedBucket {
            name: name.with_separator(separator),
            replicas_per_zone: u8::try_from(properties.replicas_per_zone()).unwrap_or(u8::MAX),
            is_local: properties.quorum() == proto::Quorum::Local
                || quorum == i32::from(proto::Quorum::Local),
        });
    }

    /// For requests that cannot be pipelined.
    pub fn first(&self) -> &Connection {
        &self.connections[0].connection
    }

    /// False if the node does not say.
    pub async fn has_one_member(&self) -> bool {
        let ring = ring_at(self.first()).await;
        ring.is_some_and(|ring| ring.members.len() == 1)
    }

    /// What a put would do. Any node can tell.
    pub async fn preview(&self, put: &proto::PutRequest) -> Result<proto::PreviewResponse, Status> {
        let pooled = with_room(&self.connections).unwrap_or(&self.connections[0]);
        let connection = &pooled.connection;
        pooled.in_flight.update(|count| count + 1);
        let reply = connection
            .kv()
            .preview(connection.request(put.clone()))
            .await;
        pooled.in_flight.update(|count| count - 1);
        connection.shown(reply)
    }

    /// Await it to its end, or its slot stays taken.
    pub async fn call<Q: UnaryRequest>(
        &self,
        key: &Bytes,
        request: &Q,
    ) -> Result<Q::Response, Status> {
        if self.connections[0].in_flight.get() > 0 || self.is_routing.get() {
            self.is_routing.set(true);
            self.routes
                .get_or_init(|| Box::pin(self.find_routes()))
                .await;
        }
        if let Some(member) = self.member_for(key)
            && let Some(pooled) = with_room(&member.connections)
        {
            return self.send(pooled, request).await.inspect_err(|status| {
                if kind_of_status(status, CommandEffect::Reads) == FailureKind::Unavailable {
                    member.failed_at.set(Some(Instant::now()));
                }
            });
        }
        self.send(
            with_room(&self.connections).unwrap_or(&self.connections[0]),
            request,
        )
        .await
    }

    fn member_for(&self, key: &Bytes) -> Option<&PooledMember> {
        let routes = self.routes.get()?.as_ref()?;
        let bucket = self.bucket.as_ref()?;
        let key = Key::new(bucket.name.clone(), key.clone()).ok()?;
        let node = routes
            .table
            .first_primary(&key, bucket.replicas_per_zone, &routes.zone)?;
        routes
            .members
            .get(node)
            .filter(|it| it.failed_at.get().is_none_or(|at| at.elapsed() > AVOIDANCE))
    }

    async fn find_routes(&self) -> Option<MemberRoutes> {
        let bucket = self.bucket.as_ref()?;
        let given = self.server.server.as_str();
        let ring = ring_at(self.first()).await?;
        let zone_of = |node: &str| Some(&ring.members.iter().find(|it| it.node == node)?.zone);
        let zone = zone_of(&ring.node)?;
        let table = RoutingTable::of(ring.clone(), &given.into(), &BTreeMap::new()).ok()?;
        // Through a tunnel, the cluster's loopback addresses may lead to another cluster with the same names.
        let (_, own) = table
            .targets()
            .find(|(node, _)| node.as_str() == ring.node)?;
        if loopback_port(&own.url).is_some_and(|port| loopback_port(given) != Some(port)) {
            return None;
        }
        // Room for twice a member's share of the calls.
        let count = (2 * CONNECTIONS).div_ceil(ring.members.len());
        let open = async |node: &NodeId, url: &str| {
            let connections = connect(url, count, self.server, self.is_traced)
                .await
                .ok()?;
            let first = &connections[0].connection;
            ring_at(first)
                .await
                .filter(|it| it.node == node.as_str() && it.ring_hash == ring.ring_hash)?;
            // A new bucket may not have reached it yet.
            fetch_properties(bucket.name.plain(), first).await.ok()?;
            Some((
                node.clone(),
                PooledMember {
                    connections,
                    failed_at: Cell::new(None),
                },
            ))
        };
        let attempts = table
            .targets()
            .filter(|(node, target)| {
                &*target.url != given && (!bucket.is_local || zone_of(node.as_str()) == Some(zone))
            })
            .map(|(node, target)| tokio::time::timeout(MEMBER_TIMEOUT, open(node, &target.url)));
        let members = join_all(attempts)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect();
        Some(MemberRoutes {
            table,
            zone: zone.clone(),
            members,
        })
    }

    async fn send<Q: UnaryRequest>(
        &self,
        pooled: &PooledConnection,
        request: &Q,
    ) -> Result<Q::Response, Status> {
        let others = pooled.in_flight.replace(pooled.in_flight.get() + 1);
        let pipelined = self.pipelined(&pooled.pipeline, request, others > 0).await;
        let outcome = match pipelined {
            Some(outcome) => outcome,
            None => pooled.connection.unary(request.clone()).await,
        };
        pooled.in_flight.update(|count| count - 1);
        outcome
    }

    /// `None`: the call was not made.
    async fn pipelined<Q: UnaryRequest>(
        &self,
        pipeline: &CallPipeline,
        request: &Q,
        is_concurrent: bool,
    ) -> Option<Result<Q::Response, Status>> {
        if self.is_traced {
            return None;
        }
        let call = pipeline.call(request, Instant::now() + self.timeout, is_concurrent);
        let late = |_| {
            Some(Err(Status::deadline_exceeded(
                "the node did not answer in time",
            )))
        };
        tokio::time::timeout(self.timeout, call)
            .await
            .unwrap_or_else(late)
    }
}

async fn connect(
    url: &str,
    count: usize,
    server: &Server,
    is_traced: bool,
) -> anyhow::Result<Vec<PooledConnection>> {
    let connections = try_join_all((0..count).map(|_| Connection::open_at(url, server))).await?;
    Ok(Vec::from_iter(connections.into_iter().map(|connection| {
        PooledConnection {
            pipeline: connection.pipeline(),
            connection: connection.with_trace(is_traced),
            in_flight: Cell::new(0),
        }
    })))
}

/// The first that has room, so that calls share messages.
fn with_room(connections: &[PooledConnection]) -> Option<&PooledConnection> {
    connections
        .iter()
        .find(|it| it.in_flight.get() < CLIENT_REQUESTS_PER_NODE_MAX)
}

async fn ring_at(connection: &Connection) -> Option<proto::RingResponse> {
    let request = connection.request(proto::RingRequest {});
    Some(connection.cluster().ring(request).await.ok()?.into_inner())
}

fn loopback_port(url: &str) -> Option<u16> {
    let url = Url::parse(url).ok()?;
    let is_loopback = match url.host()? {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    };
    url.port_or_known_default().filter(|_| is_loopback)
}

//! The listeners of a node, each with every limit set.
//!
//! Clients, peers and metrics have separate listeners: a flood on one does not take the connections of another. See
//! `docs/design.md#listeners` for the reasons. `serving` runs each on all request threads.
//!
//! Invariant: each listener bounds its connections, streams, headers, messages, unread bytes and waiting.

use super::keys_first::KeysFirstLayer;
use super::peer_service::PeerService;
use super::plugin_service::PluginsService;
use super::serving::Listener;
use super::{Services, health};
use crate::admission::acceptor::Acceptor;
use crate::admission::authorization::Guarded;
use crate::admission::budget::layer::BudgetLayer;
use crate::admission::origin;
use crate::admission::rules::services;
use crate::admission::step::{AdmissionChecks, AdmissionLayer};
use crate::buckets::BucketsService;
use crate::conflicts::InboxService;
use crate::gateway::GatewayLayer;
use crate::kv::KvService;
use crate::kv::pipeline::PipelineService;
use crate::node::{Node, lookup};
use crate::ops::backups::BackupsService;
use crate::ops::cluster::ClusterService;
use rejoin_core::limits::edits::SAVE_BYTES_MAX;
use rejoin_core::limits::pipeline::PIPELINE_MESSAGE_BYTES_MAX;
use rejoin_core::limits::transport::{
    CONNECTION_WINDOW_BYTES, PEER_CONNECTION_WINDOW_BYTES, PEER_STREAM_WINDOW_BYTES,
    REQUESTS_PER_CONNECTION_MAX, RESETS_PENDING_MAX, STREAM_WINDOW_BYTES,
};
use rejoin_core::limits::{GET_BYTES_MAX, PEER_MESSAGE_BYTES_MAX};
use rejoin_system::opaque::Opaque;
use rejoin_wire::proto::DESCRIPTORS;
use rejoin_wire::proto::peer::peer_server::PeerServer;
use rejoin_wire::proto::v1::backups_server::BackupsServer;
use rejoin_wire::proto::v1::buckets_server::BucketsServer;
use rejoin_wire::proto::v1::cluster_server::ClusterServer;
use rejoin_wire::proto::v1::inbox_server::InboxServer;
use rejoin_wire::proto::v1::kv_server::KvServer;
use rejoin_wire::proto::v1::pipeline_server::PipelineServer;
use rejoin_wire::proto::v1::plugins_server::PluginsServer;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic_reflection::server::Builder;

/// The stream limit announced in HTTP/2's settings, so that a client delays further requests.
const STREAMS_MAX: u32 = REQUESTS_PER_CONNECTION_MAX as u32;
const PEER_STREAMS_MAX: u32 = 128;
const HEADER_BYTES_MAX: u32 = 16 * 1024;
const KEEP_ALIVE: Duration = Duration::from_secs(30);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that does not answer within this time counts as gone, and another process may take its name.
const PEER_KEEP_ALIVE: Duration = Duration::from_secs(1);
const PEER_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The age at which a client is told to open another connection for its next requests. Open requests run to their end, however
/// long that takes: a grace period of tonic would cut them off without that notice.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(3600);
/// Longer than any deadline of a get or put.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const DECODED_BYTES_MAX: usize = 2 * 1024 * 1024;
const ENCODED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A key must stay readable however large its siblings are, or no client could ever replace them.
const KV_ENCODED_BYTES_MAX: usize = GET_BYTES_MAX;

/// Serves clients until `stop` resolves and open requests have ended.
pub async fn serve_clients(
    services: Arc<Services>,
    listener: TcpListener,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let (node, host) = (&services.node, &services.host);
    let (health, health_service) = tonic_health::server::health_reporter();
    health::set_not_serving(&health).await;
    // A task that ends with the server keeps the health status up to date.
    let joining = health::report(Arc::clone(node), health);
    let reflection = described().build_v1()?;
    let old_reflection = described().build_v1alpha()?;
    let keys = KvService::new(
        Arc::clone(node),
        Arc::clone(host),
        node.config.waiting_requests,
    );
    // Each thread has its own, because every request clones its service, and threads would contend for the count.
    let pipeline = || {
        PipelineServer::new(Guarded(PipelineService(keys.clone())))
            .max_decoding_message_size(PIPELINE_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(ENCODED_BYTES_MAX)
    };
    let kv = || {
        KvServer::new(Guarded(keys.clone()))
            .max_decoding_message_size(SAVE_BYTES_MAX)
            .max_encoding_message_size(KV_ENCODED_BYTES_MAX)
    };
    let buckets = BucketsServer::new(Guarded(BucketsService {
        node: Arc::clone(node),
        host: Arc::clone(host),
    }))
    .max_decoding_message_size(DECODED_BYTES_MAX)
    .max_encoding_message_size(ENCODED_BYTES_MAX);
    let plugins = PluginsServer::new(Guarded(PluginsService {
        node: Arc::clone(node),
        host: Arc::clone(host),
    }))
    .max_decoding_message_size(DECODED_BYTES_MAX)
    .max_encoding_message_size(ENCODED_BYTES_MAX);
    let inbox = InboxServer::new(Guarded(InboxService {
        claims: Arc::clone(&services.claims),
        node: Arc::clone(node),
        host: Arc::clone(host),
    }))
    .max_decoding_message_size(DECODED_BYTES_MAX)
    .max_encoding_message_size(ENCODED_BYTES_MAX);
    let backups = BackupsServer::new(Guarded(BackupsService::new(
        Arc::clone(node),
        Arc::clone(host),
    )))
    .max_decoding_message_size(DECODED_BYTES_MAX)
    .max_encoding_message_size(2 * ENCODED_BYTES_MAX); // A whole catalog, and more.
    let acceptor = Acceptor::Clients(Arc::clone(&node.transport), Arc::clone(&node.access));
    let feed = Arc::clone(&node.feed);
    let stop = async move {
        stop.await;
        feed.close(); // Watchers would keep their connections open for ever.
    };
    let listener = Listener {
        socket: listener,
        acceptor,
        slots: Arc::clone(&node.slots.clients),
        unread: Arc::clone(&node.unread.clients),
    };
    let cluster = ClusterServer::new(Guarded(ClusterService {
        node: Arc::clone(node),
        host: Arc::clone(host),
        scrubber: Opaque::new(Arc::clone(&services.scrubber)),
    }))
    .max_decoding_message_size(DECODED_BYTES_MAX)
    .max_encoding_message_size(KV_ENCODED_BYTES_MAX); // It explains keys of any size.
    let serving = listener.serve(&services.request_tasks, stop, |_, connections, stop| {
        for_clients(CONNECTION_AGE_MAX)
            .layer(GatewayLayer {
                node: Arc::clone(node),
            })
            .layer(admission(node))
            .layer(KeysFirstLayer(kv()))
            .add_service(health_service.clone())
            .add_service(reflection.clone())
            .add_service(old_reflection.clone())
            .add_service(pipeline())
            .add_service(buckets.clone())
            .add_service(plugins.clone())
            .add_service(cluster.clone())
            .add_service(inbox.clone())
            .add_service(backups.clone())
            .serve_with_incoming_shutdown(connections, stop)
    });
    tokio::select! {
        () = serving => Ok(()),
        never = joining => never,
    }
}

fn admission(node: &Arc<Node>) -> AdmissionLayer {
    let own = Arc::clone(node);
    let membership = Arc::clone(&node.membership);
    AdmissionLayer(Arc::new(AdmissionChecks {
        access: Arc::clone(&node.access),
        stopping: node.closing(),
        stall_timeout: REQUEST_TIMEOUT,
        is_own_origin: Box::new(move |named| origin::is_own(&membership.peek(), named)),
        find_bucket: Arc::new(move |name| lookup::in_force(&own, name).map(|(_, it)| it)),
    }))
}

/// The reflection service, for both versions: grpcurl before 1.9 and the reflection client of Python know `v1alpha` only.
fn described() -> Builder<'static> {
    let sets = [
        DESCRIPTORS,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ];
    let builder = Builder::configure().include_reflection_service(false);
    // The descriptors also hold the service of the other listener, which is not listed.
    let builder = services()
        .into_iter()
        .fold(builder, Builder::with_service_name);
    sets.into_iter()
        .fold(builder, Builder::register_encoded_file_descriptor_set)
}

/// The settings for client connections.
fn for_clients(age_max: Duration) -> Server {
    limited(Server::builder())
        .accept_http1(true)
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_connection_age(age_max)
}

/// The settings for peer connections.
fn for_peers() -> Server {
    limited(Server::builder())
        .http2_keepalive_interval(Some(PEER_KEEP_ALIVE))
        .http2_keepalive_timeout(Some(PEER_KEEP_ALIVE_TIMEOUT))
        .max_concurrent_streams(PEER_STREAMS_MAX)
        .initial_stream_window_size(PEER_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(PEER_CONNECTION_WINDOW_BYTES)
}

fn limited(server: Server) -> Server {
    server
        .tcp_nodelay(true)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .http2_max_pending_accept_reset_streams(Some(RESETS_PENDING_MAX))
        .http2_max_header_list_size(HEADER_BYTES_MAX)
}

/// Serves the other nodes until `stop` resolves.
pub async fn serve_peers(
    services: Arc<Services>,
    listener: TcpListener,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let node = &services.node;
    let listener = Listener {
        socket: listener,
        acceptor: Acceptor::Peers(Arc::clone(&node.transport), Arc::clone(&node.access)),
        slots: Arc::clone(&node.slots.peers),
        unread: Arc::clone(&node.unread.peers),
    };
    let serving = listener.serve(
        &services.request_tasks,
        stop,
        |thread, connections, stop| {
            let peer = PeerServer::new(PeerService {
                node: Arc::clone(node),
                host: Arc::clone(&services.host),
                claims: Arc::clone(&services.claims),
                streams: Opaque::new(services.streams.clone()),
                request_tasks: thread.clone(),
            })
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
            for_peers()
                .layer(BudgetLayer)
                .add_service(peer)
                .serve_with_incoming_shutdown(connections, stop)
        },
    );
    serving.await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use std::io;
    use tonic_health::ServingStatus;

    fn asking(method: &str) -> http::Request<()> {
        let request = http::Request::post(format!("http://node/grpc.health.v1.Health/{method}"));
        let request = request.header("content-type", "application/grpc");
        request.body(()).expect("a request")
    }

    /// Asks for the health of the whole node; a watch goes on.
    async fn ask(
        requests: &h2::client::SendRequest<Bytes>,
        method: &str,
    ) -> Result<h2::RecvStream, h2::Error> {
        let mut requests = requests.clone().ready().await?;
        let (response, mut body) = requests.send_request(asking(method), false)?;
        body.send_data(Bytes::from_static(&[0; 5]), true)?;
        Ok(response.await?.into_body())
    }

    #[tokio::test]
    async fn what_is_open_on_a_connection_that_is_too_old_goes_on_and_the_next_request_needs_another()
     {
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        let (health, service) = tonic_health::server::health_reporter();
        let connections = tokio_stream::iter([Ok::<_, io::Error>(theirs)]);
        let serving = for_clients(Duration::from_millis(50)).add_service(service);
        let serving = tokio::spawn(serving.serve_with_incoming(connections));
        let (requests, connection) = h2::client::handshake(ours).await.expect("HTTP/2");
        let connection = tokio::spawn(connection);
        let mut watch = ask(&requests, "Watch").await.expect("a stream");
        watch.data().await.expect("a message").expect("a frame");
        let refused = async {
            loop {
                if let Err(refused) = ask(&requests, "Check").await {
                    return refused;
                }
            }
        };
        let refused = tokio::time::timeout(Duration::from_secs(120), refused).await;
        let refused = refused.expect("it grows old");
        assert!(refused.is_go_away() && refused.is_remote(), "{refused:?}");
        assert_eq!(refused.reason(), Some(h2::Reason::NO_ERROR));
        health
            .set_service_status("", ServingStatus::NotServing)
            .await;
        watch.data().await.expect("a message").expect("a frame");
        drop((watch, requests));
        connection
            .await
            .expect("no panic")
            .expect("it is closed in order");
        serving.await.expect("no panic").expect("it is served");
    }
}

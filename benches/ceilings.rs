//! The least that a replicated put and a durable put can cost on this machine: what `rejoin bench` is compared with.
//!
//! *Fan-out*: three nodes without storage. A put goes to both peers over one long-lived, batched gRPC stream each, and is
//! answered at the first acknowledgement (W = 2). Each node has its own runtime; the CPU includes the clients'.
//! *Raw log*: 64 writers append to one file, and one committer syncs for all who wait.

mod group_commit;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use group_commit::{MANY, VALUE, cpu_us, raw_log};
use http::uri::PathAndQuery;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status, Streaming, body::Body, client, server};
use tonic_prost::ProstCodec;
use tower::service_fn;

const NODES: usize = 3;
const ROUNDS: usize = 3;
/// Unary clients, and their puts: enough for the steps of 10 ms in which CPU time is counted.
const UNARY_RUNS: [(usize, usize); 3] = [(1, 3_200), (16, 9_600), (64, 12_800)];
const STREAMED_PUTS: usize = 96_000;
/// The puts in flight of one streaming client, and the most values of one frame between nodes.
const WINDOW: usize = 64;
const QUEUE: usize = 1024;

/// The only message: values, or without any an acknowledgement.
#[derive(Clone, prost::Message)]
struct Frame {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    values: Vec<Bytes>,
}

/// A value for a peer, and where its acknowledgement goes.
type Write = (Bytes, mpsc::Sender<()>);
/// The queues to a node's two peers.
type Peers = Arc<Vec<mpsc::Sender<Write>>>;

fn codec() -> ProstCodec<Frame, Frame> {
    ProstCodec::default()
}

async fn coordinate(peers: Peers, put: Frame) -> Result<Frame, Status> {
    let (ack, mut acks) = mpsc::channel(1);
    for value in put.values {
        for peer in peers.iter() {
            let sent = peer.send((value.clone(), ack.clone())).await;
            sent.map_err(|_| Status::unavailable("a link has ended"))?;
        }
    }
    drop(ack);
    let acked = acks.recv().await.map(|()| Frame::default());
    acked.ok_or_else(|| Status::unavailable("both links have ended"))
}

async fn answer(peers: Peers, request: http::Request<Body>) -> http::Response<Body> {
    let mut grpc = server::Grpc::new(codec());
    let put = move |frame| coordinate(Arc::clone(&peers), frame);
    match request.uri().path() {
        "/Put" => {
            let method = |request: Request<Frame>| {
                let reply = put(request.into_inner());
                async { reply.await.map(Response::new) }
            };
            grpc.unary(service_fn(method), request).await
        }
        "/Puts" => {
            let method = |request: Request<Streaming<Frame>>| {
                let replies = request.into_inner().map_ok(put.clone());
                std::future::ready(Ok(Response::new(replies.try_buffer_unordered(WINDOW))))
            };
            grpc.streaming(service_fn(method), request).await
        }
        _ => {
            let method = |request: Request<Streaming<Frame>>| {
                let acks = request.into_inner().map_ok(|_| Frame::default());
                std::future::ready(Ok(Response::new(acks)))
            };
            grpc.streaming(service_fn(method), request).await
        }
    }
}

async fn connect(url: &str) -> Result<client::Grpc<Channel>> {
    let channel = Endpoint::from_shared(url.to_owned())?.connect().await?;
    Ok(client::Grpc::new(channel))
}

async fn open(
    url: &str,
    path: &'static str,
    frames: impl Stream<Item = Frame> + Send + 'static,
) -> Result<Streaming<Frame>> {
    let mut grpc = connect(url).await?;
    grpc.ready().await?;
    let path = PathAndQuery::from_static(path);
    let replies = grpc.streaming(Request::new(frames), path, codec()).await?;
    Ok(replies.into_inner())
}

/// Sends a peer all that waits for it as one frame, and passes its acknowledgements on in their order.
async fn link(url: String, writes: mpsc::Receiver<Write>) -> Result<()> {
    let (sent, mut unacknowledged) = mpsc::channel::<Vec<mpsc::Sender<()>>>(QUEUE);
    let frames = ReceiverStream::new(writes)
        .ready_chunks(WINDOW)
        .then(move |writes| {
            let ((values, waiting), sent) = (writes.into_iter().unzip(), sent.clone());
            async move {
                let _ = sent.send(waiting).await; // Fails only when the link has ended.
                Frame { values }
            }
        });
    let mut acks = open(&url, "/Link", frames.boxed()).await?;
    while acks.message().await?.is_some() {
        for waiting in unacknowledged.recv().await.context("an unasked answer")? {
            let _ = waiting.try_send(()); // The other peer may have been first.
        }
    }
    Ok(())
}

/// Starts the nodes, which run as long as their runtimes. Returns their URLs too.
fn start_nodes() -> Result<(Vec<Runtime>, Vec<String>)> {
    let (mut runtimes, mut listeners, mut urls) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..NODES {
        let runtime = Runtime::new()?;
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))?;
        urls.push(format!("http://{}", listener.local_addr()?));
        listeners.push(TcpIncoming::from(listener).with_nodelay(Some(true)));
        runtimes.push(runtime);
    }
    for ((runtime, listener), own) in runtimes.iter().zip(listeners).zip(&urls) {
        let peers = urls.iter().filter(|url| *url != own).map(|url| {
            let (queue, writes) = mpsc::channel(QUEUE);
            runtime.spawn(link(url.clone(), writes));
            queue
        });
        let peers: Peers = Arc::new(peers.collect());
        let service = service_fn(move |request| {
            let answered = answer(Arc::clone(&peers), request);
            async { Ok::<_, Infallible>(answered.await) }
        });
        runtime.spawn(Server::builder().serve_with_incoming(service, listener));
    }
    Ok((runtimes, urls))
}

fn put() -> Frame {
    let values = vec![Bytes::from_static(&VALUE)];
    Frame { values }
}

async fn unary_client(url: String, puts: usize) -> Result<()> {
    let mut grpc = connect(&url).await?;
    for _ in 0..puts {
        grpc.ready().await?;
        let path = PathAndQuery::from_static("/Put");
        grpc.unary(Request::new(put()), path, codec()).await?;
    }
    Ok(())
}

async fn streaming_client(url: String, puts: usize) -> Result<()> {
    let (requests, frames) = mpsc::channel(WINDOW);
    let mut replies = open(&url, "/Puts", ReceiverStream::new(frames)).await?;
    for number in 0..puts + WINDOW {
        if number >= WINDOW {
            replies.message().await?.context("the stream has ended")?;
        }
        if number < puts {
            requests.send(put()).await?;
        }
    }
    Ok(())
}

/// Spreads the puts over the clients, and the clients over the nodes.
async fn fan_out<F: Future<Output = Result<()>> + Send + 'static>(
    name: &str,
    urls: &[String],
    clients: usize,
    puts: usize,
    client: fn(String, usize) -> F,
) -> Result<()> {
    let (start, cpu) = (Instant::now(), cpu_us());
    let urls = urls.iter().cycle().take(clients);
    let running = urls.map(|url| tokio::spawn(client(url.clone(), puts / clients)));
    try_join_all(running)
        .await?
        .into_iter()
        .collect::<Result<()>>()?;
    println!(
        "fan-out, {clients} {name} clients: {:.0} puts/s, {:.1} us CPU each",
        puts as f64 / start.elapsed().as_secs_f64(),
        (cpu_us() - cpu) / puts as f64
    );
    Ok(())
}

fn main() -> Result<()> {
    let folder = tempfile::tempdir_in(".").context("the working folder must be on a disk")?;
    let (_nodes, urls) = start_nodes()?;
    let clients = Runtime::new()?;
    for _ in 0..ROUNDS {
        for (count, puts) in UNARY_RUNS {
            clients.block_on(fan_out("unary", &urls, count, puts, unary_client))?;
        }
        let streamed = fan_out("streaming", &urls, NODES, STREAMED_PUTS, streaming_client);
        clients.block_on(streamed)?;
        raw_log(&folder.path().join("log"), MANY)?;
    }
    Ok(())
}

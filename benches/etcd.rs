//! Rejoin beside etcd: three nodes of each on this machine, under the same load in the same run.
//!
//! ```text
//! ETCD=/usr/bin/etcd cargo bench --bench etcd
//! ```
//!
//! Closed-loop clients, each with a connection and keys of its own, make unary calls with values of 1 KiB. Rejoin has N=3, R=2 and
//! W=2, and each put carries its key's context; etcd's gets are linearizable. The stores take turns within each round, and the
//! one that waits is idle. `REJOIN` selects another binary.
//!
//! Invariant: a figure is printed only if every operation succeeded, and every get returned a whole value.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use http::uri::PathAndQuery;
use rand::Rng as _;
use rejoin_cli::bench::usage::LocalProcesses;
use rejoin_server::config::StorageEngine;
use rejoin_testkit::local::{ClusterPlan, LocalCluster, Wiring};
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::buckets_client::BucketsClient;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};
use tonic::Request;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

const NODES: u16 = 3;
const ROUNDS: usize = 5;
const TURN: Duration = Duration::from_secs(2);
const CLIENTS: [usize; 3] = [1, 16, 64];
const KEYS_PER_CLIENT: usize = 64;
const VALUE_BYTES: usize = 1024;
const BUCKET: &str = "bench";
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// What `etcdserverpb.PutRequest` and `RangeRequest` have in their first fields; the second is left out for a get.
#[derive(Clone, prost::Message)]
struct EtcdRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// `etcdserverpb.RangeResponse`; the response to a put leaves it empty.
#[derive(Clone, prost::Message)]
struct EtcdResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<EtcdKeyValue>,
}

#[derive(Clone, prost::Message)]
struct EtcdKeyValue {
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Store {
    Rejoin,
    Etcd,
}

#[derive(Clone, Copy)]
enum Operation {
    Get,
    Put,
}

struct Client {
    store: Store,
    grpc: Grpc<Channel>,
    /// Its keys, with the context of each.
    keys: Vec<(Bytes, Bytes)>,
    turns: usize,
}

/// A store that runs, and its clients.
struct Contender {
    processes: LocalProcesses,
    clients: Vec<Client>,
}

/// Per operation over all nodes: CPU microseconds, context switches and KiB written; then operations a second, p50 and p99.
type Figures = [f64; 6];

impl Client {
    async fn call<Q, P>(&mut self, path: &'static str, request: Q) -> Result<P>
    where
        Q: prost::Message + 'static,
        P: prost::Message + Default + 'static,
    {
        self.grpc.ready().await?;
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::default());
        let response = self.grpc.unary(Request::new(request), path, codec).await?;
        Ok(response.into_inner())
    }

    async fn operate(&mut self, operation: Operation) -> Result<()> {
        self.turns += 1;
        let place = self.turns % self.keys.len();
        let (key, context) = self.keys[place].clone();
        match operation {
            Operation::Get => {
                let values = self.get(key).await?;
                ensure!(values == [VALUE_BYTES], "values of {values:?} bytes");
            }
            Operation::Put => self.keys[place].1 = self.put(key, context).await?,
        }
        Ok(())
    }

    /// The sizes of the values.
    async fn get(&mut self, key: Bytes) -> Result<Vec<usize>> {
        if self.store == Store::Etcd {
            let value = Bytes::new();
            let reply = self.call("/etcdserverpb.KV/Range", EtcdRequest { key, value });
            let EtcdResponse { kvs } = reply.await?;
            return Ok(kvs.iter().map(|found| found.value.len()).collect());
        }
        let request = proto::GetRequest {
            bucket: BUCKET.to_owned(),
            key,
            ..proto::GetRequest::default()
        };
        let reply: proto::GetResponse = self.call("/rejoin.v1.Kv/Get", request).await?;
        Ok(reply.values.iter().map(|found| found.value.len()).collect())
    }

    /// The key's next context.
    async fn put(&mut self, key: Bytes, context: Bytes) -> Result<Bytes> {
        let mut value = vec![0; VALUE_BYTES];
        rand::rng().fill_bytes(&mut value);
        let value = Bytes::from(value);
        if self.store == Store::Etcd {
            let reply = self.call("/etcdserverpb.KV/Put", EtcdRequest { key, value });
            let EtcdResponse { .. } = reply.await?;
            return Ok(context);
        }
        let request = proto::PutRequest {
            bucket: BUCKET.to_owned(),
            key,
            value,
            context,
            ..proto::PutRequest::default()
        };
        let reply: proto::PutResponse = self.call("/rejoin.v1.Kv/Put", request).await?;
        Ok(reply.context)
    }
}

impl Contender {
    /// Connects the clients, and writes all their keys.
    async fn at(store: Store, port: u16, ids: Vec<u32>) -> Result<Self> {
        let mut clients = Vec::new();
        for number in 0..CLIENTS[CLIENTS.len() - 1] {
            let key = |key| (format!("key-{number:03}-{key:03}").into(), Bytes::new());
            clients.push(Client {
                store,
                grpc: Grpc::new(connect(port + number as u16 % NODES).await?),
                keys: (0..KEYS_PER_CLIENT).map(key).collect(),
                turns: 0,
            });
        }
        let filling = clients.iter_mut().map(async |client| {
            for _ in 0..KEYS_PER_CLIENT {
                client.operate(Operation::Put).await?;
            }
            anyhow::Ok(())
        });
        try_join_all(filling).await?;
        let processes = LocalProcesses::with_ids(ids);
        Ok(Self { processes, clients })
    }

    /// Each round begins with the clients of another node: a request costs less at etcd's leader.
    async fn measure(
        &mut self,
        operation: Operation,
        clients: usize,
        round: usize,
    ) -> Result<Figures> {
        let before = self.processes.sample().context("a node has ended")?;
        let begun = Instant::now();
        let first = (round % usize::from(NODES)).min(self.clients.len() - clients);
        let running = self.clients[first..][..clients]
            .iter_mut()
            .map(async |client| {
                let mut times = Vec::new();
                while begun.elapsed() < TURN {
                    let sent = Instant::now();
                    client.operate(operation).await?;
                    times.push(sent.elapsed().as_micros() as u64);
                }
                anyhow::Ok(times)
            });
        let mut latencies = Histogram::<u64>::new(3)?;
        for time in try_join_all(running).await?.into_iter().flatten() {
            latencies.record(time)?;
        }
        let seconds = begun.elapsed().as_secs_f64();
        let used = self.processes.sample().context("a node has ended")?;
        let (used, count) = (used.since(&before), latencies.len() as f64);
        Ok([
            used.cpu_us as f64 / count,
            used.switches() as f64 / count,
            used.written_bytes as f64 / 1024.0 / count,
            count / seconds,
            latencies.value_at_quantile(0.5) as f64,
            latencies.value_at_quantile(0.99) as f64,
        ])
    }
}

async fn connect(port: u16) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?;
    let begun = Instant::now();
    loop {
        match endpoint.connect().await {
            Err(_) if begun.elapsed() < START_TIMEOUT => {}
            connected => return connected.with_context(|| format!("connecting to port {port}")),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn start_rejoin(folder: &Path, port: u16, ack: proto::Ack) -> Result<LocalCluster> {
    let binary = std::env::var_os("REJOIN").unwrap_or(env!("CARGO_BIN_EXE_rejoin").into());
    let cluster = LocalCluster::start(ClusterPlan {
        binary: binary.into(),
        folder: folder.join("rejoin"),
        nodes: NODES.into(),
        spares: 0,
        wiring: Wiring::Ports(port),
        storage: StorageEngine::Sled,
        shards: [0, 0],
        settings: Vec::new(),
        certificates: Vec::new(),
    });
    let cluster = cluster.await?;
    tokio::time::sleep(Duration::from_secs(2)).await; // The nodes find each other.
    let request = proto::CreateBucketRequest {
        bucket: BUCKET.to_owned(),
        properties: Some(proto::Properties {
            ack: ack.into(),
            ..proto::Properties::default()
        }),
        ..Default::default()
    };
    BucketsClient::new(connect(port).await?)
        .create(request)
        .await?;
    Ok(cluster)
}

fn start_etcd(folder: &Path, port: u16, options: &[&str]) -> Result<Vec<Child>> {
    let program = std::env::var_os("ETCD").unwrap_or("etcd".into());
    let url = |port| format!("http://127.0.0.1:{port}");
    let members = (0..NODES).map(|node| format!("n{node}={}", url(port + 100 + node)));
    let members = members.collect::<Vec<_>>().join(",");
    let start = |node| {
        let (client, peer) = (url(port + node), url(port + 100 + node));
        Command::new(&program)
            .args(["--name", &format!("n{node}"), "--initial-cluster", &members])
            .arg("--data-dir")
            .arg(folder.join(format!("etcd-{node}")))
            .args([
                "--listen-client-urls",
                &client,
                "--advertise-client-urls",
                &client,
            ])
            .args([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
            ])
            .args(options)
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("starting etcd; install version 3.5, or name its binary in ETCD")
    };
    (0..NODES).map(start).collect()
}

/// Starts both stores, and prints a row for each operation and number of clients.
async fn compare(ack: proto::Ack, port: u16, operations: &[(&str, Operation)]) -> Result<()> {
    let folder = tempfile::tempdir_in(".")?;
    let options: &[&str] = match ack {
        proto::Ack::Buffered => &["--unsafe-no-fsync"],
        _ => &[],
    };
    let etcd = start_etcd(folder.path(), port + 10, options)?;
    let rejoin = start_rejoin(folder.path(), port, ack).await?;
    let ours = (0..NODES.into()).filter_map(|place| rejoin.process(place));
    let theirs = etcd.iter().filter_map(Child::id);
    let mut contenders = [
        Contender::at(Store::Rejoin, port, ours.collect()).await?,
        Contender::at(Store::Etcd, port + 10, theirs.collect()).await?,
    ];
    for (name, operation) in operations {
        for clients in CLIENTS {
            let mut rounds = [Vec::new(), Vec::new()];
            for round in 0..ROUNDS {
                for (contender, rounds) in contenders.iter_mut().zip(&mut rounds) {
                    rounds.push(contender.measure(*operation, clients, round).await?);
                }
            }
            print_row(&format!("{name}, {clients}"), &rounds);
        }
    }
    rejoin.stop().await.map(drop)
}

fn print_row(name: &str, rounds: &[Vec<Figures>; 2]) {
    let median = |rounds: &[Figures], column: usize| {
        let mut figures: Vec<f64> = rounds.iter().map(|round| round[column]).collect();
        figures.sort_by(f64::total_cmp);
        figures[figures.len() / 2]
    };
    let [cpu, switches, written, rate, p50, p99] =
        std::array::from_fn(|column| (median(&rounds[0], column), median(&rounds[1], column)));
    let both = |(ours, theirs): (f64, f64)| format!("{ours:.1} / {theirs:.1}");
    let ratio = |(ours, theirs): (f64, f64)| format!("{:.2}", ours / theirs);
    let cpu = format!("{:.0} / {:.0} = {}", cpu.0, cpu.1, ratio(cpu));
    let cells = [
        cpu,
        both(switches),
        both(written),
        ratio(rate),
        ratio(p50),
        ratio(p99),
    ];
    println!("| {name} | {} |", cells.join(" | "));
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    println!("| Rejoin / etcd | CPU, us | context switches | written, KiB | rate | p50 | p99 |");
    println!("|---|---|---|---|---|---|---|");
    let durable = [("get", Operation::Get), ("durable put", Operation::Put)];
    compare(proto::Ack::Durable, 17_001, &durable).await?;
    compare(
        proto::Ack::Buffered,
        17_021,
        &[("buffered put", Operation::Put)],
    )
    .await
}

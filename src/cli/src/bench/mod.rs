//! `rejoin bench`: puts load on a cluster, and reports throughput, latencies and what the nodes used.
//!
//! A run has one or more `stages`, each a series of `phase`s: it fills a bucket, warms up, and measures. In each, every `client` draws operations from
//! the `workload` and sends them over its `calls`. docs/performance.md says how to read the `report`.
//!
//! Invariant: it writes only to buckets that it has created, and removes them, also after an error or a signal, unless it is
//! told to keep them.

mod calls;
mod client;
mod library;
mod phase;
mod report;
mod routes;
mod stages;
mod tally;
pub mod usage;
mod workload;

use crate::arguments::Server;
use crate::arguments::bench::{Bench, CallStyle, OperationMix};
use crate::bucket;
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::output::{Format, warn_all};
use crate::progress::ProgressLine;
use anyhow::Context as _;
use client::{BenchClient, BenchTransport};
use futures_util::future::try_join_all;
use phase::{BenchPhase, PhaseKind, PhaseLength};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rejoin_core::bucket::Properties;
use rejoin_core::limits::transport::DESCRIPTORS_RESERVED;
use rejoin_system::{descriptors, supervisor};
use rejoin_wire::proto::v1 as proto;
use report::{BenchResults, BenchView, StageView};
use routes::Routes;
use stages::BenchStage;
use std::sync::Arc;
use std::time::Duration;
use tally::BenchTally;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tonic::Code;
use usage::LocalProcesses;
use workload::Workload;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
const BAR_WIDTH: usize = 24;

pub async fn run(bench: Bench, server: &Server) -> anyhow::Result<()> {
    let workload = Arc::new(Workload::new(bench.load)?);
    let connection = Connection::open(server).await?;
    let request = connection.request(proto::RingRequest {});
    let ring = connection.cluster().ring(request).await?.into_inner();
    let addresses = Vec::from_iter(ring.members.iter().map(|it| it.address.clone()));
    let mut properties = bucket::new_properties(
        bench.properties.clone(),
        stages::data_type(&bench)?,
        &connection,
    )
    .await?;
    let n_default = u32::from(Properties::default().n).min(addresses.len() as u32);
    let n = u8::try_from(*properties.n.get_or_insert(n_default)).unwrap_or(u8::MAX);
    if bench.via.is_empty() {
        Routes::warn_of_wrong_nodes(&ring.members, server).await;
    }
    let routes = Arc::new(Routes::new(&bench, ring, n, server)?);
    let mut run = BenchRun {
        clients: connect(&workload, &routes, server).await?,
        nodes: LocalProcesses::of_nodes(&addresses).await,
        signals: [
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        ],
        is_interrupted: false,
        format: server.format(),
    };
    let stages = stages::plan(workload, routes, properties)?;
    let mut created = Vec::new();
    let mut outcome = run.report(&bench, &stages, &connection, &mut created).await;
    // Only now: deleting a bucket's keys costs CPU, which a later stage would be charged for.
    for bucket in created.iter().filter(|_| !bench.keep) {
        match remove_bucket(bucket, &connection).await {
            Err(error) if outcome.is_err() => run.format.note(error),
            removed => outcome = outcome.and(removed),
        }
    }
    outcome
}

async fn connect(
    workload: &Arc<Workload>,
    routes: &Arc<Routes>,
    server: &Server,
) -> anyhow::Result<Vec<BenchClient>> {
    let count = usize::from(workload.load.clients);
    descriptors::raise_limit(count * routes.urls.len() + DESCRIPTORS_RESERVED);
    let mut clients = Vec::new();
    for number in 0..count {
        clients.push(BenchClient {
            number,
            workload: Arc::clone(workload),
            routes: Arc::clone(routes),
            transport: match workload.load.calls {
                CallStyle::Library => BenchTransport::Library(library::connect(server).await?),
                _ => BenchTransport::Grpc(routes.connect(number, server).await?),
            },
            timeout: Duration::from_millis(server.timeout_ms),
            // Fixed, so that runs are comparable.
            rng: StdRng::seed_from_u64(number as u64),
        });
    }
    Ok(clients)
}

/// Returns the properties with the defaults filled in.
async fn create_bucket(
    bucket: &str,
    properties: proto::Properties,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<proto::Properties> {
    let mut buckets = connection.buckets();
    let request = connection.binding_request(proto::CreateBucketRequest {
        bucket: bucket.to_owned(),
        // The load writes whole values, and the bucket is thrown away.
        properties: Some(proto::Properties {
            edits: Some(properties.edits()),
            ..properties
        }),
        allow_unlawful: true,
    });
    let reply = ProgressLine::new(format).during("creating the bucket", buckets.create(request));
    match reply.await {
        Err(status) if status.code() == Code::AlreadyExists => Err(FailureKind::Refused.error(format!(
            "the bucket {bucket} exists; choose another with --bucket, or if a killed benchmark left it: rejoin bucket remove {bucket} --force"
        ))),
        reply => {
            let reply = reply?.into_inner();
            warn_all(&reply.warnings);
            let created = reply.bucket.unwrap_or_default();
            Ok(created.properties.unwrap_or_default())
        }
    }
}

async fn remove_bucket(bucket: &str, connection: &Connection) -> anyhow::Result<()> {
    let request = connection.request(proto::RemoveBucketRequest {
        bucket: bucket.to_owned(),
        force: true,
    });
    let removed = connection.buckets().remove(request).await;
    removed.with_context(|| {
        format!("the bucket may be left; run `rejoin bucket remove {bucket} --force`")
    })?;
    Ok(())
}

/// The clients of a run, between its phases.
struct BenchRun {
    clients: Vec<BenchClient>,
    nodes: Option<LocalProcesses>,
    signals: [Signal; 2],
    is_interrupted: bool,
    format: Format,
}

impl BenchRun {
    /// Measures the stages in turn, and prints the results. Adds the name of each bucket that it creates to `created`.
    async fn report(
        &mut self,
        bench: &Bench,
        stages: &[BenchStage],
        connection: &Connection,
        created: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let mut main_properties = None;
        let mut measured = Vec::new();
        for stage in stages {
            if let Some(properties) = stage.properties.clone() {
                let bucket = stage.routes.bucket.as_str();
                let properties = create_bucket(bucket, properties, connection, self.format).await?;
                created.push(bucket.to_owned());
                main_properties.get_or_insert(properties);
            }
            match self.measure(bench, stage).await {
                Ok(results) => measured.push(results),
                Err(_) if self.is_interrupted && !measured.is_empty() => {}
                Err(error) => return Err(error),
            }
            if self.is_interrupted {
                break;
            }
        }
        let compared = stages.iter().zip(&measured).filter(|_| stages.len() > 1);
        let compared =
            compared.map(|(it, results)| StageView::new(results, it.name, &it.workload.load));
        let properties = main_properties.unwrap_or_default();
        let load = stages[0].workload.load;
        self.format.print(&BenchView::new(
            &measured[0],
            load,
            &properties,
            compared.collect(),
        ));
        if measured[0].tally.succeeded() == 0 {
            return Err(FailureKind::Unavailable.error("no operation succeeded"));
        }
        Ok(())
    }

    async fn measure(&mut self, bench: &Bench, stage: &BenchStage) -> anyhow::Result<BenchResults> {
        for client in &mut self.clients {
            client.workload = Arc::clone(&stage.workload);
            client.routes = Arc::clone(&stage.routes);
        }
        // Without properties of its own, a stage finds its keys in the bucket of the one before.
        let keys = if stage.properties.is_some() {
            stage.workload.keys() as u64
        } else {
            0
        };
        self.fill(PhaseKind::Fill, keys).await?;
        self.fill(
            PhaseKind::Siblings,
            keys * u64::from(bench.load.conflicts) / 100,
        )
        .await?;
        let time = |ms| PhaseLength::Time(Duration::from_millis(ms));
        let load = |length| BenchPhase::new(PhaseKind::Load, length, bench.load.rate);
        self.phase("warming up", load(time(bench.warm_up_ms)))
            .await?;
        anyhow::ensure!(
            !self.is_interrupted,
            "interrupted before the measurement began"
        );

        let sample = |run: &Self| {
            let nodes = run.nodes.as_ref().and_then(LocalProcesses::sample);
            [nodes, LocalProcesses::own().sample()]
        };
        let [nodes_before, own_before] = sample(self);
        let phase =
            load((bench.operations).map_or(time(bench.duration_ms), PhaseLength::Operations));
        let start = phase.start;
        let tally = self.phase("measuring", phase).await?;
        let elapsed = start.elapsed();
        let [nodes, own] = sample(self);
        Ok(BenchResults {
            tally,
            elapsed,
            nodes: nodes.zip(nodes_before).map(|(now, then)| now.since(&then)),
            own: own.zip(own_before).map(|(now, then)| now.since(&then)),
        })
    }

    async fn fill(&mut self, kind: PhaseKind, puts: u64) -> anyhow::Result<()> {
        let phase = BenchPhase::new(kind, PhaseLength::Operations(puts), None);
        let tally = self.phase("filling", phase).await?;
        let write = if self.clients[0].workload.load.workload == OperationMix::Increment {
            "an increment"
        } else {
            "a put"
        };
        match tally.errors.into_keys().next() {
            None => Ok(()),
            Some(reason) => anyhow::bail!(
                "{write} failed with {reason} while the bucket was filled; check `rejoin cluster status` and the bucket options"
            ),
        }
    }

    /// Runs all clients to the end of a phase, which a signal brings forward.
    async fn phase(&mut self, label: &str, phase: BenchPhase) -> anyhow::Result<BenchTally> {
        if self.is_interrupted {
            return Ok(BenchTally::default());
        }
        let phase = Arc::new(phase);
        let start = |mut client: BenchClient| {
            let phase = Arc::clone(&phase);
            supervisor::for_request("a client of a benchmark", async move {
                (client.run(&phase).await, client)
            })
        };
        let mut running = std::pin::pin!(try_join_all(self.clients.drain(..).map(start)));
        let mut progress = ProgressLine::new(self.format);
        let [interrupt, terminate] = &mut self.signals;
        let ended = loop {
            tokio::select! {
                ended = &mut running => break ended?,
                _ = interrupt.recv() => self.is_interrupted = true,
                _ = terminate.recv() => self.is_interrupted = true,
                () = tokio::time::sleep(PROGRESS_INTERVAL) => progress.show(&bar(label, &phase)),
            }
            if self.is_interrupted {
                phase.stop();
            }
        };
        let mut total = BenchTally::default();
        for (tally, client) in ended {
            total.add(tally);
            self.clients.push(client);
        }
        Ok(total)
    }
}

fn bar(label: &str, phase: &BenchPhase) -> String {
    let done = "#".repeat((phase.fraction() * BAR_WIDTH as f64) as usize);
    let (count, seconds) = (phase.completed(), phase.start.elapsed().as_secs_f64());
    let rate = count as f64 / seconds;
    format!("{label:10} [{done:-<BAR_WIDTH$}] {count} operations, {rate:.0}/s")
}

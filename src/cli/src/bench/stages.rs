//! The loads that one run of a benchmark measures, one after the other.
//!
//! Increments and scans are measured beside the plain operation that they compete with, because only figures of the same run
//! on the same machine can be compared.
//!
//! Invariant: the first stage is the workload that was asked for, and creates its bucket.

use super::routes::Routes;
use super::workload::{COLLECTION_SEPARATOR, Workload};
use crate::arguments::bench::{Bench, LoadArgs, OperationMix};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;

pub struct BenchStage {
    pub name: &'static str,
    pub workload: Arc<Workload>,
    pub routes: Arc<Routes>,
    /// Those of the bucket that it creates and fills; none if it uses the bucket of the stage before.
    pub properties: Option<proto::Properties>,
}

/// The type that the workload needs its bucket to have.
pub fn data_type(bench: &Bench) -> anyhow::Result<Option<String>> {
    if bench.load.workload != OperationMix::Increment {
        return Ok(None);
    }
    anyhow::ensure!(
        bench.properties.resolver.is_none() && !bench.properties.last_write_wins,
        "increments need a counter bucket; leave out --resolver and --last-write-wins"
    );
    Ok(Some("counter".to_owned()))
}

pub fn plan(
    workload: Arc<Workload>,
    routes: Arc<Routes>,
    mut properties: proto::Properties,
) -> anyhow::Result<Vec<BenchStage>> {
    let load = workload.load;
    let stage = |name, workload, properties| BenchStage {
        name,
        workload,
        routes: Arc::clone(&routes),
        properties,
    };
    Ok(match load.workload {
        OperationMix::Increment => {
            let one_key = Workload::new(LoadArgs {
                keys: Some(1),
                ..load
            })?;
            // Each put in flight needs a key of its own.
            let in_flight = usize::from(load.clients) * workload.depth();
            let puts = Workload::new(LoadArgs {
                workload: OperationMix::Put,
                keys: Some(workload.keys().max(in_flight) as u32),
                ..load
            })?;
            let untyped = proto::Properties {
                r#type: String::new(),
                resolver: None,
                resolver_limits: None,
                merge_on_put: None,
                ..properties.clone()
            };
            vec![
                stage("increment", workload, Some(properties)),
                stage("increment-one-key", Arc::new(one_key), None),
                BenchStage {
                    routes: Arc::new(routes.for_bucket(&format!("{}-put", routes.bucket))?),
                    ..stage("put", Arc::new(puts), Some(untyped))
                },
            ]
        }
        OperationMix::Scan => {
            properties.collection_separator = COLLECTION_SEPARATOR.to_owned();
            let gets = Arc::new(workload.gets()?);
            vec![
                stage("scan", workload, Some(properties)),
                stage("get", gets, None),
            ]
        }
        _ => vec![stage("load", workload, Some(properties))],
    })
}

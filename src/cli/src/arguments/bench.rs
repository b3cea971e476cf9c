//! Arguments of `rejoin bench`.
//!
//! Invariant: the benchmark's bucket takes the same properties as any other.

use super::bucket::BucketProperties;
use super::quantity::{bytes, millis_within};
use clap::{Args, ValueEnum, value_parser};
use rejoin_core::limits::VALUE_BYTES_MAX;
use serde::Serialize;

const DAY_MS: u64 = 86_400_000;
/// Room for a cart with one item.
const VALUE_BYTES_MIN: usize = 64;

#[derive(Debug, Args)]
pub struct Bench {
    #[command(flatten)]
    pub load: LoadArgs,
    /// How long to measure. Ctrl-C ends the measurement early.
    #[arg(long = "duration", value_name = "DURATION", default_value = "10s", value_parser = millis_within(1..=DAY_MS))]
    pub duration_ms: u64,
    /// Measure this many operations, however long they take.
    #[arg(long, value_name = "COUNT", conflicts_with = "duration_ms", value_parser = value_parser!(u64).range(1..=1_000_000_000))]
    pub operations: Option<u64>,
    /// How long the load runs before it is measured.
    #[arg(long = "warm-up", value_name = "DURATION", default_value = "1s", value_parser = millis_within(0..=DAY_MS))]
    pub warm_up_ms: u64,
    /// Send requests to this node; may be given several times [default: all members].
    #[arg(long, value_name = "URL")]
    pub via: Vec<String>,
    /// The bucket to create, and to remove afterwards. It must not exist.
    #[arg(long, default_value = "rejoin-bench")]
    pub bucket: String,
    /// Leave the bucket and its data in the cluster.
    #[arg(long)]
    pub keep: bool,
    #[command(flatten, next_help_heading = "Bucket options")]
    pub properties: BucketProperties,
}

/// What the clients do. The JSON of the results repeats it.
#[derive(Debug, Clone, Copy, Args, Serialize)]
pub struct LoadArgs {
    /// The operations to measure.
    #[arg(long, default_value = "mixed")]
    pub workload: OperationMix,
    /// How often each key is chosen [default: uniform, or as the YCSB workload says].
    #[arg(long, default_value = "uniform", hide_default_value = true)]
    #[arg(default_value_ifs = [
        ("workload", "ycsb-a", "zipf"), ("workload", "ycsb-b", "zipf"), ("workload", "ycsb-c", "zipf"),
        ("workload", "ycsb-d", "latest"), ("workload", "ycsb-e", "zipf"), ("workload", "ycsb-f", "zipf"),
    ])]
    pub distribution: KeyDistribution,
    /// Keys, which are all written before the measurement [default: 10000, or what fits in 256MiB].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=10_000_000))]
    pub keys: Option<u32>,
    /// The size of each value, 64B to 1MiB [default: 1KiB; 100B for the increment and scan workloads].
    #[arg(long = "value-size", value_name = "SIZE", default_value = "1KiB", hide_default_value = true, value_parser = value_size)]
    #[arg(default_value_ifs = [("workload", "increment", "100B"), ("workload", "scan", "100B")])]
    pub value_bytes: usize,
    /// Clients, each with connections of its own.
    #[arg(long, value_name = "COUNT", default_value_t = 16, value_parser = value_parser!(u16).range(1..=256))]
    pub clients: u16,
    /// How a client sends its operations.
    #[arg(long, default_value = "unary")]
    pub calls: CallStyle,
    /// Operations that a client has in flight [default: 1 for unary calls, else 64].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=1024))]
    pub depth: Option<u16>,
    /// Whether the client or the server routes a request to a replica.
    #[arg(
        long,
        default_value = "server",
        default_value_if("calls", "library", "client")
    )]
    pub coordination: Coordination,
    /// Operations per second over all clients, on a fixed schedule (open loop) [default: as fast as the answers come].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub rate: Option<u32>,
    /// The percentage of puts that carry no context and so make a sibling, and of keys that start with one; 0 to 50.
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = value_parser!(u8).range(0..=50))]
    pub conflicts: u8,
    /// Let several clients write one key at the same time, which makes further siblings.
    #[arg(long)]
    pub race: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperationMix {
    /// Only puts.
    Put,
    /// Only gets.
    Get,
    /// 50 % gets, 50 % puts.
    Mixed,
    /// 95 % gets, 5 % puts.
    ReadMostly,
    /// Increments of counters. The run also measures puts, and increments of a single key.
    Increment,
    /// Scans for the newest 20 items of a collection of 100. The run also measures gets.
    Scan,
    /// YCSB A: 50 % gets, 50 % puts.
    YcsbA,
    /// YCSB B: 95 % gets, 5 % puts.
    YcsbB,
    /// YCSB C: only gets.
    YcsbC,
    /// YCSB D: 95 % gets, mostly of the newest keys, and 5 % puts of new keys.
    YcsbD,
    /// YCSB E: 95 % scans of 1 to 100 keys, and 5 % puts of new keys.
    YcsbE,
    /// YCSB F: 50 % gets, 50 % read-modify-writes, each counted as a get and a put.
    YcsbF,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyDistribution {
    /// All keys equally often.
    Uniform,
    /// A few keys very often: Zipf's law with the exponent 0.99.
    Zipf,
    /// The same, with the newest keys as the most frequent.
    Latest,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CallStyle {
    /// One call for each operation.
    Unary,
    /// One call for many operations; the next batch follows when all are answered.
    Batch,
    /// Calls that stay open; each answer makes room for the next operation.
    Stream,
    /// Ordinary calls of the Rust client, which sends them to replicas, pipelines them and retries them.
    Library,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Coordination {
    /// Each client talks to one node, which forwards puts if it is no replica.
    Server,
    /// Clients know the ring and send each operation to a replica.
    Client,
}

fn value_size(text: &str) -> Result<usize, String> {
    let size = usize::try_from(bytes(text)?).ok();
    let size = size.filter(|size| (VALUE_BYTES_MIN..=VALUE_BYTES_MAX).contains(size));
    size.ok_or_else(|| "give 64B to 1MiB".to_owned())
}

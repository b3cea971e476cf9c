//! Arguments of `rejoin bucket`.
//!
//! Invariant: `create` and `set` take the same properties.

use clap::{Args, ValueEnum};
use rejoin_core::limits::{DRY_RUN_KEYS_DEFAULT, DRY_RUN_KEYS_MAX};
use std::path::PathBuf;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum AckChoice {
    /// In memory: a crash may lose it.
    Buffered,
    /// Synced to disk.
    Durable,
}

#[derive(Debug, Args)]
pub struct CreateBucket {
    /// 1 to 64 lower-case letters, digits, `-`, `_` and `.`.
    pub bucket: String,
    #[command(flatten)]
    pub properties: BucketProperties,
}

/// For example: `rejoin bucket set carts --ttl-ms 60000`.
#[derive(Debug, Args)]
pub struct SetBucket {
    pub bucket: String,
    #[command(flatten)]
    pub properties: BucketProperties,
    /// Unbind the resolver; siblings are shown, unless --last-write-wins is given.
    #[arg(long, conflicts_with = "resolver")]
    pub unbind_resolver: bool,
    /// Unbind the validator.
    #[arg(long, conflicts_with = "validator")]
    pub unbind_validator: bool,
    /// Reset a property to its default; may be given several times. Use its name in `Properties` of buckets.proto, e.g.
    /// dw or validator_mode.
    #[arg(long, value_name = "PROPERTY")]
    pub reset: Vec<String>,
}

#[derive(Debug, Args)]
pub struct BucketProperties {
    /// Replicas of each key [default: 3].
    #[arg(long)]
    pub n: Option<u32>,
    /// Replies that a get waits for [default: 2].
    #[arg(long)]
    pub r: Option<u32>,
    /// Acknowledgements that a put waits for [default: 2].
    #[arg(long)]
    pub w: Option<u32>,
    /// Replies to a get that must come from the key's N primaries [default: 0].
    #[arg(long)]
    pub pr: Option<u32>,
    /// Acknowledgements of a put that must come from the key's N primaries [default: 0].
    #[arg(long)]
    pub pw: Option<u32>,
    /// When a replica acknowledges a write [default: durable].
    #[arg(long)]
    pub ack: Option<AckChoice>,
    /// Acknowledgements of a put that must be durable [default: all or none, depending on --ack].
    #[arg(long)]
    pub dw: Option<u32>,
    /// Plugin that resolves siblings: its name, or the first digits of its digest.
    #[arg(long, value_name = "PLUGIN", conflicts_with = "last_write_wins")]
    pub resolver: Option<String>,
    /// File passed to the resolver with every call.
    #[arg(long, value_name = "FILE")]
    pub resolver_params: Option<PathBuf>,
    /// Fuel limit per resolver call [default: the plugin's measured need, at least 50 million].
    #[arg(long, value_name = "UNITS")]
    pub resolver_fuel: Option<u64>,
    /// Keep the sibling with the latest write time, and drop the rest.
    #[arg(long)]
    pub last_write_wins: bool,
    /// Plugin that validates values before they are stored: its name, or the first digits of its digest.
    #[arg(long, value_name = "PLUGIN")]
    pub validator: Option<String>,
    /// File passed to the validator with every call.
    #[arg(long, value_name = "FILE")]
    pub validator_params: Option<PathBuf>,
    /// Fuel limit per validator call [default: the plugin's measured need, at least 50 million].
    #[arg(long, value_name = "UNITS")]
    pub validator_fuel: Option<u64>,
    /// Limit on resolver calls: memory_bytes, wall_ms, output_bytes, log_lines, fuel_per_second; may be given several times.
    #[arg(long = "resolver-limit", value_name = "NAME=NUMBER", value_parser = name_and_value)]
    pub resolver_limits: Vec<(String, String)>,
    /// Limit on validator calls; takes the same names as for the resolver.
    #[arg(long = "validator-limit", value_name = "NAME=NUMBER", value_parser = name_and_value)]
    pub validator_limits: Vec<(String, String)>,
    /// Store values that the validator refuses, with a warning in the reply.
    #[arg(long)]
    pub validator_warns: bool,
    /// Whether a put merges its value with concurrent siblings by the bucket's policy, and stores the result.
    #[arg(long, value_name = "BOOL")]
    pub merge_on_put: Option<bool>,
    /// Size limit of a value in bytes [default: 1048576, which is also the maximum].
    #[arg(long, value_name = "BYTES")]
    pub value_bytes_max: Option<u64>,
    /// Value size in bytes above which a put returns a warning [default: 0, never].
    #[arg(long, value_name = "BYTES")]
    pub value_bytes_warn: Option<u64>,
    /// Time to live in milliseconds, unless the put sets its own [default: 0, no expiry].
    #[arg(long, value_name = "MS")]
    pub ttl_ms: Option<u64>,
    /// Number of merges on put per key whose inputs are kept, 1 to 64 [default: 4].
    #[arg(long, value_name = "COUNT")]
    pub retain_merges: Option<u32>,
    /// How long merge inputs are kept, in milliseconds [default: a day].
    #[arg(long, value_name = "MS")]
    pub retain_ms: Option<u64>,
    /// Bytes of merge inputs kept per key [default: 4194304].
    #[arg(long, value_name = "BYTES")]
    pub retain_bytes: Option<u64>,
    /// Earlier values that each version retains for three-way merges, 0 to 8 [default: 0].
    #[arg(long, value_name = "COUNT")]
    pub ancestors: Option<u32>,
}

#[derive(Debug, Args)]
pub struct Conflicts {
    pub bucket: String,
    /// Maximum number of keys to print [default: all].
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
}

#[derive(Debug, Args)]
pub struct Validate {
    pub bucket: String,
    /// The validator: its name, or the first digits of its digest. It need not be bound.
    #[arg(long)]
    pub plugin: String,
    /// File passed to the validator with every call.
    #[arg(long, value_name = "FILE")]
    pub params: Option<PathBuf>,
    /// Fuel limit per call [default: the plugin's measured need, at least 50 million].
    #[arg(long, value_name = "UNITS")]
    pub fuel: Option<u64>,
    /// Number of keys to validate, taken in hash order.
    #[arg(long, value_name = "COUNT", default_value_t = DRY_RUN_KEYS_DEFAULT as u64, value_parser = clap::value_parser!(u64).range(1..=DRY_RUN_KEYS_MAX as u64))]
    pub sample: u64,
}

pub(super) fn name_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write it as NAME=VALUE".to_owned()),
    }
}

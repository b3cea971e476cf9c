//! Arguments of `rejoin bucket`.
//!
//! Invariant: `create` and `set` take the same properties, except for those that are fixed at creation.

use super::quantity::{bytes, millis};
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use rejoin_core::limits::{DRY_RUN_KEYS_DEFAULT, DRY_RUN_KEYS_MAX};
use rejoin_wire::bucket::{CALLER_IDS, SHARED_IDS};
use rejoin_wire::proto::v1 as proto;
use std::path::PathBuf;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum AckChoice {
    /// In memory: a crash may lose it.
    Buffered,
    /// Synced to disk.
    Durable,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum QuorumChoice {
    /// The replicas of all zones.
    Global,
    /// The replicas in the zone of the node that is asked.
    Local,
}

#[derive(Debug, Args)]
pub struct CreateBucket {
    /// 1 to 64 lower-case letters, digits, `-`, `_` and `.`.
    pub bucket: String,
    /// Data type of the values: counter, set, map, lww-map, cart, max, min, yjs, automerge, loro, or an uploaded plugin that defines
    /// operations.
    /// Cannot be changed later.
    #[arg(long = "type", value_name = "TYPE", value_parser = NonEmptyStringValueParser::new(), conflicts_with_all = ["resolver", "last_write_wins"])]
    pub data_type: Option<String>,
    /// Count every retry of an operation once, even across a partition. Each operation then takes space in its key.
    /// Cannot be changed later.
    #[arg(long, requires = "data_type")]
    pub exact: bool,
    /// Store JSON documents, and merge concurrent saves field by field, so that every edit holds. Cannot be changed later.
    /// A resolver that merges the parts of a value needs either this or --edits=false.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub edits: Option<bool>,
    /// Store keys together if they are equal up to this text, so that a scan of them is fast. Cannot be changed later.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub collection_separator: Option<String>,
    /// Whether all callers share their request ids, or each has its own [default: per-caller]. Cannot be changed later.
    #[arg(long, value_name = "SCOPE", value_parser = [SHARED_IDS, CALLER_IDS])]
    pub request_ids: Option<String>,
    #[command(flatten)]
    pub properties: BucketProperties,
}

#[derive(Debug, Args)]
pub struct SetBucket {
    /// The bucket's name.
    pub bucket: String,
    #[command(flatten)]
    pub properties: BucketProperties,
    /// With `=false`: confirm that a bucket without edits is to get a resolver that can undo removals.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub edits: Option<bool>,
    /// Unbind the resolver; siblings are shown, unless --last-write-wins is given.
    #[arg(long, conflicts_with = "resolver")]
    pub unbind_resolver: bool,
    /// Unbind the validator.
    #[arg(long, conflicts_with = "validator")]
    pub unbind_validator: bool,
    /// Reset a property to its default, by the name of its option; may be given several times.
    #[arg(long, value_name = "OPTION", value_parser = property_path(), hide_possible_values = true)]
    pub reset: Vec<String>,
    /// Go on although stored keys would show something else, or would not fit the rule.
    #[arg(long)]
    pub accept: bool,
}

#[derive(Debug, Clone, Args)]
pub struct BucketProperties {
    /// Replicas of each key [default: 3].
    #[arg(long, value_name = "COUNT")]
    pub n: Option<u32>,
    /// Replies that a get waits for [default: 2].
    #[arg(long, value_name = "COUNT")]
    pub r: Option<u32>,
    /// Acknowledgements that a put waits for [default: 2].
    #[arg(long, value_name = "COUNT")]
    pub w: Option<u32>,
    /// Replies to a get that must come from the key's N primaries [default: 0].
    #[arg(long, value_name = "COUNT")]
    pub pr: Option<u32>,
    /// Acknowledgements of a put that must come from the key's N primaries [default: 0].
    #[arg(long, value_name = "COUNT")]
    pub pw: Option<u32>,
    /// When a replica acknowledges a write [default: durable].
    #[arg(long)]
    pub ack: Option<AckChoice>,
    /// Acknowledgements of a put that must be durable [default: all or none, depending on --ack].
    #[arg(long, value_name = "COUNT")]
    pub dw: Option<u32>,
    /// Whether the clients repeat a write whose node is lost, with a token that makes it count once [default: true].
    #[arg(long, value_name = "BOOL")]
    pub write_tokens: Option<bool>,
    /// For how long a request id that an application chose counts once [default: 1d, or 30d with --edits].
    #[arg(long = "keep-request-ids", value_name = "DURATION", value_parser = millis)]
    pub keep_request_ids_ms: Option<u64>,
    /// Replicas of each key in every zone, instead of --n; at most nine in total [default: 0, off].
    #[arg(long, value_name = "COUNT")]
    pub replicas_per_zone: Option<u32>,
    /// Which replicas count towards R and W; local needs --replicas-per-zone [default: global].
    #[arg(long)]
    pub quorum: Option<QuorumChoice>,
    /// Zones that must acknowledge a write [default: 0, any].
    #[arg(long, value_name = "COUNT")]
    pub write_zones: Option<u32>,
    /// Plugin that resolves siblings: the name of an uploaded or shipped plugin, or the first digits of its digest.
    #[arg(long, value_name = "PLUGIN", conflicts_with = "last_write_wins")]
    pub resolver: Option<String>,
    /// File passed to the resolver with every call.
    #[arg(long, value_name = "FILE")]
    pub resolver_params: Option<PathBuf>,
    /// Fuel limit per resolver call [default: the plugin's measured need, at least 50 million].
    #[arg(long, value_name = "UNITS")]
    pub resolver_fuel: Option<u64>,
    /// Bind the resolver even if it breaks a law that it claims. Gets may then show wrong merges.
    #[arg(long)]
    pub allow_unlawful: bool,
    /// Keep the sibling with the latest write time, and drop the rest.
    #[arg(long)]
    pub last_write_wins: bool,
    /// Plugin that validates values before they are stored, named like the resolver.
    #[arg(long, value_name = "PLUGIN")]
    pub validator: Option<String>,
    /// File passed to the validator with every call.
    #[arg(long, value_name = "FILE")]
    pub validator_params: Option<PathBuf>,
    /// Fuel limit per validator call [default: the plugin's measured need, at least 50 million].
    #[arg(long, value_name = "UNITS")]
    pub validator_fuel: Option<u64>,
    /// Limit on resolver calls: wall=DURATION, memory_bytes=SIZE, output_bytes=SIZE, log_lines=COUNT or
    /// fuel_per_second=UNITS; may be given several times.
    #[arg(long = "resolver-limit", value_name = "NAME=VALUE", value_parser = GuestLimit::parse)]
    pub resolver_limits: Vec<GuestLimit>,
    /// Limit on validator calls; takes the same names as for the resolver.
    #[arg(long = "validator-limit", value_name = "NAME=VALUE", value_parser = GuestLimit::parse)]
    pub validator_limits: Vec<GuestLimit>,
    /// Store values that the validator refuses, with a warning in the reply.
    #[arg(long)]
    pub validator_warns: bool,
    /// Whether a put merges its value with concurrent siblings by the bucket's policy, and stores the result.
    #[arg(long, value_name = "BOOL")]
    pub merge_on_put: Option<bool>,
    /// Size limit of a value [default: 1MiB, which is also the maximum].
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub value_bytes_max: Option<u64>,
    /// Value size above which a put returns a warning [default: 0, never].
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub value_bytes_warn: Option<u64>,
    /// Time to live, unless the put sets its own [default: 0, no expiry].
    #[arg(long = "ttl", value_name = "DURATION", value_parser = millis)]
    pub ttl_ms: Option<u64>,
    /// With a type: whether a put without a time to live keeps the key's expiry, instead of extending it [default: false].
    #[arg(long, value_name = "BOOL")]
    pub keep_expiry: Option<bool>,
    /// Number of merges on put per key whose inputs are kept, 1 to 64 [default: 4].
    #[arg(long, value_name = "COUNT")]
    pub retain_merges: Option<u32>,
    /// How long merge inputs are kept [default: 1d].
    #[arg(long = "retain", value_name = "DURATION", value_parser = millis)]
    pub retain_ms: Option<u64>,
    /// Size of the merge inputs kept per key [default: 4MiB].
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub retain_bytes: Option<u64>,
    /// Earlier values that each version retains for three-way merges, 0 to 8 [default: 0].
    #[arg(long, value_name = "COUNT")]
    pub ancestors: Option<u32>,
    /// Give the bucket a change feed that keeps its history for this long [default: 0, no feed].
    #[arg(long = "changes", value_name = "DURATION", value_parser = millis)]
    pub changes_ms: Option<u64>,
    /// Disk space for that history in each copy of the bucket [default: 1GiB].
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub changes_bytes: Option<u64>,
}

/// One limit on the calls of a plugin.
#[derive(Debug, Clone, Copy)]
pub enum GuestLimit {
    WallMs(u64),
    MemoryBytes(u64),
    OutputBytes(u64),
    LogLines(u64),
    FuelPerSecond(u64),
}

impl GuestLimit {
    /// Its field in `GuestLimits` of buckets.proto.
    pub fn field(self) -> &'static str {
        match self {
            Self::WallMs(_) => "wall_ms",
            Self::MemoryBytes(_) => "memory_bytes",
            Self::OutputBytes(_) => "output_bytes",
            Self::LogLines(_) => "log_lines",
            Self::FuelPerSecond(_) => "fuel_per_second",
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        let (name, value) = name_and_value(text)?;
        let count = || value.parse().map_err(|_| "give a whole number".to_owned());
        match name.as_str() {
            "wall" => millis(&value).map(Self::WallMs),
            "memory_bytes" => bytes(&value).map(Self::MemoryBytes),
            "output_bytes" => bytes(&value).map(Self::OutputBytes),
            "log_lines" => count().map(Self::LogLines),
            "fuel_per_second" => count().map(Self::FuelPerSecond),
            _ => Err(format!(
                "there is no limit `{name}`; give wall (as in wall=500ms), memory_bytes, output_bytes, log_lines or fuel_per_second"
            )),
        }
    }
}

/// The options that `--reset` takes, with their paths in `Properties` of buckets.proto.
const PROPERTY_PATHS: [(&str, &str); 31] = [
    ("n", "n"),
    ("r", "r"),
    ("w", "w"),
    ("pr", "pr"),
    ("pw", "pw"),
    ("ack", "ack"),
    ("dw", "dw"),
    ("write-tokens", "write_tokens"),
    ("keep-request-ids", "keep_request_ids_ms"),
    ("replicas-per-zone", "replicas_per_zone"),
    ("quorum", "quorum"),
    ("write-zones", "write_zones"),
    ("resolver-params", "resolver.params"),
    ("resolver-fuel", "resolver.fuel"),
    ("last-write-wins", "policy"),
    ("validator-params", "validator.params"),
    ("validator-fuel", "validator.fuel"),
    ("resolver-limit", "resolver_limits"),
    ("validator-limit", "validator_limits"),
    ("validator-warns", "validator_mode"),
    ("merge-on-put", "merge_on_put"),
    ("value-bytes-max", "value_bytes_max"),
    ("value-bytes-warn", "value_bytes_warn"),
    ("ttl", "ttl_ms"),
    ("keep-expiry", "keep_expiry"),
    ("retain-merges", "retain_merges"),
    ("retain", "retain_ms"),
    ("retain-bytes", "retain_bytes"),
    ("ancestors", "ancestors"),
    ("changes", "changes_ms"),
    ("changes-bytes", "changes_bytes"),
];

fn property_path() -> impl TypedValueParser<Value = String> {
    PossibleValuesParser::new(PROPERTY_PATHS.map(|(option, _)| option)).map(|given| {
        let found = PROPERTY_PATHS.iter().find(|(option, _)| *option == given);
        found.map_or(given, |(_, path)| (*path).to_owned())
    })
}

#[derive(Debug, Args)]
pub struct Conflicts {
    /// The bucket's name.
    pub bucket: String,
    /// Maximum number of keys to print [default: all].
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
}

#[derive(Debug, Args)]
pub struct Validate {
    /// The bucket's name.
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

/// Without a choice, the bucket's setting applies.
pub fn ack_choice(choice: Option<AckChoice>) -> proto::Ack {
    match choice {
        None => proto::Ack::Unspecified,
        Some(AckChoice::Buffered) => proto::Ack::Buffered,
        Some(AckChoice::Durable) => proto::Ack::Durable,
    }
}

/// Without a choice, the bucket's setting applies.
pub fn quorum_choice(choice: Option<QuorumChoice>) -> proto::Quorum {
    match choice {
        None => proto::Quorum::Unspecified,
        Some(QuorumChoice::Global) => proto::Quorum::Global,
        Some(QuorumChoice::Local) => proto::Quorum::Local,
    }
}

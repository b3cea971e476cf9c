//! The configuration of one node: flags override the environment, which overrides the file.
//!
//! Everything else is a constant in `limits`. Starts nothing.
//!
//! Invariant: a `Config` that exists has been checked as a whole; an error names the field and the fix. A node without
//! certificates listens on loopback only, unless its network is declared private. A token file that other users may read is not used.

mod conversions;
mod defaults;
mod error;
mod file;
mod quantities;
mod resources;
mod sources;
mod tables;
mod unknown_variables;

pub use error::ConfigError;
pub use quantities::CacheSize;
pub use tables::{
    AccessConfig, LogFormat, MemberConfig, OtlpConfig, PlainTextMode, StorageEngine, TlsConfig,
    ValueCompression,
};
pub use unknown_variables::UnknownVariable;

use bytes::Bytes;
use file::ConfigFile;
use http::uri::Authority;
use quantities::{RangeCheck, duration, milliseconds, offset, size};
use rejoin_core::limits::disk::{START_STALL_MS_MAX, SYNC_TIMEOUT_MS_MAX, SYNC_TIMEOUT_MS_MIN};
use rejoin_core::limits::feeds::FEED_REQUESTS_MAX;
use rejoin_core::limits::silences::SIGN_OF_LIFE_MS;
use rejoin_core::limits::transport::CLIENT_CONNECTIONS_SET_MAX;
use rejoin_core::limits::{
    ANTI_ENTROPY_INTERVAL_MS_MAX, CLOCK_OFFSET_MS_MAX, DEADLINE_MAX_MS, FALLBACK_AFTER_MS_MIN,
    FIRST_CONTACT_MS, HINT_BYTES_SET_MAX, HINT_RETRY_MS_MAX, HINT_RETRY_MS_MIN, HINTS_SET_MAX,
    PLUGIN_BYTES_MAX, PROBE_MS_MIN, REAP_INTERVAL_MS_MAX, SUSPECT_MS_MAX, SUSPECT_MS_MIN,
    TOKEN_BYTES_MAX, TOMBSTONE_HORIZON_MS_MAX, TOMBSTONE_HORIZON_MS_MIN, WEIGHT_MAX,
};
use rejoin_core::metadata::facts::{PROTOCOL_MAX, PROTOCOL_MIN};
use rejoin_core::names::{JoinToken, NodeId};
use rejoin_core::repair::schedule::ShardShare;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::ring::member::{Member, check_members};
use rejoin_core::ring::partition::Partitions;
use rejoin_security::secret::Secret;
use rejoin_security::tokens::TokenHash;
use rejoin_security::transport::TransportFiles;
use rejoin_storage::space::Space;
use resources::{ProcessLimits, THREADS_MAX, hint_bytes_per_shard};
use serde::{Deserialize, Serialize};
use sources::fields_of;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The fewest bytes that cannot be guessed.
const TOKEN_BYTES_MIN: usize = 16;
/// The size limit of the file: a token, and white space around it.
const TOKEN_FILE_BYTES_MAX: usize = 16 * TOKEN_BYTES_MAX;
/// Background rounds are not started more often than this.
const INTERVAL_MS_MIN: u64 = 1_000;

/// The configuration of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Nodes of different clusters refuse each other.
    #[serde(default = "defaults::cluster")]
    pub cluster: String,
    /// This node's name; no other node of the cluster has it.
    pub node: String,
    /// The folder of everything that this node keeps.
    pub data: PathBuf,
    #[serde(default)]
    pub storage: StorageEngine,
    /// Listens for clients here.
    #[serde(default = "defaults::client")]
    pub client: SocketAddr,
    /// Listens for other nodes here.
    #[serde(default = "defaults::peer")]
    pub peer: SocketAddr,
    /// Connections of authenticated clients.
    #[serde(default = "defaults::client_connections")]
    pub client_connections: usize,
    /// Requests for changes that this node serves at a time.
    #[serde(default = "defaults::waiting_requests")]
    pub waiting_requests: usize,
    /// Listens for probes and `GET /metrics` here; disabled if unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<SocketAddr>,
    /// File with the bearer token that `/metrics` asks for; readable by its owner alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_token_file: Option<PathBuf>,
    /// Serve `/metrics` without a token on any address.
    #[serde(default)]
    pub metrics_open: bool,
    /// Serve probes and `/metrics` by HTTPS, with the certificate for clients.
    #[serde(default)]
    pub metrics_tls: bool,
    #[serde(default)]
    pub log_format: LogFormat,
    /// A get, put or delete that takes this long is logged; 0: none.
    #[serde(default = "defaults::slow_request", with = "duration")]
    pub slow_request: Duration,
    /// The export of traces and metrics.
    #[serde(default)]
    pub otlp: OtlpConfig,
    /// The address advertised to clients; defaults to the listening address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_client: Option<String>,
    /// The address advertised to other nodes; defaults to the listening address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_peer: Option<String>,
    /// The members that found a new cluster, this node included, the same list on each of them. It is looked at
    /// once; later changes are gossiped. A node that is not listed joins through `seeds`.
    #[serde(default)]
    pub members: Vec<MemberConfig>,
    /// Peer addresses of members, for a node that joins or has missed much: `host:port` (4.8.2).
    #[serde(default)]
    pub seeds: Vec<String>,
    /// File with the secret that admits nodes to the cluster; readable by its owner alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join_token_file: Option<PathBuf>,
    /// The paths of the access file and the audit log.
    #[serde(default)]
    pub access: AccessConfig,
    /// Capacity relative to other nodes, when this node joins.
    #[serde(default = "defaults::one")]
    pub weight: u16,
    /// The failure domain of this node, used when it joins.
    #[serde(default)]
    pub zone: String,
    /// Addresses to dial instead of the advertised ones, by node name.
    #[serde(default)]
    pub routes: BTreeMap<String, String>,
    /// Equal partitions of the ring; the same on every node, for ever.
    #[serde(default = "defaults::partitions")]
    pub partitions: u16,
    /// Shards of this node, and threads that serve requests; 0: one per core but one.
    #[serde(default)]
    pub shards: u16,
    /// Threads on which plugins run; 0: one per core.
    #[serde(default)]
    pub guest_threads: u16,
    /// Bytes of an uploaded plugin. More than 1 MiB also raises the budget of its compilation.
    #[serde(default = "defaults::plugin_bytes", with = "size")]
    pub plugin_bytes_max: usize,
    /// A private folder in which the nodes and commands of one user share the native code of plugins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub native_cache: Option<PathBuf>,
    /// Bytes of database pages and records kept in memory.
    #[serde(default = "defaults::cache_bytes")]
    pub cache_bytes: CacheSize,
    #[serde(default)]
    pub compression: ValueCompression,
    /// If the database cannot be opened, set it aside and continue with an empty one.
    #[serde(default = "defaults::yes")]
    pub quarantine: bool,
    /// The time between two comparisons of all replicas with other nodes; 0: only on command.
    #[serde(default = "defaults::anti_entropy_interval", with = "duration")]
    pub anti_entropy_interval: Duration,
    /// Background work backs off when one in a hundred requests takes longer.
    #[serde(default = "defaults::foreground_p99", with = "duration")]
    pub foreground_p99: Duration,
    /// Records a second below which background work does not back off while lost copies are restored.
    #[serde(default)]
    pub refill_rate_min: u32,
    /// Bytes a second that the daily scrub reads; 0: only on command.
    #[serde(default = "defaults::scrub_rate", with = "size")]
    pub scrub_rate: usize,
    /// How long a suspected peer has to answer before it counts as down.
    #[serde(default = "defaults::suspect", with = "duration")]
    pub suspect: Duration,
    /// The time between two probes of a peer that is down.
    #[serde(default = "defaults::probe", with = "duration")]
    pub probe: Duration,
    /// One merge in this many is made again on another node; 0: none.
    #[serde(default = "defaults::audit_one_in")]
    pub audit_one_in: u64,
    /// Replace the versions of bound plugins that are known to give wrong results.
    #[serde(default = "defaults::upgrade_plugins")]
    pub upgrade_plugins: bool,
    /// How long a replica may be silent before a fallback is used.
    #[serde(default = "defaults::fallback_after", with = "duration")]
    pub fallback_after: Duration,
    /// How long a get waits for R replicas before it asks the others; 0: it asks all at once.
    #[serde(default, with = "duration")]
    pub hedge_after: Duration,
    /// Before the primaries vote, conditional and validated writes do not wait until a silent primary counts as down. All their writers must send tokens.
    #[serde(default)]
    pub conditions_leave_silent_primary: bool,
    /// The time before a hint that was not taken is offered again; doubled with each failure.
    #[serde(default = "defaults::hint_retry", with = "duration")]
    pub hint_retry: Duration,
    /// Hints that one shard keeps for others; 0: none.
    #[serde(default = "defaults::hints_max")]
    pub hints_max: usize,
    /// Bytes of all hints of one shard.
    #[serde(default = "defaults::hint_bytes_max", with = "size")]
    pub hint_bytes_max: usize,
    /// How much of this process's running time a sync may take before the node treats its disk as failed.
    #[serde(default = "defaults::sync_timeout", with = "duration")]
    pub sync_timeout: Duration,
    /// How long a start may make no progress before the node exits; zero waits for ever.
    #[serde(default, with = "duration")]
    pub start_stall_timeout: Duration,
    /// For tests: the offset of this node's wall clock, in milliseconds.
    #[serde(default, rename = "clock_offset", with = "offset")]
    pub clock_offset_ms: i64,
    /// For tests: speak no later version of the protocol between nodes, as a node of the previous release.
    #[serde(default = "defaults::protocol")]
    pub protocol_max: u32,
    /// The time between two runs of tombstone garbage collection; 0: only on command.
    #[serde(default = "defaults::reap_interval", with = "duration")]
    pub reap_interval: Duration,
    /// How long every node must know only the tombstone of a key before it is removed.
    #[serde(default = "defaults::tombstone_horizon", with = "duration")]
    pub tombstone_horizon: Duration,
    /// Replace a running process with the same node name, which the operator knows to be the wrong one.
    #[serde(default)]
    pub take_over: bool,
    /// Give new buckets defaults that work on one node, and without durable writes, and let callers name themselves unless there is an
    /// access file. `rejoin dev` sets it.
    #[serde(default)]
    pub development: bool,
    /// Web pages that may use the client listener beside those of the members, as in `https://shop.example`.
    #[serde(default)]
    pub cors_origins: Vec<String>,
    /// Go without certificates: plain text, on loopback only.
    #[serde(default)]
    pub insecure: bool,
    /// Go without certificates on any address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain_text: Option<PlainTextMode>,
    /// Certificates, for clients and between nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
    /// Not a setting: one line for each thing that was given and has no effect.
    #[serde(skip)]
    pub warnings: Vec<String>,
}

impl Config {
    /// An insecure node with default settings. It names no other node yet, so `check` refuses it.
    pub fn plain(node: String, data: PathBuf) -> Self {
        Self {
            cluster: defaults::cluster(),
            node,
            data,
            storage: StorageEngine::default(),
            client: defaults::client(),
            peer: defaults::peer(),
            client_connections: defaults::client_connections(),
            waiting_requests: defaults::waiting_requests(),
            metrics: None,
            metrics_token_file: None,
            metrics_open: false,
            metrics_tls: false,
            log_format: LogFormat::default(),
            slow_request: defaults::slow_request(),
            otlp: OtlpConfig::default(),
            advertise_client: None,
            advertise_peer: None,
            members: Vec::new(),
            seeds: Vec::new(),
            join_token_file: None,
            weight: defaults::one(),
            zone: String::new(),
            routes: BTreeMap::new(),
            partitions: defaults::partitions(),
            shards: 0,
            guest_threads: 0,
            plugin_bytes_max: defaults::plugin_bytes(),
            native_cache: None,
            cache_bytes: defaults::cache_bytes(),
            compression: ValueCompression::default(),
            quarantine: defaults::yes(),
            anti_entropy_interval: defaults::anti_entropy_interval(),
            foreground_p99: defaults::foreground_p99(),
            refill_rate_min: 0,
            scrub_rate: defaults::scrub_rate(),
            suspect: defaults::suspect(),
            audit_one_in: defaults::audit_one_in(),
            upgrade_plugins: defaults::upgrade_plugins(),
            probe: defaults::probe(),
            fallback_after: defaults::fallback_after(),
            hedge_after: Duration::ZERO,
            conditions_leave_silent_primary: false,
            hint_retry: defaults::hint_retry(),
            hints_max: defaults::hints_max(),
            hint_bytes_max: defaults::hint_bytes_max(),
            sync_timeout: defaults::sync_timeout(),
            start_stall_timeout: Duration::ZERO,
            clock_offset_ms: 0,
            protocol_max: defaults::protocol(),
            reap_interval: defaults::reap_interval(),
            tombstone_horizon: defaults::tombstone_horizon(),
            take_over: false,
            development: false,
            cors_origins: Vec::new(),
            insecure: true,
            plain_text: None,
            tls: None,
            access: AccessConfig::default(),
            warnings: Vec::new(),
        }
    }

    /// The names of all fields; a field of a table is named like `tls.key`.
    pub fn fields() -> Vec<String> {
        let of_table = |table: &str, fields: &[&str]| -> Vec<String> {
            let name = |field| format!("{table}.{field}");
            fields.iter().map(name).collect()
        };
        let names = |field: &&str| match *field {
            "access" => of_table(field, fields_of::<AccessConfig>()),
            "otlp" => of_table(field, fields_of::<OtlpConfig>()),
            "tls" => of_table(field, fields_of::<TlsConfig>()),
            field => vec![field.to_owned()],
        };
        fields_of::<Self>().iter().flat_map(names).collect()
    }

    /// Reads the file if there is one, then the environment (`REJOIN_NODE`, `REJOIN_DATA`, ...), then the flags.
    pub fn load(
        file: Option<&Path>,
        flags: Vec<(&str, config::Value)>,
    ) -> Result<Self, ConfigError> {
        let fields = Self::fields();
        let file = file.map(ConfigFile::read).transpose()?;
        let mut warnings = Self::check_variables()?;
        let merged = sources::merge(&fields, file.as_ref(), flags)?;
        if let Some(file) = &file {
            file.check_keys(fields_of::<Self>())?;
        }
        let given = merged.cache.clone();
        let config: Self = merged.try_deserialize()?;
        let used = serde_json::to_value(&config).expect("all its paths were made from text");
        let file_text = file.map(|file| file.text).unwrap_or_default();
        conversions::check(&given, &used, &file_text)?;
        config.check()?;
        config.check_founder_zone()?;
        warnings.extend(config.unused_settings());
        warnings.extend(ProcessLimits::get().cache_warning(config.cache_bytes));
        Ok(Self { warnings, ..config })
    }

    /// Refuses the variables of this process that were meant as settings and are none. Returns warnings about other names.
    pub fn check_variables() -> Result<Vec<String>, ConfigError> {
        let fields = Self::fields();
        for field in &fields {
            sources::refuse_unit_in_variable(field)?;
        }
        UnknownVariable::check_for_node(&fields)
    }

    /// This node's entry in `members`.
    fn listed(&self) -> Option<&MemberConfig> {
        self.members.iter().find(|member| member.node == self.node)
    }

    /// A founder whose `zone` was ignored could share one failure domain with all other copies of its keys.
    fn check_founder_zone(&self) -> Result<(), ConfigError> {
        if !self.zone.is_empty() && self.listed().is_some_and(|it| it.zone.is_empty()) {
            return Err(ConfigError::FounderZone(self.zone.clone()));
        }
        Ok(())
    }

    /// One warning for each setting that is valid, but has no effect beside the others.
    fn unused_settings(&self) -> Vec<String> {
        let needs = [
            (
                "metrics_token_file",
                self.metrics_token_file.is_some(),
                "metrics",
                self.metrics.is_some(),
            ),
            (
                "metrics_open",
                self.metrics_open,
                "metrics",
                self.metrics.is_some(),
            ),
            (
                "metrics_tls",
                self.metrics_tls,
                "metrics",
                self.metrics.is_some(),
            ),
            (
                "otlp",
                self.otlp != OtlpConfig::default(),
                "otlp.endpoint",
                self.otlp.endpoint.is_some(),
            ),
        ];
        let mut warnings = Vec::new();
        for (field, is_set, needed, has_needed) in needs {
            if is_set && !has_needed {
                warnings.push(format!("`{field}` has no effect without `{needed}`"));
            }
        }
        if let Some(listed) = self.listed() {
            for (field, differs) in [
                ("weight", self.weight != 1 && self.weight != listed.weight),
                ("zone", !self.zone.is_empty() && self.zone != listed.zone),
            ] {
                if differs {
                    warnings.push(format!(
                    "`{field}` has no effect on a founding member; set it in this node's entry of `members`"
                ));
                }
            }
        }
        warnings
    }

    /// Checks the fields against each other.
    pub fn check(&self) -> Result<(), ConfigError> {
        let me = self.node_id()?;
        Partitions::new(self.partitions)?;
        if self.founders()?.is_none() && self.seeds.is_empty() {
            return Err(match self.members.is_empty() {
                true => ConfigError::Nowhere,
                false => ConfigError::NotAMember(me),
            });
        }
        let mut bounded = self
            .bounded_amounts()
            .into_iter()
            .chain(self.bounded_times());
        bounded.try_for_each(RangeCheck::run)?;
        if self.clock_offset_ms.unsigned_abs() > CLOCK_OFFSET_MS_MAX {
            return Err(ConfigError::ClockOffset);
        }
        if !(PROTOCOL_MIN..=PROTOCOL_MAX).contains(&self.protocol_max) {
            return Err(ConfigError::Protocol(self.protocol_max));
        }
        if let Some(found) = self.cors_origins.iter().find(|one| !is_origin(one)) {
            return Err(ConfigError::Origin(found.clone()));
        }
        self.check_peer_addresses()?;
        self.check_listeners()?;
        self.check_metrics()?;
        self.otlp.check()
    }

    /// The certificate files; `None` on a node that speaks plain text.
    pub fn transport_files(&self) -> Result<Option<TransportFiles>, ConfigError> {
        match (&self.tls, self.insecure, self.plain_text) {
            (Some(_), true, _) => Err(ConfigError::TlsAndInsecure),
            (Some(_), _, Some(_)) => Err(ConfigError::TlsAndPlainText),
            (Some(tls), false, None) => Ok(Some(tls.files()?)),
            (None, false, None) => Err(ConfigError::NeitherTlsNorInsecure),
            (None, _, _) => Ok(None),
        }
    }

    fn check_peer_addresses(&self) -> Result<(), ConfigError> {
        let members = self.members.iter().map(|member| ("members", &member.peer));
        let seeds = self.seeds.iter().map(|seed| ("seeds", seed));
        let routes = self.routes.values().map(|route| ("routes", route));
        let advertised = self.advertise_peer.iter().map(|at| ("advertise_peer", at));
        for (field, found) in members.chain(seeds).chain(routes).chain(advertised) {
            let address = found.parse::<Authority>();
            if !address.is_ok_and(|address| address.port().is_some()) {
                let found = found.clone();
                return Err(ConfigError::NoAddress { field, found });
            }
        }
        Ok(())
    }

    fn check_listeners(&self) -> Result<(), ConfigError> {
        let is_secured = self.transport_files()?.is_some();
        let is_private = self.plain_text == Some(PlainTextMode::PrivateNetwork);
        let bound = [
            ("client", self.client, &self.advertise_client),
            ("peer", self.peer, &self.advertise_peer),
        ];
        for (field, found, advertised) in bound {
            if !is_secured && !is_private && !found.ip().is_loopback() {
                return Err(ConfigError::NotLoopback { field, found });
            }
            if found.ip().is_unspecified() && advertised.is_none() {
                return Err(ConfigError::Nameless { field, found });
            }
        }
        match is_private {
            // The peer port gives everything to whoever reaches it, so an access file cannot be what protects the data.
            true => Ok(()),
            false => self.access.check(self.client),
        }
    }

    fn check_metrics(&self) -> Result<(), ConfigError> {
        if self.metrics_tls && self.tls.is_none() {
            return Err(ConfigError::MetricsWithoutCertificate);
        }
        if self.metrics_open && self.metrics_token_file.is_some() {
            return Err(ConfigError::MetricsOpenAndToken);
        }
        Ok(())
    }

    fn bounded_amounts(&self) -> Vec<RangeCheck> {
        let plugin_bytes = 1..=PLUGIN_BYTES_MAX as u64;
        let threads =
            |field, count: u16| RangeCheck::number(field, count.into(), 0..=THREADS_MAX as u64);
        vec![
            threads("shards", self.shards),
            threads("guest_threads", self.guest_threads),
            RangeCheck::number("weight", self.weight.into(), 1..=WEIGHT_MAX.into()),
            RangeCheck::number(
                "client_connections",
                self.client_connections as u64,
                1..=CLIENT_CONNECTIONS_SET_MAX as u64,
            ),
            RangeCheck::number(
                "waiting_requests",
                self.waiting_requests as u64,
                1..=FEED_REQUESTS_MAX as u64,
            ),
            RangeCheck::number("hints_max", self.hints_max as u64, 0..=HINTS_SET_MAX),
            RangeCheck::size(
                "hint_bytes_max",
                self.hint_bytes_max,
                0..=HINT_BYTES_SET_MAX,
            ),
            RangeCheck::size("plugin_bytes_max", self.plugin_bytes_max, plugin_bytes),
        ]
    }

    fn bounded_times(&self) -> Vec<RangeCheck> {
        let time = RangeCheck::duration;
        let comparisons = INTERVAL_MS_MIN..=ANTI_ENTROPY_INTERVAL_MS_MAX;
        let reaps = INTERVAL_MS_MIN..=REAP_INTERVAL_MS_MAX;
        let horizons = TOMBSTONE_HORIZON_MS_MIN..=TOMBSTONE_HORIZON_MS_MAX;
        let fallbacks = FALLBACK_AFTER_MS_MIN..=DEADLINE_MAX_MS;
        let retries = HINT_RETRY_MS_MIN..=HINT_RETRY_MS_MAX;
        let stalls = SYNC_TIMEOUT_MS_MIN..=START_STALL_MS_MAX;
        let syncs = SYNC_TIMEOUT_MS_MIN..=SYNC_TIMEOUT_MS_MAX;
        vec![
            time(
                "anti_entropy_interval",
                self.anti_entropy_interval,
                comparisons,
            )
            .or_zero("to compare only on command"),
            time("reap_interval", self.reap_interval, reaps)
                .or_zero("to remove tombstones only on command"),
            time("tombstone_horizon", self.tombstone_horizon, horizons),
            time("foreground_p99", self.foreground_p99, 1..=DEADLINE_MAX_MS),
            time("suspect", self.suspect, SUSPECT_MS_MIN..=SUSPECT_MS_MAX),
            time("probe", self.probe, PROBE_MS_MIN..=SUSPECT_MS_MAX),
            time("fallback_after", self.fallback_after, fallbacks),
            time("hedge_after", self.hedge_after, 1..=DEADLINE_MAX_MS)
                .or_zero("to ask all replicas at once"),
            time("hint_retry", self.hint_retry, retries),
            time("sync_timeout", self.sync_timeout, syncs),
            time("start_stall_timeout", self.start_stall_timeout, stalls)
                .or_zero("to wait for ever"),
        ]
    }

    pub fn node_id(&self) -> Result<NodeId, ConfigError> {
        NodeId::new(&self.node).map_err(ConfigError::Node)
    }

    /// The listed members, in the order of their names; none on a node that is not among them, and joins.
    pub fn founders(&self) -> Result<Option<Vec<Member>>, ConfigError> {
        if self.members.is_empty() {
            return Ok(None);
        }
        let members: Result<Vec<Member>, ConfigError> =
            self.members.iter().map(MemberConfig::member).collect();
        let mut members = members?;
        check_members(&members)?;
        members.sort_by(|a, b| a.id.cmp(&b.id));
        let is_listed = self.members.iter().any(|member| member.node == self.node);
        Ok(is_listed.then_some(members))
    }

    /// The secret that admits nodes, from its file.
    pub fn join_token(&self) -> Result<Option<JoinToken>, ConfigError> {
        let token = read_token("join_token_file", self.join_token_file.as_deref())?;
        Ok(token.map(|token| Bytes::from_owner(token).into()))
    }

    /// The hash of the token that `/metrics` asks for, from its file.
    pub fn metrics_token(&self) -> Result<Option<TokenHash>, ConfigError> {
        let token = read_token("metrics_token_file", self.metrics_token_file.as_deref())?;
        Ok(token.map(|token| TokenHash::of(&token)))
    }

    /// The number of shards and request threads.
    pub fn shards(&self) -> usize {
        ProcessLimits::get().shards(self.shards)
    }

    /// The memory for pages and records.
    pub fn cache_bytes(&self) -> usize {
        ProcessLimits::get().cache_bytes(self.cache_bytes)
    }

    /// The settings of a shard with this share.
    pub fn settings(&self, share: ShardShare) -> RepairSettings {
        RepairSettings {
            share,
            suspect_ms: milliseconds(self.suspect),
            probe_ms: milliseconds(self.probe),
            fallback_after_ms: milliseconds(self.fallback_after),
            hedge_after_ms: milliseconds(self.hedge_after),
            first_contact_ms: FIRST_CONTACT_MS,
            sign_of_life_ms: SIGN_OF_LIFE_MS,
            conditions_leave_silent_primary: self.conditions_leave_silent_primary,
            hints_max: self.hints_max,
            hint_bytes_max: self.hint_bytes_per_shard(share.shards),
            hint_retry_ms: milliseconds(self.hint_retry),
            anti_entropy_interval_ms: milliseconds(self.anti_entropy_interval),
            foreground_p99_ms: milliseconds(self.foreground_p99),
            refill_rate_min: self.refill_rate_min.into(),
            reap_interval_ms: milliseconds(self.reap_interval),
            tombstone_horizon_ms: milliseconds(self.tombstone_horizon),
            ..RepairSettings::default()
        }
    }

    pub fn guest_threads(&self) -> usize {
        ProcessLimits::get().guest_threads(self.guest_threads)
    }

    /// `hint_bytes_max`; its default shrinks to fit a small disk.
    fn hint_bytes_per_shard(&self, shards: u16) -> usize {
        let is_default = self.hint_bytes_max == defaults::hint_bytes_max();
        match Space::of(&self.data) {
            // Some network file systems report no size.
            Ok(disk) if is_default && disk.total > 0 => self
                .hint_bytes_max
                .min(hint_bytes_per_shard(disk.total, shards)),
            _ => self.hint_bytes_max,
        }
    }
}

/// The token in the file that a field names, if it names one.
fn read_token(field: &'static str, file: Option<&Path>) -> Result<Option<Secret>, ConfigError> {
    let read = |file: &Path| {
        read_token_file(file).map_err(|why| ConfigError::Token {
            field,
            file: file.to_owned(),
            why,
        })
    };
    file.map(read).transpose()
}

/// The token without the white space around it, or why it is not used, and the fix.
fn read_token_file(file: &Path) -> Result<Secret, String> {
    let facts = std::fs::metadata(file).map_err(|error| error.to_string())?;
    if facts.permissions().mode() & 0o077 != 0 {
        return Err("it is readable by other users; use `chmod 600`".to_owned());
    }
    let open = std::fs::File::open(file).map_err(|error| error.to_string())?;
    let secret = Secret::read(open, TOKEN_FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    let text = secret.without_byte_order_mark();
    let token = text.trim_ascii();
    if !(TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&token.len()) {
        let found = token.len();
        return Err(format!(
            "the token has {found} bytes; give {TOKEN_BYTES_MIN} to {TOKEN_BYTES_MAX}"
        ));
    }
    Ok(Secret::from(token.to_vec()))
}

/// Whether a browser could send this as the origin of a page: a scheme and a host in lower case, perhaps with a port.
fn is_origin(text: &str) -> bool {
    text.split_once("://").is_some_and(|(_, host)| {
        let is_odd = |c: char| c == '*' || c.is_uppercase();
        !text.contains(is_odd) && host.parse::<Authority>().is_ok()
    })
}

//! The configuration of one node: flags override the environment, which overrides the file.
//!
//! Everything else is a constant in `limits`. Starts nothing.
//!
//! Invariant: a `Config` that exists has been checked as a whole; an error names the field and the fix. A node without
//! certificates says that it is insecure and listens on loopback only. A token file that other users may read is not used.

mod defaults;
mod error;
mod tables;

pub use error::ConfigError;
pub use tables::{AccessConfig, MemberConfig, StorageEngine, TlsConfig};

use bytes::Bytes;
use rejoin_core::limits::disk::{SYNC_TIMEOUT_MS_MAX, SYNC_TIMEOUT_MS_MIN};
use rejoin_core::limits::{
    ANTI_ENTROPY_INTERVAL_MS_MAX, CLOCK_OFFSET_MS_MAX, CONVERGE_QUIET_MS_MAX, DEADLINE_MAX_MS,
    FALLBACK_AFTER_MS_MIN, FIRST_CONTACT_MS, HINT_BYTES_SET_MAX, HINT_RETRY_MS_MAX,
    HINT_RETRY_MS_MIN, HINTS_SET_MAX, PLUGIN_BYTES_MAX, PROBE_MS_MIN, REAP_INTERVAL_MS_MAX,
    SUSPECT_MS_MAX, SUSPECT_MS_MIN, TOKEN_BYTES_MAX, TOMBSTONE_HORIZON_MS_MAX,
    TOMBSTONE_HORIZON_MS_MIN, WEIGHT_MAX,
};
use rejoin_core::metadata::facts::{PROTOCOL_MAX, PROTOCOL_MIN};
use rejoin_core::names::{JoinToken, NodeId};
use rejoin_core::repair::schedule::ShardShare;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::ring::member::{Member, check_members};
use rejoin_core::ring::partition::Partitions;
use rejoin_security::secret::Secret;
use rejoin_security::transport::TransportFiles;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// The fewest bytes that cannot be guessed.
const TOKEN_BYTES_MIN: usize = 16;
/// The size limit of the file: a token, and white space around it.
const TOKEN_FILE_BYTES_MAX: usize = 16 * TOKEN_BYTES_MAX;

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
    /// Listens for `GET /metrics` and `GET /healthz` here; disabled if unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<SocketAddr>,
    /// The address advertised to clients; defaults to the listening address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_client: Option<String>,
    /// The address advertised to other nodes; defaults to the listening address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_peer: Option<String>,
    /// The members that found a new cluster, this node included, the same list on each of them. It is looked at
    /// once; later changes are gossiped. Empty on a node that joins.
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
    /// Shards of this node; 0: one per core.
    #[serde(default)]
    pub shards: u16,
    /// Threads on which plugins run; 0: one per core.
    #[serde(default)]
    pub guest_threads: u16,
    /// Bytes of an uploaded plugin. More than 1 MiB also raises the budget of its compilation.
    #[serde(default = "defaults::plugin_bytes")]
    pub plugin_bytes_max: usize,
    /// Bytes of database pages kept in memory.
    #[serde(default = "defaults::cache_bytes")]
    pub cache_bytes: u64,
    /// If the database cannot be opened, set it aside and continue with an empty one.
    #[serde(default = "defaults::yes")]
    pub quarantine: bool,
    /// Milliseconds between two comparisons of all replicas with other nodes; 0: only on command.
    #[serde(default = "defaults::anti_entropy_interval")]
    pub anti_entropy_interval_ms: u64,
    /// Background work backs off when one in a hundred requests takes longer.
    #[serde(default = "defaults::foreground_p99")]
    pub foreground_p99_ms: u64,
    /// How long a suspected peer has to answer before it counts as down.
    #[serde(default = "defaults::suspect")]
    pub suspect_ms: u64,
    /// Milliseconds between two probes of a peer that is down.
    #[serde(default = "defaults::probe")]
    pub probe_ms: u64,
    /// One merge in this many is made again on another node; 0: none.
    #[serde(default = "defaults::audit_one_in")]
    pub audit_one_in: u64,
    /// How long a replica may be silent before a fallback is used.
    #[serde(default = "defaults::fallback_after")]
    pub fallback_after_ms: u64,
    /// Milliseconds before a hint that was not taken is offered again; doubled with each failure.
    #[serde(default = "defaults::hint_retry")]
    pub hint_retry_ms: u64,
    /// Hints that one shard keeps for others; 0: none.
    #[serde(default = "defaults::hints_max")]
    pub hints_max: usize,
    /// Bytes of all hints of one shard.
    #[serde(default = "defaults::hint_bytes_max")]
    pub hint_bytes_max: usize,
    /// Milliseconds of this process's running time that a sync may take before the node treats its disk as failed.
    #[serde(default = "defaults::sync_timeout")]
    pub sync_timeout_ms: u64,
    /// For tests: the offset of this node's wall clock, in milliseconds.
    #[serde(default)]
    pub clock_offset_ms: i64,
    /// For tests: speak no later version of the protocol between nodes, as a node of an earlier release.
    #[serde(default = "defaults::protocol")]
    pub protocol_max: u32,
    /// Milliseconds between two runs of tombstone garbage collection; 0: only on command.
    #[serde(default = "defaults::reap_interval")]
    pub reap_interval_ms: u64,
    /// Milliseconds for which every node must know only the tombstone of a key before it is removed.
    #[serde(default = "defaults::tombstone_horizon")]
    pub tombstone_horizon_ms: u64,
    /// Milliseconds for which a key in conflict has to be left alone before it is merged in the background; 0: never.
    #[serde(default = "defaults::converge_quiet")]
    pub converge_quiet_ms: u64,
    /// Replace a running process with the same node name, which the operator knows to be the wrong one.
    #[serde(default)]
    pub take_over: bool,
    /// Web pages that may use the client listener beside those of the members, as in `https://shop.example`.
    #[serde(default)]
    pub cors_origins: Vec<String>,
    /// Go without certificates: plain text, on loopback only.
    #[serde(default)]
    pub insecure: bool,
    /// Certificates, for clients and between nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
}

/// The fields that `REJOIN_...` variables may set: all but lists; seeds are handled separately.
const FROM_ENVIRONMENT: &[&str] = &[
    "cluster",
    "node",
    "data",
    "storage",
    "client",
    "peer",
    "advertise_client",
    "advertise_peer",
    "join_token_file",
    "weight",
    "zone",
    "partitions",
    "shards",
    "guest_threads",
    "plugin_bytes_max",
    "cache_bytes",
    "quarantine",
    "anti_entropy_interval_ms",
    "foreground_p99_ms",
    "suspect_ms",
    "probe_ms",
    "audit_one_in",
    "fallback_after_ms",
    "hint_retry_ms",
    "hints_max",
    "hint_bytes_max",
    "sync_timeout_ms",
    "clock_offset_ms",
    "protocol_max",
    "reap_interval_ms",
    "tombstone_horizon_ms",
    "converge_quiet_ms",
    "metrics",
    "insecure",
    "take_over",
    "tls.certificate",
    "tls.key",
    "tls.client_ca",
    "tls.client_crl",
    "tls.peer_certificate",
    "tls.peer_key",
    "tls.peer_ca",
    "tls.peer_crl",
];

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
            metrics: None,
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
            cache_bytes: defaults::cache_bytes(),
            quarantine: defaults::yes(),
            anti_entropy_interval_ms: defaults::anti_entropy_interval(),
            foreground_p99_ms: defaults::foreground_p99(),
            suspect_ms: defaults::suspect(),
            audit_one_in: defaults::audit_one_in(),
            probe_ms: defaults::probe(),
            fallback_after_ms: defaults::fallback_after(),
            hint_retry_ms: defaults::hint_retry(),
            hints_max: defaults::hints_max(),
            hint_bytes_max: defaults::hint_bytes_max(),
            sync_timeout_ms: defaults::sync_timeout(),
            clock_offset_ms: 0,
            protocol_max: defaults::protocol(),
            reap_interval_ms: defaults::reap_interval(),
            tombstone_horizon_ms: defaults::tombstone_horizon(),
            converge_quiet_ms: defaults::converge_quiet(),
            take_over: false,
            cors_origins: Vec::new(),
            insecure: true,
            tls: None,
            access: AccessConfig::default(),
        }
    }

    /// Reads a file, then the environment (`REJOIN_NODE`, `REJOIN_DATA`, ...), then the given overrides.
    ///
    /// Only variables that name a field are read: `REJOIN_CONFIG` and `REJOIN_SERVER` are not about the node, and an unknown
    /// field would be refused.
    pub fn load(file: &Path, overrides: Vec<(&str, config::Value)>) -> Result<Self, ConfigError> {
        let mut builder = config::Config::builder()
            .add_source(config::File::from(file).format(config::FileFormat::Toml));
        for name in FROM_ENVIRONMENT {
            let variable = format!("REJOIN_{}", name.to_uppercase().replace('.', "_"));
            builder = builder.set_override_option(*name, std::env::var(variable).ok())?;
        }
        for (variable, name) in tables::FROM_ENVIRONMENT {
            builder = builder.set_override_option(name, std::env::var(variable).ok())?;
        }
        for name in ["seeds", "cors_origins"] {
            if let Ok(list) = std::env::var(format!("REJOIN_{}", name.to_uppercase())) {
                let list: Vec<&str> = list.split(',').map(str::trim).collect();
                builder = builder.set_override(name, list)?;
            }
        }
        for (name, value) in overrides {
            builder = builder.set_override(name, value)?;
        }
        let config: Self = builder.build()?.try_deserialize()?;
        config.check()?;
        Ok(config)
    }

    /// Checks the fields against each other.
    pub fn check(&self) -> Result<(), ConfigError> {
        let me = self.node_id()?;
        Partitions::new(self.partitions)?;
        if let Some(found) = self.cors_origins.iter().find(|one| !is_origin(one)) {
            return Err(ConfigError::Origin(found.clone()));
        }
        match self.founders()? {
            Some(founders) if !founders.iter().any(|member| member.id == me) => {
                return Err(ConfigError::NotAMember(me));
            }
            None if self.seeds.is_empty() => return Err(ConfigError::Nowhere),
            _ => {}
        }
        if self.weight == 0 || self.weight > WEIGHT_MAX {
            let found = self.weight;
            return Err(ConfigError::Weight { found });
        }
        if self.plugin_bytes_max == 0 || self.plugin_bytes_max > PLUGIN_BYTES_MAX {
            let found = self.plugin_bytes_max;
            return Err(ConfigError::PluginBytes { found });
        }
        let found = self.anti_entropy_interval_ms;
        if found != 0 && !(1_000..=ANTI_ENTROPY_INTERVAL_MS_MAX).contains(&found) {
            return Err(ConfigError::AntiEntropyInterval { found });
        }
        for (field, found, min, max) in self.ranges() {
            if !(min..=max).contains(&found) {
                return Err(ConfigError::OutOfRange {
                    field,
                    found,
                    min,
                    max,
                });
            }
        }
        let found = self.clock_offset_ms;
        if found.unsigned_abs() > CLOCK_OFFSET_MS_MAX {
            return Err(ConfigError::ClockOffset { found });
        }
        let found = self.reap_interval_ms;
        if found != 0 && !(1_000..=REAP_INTERVAL_MS_MAX).contains(&found) {
            return Err(ConfigError::ReapInterval { found });
        }
        let found = self.tombstone_horizon_ms;
        if !(TOMBSTONE_HORIZON_MS_MIN..=TOMBSTONE_HORIZON_MS_MAX).contains(&found) {
            return Err(ConfigError::TombstoneHorizon { found });
        }
        self.check_listeners()?;
        self.access.check(self.client)
    }

    /// The certificate files; `None` on an insecure node.
    pub fn transport_files(&self) -> Result<Option<TransportFiles>, ConfigError> {
        match (&self.tls, self.insecure) {
            (Some(_), true) => Err(ConfigError::TlsAndInsecure),
            (None, false) => Err(ConfigError::NeitherTlsNorInsecure),
            (Some(tls), false) => Ok(Some(tls.files()?)),
            (None, true) => Ok(None),
        }
    }

    fn check_listeners(&self) -> Result<(), ConfigError> {
        let is_secured = self.transport_files()?.is_some();
        let bound = [
            ("client", self.client, &self.advertise_client),
            ("peer", self.peer, &self.advertise_peer),
        ];
        for (field, found, advertised) in bound {
            if !is_secured && !found.ip().is_loopback() {
                return Err(ConfigError::NotLoopback { field, found });
            }
            if found.ip().is_unspecified() && advertised.is_none() {
                return Err(ConfigError::Nameless { field, found });
            }
        }
        // These pages have neither encryption nor authentication.
        let is_near = |found: &SocketAddr| found.ip().is_loopback();
        match self.metrics.filter(|found| !is_near(found)) {
            Some(found) => Err(ConfigError::MetricsNotLoopback { found }),
            None => Ok(()),
        }
    }

    /// Fields that are numbers within bounds: name, value, least, most.
    fn ranges(&self) -> [(&'static str, u64, u64, u64); 10] {
        let (hints, hint_bytes) = (self.hints_max as u64, self.hint_bytes_max as u64);
        [
            (
                "foreground_p99_ms",
                self.foreground_p99_ms,
                1,
                DEADLINE_MAX_MS,
            ),
            (
                "suspect_ms",
                self.suspect_ms,
                SUSPECT_MS_MIN,
                SUSPECT_MS_MAX,
            ),
            ("probe_ms", self.probe_ms, PROBE_MS_MIN, SUSPECT_MS_MAX),
            (
                "converge_quiet_ms",
                self.converge_quiet_ms,
                0,
                CONVERGE_QUIET_MS_MAX,
            ),
            (
                "fallback_after_ms",
                self.fallback_after_ms,
                FALLBACK_AFTER_MS_MIN,
                DEADLINE_MAX_MS,
            ),
            (
                "hint_retry_ms",
                self.hint_retry_ms,
                HINT_RETRY_MS_MIN,
                HINT_RETRY_MS_MAX,
            ),
            (
                "protocol_max",
                u64::from(self.protocol_max),
                u64::from(PROTOCOL_MIN),
                u64::from(PROTOCOL_MAX),
            ),
            (
                "sync_timeout_ms",
                self.sync_timeout_ms,
                SYNC_TIMEOUT_MS_MIN,
                SYNC_TIMEOUT_MS_MAX,
            ),
            ("hints_max", hints, 0, HINTS_SET_MAX),
            ("hint_bytes_max", hint_bytes, 0, HINT_BYTES_SET_MAX),
        ]
    }

    pub fn node_id(&self) -> Result<NodeId, ConfigError> {
        NodeId::new(&self.node).map_err(ConfigError::Node)
    }

    /// The listed members, in the order of their names; none on a node that joins.
    pub fn founders(&self) -> Result<Option<Vec<Member>>, ConfigError> {
        if self.members.is_empty() {
            return Ok(None);
        }
        let members: Result<Vec<Member>, ConfigError> =
            self.members.iter().map(MemberConfig::member).collect();
        let mut members = members?;
        check_members(&members)?;
        members.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(Some(members))
    }

    /// The secret that admits nodes, from its file.
    pub fn join_token(&self) -> Result<Option<JoinToken>, ConfigError> {
        let Some(file) = &self.join_token_file else {
            return Ok(None);
        };
        let token = read_join_token(file).map_err(|why| ConfigError::Token {
            file: file.clone(),
            why,
        })?;
        Ok(Some(token))
    }

    /// One per core unless told otherwise; a core's worth of guests must leave room for requests.
    pub fn shards(&self) -> usize {
        or_cores(self.shards).min(64)
    }

    /// The settings of a shard with this share.
    pub fn settings(&self, share: ShardShare) -> RepairSettings {
        RepairSettings {
            share,
            suspect_ms: self.suspect_ms,
            probe_ms: self.probe_ms,
            fallback_after_ms: self.fallback_after_ms,
            first_contact_ms: FIRST_CONTACT_MS,
            hints_max: self.hints_max,
            hint_bytes_max: self.hint_bytes_max,
            hint_retry_ms: self.hint_retry_ms,
            anti_entropy_interval_ms: self.anti_entropy_interval_ms,
            foreground_p99_ms: self.foreground_p99_ms,
            reap_interval_ms: self.reap_interval_ms,
            tombstone_horizon_ms: self.tombstone_horizon_ms,
            converge_quiet_ms: self.converge_quiet_ms,
            ..RepairSettings::default()
        }
    }

    pub fn guest_threads(&self) -> usize {
        or_cores(self.guest_threads).min(64)
    }
}

fn or_cores(asked: u16) -> usize {
    match asked {
        0 => std::thread::available_parallelism().map_or(1, usize::from),
        asked => usize::from(asked),
    }
}

/// The token without the white space around it, or why it is not used, and the fix.
fn read_join_token(file: &Path) -> Result<JoinToken, String> {
    let facts = std::fs::metadata(file).map_err(|error| error.to_string())?;
    if facts.permissions().mode() & 0o077 != 0 {
        return Err("others than its owner may read it; use `chmod 600`".to_owned());
    }
    let open = std::fs::File::open(file).map_err(|error| error.to_string())?;
    let secret = Secret::read(open, TOKEN_FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    let token = secret.trim_ascii();
    if !(TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&token.len()) {
        let found = token.len();
        return Err(format!(
            "the token has {found} bytes; give {TOKEN_BYTES_MIN} to {TOKEN_BYTES_MAX}"
        ));
    }
    let token = Secret::from(token.to_vec());
    Ok(Bytes::from_owner(token).into())
}

/// Whether a browser could send this as the origin of a page: a scheme and a host in lower case, perhaps with a port.
fn is_origin(text: &str) -> bool {
    text.split_once("://").is_some_and(|(_, host)| {
        let is_odd = |c: char| c == '*' || c.is_uppercase();
        !text.contains(is_odd) && host.parse::<http::uri::Authority>().is_ok()
    })
}

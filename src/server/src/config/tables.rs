//! The parts of the configuration that have types of their own: founding members, `[tls]`, `[access]`, `[otlp]`, and the choices by name.
//!
//! Names files; `security` reads them.
//!
//! Invariant: an incomplete table is refused, and so is a name that no mode or engine has.

use super::defaults;
use super::error::ConfigError;
use super::quantities::{RangeCheck, duration};
use http::Uri;
use rejoin_core::names::NodeId;
use rejoin_core::ring::member::Member;
use rejoin_security::files;
use rejoin_security::tls::Pair;
use rejoin_security::transport::TransportFiles;
use rejoin_security::trust::TrustFiles;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// From a second to an hour.
const EXPORT_INTERVALS_MS: RangeInclusive<u64> = 1_000..=3_600_000;

/// One founding member of a cluster, as the configuration file lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    /// Its name.
    pub node: String,
    /// Where this node dials it: `host:port` of its peer listener.
    pub peer: String,
    #[serde(default = "defaults::one")]
    pub weight: u16,
    #[serde(default)]
    pub zone: String,
}

impl MemberConfig {
    pub(super) fn member(&self) -> Result<Member, ConfigError> {
        Ok(Member {
            id: NodeId::new(&self.node).map_err(ConfigError::Member)?,
            weight: self.weight,
            zone: self.zone.clone(),
        })
    }
}

/// Files in PEM form. All of them belong together; only `client_ca` and the lists may be left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// The certificate that this node presents to clients, with its chain.
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// The authorities for client certificates; without it a client presents none.
    pub client_ca: Option<PathBuf>,
    /// The revocation lists for client certificates.
    pub client_crl: Option<PathBuf>,
    /// The certificate that this node presents to other nodes; it names this node.
    pub peer_certificate: Option<PathBuf>,
    pub peer_key: Option<PathBuf>,
    /// The authorities for node certificates.
    pub peer_ca: Option<PathBuf>,
    /// The revocation lists for node certificates.
    pub peer_crl: Option<PathBuf>,
}

impl TlsConfig {
    /// All files, or an error that names the missing one.
    pub fn files(&self) -> Result<TransportFiles, ConfigError> {
        let given = |field: &'static str, file: &Option<PathBuf>| {
            file.clone().ok_or(ConfigError::HalfTls { field })
        };
        Ok(TransportFiles {
            client: Pair {
                certificate: given("certificate", &self.certificate)?,
                key: given("key", &self.key)?,
            },
            client_trust: self.client_trust()?,
            peer: Pair {
                certificate: given("peer_certificate", &self.peer_certificate)?,
                key: given("peer_key", &self.peer_key)?,
            },
            peer_trust: TrustFiles {
                authorities: given("peer_ca", &self.peer_ca)?,
                revoked: self.peer_crl.clone(),
            },
        })
    }

    fn client_trust(&self) -> Result<Option<TrustFiles>, ConfigError> {
        match (&self.client_ca, &self.client_crl) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(ConfigError::ListWithoutAuthority),
            (Some(authorities), revoked) => Ok(Some(TrustFiles {
                authorities: authorities.clone(),
                revoked: revoked.clone(),
            })),
        }
    }
}

/// The paths of the access file and the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessConfig {
    /// Callers, the hashes of their tokens, and their roles. Without it every request is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<PathBuf>,
    /// The audit log; with an access file, it defaults to a file in the data folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit_file: Option<PathBuf>,
}

impl AccessConfig {
    /// The audit log of a node with this data folder, if it has one.
    pub fn audit_file_in(&self, data: &Path) -> Option<PathBuf> {
        let said = self.audit_file.clone();
        said.or_else(|| self.file.as_ref().map(|_| data.join("audit.log")))
    }

    /// Requires authentication unless the client listener is on loopback.
    pub(super) fn check(&self, client: SocketAddr) -> Result<(), ConfigError> {
        match self.file {
            None if !client.ip().is_loopback() => Err(ConfigError::OpenToAll { found: client }),
            _ => Ok(()),
        }
    }
}

/// The export of traces and metrics to an OpenTelemetry collector.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct OtlpConfig {
    /// The URL of the collector's gRPC listener. Without it nothing is exported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The authorities that sign the certificate of an `https` endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Of the requests without a `traceparent`, one in this many is traced; 0: none.
    pub sample_one_in: u32,
    /// The time between two exports of metrics; 0: none.
    #[serde(with = "duration")]
    pub metrics_interval: Duration,
}

impl Default for OtlpConfig {
    fn default() -> Self {
        Self {
            endpoint: None,
            ca: None,
            sample_one_in: 100,
            metrics_interval: Duration::from_secs(30),
        }
    }
}

impl OtlpConfig {
    /// The certificates of `ca`, in PEM form.
    pub fn authorities(&self) -> Result<Option<Vec<u8>>, ConfigError> {
        let read = |file: &Path| {
            let pem = files::read(file)?;
            files::certificates(file, &pem).map(|_| pem)
        };
        let read = self.ca.as_deref().map(read).transpose();
        read.map_err(ConfigError::OtlpAuthorities)
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let Some(endpoint) = &self.endpoint else {
            return Ok(());
        };
        if !cfg!(feature = "otlp") {
            return Err(ConfigError::OtlpNotBuilt);
        }
        let scheme = if self.ca.is_some() { "https" } else { "http" };
        let url = endpoint.parse::<Uri>();
        if !url.is_ok_and(|url| url.scheme_str() == Some(scheme)) {
            let found = endpoint.clone();
            return Err(ConfigError::OtlpEndpoint { found });
        }
        let field = "otlp.metrics_interval";
        let interval = RangeCheck::duration(field, self.metrics_interval, EXPORT_INTERVALS_MS);
        interval.or_zero("to export no metrics").run()
    }
}

/// The form of the lines on standard error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "String")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One object on each line.
    Json,
}

impl TryFrom<String> for LogFormat {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.as_str() {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err(format!(
                "`log_format` is {name:?}; give \"text\" or \"json\""
            )),
        }
    }
}

/// How new values are stored. A node reads both forms, whatever it writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "String")]
pub enum ValueCompression {
    #[default]
    Zstd,
    None,
}

impl TryFrom<String> for ValueCompression {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.as_str() {
            "zstd" => Ok(Self::Zstd),
            "none" => Ok(Self::None),
            _ => Err(format!(
                "`compression` is {name:?}; give \"zstd\" or \"none\""
            )),
        }
    }
}

/// Where a node without certificates may listen besides loopback.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", try_from = "String")]
pub enum PlainTextMode {
    /// On any address: the operator trusts everybody who can reach the node.
    PrivateNetwork,
}

impl TryFrom<String> for PlainTextMode {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.as_str() {
            "private-network" => Ok(Self::PrivateNetwork),
            _ => Err(format!(
                "`plain_text` is {name:?}; give \"private-network\", or leave it out"
            )),
        }
    }
}

/// Where a node keeps its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "String")]
pub enum StorageEngine {
    /// Embedded sled database in the data folder.
    #[default]
    Sled,
    /// Embedded redb database in the data folder.
    Redb,
    /// Embedded RocksDB database in the data folder, for data that exceeds memory. Needs the Cargo feature `rocksdb`.
    Rocksdb,
    /// Nothing survives the process; refuses durable buckets.
    Memory,
}

impl TryFrom<String> for StorageEngine {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.as_str() {
            "sled" => Ok(Self::Sled),
            "redb" => Ok(Self::Redb),
            "rocksdb" => Ok(Self::Rocksdb),
            "memory" => Ok(Self::Memory),
            _ => Err(format!(
                "`storage` is {name:?}; give \"sled\", \"redb\", \"rocksdb\" or \"memory\""
            )),
        }
    }
}

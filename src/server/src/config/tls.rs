//! The `[tls]` table: where a node's certificates are.
//!
//! Reads no certificate.
//!
//! Invariant: an incomplete table is refused; clients and nodes are both secured or neither is.

use super::error::ConfigError;
use rejoin_security::tls::Pair;
use rejoin_security::transport::TransportFiles;
use rejoin_security::trust::TrustFiles;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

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

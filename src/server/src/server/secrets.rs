//! The certificates and tokens that a configuration names, read and checked before the node touches its disk or the network.
//!
//! Invariant: `serve --check` and a real start read them with the same code.

use crate::config::{Config, ConfigError};
use crate::peers::certificates::{self, LoadError};
use rejoin_core::names::JoinToken;
use rejoin_security::access::Access;
use rejoin_security::access_reading::AccessError;
use rejoin_security::tokens::TokenHash;
use rejoin_security::transport::Transport;
use rejoin_system::supervisor::Supervisor;
use std::sync::Arc;

/// A file that the configuration names cannot be used. Nothing was created on the disk.
#[derive(Debug, thiserror::Error)]
pub enum SecretsError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Certificates(#[from] LoadError),
    #[error(transparent)]
    Access(#[from] AccessError),
}

/// The certificates and tokens of a node.
pub struct NodeSecrets {
    pub(super) transport: Arc<Transport>,
    pub(super) join_token: Option<JoinToken>,
    pub(super) metrics_token: Option<TokenHash>,
}

impl NodeSecrets {
    /// Reads the files. The access file is only checked: it is put in force together with the audit log, in the data folder.
    pub fn load(config: &Config) -> Result<Self, SecretsError> {
        let transport = Arc::new(certificates::load(config)?);
        let access_file = config.access.file.as_deref();
        Access::open(access_file, None, &config.node, &Supervisor::of_library())?;
        config.otlp.authorities()?;
        Ok(Self {
            transport,
            join_token: config.join_token()?,
            metrics_token: config.metrics_token()?,
        })
    }
}

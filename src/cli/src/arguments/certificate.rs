//! Arguments of `rejoin cert`, and the TLS options of client commands.
//!
//! Invariant: secrets are passed in files, never on the command line.

use clap::{Args, Subcommand};
use rejoin_core::limits::transport::{
    AUTHORITY_DAYS_DEFAULT, CERTIFICATE_DAYS_DEFAULT, CERTIFICATE_DAYS_MAX,
};
use std::path::PathBuf;

/// The authorities that a client trusts, and the certificate that it presents.
#[derive(Debug, Default, Args)]
pub struct TlsArgs {
    /// The authorities that sign the servers' certificates, for https addresses; PEM.
    #[arg(long = "ca", global = true, env = "REJOIN_CA", value_name = "FILE")]
    pub trusted_ca: Option<PathBuf>,
    /// The certificate that this client presents; PEM.
    #[arg(long = "cert", global = true, env = "REJOIN_CERT", value_name = "FILE")]
    pub shown_certificate: Option<PathBuf>,
    /// The client's private key; PEM, readable only by its owner.
    #[arg(long = "key", global = true, env = "REJOIN_KEY", value_name = "FILE")]
    pub shown_key: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub enum Certificate {
    /// Create two certificate authorities: one for client-to-node connections, one for node-to-node connections.
    Authority {
        /// Folder for the four files. Do not copy its keys to any node.
        #[arg(long, value_name = "FOLDER")]
        out: PathBuf,
        /// Days for which the authorities are valid.
        #[arg(long, value_name = "DAYS", default_value_t = AUTHORITY_DAYS_DEFAULT, value_parser = days())]
        days: u32,
    },
    /// Create the two certificates of a node.
    Node {
        /// The node's name, as in its configuration.
        name: String,
        /// A host name or address that clients use to reach the node; may be given several times.
        #[arg(long = "host", value_name = "HOST", required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        issue: Issue,
    },
    /// Create the certificate of a client.
    Client {
        /// The client's name, as in tokens and roles.
        name: String,
        #[command(flatten)]
        issue: Issue,
    },
    /// Revoke certificates. Nodes refuse them once they have the revocation list.
    Revoke {
        #[command(flatten)]
        which: Which,
        /// Folder created by `rejoin cert authority`; it holds the revocation lists.
        #[arg(long, value_name = "FOLDER")]
        authority: PathBuf,
    },
}

/// The certificates to revoke.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Which {
    /// All certificates of this client.
    #[arg(long, value_name = "NAME")]
    pub client: Option<String>,
    /// All certificates of this node, for clients and for nodes.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// The certificate in this file; PEM.
    #[arg(long, value_name = "FILE")]
    pub certificate: Option<PathBuf>,
    /// The certificate with this serial number, in hexadecimal digits.
    #[arg(long, value_name = "DIGITS")]
    pub serial: Option<String>,
}

/// The signing authority, the output folder and the validity period.
#[derive(Debug, Args)]
pub struct Issue {
    /// Folder created by `rejoin cert authority`.
    #[arg(long, value_name = "FOLDER")]
    pub authority: PathBuf,
    /// Folder for the new files; existing files are never overwritten.
    #[arg(long, value_name = "FOLDER")]
    pub out: PathBuf,
    /// Days for which the certificates are valid.
    #[arg(long, value_name = "DAYS", default_value_t = CERTIFICATE_DAYS_DEFAULT, value_parser = days())]
    pub days: u32,
}

fn days() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(CERTIFICATE_DAYS_MAX))
}

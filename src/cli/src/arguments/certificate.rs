//! Arguments of `rejoin cert`.
//!
//! Invariant: secrets are passed in files, never on the command line.

use super::help::CommandHelp as _;
use super::quantity::Days;
use clap::{Args, Subcommand};
use rejoin_core::limits::transport::{
    AUTHORITY_DAYS_DEFAULT, CERTIFICATE_DAYS_DEFAULT, CERTIFICATE_DAYS_MAX,
};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum Certificate {
    /// Create two certificate authorities: one for clients, one for connections between nodes.
    #[command(example = "rejoin cert authority --out ca")]
    Authority {
        /// Folder for the four files. Do not copy its keys to any node.
        #[arg(long, value_name = "FOLDER")]
        out: PathBuf,
        /// How long the authorities are valid, in whole days.
        #[arg(long, value_name = "DURATION", default_value_t = Days(AUTHORITY_DAYS_DEFAULT), value_parser = Days::up_to(CERTIFICATE_DAYS_MAX))]
        expires: Days,
    },
    /// Create the two certificates of a node.
    #[command(example = "rejoin cert node n1 --host db1.example.org --authority ca --out n1")]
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
    #[command(example = "rejoin cert client shop --authority ca --out shop --expires 90d")]
    Client {
        /// The client's name, as in tokens and roles.
        name: String,
        #[command(flatten)]
        issue: Issue,
    },
    /// Revoke certificates. Nodes refuse them once they have the revocation list.
    #[command(example = "rejoin cert revoke --client shop --authority ca")]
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
    /// How long the certificates are valid, in whole days.
    #[arg(long, value_name = "DURATION", default_value_t = Days(CERTIFICATE_DAYS_DEFAULT), value_parser = Days::up_to(CERTIFICATE_DAYS_MAX))]
    pub expires: Days,
}

//! The options that every command takes, before or after its name: the connection to a node, and the output format.
//!
//! Invariant: the command line names the file that holds a secret, never the secret itself.

use super::quantity::millis_within;
use crate::output::Format;
use clap::Args;
use rejoin_server::config::{Config, UnknownVariable};
use std::path::PathBuf;

const SERVER_VARIABLE: &str = "REJOIN_SERVER";
const SERVER_DEFAULT: &str = "http://127.0.0.1:7001";

/// The longest deadline of a request that a node accepts.
const TIMEOUT_MS_MAX: u64 = 60_000;

/// The node to contact, and the output format.
#[derive(Debug, Args)]
#[command(next_help_heading = "Global options")]
pub struct Server {
    /// Print JSON, for programs.
    #[arg(long, global = true)]
    json: bool,
    /// Address of any node's client listener.
    #[arg(
        long,
        global = true,
        env = SERVER_VARIABLE,
        default_value = SERVER_DEFAULT,
        value_name = "URL"
    )]
    pub server: String,
    /// How long to wait for each answer, up to 1m.
    #[arg(long = "timeout", global = true, default_value = "5s", value_parser = millis_within(1..=TIMEOUT_MS_MAX), value_name = "DURATION")]
    pub timeout_ms: u64,
    #[command(flatten)]
    pub trust: TlsArgs,
    #[command(flatten)]
    pub credential: Credential,
}

impl Server {
    /// Refuses a misspelt variable, with which a command would go to another cluster, or act as another caller.
    pub fn check_variables(&self) -> anyhow::Result<()> {
        // Once a node is named, a variable such as REJOIN_SERVER_OLD is the user's own.
        let is_unnamed =
            self.server == SERVER_DEFAULT && std::env::var_os(SERVER_VARIABLE).is_none();
        let is_misspelt = |unknown: &UnknownVariable| {
            unknown.mistypes_command_variable()
                || (is_unnamed && unknown.resembles(SERVER_VARIABLE))
        };
        let unknown = UnknownVariable::all(&Config::fields());
        match unknown.into_iter().find(is_misspelt) {
            Some(unknown) => anyhow::bail!("{unknown}"),
            None => Ok(()),
        }
    }

    /// How the answer is to be printed.
    pub fn format(&self) -> Format {
        match self.json {
            true => Format::Json,
            false => Format::Text,
        }
    }
}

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

/// The caller's credentials.
#[derive(Debug, Clone, Default, Args)]
pub struct Credential {
    /// File with the caller's token, readable only by its owner. Alternatively, set REJOIN_TOKEN to the token itself.
    #[arg(long, global = true, env = "REJOIN_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Send the token in plain text to other machines too.
    #[arg(long, global = true, env = "REJOIN_PLAIN_TEXT", value_name = "WHERE", value_parser = ["private-network"])]
    pub plain_text: Option<String>,
}

//! Why a configuration was refused.
//!
//! Invariant: each message names the field, what was found, and the fix.

use rejoin_core::names::{NameError, NodeId};
use rejoin_core::ring::member::MembersError;
use rejoin_core::ring::partition::PartitionsError;
use rejoin_security::files::PemError;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why a configuration was refused.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read the configuration: {0}")]
    Read(#[from] config::ConfigError),
    #[error("cannot read the configuration {file}: {why}")]
    File { file: PathBuf, why: std::io::Error },
    #[error("`{field}` is not set; set {variable}, or give a configuration file with `--config`")]
    Missing {
        field: &'static str,
        variable: String,
    },
    #[error("there is no setting `{found}`: the unit goes into the value; write `{fix}`")]
    UnitInName { found: String, fix: String },
    #[error("{0}")]
    UnknownVariables(String),
    #[error(
        "`zone` is {0:?}, but a founding member takes its zone from its entry in `members`, which has none; give every founder its zone there, or remove `zone`. In a cluster that exists, set a zone with `rejoin cluster resize`"
    )]
    FounderZone(String),
    #[error("delete or correct line {line} of {file}: {why}")]
    UnknownKey {
        file: PathBuf,
        line: usize,
        why: serde::de::value::Error,
    },
    #[error("`{field}` is {written}, which {problem}")]
    Inexact {
        field: String,
        written: String,
        problem: String,
    },
    #[error("REJOIN_ROUTES names {0} twice; remove one of the addresses")]
    RepeatedRoute(String),
    #[error("{variable} is not UTF-8 text")]
    NotText { variable: String },
    #[error(
        "{variable} has {found:?}; write names and addresses, as in n1=host1:7101,n2=host2:7101"
    )]
    NoPair { variable: String, found: String },
    #[error("`{field}` has {found:?}; write a host and a port, as in host1:7101")]
    NoAddress { field: &'static str, found: String },
    #[error("`node`: {0}")]
    Node(#[source] NameError),
    #[error(
        "`cors_origins`: {0:?} is not an origin; list each site as a browser names it, without a path, as in https://shop.example"
    )]
    Origin(String),
    #[error("`members`: {0}")]
    Member(#[source] NameError),
    #[error("`members`: {0}")]
    Members(#[from] MembersError),
    #[error(
        "`members` does not list this node, {0}; founding members list all of them, themselves included, and a node that joins needs `seeds`"
    )]
    NotAMember(NodeId),
    #[error(
        "neither `members` nor `seeds` is given; list the founding members of a new cluster, or addresses of nodes of the one to join"
    )]
    Nowhere,
    #[error("`{field}` {file}: {why}")]
    Token {
        field: &'static str,
        file: PathBuf,
        why: String,
    },
    #[error("`partitions`: {0}")]
    Partitions(#[from] PartitionsError),
    #[error("`{field}` is {found}; give {allowed}")]
    OutOfRange {
        field: &'static str,
        found: String,
        allowed: String,
    },
    #[error("`clock_offset` is more than a day; it is for tests only: leave it out")]
    ClockOffset,
    #[error(
        "`protocol_max` is {0}, which this release does not speak; it is for tests only: delete that line, or unset REJOIN_PROTOCOL_MAX"
    )]
    Protocol(u32),
    #[error(
        "`client` is {found}, which is not a loopback address, and without `file` in `[access]` everybody who reaches it may do everything; make an access file (docs/security.md), or listen on 127.0.0.0/8 or [::1]"
    )]
    OpenToAll { found: SocketAddr },
    #[error(
        "`{field}` is {found}, which is not a loopback address; without `[tls]` a node listens on \
         127.0.0.0/8 or [::1] only. If you trust everybody on the network, set `plain_text = \
         \"private-network\"`"
    )]
    NotLoopback {
        field: &'static str,
        found: SocketAddr,
    },
    #[error(
        "`{field}` is {found}, an address that nobody can dial; set `advertise_{field}` to the \
         address at which this node can be reached"
    )]
    Nameless {
        field: &'static str,
        found: SocketAddr,
    },
    #[error(
        "`tls.{field}` is missing; clients and nodes are both secured or neither is: give certificate, key, peer_certificate, peer_key and peer_ca (`rejoin cert node` makes them)"
    )]
    HalfTls { field: &'static str },
    #[error(
        "`tls.client_crl` is given without `tls.client_ca`; set `tls.client_ca` too, or remove \
         `tls.client_crl`"
    )]
    ListWithoutAuthority,
    #[error("both `[tls]` and `insecure = true` are given; remove one of them")]
    TlsAndInsecure,
    #[error("both `[tls]` and `plain_text` are given; remove one of them")]
    TlsAndPlainText,
    #[error("`metrics_tls` needs `[tls]`; give the node certificates, or leave it out")]
    MetricsWithoutCertificate,
    #[error("both `metrics_open` and `metrics_token_file` are given; remove one of them")]
    MetricsOpenAndToken,
    #[error(
        "`otlp.endpoint` is {found:?}; write http://host:4317, or https://host:4317 with its authority in `otlp.ca`"
    )]
    OtlpEndpoint { found: String },
    #[error("`otlp.ca`: {0}")]
    OtlpAuthorities(#[source] PemError),
    #[error("`otlp.endpoint` is set, but this binary was built without the feature `otlp`")]
    OtlpNotBuilt,
    #[error(
        "there is no `[tls]`, so whoever reaches this node could read and write everything; give \
         it certificates (`rejoin cert`), or use `insecure = true` or `serve --insecure` to \
         listen in plain text on loopback"
    )]
    NeitherTlsNorInsecure,
}

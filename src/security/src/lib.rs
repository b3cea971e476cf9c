//! Authenticates the other end of a connection and authorizes its requests.
//!
//! Certificates, tokens, roles and the audit log; not what a request does. Knows nothing of nodes.
//!
//! Invariant: every name here was proven by a certificate or a token, never only claimed.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests start their own threads")
)]

pub mod access;
mod access_file;
pub mod access_list;
pub mod access_reading;
pub mod audit;
pub mod authority;
pub mod caller;
pub mod connection;
pub mod cryptography;
pub mod files;
pub mod names;
pub mod policy;
pub mod rate_limit;
pub mod rejected_connections;
pub mod revocation;
pub mod revocation_guard;
pub mod rfc3339;
pub mod roles;
pub mod rotation;
pub mod secret;
pub mod tls;
pub mod tokens;
pub mod transport;
pub mod trust;
pub mod users;
pub mod verifier;

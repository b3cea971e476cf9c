//! A ring-aware client that sends each request directly to a replica of its key (Dynamo 6.4).
//!
//! Downloads members and owners from any node, finds the partition of a key as the nodes do, sends puts
//! straight to a node of the preference list and gets to any replica. Only the nodes resolve siblings.
//!
//! Invariant: a put is sent a second time only if it is certain that the first one stored nothing.

pub mod bucket;
pub mod calls;
pub mod cluster;
pub mod error;
pub mod membership;
pub mod nodes;
pub mod placement;
pub mod resolver;
pub mod retry;
pub mod session_contexts;
pub mod tls;
pub mod token;
pub mod value;
pub mod watch;

pub use bucket::{Bucket, Delete, Get, Put};
pub use cluster::{Client, Options, Session};
pub use error::Error;
pub use tls::{Tls, TlsFiles};
pub use token::BearerToken;
pub use value::{Found, OpaqueContext, Read, Value, Written};
pub use watch::{Watch, WatchEvent};

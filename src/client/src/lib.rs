//! The client of Rejoin. It sends each request directly to a replica of its key (Dynamo 6.4), and tries other nodes until the
//! request's deadline.
//!
//! ```no_run
//! # async fn example() -> Result<(), rejoin_client::Error> {
//! use rejoin_client::{Client, Found};
//!
//! let client = Client::connect(["http://127.0.0.1:7001"]).await?;
//! let carts = client.bucket("carts");
//! let read = carts.get("anna").await?;
//! match &read.found {
//!     Found::Nothing => println!("an empty cart"),
//!     Found::One(value) => println!("{:?}", value.bytes),
//!     Found::Siblings { values, .. } => println!("{} carts", values.len()),
//! }
//! // The put replaces what the get has seen.
//! carts.put("anna", r#"{"items":{}}"#).context(read.context).await?;
//! # Ok(())
//! # }
//! ```
//!
//! | To | Use |
//! |---|---|
//! | connect with TLS or a token | [`Client::with_options`] |
//! | have contexts passed for you, and read your own writes | [`Client::session`] |
//! | count, or change a set, a map or a cart | [`Client::counter`] and its neighbours, [`Bucket::apply`] |
//! | change a JSON document that others change too | [`Bucket::open`] |
//! | read keys in order, with their values | [`Bucket::scan`] |
//! | get, merge, change and put | [`Bucket::update`] |
//! | send many requests | [`batch`], [`batch_apply`] |
//! | list keys, or be told when they change | [`Bucket::keys`], [`Client::watch`] |
//! | keep a copy of a bucket or a collection up to date | [`Bucket::changes`] |
//! | set a cluster up | [`Client::push_script`], [`Client::push_plugin`], [`Client::create_bucket`] |
//! | decide whether to send a request again | [`Error::is_retry_safe`] |
//!
//! The client downloads members and owners from any node, and finds the partition of a key as the nodes do. It runs no plugin.
//!
//! Invariant: a put is sent a second time only with the same write token, or if it is certain that the first one stored nothing.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests start their own threads")
)]

mod apply;
mod attempts;
// For the command line. Not part of the interface.
#[doc(hidden)]
pub mod automatic_ids;
pub mod bucket;
mod bucket_differences;
mod calls;
mod changes;
pub mod cluster;
mod codec;
mod copy_counts;
mod coverage;
mod defaults;
mod description;
mod descriptions;
mod document;
pub mod error;
mod finite;
mod lanes;
mod lateness;
pub mod listing;
mod liveness;
mod membership;
mod node_channel;
mod node_health;
mod nodes;
mod origin;
mod pairing;
mod patch;
// For the command line, which sends its calls to one address. Not part of the interface.
#[doc(hidden)]
pub mod pipeline;
pub mod placement;
mod put;
mod put_or_save;
mod refresh;
pub mod resolver;
pub mod retry;
mod retry_budget;
// For the command line. Not part of the interface.
#[doc(hidden)]
pub mod save;
mod scan;
mod session_contexts;
// For the command line. Not part of the interface.
#[doc(hidden)]
pub mod settlement;
pub mod tls;
pub mod token;
mod token_source;
mod types;
mod update;
mod upload;
pub mod value;
pub mod watch;
mod write_options;
// For the command line. Not part of the interface.
#[doc(hidden)]
pub mod write_token;

pub use apply::{AppliedView, Apply, FailedApply, batch_apply};
pub use bucket::{Bucket, Delete, Get, Put, batch};
#[doc(hidden)]
pub use changes::{ChangePage, FeedChange, FeedReader};
pub use cluster::{CallRouting, Client, Options, Session};
pub use document::OpenDocument;
pub use error::Error;
pub use listing::KeyListing;
pub use rejoin_core::bucket::Ack;
/// The messages of the gRPC interface, some of which the client takes and returns.
pub use rejoin_wire::proto::v1 as proto;
pub use scan::{KeyEntry, KeyScan};
pub use tls::{Tls, TlsFiles};
pub use token::BearerToken;
pub use types::{
    CartHandle, CartItems, CounterHandle, ExtremeHandle, MapHandle, SetHandle, TypedHandle,
};
pub use update::{UpdateOptions, UpdateResult};
pub use value::{DetailedRead, DetailedWrite, Found, OpaqueContext, Read, Value, Written, Zoned};
pub use watch::{Watch, WatchEvent};

/// Has the example of the README compiled with the other tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

//! The client itself: connected to a whole cluster, handing out buckets and sessions.
//!
//! Invariant: clones share the connections and the ring; dropping the last clone stops the ring refresh.

use crate::attempts::NodeAttempt;
use crate::bucket::Bucket;
use crate::bucket_differences::check_differences;
use crate::calls::{any_node, timed};
use crate::descriptions::{Descriptions, describe};
use crate::error::Error;
use crate::membership::{Membership, within};
use crate::nodes::Nodes;
use crate::placement::url;
use crate::refresh::Fresh;
use crate::retry::judge_put;
use crate::session_contexts::SessionContexts;
use crate::tls::Tls;
use crate::token::BearerToken;
use crate::types::{CartHandle, CounterHandle, ExtremeHandle, MapHandle, SetHandle, TypedHandle};
use crate::upload;
use crate::watch::Watch;
use bytes::Bytes;
use rand::seq::SliceRandom as _;
use rejoin_core::limits::{CLIENT_REFRESH_MS, DEADLINE_DEFAULT_MS, DEADLINE_MAX_MS};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Client settings other than the seed addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Node addresses by name, which override those in the ring. For clusters that are behind address translation or do
    /// not advertise their addresses.
    pub addresses: BTreeMap<String, String>,
    /// The default deadline of a request.
    pub deadline: Duration,
    /// The interval between ring downloads while the ring does not appear stale.
    pub refresh_interval: Duration,
    /// How connections are secured; none: in plain text.
    pub tls: Option<Tls>,
    /// The token sent with every request, for clusters that require authentication.
    pub token: Option<BearerToken>,
}

/// How a client's calls travel. These are not fields of [`Options`], whose literals would no longer compile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallRouting {
    /// Whether concurrent calls to a node share a stream, which saves CPU time on both sides. On by default.
    pub pipelining: bool,
    /// The zone whose nodes are asked first. By default `REJOIN_ZONE`, if it is set.
    pub zone: Option<String>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            addresses: BTreeMap::new(),
            deadline: Duration::from_millis(DEADLINE_DEFAULT_MS),
            refresh_interval: Duration::from_millis(CLIENT_REFRESH_MS),
            tls: None,
            token: None,
        }
    }
}

impl Default for CallRouting {
    fn default() -> Self {
        Self {
            pipelining: true,
            zone: std::env::var("REJOIN_ZONE").ok(),
        }
    }
}

/// A client of a whole cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    fresh: Arc<Fresh>,
    descriptions: Arc<Descriptions>,
    deadline: Duration,
    uses_write_tokens: bool,
}

/// A client that remembers the contexts of its latest 1024 keys, so a put after a get needs no explicit context. A get
/// never returns a state older than the session has read or written. After 20 s this holds only if a responding node
/// still has that state, because nodes reap tombstones. Use a session from one task at a time: if two tasks use the
/// same key concurrently, one may replace a version that only the other has read.
#[derive(Debug, Clone)]
pub struct Session {
    client: Client,
    remembered: Arc<Mutex<SessionContexts>>,
}

impl Client {
    /// Downloads the ring from the first of these addresses that answers, in random order.
    pub async fn connect<S: AsRef<str>>(seeds: impl IntoIterator<Item = S>) -> Result<Self, Error> {
        Self::with_options(seeds, Options::default()).await
    }

    /// Like `connect`, with node addresses by name that override those in the ring.
    pub async fn with_addresses<N: Into<String>, A: Into<String>>(
        addresses: impl IntoIterator<Item = (N, A)>,
    ) -> Result<Self, Error> {
        let named = addresses
            .into_iter()
            .map(|(name, at)| (name.into(), at.into()));
        let addresses: BTreeMap<String, String> = named.collect();
        let seeds: Vec<String> = addresses.values().cloned().collect();
        let options = Options {
            addresses,
            ..Options::default()
        };
        Self::with_options(seeds, options).await
    }

    /// Like `connect`, with options.
    pub async fn with_options<S: AsRef<str>>(
        seeds: impl IntoIterator<Item = S>,
        options: Options,
    ) -> Result<Self, Error> {
        Self::with_routing(seeds, options, CallRouting::default()).await
    }

    /// Like `with_options`, with the client's zone, or without pipelining.
    pub async fn with_routing<S: AsRef<str>>(
        seeds: impl IntoIterator<Item = S>,
        options: Options,
        routing: CallRouting,
    ) -> Result<Self, Error> {
        let CallRouting { pipelining, zone } = routing;
        let Options {
            addresses,
            deadline,
            refresh_interval,
            tls,
            token,
        } = options;
        let scheme = match tls {
            Some(_) => "https",
            None => "http",
        };
        let seeds = seeds.into_iter().map(|seed| url(seed.as_ref(), scheme));
        let mut seeds: Vec<Arc<str>> = seeds.collect();
        seeds.shuffle(&mut rand::rng());
        let nodes = Nodes::secured(tls, token, pipelining);
        let zone = zone.filter(|zone| !zone.is_empty());
        let membership = Membership::discover(seeds, addresses, nodes, zone).await?;
        let fresh = Fresh::start(membership, refresh_interval);
        Ok(Self {
            fresh: Arc::new(fresh),
            descriptions: Arc::default(),
            deadline,
            uses_write_tokens: true,
        })
    }

    /// Sets whether writes carry tokens if their bucket has them, as they do by default. With a token, a late or broken write is
    /// repeated, and stored at most once.
    ///
    /// Buckets and sessions that were made before keep their setting.
    #[must_use]
    pub fn write_tokens(mut self, is_on: bool) -> Self {
        self.uses_write_tokens = is_on;
        self
    }

    /// A handle to a bucket. Its existence is not checked until the first request.
    pub fn bucket(&self, name: impl Into<String>) -> Bucket {
        Bucket {
            name: name.into(),
            fresh: Arc::clone(&self.fresh),
            descriptions: Arc::clone(&self.descriptions),
            deadline: self.deadline,
            uses_write_tokens: self.uses_write_tokens,
            remembered: None,
        }
    }

    /// A handle to a bucket of the type `counter`.
    pub fn counter(&self, bucket: impl Into<String>) -> CounterHandle {
        TypedHandle::new(self.bucket(bucket))
    }

    /// A handle to a bucket of the type `set`.
    pub fn set(&self, bucket: impl Into<String>) -> SetHandle {
        TypedHandle::new(self.bucket(bucket))
    }

    /// A handle to a bucket of the type `map`.
    pub fn map(&self, bucket: impl Into<String>) -> MapHandle {
        TypedHandle::new(self.bucket(bucket))
    }

    /// A handle to a bucket of the type `cart`.
    pub fn cart(&self, bucket: impl Into<String>) -> CartHandle {
        TypedHandle::new(self.bucket(bucket))
    }

    /// A handle to a bucket of the type `max`.
    pub fn max(&self, bucket: impl Into<String>) -> ExtremeHandle {
        TypedHandle::new(self.bucket(bucket))
    }

    /// A handle to a bucket of the type `min`.
    pub fn min(&self, bucket: impl Into<String>) -> ExtremeHandle {
        TypedHandle::new(self.bucket(bucket))
    }

    /// A session that has seen nothing yet.
    pub fn session(&self) -> Session {
        Session {
            client: self.clone(),
            remembered: Arc::default(),
        }
    }

    /// The changes of a bucket at all nodes, from now on.
    pub async fn watch(&self, bucket: impl Into<String>) -> Result<Watch, Error> {
        self.watch_prefix(bucket, b"").await
    }

    /// Like `watch`, for the keys that begin with `prefix`.
    pub async fn watch_prefix(
        &self,
        bucket: impl Into<String>,
        prefix: impl AsRef<[u8]>,
    ) -> Result<Watch, Error> {
        let request = proto::WatchRequest {
            bucket: bucket.into(),
            prefix: Bytes::copy_from_slice(prefix.as_ref()),
            ..proto::WatchRequest::default()
        };
        Watch::start(Arc::clone(&self.fresh), request).await
    }

    /// Creates a bucket. An existing one is never changed: the request is refused with `BUCKET_EXISTS`.
    ///
    /// The node's warnings, such as that the resolver breaks a law of merging, are logged with `tracing`.
    pub async fn create_bucket(
        &self,
        name: impl Into<String>,
        properties: proto::Properties,
    ) -> Result<(), Error> {
        let binds_plugin = !properties.r#type.is_empty()
            || properties.resolver.is_some()
            || properties.validator.is_some();
        let timeout = if binds_plugin {
            // A node compiles a plugin, and may check its laws, when it is first bound.
            upload::UPLOAD_TIMEOUT
        } else {
            self.deadline.min(Duration::from_millis(DEADLINE_MAX_MS))
        };
        let asked = proto::CreateBucketRequest {
            bucket: name.into(),
            properties: Some(properties),
            allow_unlawful: false,
        };
        let send = |NodeAttempt { line, left, .. }| {
            let asked = timed(asked.clone(), left);
            async move { within(left, line.buckets().create(asked)).await }
        };
        let end = Instant::now() + timeout;
        let created = any_node(&self.fresh.membership, end, judge_put, send).await?;
        for warning in &created.warnings {
            tracing::warn!(bucket = %asked.bucket, "{warning}");
        }
        Ok(())
    }

    /// Like `create_bucket`, but succeeds if the bucket exists. It is not changed. If it lacks the type, the edits or a plugin that
    /// you ask for, this fails with `BUCKET_DIFFERS`. Other differences, such as a plugin's version, are logged with `tracing`.
    ///
    /// Any role in an existing bucket is enough; only an administrator may create one.
    pub async fn ensure_bucket(
        &self,
        name: impl Into<String>,
        properties: proto::Properties,
    ) -> Result<(), Error> {
        let name: String = name.into();
        let created = self.create_bucket(name.clone(), properties.clone()).await;
        let Err(Error::Refused { reason, .. }) = &created else {
            return created;
        };
        let exists = reason == "BUCKET_EXISTS";
        if !exists && reason != "NOT_PERMITTED" {
            return created;
        }
        let end = Instant::now() + self.deadline.min(Duration::from_millis(DEADLINE_MAX_MS));
        match describe(&self.fresh.membership, &name, end).await {
            Ok(described) => {
                let found = described.bucket.and_then(|bucket| bucket.properties);
                let found = found.unwrap_or_default();
                check_differences(&self.fresh.membership, &name, &properties, &found, end).await
            }
            Err(error) if exists => Err(error),
            Err(Error::Refused { reason: cause, .. }) if cause == "NO_SUCH_BUCKET" => {
                Err(Error::Refused {
                    reason: reason.clone(),
                    message: format!(
                        "there is no bucket {name}, and only an administrator may create it"
                    ),
                })
            }
            Err(Error::Refused { .. }) => created,
            Err(error) => Err(error),
        }
    }

    /// Creates a bucket of a data type, such as `counter`. For `exact` and other properties, use `create_bucket`.
    pub async fn create_typed_bucket(
        &self,
        name: impl Into<String>,
        data_type: impl Into<String>,
    ) -> Result<(), Error> {
        let properties = proto::Properties {
            r#type: data_type.into(),
            ..proto::Properties::default()
        };
        self.create_bucket(name, properties).await
    }

    /// Uploads a resolver or validator, and waits while the nodes compile and check it. Safe to repeat.
    pub async fn push_plugin(&self, wasm: impl Into<Bytes>) -> Result<proto::Plugin, Error> {
        upload::push(&self.fresh.membership, wasm.into(), "").await
    }

    /// Like `push_plugin`, for a rule in JavaScript. The file name `tags.js` makes a version of the plugin `tags`.
    ///
    /// A script that breaks a law of merging is accepted; its `law_check` has a grade below 2, and says why.
    pub async fn push_script(
        &self,
        file_name: &str,
        source: impl Into<Bytes>,
    ) -> Result<proto::Plugin, Error> {
        upload::push(&self.fresh.membership, source.into(), file_name).await
    }

    /// The hash of the client's current ring.
    pub fn ring_hash(&self) -> u64 {
        self.fresh.membership.placement().hash()
    }
}

impl Session {
    /// As `Client::bucket`, with this session's contexts.
    pub fn bucket(&self, name: impl Into<String>) -> Bucket {
        Bucket {
            remembered: Some(Arc::clone(&self.remembered)),
            ..self.client.bucket(name)
        }
    }
}

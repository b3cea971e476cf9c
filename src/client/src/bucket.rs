//! The requests of one bucket, with their options (Dynamo 4.1).
//!
//! Checks names before anything is sent. A session's bucket passes contexts automatically.
//!
//! Invariant: a request that is never awaited sends nothing.

use crate::attempts::NodeAttempt;
use crate::calls::{self, WriteRoute};
use crate::description::Description;
use crate::descriptions::Descriptions;
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::listing::KeyListing;
use crate::refresh::Fresh;
use crate::resolver::{ResolverModule, download};
use crate::session_contexts::{Seen, SessionContexts, covers};
use crate::value::{DetailedRead, DetailedWrite, Fetched, OpaqueContext, Read, Written, Zoned};
use crate::write_options::write_option_setters;
use crate::write_token::{TokenCarrier, TokenTerms};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use rejoin_core::limits::{CLIENT_REQUESTS_PER_NODE_MAX, DEADLINE_MAX_MS};
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;
use std::future::IntoFuture;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The future result of a request.
pub type RequestFuture<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// A handle to a bucket, optionally tied to a session.
#[derive(Debug, Clone)]
pub struct Bucket {
    pub(super) name: String,
    pub(super) fresh: Arc<Fresh>,
    pub(super) descriptions: Arc<Descriptions>,
    pub(super) deadline: Duration,
    pub(super) uses_write_tokens: bool,
    /// The session's contexts, if there is a session. The lock is never held over an await.
    pub(super) remembered: Option<Arc<Mutex<SessionContexts>>>,
}

/// A get request; await it to send it.
#[derive(Debug)]
#[must_use = "a get is sent when it is awaited"]
pub struct Get {
    bucket: Bucket,
    key: Bytes,
    r: Option<u32>,
    pr: Option<u32>,
    quorum: proto::Quorum,
    is_raw: bool,
    allows_partial: bool,
    query: Option<Bytes>,
}

/// A put request; await it to send it.
#[derive(Debug)]
#[must_use = "a put is sent when it is awaited"]
pub struct Put {
    pub(super) bucket: Bucket,
    pub(super) asked: proto::PutRequest,
    /// What an update sends instead if the bucket merges edits.
    pub(super) save: Option<proto::ApplyRequest>,
    pub(super) context: Option<OpaqueContext>,
}

/// A delete request; await it to send it.
#[derive(Debug)]
#[must_use = "a delete is sent when it is awaited"]
pub struct Delete {
    bucket: Bucket,
    asked: proto::DeleteRequest,
    context: Option<OpaqueContext>,
}

impl Bucket {
    /// The value under a key, or its siblings, with the context for a put that follows.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        Get {
            bucket: self.clone(),
            key: Bytes::copy_from_slice(key.as_ref()),
            r: None,
            pr: None,
            quorum: proto::Quorum::Unspecified,
            is_raw: false,
            allows_partial: false,
            query: None,
        }
    }

    /// Deletes the versions that the context covers; without a context, all versions that a majority of the replicas holds.
    /// [`Written::siblings`] counts the survivors.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        Delete {
            bucket: self.clone(),
            asked: proto::DeleteRequest {
                bucket: self.name.clone(),
                key: Bytes::copy_from_slice(key.as_ref()),
                ..proto::DeleteRequest::default()
            },
            context: None,
        }
    }

    /// The keys with a prefix, in no order. A listing is not a snapshot, and reads every record with the prefix.
    pub fn keys(&self, prefix: impl AsRef<[u8]>) -> KeyListing {
        let asked = proto::ListKeysRequest {
            bucket: self.name.clone(),
            prefix: Bytes::copy_from_slice(prefix.as_ref()),
            ..proto::ListKeysRequest::default()
        };
        KeyListing::new(Arc::clone(&self.fresh), asked, self.deadline)
    }

    /// Downloads the bucket's resolver, if it has one.
    pub async fn resolver(&self) -> Result<Option<ResolverModule>, Error> {
        download(
            &self.fresh.membership,
            &self.key(&Bytes::from_static(b"resolver"))?,
        )
        .await
    }

    pub(super) fn key(&self, key: &Bytes) -> Result<Key, Error> {
        let refused = |error: rejoin_core::names::NameError| Error::Refused {
            reason: "BAD_NAME".to_owned(),
            message: error.to_string(),
        };
        let bucket = BucketName::new(&self.name).map_err(refused)?;
        Key::new(bucket, key.clone()).map_err(refused)
    }

    pub(super) fn end(&self) -> Instant {
        Instant::now() + self.deadline.min(Duration::from_millis(DEADLINE_MAX_MS))
    }

    pub(super) fn remembered(&self) -> Option<MutexGuard<'_, SessionContexts>> {
        let remembered = self.remembered.as_ref()?;
        Some(remembered.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn seen(&self, key: &Key) -> Seen {
        self.remembered()
            .map(|known| known.get(key, Instant::now()))
            .unwrap_or_default()
    }

    pub(super) fn remember(&self, key: &Key, context: &OpaqueContext) {
        if let Some(mut remembered) = self.remembered() {
            remembered.put(key, context.0.clone(), Instant::now());
        }
    }

    /// Also keeps the documents that came with the context, if a save may need them.
    pub(super) fn remember_with<'a>(
        &self,
        key: &Key,
        context: &OpaqueContext,
        documents: impl IntoIterator<Item = &'a Bytes>,
    ) {
        if let Some(mut remembered) = self.remembered() {
            remembered.put(key, context.0.clone(), Instant::now());
            if self.descriptions.may_merge_edits(&self.name) {
                // A slice would keep the whole buffer of its reply alive.
                let copies = documents
                    .into_iter()
                    .map(|bytes| Bytes::copy_from_slice(bytes));
                remembered.put_base(key, copies.collect());
            }
        }
    }

    pub(super) fn passed(&self, key: &Key, context: Option<OpaqueContext>) -> Bytes {
        context.map_or_else(|| self.seen(key).context, |context| context.0)
    }

    pub(super) async fn description(&self, end: Instant) -> Description {
        self.descriptions
            .get(&self.fresh.membership, &self.name, end)
            .await
    }

    /// Asks again before it says yes: the remembered description may be that of an earlier bucket of this name.
    pub(super) async fn is_typed(&self, end: Instant) -> bool {
        let membership = &self.fresh.membership;
        self.description(end).await.is_typed
            && self
                .descriptions
                .fetch(membership, &self.name, end)
                .await
                .is_typed
    }

    pub(super) fn typed_refusal(&self) -> Error {
        Error::Refused {
            reason: "BUCKET_IS_TYPED".to_owned(),
            message: format!(
                "the bucket {} has a type, and a view cannot be put back; change its keys with `apply`",
                self.name
            ),
        }
    }

    /// None if the write goes without a token.
    pub(super) fn token_terms(
        &self,
        request: &impl TokenCarrier,
        description: &Description,
    ) -> Option<TokenTerms> {
        TokenTerms::of(request, description).filter(|_| self.uses_write_tokens)
    }
}

impl Get {
    /// Replicas to wait for; overrides the bucket's R.
    pub fn r(mut self, r: u8) -> Self {
        self.r = Some(u32::from(r));
        self
    }

    /// How many of the answers must come from the key's primaries; overrides the bucket's PR.
    pub fn pr(mut self, pr: u8) -> Self {
        self.pr = Some(u32::from(pr));
        self
    }

    /// Overrides the client's deadline; 10 s at most.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.bucket.deadline = deadline;
        self
    }

    /// Which replicas count towards R; overrides the bucket's `quorum`.
    pub fn quorum(mut self, quorum: proto::Quorum) -> Self {
        self.quorum = quorum;
        self
    }

    /// Finds nothing, instead of failing with `NO_WHOLE_REPLICA`, if no owner can confirm that the key is absent. `with_details`
    /// tells the two apart.
    pub fn allow_partial(mut self) -> Self {
        self.allows_partial = true;
        self
    }

    /// In a bucket that has a type: the stored state instead of its view.
    pub fn raw(mut self) -> Self {
        self.is_raw = true;
        self
    }

    /// In a bucket that has a type: the type's answer to this query instead of its view.
    pub fn query(mut self, query: impl Into<Bytes>) -> Self {
        self.query = Some(query.into());
        self
    }

    /// Ends the options, and adds the zones that answered to the result.
    pub fn with_zones(self) -> RequestFuture<Zoned<Read>> {
        Box::pin(async move {
            let Fetched { read, zones, .. } = self.fetch().await?;
            Ok(Zoned { reply: read, zones })
        })
    }

    /// Ends the options, and adds to the result whether an owner has confirmed that the key is absent.
    pub fn with_details(self) -> RequestFuture<DetailedRead> {
        Box::pin(async move {
            let Fetched {
                read,
                zones,
                is_unconfirmed,
                ..
            } = self.fetch().await?;
            Ok(DetailedRead {
                read,
                zones,
                is_unconfirmed,
            })
        })
    }

    pub(super) async fn fetch(self) -> Result<Fetched, Error> {
        let Self {
            bucket,
            key,
            r,
            pr,
            quorum,
            is_raw,
            allows_partial,
            query,
        } = self;
        let end = bucket.end();
        let key = bucket.key(&key)?;
        let asked = proto::GetRequest {
            bucket: bucket.name.clone(),
            key: key.bytes().clone(),
            r,
            pr,
            quorum: quorum.into(),
            raw: is_raw,
            allow_partial: allows_partial,
            query,
            ..proto::GetRequest::default()
        };
        let seen = bucket.seen(&key);
        let wanted = calls::ReadRequirement {
            fits: |read: &Read| covers(&key, &read.context.0, &seen.context),
            // Else a key whose delete all nodes have forgotten would be shown to this session never again.
            may_be_behind: seen.may_be_forgotten,
        };
        let placed = bucket.description(end).await.placed_as(&key);
        let fetched = calls::get(&bucket.fresh.membership, &placed, asked, end, wanted).await?;
        for warning in &fetched.warnings {
            tracing::warn!(bucket = %bucket.name, key = ?key.bytes(), "{warning}");
        }
        if fetched.is_view {
            bucket.descriptions.on_view(&bucket.name);
        }
        let documents = fetched.read.found.values().iter().map(|value| &value.bytes);
        bucket.remember_with(&key, &fetched.read.context, documents);
        Ok(fetched)
    }
}

impl IntoFuture for Get {
    type Output = Result<Read, Error>;
    type IntoFuture = RequestFuture<Read>;

    fn into_future(self) -> RequestFuture<Read> {
        Box::pin(async move { Ok(self.fetch().await?.read) })
    }
}

impl Delete {
    write_option_setters!(asked);

    /// The context from the previous get or put.
    pub fn context(mut self, context: OpaqueContext) -> Self {
        self.context = Some(context);
        self
    }

    /// Skips the bucket's validator. Only for administrators, and audited.
    pub fn force(mut self) -> Self {
        self.asked.force = true;
        self
    }

    /// Refuses the delete with `CONDITION_FAILED` unless the condition holds: `IfContext` or `IfPresent`.
    pub fn condition(mut self, condition: proto::Condition) -> Self {
        self.asked.condition = condition.into();
        self
    }

    /// Overrides the client's deadline; 10 s at most.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.bucket.deadline = deadline;
        self
    }

    /// Ends the options, and adds the zones that acknowledged to the result.
    pub fn with_zones(self) -> RequestFuture<Zoned<Written>> {
        Box::pin(async move { Ok(self.send().await?.into_zoned()) })
    }

    /// Ends the options, and adds the node's warnings to the result. Without this they are logged with `tracing`.
    pub fn with_details(self) -> RequestFuture<DetailedWrite> {
        Box::pin(self.send())
    }

    async fn send(self) -> Result<DetailedWrite, Error> {
        let Self {
            bucket,
            mut asked,
            context,
        } = self;
        let key = bucket.key(&asked.key)?;
        asked.context = bucket.passed(&key, context);
        let end = bucket.end();
        let is_ordered =
            asked.require_first_primary || asked.condition() != proto::Condition::Unspecified;
        let description = bucket.description(end).await;
        let route = WriteRoute::of(&description, &key, &asked.context, is_ordered);
        let terms = bucket.token_terms(&asked, &description);
        let send = |attempt: NodeAttempt| attempt.write(&asked);
        let membership = &bucket.fresh.membership;
        let (mut reply, target) =
            calls::write(membership, TimedMethod::Delete, &route, terms, end, send).await?;
        calls::on_written(
            membership,
            &key,
            &target,
            &reply.coordinator,
            reply.ring_hash,
        );
        let zones = std::mem::take(&mut reply.zones);
        let warnings = std::mem::take(&mut reply.warnings);
        let written = Written::of_delete(reply, &target.url);
        bucket.remember(&key, &written.context);
        Ok(DetailedWrite {
            written,
            zones,
            warnings,
        })
    }
}

impl IntoFuture for Delete {
    type Output = Result<Written, Error>;
    type IntoFuture = RequestFuture<Written>;

    fn into_future(self) -> RequestFuture<Written> {
        Box::pin(async move { Ok(self.send().await?.into_zoned().reply) })
    }
}

/// Sends many gets, puts or deletes concurrently, and returns their results in the order of the requests.
///
/// Each request goes to its own replicas, and has its own deadline and retries. The batch is not atomic.
///
/// ```no_run
/// # async fn example(notes: rejoin_client::Bucket) {
/// let puts = (1..=31).map(|day| notes.put(format!("day-{day}"), "free"));
/// for failed in rejoin_client::batch(puts).await.iter().filter_map(|put| put.as_ref().err()) {
///     eprintln!("{failed}");
/// }
/// # }
/// ```
pub fn batch<T: Send + 'static>(
    requests: impl IntoIterator<Item: IntoFuture<IntoFuture = RequestFuture<T>>>,
) -> BoxFuture<'static, Vec<Result<T, Error>>> {
    let requests: Vec<_> = requests.into_iter().map(IntoFuture::into_future).collect();
    let results = futures_util::stream::iter(requests).buffered(CLIENT_REQUESTS_PER_NODE_MAX);
    Box::pin(results.collect())
}

/// Rounds up, because zero would mean that the value never expires.
pub(super) fn ttl_ms(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

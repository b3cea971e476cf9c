//! The requests of one bucket, with their options (Dynamo 4.1).
//!
//! Checks names before anything is sent. A session's bucket passes contexts automatically.
//!
//! Invariant: a request that is never awaited sends nothing.

use crate::calls::{self, Write};
use crate::error::Error;
use crate::listing::KeyListing;
use crate::membership::Fresh;
use crate::resolver::{ResolverModule, download};
use crate::session_contexts::{Seen, SessionContexts, covers};
use crate::value::{Fetched, OpaqueContext, Read, Value, Written};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use rejoin_core::bucket::Ack;
use rejoin_core::limits::{CLIENT_REQUESTS_PER_NODE_MAX, DEADLINE_MAX_MS, TTL_MS_MAX};
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;
use std::future::IntoFuture;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// Conditional puts of one update; one more follows without a condition, so that an update ends under any contention.
const UPDATE_CONDITIONAL_PUTS: u32 = 7;

/// The future result of a request.
pub type RequestFuture<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// A handle to a bucket, optionally tied to a session.
#[derive(Debug, Clone)]
pub struct Bucket {
    pub(super) name: String,
    pub(super) fresh: Arc<Fresh>,
    pub(super) deadline: Duration,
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
}

/// A put request; await it to send it.
#[derive(Debug)]
#[must_use = "a put is sent when it is awaited"]
pub struct Put {
    bucket: Bucket,
    asked: proto::PutRequest,
    context: Option<OpaqueContext>,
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
        }
    }

    /// Stores a value. It replaces the versions that the context covers; without a context it becomes a sibling. In a
    /// session, the default context is the key's latest.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Put {
        Put {
            bucket: self.clone(),
            asked: proto::PutRequest {
                bucket: self.name.clone(),
                key: Bytes::copy_from_slice(key.as_ref()),
                value: value.into(),
                ..proto::PutRequest::default()
            },
            context: None,
        }
    }

    /// Deletes the versions that the context covers; without a context, all versions that the coordinator holds.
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

    /// Gets the key, and puts what `change` makes of its values: none, one, or siblings that `change` has to merge.
    ///
    /// If another write comes between, the update starts again, so `change` may be called several times; its error ends the
    /// update. The new value keeps the content type and metadata of the first value read, and expires when the last of the
    /// values read would have.
    ///
    /// ```no_run
    /// # async fn example(notes: rejoin_client::Bucket) -> Result<(), rejoin_client::Error> {
    /// use std::collections::BTreeSet;
    ///
    /// // A set of bytes: the union of all siblings, and one more.
    /// let insert = |values: &[rejoin_client::Value]| {
    ///     let seen = values.iter().flat_map(|value| value.bytes.iter().copied());
    ///     let set: BTreeSet<u8> = seen.chain([b'x']).collect();
    ///     Ok::<_, rejoin_client::Error>(Vec::from_iter(set))
    /// };
    /// notes.update("letters", insert).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn update<V: Into<Bytes>, E: From<Error>>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(&[Value]) -> Result<V, E>,
    ) -> Result<Written, E> {
        for _ in 0..UPDATE_CONDITIONAL_PUTS {
            let put = self.changed(key.as_ref(), &mut change).await?;
            match put.condition(proto::Condition::IfContext).await {
                Err(Error::Refused { reason, .. }) if reason == "CONDITION_FAILED" => {}
                outcome => return Ok(outcome?),
            }
        }
        let put = self.changed(key.as_ref(), &mut change).await?;
        Ok(put.await?)
    }

    /// The put that replaces the key's current values by what `change` makes of them.
    async fn changed<V: Into<Bytes>, E: From<Error>>(
        &self,
        key: &[u8],
        change: &mut impl FnMut(&[Value]) -> Result<V, E>,
    ) -> Result<Put, E> {
        let Fetched {
            read: Read { found, context, .. },
            expires_at_ms,
        } = self.get(key).fetch().await?;
        let mut put = self.put(key, change(found.values())?).context(context);
        if let Some(first) = found.values().first() {
            put.asked.content_type.clone_from(&first.content_type);
            put.asked.metadata.extend(first.metadata.clone());
            put.asked.expires_at_ms = expires_at_ms;
            // Zero keeps the bucket's time to live from applying. Any other number is for nodes before 0.2.0.
            put.asked.ttl_ms = Some(expires_at_ms.map_or(0, time_left_ms));
        }
        Ok(put)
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

    fn key(&self, key: &Bytes) -> Result<Key, Error> {
        let refused = |error: rejoin_core::names::NameError| Error::Refused {
            reason: "BAD_NAME".to_owned(),
            message: error.to_string(),
        };
        let bucket = BucketName::new(&self.name).map_err(refused)?;
        Key::new(bucket, key.clone()).map_err(refused)
    }

    fn end(&self) -> Instant {
        Instant::now() + self.deadline.min(Duration::from_millis(DEADLINE_MAX_MS))
    }

    fn remembered(&self) -> Option<MutexGuard<'_, SessionContexts>> {
        let remembered = self.remembered.as_ref()?;
        Some(remembered.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn seen(&self, key: &Key) -> Seen {
        self.remembered()
            .map(|known| known.get(key, Instant::now()))
            .unwrap_or_default()
    }

    fn remember(&self, key: &Key, context: &OpaqueContext) {
        if let Some(mut remembered) = self.remembered() {
            remembered.put(key, context.0.clone(), Instant::now());
        }
    }

    fn passed(&self, key: &Key, context: Option<OpaqueContext>) -> Bytes {
        context.map_or_else(|| self.seen(key).context, |context| context.0)
    }

    async fn write(&self, key: &Key, write: Write, end: Instant) -> Result<Written, Error> {
        let written = calls::put(&self.fresh.membership, key, &write, end).await?;
        self.remember(key, &written.context);
        Ok(written)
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

    async fn fetch(self) -> Result<Fetched, Error> {
        let Self { bucket, key, r, pr } = self;
        let key = bucket.key(&key)?;
        let asked = proto::GetRequest {
            bucket: bucket.name.clone(),
            key: key.bytes().clone(),
            r,
            pr,
            ..proto::GetRequest::default()
        };
        let seen = bucket.seen(&key);
        let wanted = calls::ReadRequirement {
            fits: |read: &Read| covers(&key, &read.context.0, &seen.context),
            // Else a key whose delete all nodes have forgotten would be shown to this session never again.
            may_be_behind: seen.may_be_forgotten,
        };
        let fetched =
            calls::get(&bucket.fresh.membership, &key, asked, bucket.end(), wanted).await?;
        bucket.remember(&key, &fetched.read.context);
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

impl Put {
    /// The context from the previous get or put.
    pub fn context(mut self, context: OpaqueContext) -> Self {
        self.context = Some(context);
        self
    }

    /// Acknowledgements to wait for; overrides the bucket's W.
    pub fn w(mut self, w: u8) -> Self {
        self.asked.w = Some(u32::from(w));
        self
    }

    /// How many of the acknowledgements must come from the key's primaries; overrides the bucket's PW.
    pub fn pw(mut self, pw: u8) -> Self {
        self.asked.pw = Some(u32::from(pw));
        self
    }

    /// When a replica acknowledges the write; overrides the bucket's setting.
    pub fn ack(mut self, ack: Ack) -> Self {
        self.asked.ack = ack_choice(ack);
        self
    }

    /// The value's time to live; overrides the bucket's. Zero means that the value never expires.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        let ttl_ms = ttl.as_nanos().div_ceil(1_000_000);
        self.asked.ttl_ms = Some(u64::try_from(ttl_ms).unwrap_or(u64::MAX));
        self
    }

    /// Refuses the put with `CONDITION_FAILED` unless the condition holds. This is no compare-and-swap: two concurrent puts
    /// may both succeed, as siblings.
    pub fn condition(mut self, condition: proto::Condition) -> Self {
        self.asked.condition = condition.into();
        self
    }

    /// The value's media type.
    pub fn content_type(mut self, content_type: impl Into<String>) -> Self {
        self.asked.content_type = content_type.into();
        self
    }

    /// An entry of the version's metadata.
    pub fn metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.asked.metadata.insert(name.into(), value.into());
        self
    }

    /// Overrides the client's deadline; 10 s at most.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.bucket.deadline = deadline;
        self
    }
}

impl IntoFuture for Put {
    type Output = Result<Written, Error>;
    type IntoFuture = RequestFuture<Written>;

    fn into_future(self) -> RequestFuture<Written> {
        Box::pin(async move {
            let Self {
                bucket,
                mut asked,
                context,
            } = self;
            let key = bucket.key(&asked.key)?;
            asked.context = bucket.passed(&key, context);
            bucket.write(&key, Write::Put(asked), bucket.end()).await
        })
    }
}

impl Delete {
    /// The context from the previous get or put.
    pub fn context(mut self, context: OpaqueContext) -> Self {
        self.context = Some(context);
        self
    }

    /// Acknowledgements to wait for, in place of the bucket's W.
    pub fn w(mut self, w: u8) -> Self {
        self.asked.w = Some(u32::from(w));
        self
    }

    /// How many of the acknowledgements must come from the key's primaries; overrides the bucket's PW.
    pub fn pw(mut self, pw: u8) -> Self {
        self.asked.pw = Some(u32::from(pw));
        self
    }

    /// When a replica acknowledges the delete; overrides the bucket's setting.
    pub fn ack(mut self, ack: Ack) -> Self {
        self.asked.ack = ack_choice(ack);
        self
    }

    /// Overrides the client's deadline; 10 s at most.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.bucket.deadline = deadline;
        self
    }
}

impl IntoFuture for Delete {
    type Output = Result<Written, Error>;
    type IntoFuture = RequestFuture<Written>;

    fn into_future(self) -> RequestFuture<Written> {
        Box::pin(async move {
            let Self {
                bucket,
                mut asked,
                context,
            } = self;
            let key = bucket.key(&asked.key)?;
            asked.context = bucket.passed(&key, context);
            bucket.write(&key, Write::Delete(asked), bucket.end()).await
        })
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

/// The time to live that ends at `expires_at_ms` by this machine's clock.
fn time_left_ms(expires_at_ms: u64) -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let left = Duration::from_millis(expires_at_ms).saturating_sub(now);
    (left.as_millis() as u64).clamp(1, TTL_MS_MAX)
}

fn ack_choice(ack: Ack) -> i32 {
    match ack {
        Ack::Buffered => proto::Ack::Buffered.into(),
        Ack::Durable => proto::Ack::Durable.into(),
    }
}

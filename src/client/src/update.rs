//! Read-modify-write: a get, the caller's function, and a put on the condition that nothing came between.
//!
//! Invariant: an update puts without its condition only if its caller has asked for that.

use crate::bucket::{Bucket, Put};
use crate::error::Error;
use crate::save::SaveBase;
use crate::value::{Value, Written, Zoned};
use crate::write_options::write_option_setters;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::{WriteFields, WriteMessage as _};
use std::time::{Duration, Instant};

/// Conditional puts before the condition may be dropped, so that a slow machine is not taken for endless contention.
const CONDITIONAL_PUTS_MIN: u32 = 32;
/// The longest first pause after a conflict; it doubles with each further one.
const PAUSE: Duration = Duration::from_millis(4);
/// Short, because a writer that rarely tries is starved by those that have just succeeded and do not pause.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The options of [`Bucket::update_with`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[must_use]
pub struct UpdateOptions {
    deadline: Option<Duration>,
    is_lenient: bool,
    write: WriteFields,
}

/// The answer to an update.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdateResult {
    pub written: Written,
    /// The zones of the replicas that acknowledged; empty in a cluster without zones.
    pub zones: Vec<String>,
    /// Other writes kept coming between, and the last put had no condition. It may be a sibling of one of them.
    pub is_unconditional: bool,
}

impl UpdateOptions {
    write_option_setters!(write);

    /// How long conflicts are retried; by default the client's deadline.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Fails with `CONDITION_FAILED` if other writes keep coming between until the deadline. This is the default.
    pub fn strict(mut self) -> Self {
        self.is_lenient = false;
        self
    }

    /// After the deadline and at least 32 conflicts, puts without a condition instead of failing. That may leave a sibling.
    pub fn lenient(mut self) -> Self {
        self.is_lenient = true;
        self
    }
}

impl Bucket {
    /// Gets the key, and puts what `change` makes of its values: none, one, or siblings that `change` has to merge.
    ///
    /// If another write comes between, the update starts again, so `change` may be called several times; its error ends the
    /// update. If that goes on until the deadline, it fails with `CONDITION_FAILED`, and has stored nothing.
    ///
    /// The new value keeps the content type and metadata of the first value read, and expires when the last of the values read
    /// would have. A bucket that has a type is refused with `BUCKET_IS_TYPED`: use [`apply`](Self::apply).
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
        change: impl FnMut(&[Value]) -> Result<V, E>,
    ) -> Result<Written, E> {
        let updated = self
            .update_with(key, UpdateOptions::default(), change)
            .await?;
        Ok(updated.written)
    }

    /// Like [`update`](Self::update), with options, and a result that says whether the condition held.
    pub async fn update_with<V: Into<Bytes>, E: From<Error>>(
        &self,
        key: impl AsRef<[u8]>,
        options: UpdateOptions,
        mut change: impl FnMut(&[Value]) -> Result<V, E>,
    ) -> Result<UpdateResult, E> {
        let start = Instant::now();
        let deadline = options.deadline.unwrap_or(self.deadline);
        let mut conflicts: u32 = 0;
        loop {
            let is_unconditional = options.is_lenient
                && conflicts >= CONDITIONAL_PUTS_MIN
                && start.elapsed() >= deadline;
            let condition = if is_unconditional {
                proto::Condition::Unspecified
            } else {
                proto::Condition::IfContext
            };
            let put = self
                .changed(key.as_ref(), options.write, condition, &mut change)
                .await?;
            let error = match put.with_zones().await {
                Ok(Zoned { reply, zones }) => {
                    return Ok(UpdateResult {
                        written: reply,
                        zones,
                        is_unconditional,
                    });
                }
                Err(error) => error,
            };
            let left = deadline.saturating_sub(start.elapsed());
            let is_conflict = match &error {
                // The rule of a bucket that merges edits would refuse the same change again.
                Error::Refused { reason, .. } if reason == "WRITE_CONFLICT" => {
                    self.description(self.end()).await.merges_edits != Some(true)
                }
                Error::Refused { reason, .. } => reason == "CONDITION_FAILED",
                _ => false,
            };
            if !is_conflict || is_unconditional || (!options.is_lenient && left.is_zero()) {
                return Err(error.into());
            }
            let longest = (PAUSE * (1 << conflicts.min(16))).min(PAUSE_MAX);
            let pause = longest.mul_f64(rand::random());
            tokio::time::sleep(pause.min(left)).await;
            conflicts = conflicts.saturating_add(1);
        }
    }

    /// The put that replaces the key's current values by what `change` makes of them.
    async fn changed<V: Into<Bytes>, E: From<Error>>(
        &self,
        key: &[u8],
        write: WriteFields,
        condition: proto::Condition,
        change: &mut impl FnMut(&[Value]) -> Result<V, E>,
    ) -> Result<Put, E> {
        let quorum = write.quorum.try_into().unwrap_or_default();
        let fetched = self.get(key).quorum(quorum).fetch().await?;
        if fetched.is_view || self.is_typed(self.end()).await {
            return Err(self.typed_refusal().into());
        }
        let values = fetched.read.found.values();
        let mut put = self
            .put(key, change(values)?)
            .condition(condition)
            .context(fetched.read.context.clone());
        put.asked = put.asked.with_options(write);
        put.asked.context = fetched.read.context.0.clone();
        put.save = SaveBase::from(&fetched.read).save_for(&put.asked);
        if let Some(first) = values.first() {
            put.asked.content_type.clone_from(&first.content_type);
            put.asked.metadata.extend(first.metadata.clone());
            put.asked.expires_at_ms = fetched.expires_at_ms;
            // Zero keeps the bucket's time to live from applying.
            put.asked.ttl_ms = fetched.expires_at_ms.is_none().then_some(0);
        }
        Ok(put)
    }
}

//! Builds a put with its options. `put_or_save` sends it.

use crate::bucket::{Bucket, Put, RequestFuture, ttl_ms};
use crate::error::Error;
use crate::put_or_save;
use crate::value::{DetailedWrite, OpaqueContext, Written, Zoned};
use crate::write_options::write_option_setters;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use std::future::IntoFuture;
use std::time::Duration;

impl Bucket {
    /// Stores a value. It replaces the versions that the context covers; without a context it becomes a sibling. In a
    /// session, the default context is the key's latest, and a bucket that has a type is refused with `BUCKET_IS_TYPED`.
    ///
    /// In a bucket that merges edits, a session saves what has changed since its last get or put of the key.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Put {
        Put {
            bucket: self.clone(),
            asked: proto::PutRequest {
                bucket: self.name.clone(),
                key: Bytes::copy_from_slice(key.as_ref()),
                value: value.into(),
                ..proto::PutRequest::default()
            },
            save: None,
            context: None,
        }
    }
}

impl Put {
    write_option_setters!(asked);

    /// The context from the previous get or put.
    pub fn context(mut self, context: OpaqueContext) -> Self {
        self.context = Some(context);
        self
    }

    /// The value's time to live; overrides the bucket's. Zero means that the value never expires.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.asked.ttl_ms = Some(ttl_ms(ttl));
        self
    }

    /// Refuses the put with `CONDITION_FAILED` unless the condition holds. Of concurrent conditional writes one wins while the
    /// key's primaries are up; during a failure several may, as siblings.
    pub fn condition(mut self, condition: proto::Condition) -> Self {
        self.asked.condition = condition.into();
        self
    }

    /// Names the put, in up to 128 bytes. A node that remembers the id does not store it again.
    pub fn request_id(mut self, id: impl Into<Bytes>) -> Self {
        self.asked.request_id = id.into();
        self
    }

    /// Leaves [`Written::merged`] out of the answer, which keeps it small when a small update is merged into a large value.
    pub fn omit_value(mut self) -> Self {
        self.asked.omit_value = true;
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
            save,
            context,
        } = self;
        let key = bucket.key(&asked.key)?;
        asked.context = bucket.passed(&key, context);
        let save = save.or_else(|| bucket.remembered()?.base(&key)?.save_for(&asked));
        let end = bucket.end();
        if bucket.remembered.is_some() && bucket.is_typed(end).await {
            return Err(bucket.typed_refusal());
        }
        let (mut reply, url) = put_or_save::send(&bucket, &key, &asked, save.as_ref(), end).await?;
        let zones = std::mem::take(&mut reply.zones);
        let warnings = std::mem::take(&mut reply.warnings);
        let written = Written::of_put(reply, &url);
        bucket.remember_with(&key, &written.context, [&asked.value]);
        Ok(DetailedWrite {
            written,
            zones,
            warnings,
        })
    }
}

impl IntoFuture for Put {
    type Output = Result<Written, Error>;
    type IntoFuture = RequestFuture<Written>;

    fn into_future(self) -> RequestFuture<Written> {
        Box::pin(async move { Ok(self.send().await?.into_zoned().reply) })
    }
}

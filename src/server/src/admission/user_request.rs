//! What an end user may send, and to which buckets (`docs/reference/devices.md`).
//!
//! Invariant: a request is compared with one that has only the allowed fields, so a new option is refused until it is listed here.

use crate::reason::Reason;
use crate::status;
use prost::Message;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::bucket::{Properties, ValidatorLevel, ids_kept_by_default_ms};
use rejoin_core::collection::Separator;
use rejoin_security::caller::AccessRefusal;
use rejoin_security::roles::Role;
use rejoin_wire::key_value::AUTOMATIC_ID_PREFIX;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

/// A request of one of the methods that users may call.
pub struct UserRequest<'a> {
    pub role: Role,
    pub bucket: &'a str,
    pub bytes: usize,
    pub options: Result<(), AccessRefusal>,
    place: UserPlace<'a>,
}

enum UserPlace<'a> {
    Key(&'a [u8]),
    Collection(&'a [u8]),
}

impl<'a> UserRequest<'a> {
    pub fn get(asked: &'a proto::GetRequest) -> Self {
        let allowed = proto::GetRequest {
            bucket: asked.bucket.clone(),
            key: asked.key.clone(),
            ..Default::default()
        };
        Self {
            role: Role::Read,
            bucket: &asked.bucket,
            bytes: asked.encoded_len(),
            options: only(*asked == allowed, "its key, for a get"),
            place: UserPlace::Key(&asked.key),
        }
    }

    pub fn apply(asked: &'a proto::ApplyRequest) -> Self {
        let allowed = proto::ApplyRequest {
            bucket: asked.bucket.clone(),
            key: asked.key.clone(),
            operation: asked.operation.clone(),
            request_id: asked.request_id.clone(),
            context: asked.context.clone(),
            omit_value: asked.omit_value,
            ..Default::default()
        };
        let id = &asked.request_id;
        let has_id = !id.is_empty() && !id.starts_with(AUTOMATIC_ID_PREFIX.as_bytes());
        Self {
            role: Role::Write,
            bucket: &asked.bucket,
            bytes: asked.encoded_len(),
            options: only(
                has_id && *asked == allowed,
                "a request id, a context and `omit_value`, for a save; it needs the request id, which must not begin with `auto:`",
            ),
            place: UserPlace::Key(&asked.key),
        }
    }

    pub fn delete(asked: &'a proto::DeleteRequest) -> Self {
        let allowed = proto::DeleteRequest {
            bucket: asked.bucket.clone(),
            key: asked.key.clone(),
            context: asked.context.clone(),
            ..Default::default()
        };
        Self {
            role: Role::Write,
            bucket: &asked.bucket,
            bytes: asked.encoded_len(),
            options: only(
                !asked.context.is_empty() && *asked == allowed,
                "a context, for a delete; it needs that context (`Rejoin-Context` over HTTP)",
            ),
            place: UserPlace::Key(&asked.key),
        }
    }

    /// A cursor names a collection too, and `kv::changes` refuses one that is not this request's.
    pub fn changes(asked: &'a proto::ChangesRequest) -> Self {
        let allowed = proto::ChangesRequest {
            bucket: asked.bucket.clone(),
            collection: asked.collection.clone(),
            cursor: asked.cursor.clone(),
            wait_ms: asked.wait_ms,
            page_size: asked.page_size,
            ..Default::default()
        };
        Self {
            role: Role::Read,
            bucket: &asked.bucket,
            bytes: asked.encoded_len(),
            options: only(
                asked.collection.is_some() && *asked == allowed,
                "`collection`, a cursor, `wait` and `page_size`, for changes; it needs `collection`",
            ),
            place: UserPlace::Collection(asked.collection.as_deref().unwrap_or_default()),
        }
    }

    /// None if it is about no collection of a bucket with this separator.
    pub fn collection(&self, separator: Separator) -> Option<&'a [u8]> {
        let name = match self.place {
            UserPlace::Key(key) => separator.placed_part(separator.collection_prefix(key)?),
            UserPlace::Collection(name) => name,
        };
        // Under `::`, the keys of a collection `a:` would be those of `a`.
        let prefix = [name, separator.as_bytes()].concat();
        (!name.is_empty() && separator.placed_part(&prefix) == name).then_some(name)
    }
}

fn only(is_met: bool, allowed: &'static str) -> Result<(), AccessRefusal> {
    (is_met.then_some(())).ok_or(AccessRefusal::OptionNotForUsers(allowed))
}

/// Users write only where each save is judged against the stored document, and counts once for as long as a device repeats it.
pub fn check_guarded(name: &str, bucket: &Properties) -> Result<(), Status> {
    let remedy = if !bucket.merges_edits() {
        "it has to merge edits"
    } else if !bucket.guards_stored() || bucket.validator_level != ValidatorLevel::Stored {
        "it has to enforce a validator of the level `stored`"
    } else if bucket.request_ids_kept_ms() < ids_kept_by_default_ms(true) {
        "it has to keep request ids for at least 30 days"
    } else if bucket.zoning.quorum == QuorumScope::Local {
        "its quorum has to be global"
    } else if bucket.previous_release.has_no_votes() {
        "all nodes have to be upgraded first"
    } else {
        return Ok(());
    };
    let error = format!("end users cannot write to the bucket {name}: {remedy}");
    Err(status::not_now(Reason::BucketNotGuarded, error))
}

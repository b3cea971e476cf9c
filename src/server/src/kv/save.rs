//! Takes apart the operation of a bucket that merges edits: `{"from": OLD, "to": NEW}`.
//!
//! Each part has a size limit of its own, so a document can be as large as any other value.

use crate::reason::Reason;
use crate::status;
use bytes::Bytes;
use rejoin_core::bucket::Properties;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{PutRequest, Rejection};
use rejoin_core::limits::edits::SAVE_DEFAULTS_BYTES_MAX;
use rejoin_edits::Layout;
use rejoin_system::by_name::ByName;
use rejoin_wire::key_value::decode_save;
use rejoin_wire::proto::v1 as proto;
use serde_json::value::RawValue;
use tonic::Status;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Save<'a> {
    #[serde(borrow)]
    from: Option<&'a RawValue>,
    to: &'a RawValue,
    defaults: Option<&'a RawValue>,
}

pub fn decode(request: proto::ApplyRequest) -> Result<PutRequest, Status> {
    let operation = request.operation.clone();
    let json = operation
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(&operation);
    let ByName::<Save>(save) = serde_json::from_slice(json).map_err(|error| {
        let error = format!(r#"the bucket merges edits, so an operation must be {{"from": OLD, "to": NEW}}: {:.200}"#, error.to_string());
        status::invalid(Reason::OperationRefused, error)
    })?;
    let part = |part: &RawValue| operation.slice_ref(part.get().as_bytes());
    let defaults = save.defaults.map_or_else(Bytes::new, part);
    if defaults.len() > SAVE_DEFAULTS_BYTES_MAX {
        let error = format!("`defaults` may have at most {SAVE_DEFAULTS_BYTES_MAX} bytes");
        return Err(status::invalid(Reason::OperationRefused, error));
    }
    decode_save(
        request,
        save.from.map_or_else(Bytes::new, part),
        part(save.to),
        defaults,
    )
    .map_err(status::of_request)
}

/// An end user's save without `from` only creates. One with `from` may go on from a save that was refused, and so from a document that
/// its context did not come with. That is harmless unless the rule computes with `from`.
pub fn adapt_to_device(save: &mut PutRequest, bucket: &Properties) {
    if save.terms.base.is_empty() {
        save.terms.condition = Some(WriteCondition::IfAbsent);
        save.context = Default::default();
    } else if !bucket.hooks.finishes && !bucket.layout().is_some_and(Layout::has_sum) {
        save.context.documents = Default::default();
    }
}

/// The user has not set the condition.
pub fn device_error(error: Status) -> Status {
    if status::of_item(&error).reason != Reason::ConditionFailed.as_str() {
        return error;
    }
    let why = "nothing was stored: the key has a document; get it, and save with `from`";
    status::of_put(Rejection::BaseRequired.error(why.to_owned()))
}

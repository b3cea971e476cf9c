//! Completes the reply to a put or a delete, once it is known what the key holds beside it.
//!
//! Invariant: its context covers no live value that the client has not seen.

use crate::bucket::{Policy, Properties};
use crate::causality::context::Context;
use crate::causality::version::Version;
use crate::coordinator::request::{PutReply, PutRequest, Resolved};
use crate::coordinator::warning::Warning;
use crate::replica::store::Coordinated;
use bytes::Bytes;

/// So far, the reply has the context that the write has replaced, and the validator's warning.
pub fn complete_reply(
    reply: &mut PutReply,
    request: &PutRequest,
    bucket: &Properties,
    stored: &Coordinated,
) {
    let Coordinated { dot, object, .. } = stored;
    let wall_ms = request.version.written_at_ms;
    reply.siblings = bucket.with_expiry(object).live(wall_ms).count();
    let omits_own_write = reply.context.omits_own_write;
    // A repeated write may have been replaced since.
    if let Some(own) = object.version(*dot) {
        // Another node may lack the log of the merge, and a built-in rule leaves no mark. Then only the value tells.
        let is_merged = !stored.replaced.is_empty()
            || own.merged_by.is_some()
            || (reply.is_replayed && own.content != request.version.content);
        if reply.is_replayed && is_merged {
            let by = own.merged_by;
            reply.resolved = Resolved::Merged { by, fuel: 0 };
        }
        reply.merged = matches!(reply.resolved, Resolved::Merged { .. }).then(|| own.clone());
        let is_alone = reply.siblings <= usize::from(own.is_live(wall_ms));
        cover_own(
            &mut reply.context,
            request,
            bucket,
            stored,
            [is_merged, is_alone],
        );
    }
    let context = &mut reply.context;
    context.fastest = Some(reply.coordinator.clone());
    context.saw_no_value = false;
    // Only a get clears it: covering this write does not cover the one that was omitted before.
    context.omits_own_write =
        omits_own_write || (bucket.ancestors > 0 && context.count_of(dot.actor) < dot.counter);
    let value = reply.merged.as_ref().unwrap_or(&request.version);
    let bytes = value.bytes().map_or(0, Bytes::len);
    reply
        .warnings
        .splice(..0, Warning::of(bucket, bytes, reply.siblings));
}

/// Adds the client's own write to what it had seen, where a clock can say so.
///
/// That excludes the remaining siblings and the inputs of a merge. A client that builds its next value on its last one, without
/// looking at the reply, would drop them with the next put.
fn cover_own(
    seen: &mut Context,
    request: &PutRequest,
    bucket: &Properties,
    stored: &Coordinated,
    [is_merged, is_alone]: [bool; 2],
) {
    let Coordinated { dot, object, .. } = stored;
    let is_only_upgraded = matches!(&stored.replaced[..], [entry] if entry.inputs.len() == 1);
    let is_own = |version: &Version| version.content == request.version.content;
    // Last-write-wins has then stored nothing of the others.
    let has_won =
        bucket.policy == Policy::LastWriteWins && object.version(*dot).is_some_and(is_own);
    let has_replaced_all = request.terms.condition.is_some() && !bucket.is_typed();
    // A clock can cover this write only together with its actor's earlier ones. A delete or an expired value has nothing to lose.
    let is_next = seen.count_of(dot.actor).checked_add(1) == Some(dot.counter);
    if is_alone && (!is_merged || is_only_upgraded || has_won) {
        *seen = object.context();
    } else if !is_merged && (has_replaced_all || is_next) {
        seen.cover(*dot);
    }
}

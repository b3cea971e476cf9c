//! Admits the unmerge of one key, which then runs as a write (`coordinator::put::decide::unmerge`).
//!
//! Runs at the rate of background work (Dynamo 6.5).
//!
//! Invariant: only a primary of the key coordinates it.

use super::put::Puts;
use crate::bucket::zones::QuorumScope;
use crate::causality::context::Context;
use crate::causality::version::Version;
use crate::coordinator::put::step::{ClientWrite, PutOrigin};
use crate::coordinator::request::{PutError, PutRequest, Rejection};
use crate::coordinator::unmerge::{NO_UNMERGE_OF_EDITS, UnmergeError, UnmergeRequest, Unmerged};
use crate::limits::IN_FLIGHT_MAX;
use crate::machine::context::ShardContext;
use crate::machine::effect::Effect;
use crate::names::{ClientId, Key};
use crate::repair::admission::WorkKind;
use bytes::Bytes;

/// Answers the request, or starts the write that will.
pub fn start(
    cx: &mut ShardContext,
    puts: &mut Puts,
    client: ClientId,
    request: UnmergeRequest,
    timeout_ms: u64,
) {
    let UnmergeRequest { key, blame, effort } = request;
    let key = cx.view.current_key(key);
    if let Some(outcome) = deferral(cx, &key).transpose() {
        return cx.outbox.push(Effect::ReplyUnmerge { client, outcome });
    }
    // The value only stands for what will be stored.
    let mut request = PutRequest::new(key, Context::default(), Version::value(Bytes::new(), 0));
    request.options.zones.quorum = Some(QuorumScope::Global);
    let write = ClientWrite {
        origin: PutOrigin::Unmerge {
            client,
            blame: Box::new(blame),
            effort,
        },
        request,
        deadline: cx.deadline(timeout_ms),
    };
    puts.start_unmerge(cx, write);
}

/// The answer if the key has to be asked for at another node, or later.
fn deferral(cx: &mut ShardContext, key: &Key) -> Result<Option<Unmerged>, UnmergeError> {
    let Some(n) = cx.view.n_of(key) else {
        return Err(PutError::NoSuchBucket(key.bucket().clone()));
    };
    if cx
        .view
        .properties(key)
        .is_some_and(|bucket| bucket.merges_edits())
    {
        return Err(Rejection::OperationRefused.error(NO_UNMERGE_OF_EDITS));
    }
    if !cx.view.is_primary(cx.view.partition_of(key), n) {
        return Ok(Some(Unmerged::Elsewhere));
    }
    if cx.in_flight.is_full() {
        return Err(PutError::Overloaded {
            limit: IN_FLIGHT_MAX,
        });
    }
    if cx.permit(WorkKind::Merges) {
        return Ok(None);
    }
    let now = cx.now.monotonic;
    let ms = cx.rate.next_permit_at(now).since(now).max(1);
    Ok(Some(Unmerged::Later { ms }))
}

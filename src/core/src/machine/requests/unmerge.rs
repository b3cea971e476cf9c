//! Undoes the bad merges of one key: turns the plan of `coordinator::unmerge` into a put.
//!
//! Runs at the rate of background work (Dynamo 6.5).
//!
//! Invariant: a key that this node does not keep, or that has no bad merge here, is not changed.

use super::put::Puts;
use super::put_plan::PutPlan;
use crate::causality::context::Context;
use crate::causality::version::Version;
use crate::coordinator::put::step::{ClientWrite, PutOrigin};
use crate::coordinator::request::{PutError, PutRequest, Ttl};
use crate::coordinator::unmerge::{Effort, UnmergeError, UnmergePlan, UnmergeRequest, Unmerged};
use crate::limits::IN_FLIGHT_MAX;
use crate::machine::context::ShardContext;
use crate::machine::context::disk_queue::DeferredWork;
use crate::machine::effect::Effect;
use crate::names::{ClientId, Key, Millis};
use crate::repair::admission::WorkKind;
use crate::replica::disk::waiter::ReadClass;
use crate::replica::layout::ReplicaRole;
use crate::replica::storage::StorageError;
use bytes::Bytes;

/// Answers the request, or starts the put that will.
pub fn start(
    cx: &mut ShardContext,
    puts: &mut Puts,
    client: ClientId,
    mut request: Box<UnmergeRequest>,
    timeout_ms: u64,
) {
    request.key = cx.view.current_key(request.key);
    let deadline = cx.deadline(timeout_ms);
    match cx.line_for(Some(&request.key), ReadClass::Key, |cx| {
        cx.probe_put(&request.key, &ReplicaRole::Home)
    }) {
        Some(line) => cx.disk_queue.push(
            line,
            DeferredWork::Unmerge {
                client,
                request,
                deadline,
            },
            cx.now.monotonic,
            deadline,
        ),
        None => resume(cx, puts, client, *request, deadline),
    }
}

/// The same once the key is in memory.
pub fn resume(
    cx: &mut ShardContext,
    puts: &mut Puts,
    client: ClientId,
    request: UnmergeRequest,
    deadline: Millis,
) {
    let timeout_ms = deadline.since(cx.now.monotonic);
    if let Some(outcome) = try_start(cx, puts, client, request, timeout_ms).transpose() {
        cx.outbox.push(Effect::ReplyUnmerge { client, outcome });
    }
}

fn try_start(
    cx: &mut ShardContext,
    puts: &mut Puts,
    client: ClientId,
    request: UnmergeRequest,
    timeout_ms: u64,
) -> Result<Option<Unmerged>, UnmergeError> {
    let key = request.key;
    if let Some(outcome) = deferral(cx, &key)? {
        return Ok(Some(outcome));
    }
    let partition = cx.view.partition_of(&key);
    let not_stored = |error: StorageError| PutError::NotStored(error.to_string());
    let record = cx.store.record(partition, &key).map_err(not_stored)?;
    let retained = cx.store.retained(partition, &key).map_err(not_stored)?;
    let Some(bucket) = cx.view.properties(&key) else {
        return Err(PutError::NoSuchBucket(key.bucket().clone()));
    };
    let (merge, is_whole) = match UnmergePlan::of(
        &record.object,
        &retained,
        &request.blame,
        cx.now.wall_ms,
        bucket,
    ) {
        UnmergePlan::Unchanged => return Ok(Some(Unmerged::Unchanged)),
        UnmergePlan::Absent => return Ok(Some(Unmerged::Absent)),
        UnmergePlan::NotRetained => return Ok(Some(Unmerged::NotRetained)),
        UnmergePlan::Rewrite { merge, is_whole } => (merge, is_whole),
    };
    let can_be_refused = bucket.validator.is_some() && bucket.paused().is_none();
    let is_trial = request.effort == Effort::Look;
    match request.effort {
        Effort::Look if !can_be_refused => return Ok(Some(Unmerged::WouldRewrite { is_whole })),
        Effort::Whole if !is_whole => return Ok(Some(Unmerged::NotRetained)),
        Effort::Look | Effort::Whole | Effort::Best => {}
    }
    // The result of the merge takes the place of this value.
    let put = PutRequest {
        ttl: Ttl::Never,
        ..PutRequest::new(key, Context::default(), Version::value(Bytes::new(), 0))
    };
    let plan = PutPlan::admit(cx, &put)?;
    plan.check_reachable(plan.needed())?;
    let route = plan.route(ReplicaRole::Home);
    let write = ClientWrite {
        origin: PutOrigin::Unmerge {
            client,
            is_whole,
            is_trial,
        },
        request: put,
        deadline: cx.deadline(timeout_ms),
    };
    let id = puts.open(cx, write, route);
    puts.step(cx, id, |put| put.begin_unmerge(*merge));
    Ok(None)
}

/// The answer if the key has to be asked for at another node, or later.
fn deferral(cx: &mut ShardContext, key: &Key) -> Result<Option<Unmerged>, UnmergeError> {
    let Some(n) = cx.view.n_of(key) else {
        return Err(PutError::NoSuchBucket(key.bucket().clone()));
    };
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

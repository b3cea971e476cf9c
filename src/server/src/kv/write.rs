//! Puts, operations and deletes: decodes one, passes it to the shard of its key, and encodes the answer.
//!
//! `omit_value` is applied here, by the node that was asked, so it holds whichever node coordinates, and of whichever release.

use super::fit::FitCheck;
use super::{save, write_token};
use crate::admission::deadline::Deadline;
use crate::admission::permission::Permission;
use crate::node::{Node, lookup};
use crate::plugins::host::PluginHost;
use crate::plugins::{guarding, upgrades};
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::Ack;
use rejoin_core::causality::context::Context;
use rejoin_core::coordinator::request::{
    GetRequest, PutError, PutReply, PutRequest, ReadOptions, Rejection, WriteKind,
};
use rejoin_core::coordinator::warning::Warning;
use rejoin_core::names::Key;
use rejoin_sandbox::library::digest_of;
use rejoin_wire::key_value as wire;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

pub async fn put(
    host: &PluginHost,
    request: proto::PutRequest,
    deadline: Deadline,
    permission: &Permission,
) -> Result<proto::PutResponse, Status> {
    let node = &*host.node;
    let omit_value = request.omit_value;
    let mut request = wire::decode_put(request).map_err(status::of_request)?;
    scope_request_id(node, &mut request, permission.caller_name())?;
    let key = request.key.clone();
    let fit = FitCheck::new(host, &request);
    if let Some(fit) = &fit {
        fit.check_ids(host)?;
    }
    let mut reply = store(node, request, deadline, permission).await?;
    let misfit = match fit {
        Some(fit) => fit.warning(host, &reply.resolved, deadline).await,
        None => None,
    };
    if omit_value {
        reply.merged = None; // The context of a put never covers what a merge took in.
    }
    let ring_hash = ring_hash(node, &reply);
    let mut response = wire::encode_put(&key, reply);
    response.ring_hash = ring_hash;
    response.warnings.extend(misfit);
    Ok(response)
}

pub async fn apply(
    node: &Node,
    request: proto::ApplyRequest,
    deadline: Deadline,
    permission: &Permission,
) -> Result<proto::ApplyResponse, Status> {
    let omit_value = request.omit_value;
    let is_save = merges_edits(node, &request.bucket)?;
    let mut request = if is_save {
        save::decode(request)?
    } else {
        check_context_is_used(node, &request)?;
        wire::decode_apply(request).map_err(status::of_request)?
    };
    scope_request_id(node, &mut request, permission.caller_name())?;
    let key = request.key.clone();
    let mut reply = if permission.is_user() {
        save::adapt_to_device(
            &mut request,
            &lookup::in_force(node, key.bucket().as_str())?.1,
        );
        let stored = Box::pin(store_for_user(node, request, deadline, permission)).await;
        stored.map_err(save::device_error)?
    } else {
        store(node, request, deadline, permission).await?
    };
    // Without a whole replica, the view of a balance of 500 would show only this operation.
    let omit_value = omit_value || (!is_save && reply.warnings.contains(&Warning::Unconfirmed));
    if omit_value && !is_save {
        omit_view(&mut reply);
    }
    // The context of a save is that of its writer's document, even if the key has been deleted since.
    if !is_save && reply.view.is_none() && reply.siblings == 0 {
        reply.context.note_no_value();
    }
    Ok(proto::ApplyResponse {
        is_save,
        // Also for the replay on a key that has been deleted since, which has no view.
        view_is_later: !omit_value && reply.changed.is_none() && (!is_save || reply.view.is_some()),
        ring_hash: ring_hash(node, &reply),
        ..wire::encode_apply(&key, reply)
    })
}

pub async fn delete(
    node: &Node,
    request: proto::DeleteRequest,
    deadline: Deadline,
    permission: &Permission,
) -> Result<proto::DeleteResponse, Status> {
    let is_forced = request.force;
    let mut request = wire::decode_delete(request).map_err(status::of_request)?;
    request.terms.is_forced = is_forced;
    let key = request.key.clone();
    let reply = if permission.is_user() {
        Box::pin(store_for_user(node, request, deadline, permission)).await?
    } else {
        store(node, request, deadline, permission).await?
    };
    let survivors = (reply.siblings > 0).then(|| survivors_warning(node, &key).to_owned());
    // The advice about large values and many siblings is for puts.
    let others = reply.warnings.iter().filter(|warning| {
        !matches!(
            warning,
            Warning::LargeValue { .. } | Warning::ManySiblings { .. }
        )
    });
    Ok(proto::DeleteResponse {
        warnings: survivors
            .into_iter()
            .chain(others.map(Warning::to_string))
            .collect(),
        ring_hash: ring_hash(node, &reply),
        ..wire::encode_delete(&key, reply)
    })
}

/// A client whose token names an earlier process gets another hash than any ring has, so that it asks for the ring again.
fn ring_hash(node: &Node, reply: &PutReply) -> u64 {
    node.ring_hash() ^ u64::from(reply.is_token_stale)
}

/// Fails for an unknown bucket, or else one that is created just now would store the whole operation as a document.
fn merges_edits(node: &Node, bucket: &str) -> Result<bool, Status> {
    let name = lookup::bucket_name(bucket)?;
    let found = node
        .membership
        .peek()
        .catalog
        .bucket(&name)
        .map(|bucket| bucket.merges_edits());
    found.ok_or_else(|| lookup::unknown(node, &name))
}

/// Whoever sends a context with an operation of a type expects it to guard the operation.
fn check_context_is_used(node: &Node, request: &proto::ApplyRequest) -> Result<(), Status> {
    if request.context.is_empty() || request.condition() == proto::Condition::IfContext {
        return Ok(());
    }
    // In a bucket without a type, the client has to learn that this is no save.
    let bucket = lookup::bucket_name(&request.bucket)?;
    if !lookup::properties_of(node, &bucket)?.is_typed() {
        return Ok(());
    }
    let error = "an operation of a type needs no context; leave it out, or add the condition if-context (If-Match over HTTP) to apply it only if the key is unchanged";
    Err(status::invalid(Reason::BadCondition, error))
}

fn survivors_warning(node: &Node, key: &Key) -> &'static str {
    let snapshot = node.membership.peek();
    match snapshot.catalog.bucket(key.bucket()) {
        Some(bucket) if bucket.is_typed() => {
            "the key has a state that this delete does not reach, for example because it was created again since the context was read; delete it without a context"
        }
        _ => {
            "the key still has a value that the context does not cover; get it, and delete it with the new context"
        }
    }
}

/// Puts the caller's name into the request id, if the bucket says so. Receipts and exact states hold the result, so it must never
/// change.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn scope_request_id(node: &Node, request: &mut PutRequest, caller: &str) -> Result<(), Status> {
    let (bucket, id) = (request.key.bucket(), &mut request.terms.request_id);
    if id.is_empty() {
        return Ok(());
    }
    let catalog = node.membership.catalog();
    let has_caller_ids = catalog
        .bucket(bucket)
        .map(|bucket| guarding::has_caller_ids(&catalog, bucket));
    if has_caller_ids.ok_or_else(|| lookup::unknown(node, bucket))? {
        let named = [&(caller.len() as u64).to_be_bytes(), caller.as_bytes(), id].concat();
        *id = digest_of(&named).0.to_vec().into();
    }
    Ok(())
}

/// Adds the caller to a write: for the plugins' breakers, and for a validator that sees it.
pub(crate) fn name_caller(node: &Node, request: &mut PutRequest, permission: &Permission) {
    request.terms.sender = permission.sender_name();
    let catalog = &node.membership.peek().catalog;
    let bucket = catalog.bucket(request.key.bucket());
    if let Some(bucket) = bucket.filter(|bucket| catalog.validator_level(bucket).sees_writes()) {
        let is_state = bucket.is_typed()
            && !bucket.has_documents()
            && request.terms.kind == WriteKind::Version;
        request.terms.caller = Some(permission.caller_name().into());
        request.terms.is_admin = permission.is_judged_as_admin(is_state);
    }
}

/// The context of an operation covers its view, so it goes with the view (invariant 9).
fn omit_view(reply: &mut PutReply) {
    reply.view = None;
    reply.context = Context::default();
    // Without a name it would be no context at all, and a delete that passed it would be blind.
    reply.context.fastest = Some(reply.coordinator.clone());
}

/// A small write to a large document is as much work as a large one, also if it is refused. So it counts with the stored size.
async fn store_for_user(
    node: &Node,
    request: PutRequest,
    deadline: Deadline,
    permission: &Permission,
) -> Result<PutReply, Status> {
    let sent_bytes = request.version.size_bytes() + request.terms.base.len();
    let get = GetRequest {
        key: request.key.clone(),
        options: ReadOptions {
            r: Some(1),
            pr: Some(0),
            ..ReadOptions::default()
        },
    };
    let charge = async {
        if let Ok(found) = node.shards.get(get, deadline.left_ms()).await {
            let stored_bytes: usize = found.siblings.iter().map(|(_, it)| it.size_bytes()).sum();
            permission.charge(|| stored_bytes.saturating_sub(sent_bytes));
        }
    };
    tokio::join!(charge, store(node, request, deadline, permission)).1
}

async fn store(
    node: &Node,
    mut request: PutRequest,
    deadline: Deadline,
    permission: &Permission,
) -> Result<PutReply, Status> {
    name_caller(node, &mut request, permission);
    let is_durable =
        request.options.ack == Some(Ack::Durable) || request.options.dw.is_some_and(|dw| dw > 0);
    if is_durable && !node.store.is_durable() {
        let error = "this node keeps its data in memory, or does not run on Linux, and cannot acknowledge durably; ask for `buffered`, and for no dw";
        return Err(status::invalid(Reason::NotDurable, error));
    }
    write_token::check_owners(node, &request).map_err(status::of_put)?;
    let token = request.terms.token;
    let operated =
        (request.terms.kind == WriteKind::Operation).then(|| request.key.bucket().clone());
    let size = node.large_saves.size_of(&request);
    let mut reply = if size > 0 && merges_edits(node, request.key.bucket().as_str())? {
        let save = async { node.shards.put(request, deadline.instant()).await };
        Box::pin(node.large_saves.run(size, deadline, save)).await
    } else {
        node.shards.put(request, deadline.instant()).await
    };
    if let (
        Err(PutError::Rejected {
            kind: Rejection::OperationRefused,
            message,
        }),
        Some(bucket),
    ) = (&mut reply, operated)
        && let Some(properties) = node.membership.peek().catalog.bucket(&bucket)
        && upgrades::available(properties)
            .iter()
            .any(|upgrade| !upgrade.is_validator)
    {
        message.push_str("; `rejoin plugin upgrade` activates a newer version of this type");
    }
    match reply.map_err(|error| lookup::of_put(node, error)) {
        Err(error) if token.is_some_and(|it| !it.is_sole) => Err(status::of_repeat(error)),
        reply => Ok(*reply?),
    }
}

//! `Kv.Preview`: runs a put on the result of a quorum get, and stores nothing.
//!
//! Invariant: validation and merge are the put's own code (`coordinator::put::preview`).

use super::fit::FitCheck;
use super::write::name_caller;
use crate::admission::deadline::Deadline;
use crate::admission::permission::Permission;
use crate::node::lookup;
use crate::plugins::host::PluginHost;
use crate::status;
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::put::preview::{PreviewStep, PutPreview};
use rejoin_core::coordinator::request::{PreviewReply, PutError, PutRequest, Resolved};
use rejoin_wire::key_value as wire;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

pub async fn preview(
    host: &PluginHost,
    request: proto::PutRequest,
    deadline: Deadline,
    permission: &Permission,
) -> Result<proto::PreviewResponse, Status> {
    lookup::known_bucket(&host.node, &request.bucket)?;
    let omit_value = request.omit_value;
    let mut request = wire::decode_put(request).map_err(status::of_request)?;
    name_caller(&host.node, &mut request, permission);
    let mut response = try_write(host, request, deadline).await?;
    response.merged.take_if(|_| omit_value);
    Ok(response)
}

/// What a put or a delete would do, or the error that it would get.
pub async fn try_write(
    host: &PluginHost,
    mut request: PutRequest,
    deadline: Deadline,
) -> Result<proto::PreviewResponse, Status> {
    let node = &host.node;
    let (name, mut properties) = lookup::in_force(node, request.key.bucket().as_str())?;
    let fit = FitCheck::new(host, &request);
    if let Some(fit) = &fit {
        fit.check_ids(host)?;
    }
    let found = lookup::get_within(
        node,
        &request.key,
        request.options.zones.quorum,
        deadline.left_ms(),
    )
    .await?;
    let object = Object::from_parts(&found.context, found.siblings);
    let wall_ms = node.clock.now().wall_ms;
    request.key = request.key.within(properties.stored_name(&name));
    let start = |properties| {
        PutPreview::new(
            request.clone(),
            properties,
            object.clone(),
            node.id(),
            wall_ms,
        )
    };
    let mut reply = run(host, start(properties.clone()), deadline)
        .await
        .map_err(status::of_put)?;
    let mut warnings = wire::encode_warnings(&reply.warnings, &reply.resolved);
    if let Some(fit) = fit {
        warnings.extend(fit.warning(host, &reply.resolved, deadline).await);
    }
    if reply.is_concurrent && !properties.merge_on_put && !properties.merges_edits() {
        // Each get will make the merge that this put does not store. Only a validator of values judges it then.
        properties.merge_on_put = true;
        if properties.sees_writes() {
            properties.validator = None;
        }
        let view = run(host, start(properties), deadline)
            .await
            .map_err(status::of_put)?;
        (reply.stored, reply.resolved) = (view.stored, view.resolved);
    }
    let is_merged =
        matches!(reply.resolved, Resolved::Merged { .. }) && !reply.stored.is_tombstone();
    Ok(proto::PreviewResponse {
        is_concurrent: reply.is_concurrent,
        siblings: reply.siblings as u32,
        merged: is_merged.then(|| wire::encode_value(reply.stored)),
        resolved: Some(wire::encode_resolved(reply.resolved)),
        warnings,
    })
}

/// Answers the questions of a preview until it ends.
pub async fn run(
    host: &PluginHost,
    preview: Result<PutPreview, PutError>,
    deadline: Deadline,
) -> Result<PreviewReply, PutError> {
    let mut preview = preview?;
    let mut step = preview.begin()?;
    loop {
        match step {
            PreviewStep::Ask(question) => {
                let sender = Some(preview.sender());
                step = preview.on_answer(host.ask(sender, *question, deadline.left_ms()).await)?
            }
            PreviewStep::Done(reply) => return Ok(*reply),
        }
    }
}

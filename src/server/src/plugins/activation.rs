//! The part of `rejoin.v1.Plugins` that changes no binding: pausing a resolver, and releasing a plugin from its incidents.

use super::host::PluginHost;
use super::shipped;
use crate::node::lookup::known_bucket;
use crate::node::{Node, lookup};
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::Properties;
use rejoin_core::metadata::incident::Incident;
use rejoin_core::names::{BucketName, Digest};
use rejoin_wire::activation::encode_bucket_at;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

/// Pauses or resumes a bucket's resolver.
pub async fn pause(
    host: &PluginHost,
    request: proto::PauseRequest,
) -> Result<proto::PauseResponse, Status> {
    let node = &host.node;
    let (name, before) = known_bucket(node, &request.bucket)?;
    if before.policy.resolver().is_none() {
        let error = format!("{name} has no resolver to pause");
        return Err(status::not_now(Reason::NoResolver, error));
    }
    let mut after = before.clone();
    after.activation.is_paused = request.is_paused;
    let (after, nodes_reached) = edit(node, &name, &before, after).await?;
    Ok(proto::PauseResponse {
        warnings: host.checks().setting_warnings(&name, &before, &after),
        bucket: Some(encode_bucket_at(&node.snapshot(), &name, &after)),
        nodes_reached,
        nodes_total: node.nodes_total() as u32,
    })
}

/// Closes all incidents of a plugin.
pub async fn release(node: &Node, plugin: &str) -> Result<proto::ReleaseResponse, Status> {
    lookup::check_editable(node)?;
    let catalog = node.membership.catalog();
    let digest = catalog
        .find_plugin(plugin)
        .map_err(|error| status::missing(Reason::NoSuchPlugin, error))?;
    let mut nodes_reached = Err(status::not_now(
        Reason::NoIncident,
        "this plugin has no incident; see `rejoin bucket list`",
    ));
    for (scope, incident) in Vec::from_iter(catalog.incidents(digest)) {
        let closed = node
            .membership
            .set_incident(
                digest,
                scope,
                Incident {
                    is_open: false,
                    ..incident.clone()
                },
            )
            .await;
        nodes_reached = Ok(closed? as u32);
    }
    Ok(proto::ReleaseResponse {
        digest: digest.to_string(),
        nodes_reached: nodes_reached?,
        nodes_total: node.nodes_total() as u32,
    })
}

/// Edits the row of a bucket if it is unchanged since it was read. Returns how many nodes have the edit.
pub async fn edit(
    node: &Node,
    name: &BucketName,
    before: &Properties,
    after: Properties,
) -> Result<(Properties, u32), Status> {
    let edited = node.membership.edit_bucket(name, before, after).await;
    let (after, nodes_reached) = edited?;
    Ok((after, nodes_reached as u32))
}

/// Resolves a user's reference into the digest of a plugin that the cluster then has.
pub async fn find(host: &PluginHost, wanted: &str) -> Result<Digest, Status> {
    let digest = shipped::find(&host.node.membership.catalog(), wanted)?;
    host.checks().provide(digest).await?;
    Ok(digest)
}

//! Uploads a plugin, and waits until the nodes have compiled and checked it.
//!
//! Invariant: an upload is bounded in time, and may be repeated at another node: plugins are named by their bytes.

use crate::attempts::NodeAttempt;
use crate::calls::any_node;
use crate::error::Error;
use crate::membership::Membership;
use crate::node_channel::NodeChannel;
use crate::retry::judge_upload;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::push_request::Part;
use std::time::{Duration, Instant};
use tonic::Status;

/// Plugins in interpreted languages take minutes to compile and check.
pub const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);
const CHUNK_BYTES: usize = 256 * 1024;

/// `script_name` is empty for a compiled plugin.
pub async fn push(
    membership: &Membership,
    content: Bytes,
    script_name: &str,
) -> Result<proto::Plugin, Error> {
    let send = |NodeAttempt { line, left, .. }| {
        let parts = parts(&content, script_name);
        async move {
            let pushed = tokio::time::timeout(left, push_to(&line, parts)).await;
            pushed.map_err(|_| Status::deadline_exceeded("the upload did not end in time"))?
        }
    };
    any_node(
        membership,
        Instant::now() + UPLOAD_TIMEOUT,
        judge_upload,
        send,
    )
    .await
}

fn parts(content: &Bytes, script_name: &str) -> Vec<proto::PushRequest> {
    let start = Part::Start(proto::PushStart {
        size_bytes: content.len() as u64,
        script_name: script_name.to_owned(),
        ..proto::PushStart::default()
    });
    let chunks = content.chunks(CHUNK_BYTES);
    let chunks = chunks.map(|chunk| Part::Chunk(content.slice_ref(chunk)));
    let parts = std::iter::once(start).chain(chunks);
    parts
        .map(|part| proto::PushRequest { part: Some(part) })
        .collect()
}

async fn push_to(
    line: &NodeChannel,
    parts: Vec<proto::PushRequest>,
) -> Result<proto::Plugin, Status> {
    let parts = futures_util::stream::iter(parts);
    let mut steps = line.plugins().upload(parts).await?.into_inner();
    while let Some(step) = steps.message().await? {
        if let Some(pushed) = step.pushed
            && let Some(plugin) = pushed.plugin
        {
            for remark in &pushed.remarks {
                if let Some(warning) = remark.strip_prefix("warning: ") {
                    tracing::warn!(plugin = %plugin.name, "{warning}");
                }
            }
            return Ok(plugin);
        }
    }
    Err(Status::unavailable(
        "the node ended the upload without a result",
    ))
}

//! Uploads a plugin, and waits until the nodes have compiled and checked it.
//!
//! Invariant: an upload is bounded in time, and may be repeated at another node: plugins are named by their bytes.

use crate::calls::any_node;
use crate::error::Error;
use crate::membership::Membership;
use crate::nodes::NodeChannel;
use crate::retry::judge_upload;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::push_request::Part;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;

/// Plugins in interpreted languages take minutes to compile and check.
pub const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);
const CHUNK_BYTES: usize = 256 * 1024;

pub async fn push(membership: &Membership, wasm: Bytes) -> Result<proto::Plugin, Error> {
    let send = |line: Arc<NodeChannel>, left| {
        let parts = parts(&wasm);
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

fn parts(wasm: &Bytes) -> Vec<proto::PushRequest> {
    let start = Part::Start(proto::PushStart {
        size_bytes: wasm.len() as u64,
        ..proto::PushStart::default()
    });
    let chunks = wasm.chunks(CHUNK_BYTES);
    let chunks = chunks.map(|chunk| Part::Chunk(wasm.slice_ref(chunk)));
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
        if let Some(plugin) = step.pushed.and_then(|pushed| pushed.plugin) {
            return Ok(plugin);
        }
    }
    Err(Status::unavailable(
        "the node ended the upload without a result",
    ))
}

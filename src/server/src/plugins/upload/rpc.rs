//! The part of `rejoin.v1.Plugins` that accepts plugins: `Upload`, which reports progress, and `Push`, which does not.
//!
//! Receives the bytes; `plugins::upload` does the work, and continues if the client disconnects.
//!
//! Invariant: an incomplete upload leaves nothing behind.

use super::{Phase, Received, Upload, UploadProgress, Uploader};
use crate::admission::permission::Permission;
use crate::node::Node;
use crate::plugins::distribution::PushError;
use crate::plugins::host::PluginHost;
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::{Bytes, BytesMut};
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::metadata::row::PluginFacts;
use rejoin_core::names::Digest;
use rejoin_sandbox::library::{Origin, name_of};
use rejoin_sandbox::upload_error::UploadError;
use rejoin_system::running_time::timeout;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::push_request::Part;
use rejoin_wire::upload::RESTORED_HEADER;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinError;
use tokio_stream::Stream;
use tonic::{Request, Status, Streaming};

/// How long a client may take between two chunks.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long all chunks may take together: an upload holds one of few permits meanwhile.
pub(crate) const RECEIVE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long `Push` waits for the result after the plugin has arrived; clients of `Upload` get progress reports instead.
const PUSH_PATIENCE: Duration = Duration::from_secs(50);
/// How often `Upload` reports progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The progress stream of `Upload`.
pub type UploadEvents = Pin<Box<dyn Stream<Item = Result<proto::UploadProgress, Status>> + Send>>;

/// Who sends a request. Only an administrator, who may restore backups, can say that a plugin comes from one.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn uploader<T>(request: &Request<T>) -> Result<Uploader, Status> {
    let permission = Permission::of(request)?;
    let is_restored = request.metadata().contains_key(RESTORED_HEADER);
    let origin = if is_restored && permission.is_admin() {
        Origin::Stored
    } else {
        Origin::Upload
    };
    let author = Arc::clone(&permission.client.caller.name);
    Ok(Uploader { author, origin })
}

/// Processes a plugin and streams the progress.
#[allow(clippy::result_large_err)] // Its caller returns it as it is.
pub fn upload(
    host: &PluginHost,
    received: Received,
    uploader: Uploader,
) -> Result<UploadEvents, Status> {
    let node = &host.node;
    check_room(node)?;
    let upload = host.plugins.upload(received, uploader);
    let told = (Arc::clone(node), upload);
    let told = futures_util::stream::unfold(Some(told), |told| async move {
        let (node, mut upload) = told?;
        let next = tokio::select! {
            biased;
            ended = &mut upload.end => {
                let last = finished(ended).map(|()| last(&node, &upload.progress.borrow()));
                return Some((last, None));
            }
            Ok(()) = upload.progress.changed() => told_of(&node, &upload.progress.borrow_and_update()),
            () = tokio::time::sleep(PROGRESS_INTERVAL) => told_of(&node, &upload.progress.borrow()),
        };
        Some((Ok(next), Some((node, upload))))
    });
    Ok(Box::pin(told))
}

/// Processes a plugin and returns only the final result.
pub async fn push(
    host: &PluginHost,
    received: Received,
    uploader: Uploader,
) -> Result<proto::PushResponse, Status> {
    let node = &host.node;
    check_room(node)?;
    let Upload { progress, end } = host.plugins.upload(received, uploader);
    if let Ok(ended) = tokio::time::timeout(PUSH_PATIENCE, end).await {
        finished(ended)?;
    }
    match pushed(node, &progress.borrow()) {
        Some(pushed) => Ok(pushed),
        None => {
            let error = "the plugin is still being compiled or checked; push it again to keep waiting, or use `Upload`";
            Err(status::expired(error, Some(Outcome::Unknown)))
        }
    }
}

#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn check_room(node: &Node) -> Result<(), Status> {
    let error = "the disk of this node is nearly full; free some space, or upload at another node";
    match node.is_disk_full() {
        true => Err(status::too_many(Reason::DiskFull, error)),
        false => Ok(()),
    }
}

#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn finished(ended: Result<Result<(), PushError>, JoinError>) -> Result<(), Status> {
    match ended {
        Ok(ended) => ended.map_err(Status::from),
        Err(error) => Err(status::broken(format!("the upload ended early: {error}"))),
    }
}

fn pushed(node: &Node, progress: &UploadProgress) -> Option<proto::PushResponse> {
    let accepted = progress.accepted.as_ref()?;
    let evidence = accepted.evidence.iter().map(|evidence| proto::Evidence {
        file_name: evidence.name.clone(),
        json: evidence.json.clone(),
    });
    Some(proto::PushResponse {
        plugin: Some(encode(accepted.digest, &accepted.facts)),
        nodes_ready: progress.nodes_ready as u32,
        nodes_total: node.nodes_total() as u32,
        evidence: evidence.collect(),
        remarks: accepted.remarks.clone(),
        coverage: accepted
            .coverage
            .map(|coverage| coverage.to_string())
            .unwrap_or_default(),
    })
}

fn told_of(node: &Node, progress: &UploadProgress) -> proto::UploadProgress {
    let stage = match progress.phase {
        Phase::Compiling => proto::UploadStage::Compiling,
        Phase::Checking => proto::UploadStage::Checking,
        Phase::Staging => proto::UploadStage::Staging,
    };
    let refusals = progress.refusals.iter();
    proto::UploadProgress {
        stage: stage.into(),
        nodes_ready: progress.nodes_ready as u32,
        nodes_total: node.nodes_total() as u32,
        refusals: refusals
            .map(|(peer, why)| proto::UploadRefusal {
                node: peer.to_string(),
                message: why.clone(),
            })
            .collect(),
        pushed: None,
    }
}

fn last(node: &Node, progress: &UploadProgress) -> proto::UploadProgress {
    proto::UploadProgress {
        stage: proto::UploadStage::Done.into(),
        pushed: pushed(node, progress),
        ..told_of(node, progress)
    }
}

/// The whole plugin, or an error that leaves nothing behind.
pub async fn receive(
    host: &PluginHost,
    parts: Streaming<proto::PushRequest>,
    origin: Origin,
) -> Result<Received, Status> {
    let limit = match origin {
        Origin::Upload => host.node.config.plugin_bytes_max,
        Origin::Stored => PLUGIN_BYTES_MAX,
    };
    let permit = host.plugins.place()?;
    let received = tokio::time::timeout(RECEIVE_TIMEOUT, receive_parts(parts, limit)).await;
    match received {
        Ok(received) => {
            let (start, bytes) = received?;
            Ok(Received {
                bytes,
                script_name: Some(start.script_name).filter(|name| !name.is_empty()),
                repack: start.repack,
                permit,
            })
        }
        Err(_) => {
            let error = format!(
                "the upload took more than {} s to arrive, and nothing was stored; push again over a faster connection",
                RECEIVE_TIMEOUT.as_secs()
            );
            Err(status::expired(error, Some(Outcome::NotStored)))
        }
    }
}

async fn receive_parts(
    mut parts: Streaming<proto::PushRequest>,
    limit: usize,
) -> Result<(proto::PushStart, Bytes), Status> {
    let Some(Part::Start(start)) = next(&mut parts).await? else {
        let error = "the first message must be `start`, with the size of the plugin";
        return Err(status::invalid(Reason::NoStart, error));
    };
    if start.size_bytes > limit as u64 {
        let found = usize::try_from(start.size_bytes).unwrap_or(usize::MAX);
        return Err(status::of_upload(UploadError::TooLarge { found, limit }));
    }
    let mut bytes = BytesMut::new();
    while let Some(part) = next(&mut parts).await? {
        let Part::Chunk(chunk) = part else {
            return Err(status::invalid(
                Reason::TwoStarts,
                "`start` was sent twice; send it once",
            ));
        };
        if (bytes.len() + chunk.len()) as u64 > start.size_bytes {
            let error = format!(
                "received more than the announced {} bytes",
                start.size_bytes
            );
            return Err(status::invalid(Reason::TooManyBytes, error));
        }
        bytes.extend_from_slice(&chunk);
    }
    let bytes = check_complete(&start, bytes.freeze()).await?;
    Ok((start, bytes))
}

/// The next message of a client that sends a file.
pub(crate) async fn next_message<T>(messages: &mut Streaming<T>) -> Result<Option<T>, Status> {
    let Ok(message) = timeout(CHUNK_TIMEOUT, messages.message()).await else {
        let error = "the upload stalled for 10 s, and nothing was stored; push again";
        return Err(status::expired(error, Some(Outcome::NotStored)));
    };
    message.map_err(|bare| status::of_bare(&bare).unwrap_or(bare))
}

async fn next(parts: &mut Streaming<proto::PushRequest>) -> Result<Option<Part>, Status> {
    match next_message(parts).await? {
        None => Ok(None),
        Some(proto::PushRequest { part: Some(part) }) => Ok(Some(part)),
        Some(_) => Err(status::invalid(
            Reason::EmptyPart,
            "a message has neither `start` nor `chunk`",
        )),
    }
}

async fn check_complete(start: &proto::PushStart, bytes: Bytes) -> Result<Bytes, Status> {
    let (found, announced) = (bytes.len() as u64, start.size_bytes);
    if found < announced {
        let error = format!("the upload ended after {found} of {announced} bytes; push it again");
        return Err(status::invalid(Reason::Truncated, error));
    }
    if start.sha256.is_empty() {
        return Ok(bytes);
    }
    let found = name_of(&bytes).await;
    let found = found.map_err(|error| status::internal(error.to_string()))?;
    match Digest::parse(&start.sha256) {
        Some(announced) if announced == found => Ok(bytes),
        _ => {
            let error =
                format!("the uploaded bytes have the SHA-256 {found}, not the announced one");
            Err(status::invalid(Reason::WrongDigest, error))
        }
    }
}

/// A plugin as the catalog knows it.
pub fn encode(digest: Digest, facts: &PluginFacts) -> proto::Plugin {
    proto::Plugin {
        digest: digest.to_string(),
        name: facts.name.clone(),
        version: facts.version.clone(),
        size_bytes: facts.size_bytes as u64,
        is_resolver: facts.is_resolver,
        is_validator: facts.is_validator,
        laws: facts.laws.clone(),
        law_check: facts.graded.as_ref().map(|graded| proto::LawCheck {
            grade: u32::from(graded.grade.number()),
            cases: graded.cases,
            fuel_median: graded.fuel_median,
            fuel_most: graded.fuel_most,
            finding: graded.finding.clone(),
        }),
    }
}

//! Moves the bytes of one plugin between two nodes. `distribution` chooses the peer, and checks what arrives.
//!
//! The call shares its connection with the link. So the receiver asks for one chunk at a time, of a size that holds up no request.
//!
//! Invariant: a transfer fails when a chunk is overdue, however long the whole takes.

use crate::admission::authorization::ResponseStream;
use crate::peers::client::client;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use rejoin_core::codec::Reader;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::limits::links::{LANE_QUEUE_MS, LANE_WINDOW_BYTES_FIRST};
use rejoin_core::names::Digest;
use rejoin_core::repair::link_window::LinkWindow;
use rejoin_sandbox::library::Library;
use rejoin_wire::proto::peer::{PullPluginRequest, PullPluginResponse};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

/// How long either side waits for the other's next message.
pub(super) const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// The most bytes of a plugin in one message: 8 MB a second over a round trip of 60 ms.
const CHUNK_BYTES: usize = 512 * 1024;

/// The bytes that a peer has under this digest.
pub(super) async fn fetch_from(channel: Channel, digest: Digest) -> Result<Bytes, Status> {
    let digest = Bytes::copy_from_slice(&digest.0);
    let mut peer = client(channel);
    let mut window = LinkWindow::starting_at(LANE_WINDOW_BYTES_FIRST);
    let (pulls, queue) = mpsc::channel(1);
    let pull = |chunk_bytes: usize| {
        drop(pulls.try_send(PullPluginRequest {
            digest: digest.clone(),
            chunk_bytes: chunk_bytes as u32,
        }));
        Instant::now()
    };
    let mut asked_at = pull(window.bytes());
    let mut chunks = in_time(peer.pull_plugin(ReceiverStream::new(queue)))
        .await?
        .into_inner();
    let mut bytes = BytesMut::new();
    while let Some(next) = in_time(chunks.message()).await? {
        let length = next.chunk.len();
        if length == 0 || bytes.len() + length > PLUGIN_BYTES_MAX {
            return Err(Status::out_of_range(format!(
                "an empty chunk, or more than {PLUGIN_BYTES_MAX} bytes"
            )));
        }
        bytes.extend_from_slice(&next.chunk);
        window.on_carried(
            length,
            length,
            asked_at.elapsed().as_millis() as u64,
            LANE_QUEUE_MS,
        );
        asked_at = pull(window.bytes());
    }
    Ok(bytes.freeze())
}

/// Answers each request with the next chunk, and the one after the last chunk with the end of the stream.
pub async fn serve_pull(
    library: &Arc<Library>,
    mut pulls: Streaming<PullPluginRequest>,
) -> Result<ResponseStream<PullPluginResponse>, Status> {
    let first = in_time(pulls.message()).await?.unwrap_or_default();
    let mut bytes = library
        .upload(decode_digest(first.digest)?)
        .await
        .map_err(|error| Status::not_found(error.to_string()))?;
    let later = futures_util::stream::unfold(pulls, |mut pulls| async move {
        let pull = in_time(pulls.message()).await.ok()??;
        Some((pull.chunk_bytes as usize, pulls))
    });
    let lengths = tokio_stream::once(first.chunk_bytes as usize).chain(later);
    let size_bytes = bytes.len() as u64;
    let chunks = tokio_stream::StreamExt::map_while(lengths, move |length: usize| {
        let chunk = bytes.split_to(length.min(CHUNK_BYTES).min(bytes.len()));
        (!chunk.is_empty()).then_some(PullPluginResponse { size_bytes, chunk })
    });
    Ok(Box::pin(chunks.map(Ok)))
}

pub(super) fn decode_digest(bytes: Bytes) -> Result<Digest, Status> {
    let digest = Reader::new(bytes).digest();
    digest.map_err(|error| Status::invalid_argument(format!("the digest {error}")))
}

async fn in_time<T>(step: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    tokio::time::timeout(CHUNK_TIMEOUT, step)
        .await
        .map_err(|_| Status::deadline_exceeded("the transfer of a plugin made no progress"))?
}

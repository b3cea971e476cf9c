//! `Plugins.Download`: the bytes of a bucket's plugin, for clients that run it themselves.
//!
//! Invariant: a caller gets only plugins of the bucket for which it was authorized.

use super::host::PluginHost;
use crate::node::lookup;
use crate::reason::Reason;
use crate::status;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use rejoin_core::limits::versions::UPLOADS_MAX;
use rejoin_core::metadata::catalog::plugins::needs;
use rejoin_core::names::Digest;
use rejoin_system::supervisor::{blocking, for_request};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

const CHUNK_BYTES: usize = 64 * 1024;

/// A client that stops reading must not keep the others out.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// Each download holds a whole plugin.
static DOWNLOADS: Semaphore = Semaphore::const_new(UPLOADS_MAX);

/// The chunks of a plugin.
pub type Download = BoxStream<'static, Result<proto::DownloadResponse, Status>>;

pub async fn download(
    host: &PluginHost,
    request: proto::DownloadRequest,
) -> Result<Download, Status> {
    let node = &host.node;
    let (name, properties) = lookup::known_bucket(node, &request.bucket)?;
    let Some(digest) = Digest::parse(&request.digest).filter(|digest| needs(&properties, *digest))
    else {
        return Err(status::missing(
            Reason::NoSuchPlugin,
            format!(
                "{name} uses no plugin with this digest; see `rejoin --json bucket describe {name}`"
            ),
        ));
    };
    let permit = DOWNLOADS.try_acquire().map_err(|_| {
        status::too_many(
            Reason::Downloads,
            format!(
                "this node is already sending {UPLOADS_MAX} plugins; retry, or ask another node"
            ),
        )
    })?;
    let library = Arc::clone(host.plugins.library());
    let read = blocking("reading a plugin", move || {
        (
            if request.as_component {
                library.component(digest)
            } else {
                library.bytes(digest)
            },
            permit,
        )
    });
    let (bytes, permit) = read
        .await
        .map_err(|error| status::internal(error.to_string()))?;
    let bytes = bytes.map_err(status::of_upload)?;
    let (sender, chunks) = mpsc::channel(1);
    let send = async move {
        let _permit = permit;
        for chunk in bytes.chunks(CHUNK_BYTES).map(Bytes::copy_from_slice) {
            sender
                .send(Ok(proto::DownloadResponse { chunk }))
                .await
                .ok()?;
        }
        Some(())
    };
    let sent = for_request("a download", tokio::time::timeout(DOWNLOAD_TIMEOUT, send));
    let end = futures_util::stream::once(sent).filter_map(async |sent| match sent {
        Ok(Ok(_)) => None,
        _ => Some(Err(status::expired(
            "the download took more than a minute; retry",
            None,
        ))),
    });
    Ok(ReceiverStream::new(chunks).chain(end).boxed())
}

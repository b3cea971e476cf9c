//! Fetches a script from the cluster. A node hands a plugin only to the readers of a bucket that needs it.
//!
//! Invariant: the bytes that are returned have the digest that was asked for.

use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::plugin_names::reference;
use bytes::Bytes;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::names::Digest;
use rejoin_sandbox::library::digest_of;
use rejoin_sandbox::script::source_of;
use rejoin_server::plugins::shipped::ShippedBuild;
use rejoin_wire::proto::v1 as proto;
use std::time::Duration;

/// A node ends a download after a minute.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(65);

/// A packed script.
pub struct StoredScript {
    pub bytes: Bytes,
    pub source: String,
}

impl StoredScript {
    /// Downloads a plugin of this bucket. `None` if it is no script.
    pub async fn download(
        bucket: &str,
        digest: &str,
        connection: &Connection,
    ) -> anyhow::Result<Option<Self>> {
        if Digest::parse(digest)
            .and_then(ShippedBuild::by_digest)
            .is_some()
        {
            return Ok(None);
        }
        let bytes = download(bucket, digest, connection).await?;
        let source = source_of(&bytes).map(str::to_owned);
        Ok(source.map(|source| Self { bytes, source }))
    }

    /// The same through any bucket that needs the plugin, and that the caller may read.
    pub async fn find(
        plugin: &proto::Plugin,
        connection: &Connection,
    ) -> anyhow::Result<Option<Self>> {
        let request = connection.request(proto::ListBucketsRequest {});
        let buckets = connection
            .buckets()
            .list(request)
            .await?
            .into_inner()
            .buckets;
        let mut outcome = Err(FailureKind::NotFound.error(format!(
            "only the readers of a bucket that uses {} can get its source; activate it in one first",
            reference(plugin)
        )));
        for bucket in buckets
            .iter()
            .filter(|bucket| needs(bucket, &plugin.digest))
        {
            outcome = Self::download(&bucket.bucket, &plugin.digest, connection).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }
}

/// The bytes of a plugin that this bucket needs.
pub async fn download(
    bucket: &str,
    digest: &str,
    connection: &Connection,
) -> anyhow::Result<Bytes> {
    let request = connection.request(proto::DownloadRequest {
        bucket: bucket.to_owned(),
        digest: digest.to_owned(),
        as_component: false,
    });
    let mut chunks = connection.plugins().download(request).await?.into_inner();
    let deadline = tokio::time::Instant::now() + DOWNLOAD_TIMEOUT;
    let mut bytes = Vec::new();
    while bytes.len() <= PLUGIN_BYTES_MAX
        && let Some(part) = tokio::time::timeout_at(deadline, chunks.message()).await??
    {
        bytes.extend_from_slice(&part.chunk);
    }
    anyhow::ensure!(
        digest_of(&bytes).to_string() == digest,
        "the download of the plugin {digest} is damaged; retry"
    );
    Ok(bytes.into())
}

/// Whether a bucket has the plugin bound, tries it, or can be rolled back to it.
pub fn needs(bucket: &proto::Bucket, digest: &str) -> bool {
    let mut bindings = Vec::new();
    if let Some(properties) = &bucket.properties {
        bindings.extend([&properties.resolver, &properties.validator]);
    }
    if let Some(activation) = &bucket.activation {
        bindings.push(&activation.shadow);
        bindings.extend(
            activation
                .past
                .iter()
                .flat_map(|past| [&past.resolver, &past.validator]),
        );
    }
    bindings
        .into_iter()
        .flatten()
        .any(|binding| binding.plugin == digest)
}

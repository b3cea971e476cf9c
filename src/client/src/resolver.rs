//! Downloads a bucket's resolver, for programs that show a merge without asking a node.
//!
//! Runs nothing, so that the client needs no Wasm engine: `rejoin_sandbox::local::LocalResolver` checks the digest and runs it.
//!
//! Invariant: a download is bounded in bytes and in time.

use crate::error::Error;
use crate::membership::Membership;
use crate::node_channel::NodeChannel;
use crate::retry::judge_get;
use bytes::Bytes;
use rejoin_core::bucket::Properties;
use rejoin_core::limits::{N_MAX, PLUGIN_BYTES_MAX};
use rejoin_core::names::Key;
use rejoin_wire::proto::v1 as proto;
use std::time::Duration;
use tonic::Status;

const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// A resolver, and the terms under which its bucket calls it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolverModule {
    /// As uploaded.
    pub bytes: Bytes,
    pub bucket: Properties,
}

/// Tries the nodes in the order in which a get of `key` would.
pub(crate) async fn download(
    membership: &Membership,
    key: &Key,
) -> Result<Option<ResolverModule>, Error> {
    let nodes = &membership.nodes;
    let mut last = Error::Unanswered {
        message: "no node sent the resolver in time".to_owned(),
    };
    let targets =
        membership
            .placement()
            .candidates(key, N_MAX, None, rand::random::<u16>().into(), |url| {
                nodes.is_doubted(url)
            });
    for line in targets
        .iter()
        .filter_map(|target| nodes.line(&target.url).ok())
    {
        match tokio::time::timeout(
            DOWNLOAD_TIMEOUT,
            download_from(&line, key.bucket().as_str()),
        )
        .await
        {
            Ok(Ok(module)) => return Ok(module),
            Ok(Err(status)) => last = judge_get(&status).error,
            Err(_) => break,
        }
    }
    Err(last)
}

async fn download_from(line: &NodeChannel, name: &str) -> Result<Option<ResolverModule>, Status> {
    let described = line
        .buckets()
        .describe(proto::DescribeBucketRequest {
            bucket: name.to_owned(),
        })
        .await?
        .into_inner();
    let properties = described
        .bucket
        .and_then(|bucket| bucket.properties)
        .unwrap_or_default();
    let bucket = rejoin_wire::bucket::decode(properties)
        .map_err(|error| Status::internal(error.to_string()))?;
    let Some(resolver) = bucket.policy.resolver() else {
        return Ok(None);
    };
    let request = proto::DownloadRequest {
        bucket: name.to_owned(),
        digest: resolver.digest.to_string(),
        as_component: false,
    };
    let mut chunks = line.plugins().download(request).await?.into_inner();
    let mut bytes = Vec::new();
    while let Some(part) = chunks.message().await? {
        if bytes.len() + part.chunk.len() > PLUGIN_BYTES_MAX {
            return Err(Status::internal(
                "the download exceeds the maximum size of a plugin",
            ));
        }
        bytes.extend_from_slice(&part.chunk);
    }
    Ok(Some(ResolverModule {
        bytes: bytes.into(),
        bucket,
    }))
}

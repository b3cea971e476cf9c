//! Reads a sample of a bucket's keys, with all that its plugins have been or will be asked about them.
//!
//! Invariant: no key comes twice, and memory does not grow with the number of keys.

use crate::connection::Connection;
use bytes::Bytes;
use rejoin_core::causality::ancestry::assume_ancestor;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::CONFLICTS_PAGE_MAX;
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What the replicas of a key hold.
pub struct StoredKey {
    pub key: Key,
    /// The inputs of the merges in its log, each with the digest of the plugin that merged them.
    pub retained: BTreeMap<Vec<Version>, String>,
    /// What a get hands to the resolver.
    pub live: Vec<Version>,
    /// What a get returns.
    pub shown: Vec<Version>,
}

pub struct StoredKeys<'a> {
    connection: &'a Connection,
    bucket: BucketName,
    /// None after the last page.
    page_token: Option<Bytes>,
    waiting: VecDeque<Bytes>,
    conflicts: BTreeSet<Bytes>,
    left: u64,
}

impl<'a> StoredKeys<'a> {
    pub fn new(bucket: &str, keys_max: u64, connection: &'a Connection) -> anyhow::Result<Self> {
        Ok(Self {
            connection,
            bucket: BucketName::new(bucket)?,
            page_token: Some(Bytes::new()),
            waiting: VecDeque::new(),
            conflicts: BTreeSet::new(),
            left: keys_max,
        })
    }

    /// Up to half of the keys are ones with siblings, which a sample would rarely meet.
    pub async fn conflicts_first(
        bucket: &str,
        keys_max: u64,
        connection: &'a Connection,
    ) -> anyhow::Result<Self> {
        let request = connection.request(proto::ListConflictsRequest {
            bucket: bucket.to_owned(),
            page_size: Some(keys_max.div_ceil(2).min(CONFLICTS_PAGE_MAX as u64) as u32),
            page_token: Bytes::new(),
        });
        let page = connection.buckets().list_conflicts(request).await?;
        let conflicts = BTreeSet::from_iter(page.into_inner().keys);
        Ok(Self {
            waiting: conflicts.iter().cloned().collect(),
            conflicts,
            ..Self::new(bucket, keys_max, connection)?
        })
    }

    pub async fn next(&mut self) -> anyhow::Result<Option<StoredKey>> {
        let (connection, bucket) = (self.connection, self.bucket.as_str());
        while self.waiting.is_empty()
            && let Some(page_token) = self.page_token.take()
        {
            let request = connection.request(proto::ListKeysRequest {
                bucket: bucket.to_owned(),
                page_token,
                ..proto::ListKeysRequest::default()
            });
            let page = connection.kv().list_keys(request).await?.into_inner();
            let keys = page.keys.into_iter();
            self.waiting
                .extend(keys.filter(|key| !self.conflicts.contains(key)));
            self.page_token = Some(page.next_page_token).filter(|token| !token.is_empty());
        }
        let Some(key) = self.waiting.pop_front_if(|_| self.left > 0) else {
            return Ok(None);
        };
        self.left -= 1;
        let request = connection.request(proto::ExplainRequest {
            bucket: bucket.to_owned(),
            key: key.clone(),
        });
        let explained = connection.cluster().explain(request).await?.into_inner();
        let key = Key::new(self.bucket.clone(), key)?;
        Ok(Some(StoredKey::of(key, explained)))
    }

    /// After the last key: whether the bucket has no others.
    pub fn is_complete(&self) -> bool {
        self.waiting.is_empty()
    }
}

impl StoredKey {
    fn of(key: Key, explained: proto::ExplainResponse) -> Self {
        let replicas = &explained.replicas;
        let merges = replicas.iter().flat_map(|replica| &replica.retained);
        let retained = merges.map(|merge| {
            // An entry of an early release does not say how many inputs the resolver saw.
            let shown = merge.inputs.get(..merge.shown as usize);
            let inputs = shown.filter(|it| !it.is_empty()).unwrap_or(&merge.inputs);
            (versions(inputs), merge.merged_by.clone())
        });
        let answer = explained.answer.unwrap_or_default();
        // A get fails if the bound version cannot show the state, and that is a result too.
        let stored = std::iter::once(&answer.siblings)
            .chain(replicas.iter().map(|replica| &replica.siblings))
            .map(|siblings| versions(siblings));
        let variants = Vec::from_iter(explained.variants.into_iter().map(version));
        let mut candidates = std::iter::once(variants).chain(stored);
        let mut live = candidates.find(|it| !it.is_empty()).unwrap_or_default();
        assume_ancestor(&mut live, answer.ancestor.as_ref());
        Self {
            key,
            retained: retained.collect(),
            live,
            shown: answer.values.into_iter().map(version).collect(),
        }
    }
}

fn versions(siblings: &[proto::Sibling]) -> Vec<Version> {
    let live = siblings.iter().filter(|sibling| !sibling.tombstone);
    live.filter_map(|it| it.value.clone())
        .map(version)
        .collect()
}

/// A value, with what decides its order among siblings.
fn version(value: proto::Value) -> Version {
    Version {
        content_type: value.content_type,
        metadata: value.metadata.into_iter().collect(),
        ..Version::value(value.value, value.written_at_ms)
    }
}

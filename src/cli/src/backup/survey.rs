//! Contacts every member before a backup, and works out what the backup must contain.
//!
//! No single node is trusted to be up to date: one that is cut off may not know of a new member, or of a removed bucket.
//!
//! Invariant: each source is the member that it is named after, and all of them agree on the ring unless the operator
//! has allowed changes.

use super::sources::BackupSource;
use crate::arguments::Server;
use crate::arguments::backup::Create;
use crate::connection::{Connection, WrongNode};
use anyhow::Context as _;
use rejoin_client::placement::{scheme_of, url};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::row::Subject;
use rejoin_core::names::BucketName;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often, and at what interval, a member with another ring is asked again. Gossip may be on its way.
const RING_POLLS_MAX: u32 = 20;
const RING_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Folders of the earliest nodes and nodes without a disk have ids below this one, which identify nothing.
const DISK_ID_MIN: u64 = 2;

/// The members of a cluster, ready to be read.
pub struct MemberSurvey {
    pub sources: Vec<BackupSource>,
    /// The definitions that go into the backup.
    pub catalog: Catalog,
    /// The ids of the data folders that are read, sorted.
    pub disks: Vec<u64>,
}

impl MemberSurvey {
    /// `entry` is the outline of the node that the command line names, and `connection` leads to that node.
    pub async fn take(
        entry: &proto::OutlineResponse,
        connection: &Connection,
        create: &Create,
        server: &Server,
    ) -> anyhow::Result<Self> {
        let mut sources = Vec::new();
        let mut outlines = Vec::new();
        for (node, url) in urls(entry, create, server)? {
            let why = || {
                format!(
                    "{node} cannot be read, and may hold data that no other node has; fix that, or pass --without {node}"
                )
            };
            let connection = match url {
                Some(url) => Connection::open_at(&url, server).await.with_context(why)?,
                None => connection.clone(),
            };
            let outline = outline_of(&node, &connection, entry, create).await;
            outlines.push(outline.with_context(why)?);
            sources.push(BackupSource::new(node, connection, create.buckets.clone()));
        }
        anyhow::ensure!(!sources.is_empty(), "--without leaves no node to read");
        for outline in &outlines {
            check_whole(outline, create)?;
        }
        let mut disks: Vec<u64> = outlines.iter().map(|outline| outline.disk).collect();
        disks.retain(|disk| *disk >= DISK_ID_MIN);
        disks.sort_unstable();
        Ok(Self {
            sources,
            catalog: wanted_catalog(entry, &outlines, &create.buckets)?,
            disks,
        })
    }
}

pub async fn outline(
    connection: &Connection,
    create: &Create,
) -> anyhow::Result<proto::OutlineResponse> {
    let request = connection.request(proto::OutlineRequest {
        without: create.without.clone(),
    });
    Ok(connection.backups().outline(request).await?.into_inner())
}

/// Whether the nodes that are read have all of each bucket between them. An error if not, unless the operator allows that.
pub fn check_whole(outline: &proto::OutlineResponse, create: &Create) -> anyhow::Result<bool> {
    let wanted = outline
        .partitions_incomplete
        .iter()
        .filter(|(bucket, _)| create.buckets.is_empty() || create.buckets.contains(bucket));
    // Skipping nodes asks for a partial backup, but one must not displace whole backups.
    let is_allowed = create.allow_partial
        || (!create.without.is_empty() && create.keep.is_none() && !create.incremental);
    // A founder that was never heard from has no address. The others may have lost their disks, and with them every bucket.
    if let Some(unheard) = outline
        .nodes
        .iter()
        .find(|it| it.address.is_empty() && create.without.contains(&it.node))
    {
        anyhow::ensure!(
            is_allowed,
            "{} has never been heard from, and may have buckets that no other node knows; start it, or make a full backup without --keep",
            unheard.node
        );
        return Ok(false);
    }
    match wanted.min() {
        Some((bucket, partitions)) if !is_allowed => anyhow::bail!(
            "{partitions} partitions of the bucket {bucket} have no whole copy on the nodes that are read; start the skipped nodes and let refills finish, or make a full backup with --allow-partial and without --keep"
        ),
        incomplete => Ok(incomplete.is_none()),
    }
}

/// The members that are read, each with its URL. The URL is `None` if the only member is the entry node.
fn urls(
    entry: &proto::OutlineResponse,
    create: &Create,
    server: &Server,
) -> anyhow::Result<Vec<(String, Option<Arc<str>>)>> {
    let overrides: BTreeMap<_, _> = create.addresses.iter().cloned().collect();
    for node in overrides.keys() {
        anyhow::ensure!(
            entry.nodes.iter().any(|member| member.node == *node),
            "--address names {node}, which is not a member"
        );
    }
    let mut nodes_by_url = BTreeMap::new();
    let mut urls = Vec::new();
    for proto::OutlineNode { node, address } in &entry.nodes {
        if create.without.contains(node) {
            continue;
        }
        // The advertised address of a departed node may belong to its successor by now.
        if entry.nodes.len() == 1 && *node == entry.node && overrides.is_empty() {
            urls.push((node.clone(), None));
            continue;
        }
        let address = overrides.get(node).unwrap_or(address);
        anyhow::ensure!(
            !address.is_empty(),
            "the address of {node} is not known, and it may hold data that no other node has; start it, or pass --without {node}"
        );
        let url = url(address, scheme_of(&server.server));
        if let Some(other) = nodes_by_url.insert(Arc::clone(&url), node) {
            anyhow::bail!(
                "{other} and {node} have the same address, {address}, but a backup must read each node; give each its own `advertise_client`, or pass --address NODE=HOST:PORT for each"
            );
        }
        urls.push((node.clone(), Some(url)));
    }
    Ok(urls)
}

/// The outline of a member, once it is known to be that member and to have the ring of the entry node.
async fn outline_of(
    node: &str,
    connection: &Connection,
    entry: &proto::OutlineResponse,
    create: &Create,
) -> anyhow::Result<proto::OutlineResponse> {
    for _ in 0..RING_POLLS_MAX {
        let outline = outline(connection, create).await?;
        anyhow::ensure!(
            outline.cluster == entry.cluster,
            "its address leads to a node of the cluster {:?}; pass --address {node}=HOST:PORT",
            outline.cluster
        );
        WrongNode::check(node, &outline.node)?;
        if outline.ring_hash == entry.ring_hash || create.while_members_change {
            return Ok(outline);
        }
        tokio::time::sleep(RING_POLL_INTERVAL).await;
    }
    anyhow::bail!(
        "it disagrees with {} about the members, so the backup might miss some; compare `rejoin cluster members` on both",
        entry.node
    )
}

/// The buckets as they will be once all nodes have heard from each other, with their plugins.
fn wanted_catalog(
    entry: &proto::OutlineResponse,
    members: &[proto::OutlineResponse],
    buckets: &[String],
) -> anyhow::Result<Catalog> {
    let own = Catalog::decode(entry.catalog.clone()).context("the list of the buckets")?;
    let mut merged = Catalog::default();
    for outline in members.iter().chain([entry]) {
        let why = || format!("the list of the buckets of {}", outline.node);
        for rows in std::iter::once(&outline.catalog).chain(&outline.removed_buckets) {
            let rows = Catalog::decode(rows.clone()).with_context(why)?;
            merged.merge(rows).with_context(why)?;
        }
    }
    if !buckets.is_empty() {
        let names = buckets.iter().map(|name| BucketName::new(name));
        let names = names.collect::<Result<Vec<_>, _>>()?;
        for name in &names {
            anyhow::ensure!(merged.bucket(name).is_some(), "there is no bucket {name}");
        }
        return Ok(merged.of_buckets(&names));
    }
    let names = merged.buckets().map(|(name, _)| name.clone());
    let mut catalog = merged.of_buckets(&names.collect::<Vec<_>>());
    // Unbound plugins are taken from the entry node alone, because removals of plugins are not reported.
    let plugins = own.plugins().map(|(digest, _)| Subject::Plugin(digest));
    catalog.merge(merged.only(&plugins.collect::<Vec<_>>()))?;
    Ok(catalog)
}

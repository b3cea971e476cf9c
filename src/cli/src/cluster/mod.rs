//! `rejoin cluster`.

pub(crate) mod change_progress;
pub(crate) mod departed;
pub(crate) mod inspection;
pub(crate) mod members;
pub mod reap;
pub mod repair;
pub(crate) mod scrub;

use crate::arguments::{ClusterCommand, Server};
use crate::connection::Connection;
use crate::output::{print_json, sibling, sibling_line};
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;
use std::collections::BTreeMap;

/// Buckets without enough owners that are named to people.
const SHORTAGES_SHOWN: usize = 10;

pub async fn run(command: ClusterCommand, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    match command {
        ClusterCommand::Status => status(&connection, server.json).await,
        ClusterCommand::Ring => ring(&connection, server.json).await,
        ClusterCommand::Preference { bucket, key } => {
            preference(bucket, key, &connection, server.json).await
        }
        ClusterCommand::Record { bucket, key } => {
            record(bucket, key, &connection, server.json).await
        }
        ClusterCommand::Repair(round) => repair::run(round, &connection, server.json).await,
        ClusterCommand::Departed { member, keys } => {
            departed::run(&connection, server, member.as_deref(), keys).await
        }
        ClusterCommand::Hints => inspection::hints(&connection, server.json).await,
        ClusterCommand::Transfers => inspection::transfers(&connection, server.json).await,
        ClusterCommand::Reap(round) => reap::run(round, &connection, server.json).await,
        ClusterCommand::Scrub(round) => scrub::run(round, &connection, server.json).await,
        other => members::run(other, &connection, server.json).await,
    }
}

async fn status(connection: &Connection, json: bool) -> anyhow::Result<()> {
    let asked = connection.request(proto::StatusRequest {});
    let status = connection.cluster().status(asked).await?.into_inner();
    let counters: BTreeMap<_, _> = status.counters.iter().collect();
    if json {
        let peers = status.peers.iter().map(|peer| {
            json!({
                "node": peer.node,
                "address": peer.address,
                "is_connected": peer.is_connected,
                "is_suspected": peer.is_suspected,
            })
        });
        let shortages = status.shortages.iter().map(|short| {
            json!({
                "bucket": short.bucket,
                "n": short.n,
                "partitions": short.partitions,
                "owners_min": short.owners_min,
            })
        });
        print_json(&json!({
            "node": status.node,
            "version": status.version,
            "uptime_ms": status.uptime_ms,
            "storage": status.storage,
            "durable_available": status.durable_available,
            "ring_hash": format!("{:016x}", status.ring_hash),
            "metadata_hash": format!("{:016x}", status.metadata_hash),
            "peers": peers.collect::<Vec<_>>(),
            "counters": counters,
            "departed": status.departed,
            "shortages": shortages.collect::<Vec<_>>(),
        }));
        return Ok(());
    }
    if !status.departed.is_empty() {
        outln!(
            "{} left the cluster by {}; its data is kept, see `rejoin cluster departed`",
            status.node,
            status.departed
        );
    }
    let seconds = status.uptime_ms / 1000;
    outln!(
        "{}  rejoin {}  up {seconds} s  storage {}",
        status.node,
        status.version,
        status.storage
    );
    outln!(
        "ring {:016x}  metadata {:016x}",
        status.ring_hash,
        status.metadata_hash
    );
    for peer in &status.peers {
        let state = match (peer.is_connected, peer.is_suspected) {
            (false, _) => "NOT CONNECTED",
            (true, true) => "connected, suspected",
            (true, false) => "connected",
        };
        outln!("peer {}  {}  {state}", peer.node, peer.address);
    }
    print_shortages(&status);
    for (name, value) in counters {
        outln!("{name} {value}");
    }
    Ok(())
}

fn print_shortages(status: &proto::StatusResponse) {
    for short in status.shortages.iter().take(SHORTAGES_SHOWN) {
        let proto::Shortage {
            bucket,
            n,
            partitions,
            partitions_total,
            owners_min,
        } = short;
        outln!(
            "bucket {bucket} lacks owners: {partitions} of {partitions_total} partitions have fewer than n = {n} that {} reaches, the fewest {owners_min}",
            status.node
        );
    }
    let more = status.shortages.len().saturating_sub(SHORTAGES_SHOWN);
    if more > 0 {
        outln!("{more} more buckets lack owners; --json lists them all");
    }
}

async fn ring(connection: &Connection, json: bool) -> anyhow::Result<()> {
    let asked = connection.request(proto::RingRequest {});
    let ring = connection.cluster().ring(asked).await?.into_inner();
    let mut first: BTreeMap<&str, usize> = BTreeMap::new();
    for owners in &ring.partitions {
        if let Some(owner) = owners.nodes.first() {
            *first.entry(owner).or_default() += 1;
        }
    }
    if json {
        let members = ring.members.iter().map(|member| {
            json!({"node": member.node, "weight": member.weight, "zone": member.zone, "address": member.address})
        });
        let partitions: Vec<_> = ring.partitions.iter().map(|owners| &owners.nodes).collect();
        print_json(&json!({
            "ring_hash": format!("{:016x}", ring.ring_hash),
            "members": members.collect::<Vec<_>>(),
            "partitions": partitions,
        }));
        return Ok(());
    }
    outln!(
        "ring {:016x}  {} partitions",
        ring.ring_hash,
        ring.partitions.len()
    );
    for member in &ring.members {
        let leads = first.get(member.node.as_str()).copied().unwrap_or(0);
        outln!(
            "{}  {}  weight {}  first of {leads} partitions",
            member.node,
            member.address,
            member.weight
        );
    }
    Ok(())
}

async fn preference(
    bucket: String,
    key: Bytes,
    connection: &Connection,
    json: bool,
) -> anyhow::Result<()> {
    let asked = connection.request(proto::PreferenceListRequest { bucket, key });
    let reply = connection
        .cluster()
        .preference_list(asked)
        .await?
        .into_inner();
    if json {
        print_json(&json!({"partition": reply.partition, "n": reply.n, "nodes": reply.nodes}));
        return Ok(());
    }
    outln!("partition {}", reply.partition);
    for (place, node) in reply.nodes.iter().enumerate() {
        let role = if place < reply.n as usize {
            "primary"
        } else {
            "fallback"
        };
        outln!("{node}  {role}");
    }
    Ok(())
}

async fn record(
    bucket: String,
    key: Bytes,
    connection: &Connection,
    json: bool,
) -> anyhow::Result<()> {
    let asked = connection.request(proto::LocalRecordRequest { bucket, key });
    let record = connection.cluster().local_record(asked).await?.into_inner();
    if json {
        let retained = record.retained.iter().map(|merge| {
            json!({
                "dot": merge.dot,
                "merged_by": merge.merged_by,
                "merged_at_ms": merge.merged_at_ms,
                "inputs": merge.inputs.iter().map(sibling).collect::<Vec<_>>(),
            })
        });
        print_json(&json!({
            "object_hash": format!("{:016x}", record.object_hash),
            "actors": record.actors,
            "siblings": record.siblings.iter().map(sibling).collect::<Vec<_>>(),
            "retained": retained.collect::<Vec<_>>(),
        }));
        return Ok(());
    }
    outln!(
        "object {:016x}  {} actors",
        record.object_hash,
        record.actors
    );
    for sibling in &record.siblings {
        outln!("{}", sibling_line(sibling));
    }
    for merge in &record.retained {
        outln!("kept: {} was merged from", merge.dot);
        for input in &merge.inputs {
            outln!("  {}", sibling_line(input).trim_start());
        }
    }
    Ok(())
}

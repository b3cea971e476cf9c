//! `Cluster.Explain`: explains the result of reading a key, from the records on its nodes.
//!
//! Asks the whole preference list at once, then reads the key as any client does, so the policy is asked anew.
//!
//! Invariant: it shows what is stored and stores nothing but what any get repairs.

use super::explain_fields;
use crate::node::Node;
use crate::node::lookup::properties_of;
use crate::peers::client::client;
use crate::plugins::host::PluginHost;
use crate::status;
use futures_util::future::join_all;
use rejoin_core::bucket::Properties;
use rejoin_core::causality::ancestry::lacks_ancestor;
use rejoin_core::causality::dot::Actor;
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::request::{GetError, GetRequest, ReadOptions};
use rejoin_core::coordinator::warning::Warning;
use rejoin_core::names::{Key, NodeId};
use rejoin_core::replica::backup_record::hints_of;
use rejoin_core::replica::merge_log::as_much_as_fits;
use rejoin_core::replica::record::MergeLogEntry;
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::placement::PreferenceList;
use rejoin_system::supervisor::blocking;
use rejoin_wire::inspection::{decode, decode_request, encode, encode_request};
use rejoin_wire::key_value::{decode_key, encode_get, encode_sibling, encode_stored};
use rejoin_wire::proto::{peer, v1 as proto};
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::Status;
use xxhash_rust::xxh3::xxh3_64;

/// How long another node may take to answer.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn explain(
    host: &PluginHost,
    asked: proto::ExplainRequest,
    timeout_ms: u64,
) -> Result<proto::ExplainResponse, Status> {
    let node = &*host.node;
    let key = decode_key(&asked.bucket, asked.key).map_err(status::of_request)?;
    let snapshot = node.snapshot();
    let properties = properties_of(node, key.bucket())?;
    let stored = snapshot.catalog.stored_key(key.clone());
    let partition = snapshot.placement.partition_of(&stored);
    let list = snapshot
        .placement
        .preference_list(partition, properties.chosen_replicas());
    let replicas_by_role = [
        (proto::ReplicaRole::Primary, &list.primaries),
        (proto::ReplicaRole::Fallback, &list.fallbacks),
        (proto::ReplicaRole::Pending, &list.pending),
    ];
    let replicas_by_role = replicas_by_role.into_iter();
    let replicas_by_role =
        replicas_by_role.flat_map(|(role, nodes)| nodes.iter().map(move |id| (role, id)));
    let views = join_all(replicas_by_role.map(|(role, id)| view(host, role, id, &key))).await;
    let (mut replicas, without_ancestor): (Vec<_>, Vec<_>) = views.into_iter().unzip();
    let steps = explain_fields::take_steps(&mut replicas);
    let without_ancestor = BTreeSet::from_iter(without_ancestor.into_iter().flatten());
    let request = GetRequest {
        key: key.clone(),
        options: ReadOptions::default(),
    };
    let found = node.shards.get(request, timeout_ms).await;
    let merges = Vec::from_iter(without_ancestor).join(", ");
    let (conflicts, removed, variants) = match (&found, properties.layout()) {
        (Ok(found), Some(layout)) => (
            explain_fields::conflicts(found, layout, node.clock.now().wall_ms),
            explain_fields::removed(found, &replicas, layout),
            explain_fields::rivals(found, &properties, node.clock.now().wall_ms),
        ),
        _ => Default::default(),
    };
    let (answer, unanswered) = match found {
        Ok(reply) => (Some(encode_get(&key, *reply, true)), String::new()),
        Err(error) => (None, error.to_string()),
    };
    let primaries = replicas.iter().take(list.primaries.len());
    let hashes = primaries.map(|replica| (replica.unreached.is_empty(), replica.object_hash));
    let mut hashes: Vec<_> = hashes.collect();
    hashes.dedup();
    Ok(proto::ExplainResponse {
        node: node.id().as_str().to_owned(),
        partition: u32::from(partition.0),
        n: copies(&properties, &list),
        is_equal: matches!(hashes[..], [(true, _)]),
        replicas,
        answer,
        unanswered,
        conflicts,
        removed,
        variants,
        steps,
        warnings: Vec::from_iter(
            (!merges.is_empty()).then(|| format!("in {merges}, {}", Warning::NoAncestor)),
        ),
    })
}

/// What the primaries that have answered hold of a key together.
pub struct PrimariesView {
    pub object: Object,
    /// The entries of their merge logs, which may repeat.
    pub merges: Vec<MergeLogEntry>,
    pub answered: usize,
}

/// Unlike a get, it runs no plugin.
pub async fn stored(node: &Node, key: &Key) -> Result<PrimariesView, Status> {
    let snapshot = node.snapshot();
    let replicas = properties_of(node, key.bucket())?.replicas();
    let stored = snapshot.catalog.stored_key(key.clone());
    let partition = snapshot.placement.partition_of(&stored);
    let primaries = snapshot.placement.primaries(partition, replicas);
    let asked = primaries.iter().filter(|id| node.reachability.reaches(id));
    let inspected = join_all(asked.map(|id| inspect(node, id, key))).await;
    let answered = inspected.iter().flatten().count();
    if answered == 0 {
        return Err(status::of_get(GetError::NoAnswer));
    }
    let mut object = Object::default();
    let mut merges = Vec::new();
    for replica in inspected.into_iter().flatten() {
        object.sync(replica.object);
        merges.extend(replica.replaced);
    }
    Ok(PrimariesView {
        object,
        merges,
        answered,
    })
}

async fn inspect(node: &Node, id: &NodeId, key: &Key) -> Result<Inspected, String> {
    if id != node.id() {
        return inspect_at(node, id, key).await;
    }
    let here = inspect_here(node, key.clone()).await;
    here.map_err(|error| error.to_string())
}

/// The `n` of a reply about one key. With replicas per zone, it counts the primaries of all zones.
pub fn copies(properties: &Properties, list: &PreferenceList) -> u32 {
    if properties.zoning.is_per_zone {
        list.primaries.len() as u32
    } else {
        u32::from(properties.n)
    }
}

/// Also returns the dots of the logged merges that lacked an ancestor.
async fn view(
    host: &PluginHost,
    role: proto::ReplicaRole,
    id: &NodeId,
    key: &Key,
) -> (proto::ReplicaView, Vec<String>) {
    let node = &*host.node;
    let (inspected, unreached) = match inspect(node, id, key).await {
        Ok(inspected) => (inspected, String::new()),
        Err(why) => (Inspected::default(), why),
    };
    let hints = inspected
        .hints
        .iter()
        .map(|(home, object)| proto::HintView {
            home: home.as_str().to_owned(),
            siblings: siblings(object),
        });
    let without_ancestor = inspected
        .replaced
        .iter()
        .filter(|merge| {
            merge.merged_by.is_some_and(|resolver| {
                lacks_ancestor(&merge.shown()) && host.plugins.library().takes_ancestor(resolver)
            })
        })
        .map(|merge| merge.dot.to_string())
        .collect();
    let retained = inspected.replaced.into_iter().map(encode_retained);
    let view = proto::ReplicaView {
        node: id.as_str().to_owned(),
        role: role.into(),
        zone: node.snapshot().placement.zone_of(id).to_owned(),
        unreached,
        siblings: siblings(&inspected.object),
        object_hash: xxh3_64(&inspected.object.encode()),
        actors: inspected.object.actors() as u32,
        actor: inspected.actor,
        retained: retained.collect(),
        hints: hints.collect(),
    };
    (view, without_ancestor)
}

fn siblings(object: &Object) -> Vec<proto::Sibling> {
    let versions = object.versions();
    versions
        .map(|(dot, version)| encode_stored(dot, version.clone()))
        .collect()
}

/// Encodes a merge log entry.
pub fn encode_retained(replaced: MergeLogEntry) -> proto::RetainedMerge {
    let inputs = replaced.named_inputs().map(|(dot, version)| {
        let dot = dot.map(|dot| dot.to_string()).unwrap_or_default();
        encode_sibling(dot, version.clone())
    });
    let noted = replaced.provenance.as_ref();
    proto::RetainedMerge {
        dot: replaced.dot.to_string(),
        merged_by: replaced
            .merged_by
            .map(|digest| digest.to_string())
            .unwrap_or_default(),
        merged_at_ms: replaced.merged_at_ms,
        inputs: inputs.collect(),
        epoch: noted.map_or(0, |noted| noted.epoch),
        fuel: noted.map_or(0, |noted| noted.fuel),
        node: noted
            .map(|noted| noted.node.to_string())
            .unwrap_or_default(),
        shown: noted.map_or(0, |noted| noted.shown as u32),
    }
}

/// One node's data for a key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Inspected {
    object: Object,
    /// The actor that the node would write the key as, in display form.
    actor: String,
    replaced: Vec<MergeLogEntry>,
    /// The hints that it keeps for other nodes.
    hints: Vec<(NodeId, Object)>,
}

/// This node's data for a key: its replica, from the shard, and its hints, from the disk.
async fn inspect_here(node: &Node, key: Key) -> Result<Inspected, StorageError> {
    let stopped = || StorageError::Failed("the node is going down".to_owned());
    let (record, replaced) = node.shards.inspect(key.clone()).await?;
    let snapshot = node.membership.snapshot();
    let store = node.store.clone();
    let hints = blocking("reading hints", move || {
        // The hints of a removed bucket with the same name do not belong to this bucket.
        let Some(id) = snapshot.catalog.bucket_id(key.bucket()) else {
            return Vec::new();
        };
        let key = key.within(id.stored().clone());
        let partition = snapshot.placement.partition_of(&key);
        let homes = snapshot.catalog.nodes().map(|(node, _)| node);
        hints_of(&store, homes, partition, &key)
    });
    Ok(Inspected {
        object: record.object,
        actor: record
            .header
            .as_ref()
            .map(Actor::to_string)
            .unwrap_or_default(),
        replaced,
        hints: hints.await.map_err(|_| stopped())?,
    })
}

/// Another node's data for a key, or why it could not be fetched.
async fn inspect_at(node: &Node, peer: &NodeId, key: &Key) -> Result<Inspected, String> {
    let Some(channel) = node.peers.reach(peer).await else {
        return Err("not connected".to_owned());
    };
    let mut client = client(channel);
    let asked = client.inspect(encode_request(key));
    let reply = match tokio::time::timeout(INSPECT_TIMEOUT, asked).await {
        Ok(Ok(reply)) => reply.into_inner(),
        Ok(Err(status)) => return Err(status.message().to_owned()),
        Err(_) => return Err(format!("no answer within {INSPECT_TIMEOUT:?}")),
    };
    let decoded = decode(reply).map_err(|error| error.to_string())?;
    let (object, replaced, actor, hints) = decoded;
    Ok(Inspected {
        object,
        actor,
        replaced,
        hints,
    })
}

/// This node's data for a key, for the peer that explains it.
pub async fn serve_inspect(
    node: &Node,
    request: peer::InspectRequest,
) -> Result<peer::InspectResponse, Status> {
    let key = decode_request(request);
    let key = key.map_err(|error| Status::invalid_argument(format!("the question {error}")))?;
    let held = inspect_here(node, key).await;
    let held = held.map_err(|error| Status::internal(error.to_string()))?;
    let Inspected {
        object,
        actor,
        replaced,
        hints,
    } = held;
    let response = encode((object, as_much_as_fits(replaced), actor, hints));
    Ok(response)
}

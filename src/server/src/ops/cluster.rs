//! `rejoin.v1.Cluster`: the status of this node and of its view of the ring, for operators and tests.
//!
//! `membership::rpc` has the methods that show and change the members.

use super::counters::{by_name, counters};
use super::explain::{copies, encode_retained, explain};
use super::metrics::collect;
use super::repairs;
use super::repairs::{reaping, together};
use super::scrub::Scrubber;
use crate::admission::deadline::timeout_ms;
use crate::admission::origin::origin;
use crate::admission::permission::Permission;
use crate::membership::attention;
use crate::membership::obstacles::obstacles;
use crate::membership::rpc as membership;
use crate::membership::rpc::Observer;
use crate::node::history::HistoryFilter;
use crate::node::lookup::properties_of;
use crate::node::{Node, usage};
use crate::plugins::host::PluginHost;
use crate::plugins::upgrades;
use crate::runtime::inbox::Input;
use crate::status;
use rejoin_core::bucket::zones::zone_sizes;
use rejoin_core::limits::N_MAX;
use rejoin_core::machine::activity::Activity;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::NodeId;
use rejoin_core::ring::member::Member;
use rejoin_core::ring::refill::Holding;
use rejoin_core::ring::replicas::Replicas;
use rejoin_security::roles::Role;
use rejoin_system::opaque::Opaque;
use rejoin_wire::bucket::replicas_per_zone;
use rejoin_wire::key_value::{decode_key, encode_stored};
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::cluster_server::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::{Request, Response, Status};
use xxhash_rust::xxh3::xxh3_64;

/// Reports the state and the activity of this node.
pub struct ClusterService {
    pub node: Arc<Node>,
    pub host: Arc<PluginHost>,
    pub scrubber: Opaque<Arc<Scrubber>>,
}

impl ClusterService {
    fn observer(&self) -> Observer<'_> {
        Observer {
            membership: &self.node.membership,
            peers: &self.node.peers,
            reachability: &self.node.reachability,
            clock: self.node.clock,
            is_disk_full: self.node.is_disk_full(),
        }
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn status(
        &self,
        request: Request<proto::StatusRequest>,
    ) -> Result<Response<proto::StatusResponse>, Status> {
        let node = &self.node;
        let permission = Permission::of(&request)?;
        let estimate = usage::estimate(node).await;
        let snapshot = node.snapshot();
        let doubted = node.shards.ask_all(Input::Doubted).await;
        let suspected: BTreeSet<NodeId> = doubted.into_iter().flatten().collect();
        let counters = counters(&self.host).await;
        let links = node.peers.all();
        let reached = links
            .iter()
            .filter(|(id, link)| link.is_connected() && !suspected.contains(id))
            .map(|(id, _)| id.clone());
        let reached = reached.chain([node.id().clone()]).collect();
        let mut shortages = shortages(&snapshot, &reached);
        shortages.retain(|shortage| permission.shows(&shortage.bucket));
        let mut warnings = Vec::new();
        for (name, bucket) in snapshot.catalog.buckets() {
            if permission.shows(name.as_str()) {
                let mut found = self.host.checks().skipped_checks(name, bucket);
                let library = self.host.plugins.library();
                found.extend(upgrades::faults_of(
                    library,
                    &snapshot.catalog,
                    name,
                    bucket,
                ));
                warnings.extend(found.iter().map(|text| format!("bucket {name}: {text}")));
            }
        }
        let peers = links.into_iter().map(|(id, link)| proto::Peer {
            node: id.as_str().to_owned(),
            address: match snapshot.catalog.node(&id) {
                Some(facts) => facts.peer_address.clone(),
                None => String::new(),
            },
            is_connected: link.is_connected(),
            is_suspected: suspected.contains(&id),
        });
        Ok(Response::new(proto::StatusResponse {
            node: node.id().as_str().to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: node.clock.uptime_ms(),
            peers: peers.collect(),
            ring_hash: snapshot.placement.hash(),
            metadata_hash: snapshot.hash,
            storage: node.store.name().to_owned(),
            durable_available: node.store.is_durable(),
            counters: by_name(counters),
            departed: snapshot.departure_cause(node.id()).unwrap_or_default(),
            obstacles: obstacles(&node.membership, &node.reachability),
            shortages,
            warnings,
            usage: estimate
                .by_name(&snapshot)
                .into_iter()
                .filter(|(name, _)| permission.shows(name.as_str()))
                .map(|(name, usage)| (name.to_string(), usage))
                .collect(),
        }))
    }

    async fn metrics(
        &self,
        request: Request<proto::MetricsRequest>,
    ) -> Result<Response<proto::MetricsResponse>, Status> {
        let permission = Permission::of(&request)?;
        let page = collect(&self.host).await.map_err(status::no_metrics)?;
        let mut samples = page.flatten();
        samples.retain(|sample| {
            let bucket = sample.labels.get("bucket");
            bucket.is_none_or(|bucket| permission.may(Role::Read, bucket))
        });
        Ok(Response::new(proto::MetricsResponse {
            node: self.node.id().as_str().to_owned(),
            at_ms: self.node.clock.now().wall_ms,
            samples,
        }))
    }

    async fn ring(
        &self,
        _: Request<proto::RingRequest>,
    ) -> Result<Response<proto::RingResponse>, Status> {
        let snapshot = self.node.snapshot();
        let placement = &snapshot.placement;
        let owners = |partition| proto::Owners {
            nodes: names(&placement.holders(partition)),
            zone_nodes: names(&placement.zone_holders(partition)),
            future: match placement.is_switched(partition) {
                true => Vec::new(),
                false => names(&placement.goal(partition, N_MAX)),
            },
        };
        let mut members = members(&snapshot);
        for (told, member) in members.iter_mut().zip(placement.members()) {
            told.process = self.node.process_of(&member.id);
        }
        Ok(Response::new(proto::RingResponse {
            members,
            token_time_ms: self.node.clock.now().wall_ms,
            partitions: placement.partitions().all().map(owners).collect(),
            ring_hash: placement.hash(),
            partition_count: u32::from(placement.partitions().count()),
            node: self.node.id().as_str().to_owned(),
            origin: origin(&snapshot),
        }))
    }

    async fn preference_list(
        &self,
        request: Request<proto::PreferenceListRequest>,
    ) -> Result<Response<proto::PreferenceListResponse>, Status> {
        let request = request.into_inner();
        let key = decode_key(&request.bucket, request.key).map_err(status::of_request)?;
        let snapshot = self.node.snapshot();
        let properties = properties_of(&self.node, key.bucket())?;
        let key = snapshot.catalog.stored_key(key);
        let partition = snapshot.placement.partition_of(&key);
        let list = snapshot
            .placement
            .preference_list(partition, properties.chosen_replicas());
        let mut nodes = names(&list.primaries);
        nodes.extend(names(&list.fallbacks));
        Ok(Response::new(proto::PreferenceListResponse {
            partition: u32::from(partition.0),
            nodes,
            n: copies(&properties, &list),
            pending: names(&list.pending),
            replicas_per_zone: replicas_per_zone(&properties),
        }))
    }

    async fn members(
        &self,
        _: Request<proto::MembersRequest>,
    ) -> Result<Response<proto::MembersResponse>, Status> {
        Ok(Response::new(membership::members(&self.observer())))
    }

    async fn change(
        &self,
        request: Request<proto::ChangeRequest>,
    ) -> Result<Response<proto::ChangeResponse>, Status> {
        let changed = membership::change(&self.observer(), request.into_inner()).await;
        changed.map(Response::new)
    }

    async fn set_policy(
        &self,
        request: Request<proto::SetPolicyRequest>,
    ) -> Result<Response<proto::SetPolicyResponse>, Status> {
        let policy = membership::set_policy(&self.observer(), request.into_inner()).await;
        let policy = Some(policy?);
        Ok(Response::new(proto::SetPolicyResponse { policy }))
    }

    async fn accept_loss(
        &self,
        request: Request<proto::AcceptLossRequest>,
    ) -> Result<Response<proto::AcceptLossResponse>, Status> {
        attention::accept_loss(&self.node.membership, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn anti_entropy(
        &self,
        request: Request<proto::AntiEntropyRequest>,
    ) -> Result<Response<proto::AntiEntropyResponse>, Status> {
        if request.into_inner().now {
            self.node.shards.tell_all(|| Input::ExchangeNow).await;
        }
        let status = together(&self.node.shards.ask_all(Input::Repairs).await);
        Ok(Response::new(proto::AntiEntropyResponse {
            rounds_finished: status.rounds_finished,
            finished_at_ms: status.finished_at_ms,
            keys_repaired: status.keys_repaired,
            exchanges: status.exchanges,
            exchanges_failed: status.exchanges_failed,
            is_in_progress: status.is_in_progress,
            exchanges_left: status.exchanges_left,
        }))
    }

    async fn hints(
        &self,
        _: Request<proto::HintsRequest>,
    ) -> Result<Response<proto::HintsResponse>, Status> {
        let hints = repairs::hints(&self.node.shards.ask_all(Input::Repairs).await);
        Ok(Response::new(hints))
    }

    async fn transfers(
        &self,
        _: Request<proto::TransfersRequest>,
    ) -> Result<Response<proto::TransfersResponse>, Status> {
        let transfers = repairs::transfers(self.node.shards.ask_all(Input::Repairs).await);
        Ok(Response::new(transfers))
    }

    async fn reap(
        &self,
        request: Request<proto::ReapRequest>,
    ) -> Result<Response<proto::ReapResponse>, Status> {
        if request.into_inner().now {
            self.node.shards.tell_all(|| Input::ReapNow).await;
        }
        let status = reaping(&self.node.shards.ask_all(Input::Repairs).await);
        let activity = self.node.shards.ask_all(Input::Activity).await;
        let sum = |of: fn(&Activity) -> u64| activity.iter().map(of).sum();
        Ok(Response::new(proto::ReapResponse {
            walks_finished: status.walks_finished,
            is_walking: status.is_walking,
            pending: status.pending as u64,
            granted: status.granted,
            refused: status.refused,
            tombstones_reaped: sum(|shard| shard.copies.tombstones_reaped),
            actors_retired: sum(|shard| shard.copies.actors_retired),
        }))
    }

    async fn explain(
        &self,
        request: Request<proto::ExplainRequest>,
    ) -> Result<Response<proto::ExplainResponse>, Status> {
        let timeout_ms = timeout_ms(request.metadata())?;
        let filter = HistoryFilter::new(
            &self.node,
            &Permission::of(&request)?,
            &request.get_ref().bucket,
        );
        let mut explained = explain(&self.host, request.into_inner(), timeout_ms).await?;
        if let Some(filter) = filter {
            filter.explain(&mut explained);
        }
        Ok(Response::new(explained))
    }

    async fn scrub(
        &self,
        request: Request<proto::ScrubRequest>,
    ) -> Result<Response<proto::ScrubResponse>, Status> {
        if request.into_inner().now {
            self.scrubber.begin();
        }
        let progress = self.scrubber.progress();
        Ok(Response::new(proto::ScrubResponse {
            walks_finished: progress.walks_finished,
            is_walking: progress.is_walking,
            items: progress.items,
            corrupt: progress.corrupt,
            failed: progress.failed,
        }))
    }

    async fn local_record(
        &self,
        request: Request<proto::LocalRecordRequest>,
    ) -> Result<Response<proto::LocalRecordResponse>, Status> {
        let filter = HistoryFilter::new(
            &self.node,
            &Permission::of(&request)?,
            &request.get_ref().bucket,
        );
        let request = request.into_inner();
        let key = decode_key(&request.bucket, request.key).map_err(status::of_request)?;
        let inspection = self
            .node
            .shards
            .inspect(key)
            .await
            .map_err(status::of_storage)?;
        let (record, retained) = inspection;
        let versions = record.object.versions();
        let mut record = proto::LocalRecordResponse {
            siblings: versions
                .map(|(dot, version)| encode_stored(dot, version.clone()))
                .collect(),
            object_hash: xxh3_64(&record.object.encode()),
            actors: record.object.actors() as u32,
            retained: retained.into_iter().map(encode_retained).collect(),
        };
        if let Some(filter) = filter {
            filter.local_record(&mut record);
        }
        Ok(Response::new(record))
    }
}

fn names(nodes: &[NodeId]) -> Vec<String> {
    nodes.iter().map(|node| node.as_str().to_owned()).collect()
}

fn members(snapshot: &Snapshot) -> Vec<proto::Member> {
    let member = |member: &Member| proto::Member {
        node: member.id.as_str().to_owned(),
        weight: u32::from(member.weight),
        zone: member.zone.clone(),
        process: 0,
        address: match snapshot.catalog.node(&member.id) {
            Some(facts) => facts.client_address.clone(),
            None => String::new(),
        },
    };
    snapshot.placement.members().iter().map(member).collect()
}

/// Partitions with fewer owners than required replicas, and the fewest owners in one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Missing {
    partitions: u32,
    owners_min: u32,
}

/// The buckets whose keys have fewer than n owners among the nodes that are reached.
fn shortages(snapshot: &Snapshot, reached: &BTreeSet<NodeId>) -> Vec<proto::Shortage> {
    let partitions_total = u32::from(snapshot.placement.partitions().count());
    let zones = zone_sizes(snapshot.placement.members()).len() as u32;
    let mut by_copies: BTreeMap<Replicas, Option<Missing>> = BTreeMap::new();
    let mut shortages = Vec::new();
    for (bucket, properties) in snapshot.catalog.buckets() {
        let replicas = properties.chosen_replicas();
        let n = u32::from(replicas.spread) + zones * u32::from(replicas.per_zone);
        let missing = by_copies.entry(replicas);
        let missing = missing.or_insert_with(|| missing_of(snapshot, reached, replicas, n));
        if let Some(missing) = missing {
            shortages.push(proto::Shortage {
                bucket: bucket.to_string(),
                n,
                partitions: missing.partitions,
                partitions_total,
                owners_min: missing.owners_min,
            });
        }
    }
    shortages
}

fn missing_of(
    snapshot: &Snapshot,
    reached: &BTreeSet<NodeId>,
    replicas: Replicas,
    n: u32,
) -> Option<Missing> {
    let placement = &snapshot.placement;
    let owners = placement.partitions().all().map(|partition| {
        let primaries = placement.primaries(partition, replicas).into_iter();
        primaries
            .filter(|node| {
                reached.contains(node)
                    && placement.holding(partition, replicas, node) == Holding::Whole
            })
            .count() as u32
    });
    let few: Vec<u32> = owners.filter(|count| *count < n).collect();
    Some(Missing {
        partitions: few.len() as u32,
        owners_min: few.iter().copied().min()?,
    })
}

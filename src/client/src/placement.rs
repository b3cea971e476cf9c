//! The ring as a client has downloaded it: from a key to the nodes to ask, in order (Dynamo 4.3, 6.4).
//!
//! An immutable snapshot. Sends nothing; the caller supplies the health of the nodes.
//!
//! Invariant: the client and the nodes map a key to its partition with the same code. The candidates include every
//! primary, and no address twice.

use crate::tls::is_secured;
use crate::token_source::TokenSource;
use rejoin_core::coordinator::token::WriteToken;
use rejoin_core::limits::{CLIENT_ATTEMPTS_MAX, MEMBERS_MAX};
use rejoin_core::names::{Key, NameError, NodeId};
use rejoin_core::ring::partition::{PartitionId, Partitions, PartitionsError, Token};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

/// Nodes of the client's zone that are preferred without being primaries. Few, so that attempts are left if the zone is down.
const ZONE_NEIGHBOURS_MAX: usize = 3;

/// Members and owners at one moment. Two tables are equal if they route alike.
#[derive(Debug, Clone)]
pub struct RoutingTable {
    partitions: Partitions,
    /// By partition, best first.
    owners: Vec<Vec<NodeId>>,
    /// The same for buckets with replicas per zone; each is empty unless all members have zones.
    zone_owners: Vec<Vec<NodeId>>,
    targets: BTreeMap<NodeId, Target>,
    /// Every member with its zone, sorted by name.
    zones: Vec<(NodeId, String)>,
    hash: u64,
    tokens: TokenSource,
}

impl PartialEq for RoutingTable {
    fn eq(&self, other: &Self) -> bool {
        let Self {
            partitions,
            owners,
            zone_owners,
            targets,
            zones,
            hash,
            tokens: _,
        } = self;
        *hash == other.hash
            && *partitions == other.partitions
            && *owners == other.owners
            && *zone_owners == other.zone_owners
            && *targets == other.targets
            && *zones == other.zones
    }
}

impl Eq for RoutingTable {}

/// How many copies of each key a bucket keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CopyCount {
    /// In all zones together.
    pub n: u8,
    /// 0: the bucket has no replicas per zone.
    pub per_zone: u8,
}

/// What decides the order of a request's candidates.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RouteRequest<'a> {
    /// None: the request is about no key.
    pub key: Option<(&'a Key, CopyCount)>,
    /// The client's own.
    pub zone: Option<&'a str>,
    pub fastest: Option<&'a NodeId>,
    /// The primaries are tried by rank.
    pub is_ordered: bool,
    /// A random number, which spreads the load over equal nodes.
    pub turn: usize,
}

/// Where a request is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub url: Arc<str>,
    /// The node at this address; none if another node is used because the intended node's address is unknown.
    pub node: Option<NodeId>,
}

/// Why a ring was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error("its {0}")]
    Partitions(#[from] PartitionsError),
    #[error("it names {count} partitions and the owners of {found}")]
    Count { count: u32, found: usize },
    #[error("it has {0} members, the limit is {MEMBERS_MAX}")]
    Members(usize),
    #[error("a name of a node was refused: {0}")]
    Name(#[from] NameError),
    #[error("partition {0} has no owner that is a member")]
    Owners(u16),
}

impl RoutingTable {
    /// Validates the ring returned by the node at `answered`. `addresses` override those in the ring. Requests for
    /// members without an address go to that node.
    pub fn of(
        ring: proto::RingResponse,
        answered: &Arc<str>,
        addresses: &BTreeMap<String, String>,
    ) -> Result<Self, PlacementError> {
        let found = ring.partitions.len();
        let count = ring.partition_count;
        if usize::try_from(count) != Ok(found) {
            return Err(PlacementError::Count { count, found });
        }
        let partitions = Partitions::new(u16::try_from(found).unwrap_or(u16::MAX))?;
        if ring.members.len() > MEMBERS_MAX {
            return Err(PlacementError::Members(ring.members.len()));
        }
        let mut targets = BTreeMap::new();
        let mut zones = BTreeMap::new();
        let mut processes = BTreeMap::new();
        for member in ring.members {
            let node = NodeId::new(&member.node)?;
            let known = addresses.get(&member.node).unwrap_or(&member.address);
            let target = match known.is_empty() && ring.node != member.node {
                true => Target {
                    url: Arc::clone(answered),
                    node: None,
                },
                false => Target {
                    url: match known.is_empty() {
                        true => Arc::clone(answered),
                        false => url(known, scheme_of(answered)),
                    },
                    node: Some(node.clone()),
                },
            };
            zones.insert(node.clone(), member.zone);
            processes.insert(node.clone(), member.process);
            targets.insert(node, target);
        }
        let members = |names: &[String]| {
            let mut nodes = Vec::new();
            for name in names {
                if let Some((node, _)) = targets.get_key_value(&NodeId::new(name)?) {
                    nodes.push(node.clone()); // One text for each name.
                }
            }
            Ok::<_, NameError>(nodes)
        };
        let mut owners = Vec::with_capacity(found);
        let mut zone_owners = Vec::with_capacity(found);
        for (partition, named) in ring.partitions.into_iter().enumerate() {
            let nodes = members(&named.nodes)?;
            if nodes.is_empty() {
                return Err(PlacementError::Owners(partition as u16));
            }
            owners.push(nodes);
            zone_owners.push(members(&named.zone_nodes)?);
        }
        Ok(Self {
            partitions,
            owners,
            zone_owners,
            targets,
            zones: zones.into_iter().collect(),
            hash: ring.ring_hash,
            tokens: TokenSource {
                time_ms: ring.token_time_ms,
                received_at: Instant::now(),
                processes,
            },
        })
    }

    /// The ring hash; equal to the nodes' hash while the ring is unchanged.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    pub fn partition_of(&self, key: &Key) -> PartitionId {
        self.partitions.of(Token::of(key))
    }

    /// The nodes that keep the `n` copies of a key, best first.
    pub fn primaries(&self, key: &Key, n: u8) -> &[NodeId] {
        let owners = &self.owners[usize::from(self.partition_of(key).0)];
        &owners[..owners.len().min(usize::from(n))]
    }

    /// The node to which a client in `zone` sends a conditional write first. For the command line.
    #[doc(hidden)]
    pub fn first_primary(&self, key: &Key, per_zone: u8, zone: &str) -> Option<&NodeId> {
        let request = RouteRequest {
            key: Some((key, CopyCount { n: 1, per_zone })),
            zone: Some(zone),
            is_ordered: true,
            ..RouteRequest::default()
        };
        self.ranked_primaries(request).first().copied()
    }

    /// A new token for a write that goes to `asked` first. The deciders of a local quorum are in that node's zone.
    pub(crate) fn write_token(
        &self,
        request: RouteRequest<'_>,
        is_local: bool,
        asked: Option<&NodeId>,
    ) -> Option<WriteToken> {
        let (key, copies) = request.key?;
        let now = Instant::now();
        let mut primaries = self.zone_primaries(key, copies.per_zone);
        if primaries.is_empty() {
            return self.tokens.issue(self.primaries(key, copies.n), now);
        }
        if is_local {
            let first = asked.or_else(|| self.ranked_primaries(request).first().copied())?;
            primaries.retain(|node| self.zone_of(node) == self.zone_of(first));
        }
        self.tokens.issue(primaries, now)
    }

    /// Every member, with the target for its requests.
    pub fn targets(&self) -> impl Iterator<Item = (&NodeId, &Target)> {
        self.targets.iter()
    }

    /// The candidate nodes for `key`, best first: `fastest` if it stores the key (Dynamo 5); the other primaries,
    /// starting at index `turn` to spread the load; then all other nodes, which can forward the request. Nodes for
    /// which `is_avoided` is true come last.
    pub fn candidates(
        &self,
        key: &Key,
        n: u8,
        fastest: Option<&NodeId>,
        turn: usize,
        is_avoided: impl Fn(&str) -> bool,
    ) -> Vec<Target> {
        let request = RouteRequest {
            key: Some((key, CopyCount { n, per_zone: 0 })),
            fastest,
            turn,
            ..RouteRequest::default()
        };
        self.first_candidates(request, usize::MAX, is_avoided)
    }

    /// As `candidates`, with the client's zone first among the primaries and among the others, and no more than a request can try.
    pub(crate) fn route(
        &self,
        request: RouteRequest<'_>,
        is_avoided: impl Fn(&str) -> bool,
    ) -> Vec<Target> {
        self.first_candidates(request, CLIENT_ATTEMPTS_MAX as usize, is_avoided)
    }

    fn first_candidates(
        &self,
        request: RouteRequest<'_>,
        count: usize,
        is_avoided: impl Fn(&str) -> bool,
    ) -> Vec<Target> {
        let members = || rotated(&self.zones, request.turn);
        let neighbours = request
            .zone
            .into_iter()
            .flat_map(|own| members().filter(move |(_, zone)| zone == own));
        let others = neighbours
            .take(ZONE_NEIGHBOURS_MAX)
            .chain(members())
            .map(|(node, _)| node);
        let mut seen = BTreeSet::new();
        let (mut well, avoided): (Vec<Target>, Vec<Target>) = self
            .ranked_primaries(request)
            .into_iter()
            .chain(others)
            .filter_map(|node| self.targets.get(node))
            .filter(|target| seen.insert(&*target.url))
            .take(count)
            .cloned()
            .partition(|target| !is_avoided(&target.url));
        well.extend(avoided);
        well
    }

    /// The primaries of the request's key, in the order in which they are tried.
    fn ranked_primaries(&self, request: RouteRequest<'_>) -> Vec<&NodeId> {
        let Some((key, copies)) = request.key else {
            return Vec::new();
        };
        let mut primaries = self.zone_primaries(key, copies.per_zone);
        // A local quorum is that of the zone that is asked, so the reads and writes of a key stay in one zone: the client's
        // own, or else the first by rank.
        let mut zones: Vec<&str> = primaries.iter().map(|node| self.zone_of(node)).collect();
        if primaries.is_empty() {
            primaries.extend(self.primaries(key, copies.n));
            if request.is_ordered {
                return primaries;
            }
        }
        if let Some(own) = request.zone {
            zones.insert(0, own);
        }
        let zone_rank = |node: &NodeId| {
            zones
                .iter()
                .position(|zone| *zone == self.zone_of(node))
                .unwrap_or(zones.len())
        };
        primaries.sort_by_key(|node| zone_rank(node));
        if !request.is_ordered {
            for equals in primaries.chunk_by_mut(|one, other| zone_rank(one) == zone_rank(other)) {
                equals.rotate_left(request.turn % equals.len());
                equals.sort_by_key(|node| Some(*node) != request.fastest);
            }
        }
        primaries
    }

    /// The first `per_zone` owners of each zone, by rank.
    fn zone_primaries(&self, key: &Key, per_zone: u8) -> Vec<&NodeId> {
        let mut primaries: Vec<&NodeId> = Vec::new();
        for node in &self.zone_owners[usize::from(self.partition_of(key).0)] {
            let in_zone = primaries
                .iter()
                .filter(|other| self.zone_of(other) == self.zone_of(node));
            if in_zone.count() < usize::from(per_zone) {
                primaries.push(node);
            }
        }
        primaries
    }

    fn zone_of(&self, node: &NodeId) -> &str {
        let found = self.zones.binary_search_by_key(&node, |(member, _)| member);
        found.map_or("", |index| &self.zones[index].1)
    }
}

fn rotated<T>(items: &[T], turn: usize) -> impl Iterator<Item = &T> {
    let start = turn.checked_rem(items.len()).unwrap_or(0);
    items[start..].iter().chain(&items[..start])
}

/// An address with its scheme, which configurations leave out.
pub fn url(address: &str, scheme: &str) -> Arc<str> {
    match address.contains("://") {
        true => address.into(),
        false => format!("{scheme}://{address}").into(),
    }
}

/// The URL scheme of the responding node; all nodes of a cluster use the same scheme.
pub fn scheme_of(url: &str) -> &'static str {
    match is_secured(url) {
        true => "https",
        false => "http",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::names::BucketName;
    use rejoin_core::ring::member::Member;
    use rejoin_core::ring::preference::Ring;

    const ANSWERED: &str = "http://answered:1";

    fn ring(nodes: usize) -> Ring {
        let member = |place| Member {
            id: NodeId::new(&format!("n{place}")).expect("a name"),
            weight: 1,
            zone: String::new(),
        };
        let partitions = Partitions::new(64).expect("in bounds");
        Ring::new(partitions, (0..nodes).map(member).collect()).expect("a ring")
    }

    /// The ring as n0 returns it; n0 knows the addresses of all nodes except n1.
    fn told(ring: &Ring) -> proto::RingResponse {
        let member = |member: &Member| proto::Member {
            node: member.id.as_str().to_owned(),
            weight: 1,
            zone: String::new(),
            address: match member.id.as_str() {
                "n1" => String::new(),
                name => format!("{name}:7001"),
            },
            process: 0,
        };
        let owners = |partition| proto::Owners {
            nodes: ring
                .primaries(partition, u8::MAX)
                .map(|id| id.as_str().to_owned())
                .collect(),
            future: Vec::new(),
            zone_nodes: Vec::new(),
        };
        proto::RingResponse {
            members: ring.members().iter().map(member).collect(),
            partitions: ring.partitions().all().map(owners).collect(),
            ring_hash: ring.hash(),
            partition_count: 64,
            node: "n0".to_owned(),
            origin: String::new(),
            token_time_ms: 0,
        }
    }

    fn placement(ring: &Ring) -> RoutingTable {
        RoutingTable::of(told(ring), &ANSWERED.into(), &BTreeMap::new()).expect("a ring")
    }

    fn keys() -> impl Iterator<Item = Key> {
        let bucket = BucketName::new("carts").expect("a name");
        (0..200).map(move |number: u32| {
            Key::new(bucket.clone(), number.to_string().into()).expect("a key")
        })
    }

    fn urls(targets: &[Target]) -> Vec<&str> {
        targets.iter().map(|target| &*target.url).collect()
    }

    #[test]
    fn the_other_nodes_are_dialled_as_the_one_that_answered_was() {
        let answered = "https://answered:1".into();
        let placement = RoutingTable::of(told(&ring(3)), &answered, &BTreeMap::new());
        let placement = placement.expect("a ring");
        let mut urls: Vec<&str> = placement
            .targets()
            .map(|(_, target)| &*target.url)
            .collect();
        urls.sort_unstable();
        assert_eq!(
            urls,
            ["https://answered:1", "https://n0:7001", "https://n2:7001"]
        );
    }

    #[test]
    fn a_key_is_placed_as_the_nodes_place_it() {
        let ring = ring(7);
        let placement = placement(&ring);
        assert_eq!(placement.hash(), ring.hash());
        for key in keys() {
            let partition = ring.partition_of(&key);
            assert_eq!(placement.partition_of(&key), partition);
            let primaries: Vec<_> = ring.primaries(partition, 3).cloned().collect();
            assert_eq!(placement.primaries(&key, 3), primaries);
        }
    }

    #[test]
    fn everybody_is_asked_once_and_the_primaries_first() {
        let placement = placement(&ring(7));
        for (turn, key) in keys().enumerate() {
            let candidates = placement.candidates(&key, 3, None, turn, |_| false);
            assert_eq!(candidates.len(), 7);
            let primaries = placement.primaries(&key, 3);
            let first: BTreeSet<_> = urls(&candidates[..3]).into_iter().collect();
            let expected = primaries.iter().map(|node| &*placement.targets[node].url);
            assert_eq!(first, expected.collect());
            assert_eq!(
                candidates[0].url,
                placement.targets[&primaries[turn % 3]].url
            );
        }
    }

    #[test]
    fn the_fastest_is_first_if_it_keeps_the_key() {
        let placement = placement(&ring(7));
        for key in keys() {
            let primaries = placement.primaries(&key, 3);
            for (node, target) in placement.targets() {
                let candidates = placement.candidates(&key, 3, Some(node), 0, |_| false);
                let leads = candidates[0].url == target.url;
                assert_eq!(
                    leads,
                    primaries.contains(node) && (leads || node != &primaries[0])
                );
                assert_eq!(candidates.len(), 7);
            }
        }
    }

    /// Node `i` is in the zone `z{i % 2}`. Every partition has the owners 0, 1, 2, and the per-zone owners 5 down to 0.
    fn zoned(members: usize, partitions: usize) -> RoutingTable {
        let name = |number: usize| format!("n{number}");
        let member = |number: usize| proto::Member {
            node: name(number),
            weight: 1,
            zone: format!("z{}", number % 2),
            address: name(number),
            process: number as u64,
        };
        let owners = proto::Owners {
            nodes: (0..3).map(name).collect(),
            zone_nodes: (0..6).rev().map(name).collect(),
            ..proto::Owners::default()
        };
        let ring = proto::RingResponse {
            members: (0..members).map(member).collect(),
            partitions: vec![owners; partitions],
            partition_count: partitions as u32,
            token_time_ms: 1,
            ..proto::RingResponse::default()
        };
        RoutingTable::of(ring, &ANSWERED.into(), &BTreeMap::new()).expect("a ring")
    }

    #[test]
    fn primaries_of_one_zone_come_first() {
        let table = zoned(6, 4);
        let key = keys().next().unwrap();
        for (zone, per_zone, is_ordered, expected) in [
            (Some("z0"), 0, false, "201435"),
            (Some("z1"), 0, true, "012354"),
            (Some("z0"), 2, false, "243501"),
            (Some("z0"), 2, true, "425301"),
            (None, 2, false, "352410"),
            (Some("elsewhere"), 2, true, "534210"),
        ] {
            let request = RouteRequest {
                key: Some((&key, CopyCount { n: 3, per_zone })),
                zone,
                fastest: None,
                is_ordered,
                turn: 1,
            };
            let order = urls(&table.route(request, |_| false))
                .concat()
                .replace("http://n", "");
            assert_eq!(order, expected, "{request:?}");
        }
    }

    #[test]
    fn deciders_are_the_first_primaries_of_the_quorum() {
        let table = zoned(6, 4);
        let key = keys().next().unwrap();
        let n1 = NodeId::new("n1").unwrap();
        for (n, per_zone, is_local, asked, expected) in [
            (3, 0, false, Some(&n1), Some([0, 1, 2])),
            (2, 0, false, None, None),
            (4, 2, false, None, Some([5, 4, 3])),
            (4, 2, true, None, None),
            (6, 3, true, None, Some([4, 2, 0])),
            (6, 3, true, Some(&n1), Some([5, 3, 1])),
        ] {
            let request = RouteRequest {
                key: Some((&key, CopyCount { n, per_zone })),
                zone: Some("z0"),
                turn: 1,
                ..RouteRequest::default()
            };
            let token = table.write_token(request, is_local, asked);
            assert_eq!(token.map(|it| it.deciders), expected, "{request:?}");
        }
    }

    #[test]
    fn route_in_the_largest_ring_is_short_and_leaves_the_zone() {
        let table = zoned(MEMBERS_MAX, rejoin_core::limits::PARTITIONS_MAX as usize);
        let request = RouteRequest {
            zone: Some("z1"),
            ..RouteRequest::default()
        };
        let route = table.route(request, |_| false);
        let zones: Vec<_> = route
            .iter()
            .map(|it| table.zone_of(it.node.as_ref().unwrap()))
            .collect();
        assert_eq!(zones.len(), CLIENT_ATTEMPTS_MAX as usize);
        assert_eq!(zones[..4], ["z1", "z1", "z1", "z0"]);
    }

    #[test]
    fn who_is_avoided_comes_last() {
        let placement = placement(&ring(7));
        for key in keys() {
            let primaries = placement.primaries(&key, 3);
            let avoided = placement.targets[&primaries[0]].url.clone();
            let fastest = Some(&primaries[0]);
            let candidates = placement.candidates(&key, 3, fastest, 0, |url| *url == *avoided);
            assert_eq!(
                candidates[6].url, avoided,
                "it may be the only one that is up"
            );
        }
    }

    #[test]
    fn the_node_that_answered_stands_in_for_an_unknown_address() {
        let ring = ring(3);
        let known = placement(&ring);
        let n1 = &known.targets[&NodeId::new("n1").expect("a name")];
        assert_eq!((&*n1.url, &n1.node), (ANSWERED, &None));
        let mut nameless = told(&ring);
        nameless
            .members
            .iter_mut()
            .for_each(|member| member.address.clear());
        let one = RoutingTable::of(nameless, &ANSWERED.into(), &BTreeMap::new()).expect("a ring");
        for key in keys() {
            assert_eq!(
                urls(&one.candidates(&key, 3, None, 1, |_| false)),
                [ANSWERED]
            );
        }
        let given = [("n1".to_owned(), "elsewhere:9".to_owned())].into();
        let given = RoutingTable::of(told(&ring), &ANSWERED.into(), &given).expect("a ring");
        let n1 = &given.targets[&NodeId::new("n1").expect("a name")];
        assert_eq!(&*n1.url, "http://elsewhere:9");
    }

    #[test]
    fn a_ring_that_cannot_be_is_not_believed() {
        let good = told(&ring(3));
        let refuse = |change: fn(&mut proto::RingResponse)| {
            let mut bad = good.clone();
            change(&mut bad);
            RoutingTable::of(bad, &ANSWERED.into(), &BTreeMap::new()).expect_err("it is refused")
        };
        refuse(|ring| ring.partition_count = 63);
        refuse(|ring| ring.partitions[5].nodes.clear());
        refuse(|ring| ring.partitions[5].nodes = vec!["stranger".to_owned()]);
        refuse(|ring| ring.members[0].node = "NOT A NAME".to_owned());
        refuse(|ring| ring.members = vec![ring.members[0].clone(); MEMBERS_MAX + 1]);
        refuse(|ring| {
            ring.partitions.clear();
            ring.partition_count = 0;
        });
        refuse(|ring| {
            ring.partitions = vec![ring.partitions[0].clone(); 70_000];
            ring.partition_count = 70_000;
        });
    }
}

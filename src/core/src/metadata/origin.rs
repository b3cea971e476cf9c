//! Tells two clusters apart that have the same name, or even the same configuration files, as after a trial run or a rebuild.
//!
//! Disk ids are random, and a cluster never forgets one. So two nodes are of different clusters if neither knows any of the other's
//! first disks, although they know those nodes. Later disks prove nothing: an empty node introduces itself to both. Founders that lost
//! their disks and were given buckets before they met the others look like another cluster too. They are let in if merging those
//! buckets changes none that exists.
//!
//! Invariant: a node that has never had a bucket fits every cluster.

use super::catalog::Catalog;
use super::departure::DiskId;
use super::first_disks::FirstDisks;
use super::row::{Edit, Fact, Row, Subject, decode_bucket_name};
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::BUCKETS_MAX;
use crate::names::{BucketName, NodeId};
use crate::ring::change::ChangeId;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

const FORMAT: u8 = 1;
/// The current disks that a handshake names, beginning with those of the two nodes that meet.
const DISKS_MAX: usize = 32;

/// What a node that has had buckets says about its cluster in a handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterOrigin {
    /// The first change of the ring, if it is still remembered.
    founding: Option<ChangeId>,
    first_disks: Option<FirstDisks>,
    disks: Vec<(NodeId, DiskId)>,
    /// Empty unless the node still waits for a founder, and has neither removed a bucket nor changed the ring.
    early_buckets: Vec<EarlyBucket>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct EarlyBucket {
    name: BucketName,
    edits: u64,
    definition: u64,
}

/// Why two nodes must not talk. Completes a sentence that names them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OtherCluster {
    #[error("were founded with different `members`, and both have buckets")]
    Members,
    #[error("have data folders of two different clusters with the same name")]
    Disks,
    #[error("have data folders of two different clusters, each with its own bucket {0}")]
    Bucket(BucketName),
}

impl ClusterOrigin {
    /// `meeting` has the disks of this node and, if known, of its peer.
    pub fn of(catalog: &Catalog, meeting: &[(NodeId, DiskId)]) -> Option<Self> {
        let change = catalog.change()?;
        let first_disks = recorded(catalog).cloned().or_else(|| to_record(catalog));
        if first_disks.is_none() && !has_own_buckets(catalog) {
            return None;
        }
        let members = change
            .members
            .iter()
            .map(|member| (member.id.clone(), catalog.disk(&member.id)));
        let is_early = change.version == 1
            && catalog.unheard_members().next().is_some()
            && catalog.bucket_rows().count() <= BUCKETS_MAX
            && catalog
                .bucket_rows()
                .all(|(_, row)| is_first_generation(row));
        let early_buckets = catalog
            .bucket_rows()
            .take_while(|_| is_early)
            .map(|(name, row)| EarlyBucket {
                name: name.clone(),
                edits: row.edit.count,
                definition: xxh3_64(&row.encode_fact()),
            });
        Some(Self {
            founding: change.founding(),
            first_disks,
            disks: meeting
                .iter()
                .cloned()
                .chain(members)
                .filter(|(node, disk)| knows(catalog, node, *disk))
                .take(DISKS_MAX)
                .collect(),
            early_buckets: early_buckets.collect(),
        })
    }

    /// Checks a peer's origin against the local catalog. The peer checks the other way round.
    pub fn check(&self, catalog: &Catalog) -> Result<(), OtherCluster> {
        if recorded(catalog)
            .zip(self.first_disks.as_ref())
            .is_some_and(|(ours, theirs)| ours.overlaps(theirs))
        {
            return Ok(());
        }
        let Some(own) = Self::of(catalog, &[]) else {
            return Ok(());
        };
        if own
            .founding
            .zip(self.founding)
            .is_some_and(|(own, theirs)| own != theirs)
        {
            return Err(OtherCluster::Members);
        }
        let Some((ours, theirs)) = own.first_disks.as_ref().zip(self.first_disks.as_ref()) else {
            return Ok(());
        };
        let is_kin = is_known(catalog, ours, theirs)
            || ours
                .iter()
                .any(|(node, disk)| self.disks.contains(&(node.clone(), disk)));
        let disagrees = theirs
            .iter()
            .any(|(node, _)| catalog.disk(node).is_unique())
            || ours
                .iter()
                .any(|(node, _)| self.disks.iter().any(|(named, _)| named == node));
        if is_kin || !disagrees {
            return Ok(());
        }
        // A node that has only begun to hear of its cluster cannot compare buckets yet.
        if (own.early_buckets.is_empty() && self.early_buckets.is_empty())
            || !catalog.has_had_buckets()
        {
            return Err(OtherCluster::Disks);
        }
        match self
            .early_buckets
            .iter()
            .find(|bucket| !bucket.fits(catalog))
        {
            Some(bucket) => Err(OtherCluster::Bucket(bucket.name.clone())),
            None => Ok(()),
        }
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.byte(FORMAT);
        writer.fixed(self.founding.map_or(0, |id| id.0));
        writer.byte(u8::from(self.first_disks.is_some()));
        if let Some(first) = &self.first_disks {
            first.encode(&mut writer);
        }
        writer.number(self.disks.len() as u64);
        for (node, disk) in &self.disks {
            writer.node(node);
            writer.fixed(disk.0);
        }
        writer.number(self.early_buckets.len() as u64);
        for bucket in &self.early_buckets {
            writer.bytes(bucket.name.as_str().as_bytes());
            writer.number(bucket.edits);
            writer.fixed(bucket.definition);
        }
        writer.finish()
    }

    /// Ignores what a later release appends.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.format(FORMAT)?;
        let mut origin = Self {
            founding: Some(ChangeId(reader.fixed()?)).filter(|id| id.0 != 0),
            first_disks: match reader.number_max("a flag", 1)? {
                0 => None,
                _ => Some(FirstDisks::decode(&mut reader)?),
            },
            disks: Vec::new(),
            early_buckets: Vec::new(),
        };
        for _ in 0..reader.number_max("disks", DISKS_MAX)? {
            origin.disks.push((reader.node()?, DiskId(reader.fixed()?)));
        }
        for _ in 0..reader.number_max("buckets", BUCKETS_MAX)? {
            origin.early_buckets.push(EarlyBucket {
                name: decode_bucket_name(&mut reader)?,
                edits: reader.number()?,
                definition: reader.fixed()?,
            });
        }
        Ok(origin)
    }
}

impl EarlyBucket {
    /// Whether a merge would neither delete its keys, nor change the catalog's bucket of this name.
    fn fits(&self, catalog: &Catalog) -> bool {
        catalog
            .row(&Subject::Bucket(self.name.clone()))
            .is_none_or(|row| {
                is_first_generation(row)
                    && (row.edit.count > self.edits
                        || xxh3_64(&row.encode_fact()) == self.definition)
            })
    }
}

/// Gives a catalog with buckets its identity, if it has none.
pub fn record_first_disks(catalog: &mut Catalog) {
    if recorded(catalog).is_none()
        && let Some(disks) = to_record(catalog)
        && let Some(by) = catalog.change().map(|change| change.members[0].id.clone())
    {
        catalog.insert(
            Subject::FirstDisks,
            Row::new(Edit { count: 1, by }, Fact::FirstDisks(disks)),
        );
    }
}

/// Whether some rows may be of another cluster. Only [`check_whole`] can tell then.
pub fn is_doubtful(catalog: &Catalog, rows: &Catalog) -> bool {
    recorded(catalog)
        .zip(recorded(rows))
        .is_some_and(|(ours, theirs)| {
            !is_known(catalog, ours, theirs) && !is_known(rows, theirs, ours)
        })
}

/// Checks two whole catalogs against each other.
pub fn check_whole(one: &Catalog, other: &Catalog) -> Result<(), OtherCluster> {
    [(one, other), (other, one)]
        .into_iter()
        .try_for_each(|(from, to)| {
            ClusterOrigin::of(from, &[])
                .ok_or(OtherCluster::Disks)?
                .check(to)
        })
}

fn recorded(catalog: &Catalog) -> Option<&FirstDisks> {
    match catalog.fact(&Subject::FirstDisks)? {
        Fact::FirstDisks(disks) => Some(disks),
        _ => None,
    }
}

fn to_record(catalog: &Catalog) -> Option<FirstDisks> {
    let members = &catalog
        .change()
        .filter(|_| has_own_buckets(catalog))?
        .members;
    FirstDisks::among(
        members
            .iter()
            .map(|member| (catalog.disk(&member.id), member.id.clone())),
    )
}

/// A new disk may get single rows before the whole catalog.
fn has_own_buckets(catalog: &Catalog) -> bool {
    catalog
        .bucket_rows()
        .any(|(_, row)| catalog.node(&row.edit.by).is_some())
}

fn is_known(catalog: &Catalog, its_own: &FirstDisks, theirs: &FirstDisks) -> bool {
    its_own.overlaps(theirs) || theirs.iter().any(|(node, disk)| knows(catalog, node, disk))
}

fn is_first_generation(row: &Row) -> bool {
    matches!(&row.fact, Fact::Bucket(bucket) if bucket.generation == 0)
}

fn knows(catalog: &Catalog, node: &NodeId, disk: DiskId) -> bool {
    disk.is_unique() && (catalog.disk(node) == disk || catalog.departure(node, disk).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::Properties;
    use crate::metadata::facts::NodeFacts;
    use crate::ring::change::RingChange;
    use crate::ring::member::Member;
    use crate::ring::partition::Partitions;

    fn node(place: usize) -> NodeId {
        NodeId::new(&format!("n{place}")).expect("a good name")
    }

    /// Three founders with these disks, where 0 is one that was never heard of, and these edits of a bucket's W, where 0 removes it.
    fn cluster(disks: [u64; 3], edits: &[u8]) -> Catalog {
        let mut catalog = Catalog::default();
        let by = node(disks.iter().position(|disk| *disk != 0).expect("one runs"));
        let mut edit = |subject, fact| catalog.edit(subject, fact, by.clone()).expect("in bounds");
        let members = (0..3).map(|place| Member::new(node(place))).collect();
        let ring =
            RingChange::first(Partitions::new(8).expect("in bounds"), members).expect("a ring");
        edit(Subject::Change, Fact::Change(Box::new(ring)));
        for (place, disk) in disks.into_iter().enumerate().filter(|(_, disk)| *disk != 0) {
            edit(
                Subject::Node(node(place)),
                Fact::Node(NodeFacts {
                    disk: DiskId(disk),
                    ..NodeFacts::default()
                }),
            );
        }
        for &w in edits {
            let fact = match w {
                0 => Fact::Removed { generation: 0 },
                _ => Fact::Bucket(Properties {
                    w,
                    ..Properties::default()
                }),
            };
            edit(
                Subject::Bucket(BucketName::new("b").expect("a good name")),
                fact,
            );
        }
        record_first_disks(&mut catalog);
        catalog
    }

    fn may_talk(one: &Catalog, other: &Catalog) -> bool {
        [(one, other), (other, one)].into_iter().all(|(from, to)| {
            ClusterOrigin::of(from, &[(node(0), to.disk(&node(0)))]).is_none_or(|sent| {
                ClusterOrigin::decode(sent.encode())
                    .expect("it was just encoded")
                    .check(to)
                    .is_ok()
            })
        })
    }

    #[test]
    fn only_clusters_that_could_harm_each_other_stay_apart() {
        let running = cluster([11, 12, 13], &[2]);
        assert!(
            !may_talk(&running, &cluster([21, 22, 23], &[2])),
            "an earlier cluster"
        );
        assert!(
            may_talk(&running, &cluster([21, 22, 23], &[])),
            "an unused one"
        );
        assert!(
            may_talk(&running, &cluster([11, 22, 23], &[2, 0])),
            "two new disks"
        );
        assert!(
            may_talk(&cluster([11, 0, 0], &[2]), &cluster([0, 12, 13], &[3])),
            "founders that meet late"
        );
        assert!(
            may_talk(&cluster([1; 3], &[2]), &cluster([1; 3], &[2, 0])),
            "nodes without disks"
        );

        let wiped = |edits| cluster([0, 22, 23], edits);
        assert!(may_talk(&running, &wiped(&[2])), "the same definition");
        assert!(
            may_talk(&cluster([11, 12, 13], &[2, 3]), &wiped(&[2])),
            "an earlier definition"
        );
        assert!(!may_talk(&running, &wiped(&[1])), "another definition");
        assert!(!may_talk(&running, &wiped(&[2, 0])), "a removal");
        assert!(
            !may_talk(&cluster([11, 12, 13], &[2, 0, 2]), &wiped(&[2])),
            "a removed generation"
        );
    }

    #[test]
    fn empty_node_that_has_met_two_clusters_does_not_make_them_one() {
        let [one, other] = [[11, 12, 13], [21, 22, 23]].map(|disks| {
            let mut catalog = cluster(disks, &[2]);
            let facts = NodeFacts {
                disk: DiskId(99),
                ..NodeFacts::default()
            };
            catalog
                .edit(Subject::Node(node(1)), Fact::Node(facts), node(1))
                .expect("in bounds");
            catalog
        });
        assert!(!may_talk(&one, &other));
        let rows = Catalog::decode(other.excerpt(&[Subject::Node(node(1))]).encode())
            .expect("it was just encoded");
        assert!(is_doubtful(&one, &rows) && !is_doubtful(&other, &rows));
        assert_eq!(check_whole(&one, &other), Err(OtherCluster::Disks));
    }

    #[test]
    fn departed_disk_is_recognised_when_all_have_been_replaced() {
        let mut later = cluster([21, 22, 23], &[2]);
        let (subject, fact) = later
            .replaced_disk(&node(0), DiskId(11), DiskId(21))
            .expect("another disk");
        later.edit(subject, fact, node(0)).expect("in bounds");
        assert!(may_talk(&later, &cluster([11, 12, 13], &[2])));
    }
}

//! `rejoin.v1.Backups`: streams this node's records, and passes restored records to the owners of their keys.
//!
//! Merges nothing itself; the client combines the records of several nodes.
//!
//! Invariant: at most one record of each stream is held whole, and a few streams are served at a time.

use super::backup_journals::{self, apart, partition_of};
use super::restore_window::RestoreWindow;
use crate::admission::authorization::ResponseStream;
use crate::membership::attention;
use crate::node::{Node, lookup};
use crate::plugins::host::PluginHost;
use crate::reason::{Outcome, Reason};
use crate::runtime::salvage::Salvage;
use crate::status;
use bytes::{Bytes, BytesMut};
use rejoin_core::causality::object::Object;
use rejoin_core::limits::operations::{
    BACKUP_BUCKETS_MAX, BACKUP_PIECE_BYTES, BACKUP_SELECTORS_MAX, BACKUP_STREAMS_MAX,
    RESTORE_RECORDS_MAX, SAVED_BYTES_MAX,
};
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::repair::link_window::LinkWindow;
use rejoin_core::replica::backup_record::{
    BackupPage, BackupRecord, BackupSelector, behind_key, copies_page, hints_page, selected_page,
};
use rejoin_core::replica::layout::order;
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::partition::PartitionId;
use rejoin_system::running_time::timeout;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::backups_server::Backups;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Request, Response, Status, Streaming};

/// The metadata of a stream of records that names the node, so that a backup can tell who answered.
pub const NODE_HEADER: &str = "rejoin-node";
/// How long a client may take between two chunks.
const PIECE_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves backup and restore requests.
pub struct BackupsService {
    node: Arc<Node>,
    host: Arc<PluginHost>,
    /// These requests wait for their turn, because a refusal would cost the backup a scan.
    journal_reads: Semaphore,
    places: Arc<Semaphore>,
    /// Outlives a request, because a restore is a series of them.
    link: Mutex<LinkWindow>,
}

impl BackupsService {
    pub fn new(node: Arc<Node>, host: Arc<PluginHost>) -> Self {
        let places = Arc::new(Semaphore::new(BACKUP_STREAMS_MAX));
        Self {
            node,
            host,
            journal_reads: Semaphore::new(BACKUP_STREAMS_MAX),
            places,
            link: Mutex::default(),
        }
    }

    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn place(&self) -> Result<OwnedSemaphorePermit, Status> {
        let place = Arc::clone(&self.places).try_acquire_owned();
        place.map_err(|_| {
            let error = format!(
                "this node is already serving {BACKUP_STREAMS_MAX} backups and restores; retry \
                 when one has ended"
            );
            status::too_many(Reason::TooManyBackups, error)
        })
    }
}

#[tonic::async_trait]
impl Backups for BackupsService {
    type ReadStream = ResponseStream<proto::RecordPiece>;
    type ReadPluginStream = ResponseStream<proto::ReadPluginResponse>;

    async fn outline(
        &self,
        request: Request<proto::OutlineRequest>,
    ) -> Result<Response<proto::OutlineResponse>, Status> {
        let node = &self.node;
        if !node.has_cluster() {
            return Err(status::no_cluster());
        }
        let snapshot = node.snapshot();
        let placement = &snapshot.placement;
        let has_departed = snapshot.departed(node.id()).is_some();
        // A node that has left shows what it holds itself.
        let sources = match has_departed {
            true => std::slice::from_ref(node.id()),
            false => placement.nodes(),
        };
        let nodes = sources.iter().map(|id| proto::OutlineNode {
            node: id.as_str().to_owned(),
            address: match snapshot.catalog.node(id) {
                Some(facts) => facts.client_address.clone(),
                None => String::new(),
            },
        });
        let skipped = std::collections::HashSet::<String>::from_iter(request.into_inner().without);
        let incomplete = snapshot.catalog.without_whole_copy(
            placement,
            |id| !skipped.contains(id.as_str()),
            |_, _| !has_departed,
        );
        Ok(Response::new(proto::OutlineResponse {
            partitions_incomplete: attention::counted(incomplete),
            nodes_refilling: placement
                .refills()
                .keys()
                .map(ToString::to_string)
                .collect(),
            node: node.id().as_str().to_owned(),
            cluster: node.config.cluster.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            partition_count: u32::from(placement.partitions().count()),
            ring_hash: placement.hash(),
            partitions_moving: placement.unsettled().count() as u32,
            catalog: snapshot.catalog.definitions().encode(),
            nodes: nodes.collect(),
            now_ms: node.clock.now().wall_ms,
            removed_buckets: Some(snapshot.catalog.bucket_removals().encode()),
            disk: snapshot.disk.0,
        }))
    }

    async fn read(
        &self,
        request: Request<proto::ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        lookup::check_not_held(&self.node)?;
        let asked = request.into_inner();
        let next = first_place(&self.node, &asked)?;
        let reading = Reading {
            node: Arc::clone(&self.node),
            next,
            buckets: bucket_names(&asked.buckets)?,
            only: selectors(&asked.only)?.into(),
            with_damaged: asked.with_damaged,
            records: VecDeque::new(),
            pieces: VecDeque::new(),
            _place: self.place()?,
        };
        let pieces = futures_util::stream::unfold(reading, async |mut reading| {
            let piece = reading.piece().await.transpose()?;
            Some((piece, reading))
        });
        let mut response = Response::<Self::ReadStream>::new(Box::pin(pieces));
        if let Ok(node) = self.node.id().as_str().parse() {
            response.metadata_mut().insert(NODE_HEADER, node);
        }
        Ok(response)
    }

    async fn open_journals(
        &self,
        request: Request<proto::OpenJournalsRequest>,
    ) -> Result<Response<proto::OpenJournalsResponse>, Status> {
        lookup::check_not_held(&self.node)?;
        let _permit = self.journal_reads.acquire().await;
        backup_journals::open(&self.node, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn read_journal(
        &self,
        request: Request<proto::ReadJournalRequest>,
    ) -> Result<Response<proto::ReadJournalResponse>, Status> {
        lookup::check_not_held(&self.node)?;
        let _permit = self.journal_reads.acquire().await;
        backup_journals::read(&self.node, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn read_plugin(
        &self,
        request: Request<proto::ReadPluginRequest>,
    ) -> Result<Response<Self::ReadPluginStream>, Status> {
        let asked = request.into_inner().digest;
        let Some(digest) = Digest::parse(&asked) else {
            let error = "the digest has to be 64 hexadecimal digits";
            return Err(status::invalid(Reason::BadDigest, error));
        };
        let bytes = self.host.plugins.library().upload(digest);
        let bytes = bytes
            .await
            .map_err(|error| status::missing(Reason::NoSuchPlugin, error))?;
        let chunks = (0..bytes.len()).step_by(BACKUP_PIECE_BYTES).map(move |at| {
            let chunk = bytes.slice(at..bytes.len().min(at + BACKUP_PIECE_BYTES));
            Ok(proto::ReadPluginResponse { chunk })
        });
        Ok(Response::new(Box::pin(tokio_stream::iter(chunks))))
    }

    async fn restore(
        &self,
        request: Request<Streaming<proto::RecordPiece>>,
    ) -> Result<Response<proto::RestoreResponse>, Status> {
        lookup::check_takes_part(&self.node)?;
        let _place = self.place()?;
        let mut pieces = request.into_inner();
        let mut records = 0;
        let mut window = RestoreWindow::new(&self.node, &self.link);
        while let Some((saved, bytes)) = next_record(&mut pieces).await? {
            records += 1;
            if records > RESTORE_RECORDS_MAX {
                let error = format!("send at most {RESTORE_RECORDS_MAX} records in one request");
                return Err(status::invalid(Reason::TooManyRecords, error));
            }
            window.send(saved, bytes).await?;
        }
        window.finish().await?;
        let records = records as u64;
        Ok(Response::new(proto::RestoreResponse { records }))
    }
}

#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn bucket_names(names: &[String]) -> Result<BTreeSet<BucketName>, Status> {
    if names.len() > BACKUP_BUCKETS_MAX {
        let error = format!("name at most {BACKUP_BUCKETS_MAX} buckets, or none for all");
        return Err(status::invalid(Reason::TooManyBuckets, error));
    }
    let names = names.iter().map(|name| BucketName::new(name));
    let names: Result<_, _> = names.collect();
    names.map_err(|error| status::invalid(Reason::BadName, error))
}

#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn selectors(only: &[proto::BackupKey]) -> Result<Vec<BackupSelector>, Status> {
    if only.len() > BACKUP_SELECTORS_MAX {
        let error = format!("ask for at most {BACKUP_SELECTORS_MAX} keys in one request");
        return Err(status::invalid(Reason::TooManyRecords, error));
    }
    let mut selectors = Vec::new();
    for proto::BackupKey { bucket, key } in only {
        let selector =
            BucketName::stored(bucket).and_then(|it| BackupSelector::at(it, key.clone()));
        selectors.push(selector.map_err(|error| status::invalid(Reason::BadName, error))?);
    }
    selectors.sort_by(|a, b| a.order().cmp(&b.order()));
    Ok(selectors)
}

/// What is read next.
enum Place {
    Hints(Option<Bytes>),
    Copies(PartitionId, Option<Bytes>),
    End,
}

#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn first_place(node: &Node, asked: &proto::ReadRequest) -> Result<Place, Status> {
    if asked.hints {
        return Ok(Place::Hints(None));
    }
    let partition = partition_of(node, asked.partition)?;
    let from = match &asked.after {
        Some(after) => {
            let bucket = BucketName::stored(&after.bucket);
            let key = bucket.and_then(|bucket| Key::new(bucket, after.key.clone()));
            let key = key.map_err(|error| status::invalid(Reason::BadName, error))?;
            Some(behind_key(partition, &key))
        }
        None => None,
    };
    Ok(Place::Copies(partition, from))
}

/// One stream of records on its way out.
struct Reading {
    node: Arc<Node>,
    next: Place,
    /// `None`: all buckets.
    buckets: BTreeSet<BucketName>,
    /// If there are any, the stream ends with its first partition.
    only: Arc<[BackupSelector]>,
    with_damaged: bool,
    /// The remaining records of the last page read.
    records: VecDeque<Told>,
    /// The remaining chunks of the record that is being sent.
    pieces: VecDeque<proto::RecordPiece>,
    _place: OwnedSemaphorePermit,
}

enum Told {
    Record(PartitionId, BackupRecord),
    End(PartitionId),
}

impl Reading {
    async fn piece(&mut self) -> Result<Option<proto::RecordPiece>, Status> {
        loop {
            if let Some(piece) = self.pieces.pop_front() {
                return Ok(Some(piece));
            }
            match self.records.pop_front() {
                Some(Told::Record(partition, saved)) => {
                    self.pieces = cut(partition, &saved.encode()).collect();
                }
                Some(Told::End(partition)) => return Ok(Some(end_of(partition))),
                None if matches!(self.next, Place::End) => return Ok(None),
                None => self.read_page().await.map_err(status::of_storage)?,
            }
        }
    }

    async fn read_page(&mut self) -> Result<(), StorageError> {
        let partitions = self.node.snapshot().placement.partitions();
        let (page, next) = match &self.next {
            Place::End => return Ok(()),
            Place::Hints(from) => {
                let from = from.clone();
                let mut page = self.read(move |store| hints_page(store, from)).await?;
                let next = page.next.take();
                (
                    page,
                    next.map_or(Place::End, |from| Place::Hints(Some(from))),
                )
            }
            Place::Copies(partition, from) => {
                let partition = *partition;
                let only = Arc::clone(&self.only);
                let from = from.clone();
                let read = move |store: &Salvage| {
                    if only.is_empty() {
                        copies_page(store, partition, from)
                    } else {
                        selected_page(store, partition, &only, from)
                    }
                };
                let mut page = self.read(read).await?;
                if self.with_damaged {
                    add_damaged(&mut page);
                }
                let next = match page.next.take() {
                    Some(from) => Place::Copies(partition, Some(from)),
                    None if self.only.is_empty() && partition.0 + 1 < partitions.count() => {
                        Place::Copies(PartitionId(partition.0 + 1), None)
                    }
                    None => Place::End,
                };
                (page, next)
            }
        };
        self.show(page);
        if let Place::Copies(partition, _) = self.next
            && !matches!(next, Place::Copies(same, _) if same == partition)
        {
            self.records.push_back(Told::End(partition));
        }
        self.next = next;
        Ok(())
    }

    /// A gap is told before the page's records, so a stream that resumes behind one of them cannot miss it.
    async fn read(
        &mut self,
        read: impl FnOnce(&Salvage) -> Result<BackupPage, StorageError> + Send + 'static,
    ) -> Result<BackupPage, StorageError> {
        let store = self.node.store.clone();
        let (page, gap) = apart(move || Salvage::read(store, read)).await?;
        if gap && !self.with_damaged {
            return Err(StorageError::Corrupt("a block of the database".to_owned()));
        }
        self.pieces.extend(gap.then(|| proto::RecordPiece {
            gap,
            ..proto::RecordPiece::default()
        }));
        Ok(page)
    }

    /// Skips records that a removed bucket left on the disk; selects other buckets by the names that clients know.
    fn show(&mut self, page: BackupPage) {
        let placement = &self.node.snapshot().placement;
        let removed = self.node.membership.catalog().removed_buckets();
        let is_wanted = |bucket: &BucketName| {
            !removed.contains(bucket)
                && (self.buckets.is_empty() || self.buckets.contains(&bucket.of(0)))
        };
        let snapshot = self.node.snapshot();
        let wall_ms = self.node.clock.now().wall_ms;
        let wanted = page.items.into_iter().map(|mut saved| {
            if !saved.replaced.is_empty()
                && !self.node.config.reap_interval.is_zero()
                && let Some(bucket) = snapshot.catalog.bucket(&saved.key.bucket().of(0))
            {
                saved.drop_expired_merges(bucket.retention.age_ms, wall_ms);
            }
            saved
        });
        let wanted = wanted.filter(|saved| is_wanted(saved.key.bucket()));
        let told = wanted.map(|saved| Told::Record(placement.partition_of(&saved.key), saved));
        self.records.extend(told);
    }
}

/// Puts an empty record in the place of each damaged one. It stays empty only if no other node has the key.
fn add_damaged(page: &mut BackupPage) {
    page.items
        .extend(page.damaged.drain(..).map(|key| BackupRecord {
            key,
            object: Object::default(),
            replaced: Vec::new(),
        }));
    page.items.sort_by(|a, b| order(&a.key).cmp(&order(&b.key)));
}

fn cut(partition: PartitionId, bytes: &Bytes) -> impl Iterator<Item = proto::RecordPiece> {
    let length = bytes.len();
    (0..length).step_by(BACKUP_PIECE_BYTES).map(move |at| {
        let end = length.min(at + BACKUP_PIECE_BYTES);
        proto::RecordPiece {
            partition: u32::from(partition.0),
            bytes: bytes.slice(at..end),
            more: end < length,
            gap: false,
        }
    })
}

fn end_of(partition: PartitionId) -> proto::RecordPiece {
    proto::RecordPiece {
        partition: u32::from(partition.0),
        ..proto::RecordPiece::default()
    }
}

/// The next record of a restore, and its bytes; none at the end of the stream.
async fn next_record(
    pieces: &mut Streaming<proto::RecordPiece>,
) -> Result<Option<(BackupRecord, usize)>, Status> {
    let mut bytes = BytesMut::new();
    loop {
        let Ok(piece) = timeout(PIECE_TIMEOUT, pieces.message()).await else {
            let error = "no part of a record arrived for 10 s; restore again";
            return Err(status::expired(error, Some(Outcome::Unknown)));
        };
        let piece = piece.map_err(|error| {
            // Records before it may be stored by now.
            status::of_restored_part(&error)
        })?;
        let Some(piece) = piece else {
            return match bytes.is_empty() {
                true => Ok(None),
                false => Err(status::invalid(
                    Reason::Truncated,
                    "the stream ends in the middle of a record",
                )),
            };
        };
        if bytes.len() + piece.bytes.len() > SAVED_BYTES_MAX {
            let error = format!("a record has more than {SAVED_BYTES_MAX} bytes");
            return Err(status::invalid(Reason::BadRecord, error));
        }
        bytes.extend_from_slice(&piece.bytes);
        if !piece.more {
            let length = bytes.len();
            let saved = BackupRecord::decode(bytes.freeze());
            let saved = saved.map_err(|error| {
                status::invalid(Reason::BadRecord, format!("a record of the backup {error}"))
            })?;
            return Ok(Some((saved, length)));
        }
    }
}

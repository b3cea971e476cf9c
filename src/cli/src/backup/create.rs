//! `rejoin backup create`: reads all nodes while they serve, and writes one file.
//!
//! What nodes keep for others is read first: a hint that is delivered meanwhile is then in the copy of its home, which is
//! read after it. A record is read as a whole; two records may be of different moments.
//!
//! Invariant: what was acknowledged before the backup began is in it, if no node was skipped and nothing moved.

use super::block::{Block, Census, Header};
use super::chain::BackupChain;
use super::file::{FileOffset, FileWriter};
use super::gaps::{BackupGaps, uncovered_blocks};
use super::generations::removed_since;
use super::increment::{Increment, IncrementCounts, UNREADABLE_BASE};
use super::index::{BackupName, IndexEntry};
use super::index_reader::KeyIndexReader;
use super::interrupt::{self, unless_interrupted};
use super::journals::JournalSurvey;
use super::key_index::IndexedKey;
use super::location::{BackupFolder, BackupLocation};
use super::part_file::{Checkpoint, PartFile};
use super::retention;
use super::sink::{BackupSink, PipeSink};
use super::sources::{BackupSource, unite_partition, unite_selected};
use super::survey::{MemberSurvey, check_whole, outline};
use super::verify::ContentsView;
use crate::arguments::Server;
use crate::arguments::backup::Create;
use crate::cluster::change_progress::settle;
use crate::connection::Connection;
use crate::output::{Format, lines};
use crate::progress::ProgressLine;
use crate::readable::size;
use crate::streams;
use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::limits::operations::BACKUP_SELECTORS_MAX;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::{BucketId, BucketName, Digest};
use rejoin_core::replica::backup_record::{BackupRecord, BackupSelector};
use rejoin_sandbox::library::digest_of;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;
use tonic::Request;

pub async fn run(create: Create, server: &Server) -> anyhow::Result<()> {
    let location = BackupLocation::parse(&create.out)?;
    check_location(&location, &create)?;
    // Only an upload has to be cleaned up. A local file is left to be resumed.
    if location.is_remote() {
        interrupt::listen()?;
    }
    unless_interrupted(Duration::ZERO, back_up(location, create, server)).await?
}

async fn back_up(location: BackupLocation, create: Create, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    if create.wait {
        settle(None, &connection, server.format()).await?;
    }
    let outline = outline(&connection, &create).await?;
    if outline.partitions_moving > 0 && !create.while_members_change {
        anyhow::bail!(
            "{} partitions are moving to other owners, so keys might be missed; pass --wait to start when they have finished, or --while-members-change",
            outline.partitions_moving
        );
    }
    let MemberSurvey {
        mut sources,
        catalog,
        disks,
    } = MemberSurvey::take(&outline, &connection, &create, server).await?;
    let mut without = create.without.clone();
    if !check_whole(&outline, &create)? {
        errln!(
            "warning: the backup is partial: some partitions have no whole copy on the nodes that are read"
        );
        without.extend(
            outline
                .nodes_refilling
                .iter()
                .filter(|node| !create.without.contains(node))
                .cloned(),
        );
    }
    let mut header = Header {
        cluster: outline.cluster.clone(),
        version: outline.version.clone(),
        created_at_ms: outline.now_ms,
        partitions: u64::from(outline.partition_count),
        nodes: sources.iter().map(|source| source.node.clone()).collect(),
        without,
        buckets: create.buckets.clone(),
        ring_hash: (!create.while_members_change).then_some(outline.ring_hash),
    };
    let mut target = Target::open(&location, &create, &mut header, &catalog, server.format())?;
    let created_at_ms = header.created_at_ms;
    let mut run = match target.left.take() {
        Some(left) => Run::resume(target, left, server.format()),
        None => Run::begin(target, header, catalog, &connection, &sources).await?,
    };
    run.hints(&sources).await?;
    run.open_journals(&sources, server.format()).await?;
    run.copies(
        &mut sources,
        outline.partition_count,
        &create,
        server.format(),
    )
    .await?;
    run.end_index(&sources, server.format()).await?;
    check_still(&connection, &outline, &run.catalog, &create).await?;
    let census = run.census(disks);
    let mut view = run.end(census.clone())?;
    if let BackupLocation::Folder(folder) = &location {
        let expired = retention::apply(folder, &outline.cluster, created_at_ms, &census, &create);
        view.expired = expired.with_context(|| format!("after writing {}", view.file))?;
    }
    match location {
        BackupLocation::Pipe => errln!("{}", server.format().render(&view)),
        _ => server.format().print(&view),
    }
    Ok(())
}

fn check_location(location: &BackupLocation, create: &Create) -> anyhow::Result<()> {
    anyhow::ensure!(
        matches!(location, BackupLocation::Folder(_))
            || (!create.incremental && create.keep.is_none()),
        "--incremental and --keep need a folder, and {} is not one; end a path with `/` to create one",
        create.out
    );
    anyhow::ensure!(
        !create.resume || matches!(location, BackupLocation::File(BackupFolder::Local(_), _)),
        "only a backup to a named local file can be resumed; remove --resume"
    );
    anyhow::ensure!(
        !(matches!(location, BackupLocation::Pipe) && streams::is_terminal()),
        "a backup is binary and standard output is a terminal; redirect it, or name a file"
    );
    Ok(())
}

/// Checks what has changed in the cluster while the backup was made.
async fn check_still(
    connection: &Connection,
    before: &proto::OutlineResponse,
    catalog: &Catalog,
    create: &Create,
) -> anyhow::Result<()> {
    let after = outline(connection, create).await?;
    check_whole(&after, create)?;
    let is_still = after.ring_hash == before.ring_hash && after.partitions_moving == 0;
    anyhow::ensure!(
        is_still || create.while_members_change,
        "the members changed while the backup was made, and a key that moved may be missing; remove what it has written and make another"
    );
    let mut now = catalog.clone();
    for rows in std::iter::once(after.catalog).chain(after.removed_buckets) {
        now.merge(Catalog::decode(rows).context("the list of the buckets")?)?;
    }
    for name in removed_since(catalog, &now) {
        errln!("the bucket {name} was removed during the backup, which may hold a part of it");
    }
    Ok(())
}

/// The file that a run writes, and what it builds on.
struct Target {
    file: String,
    sink: Box<dyn BackupSink>,
    left: Option<Checkpoint>,
    gaps: BackupGaps,
    increment: Option<Increment>,
    /// Whether the next increment can use journals, for which it needs a key index.
    needs_index: bool,
}

impl Target {
    fn open(
        location: &BackupLocation,
        create: &Create,
        header: &mut Header,
        catalog: &Catalog,
        format: Format,
    ) -> anyhow::Result<Self> {
        let mut gaps = BackupGaps::default();
        let (sink, left): (Box<dyn BackupSink>, _) = match location {
            BackupLocation::Folder(folder) => {
                return Self::dated(folder, create, header, catalog, format);
            }
            BackupLocation::Pipe => (Box::new(PipeSink), None),
            BackupLocation::File(BackupFolder::Local(folder), name) => {
                let file = folder.join(name);
                let mut part = PartFile::claim(&file, file.clone())?;
                gaps = BackupGaps::for_file(&file);
                if gaps.is_marked() || !create.resume {
                    part.truncate(0)?;
                    gaps.unmark()?;
                }
                let left = part.resume(header, catalog)?;
                (Box::new(part), left)
            }
            BackupLocation::File(folder, name) => {
                (folder.create(name, name, create.part_size)?, None)
            }
        };
        Ok(Self {
            file: create.out.clone(),
            sink,
            left,
            gaps,
            increment: None,
            needs_index: false,
        })
    }

    /// A new file in a folder. It resumes nothing: a scheduled run must not pass off yesterday's records as today's.
    fn dated(
        folder: &BackupFolder,
        create: &Create,
        header: &mut Header,
        catalog: &Catalog,
        format: Format,
    ) -> anyhow::Result<Self> {
        let cluster = header.cluster.clone();
        anyhow::ensure!(
            !cluster.contains('/'),
            "the cluster's name {cluster:?} cannot be part of a file name; name a file"
        );
        folder.prepare()?;
        let index = folder.index()?;
        let newest = index.newest_first(&cluster).next();
        let mut base = None;
        if let Some(newest) = newest {
            // Names must sort in the order of the runs, also after a clock was set back.
            header.created_at_ms = header.created_at_ms.max(newest.name.created_at_ms + 1);
            base = open_base(folder, newest, create, format)?;
        }
        let mut base = base.filter(|base| base.header().partitions == header.partitions);
        let name = BackupName {
            cluster,
            created_at_ms: header.created_at_ms,
            base_ms: base.as_ref().map(|base| base.header().created_at_ms),
        };
        let file = name.to_string();
        let needs_index = feeds(catalog) > 0;
        let keys = match &base {
            Some(base) if needs_index => {
                KeyIndexReader::open(folder, base).context(UNREADABLE_BASE)?
            }
            _ => None,
        };
        // Without an index, the comparison reads all of the base anyway.
        if keys.is_some()
            && !create.skip_base_check
            && let Some(base) = &mut base
        {
            while base.item().context(UNREADABLE_BASE)?.is_some() {}
        }
        Ok(Self {
            increment: base.map(|base| Increment::new(base, keys)).transpose()?,
            needs_index,
            sink: folder.create(&file, &name.cluster, create.part_size)?,
            file: folder.path_of(&file),
            left: None,
            gaps: BackupGaps::default(),
        })
    }
}

/// The number of buckets with a change feed.
fn feeds(catalog: &Catalog) -> u64 {
    catalog
        .buckets()
        .filter(|(_, it)| it.feed.is_some())
        .count() as u64
}

/// The newest backup of a folder, unless the next one is to be a full one.
fn open_base(
    folder: &BackupFolder,
    newest: &IndexEntry,
    create: &Create,
    format: Format,
) -> anyhow::Result<Option<BackupChain>> {
    match newest.chain_length {
        _ if !create.incremental => Ok(None),
        Some(length) if length >= usize::from(create.full_every) => Ok(None),
        Some(_) => {
            let base = BackupChain::open(folder, &newest.name.to_string());
            base.map(Some).context(UNREADABLE_BASE)
        }
        None => {
            let name = &newest.name;
            format.note(format_args!(
                "a base of {name} is missing; making a full backup"
            ));
            Ok(None)
        }
    }
}

/// A backup on its way.
struct Run {
    file: String,
    output: FileWriter<Box<dyn BackupSink>>,
    increment: Option<Increment>,
    catalog: Catalog,
    gaps: BackupGaps,
    journals: JournalSurvey,
    /// Partitions whose journals spared a scan, counted for each bucket.
    followed: u64,
    /// Partitions that are written to their end.
    done: u32,
}

impl Run {
    async fn begin(
        target: Target,
        header: Header,
        catalog: Catalog,
        connection: &Connection,
        sources: &[BackupSource],
    ) -> anyhow::Result<Self> {
        let increment = target.increment;
        let mut output = if target.needs_index {
            FileWriter::begin_with_index(target.sink, header)?
        } else {
            FileWriter::begin(target.sink, header)?
        };
        if let Some(increment) = &increment {
            output.block(&Block::Base(increment.link()))?;
        }
        output.block(&Block::Catalog(catalog.encode()))?;
        for (digest, facts) in catalog.plugins() {
            if increment.as_ref().is_some_and(|it| it.has_plugin(digest)) {
                continue;
            }
            let bytes = plugin(digest, connection, sources).await;
            let bytes = bytes.with_context(|| format!("the plugin {}", facts.name))?;
            output.block(&Block::Plugin(digest, bytes))?;
        }
        Ok(Self {
            file: target.file,
            output,
            increment,
            catalog,
            gaps: target.gaps,
            journals: JournalSurvey::default(),
            followed: 0,
            done: 0,
        })
    }

    /// Goes on with what an interrupted run of the same backup has left.
    fn resume(target: Target, left: Checkpoint, format: Format) -> Self {
        let (file, done) = (target.file, left.done);
        format.note(format_args!("resuming {file} after {done} partitions; it may lack what was written since the first attempt"));
        Self {
            file,
            output: FileWriter::resume(target.sink, left.place),
            increment: None,
            catalog: left.catalog,
            gaps: target.gaps,
            journals: JournalSurvey::default(),
            followed: 0,
            done,
        }
    }

    /// False for a bucket that was created since the backup began, and for a removed one that a node still holds.
    fn describes(&self, record: &BackupRecord) -> bool {
        self.catalog.has_bucket(&BucketId::of(&record.key))
    }

    async fn hints(&mut self, sources: &[BackupSource]) -> anyhow::Result<()> {
        for source in sources {
            let read = source.hints(|record| match self.describes(&record) {
                true => Ok(self.output.hint(record)?),
                false => Ok(()),
            });
            let why = || format!("reading the hints of {}", source.node);
            read.await.with_context(why)?;
        }
        Ok(())
    }

    async fn open_journals(
        &mut self,
        sources: &[BackupSource],
        format: Format,
    ) -> anyhow::Result<()> {
        if !self.output.has_index() {
            return Ok(());
        }
        let base = self
            .increment
            .as_ref()
            .map_or(Ok(Vec::new()), Increment::cursors)?;
        match JournalSurvey::take(sources, &self.catalog, &base).await {
            Ok(journals) => self.journals = journals,
            Err(error) => format.note(format_args!(
                "this backup and the next read all records: {error:#}"
            )),
        }
        Ok(())
    }

    async fn end_index(&mut self, sources: &[BackupSource], format: Format) -> anyhow::Result<()> {
        let cursors = self
            .journals
            .cursors(sources)
            .await
            .unwrap_or_else(|error| {
                format.note(format_args!(
                    "the next backup will read all records: {error:#}"
                ));
                Vec::new()
            });
        let is_incremental = self
            .increment
            .as_ref()
            .is_some_and(Increment::extends_index);
        Ok(self.output.end_index(cursors, is_incremental)?)
    }

    async fn copies(
        &mut self,
        sources: &mut [BackupSource],
        partitions: u32,
        create: &Create,
        format: Format,
    ) -> anyhow::Result<()> {
        let mut progress = ProgressLine::new(format);
        while self.done < partitions {
            if self.journals.has_base() {
                self.follow_journals(sources).await?;
            } else {
                unite_partition(sources, self.done, |record| self.take(record)).await?;
            }
            for node in uncovered_blocks(sources, create).await? {
                self.on_unreadable_block(&node)?;
            }
            if let Some(increment) = &mut self.increment {
                increment.end_partition(u64::from(self.done), &mut self.output)?;
            }
            self.done += 1;
            self.output.block(&Block::Mark(u64::from(self.done)))?;
            let place = self.output.place();
            progress.show(&format!(
                "{} of {partitions} partitions, {} records, {}",
                self.done,
                place.totals.records,
                size(place.bytes)
            ));
        }
        Ok(())
    }

    /// Reads a partition bucket by bucket: the changed keys where the journals name them all, and otherwise every key.
    async fn follow_journals(&mut self, sources: &mut [BackupSource]) -> anyhow::Result<()> {
        let mut buckets: Vec<BucketName> = self
            .catalog
            .buckets()
            .map(|(name, properties)| properties.stored_name(name))
            .collect();
        buckets.sort_by_key(|bucket| (bucket.as_str().len(), bucket.clone()));
        let mut scanned = Vec::new();
        for bucket in buckets {
            let Some(mut changes) = self.journals.changes(sources, &bucket, self.done).await else {
                scanned.push(BackupSelector::Bucket(bucket));
                continue;
            };
            self.read(sources, &scanned).await?;
            scanned.clear();
            while let Some(increment) = &mut self.increment {
                let keys =
                    increment.select(u64::from(self.done), &mut changes, &mut self.output)?;
                if keys.is_empty() {
                    break;
                }
                self.read(sources, &keys).await?;
            }
            self.followed += 1;
        }
        self.read(sources, &scanned).await
    }

    async fn read(
        &mut self,
        sources: &mut [BackupSource],
        selectors: &[BackupSelector],
    ) -> anyhow::Result<()> {
        for only in selectors.chunks(BACKUP_SELECTORS_MAX) {
            unite_selected(sources, self.done, only, |record| self.take(record)).await?;
        }
        Ok(())
    }

    fn take(&mut self, record: BackupRecord) -> anyhow::Result<()> {
        if !self.describes(&record) {
            return Ok(());
        }
        if record.object.is_empty() {
            self.gaps.add(&record.key)?;
            // Otherwise the next increment would not read the key, and would pass for whole.
            self.journals.forget(record.key.bucket(), self.done);
        }
        match &mut self.increment {
            Some(increment) => increment.record(u64::from(self.done), record, &mut self.output),
            None if record.object.is_empty() => Ok(()),
            None => {
                if self.output.has_index() {
                    self.output
                        .index(IndexedKey::new(u64::from(self.done), &record))?;
                }
                Ok(self.output.record(record)?)
            }
        }
    }

    fn on_unreadable_block(&mut self, node: &str) -> anyhow::Result<()> {
        let block = format!("a block of partition {} on {node}", self.done);
        // It would list the hidden keys as removed.
        anyhow::ensure!(
            self.increment.is_none(),
            "{block} is damaged; keep the earlier backups, and make a full one of the rest"
        );
        for (name, bucket) in self.catalog.buckets() {
            self.journals.forget(&bucket.stored_name(name), self.done);
        }
        self.gaps.add_block(&block)
    }

    /// Call it after the last partition.
    fn census(&self, disks: Vec<u64>) -> Census {
        let unchanged = self
            .increment
            .as_ref()
            .map_or(0, Increment::unchanged_values);
        Census {
            values: self.output.place().totals.values + unchanged,
            disks,
        }
    }

    fn end(mut self, census: Census) -> anyhow::Result<CreateView> {
        self.output.block(&Block::Census(census))?;
        let (sink, place) = self.output.end()?;
        sink.commit()?;
        self.gaps.finish(&self.file)?;
        let counts = self.increment.map(|increment| increment.counts());
        let mut view = CreateView::new(&place, self.file, &self.catalog, counts);
        view.feed_partitions_scanned = feeds(&self.catalog) * u64::from(self.done) - self.followed;
        Ok(view)
    }
}

/// The bytes of a plugin, from the first node that has them.
async fn plugin(
    digest: Digest,
    connection: &Connection,
    sources: &[BackupSource],
) -> anyhow::Result<Bytes> {
    let mut last = None;
    let others = sources.iter().map(|source| source.connection());
    for connection in std::iter::once(connection).chain(others) {
        match plugin_of(digest, connection).await {
            Ok(bytes) if digest_of(&bytes) == digest => return Ok(bytes),
            Ok(_) => {
                last = Some(anyhow::anyhow!(
                    "a node sent bytes that do not match the digest"
                ))
            }
            Err(error) => last = Some(error),
        }
    }
    Err(last.unwrap_or_else(|| anyhow::anyhow!("no node was asked")))
}

async fn plugin_of(digest: Digest, connection: &Connection) -> anyhow::Result<Bytes> {
    let request = proto::ReadPluginRequest {
        digest: digest.to_string(),
    };
    let request = Request::new(request);
    let mut chunks = connection
        .backups()
        .read_plugin(request)
        .await?
        .into_inner();
    let mut bytes = BytesMut::new();
    while let Some(chunk) = chunks.message().await? {
        let length = bytes.len() + chunk.chunk.len();
        anyhow::ensure!(length <= PLUGIN_BYTES_MAX, "a plugin of {length} bytes");
        bytes.extend_from_slice(&chunk.chunk);
    }
    Ok(bytes.freeze())
}

views! {
    struct CreateView from (end: &FileOffset, file: String, catalog: &Catalog, counts: Option<IncrementCounts>) {
        file: String = file,
        bytes: u64,
        #[serde(flatten)]
        contents: ContentsView = ContentsView::new(catalog, end.totals),
        incremental: Option<IncrementCounts> = counts,
        /// The partitions that were read in full, counted for each bucket with a feed.
        feed_partitions_scanned: u64 = 0,
        /// The backups that retention has removed.
        expired: Vec<String> = Vec::new(),
    }
}

impl Display for CreateView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {}, {}", self.file, size(self.bytes), self.contents)?;
        if let Some(IncrementCounts { unchanged, removed }) = self.incremental {
            writeln!(
                f,
                "keys since the last backup: {unchanged} unchanged, {removed} gone"
            )?;
            if self.feed_partitions_scanned > 0 {
                writeln!(
                    f,
                    "partitions that were scanned although their bucket has a feed: {}",
                    self.feed_partitions_scanned
                )?;
            }
        }
        lines(f, "removed ", &self.expired)
    }
}

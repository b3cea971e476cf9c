//! `rejoin backup create`: reads all nodes while they serve, and writes one file.
//!
//! What nodes keep for others is read first: a hint that is delivered meanwhile is then in the copy of its home, which is
//! read after it. A record is read as a whole; two records may be of different moments.
//!
//! Invariant: what was acknowledged before the backup began is in it, if no node was done without and nothing moved.

use super::block::{Block, Header};
use super::file::{FileOffset, FileReader, FileWriter};
use super::sources::{BackupSource, unite_partition};
use super::verify::ContentsView;
use crate::arguments::Server;
use crate::arguments::backup::Create;
use crate::cluster::change_progress::settle;
use crate::connection::Connection;
use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use rejoin_client::placement::{scheme_of, url};
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::{BucketName, Digest};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_sandbox::library::digest_of;
use rejoin_system::files;
use rejoin_wire::proto::v1 as proto;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::{BufReader, BufWriter, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tonic::Request;

/// Between two lines on how far it is.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

type Output = FileWriter<BufWriter<File>>;

pub async fn run(create: Create, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    if create.wait {
        settle(None, &connection, server.format()).await?;
    }
    let outline = outline(&connection).await?;
    if outline.partitions_moving > 0 && !create.while_members_change {
        anyhow::bail!(
            "{} partitions move to other owners, and a key that moves might be missed; pass --wait to begin when none does, or --while-members-change",
            outline.partitions_moving
        );
    }
    let catalog = wanted(&outline, &create.buckets)?;
    let file = file_name(&create.out, &outline)?;
    let mut sources = open_sources(&outline, &create, server).await?;
    let header = Header {
        cluster: outline.cluster.clone(),
        version: outline.version.clone(),
        created_at_ms: outline.now_ms,
        partitions: u64::from(outline.partition_count),
        nodes: sources.iter().map(|source| source.node.clone()).collect(),
        without: create.without.clone(),
        buckets: create.buckets.clone(),
        ring_hash: (!create.while_members_change).then_some(outline.ring_hash),
    };
    let part = part_of(&file);
    let out = claim(&part)?;
    let mut run = match Checkpoint::read(&out, &part, &header)? {
        Some(left) => Run::resume(out, &part, left, &header)?,
        None => Run::begin(out, header, catalog, &connection, &sources).await?,
    };
    run.hints(&sources).await?;
    run.copies(&mut sources, outline.partition_count).await?;
    check_still(&connection, &outline, create.while_members_change).await?;
    let catalog = run.catalog.clone();
    let place = run.end(&part, &file)?;
    let view = CreateView::new(&place, &file, &catalog);
    server.format().print(&view);
    Ok(())
}

async fn outline(connection: &Connection) -> anyhow::Result<proto::OutlineResponse> {
    let request = connection.request(proto::OutlineRequest {});
    Ok(connection.backups().outline(request).await?.into_inner())
}

async fn check_still(
    connection: &Connection,
    before: &proto::OutlineResponse,
    may_change: bool,
) -> anyhow::Result<()> {
    let after = outline(connection).await?;
    let is_still = after.ring_hash == before.ring_hash && after.partitions_moving == 0;
    anyhow::ensure!(
        is_still || may_change,
        "the members changed while the backup was made, and a key that moved may be missing; remove what it has written and make another"
    );
    Ok(())
}

/// The definitions that go into the backup.
fn wanted(outline: &proto::OutlineResponse, buckets: &[String]) -> anyhow::Result<Catalog> {
    let all = Catalog::decode(outline.catalog.clone()).context("the list of the buckets")?;
    if buckets.is_empty() {
        return Ok(all);
    }
    let names: Result<Vec<BucketName>, _> = buckets.iter().map(|b| BucketName::new(b)).collect();
    let names = names?;
    for name in &names {
        anyhow::ensure!(all.bucket(name).is_some(), "there is no bucket {name}");
    }
    Ok(all.of_buckets(&names))
}

fn file_name(out: &Path, outline: &proto::OutlineResponse) -> anyhow::Result<PathBuf> {
    let file = match out.is_dir() {
        true => out.join(format!("{}.backup", outline.cluster)),
        false => out.to_owned(),
    };
    anyhow::ensure!(
        !file.exists(),
        "{} is there already; name another file, or move it away",
        file.display()
    );
    Ok(file)
}

/// Under this name a backup is written until it is whole.
fn part_of(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".part");
    name.into()
}

/// Opens the file for this run alone. What an interrupted run has left is in it.
fn claim(part: &Path) -> anyhow::Result<File> {
    loop {
        let mut options = files::options();
        let options = options.read(true).write(true).create(true).truncate(false);
        let out = options.open(part);
        let out = out.with_context(|| format!("writing {}", part.display()))?;
        match out.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => anyhow::bail!(
                "another backup writes {}; wait until it has ended, or name another file",
                part.display()
            ),
            Err(TryLockError::Error(error)) => {
                let error: Result<File, _> = Err(error);
                return error.with_context(|| format!("locking {}", part.display()));
            }
        }
        // A run that ended between the two has given this file its name.
        let own = out.metadata()?;
        let is_same =
            |there: std::fs::Metadata| (there.dev(), there.ino()) == (own.dev(), own.ino());
        if std::fs::metadata(part).is_ok_and(is_same) {
            return Ok(out);
        }
    }
}

/// Gives the file its name, unless there is one of that name by now.
fn name(part: &Path, file: &Path) -> anyhow::Result<()> {
    let named = match renameat_with(CWD, part, CWD, file, RenameFlags::NOREPLACE) {
        // This file system knows no such rename.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) if !file.exists() => {
            std::fs::rename(part, file)
        }
        named => named.map_err(Into::into),
    };
    named.with_context(|| {
        format!(
            "naming {}; what was written stays in {}",
            file.display(),
            part.display()
        )
    })?;
    File::open(folder_of(file))?.sync_all()?;
    Ok(())
}

fn folder_of(file: &Path) -> &Path {
    let folder = file.parent().filter(|folder| folder.as_os_str() != "");
    folder.unwrap_or(Path::new("."))
}

async fn open_sources(
    outline: &proto::OutlineResponse,
    create: &Create,
    server: &Server,
) -> anyhow::Result<Vec<BackupSource>> {
    let mut sources = Vec::new();
    for node in &outline.nodes {
        if create.without.contains(&node.node) {
            continue;
        }
        let why = || {
            format!(
                "{} cannot be reached, and may have what no other node has; start it, or pass --without {}",
                node.node, node.node
            )
        };
        anyhow::ensure!(!node.address.is_empty(), why());
        let url = url(&node.address, scheme_of(&server.server));
        let connection = Connection::open_at(&url, server).await;
        let connection = connection.with_context(why)?;
        let buckets = create.buckets.clone();
        sources.push(BackupSource::new(node.node.clone(), connection, buckets));
    }
    Ok(sources)
}

/// A backup on its way.
struct Run {
    output: Output,
    catalog: Catalog,
    buckets: BTreeSet<BucketName>,
    /// Partitions that are written to their end.
    done: u32,
    progress_at: Instant,
}

impl Run {
    fn new(output: Output, catalog: Catalog, done: u32) -> Self {
        let buckets = catalog.buckets().map(|(name, _)| name.clone()).collect();
        Self {
            output,
            catalog,
            buckets,
            done,
            progress_at: Instant::now(),
        }
    }

    async fn begin(
        mut out: File,
        header: Header,
        catalog: Catalog,
        connection: &Connection,
        sources: &[BackupSource],
    ) -> anyhow::Result<Self> {
        out.set_len(0)?;
        out.seek(SeekFrom::Start(0))?;
        let mut output = FileWriter::begin(BufWriter::new(out), header)?;
        output.block(&Block::Catalog(catalog.encode()))?;
        for (digest, facts) in catalog.plugins() {
            let bytes = plugin(digest, connection, sources).await;
            let bytes = bytes.with_context(|| format!("the plugin {}", facts.name))?;
            output.block(&Block::Plugin(digest, bytes))?;
        }
        Ok(Self::new(output, catalog, 0))
    }

    /// Goes on with what an interrupted run of the same backup has left.
    fn resume(
        mut out: File,
        part: &Path,
        left: Checkpoint,
        header: &Header,
    ) -> anyhow::Result<Self> {
        errln!(
            "going on with {}: {} of {} partitions are there",
            part.display(),
            left.done,
            header.partitions
        );
        out.set_len(left.place.bytes)?;
        out.seek(SeekFrom::End(0))?;
        let output = FileWriter::resume(BufWriter::new(out), left.place);
        Ok(Self::new(output, left.catalog, left.done))
    }

    fn take(&mut self, record: BackupRecord) -> anyhow::Result<()> {
        // A bucket that was created since is not described, so its keys could not be restored.
        if self.buckets.contains(&record.key.bucket().of(0)) {
            self.output.record(record)?;
        }
        Ok(())
    }

    async fn hints(&mut self, sources: &[BackupSource]) -> anyhow::Result<()> {
        for source in sources {
            let read = source.hints(|record| self.take(record)).await;
            read.with_context(|| format!("reading what {} keeps for others", source.node))?;
        }
        Ok(())
    }

    async fn copies(
        &mut self,
        sources: &mut [BackupSource],
        partitions: u32,
    ) -> anyhow::Result<()> {
        while self.done < partitions {
            let partition = self.done;
            unite_partition(sources, partition, |record| self.take(record)).await?;
            self.done += 1;
            self.output.block(&Block::Mark(u64::from(self.done)))?;
            if self.progress_at.elapsed() >= PROGRESS_INTERVAL || self.done == partitions {
                self.progress_at = Instant::now();
                let place = self.output.place();
                errln!(
                    "{} of {partitions} partitions, {} records, {} bytes",
                    self.done,
                    place.totals.records,
                    place.bytes
                );
            }
        }
        Ok(())
    }

    /// The file gets its name when all of it is on the disk.
    fn end(self, part: &Path, file: &Path) -> anyhow::Result<FileOffset> {
        let (mut out, place) = self.output.end()?;
        out.flush()?;
        out.get_ref().sync_all()?;
        name(part, file)?;
        Ok(place)
    }
}

/// What an interrupted run has left: as far as the last partition that is complete.
struct Checkpoint {
    catalog: Catalog,
    done: u32,
    place: FileOffset,
}

impl Checkpoint {
    /// None: it left nothing of use.
    fn read(out: &File, part: &Path, wanted: &Header) -> anyhow::Result<Option<Self>> {
        let Ok((mut reader, header)) = FileReader::open(BufReader::new(out)) else {
            return Ok(None);
        };
        let is_same = header.cluster == wanted.cluster
            && header.partitions == wanted.partitions
            && header.buckets == wanted.buckets
            && header.without == wanted.without;
        anyhow::ensure!(
            is_same,
            "{} was left by another backup; remove it, or name another file",
            part.display()
        );
        // Without a hash this run takes what may be missing.
        anyhow::ensure!(
            wanted.ring_hash.is_none() || header.ring_hash == wanted.ring_hash,
            "the members have changed since {} was begun, and a key that moved may be missing; remove it, or pass --while-members-change",
            part.display()
        );
        let mut catalog = None;
        let mut left = None;
        // Whatever cannot be read is where the run was interrupted.
        while let Ok(Some(block)) = reader.block() {
            match block {
                Block::Catalog(rows) => catalog = Catalog::decode(rows).ok(),
                Block::Mark(done) => {
                    let done = u32::try_from(done).unwrap_or_default();
                    left = catalog.clone().map(|catalog| Self {
                        catalog,
                        done,
                        place: reader.place().clone(),
                    });
                }
                _ => {}
            }
        }
        Ok(left)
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
            Ok(_) => last = Some(anyhow::anyhow!("a node sent other bytes")),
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
    struct CreateView from (end: &FileOffset, file: &Path, catalog: &Catalog) {
        file: String = file.display().to_string(),
        bytes: u64,
        #[serde(flatten)]
        contents: ContentsView = ContentsView::new(catalog, end.totals),
    } => "{file}: {bytes} bytes, {contents}"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(ring_hash: Option<u64>) -> Header {
        Header {
            cluster: "c".to_owned(),
            version: "0".to_owned(),
            created_at_ms: 1,
            partitions: 8,
            nodes: vec!["n1".to_owned()],
            without: Vec::new(),
            buckets: Vec::new(),
            ring_hash,
        }
    }

    #[test]
    fn one_run_at_a_time_writes_a_file_and_the_next_one_finds_what_it_left() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let part = folder.path().join("b.part");
        let mut first = claim(&part).expect("nobody writes it");
        let second = claim(&part).expect_err("the first one does");
        assert!(
            format!("{second:#}").contains("another backup writes"),
            "{second:#}"
        );
        first.write_all(b"left").expect("written");
        drop(first);
        claim(&part).expect("nobody writes it any more");
        assert_eq!(std::fs::read(&part).expect("it is there"), b"left");
    }

    #[test]
    fn a_backup_replaces_no_file_that_was_made_meanwhile() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let [file, part] = ["b", "b.part"].map(|name| folder.path().join(name));
        for path in [&file, &part] {
            std::fs::write(path, path.display().to_string()).expect("written");
        }
        let refused = name(&part, &file).expect_err("there is one");
        assert!(format!("{refused:#}").contains("stays in"), "{refused:#}");
        let kept = std::fs::read_to_string(&file).expect("it is there");
        assert_eq!(kept, file.display().to_string());
        std::fs::remove_file(&file).expect("removed");
        name(&part, &file).expect("there is none");
        assert!(!part.exists());
        assert_eq!(folder_of(Path::new("b")), Path::new("."));
    }

    #[test]
    fn what_was_written_under_another_ring_is_not_taken_up() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let part = folder.path().join("b.part");
        let begun = |ring_hash| {
            let mut output = FileWriter::begin(Vec::new(), header(ring_hash)).expect("memory");
            let catalog = Block::Catalog(Catalog::default().encode());
            output.block(&catalog).expect("memory");
            output.block(&Block::Mark(3)).expect("memory");
            let (bytes, _) = output.end().expect("memory");
            std::fs::write(&part, bytes).expect("written");
            claim(&part).expect("nobody writes it")
        };
        let done =
            |left: anyhow::Result<Option<Checkpoint>>| left.map(|left| left.map(|left| left.done));
        let file = begun(Some(7));
        assert_eq!(
            done(Checkpoint::read(&file, &part, &header(Some(7)))).ok(),
            Some(Some(3))
        );
        drop(file);
        for ring_hash in [Some(7), None] {
            let file = begun(ring_hash);
            let refused =
                done(Checkpoint::read(&file, &part, &header(Some(8)))).expect_err("another ring");
            assert!(format!("{refused:#}").contains("the members have changed"));
        }
        // Who goes on although members change has said so.
        let file = begun(Some(7));
        assert_eq!(
            done(Checkpoint::read(&file, &part, &header(None))).ok(),
            Some(Some(3))
        );
    }
}

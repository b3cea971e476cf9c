//! Opening a database, and telling a fresh one, one that continues and one that was lost apart.
//!
//! An engine may panic on what it finds, and may open empty or older without an error. So the database is compared with two
//! files beside it: the marker names its generation and counts its sessions, and the witness counts its syncs. Each number
//! grows inside the database first. Does not refill what was lost: the caller's peers do.
//!
//! An engine also repairs what it finds, by discarding what it cannot read. So it is first opened *on trial*, and its repairs count
//! only when the database has been judged.
//!
//! Invariant: a database is `Continued` only if it is the one of the marker and not older than the marker or the
//! witness; what is refused stays as it was found, and what is given up is moved aside like that, never deleted.

use crate::discarded;
use crate::durability::NotDurable;
use crate::engine_guard::EngineGuard;
use crate::envelope;
use crate::fault::{Fault, guarded};
use crate::folder::{self, DataFolder, FolderError, MarkerState};
use crate::marker::{EngineName, Marker};
use crate::reusable::{self, ReusableSpace};
use crate::summary;
use crate::witness::{Redundancy, SYNCS_NOTE, Witness, WitnessRecord, open_syncs};
use rejoin_core::limits::transport::CLIENT_CONNECTIONS_DEFAULT;
use rejoin_core::replica::storage::StorageError;
use rejoin_system::files;
use rejoin_system::platform;
use std::cell::Cell;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The record inside the database that the marker is compared with.
const RECORD: &[u8] = b"generation";
/// What the self-test writes, where no caller looks.
const SELFTEST: &[u8] = b"selftest";

thread_local! {
    static IS_STARTING: Cell<bool> = const { Cell::new(false) };
}

/// What an operator or a test may choose about a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineOptions {
    /// Bytes of pages that the engine keeps in memory.
    pub cache_bytes: u64,
    /// The shards that will use it. Each gets a buffer of its own.
    pub shards: usize,
    /// The engine leaves file descriptors for this many connections of clients.
    pub client_connections: usize,
    pub durability: Durability,
    pub on_loss: OnLoss,
}

impl Default for EngineOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 64 * 1024 * 1024,
            shards: 1,
            client_connections: CLIENT_CONNECTIONS_DEFAULT,
            durability: Durability::Required,
            on_loss: OnLoss::Quarantine,
        }
    }
}

/// Whether `sync` must survive power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Opening fails where it cannot be had.
    Required,
    /// Opening does not look; `durable` buckets must be refused by the caller.
    Forgone,
}

/// What to do with a database that is lost, or went backwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnLoss {
    /// Put it aside and go on with an empty one, unless the folder's [`Redundancy`] says otherwise: the only copy is refused,
    /// and an older database that the peers will check is kept.
    Quarantine,
    /// Change nothing and fail: a person decides.
    Refuse,
    /// A person has decided: use whatever still opens, and put aside what does not.
    Accept,
}

/// An open database, and where it comes from.
#[derive(Debug)]
pub struct Opened<S> {
    pub storage: S,
    pub history: History,
}

/// What this folder held before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum History {
    /// Nothing: a new node.
    Fresh,
    /// This database.
    Continued,
    /// This database, without some of the writes that it had synced.
    RolledBack { reason: String },
    /// A database that is gone. This is no fresh node: it must refill from its peers before it counts.
    Lost {
        reason: String,
        quarantined_to: Option<PathBuf>,
    },
}

/// Why there is no database.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error("durable storage is not possible here: {0}")]
    NotDurable(#[from] NotDurable),
    /// Only with [`OnLoss::Refuse`]; nothing was changed.
    #[error(
        "the database in {} is lost: {reason}; restore the folder, or let this node put it aside and \
         refill from its peers, or {} with `rejoin storage accept-rollback`", folder.display(), remains.offer()
    )]
    Lost {
        folder: PathBuf,
        reason: String,
        remains: Remains,
    },
    /// The database is lost or went backwards, and no other node has its data.
    #[error(
        "the database in {folder} has lost acknowledged writes: {reason}. It holds the only copy of some data, so \
         this node does not start. Restore the folder from a copy, or {offer} by running \
         `rejoin storage accept-rollback --data {folder}`; then `rejoin backup restore` can bring back what a backup has. \
         The database is unchanged, and that command {keeps}",
        folder = folder.display(), offer = remains.offer(), keeps = remains.keeping()
    )]
    OnlyCopy {
        folder: PathBuf,
        reason: String,
        remains: Remains,
    },
    /// The disk has no room; nothing is known to be lost, and there may be some later.
    #[error("cannot open the database in {}: no space is left: {reason}; free some", folder.display())]
    Full { folder: PathBuf, reason: String },
    /// The system failed, or this release cannot read the database; nothing is known to be lost.
    #[error("cannot open the database in {}: {reason}", folder.display())]
    Engine { folder: PathBuf, reason: String },
    #[error("the new database does not work: {0}")]
    Selftest(#[from] StorageError),
}

/// What a node keeps of a database whose loss is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remains {
    /// It opens, without some of its latest writes.
    EarlierState,
    /// Either of the two. Only opening it would tell, and that may change it.
    Unknown,
    Nothing,
}

impl Remains {
    fn offer(self) -> &'static str {
        match self {
            Self::EarlierState => "go on with what is left",
            Self::Unknown => {
                "risk all of its data (with this damage the database often does not open at all, and the node then starts empty)"
            }
            Self::Nothing => "give up all of its data, which cannot be opened, and start empty",
        }
    }

    fn keeping(self) -> &'static str {
        match self {
            Self::EarlierState => "keeps a copy of it if the disk has space for one",
            Self::Unknown => {
                "keeps a copy of it if the disk has space for one, which can be read only if you correct the damage"
            }
            Self::Nothing => "moves its files aside",
        }
    }
}

/// What opening asks of an engine. Its errors and panics are caught here.
pub trait Database: Sized {
    const NAME: EngineName;
    type Error: Into<Fault>;

    /// Proves that the engine's sync is one, on this system.
    fn prove_durable(folder: &Path) -> Result<(), NotDurable>;

    /// Opens or creates the database on trial: its notes can be read, and [`Self::undo`] leaves its files as they were.
    fn start(folder: &DataFolder, options: &EngineOptions) -> Result<Self, Fault>;

    /// Ends the trial, and finishes what a crash interrupted. What the engine could not read is gone afterwards.
    fn confirm(self, folder: &DataFolder, options: &EngineOptions) -> Result<Self, Fault>;

    /// Takes back a trial that has failed, or whose database was dropped. Does nothing after [`Self::confirm`].
    fn undo(folder: &DataFolder) -> Result<(), Fault>;

    /// On trial: the files that hold what [`Self::confirm`] would discard, if the engine has it in files that it will not change.
    fn discarded_files(&self, folder: &DataFolder) -> Result<Vec<PathBuf>, Fault>;

    /// On trial: damage that it was opened without, and that the numbers in the database may not show.
    fn known_loss(&self) -> Option<String> {
        None
    }

    /// Something of this engine's own that is no item.
    fn read_note(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Self::Error>;

    /// Replaces such a thing, durably.
    fn write_note(&self, key: &[u8], content: &[u8]) -> Result<(), Self::Error>;
}

/// A database that may be used.
pub struct Settled<D> {
    pub database: D,
    pub engine_guard: EngineGuard,
    pub history: History,
}

/// An open database and the numbers inside it.
struct Found<D> {
    database: D,
    marker: Marker,
    syncs: u64,
}

/// Why an engine did not open.
enum Stop {
    Lost(String, Remains),
    Failed(OpenError),
}

impl From<FolderError> for Stop {
    fn from(error: FolderError) -> Self {
        Self::Failed(error.into())
    }
}

/// Opens the database in `folder`, or creates it; see [`EngineOptions`] and [`History`].
pub fn open<D: Database>(folder: &Path, options: &EngineOptions) -> Result<Settled<D>, OpenError> {
    let folder = DataFolder::claim(folder, D::NAME)?;
    let found = folder.marker()?;
    let witness = WitnessRecord::read(folder.path())?;
    if options.durability == Durability::Required {
        if !platform::HAS_DURABLE_WRITES {
            return Err(NotDurable::Platform.into());
        }
        D::prove_durable(folder.path())?;
    }
    let settled: Settled<D> = match (found, folder.engine().exists()) {
        (MarkerState::Absent, false) => create(folder, options, History::Fresh)?,
        (MarkerState::Absent | MarkerState::Damaged, true) => {
            proceed(folder, options, None, witness)?
        }
        (MarkerState::Valid(marker), true) => proceed(folder, options, Some(marker), witness)?,
        (marker, false) => {
            let marker = match marker {
                MarkerState::Valid(marker) => Some(marker),
                MarkerState::Absent | MarkerState::Damaged => None,
            };
            let redundancy = redundancy(marker.as_ref(), witness);
            lose(
                folder,
                options,
                redundancy,
                "its files are gone".to_owned(),
                Remains::Nothing,
            )?
        }
    };
    selftest(&settled.engine_guard, &settled.database)?;
    Ok(settled)
}

/// Writes, syncs and reads something that no caller sees.
pub fn selftest<D: Database>(engine_guard: &EngineGuard, database: &D) -> Result<(), StorageError> {
    let content = rand::random::<u64>().to_be_bytes();
    engine_guard.check()?;
    engine_guard.call(|| database.write_note(SELFTEST, &content))?;
    match engine_guard.call(|| database.read_note(SELFTEST))? {
        Some(found) if *found == content => Ok(()),
        found => Err(StorageError::Failed(format!(
            "the self-test wrote {content:?} and read {found:?}; the disk, the memory or the engine is \
             broken, do not run a node here"
        ))),
    }
}

/// Makes a copy pass for the original with the original's marker and witness.
pub(crate) fn copy_identity<D: Database>(original: &D, copy: &D) -> Result<(), D::Error> {
    for key in [RECORD, SYNCS_NOTE] {
        copy.write_note(key, &original.read_note(key)?.unwrap_or_default())?;
    }
    Ok(())
}

/// Opens what is there, and compares it with the marker and the witness.
fn proceed<D: Database>(
    folder: DataFolder,
    options: &EngineOptions,
    marker: Option<Marker>,
    witness: Option<WitnessRecord>,
) -> Result<Settled<D>, OpenError> {
    let redundancy = redundancy(marker.as_ref(), witness);
    if let Some(reason) = marker.as_ref().and_then(|marker| marker.condemned.clone()) {
        return lose(folder, options, redundancy, reason, Remains::Nothing);
    }
    let may_roll_back = matches!(
        (options.on_loss, redundancy),
        (OnLoss::Accept, _) | (OnLoss::Quarantine, Redundancy::CheckedByPeers)
    );
    match judge(&folder, options, marker.as_ref(), witness, may_roll_back) {
        Ok((found, history)) => settle(found, folder, options, redundancy, history),
        Err(stop) => {
            undo::<D>(&folder)?;
            match stop {
                Stop::Lost(reason, remains) => {
                    let reason = match discarded::whole_copy(&folder)? {
                        Some(path) => format!("{reason} ({})", describe_copy(&path)),
                        None => reason,
                    };
                    lose(folder, options, redundancy, reason, remains)
                }
                Stop::Failed(error) => Err(error),
            }
        }
    }
}

/// Opens the database on trial, and confirms it if it may be used. After an error the caller undoes the trial.
fn judge<D: Database>(
    folder: &DataFolder,
    options: &EngineOptions,
    marker: Option<&Marker>,
    witness: Option<WitnessRecord>,
    may_roll_back: bool,
) -> Result<(Found<D>, History), Stop> {
    let trial = || identify(folder, start::<D>(folder, options)?, marker);
    let mut found = trial()?;
    let loss = found
        .database
        .known_loss()
        .or_else(|| find_rollback(&found, marker, witness));
    let history = match loss {
        // A power failure may have torn the end of the log, but none of that was acknowledged as durable.
        None => History::Continued,
        Some(reason) if !may_roll_back => return Err(Stop::Lost(reason, Remains::EarlierState)),
        Some(reason) => {
            let kept = if discarded::has_space_for_all(folder, options.on_loss == OnLoss::Accept)? {
                drop(found);
                undo::<D>(folder).map_err(Stop::Failed)?;
                let path = discarded::keep_all(folder)?;
                found = trial()?;
                describe_copy(&path)
            } else {
                keep_part(folder, &found.database)?
            };
            History::RolledBack {
                reason: format!("{reason} ({kept})"),
            }
        }
    };
    let judged = (found.marker, found.syncs);
    let found = identify(folder, confirm(found.database, folder, options)?, marker)?;
    if (&found.marker, found.syncs) != (&judged.0, judged.1) {
        let fault = Fault::System("it changed while it was opened".to_owned());
        return Err(stop(folder, fault));
    }
    Ok((found, history))
}

fn describe_copy(path: &Path) -> String {
    format!("a copy of it as it was found is in {}", path.display())
}

/// Keeps what a database on trial cannot read, and describes the outcome.
fn keep_part<D: Database>(folder: &DataFolder, database: &D) -> Result<String, Stop> {
    const NO_COPY: &str = "there is no space for a copy of it";
    let paths = guarded(|| database.discarded_files(folder))
        .map_err(|fault| Stop::Failed(engine_error(folder, fault)))?;
    if paths.is_empty() {
        return Ok(NO_COPY.to_owned());
    }
    let path = discarded::keep_part(folder, &paths)?;
    Ok(format!(
        "{NO_COPY}; what could not be read is in {}",
        path.display()
    ))
}

/// What the witness says of the marker's database. It may have been left by a database that was replaced.
fn redundancy(marker: Option<&Marker>, witness: Option<WitnessRecord>) -> Redundancy {
    witness
        .filter(|witness| marker.is_none_or(|marker| marker.generation == witness.generation))
        .map_or_else(Redundancy::default, |witness| witness.redundancy)
}

/// Describes how the database is older than the files beside it say, if it is.
fn find_rollback<D>(
    found: &Found<D>,
    marker: Option<&Marker>,
    witness: Option<WitnessRecord>,
) -> Option<String> {
    if let Some(marker) = marker.filter(|marker| marker.session > found.marker.session) {
        return Some(format!(
            "it went backwards: it ends in session {}, the marker knows session {}",
            found.marker.session, marker.session
        ));
    }
    let witness = witness.filter(|witness| witness.generation == found.marker.generation)?;
    (witness.syncs > found.syncs).then(|| {
        format!(
            "it went backwards: it ends after sync {}, but sync {} had completed",
            found.syncs, witness.syncs
        )
    })
}

/// Gives the database up and starts an empty one.
fn lose<D: Database>(
    folder: DataFolder,
    options: &EngineOptions,
    redundancy: Redundancy,
    reason: String,
    remains: Remains,
) -> Result<Settled<D>, OpenError> {
    if redundancy == Redundancy::OnlyCopy && options.on_loss != OnLoss::Accept {
        return Err(OpenError::OnlyCopy {
            folder: folder.path().to_owned(),
            reason,
            remains,
        });
    }
    if options.on_loss == OnLoss::Refuse {
        return Err(OpenError::Lost {
            folder: folder.path().to_owned(),
            reason,
            remains,
        });
    }
    let there = folder.engine().exists();
    let quarantined_to = there.then(|| folder.quarantine()).transpose()?;
    tracing::error!(%reason, ?quarantined_to, "the database is lost; starting with an empty one");
    let history = History::Lost {
        reason,
        quarantined_to,
    };
    create(folder, options, history)
}

fn create<D: Database>(
    folder: DataFolder,
    options: &EngineOptions,
    history: History,
) -> Result<Settled<D>, OpenError> {
    let created = start(&folder, options).and_then(|database| confirm(database, &folder, options));
    match created.inspect_err(|_| remove_unused(&folder)) {
        Ok(database) => {
            let marker = Marker {
                engine: D::NAME,
                generation: rand::random(),
                session: 0,
                condemned: None,
                is_compressed: false,
            };
            let found = Found {
                database,
                marker,
                syncs: 0,
            };
            settle(found, folder, options, Redundancy::default(), history)
        }
        Err(Stop::Failed(error)) => Err(error),
        Err(Stop::Lost(reason, _)) => Err(OpenError::Engine {
            folder: folder.path().to_owned(),
            reason,
        }),
    }
}

fn start<D: Database>(folder: &DataFolder, options: &EngineOptions) -> Result<D, Stop> {
    IS_STARTING.set(true);
    let started = guarded(|| D::start(folder, options));
    IS_STARTING.set(false);
    started.map_err(|fault| stop(folder, fault))
}

/// Whether this thread is opening an engine. A panic then means a damaged database, and is reported as that.
pub fn is_starting_engine() -> bool {
    IS_STARTING.get()
}

fn confirm<D: Database>(
    database: D,
    folder: &DataFolder,
    options: &EngineOptions,
) -> Result<D, Stop> {
    guarded(|| database.confirm(folder, options)).map_err(|fault| stop(folder, fault))
}

fn undo<D: Database>(folder: &DataFolder) -> Result<(), OpenError> {
    guarded(|| D::undo(folder)).map_err(|fault| engine_error(folder, fault))
}

/// Removes a database that this start has created in vain. Otherwise each further start would put one more aside.
fn remove_unused(folder: &DataFolder) {
    if let Err(error) = folder::remove(&folder.engine()) {
        tracing::warn!(%error, "the unfinished database could not be removed");
    }
}

/// Reads the numbers inside a database; a loss if it is not the marker's database.
fn identify<D: Database>(
    folder: &DataFolder,
    database: D,
    marker: Option<&Marker>,
) -> Result<Found<D>, Stop> {
    let read =
        |key: &[u8]| guarded(|| database.read_note(key)).map_err(|fault| stop(folder, fault));
    let Some((generation, session)) = read(RECORD)?.and_then(|stored| read_record(&stored)) else {
        return Err(Stop::Lost(
            "it opened without its generation record: it is empty".to_owned(),
            Remains::Nothing,
        ));
    };
    if let Some(marker) = marker.filter(|marker| marker.generation != generation) {
        return Err(Stop::Lost(
            format!(
                "it is of generation {generation:016x}, the marker names {:016x}",
                marker.generation
            ),
            Remains::Nothing,
        ));
    }
    let syncs = open_syncs(read(SYNCS_NOTE)?.as_deref());
    let marker = Marker {
        engine: D::NAME,
        generation,
        session,
        condemned: None,
        is_compressed: marker.is_some_and(|marker| marker.is_compressed),
    };
    Ok(Found {
        database,
        marker,
        syncs,
    })
}

/// Starts a session.
fn settle<D: Database>(
    found: Found<D>,
    folder: DataFolder,
    options: &EngineOptions,
    redundancy: Redundancy,
    history: History,
) -> Result<Settled<D>, OpenError> {
    let Found {
        database,
        mut marker,
        syncs,
    } = found;
    let summary =
        summary::take(folder.path(), &marker, syncs).filter(|_| history == History::Continued);
    marker.session = marker.session.saturating_add(1);
    let record = WitnessRecord {
        generation: marker.generation,
        syncs,
        redundancy,
    };
    let witness = match record_session(&database, &folder, &marker, record) {
        Ok(witness) => witness,
        Err(error) => {
            drop(database);
            // After a failed sync, the new marker may be in place.
            let is_unmarked = folder
                .marker()
                .is_ok_and(|found| found != MarkerState::Valid(marker));
            if is_unmarked && matches!(history, History::Fresh | History::Lost { .. }) {
                remove_unused(&folder);
            }
            return Err(error);
        }
    };
    let note = guarded(|| database.read_note(reusable::NOTE))
        .map_err(|fault| engine_error(&folder, fault))?;
    let reusable = ReusableSpace::from_note(note.as_deref());
    let durable = options.durability == Durability::Required;
    Ok(Settled {
        database,
        engine_guard: EngineGuard::new(
            folder,
            marker,
            witness,
            reusable,
            summary.unwrap_or_default(),
            durable,
        ),
        history,
    })
}

/// Writes the record inside the database, durably, then the witness and the marker.
fn record_session<D: Database>(
    database: &D,
    folder: &DataFolder,
    marker: &Marker,
    record: WitnessRecord,
) -> Result<Witness, OpenError> {
    guarded(|| database.write_note(RECORD, &seal_record(marker)))
        .map_err(|fault| engine_error(folder, fault))?;
    restrict_files(&folder.engine())?;
    // RocksDB syncs each of its thousands of files when it writes it.
    if D::NAME != EngineName::Rocksdb {
        sync_files(&folder.engine())?;
    }
    let witness = Witness::create(folder.path(), record)?;
    folder.sync_names()?;
    folder.mark(marker)?;
    Ok(witness)
}

/// The files of an existing or copied folder may be readable by others.
fn restrict_files(engine: &Path) -> Result<(), FolderError> {
    for path in folder::entries(engine)? {
        match files::restrict(&path) {
            // The engine is open, and deletes files that it no longer needs.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            outcome => outcome.map_err(folder::at("restrict", &path))?,
        }
    }
    files::restrict(engine).map_err(folder::at("restrict", engine))
}

/// Syncs every file of a database, and the folder that names them.
fn sync_files(engine: &Path) -> Result<(), FolderError> {
    for path in folder::entries(engine)? {
        folder::sync(&path)?;
    }
    folder::sync(engine)
}

fn seal_record(marker: &Marker) -> Vec<u8> {
    let numbers = [
        marker.generation.to_be_bytes(),
        marker.session.to_be_bytes(),
    ];
    envelope::seal(RECORD, &[&numbers[0], &numbers[1]])
}

fn read_record(stored: &[u8]) -> Option<(u64, u64)> {
    let content = envelope::open(RECORD, stored).ok()?;
    let (generation, session) = content.split_first_chunk()?;
    Some((
        u64::from_be_bytes(*generation),
        u64::from_be_bytes(session.try_into().ok()?),
    ))
}

fn stop(folder: &DataFolder, fault: Fault) -> Stop {
    match fault {
        Fault::Broken(reason) => Stop::Lost(reason, Remains::Nothing),
        Fault::Incomplete(reason) => Stop::Lost(reason, Remains::Unknown),
        fault => Stop::Failed(engine_error(folder, fault)),
    }
}

fn engine_error(folder: &DataFolder, fault: Fault) -> OpenError {
    let reason = match fault {
        Fault::Full(reason) => {
            return OpenError::Full {
                folder: folder.path().to_owned(),
                reason,
            };
        }
        Fault::System(text) => format!("{text}; check permissions and the disk, then start again"),
        Fault::Unsupported(text) => format!("{text}; use the release that created it"),
        Fault::Broken(text) | Fault::Incomplete(text) | Fault::Unreadable(text) => text,
    };
    OpenError::Engine {
        folder: folder.path().to_owned(),
        reason,
    }
}

//! Bootstrap: opens the store, the plugins and the cluster state that a node starts with.
//!
//! Starts nothing but the threads of guests and of the audit log.
//!
//! Invariant: a catalog on the disk takes precedence over the members in the configuration, once it has been used.

use super::secrets::NodeSecrets;
use crate::config::{Config, StorageEngine};
use crate::membership::rollback::DiskFindings;
use crate::membership::task::{stored_catalog, stored_disk};
use crate::peers::links::Peers;
use crate::plugins::guests::Guests;
use crate::plugins::guests::sampler::Sampler;
use crate::runtime::change_feed::ChangeFeed;
use crate::runtime::clock::Clock;
use crate::runtime::store::Store;
use anyhow::Context as _;
use rejoin_core::membership::rollback::DiskAtStart;
use rejoin_core::membership::snapshot::NodeIdentity;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::{NodeFacts, Speaks};
use rejoin_core::metadata::journal::{CatalogJournal, WHOLE_KEY};
use rejoin_core::metadata::ledger::Setback;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::NodeId;
use rejoin_core::replica::only_copies::{self, RollbackNote};
use rejoin_core::replica::storage::{Storage as _, StorageError};
use rejoin_core::replica::stored_ledger::load_ledger;
use rejoin_core::ring::change::RingChange;
use rejoin_core::ring::partition::Partitions;
use rejoin_sandbox::library::{Library, LibrarySettings};
use rejoin_sandbox::workers::Workers;
use rejoin_security::access::Access;
use rejoin_security::transport::Transport;
use rejoin_storage::marker::EngineName;
use rejoin_storage::open::History;
use rejoin_system::platform;
use rejoin_system::supervisor::Supervisor;
use std::sync::Arc;

/// The most calls queued per guest thread.
const GUEST_QUEUE_PER_THREAD: usize = 64;

/// The advertised addresses of this node.
#[derive(Debug, Clone)]
pub struct Addresses {
    pub client: String,
    pub peer: String,
}

/// The components that a node starts with.
pub(super) struct Bootstrap {
    pub(super) identity: NodeIdentity,
    pub(super) catalog: (CatalogJournal, Catalog),
    pub(super) store: Store,
    pub(super) disk_at_start: DiskAtStart,
    pub(super) findings: DiskFindings,
    pub(super) peers: Arc<Peers>,
    pub(super) guests: Arc<Guests>,
    pub(super) library: Arc<Library>,
    pub(super) feed: Arc<ChangeFeed>,
    pub(super) transport: Arc<Transport>,
    pub(super) access: Arc<Access>,
}

/// A lone node that has lost its catalog would deny all its keys, and make empty backups (invariant 17).
fn check_catalog_is_replaceable(store: &mut Store, config: &Config) -> anyhow::Result<()> {
    if store.get(WHOLE_KEY).is_ok()
        || !store.has_only_copy()
        || only_copies::load_note(store)? == Some(RollbackNote::Accepted)
    {
        return Ok(());
    }
    if config.founders()?.is_none_or(|founders| founders.len() > 1) {
        return Ok(());
    }
    only_copies::store_note(store, Some(RollbackNote::Refused(Setback::Writes)))?;
    anyhow::bail!(
        "the definitions of the buckets are damaged, but their keys are still stored; run `rejoin storage accept-rollback --data {}`, start the node, and create the buckets again before you make a backup",
        config.data.display()
    )
}

impl Bootstrap {
    pub(super) fn lay(
        config: &Config,
        secrets: NodeSecrets,
        addresses: &Addresses,
        clock: Clock,
        supervisor: &Supervisor,
    ) -> anyhow::Result<Self> {
        let me = config.node_id()?;
        check_engine(config)?;
        let (mut store, history) = Store::open(config)
            .with_context(|| format!("opening the data folder {}", config.data.display()))?;
        let stored = stored_catalog(&store)?;
        if stored.is_none() {
            check_catalog_is_replaceable(&mut store, config)?;
        }
        let disk = stored_disk(&mut store, stored.is_some())?;
        let disk_at_start = match load_ledger(&store).context("reading the ledger")? {
            _ if matches!(store, Store::Memory(_)) => DiskAtStart::Volatile,
            Some(ledger) => DiskAtStart::Known(ledger),
            None if stored.is_some() => DiskAtStart::Unmarked,
            None => DiskAtStart::New,
        };
        let catalog = match stored {
            Some((mut journal, catalog)) if is_outdated(&catalog, config)? => {
                journal.start_over();
                (journal, founding_catalog(config)?)
            }
            Some(catalog) => catalog,
            None => (CatalogJournal::default(), founding_catalog(config)?),
        };
        check_owner(&catalog.1, &me, disk)
            .with_context(|| format!("opening the data folder {}", config.data.display()))?;
        let findings = DiskFindings {
            is_rolled_back: matches!(history, History::RolledBack { .. }),
            is_accepted: only_copies::load_note(&store)? == Some(RollbackNote::Accepted),
            has_only_copies: match only_copies::has_any(&store, &catalog.1) {
                Err(StorageError::Corrupt(_)) => true,
                found => found?,
            },
        };
        let identity = NodeIdentity {
            me: me.clone(),
            facts: NodeFacts {
                peer_address: addresses.peer.clone(),
                client_address: addresses.client.clone(),
                weight: config.weight,
                zone: config.zone.clone(),
                wants_to_join: false,
                speaks: Speaks::upto(config.protocol_max),
                disk,
            },
            token: secrets.join_token,
            partitions: partitions(&catalog.1, config)?,
        };
        let threads = config.guest_threads();
        let compiler = platform::running_program().context("finding the compiler of plugins")?;
        let settings = LibrarySettings {
            supervisor: supervisor.clone(),
            native_cache: config.native_cache.clone(),
            ..LibrarySettings::new(compiler, threads, config.plugin_bytes_max)
        };
        let library = Arc::new(Library::open(&config.data, settings)?);
        // Those that need no compilation, so that a plain restart passes no write on.
        for digest in catalog.1.bound_plugins() {
            drop(library.admitted(digest));
        }
        let waiting_max = threads * GUEST_QUEUE_PER_THREAD;
        let workers = Workers::start(Arc::clone(&library), threads, waiting_max, supervisor)
            .context("starting the guest threads")?;
        let access = open_access(config, supervisor)?;
        Ok(Self {
            identity,
            catalog,
            store,
            disk_at_start,
            findings,
            peers: Arc::new(Peers::new(me)),
            guests: Arc::new(Guests::new(
                Arc::new(workers),
                library.watch_loaded(),
                clock,
                Sampler::new(config.audit_one_in),
            )),
            library,
            feed: Arc::default(),
            transport: secrets.transport,
            access: Arc::new(access),
        })
    }
}

/// A node in memory would make the cluster give up the database beside it.
fn check_engine(config: &Config) -> anyhow::Result<()> {
    for engine in EngineName::ALL.map(EngineName::as_str) {
        anyhow::ensure!(
            config.storage != StorageEngine::Memory || !config.data.join(engine).exists(),
            "the folder {} holds a database of {engine}, and this node is configured for memory; set `storage = \"{engine}\"`, or choose another folder",
            config.data.display()
        );
    }
    Ok(())
}

/// A node on the folder of another would make the cluster give up its own, and would pass for whole with other partitions.
fn check_owner(catalog: &Catalog, me: &NodeId, disk: DiskId) -> anyhow::Result<()> {
    if !disk.is_unique() || catalog.disk(me) == disk {
        return Ok(());
    }
    let members = catalog
        .change()
        .into_iter()
        .flat_map(|change| &change.members)
        .map(|member| (&member.id, catalog.disk(&member.id)));
    let departed = catalog.departures().map(|(node, disk, _)| (node, disk));
    match members
        .chain(departed)
        .find(|(node, known)| *known == disk && *node != me)
    {
        Some((owner, _)) => anyhow::bail!(
            "it belongs to the node {owner}, and this node is {me}; correct `node` or `data`. A new node needs an empty folder"
        ),
        None => Ok(()),
    }
}

/// Whether a catalog holds nothing but this node and a first ring, which the configuration has corrected since.
fn is_outdated(catalog: &Catalog, config: &Config) -> anyhow::Result<bool> {
    let is_unused =
        catalog.row_count() <= 2 && catalog.change().is_some_and(|change| change.version == 1);
    Ok(is_unused
        && founding_catalog(config)?
            .change()
            .is_some_and(|ring| Some(ring) != catalog.change()))
}

fn partitions(catalog: &Catalog, config: &Config) -> anyhow::Result<Partitions> {
    let configured = Partitions::new(config.partitions)?;
    let stored = catalog
        .change()
        .and_then(|change| change.partitions().ok())
        .unwrap_or(configured);
    if stored != configured {
        tracing::warn!(
            "`partitions` has no effect: the ring in the data folder has {}",
            stored.count()
        );
    }
    Ok(stored)
}

/// The initial catalog of a new cluster, the same on all founding members. Empty for a node that joins.
fn founding_catalog(config: &Config) -> anyhow::Result<Catalog> {
    let mut catalog = Catalog::default();
    if let Some(members) = config.founders()? {
        let first = members[0].id.clone();
        let partitions = Partitions::new(config.partitions)?;
        let change = RingChange::first(partitions, members)?;
        catalog.edit(Subject::Change, Fact::Change(Box::new(change)), first)?;
    }
    Ok(catalog)
}

fn open_access(config: &Config, supervisor: &Supervisor) -> anyhow::Result<Access> {
    let audit = config.access.audit_file_in(&config.data);
    let file = config.access.file.as_deref();
    let mut access = Access::open(file, audit.as_deref(), &config.node, supervisor)?;
    access.is_for_development = config.development;
    Ok(access)
}

//! Fetches the cluster's plugins from peers and makes them ready on this node. `upload` accepts them from clients.
//!
//! Checks, compiles and runs nothing itself: `sandbox` does. A plugin is known by the digest of its bytes, so
//! it does not matter which peer they come from.
//!
//! Invariant: bytes from a peer are inspected and compiled here like any others, but this node's limits for new uploads do not
//! apply to them: the cluster has accepted the plugin (law 10).

use super::law_check::LawCheckRunner;
use super::transfer::fetch_from;
use crate::membership::handle::MembershipHandle;
use crate::peers::links::Peers;
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::Bytes;
use futures_util::FutureExt as _;
use rand::seq::SliceRandom as _;
use rejoin_core::limits::links::FETCH_DIALS_MAX;
use rejoin_core::limits::versions::UPLOADS_MAX;
use rejoin_core::metadata::incident::{Incident, IncidentScope};
use rejoin_core::names::{BucketName, Digest};
use rejoin_sandbox::library::{Library, Origin, name_of};
use rejoin_sandbox::upload_error::UploadError;
use rejoin_system::supervisor::{blocking, for_request, until_stopped};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, RwLock, Semaphore, watch};
use tonic::{Code, Status};

/// The retry interval after a failed fetch.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a draft stays compiled, for the push that usually follows its plan.
const DRAFT_LIFETIME: Duration = Duration::from_secs(30);

/// The plugins of one node.
pub struct Plugins {
    library: Arc<Library>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) membership: Arc<MembershipHandle>,
    /// Permits for uploads in progress.
    pub(crate) uploads: Arc<Semaphore>,
    /// Read-locked while an upload is on the disk but not yet in the catalog; write-locked while files that the catalog does not
    /// name are deleted. Held for the whole of each operation.
    pub(crate) arriving: RwLock<()>,
    /// One fetch at a time: a peer's request and the catalog's change name the same plugin. Held over the fetch.
    staging: Mutex<()>,
    /// Held from the check of a name and version until the catalog has them.
    pub(crate) naming: Mutex<()>,
    /// Held from the choice of a script's version until the catalog has it.
    pub(crate) versioning: Mutex<()>,
    /// Notified when a plan has admitted a plugin that the catalog does not name.
    pub(crate) drafted: Notify,
    law_checks: LawCheckRunner,
}

/// Why a push failed.
#[derive(Debug, thiserror::Error)]
pub enum PushError {
    #[error(transparent)]
    Upload(#[from] UploadError),
    #[error(transparent)]
    Registry(#[from] crate::membership::handle::MembershipError),
    /// Nothing was begun.
    #[error(
        "this node has {UPLOADS_MAX} uploads in progress; retry when one has finished, or push to another node"
    )]
    TooMany,
    /// Nothing was kept of it.
    #[error(
        "P063 {name}@{version} already exists with the digest {holder}; raise the version in the new plugin's description and push it again"
    )]
    Taken {
        name: String,
        version: String,
        holder: Digest,
    },
}

impl Plugins {
    pub fn new(
        library: Arc<Library>,
        peers: Arc<Peers>,
        membership: Arc<MembershipHandle>,
        data: &Path,
    ) -> Self {
        let law_checks = LawCheckRunner::new(Arc::clone(&library), data);
        Self {
            library,
            peers,
            membership,
            uploads: Arc::new(Semaphore::new(UPLOADS_MAX)),
            arriving: RwLock::default(),
            staging: Mutex::default(),
            naming: Mutex::default(),
            versioning: Mutex::default(),
            drafted: Notify::new(),
            law_checks,
        }
    }

    /// Tells the operator and all nodes of an incident.
    pub(crate) async fn report(
        &self,
        bucket: &BucketName,
        plugin: Digest,
        scope: IncidentScope,
        incident: Incident,
    ) {
        tracing::warn!(%bucket, "{}", incident.advice(scope, bucket, plugin));
        if let Err(error) = self.membership.set_incident(plugin, scope, incident).await {
            tracing::error!(%error, "cannot record the incident");
        }
    }

    /// The law-check runner.
    pub fn law_checks(&self) -> &LawCheckRunner {
        &self.law_checks
    }

    pub fn library(&self) -> &Arc<Library> {
        &self.library
    }

    /// Makes a plugin ready on this node, fetching it if needed. Started work continues if the caller stops waiting.
    pub async fn stage(self: &Arc<Self>, digest: Digest) -> anyhow::Result<()> {
        if self.library.is_loaded(digest) {
            return Ok(());
        }
        let plugins = Arc::clone(self);
        for_request("fetching a plugin", async move {
            plugins.stage_here(digest).await
        })
        .await?
    }

    async fn stage_here(&self, digest: Digest) -> anyhow::Result<()> {
        let _staging = self.staging.lock().await;
        if self.library.has(digest).await? {
            self.library.prepare(digest).await?;
            return Ok(());
        }
        self.fetch_here(digest).await
    }

    async fn fetch_here(&self, digest: Digest) -> anyhow::Result<()> {
        let bytes = self.fetch(digest).await?;
        self.library.admit_from(bytes, Origin::Stored).await?;
        tracing::info!(?digest, "fetched a plugin");
        Ok(())
    }

    async fn fetch(&self, digest: Digest) -> anyhow::Result<Bytes> {
        // The node that took the upload has dialled this one, so it is among the first.
        let links = self.peers.connected().into_iter();
        let (mut sources, mut resting): (Vec<_>, Vec<_>) =
            links.partition(|(_, link)| link.has_stream());
        resting.shuffle(&mut rand::rng());
        sources.extend(resting.into_iter().take(FETCH_DIALS_MAX));
        for (peer, link) in sources {
            let Some(channel) = link.reach().await else {
                continue;
            };
            match fetch_from(channel, digest).await {
                Ok(bytes) if name_of(&bytes).await? == digest => return Ok(bytes),
                Ok(_) => {
                    tracing::warn!(%peer, ?digest, "a peer sent a plugin with the wrong digest")
                }
                Err(error) => {
                    tracing::debug!(%peer, ?digest, error = format!("{error:#}"), "fetching a plugin failed")
                }
            }
        }
        anyhow::bail!("no connected peer has the plugin {digest}")
    }

    /// Keeps the catalog's plugins ready on this node and deletes all others from its disk, until told to stop. A fetch in
    /// progress at that time is left alone.
    pub async fn keep_as_listed(self: Arc<Self>, stopping: watch::Receiver<bool>) {
        until_stopped(self.follow_the_catalog(), stopping).await;
    }

    async fn follow_the_catalog(self: &Arc<Self>) {
        let mut changed = self.membership.watch();
        let mut damaged = self.library.damaged();
        loop {
            damaged.mark_unchanged();
            let all_ready = self.make_ready().await;
            let all_whole = self.mend().await;
            let all_deleted = self.delete_unlisted().await;
            tokio::select! {
                _ = changed.changed() => {}
                _ = damaged.changed() => {}
                () = self.drafted.notified().then(|()| tokio::time::sleep(DRAFT_LIFETIME)) => {}
                () = tokio::time::sleep(RETRY_INTERVAL), if !all_ready || !all_whole || !all_deleted => {}
            }
        }
    }

    /// Fetches plugins with corrupt files again. A plugin that worked before keeps working meanwhile.
    async fn mend(&self) -> bool {
        let damaged = self.library.damaged().borrow().clone();
        let mut all_whole = true;
        for digest in damaged {
            let _staging = self.staging.lock().await;
            if let Err(error) = self.fetch_here(digest).await {
                tracing::debug!(
                    ?digest,
                    error = format!("{error:#}"),
                    "cannot replace a damaged plugin"
                );
                all_whole = false;
            }
        }
        all_whole
    }

    /// Fetches and compiles what this node lacks.
    async fn make_ready(self: &Arc<Self>) -> bool {
        if !self.membership.knows(self.peers.me()) {
            return true; // Peers send no plugins until this node takes part, and then its catalog changes.
        }
        let catalog = self.membership.catalog();
        let mut all_ready = true;
        let listed = catalog.plugins().map(|(digest, _)| digest);
        // Requests wait for the bound ones.
        for digest in catalog.bound_plugins().into_iter().chain(listed) {
            if let Err(error) = self.stage(digest).await {
                let error = format!("{error:#}");
                tracing::debug!(?digest, error, "a plugin is not ready");
                all_ready = false;
            }
        }
        all_ready
    }

    /// Deletes the bytes and native code of removed plugins, including those removed while this node was down, and leftovers of
    /// uploads that a process exit interrupted. False: there may be more that cannot be judged or deleted yet.
    async fn delete_unlisted(&self) -> bool {
        let Ok(_no_upload) = self.arriving.try_write() else {
            return false;
        };
        let library = Arc::clone(&self.library);
        let stored = blocking("listing the plugins", move || library.list()).await;
        let Ok(Ok(stored)) = stored else {
            return false;
        };
        let mut is_done = true;
        for digest in stored {
            let is_unlisted = || self.membership.catalog().plugin(digest).is_none();
            if !is_unlisted() {
                continue;
            }
            // A plugin that this catalog has never named may be in another node's catalog that has not arrived yet.
            let is_removed = self.membership.catalog().has_removed_plugin(digest);
            if !is_removed && !self.membership.has_agreed() {
                is_done &= self.membership.has_heard(); // A sole member has no other catalog to wait for.
                continue;
            }
            match self.library.remove_if(digest, is_unlisted).await {
                Ok(()) => {
                    tracing::info!(?digest, "deleted a plugin that is not in the catalog")
                }
                Err(error) => {
                    tracing::warn!(?digest, %error, "a removed plugin cannot be deleted");
                    is_done = false;
                }
            }
        }
        is_done
    }
}

impl From<PushError> for Status {
    fn from(error: PushError) -> Self {
        match error {
            PushError::Upload(error) => status::of_upload(error),
            PushError::Registry(error) => error.into(),
            PushError::TooMany => status::too_many(Reason::Uploads, error),
            PushError::Taken { .. } => status::new(
                Code::AlreadyExists,
                Reason::PluginVersionTaken,
                Some(Outcome::NotStored),
                error,
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::task::tests::working;
    use crate::plugins::transfer::CHUNK_TIMEOUT;
    use crate::runtime::shard_router::ShardRouter;
    use rejoin_core::metadata::row::PluginFacts;
    use rejoin_core::names::NodeId;
    use rejoin_core::ring::partition::Partitions;
    use rejoin_sandbox::library::{LibrarySettings, digest_of};
    use tokio::net::TcpListener;
    use tonic::transport::Endpoint;

    /// Each of them would be waited for as long as a fetch may take.
    const SILENT_PEERS: usize = 30;

    #[tokio::test]
    async fn a_stop_waits_for_no_plugin_that_is_being_fetched() {
        let (membership, _working) = working();
        let folder = tempfile::tempdir().expect("a folder");
        let settings = LibrarySettings::new("/nowhere".into(), 1, 1024);
        let library = Library::open(folder.path(), settings).expect("a library");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a URL");
        let name = |name: &str| NodeId::new(name).expect("a good name");
        let peers = Arc::new(Peers::new(name("a")));
        let partitions = Partitions::new(8).expect("a good count");
        let shard_router = ShardRouter::new(partitions, Vec::new());
        let mut queues = Vec::new();
        for number in 0..SILENT_PEERS {
            let peer = name(&format!("silent-{number}"));
            let link = peers.meet(&peer).expect("few are known");
            let channel = endpoint.connect_lazy();
            let mut met = None;
            let connected = link.connect(&peer, channel, &shard_router, &mut met);
            queues.push(connected.await.expect("it was not connected"));
        }
        let facts = PluginFacts {
            name: "cart".to_owned(),
            version: "1".to_owned(),
            size_bytes: 1,
            is_resolver: true,
            is_validator: false,
            laws: Vec::new(),
            graded: None,
            fuel: rejoin_core::limits::FUEL_DEFAULT,
            is_editor: false,
            sight: Default::default(),
        };
        let added = membership.add_plugin(digest_of(b"cart"), facts, "");
        added.await.expect("within bounds");
        let plugins = Plugins::new(
            Arc::new(library),
            peers,
            Arc::new(membership),
            folder.path(),
        );
        let (stop, stopping) = watch::channel(false);
        let working = tokio::spawn(Arc::new(plugins).keep_as_listed(stopping));
        let _asked = listener.accept().await.expect("somebody is asked for it");
        stop.send_replace(true);
        let ended = tokio::time::timeout(6 * CHUNK_TIMEOUT, working).await;
        ended.expect("it ends").expect("no panic");
    }
}

//! Uploads in progress: admitted, checked, announced, and staged at the other nodes, independently of their request.
//!
//! Compiling a large plugin takes longer than a request may last. A started upload finishes even if its client disconnects; a
//! second upload of the same bytes waits for it instead of starting again. `sandbox` defines what a valid upload is.
//!
//! Invariant: at most `UPLOADS_MAX` are under way, and each ends.

pub mod drafts;
mod repack;
pub(crate) mod rpc;
mod script;

use super::distribution::{Plugins, PushError};
use super::shipped::{ShippedPlugin, merges_parts};
use crate::peers::client::client;
use bytes::Bytes;
use rejoin_core::limits::FUEL_DEFAULT;
use rejoin_core::limits::versions::{STAGE_TIMEOUT_MS, UPLOAD_STAGE_MS_MAX};
use rejoin_core::metadata::row::PluginFacts;
use rejoin_core::metadata::versions::SHIPPED_AUTHOR;
use rejoin_core::names::{Digest, NodeId};
use rejoin_sandbox::cases;
use rejoin_sandbox::laws::evidence::Evidence;
use rejoin_sandbox::laws::report::{LawReport, SearchCoverage};
use rejoin_sandbox::laws::written::EvidenceFile;
use rejoin_sandbox::library::{Admitted, Origin, name_of};
use rejoin_sandbox::upload_error::UploadError;
use rejoin_system::supervisor::for_request;
use rejoin_wire::proto::peer as proto;
use rejoin_wire::upload::{EDITS_REMARK, PARTS_REMARK, THREE_WAY_REMARK};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::JoinHandle;
use tonic::transport::Channel;

/// The current phase of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Phase {
    /// This node inspects and compiles it, or waits for its turn to.
    #[default]
    Compiling,
    /// This node checks its laws.
    Checking,
    /// The others fetch and compile it.
    Staging,
}

/// The description of an accepted plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accepted {
    pub digest: Digest,
    pub facts: PluginFacts,
    /// A replayable file for each law that it breaks; empty if the plugin was already here.
    pub evidence: Vec<EvidenceFile>,
    pub coverage: Option<SearchCoverage>,
    /// See `LawReport::remarks`.
    pub remarks: Vec<String>,
}

/// The progress of an upload.
#[derive(Debug, Clone, Default)]
pub struct UploadProgress {
    pub phase: Phase,
    /// From `Staging` on.
    pub accepted: Option<Arc<Accepted>>,
    /// Nodes that have it ready, this one included.
    pub nodes_ready: usize,
    /// Nodes that do not have it when the upload ends, and why; they go on trying by themselves.
    pub refusals: Vec<(NodeId, String)>,
}

/// Who sends a plugin, and from where.
pub struct Uploader {
    pub author: Arc<str>,
    /// `Stored` if an administrator restores it from a backup.
    pub origin: Origin,
}

/// What a client has sent.
pub struct Received {
    pub bytes: Bytes,
    /// The name of the file, if the bytes are a script's source.
    pub script_name: Option<String>,
    /// Pack an unchanged source again if its newest version has another engine.
    pub repack: bool,
    pub permit: OwnedSemaphorePermit,
}

/// An upload that goes on when this is dropped.
pub struct Upload {
    pub progress: watch::Receiver<UploadProgress>,
    pub end: JoinHandle<Result<(), PushError>>,
}

impl Plugins {
    /// An upload permit, taken before the first byte: each upload may hold as many bytes as the operator allows.
    pub fn place(&self) -> Result<OwnedSemaphorePermit, PushError> {
        let place = Arc::clone(&self.uploads).try_acquire_owned();
        place.map_err(|_| PushError::TooMany)
    }

    /// Starts processing a client's plugin.
    pub fn upload(self: &Arc<Self>, received: Received, uploader: Uploader) -> Upload {
        let (told, progress) = watch::channel(UploadProgress::default());
        let plugins = Arc::clone(self);
        let end = for_request("an upload", async move {
            let _permit = received.permit;
            let accepted = match &received.script_name {
                Some(name) => {
                    plugins
                        .take_in_script(name, &received.bytes, received.repack, &uploader, &told)
                        .await?
                }
                None => plugins.take_in(received.bytes, &uploader, &told).await?,
            };
            plugins.spread(accepted, &told).await;
            Ok(())
        });
        Upload { progress, end }
    }

    /// Starts processing a plugin from this binary. It needs no permit, because its bytes are in memory anyway.
    pub(super) fn install(
        self: &Arc<Self>,
        shipped: &'static ShippedPlugin,
    ) -> JoinHandle<Result<(), PushError>> {
        let plugins = Arc::clone(self);
        for_request("installing a shipped plugin", async move {
            let uploader = Uploader {
                author: SHIPPED_AUTHOR.into(),
                origin: Origin::Stored,
            };
            let told = watch::Sender::default();
            let bytes = Bytes::from_static(shipped.bytes);
            let accepted = plugins.take_in(bytes, &uploader, &told).await?;
            plugins.spread(accepted, &told).await;
            Ok(())
        })
    }

    /// Checks a plugin and its laws, and makes it known.
    async fn take_in(
        &self,
        bytes: Bytes,
        uploader: &Uploader,
        told: &watch::Sender<UploadProgress>,
    ) -> Result<Accepted, PushError> {
        let _arriving = self.arriving.read().await;
        let was_here = self.library().has(name_of(&bytes).await?).await?;
        let admitted = self.library().admit_from(bytes, uploader.origin).await?;
        told.send_modify(|progress| progress.phase = Phase::Checking);
        if matches!(uploader.origin, Origin::Upload)
            && let Err(error) = self.check_cases(&admitted).await
        {
            if !was_here {
                self.forget(admitted.digest).await?;
            }
            return Err(error.into());
        }
        let mut accepted = self.accept(&admitted, uploader, was_here).await?;
        if matches!(&admitted.description.layout, Some(Ok(layout)) if layout.has_latest()) {
            accepted.remarks.push(EDITS_REMARK.to_owned());
        } else if merges_parts(&admitted) && !admitted.is_updater {
            accepted.remarks.push(PARTS_REMARK.to_owned());
        } else if admitted.description.is_three_way
            && admitted.description.script.is_none()
            && ShippedPlugin::by_any_version(admitted.digest).is_none()
        {
            accepted.remarks.push(THREE_WAY_REMARK.to_owned());
        }
        Ok(accepted)
    }

    /// Runs a plugin's own cases.
    async fn check_cases(&self, admitted: &Admitted) -> Result<(), UploadError> {
        if admitted.description.fixtures.is_empty() {
            return Ok(());
        }
        let admitted = admitted.clone();
        let results = self
            .law_checks()
            .in_turn(move |library| cases::run(library, &admitted))
            .await;
        let results = results.map_err(|error| UploadError::LawsUnchecked {
            message: format!("its cases ended early: {error}"),
        })?;
        cases::finding(&results?).map_or(Ok(()), |message| Err(UploadError::Script { message }))
    }

    /// Waits for the nodes that can be reached.
    async fn spread(&self, accepted: Accepted, told: &watch::Sender<UploadProgress>) {
        let digest = accepted.digest;
        told.send_modify(|progress| {
            progress.phase = Phase::Staging;
            progress.nodes_ready = 1;
            progress.accepted = Some(Arc::new(accepted));
        });
        self.stage_at_peers(digest, told).await;
    }

    async fn accept(
        &self,
        admitted: &Admitted,
        uploader: &Uploader,
        was_here: bool,
    ) -> Result<Accepted, PushError> {
        let digest = admitted.digest;
        let known = self.membership.catalog().plugin(digest).cloned();
        // A stored row may lack its editor.
        if let Some(facts) = &known
            && facts.is_editor == admitted.is_editor
            && (facts.graded.is_some() || !facts.is_resolver)
        {
            let (facts, evidence) = (facts.clone(), Vec::new());
            return Ok(Accepted {
                digest,
                facts,
                evidence,
                coverage: None,
                remarks: Vec::new(),
            });
        }
        let is_restored = uploader.origin == Origin::Stored;
        // A shipped plugin stays one when it comes back from a backup, whoever restores it.
        let shipped = ShippedPlugin::by_any_version(digest).filter(|_| is_restored);
        let author = shipped.map_or(&*uploader.author, |_| SHIPPED_AUTHOR);
        // An operator cannot give a shipped plugin another version.
        let is_exempt = known.is_some() || shipped.is_some();
        if let Err(taken) = self.check_name(admitted, is_exempt, is_restored) {
            if !was_here {
                self.forget(digest).await?;
            }
            return Err(taken);
        }
        // A shipped type that comes back from a backup has its recorded grade too, also in an earlier version.
        let shipped = shipped
            .filter(|shipped| &*uploader.author == SHIPPED_AUTHOR || shipped.type_name.is_some());
        let graded = match shipped {
            Some(_) => Ok(None),
            None => match self.law_checks().check_upload(admitted.clone()).await {
                Err(error) if is_restored && !error.is_hosts_fault() => {
                    tracing::warn!(%digest, %error, "a restored plugin fails this release's law check and gets no grade");
                    Ok(None)
                }
                graded => graded.map(Some),
            },
        };
        if graded.is_err() && known.is_none() {
            self.forget(digest).await?;
        }
        let report = graded?;
        let facts = match shipped {
            Some(shipped) => shipped_facts(admitted, shipped),
            None => facts(admitted, report.as_ref()),
        };
        {
            let _naming = self.naming.lock().await;
            // Another push may have taken the name during the check.
            if let Err(taken) = self.check_name(admitted, is_exempt, is_restored) {
                self.forget(digest).await?;
                return Err(taken);
            }
            self.membership
                .add_plugin(digest, facts.clone(), author)
                .await?;
        }
        // Or at another node, at the same time.
        if let Err(taken) = self.check_name(admitted, is_exempt, is_restored) {
            self.membership.remove_plugin(digest).await?;
            return Err(taken);
        }
        Ok(Accepted {
            digest,
            facts,
            evidence: report.iter().flat_map(Evidence::files).collect(),
            remarks: report.iter().flat_map(LawReport::remarks).collect(),
            coverage: report.and_then(|report| report.coverage),
        })
    }

    /// Removes a refused plugin, unless the catalog names it by now: another node may have accepted the same bytes while they
    /// were checked here.
    async fn forget(&self, digest: Digest) -> Result<(), PushError> {
        let is_unused = || self.membership.catalog().plugin(digest).is_none();
        Ok(self.library().remove_if(digest, is_unused).await?)
    }

    /// A name and version name one plugin for good.
    fn check_name(
        &self,
        admitted: &Admitted,
        is_exempt: bool,
        is_restored: bool,
    ) -> Result<(), PushError> {
        let (name, version) = (&admitted.description.name, &admitted.description.version);
        let catalog = self.membership.catalog();
        match catalog.holder_of(name, version) {
            // A backup may hold both an upload and a shipped plugin that came later.
            Some(holder) if is_restored && catalog.is_shipped(holder) => Ok(()),
            Some(holder) if !is_exempt && holder != admitted.digest => Err(PushError::Taken {
                name: name.clone(),
                version: version.clone(),
                holder,
            }),
            _ => Ok(()),
        }
    }

    async fn stage_at_peers(&self, digest: Digest, told: &watch::Sender<UploadProgress>) {
        let end = Instant::now() + Duration::from_millis(UPLOAD_STAGE_MS_MAX);
        let connected = self.peers.reach_all().await.into_iter();
        // A node that waits to join gets no plugins, and fetches them once it takes part.
        let connected = connected.filter(|(peer, _)| self.membership.knows(peer));
        let staged = connected.map(|(peer, channel)| async move {
            match stage_until(channel, digest, end).await {
                Ok(()) => told.send_modify(|progress| progress.nodes_ready += 1),
                Err(why) => {
                    tracing::warn!(%peer, ?digest, why, "a peer does not have the plugin yet");
                    told.send_modify(|progress| progress.refusals.push((peer, why)));
                }
            }
        });
        futures_util::future::join_all(staged).await;
    }
}

/// Polls a peer, which keeps compiling between requests.
async fn stage_until(channel: Channel, digest: Digest, end: Instant) -> Result<(), String> {
    let mut client = client(channel);
    while Instant::now() < end {
        let request = proto::StagePluginRequest {
            digest: Bytes::copy_from_slice(&digest.0),
            rehearse: None,
        };
        let limit = Duration::from_millis(STAGE_TIMEOUT_MS);
        match tokio::time::timeout(limit, client.stage_plugin(request)).await {
            Ok(Ok(reply)) if reply.get_ref().is_ready => return Ok(()),
            Ok(Ok(reply)) => return Err(reply.into_inner().message),
            Ok(Err(status)) => return Err(status.message().to_owned()),
            Err(_) => {} // Still compiling, or down; if down, the next request fails.
        }
    }
    Err(format!(
        "it has not compiled the plugin within {UPLOAD_STAGE_MS_MAX} ms"
    ))
}

fn facts(admitted: &Admitted, report: Option<&LawReport>) -> PluginFacts {
    PluginFacts {
        name: admitted.description.name.clone(),
        version: admitted.description.version.clone(),
        size_bytes: admitted.size_bytes,
        is_resolver: admitted.roles.resolver,
        is_validator: admitted.roles.validator,
        laws: admitted.description.laws.names(),
        graded: report.and_then(LawReport::graded),
        fuel: admitted
            .description
            .limits
            .fuel
            .unwrap_or_else(|| report.map_or(FUEL_DEFAULT, LawReport::fuel_granted)),
        is_editor: admitted.is_editor,
        sight: admitted.description.sight,
    }
}

fn shipped_facts(admitted: &Admitted, shipped: &ShippedPlugin) -> PluginFacts {
    PluginFacts {
        graded: shipped.graded(),
        fuel: admitted.description.limits.fuel.unwrap_or(shipped.fuel()),
        ..facts(admitted, None)
    }
}

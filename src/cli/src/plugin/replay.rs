//! `rejoin plugin replay`: tries a counterexample again, on the plugin that gave it or on a mended one.
//!
//! Invariant: exit status 0 means that the law holds; a plugin that still breaks it ends with 1.

use super::offline::{OfflineLibrary, read};
use crate::output::Format;
use anyhow::Context as _;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::names::Digest;
use rejoin_sandbox::laws::evidence::{Evidence, EvidenceError, EvidenceReplay};
use rejoin_sandbox::laws::operations::evidence::HistoryEvidence;
use rejoin_sandbox::library::digest_of;
use std::path::{Path, PathBuf};

pub async fn run(file: &Path, plugin: Option<PathBuf>, format: Format) -> anyhow::Result<()> {
    let text =
        rejoin_system::text::read(file).with_context(|| format!("reading {}", file.display()))?;
    let evidence = match HistoryEvidence::from_json(&text) {
        Some(history) => AnyEvidence::Operations(Box::new(history.map_err(EvidenceError::Form)?)),
        None => AnyEvidence::Merge(Box::new(Evidence::from_json(&text)?)),
    };
    let wanted = match &evidence {
        AnyEvidence::Merge(evidence) => evidence.digest()?,
        AnyEvidence::Operations(evidence) => {
            Digest::parse(&evidence.plugin).context("the evidence names no digest")?
        }
    };
    let plugin = match plugin {
        Some(plugin) => plugin,
        None => find(wanted, file)?,
    };
    let offline = OfflineLibrary::open(PLUGIN_BYTES_MAX)?;
    let admitted = offline.admit(&plugin).await?;
    let digest = admitted.digest;
    let replayed = match &evidence {
        AnyEvidence::Merge(evidence) => replay_merge(evidence, &offline, digest)?,
        AnyEvidence::Operations(evidence) => replay_operations(evidence, &offline, digest)?,
    };
    format.print(&ReplayView::new(
        &replayed,
        &plugin,
        digest,
        digest == wanted,
    ));
    replayed
        .complaint
        .map_or(Ok(()), |complaint| Err(anyhow::anyhow!(complaint)))
}

enum AnyEvidence {
    Merge(Box<Evidence>),
    Operations(Box<HistoryEvidence>),
}

struct Replayed {
    law: &'static str,
    outcome: String,
    /// None if the law holds.
    complaint: Option<String>,
}

fn replay_merge(
    evidence: &Evidence,
    offline: &OfflineLibrary,
    plugin: Digest,
) -> anyhow::Result<Replayed> {
    let replayed = evidence.replay(&*offline.library, plugin)?;
    let replayed =
        replayed.map_err(|halt| anyhow::anyhow!("it cannot be replayed here: {halt:?}"))?;
    let law = evidence.law()?;
    let complaint = format!(
        "the plugin is not {}: {}; {}",
        law.name(),
        law.broken(),
        law.fix()
    );
    Ok(Replayed {
        law: law.name(),
        outcome: replayed.to_string(),
        complaint: (replayed != EvidenceReplay::Holds).then_some(complaint),
    })
}

fn replay_operations(
    evidence: &HistoryEvidence,
    offline: &OfflineLibrary,
    plugin: Digest,
) -> anyhow::Result<Replayed> {
    let failure = evidence.replay(&*offline.library, plugin);
    let failure = failure.map_err(|why| anyhow::anyhow!("it cannot be replayed here: {why}"))?;
    let outcome = match &failure {
        None => "it does not fail: the law holds for this history",
        Some(failure) if evidence.is_same(failure) => "it fails in the same way",
        Some(_) => "it fails in another way",
    };
    Ok(Replayed {
        law: evidence.law.name(),
        outcome: outcome.to_owned(),
        complaint: failure.map(|failure| failure.to_string()),
    })
}

views! {
    struct ReplayView from (replay: &Replayed, file: &Path, digest: Digest, is_same: bool) {
        law: &'static str = replay.law,
        plugin: String = digest.to_string(),
        is_the_same_plugin: bool = is_same,
        holds: bool = replay.complaint.is_none(),
        outcome: String = replay.outcome.clone(),
        #[serde(skip)]
        file: String = file.display().to_string(),
    } => "{law} ({file}): {outcome}"
}

/// The plugin of the evidence beside its file, in `build`, or here.
fn find(wanted: Digest, file: &Path) -> anyhow::Result<PathBuf> {
    let beside = file.parent().unwrap_or(Path::new("")).to_owned();
    let folders = [
        beside.clone(),
        beside.join("../build"),
        ".".into(),
        "build".into(),
    ];
    for folder in folders {
        let Ok(entries) = std::fs::read_dir(&folder) else {
            continue;
        };
        for path in entries.filter_map(|entry| Some(entry.ok()?.path())) {
            let is_wasm = path
                .extension()
                .is_some_and(|extension| extension == "wasm");
            if is_wasm && read(&path).is_ok_and(|bytes| digest_of(&bytes) == wanted) {
                return Ok(path);
            }
        }
    }
    anyhow::bail!("the plugin {wanted} is not beside the evidence; name its file with --plugin")
}

//! `rejoin plugin replay`: tries a counterexample again, on the plugin that gave it or on a mended one.
//!
//! Invariant: exit status 0 means that the law holds; a plugin that still breaks it ends with 1.

use super::offline::{OfflineLibrary, read};
use crate::output::Format;
use anyhow::Context as _;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::names::Digest;
use rejoin_sandbox::laws::evidence::{Evidence, EvidenceReplay};
use rejoin_sandbox::laws::law::Law;
use rejoin_sandbox::library::digest_of;
use std::path::{Path, PathBuf};

pub async fn run(
    file: &Path,
    plugin: Option<PathBuf>,
    validator: Option<PathBuf>,
    format: Format,
) -> anyhow::Result<()> {
    let text =
        rejoin_system::text::read(file).with_context(|| format!("reading {}", file.display()))?;
    let evidence = Evidence::from_json(&text)?;
    let wanted = evidence.digest()?;
    let plugin = match plugin {
        Some(plugin) => plugin,
        None => find(wanted, file)?,
    };
    let offline = OfflineLibrary::open(PLUGIN_BYTES_MAX)?;
    let admitted = offline.admit(&plugin).await?;
    if let Some(validator) = validator {
        offline.admit(&validator).await?;
    }
    let replayed = evidence.replay(&*offline.library, admitted.digest)?;
    let replayed =
        replayed.map_err(|halt| anyhow::anyhow!("it cannot be replayed here: {halt:?}"))?;
    let law = evidence.law()?;
    let digest = admitted.digest;
    let view = ReplayView::new(&replayed, law, &plugin, digest, digest == wanted);
    format.print(&view);
    anyhow::ensure!(
        view.holds,
        "the plugin is not {}: {}; {}",
        law.name(),
        law.broken(),
        law.fix()
    );
    Ok(())
}

views! {
    struct ReplayView from (replay: &EvidenceReplay, law: Law, file: &Path, digest: Digest, is_same: bool) {
        law: &'static str = law.name(),
        plugin: String = digest.to_string(),
        is_the_same_plugin: bool = is_same,
        holds: bool = *replay == EvidenceReplay::Holds,
        outcome: String = replay.to_string(),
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

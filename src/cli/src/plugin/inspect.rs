//! `rejoin plugin inspect`: what a plugin is and what was found of it.
//!
//! A file is looked at on this machine, as an upload would be; anything else is asked of the cluster.
//!
//! Invariant: nothing is uploaded.

use super::list::{PluginView, fetch_all, find};
use super::offline::OfflineLibrary;
use crate::arguments::Server;
use crate::connection::Connection;
use crate::output::Format;
use crate::readable::{amount, size};
use crate::table::fields;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_sandbox::guest::DeclaredLimits;
use rejoin_sandbox::library::Admitted;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use std::path::Path;

pub async fn run(plugin: &str, server: &Server) -> anyhow::Result<()> {
    let file = Path::new(plugin);
    if file.is_file() || plugin.contains('/') {
        return inspect_file(file, server.format()).await;
    }
    let connection = Connection::open(server).await?;
    let digest = find(plugin, &connection).await?;
    for status in fetch_all(&connection).await? {
        let view = StatusView::new(&status);
        if view.plugin.digest == digest {
            server.format().print(&view);
        }
    }
    Ok(())
}

async fn inspect_file(file: &Path, format: Format) -> anyhow::Result<()> {
    let admitted = OfflineLibrary::open(PLUGIN_BYTES_MAX)?.admit(file).await?;
    let plugin = proto::Plugin {
        digest: admitted.digest.to_string(),
        name: admitted.description.name.clone(),
        version: admitted.description.version.clone(),
        size_bytes: admitted.size_bytes as u64,
        is_resolver: admitted.roles.resolver,
        is_validator: admitted.roles.validator,
        laws: admitted.description.laws.names(),
        law_check: None,
    };
    format.print(&FileView::new(&admitted, &plugin));
    format.note(format_args!("next: rejoin plugin test {}", file.display()));
    Ok(())
}

views! {
    struct FileView from (admitted: &Admitted, plugin: &proto::Plugin) {
        #[serde(flatten)]
        plugin: PluginView = PluginView::new(plugin),
        samples: usize = admitted.description.samples.len(),
        native_bytes: usize,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        is_updater: bool,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        has_queries: bool,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        has_equality: bool,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        is_editor: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        limits: Option<DeclaredLimits> = Some(admitted.description.limits).filter(|limits| *limits != DeclaredLimits::default()),
    }

    struct StatusView from (status: &proto::PluginStatus) {
        #[serde(flatten)]
        plugin: PluginView = PluginView::of(&status.plugin),
        is_ready: bool,
        buckets: Vec<String>,
        #[serde(skip)]
        law_check: Option<proto::LawCheck> = status.plugin.clone().and_then(|plugin| plugin.law_check),
    }
}

impl Display for FileView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut more = vec![
            ("samples", self.samples.to_string()),
            ("native code", size(self.native_bytes as u64)),
        ];
        if self.is_updater {
            more.push(("data type", "yes, with operations and a view".to_owned()));
        }
        if self.has_queries {
            more.push((
                "queries",
                "yes, a get can ask for part of the view".to_owned(),
            ));
        }
        if self.has_equality {
            more.push(("equality", "yes, the laws compare fingerprints".to_owned()));
        }
        if self.is_editor {
            more.push(("editor", "yes, each put is parsed".to_owned()));
        }
        let limits = self.limits.unwrap_or_default();
        more.extend(
            limits
                .fuel
                .map(|fuel| ("declared fuel", amount(fuel as f64))),
        );
        more.extend(
            limits
                .memory_bytes
                .map(|bytes| ("declared memory", size(bytes as u64))),
        );
        write_plugin(f, &self.plugin, more)
    }
}

impl Display for StatusView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut more = vec![("buckets", self.buckets.join(", "))];
        if let Some(check) = &self.law_check {
            let [median, most] =
                [check.fuel_median, check.fuel_most].map(|fuel| amount(fuel as f64));
            more.extend([
                (
                    "law check",
                    format!("grade {} on {} cases", check.grade, check.cases),
                ),
                ("fuel per call", format!("median {median}, at most {most}")),
                ("finding", check.finding.clone()),
            ]);
        }
        write_plugin(f, &self.plugin, more)
    }
}

fn write_plugin(
    f: &mut Formatter<'_>,
    plugin: &PluginView,
    more: Vec<(&str, String)>,
) -> fmt::Result {
    let mut facts = vec![
        ("sha256", plugin.digest.clone()),
        ("laws claimed", plugin.laws_claimed.join(", ")),
    ];
    facts.extend(more);
    facts.retain(|(_, value)| !value.is_empty());
    writeln!(f, "{plugin}")?;
    fields(f, &facts)
}

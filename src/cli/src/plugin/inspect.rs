//! `rejoin plugin inspect`: what a plugin is and what was found of it.
//!
//! A file is looked at on this machine, as an upload would be; anything else is asked of the cluster.
//!
//! Invariant: nothing is uploaded.

use super::list::{PluginView, fetch_all, find};
use super::offline::{OfflineLibrary, read, script_name};
use super::source::StoredScript;
use crate::arguments::Server;
use crate::connection::Connection;
use crate::output::Format;
use crate::plugin_names::reference;
use crate::readable::{amount, size};
use crate::streams;
use crate::table::fields;
use anyhow::Context as _;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_sandbox::guest::DeclaredLimits;
use rejoin_sandbox::library::Admitted;
use rejoin_sandbox::script::{Script, is_current, source_of};
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use std::path::Path;

pub async fn run(plugin: &str, server: &Server) -> anyhow::Result<()> {
    if let Some(file) = as_file(plugin) {
        return inspect_file(file, server.format()).await;
    }
    let connection = Connection::open(server).await?;
    let digest = find(plugin, &connection).await?;
    let plugins = fetch_all(&connection).await?;
    // Any caller may see the rest, so a source that cannot be had is left out. `--source` says why.
    let script = fetch_script(plugin, &digest, &plugins, &connection)
        .await
        .ok();
    let status = plugins
        .iter()
        .find(|status| PluginView::of(&status.plugin).digest == digest);
    if let Some(status) = status {
        server.format().print(&StatusView::new(status, script));
    }
    Ok(())
}

/// `--source`: in a file or a pipe, the text is the source byte for byte.
pub async fn print_source(plugin: &str, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let source = if let Some(file) = as_file(plugin) {
        let bytes = read(file)?;
        match script_name(file) {
            Some(name) => Script::new(&name, &bytes)?.source,
            None => source_of(&bytes)
                .with_context(|| no_source(plugin))?
                .to_owned(),
        }
    } else {
        let connection = Connection::open(server).await?;
        let digest = find(plugin, &connection).await?;
        let plugins = fetch_all(&connection).await?;
        let script = fetch_script(plugin, &digest, &plugins, &connection).await?;
        format.note(script.heading());
        script.source
    };
    if format == Format::Text && !streams::is_terminal() {
        streams::write(source.as_bytes());
    } else {
        format.print(&SourceView::new(source));
    }
    Ok(())
}

fn as_file(plugin: &str) -> Option<&Path> {
    Some(Path::new(plugin)).filter(|file| file.is_file() || plugin.contains('/'))
}

fn no_source(plugin: &str) -> String {
    format!("{plugin} is a compiled plugin; only a script has its source")
}

/// A bare name means the newest version that a bucket uses. Otherwise, or if there is none, `digest` decides.
async fn fetch_script(
    wanted: &str,
    digest: &str,
    plugins: &[proto::PluginStatus],
    connection: &Connection,
) -> anyhow::Result<ScriptView> {
    let mut versions = plugins
        .iter()
        .filter_map(|status| Some((status.plugin.as_ref()?, &status.buckets)));
    let (plugin, buckets) = versions
        .clone()
        .filter(|(plugin, buckets)| plugin.name == wanted && !buckets.is_empty())
        // The versions of a script are N.0.0.
        .max_by_key(|(plugin, _)| (plugin.version.len(), &plugin.version))
        .or_else(|| versions.find(|(plugin, _)| plugin.digest == digest))
        .with_context(|| format!("{wanted} has just been removed"))?;
    let script = StoredScript::find(plugin, connection)
        .await?
        .with_context(|| no_source(wanted))?;
    Ok(ScriptView::new(plugin, buckets, script))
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

    struct SourceView from (source: String) {
        source: String = source,
    } => "{source}"

    struct ScriptView from (plugin: &proto::Plugin, buckets: &[String], script: StoredScript) {
        digest: String,
        version: String,
        #[serde(skip)]
        reference: String = reference(plugin),
        buckets: Vec<String> = buckets.to_vec(),
        is_engine_current: bool = is_current(&script.bytes),
        source: String = script.source,
    }

    struct StatusView from (status: &proto::PluginStatus, script: Option<ScriptView>) {
        #[serde(skip_serializing_if = "Option::is_none")]
        script: Option<ScriptView> = script,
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
        write_plugin(f, &self.plugin, more)?;
        match &self.script {
            Some(script) => write!(f, "\n{}:\n{}", script.heading(), script.source),
            None => Ok(()),
        }
    }
}

impl ScriptView {
    fn heading(&self) -> String {
        let mut heading = format!("source of {}", self.reference);
        if !self.buckets.is_empty() {
            heading += &format!(", active in {}", self.buckets.join(", "));
        }
        if !self.is_engine_current {
            heading += " (older engine; see `rejoin plugin upgrade`)";
        }
        heading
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

//! The cluster's plugins: listed, removed, and found by name or digest.
//!
//! Invariant: which version a name means is the node's decision.

use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::input::plugin_input;
use crate::output::{Format, each};
use crate::plugin_names::{reference, short};
use crate::readable::size;
use crate::table::Table;
use rejoin_core::names::Digest;
use rejoin_sandbox::guest::Roles;
use rejoin_server::plugins::shipped::ShippedBuild;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use std::path::Path;

/// Prints them all.
pub async fn list(connection: &Connection, format: Format) -> anyhow::Result<()> {
    let plugins = fetch_all(connection).await?;
    let if_empty = "no plugins; upload one with `rejoin plugin push FILE`";
    let mut views = each(&plugins, StatusView::new);
    views.sort_by(|one, other| one.plugin.reference.cmp(&other.plugin.reference));
    format.print_table(&views, StatusView::table, if_empty);
    Ok(())
}

/// Removes one from the cluster.
pub async fn remove(plugin: String, connection: &Connection, format: Format) -> anyhow::Result<()> {
    let request = connection.request(proto::RemovePluginRequest { plugin });
    let reply = connection.plugins().remove(request).await?.into_inner();
    format.print(&RemovalView::new(&reply));
    Ok(())
}

/// All of them.
pub async fn fetch_all(connection: &Connection) -> anyhow::Result<Vec<proto::PluginStatus>> {
    let request = connection.request(proto::ListPluginsRequest {});
    Ok(connection
        .plugins()
        .list(request)
        .await?
        .into_inner()
        .plugins)
}

/// The digest of the uploaded plugin with this name, or whose digest starts with it.
pub async fn find(wanted: &str, connection: &Connection) -> anyhow::Result<String> {
    lookup(wanted, fetch_all(connection).await?)?.ok_or_else(|| not_found(wanted))
}

/// Like [`find`]. Any other name is left to the node, which knows the plugins that it ships with.
async fn find_or_shipped(wanted: &str, connection: &Connection) -> anyhow::Result<String> {
    match meant_by(wanted, fetch_all(connection).await?)? {
        Some(digest) => Ok(digest),
        None if wanted.is_empty() => Err(not_found(wanted)),
        None => Ok(wanted.to_owned()),
    }
}

/// The digest of the one among these plugins that a name means now, if any.
fn meant_by(wanted: &str, mut plugins: Vec<proto::PluginStatus>) -> anyhow::Result<Option<String>> {
    plugins.retain(|status| !is_superseded(status, wanted));
    lookup(wanted, plugins)
}

/// Whether this is a version of the shipped plugin `name` that the name no longer means.
fn is_superseded(status: &proto::PluginStatus, name: &str) -> bool {
    let digest = status
        .plugin
        .as_ref()
        .and_then(|plugin| Digest::parse(&plugin.digest));
    digest
        .and_then(ShippedBuild::by_digest)
        .is_some_and(|build| build.name == name)
        && status.references.iter().all(|reference| reference != name)
}

fn not_found(wanted: &str) -> anyhow::Error {
    FailureKind::NotFound.error(format!(
        "there is no plugin {wanted:?}; see `rejoin plugin list`, or upload it with `rejoin plugin push FILE`"
    ))
}

fn lookup(wanted: &str, mut plugins: Vec<proto::PluginStatus>) -> anyhow::Result<Option<String>> {
    let is_meant = |status: &proto::PluginStatus| {
        status
            .references
            .iter()
            .any(|reference| reference == wanted)
    };
    if plugins.iter().any(is_meant) {
        plugins.retain(is_meant);
    }
    let plugins = plugins.into_iter().filter_map(|status| status.plugin);
    let fits = |plugin: &proto::Plugin| {
        plugin.name == wanted
            || reference(plugin) == wanted
            || (wanted.len() >= 6 && plugin.digest.starts_with(wanted))
    };
    let found: Vec<proto::Plugin> = plugins.filter(fits).collect();
    match found.as_slice() {
        [plugin] => Ok(Some(plugin.digest.clone())),
        [] => Ok(None),
        several => {
            let plugins = each(several, |plugin| {
                format!("{} ({})", reference(plugin), short(&plugin.digest))
            });
            anyhow::bail!(
                "{wanted:?} matches several plugins; name one by its version or its digest: {}",
                plugins.join(", ")
            )
        }
    }
}

/// The binding that the flags of a command describe; none without any of them.
pub async fn binding(
    plugin: Option<&str>,
    params: Option<&Path>,
    fuel: Option<u64>,
    connection: &Connection,
) -> anyhow::Result<Option<proto::Binding>> {
    if plugin.is_none() && params.is_none() && fuel.is_none() {
        return Ok(None);
    }
    Ok(Some(proto::Binding {
        params: params.map(plugin_input).transpose()?.unwrap_or_default(),
        plugin: match plugin {
            Some(plugin) => find_or_shipped(plugin, connection).await?,
            None => String::new(), // An update of the other parts names only them.
        },
        fuel: fuel.unwrap_or(0),
    }))
}

pub fn role_names(roles: Roles) -> Vec<&'static str> {
    let resolver = roles.resolver.then_some("resolver");
    let validator = roles.validator.then_some("validator");
    resolver.into_iter().chain(validator).collect()
}

views! {
    /// What every answer about one plugin has; one line of text.
    pub struct PluginView from (plugin: &proto::Plugin) {
        pub digest: String,
        pub name: String,
        pub version: String,
        #[serde(skip)]
        reference: String = reference(plugin),
        size_bytes: u64,
        pub roles: Vec<&'static str> = role_names(Roles { resolver: plugin.is_resolver, validator: plugin.is_validator }),
        pub laws_claimed: Vec<String> = plugin.laws.clone(),
        grade: Option<u32> = plugin.law_check.as_ref().map(|check| check.grade),
        pub finding: Option<String> = plugin.law_check.as_ref().map(|check| check.finding.clone()),
    }

    struct StatusView from (status: &proto::PluginStatus) {
        #[serde(flatten)]
        plugin: PluginView = PluginView::of(&status.plugin),
        is_ready: bool,
        is_quarantined: bool,
        references: Vec<String>,
        buckets: Vec<String>,
    }

    struct RemovalView from (reply: &proto::RemovePluginResponse) {
        #[serde(flatten)]
        plugin: PluginView = PluginView::of(&reply.plugin),
        nodes_reached: u32,
        nodes_total: u32,
    }
}

impl PluginView {
    /// Of the field of a reply, which a node may leave out.
    pub fn of(plugin: &Option<proto::Plugin>) -> Self {
        Self::new(&plugin.clone().unwrap_or_default())
    }
}

impl Display for PluginView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (digest, roles) = (short(&self.digest), self.roles.join("+"));
        let (reference, size) = (&self.reference, size(self.size_bytes));
        write!(f, "{reference} ({digest}): {roles}, {size}")?;
        self.grade
            .map_or(Ok(()), |grade| write!(f, ", grade {grade}"))
    }
}

impl StatusView {
    fn table(plugins: &[Self]) -> Table {
        let headings = [
            "PLUGIN", "DIGEST", "ROLE", "GRADE", "SIZE", "STATE", "BUCKETS",
        ];
        Table::new(headings, plugins.iter().map(Self::row))
    }

    fn row(&self) -> [String; 7] {
        let state = match (self.is_quarantined, self.is_ready) {
            (true, _) => "quarantined",
            (false, true) => "ready",
            (false, false) => "not ready here",
        };
        let plugin = &self.plugin;
        [
            plugin.reference.clone(),
            short(&plugin.digest).to_owned(),
            plugin.roles.join("+"),
            plugin
                .grade
                .map(|grade| grade.to_string())
                .unwrap_or_default(),
            size(plugin.size_bytes),
            state.to_owned(),
            self.buckets.join(", "),
        ]
    }
}

impl Display for RemovalView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (reference, digest) = (&self.plugin.reference, short(&self.plugin.digest));
        write!(
            f,
            "removed {reference} ({digest}); {} of {} nodes have the change",
            self.nodes_reached, self.nodes_total
        )
    }
}

//! Finds the plugin that a file means by a rule: a version that the cluster has, a built-in one, or one that is still to be pushed.
//!
//! Invariant: a script whose source the cluster has under its name is that version, so that no deploy makes it a second time.

use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::output::Format;
use crate::plugin::list::{self, fetch_all};
use crate::plugin::offline::{OfflineLibrary, read, script_name};
use crate::plugin::source::{self, needs};
use crate::plugin::upload;
use crate::plugin_names::{PluginNames, reference};
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::metadata::grade::Grade;
use rejoin_core::names::Digest;
use rejoin_sandbox::laws::report::LawReport;
use rejoin_sandbox::library::{Admitted, Origin, digest_of};
use rejoin_sandbox::script::{FIRST_VERSION, Script, source_of};
use rejoin_server::plugins::shipped::{ShippedBuild, ShippedPlugin};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio::task::block_in_place;
use tonic::{Code, Status};

/// A plugin that a file names.
#[derive(Clone)]
pub struct NamedRule {
    /// As the file has it.
    pub label: String,
    pub name: String,
    /// For a script that is not pushed yet, that of its copy on this machine.
    pub digest: String,
    /// Whether it resolves, and whether it validates.
    pub roles: [bool; 2],
    /// Its default fuel; 0 if the node does not tell.
    pub fuel: u64,
    /// Why it may not merge on put.
    pub unlawful: Option<String>,
    pub file: Option<Arc<RuleFile>>,
    /// Set if the cluster lacks it.
    pub laws: Option<Arc<LawReport>>,
}

/// Read once, so that what is pushed is what was tested.
pub struct RuleFile {
    path: PathBuf,
    bytes: Bytes,
    pub script: Option<Script>,
    tested: OnceCell<(Admitted, Arc<LawReport>)>,
}

/// The plugins of a cluster and of a file.
pub struct RuleBook<'a> {
    connection: &'a Connection,
    folder: &'a Path,
    /// As they were when the deploy began.
    pub buckets: Vec<proto::Bucket>,
    plugins: Vec<proto::PluginStatus>,
    files: BTreeMap<PathBuf, Arc<RuleFile>>,
    /// By digest; none for a plugin that is no script.
    sources: BTreeMap<String, Option<String>>,
    offline: OnceCell<OfflineLibrary>,
}

impl<'a> RuleBook<'a> {
    pub async fn open(folder: &'a Path, connection: &'a Connection) -> anyhow::Result<Self> {
        let request = connection.request(proto::ListBucketsRequest {});
        let listed = connection.buckets().list(request).await?;
        Ok(Self {
            connection,
            folder,
            buckets: listed.into_inner().buckets,
            plugins: fetch_all(connection).await?,
            files: BTreeMap::new(),
            sources: BTreeMap::new(),
            offline: OnceCell::new(),
        })
    }

    pub fn names(&self) -> PluginNames {
        PluginNames::new(&self.plugins)
    }

    pub fn status(&self, digest: &str) -> Option<&proto::PluginStatus> {
        let mut plugins = self.plugins.iter();
        plugins.find(|it| it.plugin.as_ref().is_some_and(|it| it.digest == digest))
    }

    pub async fn offline(&self) -> anyhow::Result<&OfflineLibrary> {
        let open = || async { OfflineLibrary::open(PLUGIN_BYTES_MAX) };
        self.offline.get_or_try_init(open).await
    }

    /// Where several versions fit, one that is `bound` wins.
    pub async fn find(
        &mut self,
        label: &str,
        bound: &[&str],
        is_type: bool,
    ) -> anyhow::Result<NamedRule> {
        let path = self.folder.join(label);
        let is_wasm = path
            .extension()
            .is_some_and(|it| it.eq_ignore_ascii_case("wasm"));
        if !is_wasm && script_name(&path).is_none() {
            return self.named(label, bound, is_type).await;
        }
        let file = self.file(&path)?;
        let known = match &file.script {
            Some(script) => self.version_of(script, bound).await?,
            None => Some(digest_of(&file.bytes).to_string()),
        };
        let rule = match known.and_then(|digest| self.listed(label, &digest)) {
            Some(rule) => rule,
            None => {
                let (admitted, laws) = self.test(&file).await?;
                let is_lawful = laws.grade().is_none_or(|it| it == Grade::Lawful);
                NamedRule {
                    fuel: laws.fuel_granted(),
                    unlawful: laws.finding().filter(|_| !is_lawful),
                    laws: Some(Arc::clone(laws)),
                    ..NamedRule::of(label, admitted)
                }
            }
        };
        Ok(NamedRule {
            file: Some(file),
            ..rule
        })
    }

    /// Makes a rule runnable on this machine. None for an uploaded plugin that no bucket uses, because no node hands that out.
    pub async fn load(&self, rule: &NamedRule) -> anyhow::Result<Option<Admitted>> {
        match &rule.file {
            Some(file) if rule.laws.is_some() || self.user_of(&rule.digest).is_none() => {
                Ok(Some(self.test(file).await?.0.clone()))
            }
            _ => self.load_stored(&rule.digest).await,
        }
    }

    pub async fn load_stored(&self, digest: &str) -> anyhow::Result<Option<Admitted>> {
        let shipped = Digest::parse(digest).and_then(ShippedPlugin::by_digest);
        let bytes = match (shipped, self.user_of(digest)) {
            (Some(shipped), _) => Bytes::from_static(shipped.bytes),
            (None, Some(bucket)) => source::download(bucket, digest, self.connection).await?,
            (None, None) => return Ok(None),
        };
        let library = &self.offline().await?.library;
        Ok(Some(library.admit_from(bytes, Origin::Stored).await?))
    }

    /// Uploads a rule, unless the cluster has it.
    pub async fn push(&mut self, rule: &NamedRule, format: Format) -> anyhow::Result<()> {
        let Some(file) = rule.file.as_ref().filter(|_| rule.laws.is_some()) else {
            return Ok(());
        };
        let pushed = upload::send(&file.path, file.bytes.clone(), self.connection, format);
        let pushed = pushed.await.with_context(|| {
            format!(
                "pushing {} (if another deploy was running, run this one again)",
                rule.label
            )
        })?;
        let plugin = pushed.plugin.unwrap_or_default();
        let source = file.script.as_ref().map(|script| script.source.clone());
        self.sources.insert(plugin.digest, source);
        self.refresh().await
    }

    pub async fn refresh(&mut self) -> anyhow::Result<()> {
        self.plugins = fetch_all(self.connection).await?;
        Ok(())
    }

    fn user_of(&self, digest: &str) -> Option<&str> {
        let bucket = self.buckets.iter().find(|bucket| needs(bucket, digest))?;
        Some(&bucket.bucket)
    }

    fn file(&mut self, path: &Path) -> anyhow::Result<Arc<RuleFile>> {
        if let Some(file) = self.files.get(path) {
            return Ok(Arc::clone(file));
        }
        let bytes = read(path).map_err(|error| failed(path, error.root_cause()))?;
        let script = script_name(path).map(|name| Script::new(&name, &bytes));
        let script = script.transpose().map_err(|error| failed(path, error))?;
        let clashes = |other: &&Arc<RuleFile>| {
            let pair = script.as_ref().zip(other.script.as_ref());
            pair.is_some_and(|(one, other)| one.name == other.name && one.source != other.source)
        };
        if let Some(other) = self.files.values().find(clashes) {
            return Err(FailureKind::Refused.error(format!(
                "a script is named after its file, so {} and {} would be versions of one plugin; rename one",
                other.path.display(),
                path.display()
            )));
        }
        let file = Arc::new(RuleFile {
            path: path.to_owned(),
            bytes,
            script,
            tested: OnceCell::new(),
        });
        self.files.insert(path.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    /// Runs the checks of a push.
    async fn test<'f>(&self, file: &'f RuleFile) -> anyhow::Result<&'f (Admitted, Arc<LawReport>)> {
        let offline = self.offline().await?;
        let test = async || {
            let bytes = match file.script.clone() {
                Some(script) => offline.pack(script, FIRST_VERSION, &mut Vec::new()).await?,
                None => file.bytes.clone(),
            };
            let admitted = offline.library.admit(bytes).await?;
            let laws = block_in_place(|| offline.examine(&admitted))?;
            anyhow::Ok((admitted, Arc::new(laws)))
        };
        let tested = file.tested.get_or_try_init(test).await;
        tested.map_err(|error| failed(&file.path, format!("{error:#}")))
    }

    /// The digest of a version with this source.
    async fn version_of(
        &mut self,
        script: &Script,
        bound: &[&str],
    ) -> anyhow::Result<Option<String>> {
        let plugins = self.plugins.iter().filter_map(|it| it.plugin.clone());
        let mut versions = Vec::from_iter(plugins.filter(|it| it.name == script.name));
        versions.sort_by_key(|it| !bound.contains(&it.digest.as_str()));
        for version in versions {
            if self.has_source(&version, script).await? {
                return Ok(Some(version.digest));
            }
        }
        Ok(None)
    }

    async fn has_source(
        &mut self,
        version: &proto::Plugin,
        script: &Script,
    ) -> anyhow::Result<bool> {
        let digest = &version.digest;
        if !self.sources.contains_key(digest)
            && let Some(bucket) = self.user_of(digest)
        {
            let bytes = source::download(bucket, digest, self.connection).await;
            let is_denied = |error: &anyhow::Error| {
                let status = error.downcast_ref::<Status>();
                status.is_some_and(|status| status.code() == Code::PermissionDenied)
            };
            if !bytes.as_ref().is_err_and(is_denied) {
                let source = source_of(&bytes?).map(str::to_owned);
                self.sources.insert(digest.clone(), source);
            }
        }
        if let Some(source) = self.sources.get(digest) {
            return Ok(source.as_ref() == Some(&script.source));
        }
        // With the same engine, the same source gives the same bytes. What is wrong with a script is reported by its test.
        let (offline, mut log) = (self.offline().await?, Vec::new());
        let packed = offline
            .pack(script.clone(), &version.version, &mut log)
            .await;
        Ok(packed.is_ok_and(|packed| digest_of(&packed).to_string() == *digest))
    }

    /// A built-in plugin keeps the version that is bound: to change that is the job of `rejoin plugin upgrade`.
    async fn named(&self, label: &str, bound: &[&str], is_type: bool) -> anyhow::Result<NamedRule> {
        let build = |digest: &str| Digest::parse(digest).and_then(ShippedBuild::by_digest);
        let listed = list::meant_by(label, self.plugins.clone())?;
        let uploaded = listed.clone().filter(|digest| build(digest).is_none());
        let shipped = match is_type {
            true => ShippedPlugin::by_type(label),
            false => ShippedPlugin::by_name(label),
        };
        let pin = label.split_once('@').and_then(|it| it.1.split('+').next());
        let fits = |digest: &&str| {
            shipped.zip(build(digest)).is_some_and(|(shipped, build)| {
                shipped.name == build.name && pin.is_none_or(|pin| pin == build.version)
            })
        };
        let versions = self.plugins.iter().filter_map(|it| it.plugin.as_ref());
        let pinned = versions.map(|it| &*it.digest).filter(|_| pin.is_some());
        let kept = bound.iter().copied().chain(pinned).find(fits);
        let kept = kept.filter(|_| is_type || uploaded.is_none());
        let newest = shipped.map(|shipped| shipped.build().digest.to_string());
        let digest = kept.map(str::to_owned).or(uploaded).or(newest).or(listed);
        if let Some(rule) = digest.and_then(|digest| self.listed(label, &digest)) {
            return Ok(rule);
        }
        let shipped = shipped.ok_or_else(|| {
            FailureKind::Refused.error(format!(
                "there is no plugin {label:?}; name a .js or .wasm file, a built-in plugin, or one of `rejoin plugin list`"
            ))
        })?;
        Ok(NamedRule {
            label: label.to_owned(),
            name: shipped.name.to_owned(),
            digest: shipped.build().digest.to_string(),
            roles: [!shipped.validates(), shipped.validates()],
            fuel: shipped.fuel(),
            unlawful: None,
            file: None,
            laws: None,
        })
    }

    fn listed(&self, label: &str, digest: &str) -> Option<NamedRule> {
        let status = self.status(digest)?;
        let plugin = status.plugin.as_ref()?;
        let check = plugin.law_check.as_ref();
        let check = check.filter(|it| it.grade < u32::from(Grade::Lawful.number()));
        Some(NamedRule {
            label: label.to_owned(),
            name: plugin.name.clone(),
            digest: plugin.digest.clone(),
            roles: [plugin.is_resolver, plugin.is_validator],
            fuel: status.default_fuel,
            unlawful: check.map(|check| check.finding.clone()),
            file: None,
            laws: None,
        })
    }

    /// How a file names a plugin of this cluster.
    pub fn label_of(&self, digest: &str) -> String {
        if let Some(build) = Digest::parse(digest).and_then(ShippedBuild::by_digest) {
            return build.name.to_owned();
        }
        let named = self.status(digest).and_then(|status| {
            let name = reference(status.plugin.as_ref()?);
            status.references.contains(&name).then_some(name)
        });
        named.unwrap_or_else(|| digest.to_owned())
    }
}

impl NamedRule {
    fn of(label: &str, admitted: &Admitted) -> Self {
        Self {
            label: label.to_owned(),
            name: admitted.description.name.clone(),
            digest: admitted.digest.to_string(),
            roles: [admitted.roles.resolver, admitted.roles.validator],
            fuel: 0,
            unlawful: None,
            file: None,
            laws: None,
        }
    }
}

fn failed(path: &Path, why: impl std::fmt::Display) -> anyhow::Error {
    FailureKind::Refused.error(format!("{} cannot be used: {why}", path.display()))
}

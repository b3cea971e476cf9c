//! Turns a table of the file into what a node takes: the wanted properties, and the files of their rules.

use super::file::{BucketEntry, RESOLVER, VALIDATOR, binding, binding_mut};
use crate::bucket::settings_of;
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::plugin::list::fetch_all;
use crate::plugin::offline::{read, script_name};
use crate::plugin::plans::LocalRule;
use rejoin_sandbox::library::digest_of;
use rejoin_sandbox::script::Script;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

/// The buckets and plugins of a cluster, as they were when the deploy began.
pub struct RuleBook {
    pub buckets: Vec<proto::Bucket>,
    pub plugins: Vec<proto::PluginStatus>,
    /// The scripts that have been read, by their plugin's name.
    scripts: BTreeMap<String, (PathBuf, String)>,
}

impl RuleBook {
    pub async fn open(connection: &Connection) -> anyhow::Result<Self> {
        let request = connection.request(proto::ListBucketsRequest {});
        Ok(Self {
            buckets: connection
                .buckets()
                .list(request)
                .await?
                .into_inner()
                .buckets,
            plugins: fetch_all(connection).await?,
            scripts: BTreeMap::new(),
        })
    }

    pub fn status(&self, digest: &str) -> Option<&proto::PluginStatus> {
        let mut plugins = self.plugins.iter();
        plugins.find(|it| it.plugin.as_ref().is_some_and(|it| it.digest == digest))
    }

    pub fn wanted(
        &mut self,
        entry: &BucketEntry,
        folder: &Path,
    ) -> anyhow::Result<(proto::WantedBucket, Vec<LocalRule>)> {
        let given = &entry.create.properties;
        let found = self
            .buckets
            .iter()
            .find(|it| it.bucket == entry.create.bucket);
        let current = found
            .and_then(|it| it.properties.clone())
            .unwrap_or_default();
        let mut files = Vec::new();
        let mut name = |label: &Option<String>| match label {
            Some(label) => self.name(label, folder, &mut files),
            None => Ok(String::new()),
        };
        let mut properties = entry.create.with_fixed(settings_of(given));
        properties.r#type = name(&entry.create.data_type)?;
        for (role, label, fuel) in [
            (RESOLVER, &given.resolver, given.resolver_fuel),
            (VALIDATOR, &given.validator, given.validator_fuel),
        ] {
            let bound = binding(&current, role).map(|bound| &bound.params);
            let params = entry.params[role]
                .as_ref()
                .map(|params| params.bytes(bound));
            let asked = proto::Binding {
                plugin: name(label)?,
                params: params.transpose()?.unwrap_or_default(),
                fuel: fuel.unwrap_or(0),
            };
            *binding_mut(&mut properties, role) =
                (asked != proto::Binding::default()).then_some(asked);
        }
        let wanted = proto::WantedBucket {
            properties: Some(properties),
            rules: name(&entry.rules)?,
            allow_unlawful: given.allow_unlawful,
            ..Default::default()
        };
        Ok((wanted, files))
    }

    /// How a request names a rule. Adds its file, unless that is a compiled plugin which the cluster has.
    fn name(
        &mut self,
        label: &str,
        folder: &Path,
        files: &mut Vec<LocalRule>,
    ) -> anyhow::Result<String> {
        let path = folder.join(label);
        let script = script_name(&path);
        let is_file = script.is_some()
            || path
                .extension()
                .is_some_and(|it| it.eq_ignore_ascii_case("wasm"));
        if !is_file || files.iter().any(|file| file.label == label) {
            return Ok(label.to_owned());
        }
        let unusable = |why: &dyn Display| {
            FailureKind::Refused.error(format!("{} cannot be used: {why}", path.display()))
        };
        let bytes = read(&path).map_err(|error| unusable(error.root_cause()))?;
        if let Some(name) = script {
            let Script { name, source, .. } =
                Script::new(&name, &bytes).map_err(|error| unusable(&error))?;
            let (other, known) = self
                .scripts
                .entry(name)
                .or_insert_with(|| (path.clone(), source.clone()));
            if *known != source {
                return Err(FailureKind::Refused.error(format!(
                    "a script is named after its file, so {} and {} would be versions of one plugin; rename one",
                    other.display(),
                    path.display()
                )));
            }
        } else if let Some(known) = self
            .status(&digest_of(&bytes).to_string())
            .and_then(|it| it.plugin.as_ref())
        {
            return Ok(known.digest.clone());
        }
        files.push(LocalRule {
            label: label.to_owned(),
            path,
            bytes,
            repack: false,
        });
        Ok(label.to_owned())
    }
}

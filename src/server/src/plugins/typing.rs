//! Finds the plugins that a request for a bucket names, and decides whether a plugin can be a bucket's type.
//!
//! `binding` runs the law check.
//!
//! Invariant: the resolver of a typed bucket defines operations, and has the name of the type.

use super::binding::BindingChecks;
use super::shipped::{SHIPPED, ShippedPlugin, find};
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::{Binding, Properties, ValidatorLevel, ValidatorMode};
use rejoin_core::limits::PLUGIN_NAME_BYTES_MAX;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::Digest;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

/// The shipped types whose views are not JSON.
const DOCUMENT_TYPES: [&str; 3] = ["yjs", "automerge", "loro"];

impl BindingChecks<'_> {
    /// Replaces the name of a plugin in a request by its digest. Decoding refuses what is neither.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub fn name_to_digest(&self, binding: Option<&mut proto::Binding>) -> Result<(), Status> {
        if let Some(binding) = binding.filter(|binding| is_reference(&binding.plugin)) {
            binding.plugin = find(&self.catalog(), &binding.plugin)?.to_string();
        }
        Ok(())
    }

    /// Makes the plugin of a new bucket's type its resolver, and gives the type its plain name.
    pub async fn bind_type(&self, asked: &mut proto::Properties) -> Result<(), Status> {
        if asked.r#type.is_empty() {
            return Ok(());
        }
        if !matches!(
            asked.policy(),
            proto::Policy::Unspecified | proto::Policy::Resolver
        ) {
            let error = "a bucket with a type merges by that type; omit the policy";
            return Err(status::invalid(Reason::BadProperties, error));
        }
        let catalog = self.catalog();
        let resolver = asked.resolver.get_or_insert_default();
        let given = Digest::parse(&resolver.plugin);
        // A backup or a description has both the type's name and the digest of one of its versions.
        let digest = match given {
            Some(given) if type_name(&catalog, given).as_ref() == Some(&asked.r#type) => given,
            _ => self.find_type(&asked.r#type).await?,
        };
        if !resolver.plugin.is_empty() && given != Some(digest) {
            let error = "the type's plugin is the bucket's resolver; omit the resolver's plugin";
            return Err(status::invalid(Reason::BadProperties, error));
        }
        resolver.plugin = digest.to_string();
        asked.r#type = type_name(&catalog, digest).unwrap_or_default();
        Ok(())
    }

    /// Makes a resolver that also exports `validate` the validator of a new bucket that names no other.
    /// It keeps its params and fuel, unless the request has others for the validator.
    pub fn bind_own_validator(&self, asked: &mut proto::Properties) {
        if let Some(resolver) = &asked.resolver
            && let Some(digest) = Digest::parse(&resolver.plugin)
            && asked
                .validator
                .as_ref()
                .is_none_or(|it| it.plugin.is_empty())
            && !self.is_restored
            && self.validates(digest)
        {
            let validator = asked.validator.get_or_insert_default();
            validator.plugin.clone_from(&resolver.plugin);
            if validator.params.is_empty() {
                validator.params = resolver.params.clone();
            }
            if validator.fuel == 0 {
                validator.fuel = resolver.fuel;
            }
        }
    }

    /// The same for an update that gives a bucket without a validator another resolver.
    pub fn add_own_validator(&self, before: &Properties, wanted: &mut Properties) {
        if let Some(resolver) = wanted.policy.resolver()
            && wanted.validator.is_none()
            && before.validator.is_none()
            && !before.plugins().any(|bound| bound == resolver.digest)
            && self.validates(resolver.digest)
        {
            wanted.validator = Some(resolver.clone());
        }
    }

    pub fn validates(&self, digest: Digest) -> bool {
        let catalog = self.catalog();
        catalog
            .plugin(digest)
            .is_some_and(|facts| facts.is_validator)
    }

    /// Refuses a plugin without operations as the resolver of a typed bucket. The plugin has to be ready.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub fn check_type(&self, properties: &Properties) -> Result<(), Status> {
        let Some((data_type, resolver)) = properties.data_type().zip(properties.policy.resolver())
        else {
            return Ok(());
        };
        if self.is_updater(resolver.digest) {
            return Ok(());
        }
        let error = format!(
            "the plugin {} defines no operations, so a bucket of the type `{}` cannot use it; give one that exports `rejoin:updater`",
            resolver.digest, data_type.name
        );
        Err(status::invalid(Reason::WrongRole, error))
    }

    /// Refuses a new resolver that is no version of the bucket's type.
    pub fn check_same_type(&self, wanted: &Properties) -> Result<(), Status> {
        let Some((data_type, resolver)) = wanted.data_type().zip(wanted.policy.resolver()) else {
            return Ok(());
        };
        let name = &data_type.name;
        if type_name(&self.catalog(), resolver.digest).as_ref() == Some(name) {
            return Ok(());
        }
        let error = format!(
            "the bucket has the type `{name}`, so only another version of that plugin can be its resolver"
        );
        Err(status::invalid(Reason::BadProperties, error))
    }

    /// Refuses a validator for a typed bucket if it could not do its job there. The plugins have to be ready.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub fn check_validator(&self, properties: &Properties) -> Result<(), Status> {
        let Some((data_type, validator)) =
            properties.data_type().zip(properties.validator.as_ref())
        else {
            return Ok(());
        };
        let admitted = self.plugins.library().admitted(validator.digest);
        let sight = admitted.map_or(ValidatorLevel::Bytes, |admitted| admitted.description.sight);
        let sees_views = sight != ValidatorLevel::Bytes;
        let shipped = |binding: &Binding| ShippedPlugin::by_any_version(binding.digest);
        let has_shipped_type = properties.policy.resolver().and_then(shipped).is_some();
        // A script that 0.5.0 packed at the level `writes` keeps the engine that it had.
        let reads_documents = matches!(sight, ValidatorLevel::Outcomes | ValidatorLevel::Stored);
        let reads_only_json = shipped(validator).is_some()
            || (self.plugins.is_script(validator.digest) && !reads_documents);
        if !has_shipped_type || !reads_only_json || self.is_restored {
            return Ok(());
        }
        let why = if DOCUMENT_TYPES.contains(&data_type.name.as_str()) {
            "its documents are binary; use a script with `export const validates = \"stored\"`, which gets them as bytes"
        } else if !sees_views && properties.validator_mode == ValidatorMode::Enforce {
            "it would see the stored state, which is binary; use the current `json-schema` or a script, which see views"
        } else {
            return Ok(());
        };
        let error = format!(
            "this validator would refuse every write to a bucket of the type `{}`: {why}",
            data_type.name
        );
        Err(status::invalid(Reason::BadProperties, error))
    }

    /// An uploaded plugin wins only if it is a type: a plain resolver may well be called `max` or `counter`.
    async fn find_type(&self, wanted: &str) -> Result<Digest, Status> {
        let catalog = self.catalog();
        let found = find(&catalog, wanted);
        let Some(shipped) =
            ShippedPlugin::by_type(wanted).map(|plugin| plugin.version_in(&catalog, wanted))
        else {
            return found.map_err(|status| {
                let types: Vec<_> = SHIPPED
                    .iter()
                    .filter_map(|plugin| plugin.type_name)
                    .collect();
                let error = format!(
                    "{}; the shipped types are {}",
                    status.message(),
                    types.join(", ")
                );
                status::missing(Reason::NoSuchPlugin, error)
            });
        };
        let found = found.or_else(|status| {
            if wanted.contains('@') {
                Ok(shipped)
            } else {
                Err(status)
            }
        })?;
        if ShippedPlugin::by_any_version(found).is_none() {
            self.stage(found).await?;
            if self.is_updater(found) {
                return Ok(found);
            }
        }
        Ok(shipped)
    }

    fn is_updater(&self, digest: Digest) -> bool {
        let admitted = self.plugins.library().admitted(digest);
        admitted.is_ok_and(|admitted| admitted.is_updater)
    }
}

/// Whether the text can be a name, `name@version` or the beginning of a digest.
fn is_reference(text: &str) -> bool {
    let name = text.split_once('@').map_or(text, |(name, _)| name);
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=PLUGIN_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(is_allowed)
        && Digest::parse(text).is_none()
}

/// The name of the type that a plugin defines, which all its versions share.
fn type_name(catalog: &Catalog, digest: Digest) -> Option<String> {
    let name = match catalog.plugin(digest) {
        Some(facts) => facts.name.as_str(),
        None => ShippedPlugin::by_digest(digest)?.name,
    };
    let shipped = ShippedPlugin::by_type(name).and_then(|plugin| plugin.type_name);
    Some(shipped.unwrap_or(name).to_owned())
}

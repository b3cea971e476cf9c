//! Which plugins of a bucket have a newer version inside this binary, and which are known to give wrong results.
//!
//! Only reports. `upgrader` replaces the faulty ones, and the others keep their version until an operator activates another.
//!
//! Invariant: a user's own plugin is never offered a shipped version, whatever its name.

use super::shipped::{ShippedBuild, ShippedPlugin};
use rejoin_core::bucket::{Binding, Properties};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::{BucketName, Digest};
use rejoin_sandbox::library::Library;
use rejoin_wire::proto::v1 as proto;

const FAULTY_ENGINE: &str =
    "its JavaScript engine can give wrong results, such as the older of two times";

/// The upgrades of a bucket's resolver and validator.
pub fn available(properties: &Properties) -> Vec<proto::PluginUpgrade> {
    let upgrade = |binding: Option<&Binding>, is_validator| {
        let active = ShippedBuild::by_digest(binding?.digest)?;
        let shipped = ShippedPlugin::by_any_version(active.digest)?.build();
        (shipped.digest != active.digest).then(|| proto::PluginUpgrade {
            name: shipped.name.to_owned(),
            is_validator,
            active_version: active.version.to_owned(),
            shipped_version: shipped.version.to_owned(),
            digest: shipped.digest.to_string(),
            warning: known_fault(active, properties).unwrap_or_default(),
        })
    };
    let resolver = upgrade(properties.policy.resolver(), false);
    let validator = upgrade(properties.validator.as_ref(), true);
    resolver.into_iter().chain(validator).collect()
}

/// A bound plugin that is known to give wrong results.
pub struct FaultyPlugin {
    pub digest: Digest,
    pub role: proto::PluginRole,
    /// The shipped version that corrects it. None for a script, which has to be packed again.
    pub successor: Option<Digest>,
    pub fault: String,
}

/// The faulty plugins of a bucket, the resolver first. A script counts once this node has loaded it.
pub fn faulty(library: &Library, properties: &Properties) -> Vec<FaultyPlugin> {
    use proto::PluginRole::{Both, Resolver, Validator};
    let resolver = properties.policy.resolver().map(|binding| binding.digest);
    let validator = properties.validator.as_ref().map(|binding| binding.digest);
    let roles = if resolver == validator {
        [(resolver, Both), (None, Validator)]
    } else {
        [(resolver, Resolver), (validator, Validator)]
    };
    let examine = |(digest, role): (Option<Digest>, proto::PluginRole)| {
        let digest = digest?;
        let (successor, fault) = if library.has_faulty_engine(digest) {
            (None, FAULTY_ENGINE.to_owned())
        } else {
            let fault = known_fault(ShippedBuild::by_digest(digest)?, properties)?;
            (
                Some(ShippedPlugin::by_any_version(digest)?.build().digest),
                fault,
            )
        };
        Some(FaultyPlugin {
            digest,
            role,
            successor,
            fault,
        })
    };
    roles.into_iter().filter_map(examine).collect()
}

/// A line for each faulty plugin of a bucket, with the remedy.
pub fn faults_of(
    library: &Library,
    catalog: &Catalog,
    bucket: &BucketName,
    properties: &Properties,
) -> Vec<String> {
    let line = |plugin: FaultyPlugin| {
        let facts = catalog.plugin(plugin.digest)?;
        let option = if plugin.successor.is_some() {
            ""
        } else {
            " --scripts"
        };
        Some(format!(
            "it still uses {}@{}: {}; `rejoin plugin upgrade {bucket}{option}` upgrades it, or says why it cannot",
            facts.name, facts.version, plugin.fault
        ))
    };
    faulty(library, properties)
        .into_iter()
        .filter_map(line)
        .collect()
}

fn known_fault(active: ShippedBuild, properties: &Properties) -> Option<String> {
    let ShippedBuild { name, version, .. } = active;
    let fault = match name {
        "set" | "map" | "cart" if properties.is_exact() && version.starts_with("1.0.") => {
            "can lose operations in an exact bucket when they are retried across a partition"
        }
        "json-merge" if version.starts_with("1.0.") || version.starts_with("1.1.") => {
            "lets any string beat any number under `max`, and the reverse under `min`"
        }
        "max-type" | "min"
            if matches!(version, "1.0.0" | "1.0.1" | "1.1.0" | "1.2.0" | "1.3.0") =>
        {
            "orders timestamps as text, so an earlier one can beat a later one"
        }
        _ if properties.validator.is_some() && ShippedPlugin::hides_state(active.digest) => {
            "hides a part of its state from the validator"
        }
        _ => return None,
    };
    Some(format!("{name} {version} {fault}"))
}

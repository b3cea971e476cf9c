//! Which plugins of a bucket have a newer version inside this binary.
//!
//! Only reports. A bucket keeps its version until an operator activates another, so that upgrading a node changes no merge.
//!
//! Invariant: a user's own plugin is never offered an upgrade, whatever its name.

use super::shipped::{ShippedBuild, ShippedPlugin};
use rejoin_core::bucket::{Binding, Properties};
use rejoin_wire::proto::v1 as proto;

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

fn known_fault(active: ShippedBuild, properties: &Properties) -> Option<String> {
    let ShippedBuild { name, version, .. } = active;
    (properties.is_exact() && matches!(name, "set" | "map" | "cart") && version.starts_with("1.0.")).then(|| {
        format!("{name} {version} can lose operations in an exact bucket when they are retried across a partition")
    })
}

//! Finds the properties in which an existing bucket is not what a program has asked for.
//!
//! Invariant: a property that the program has left out is no difference.

use crate::attempts::NodeAttempt;
use crate::calls::{read, timed};
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::membership::{Membership, within};
use rejoin_wire::bucket_update::{FIELDS, differs};
use rejoin_wire::proto::v1 as proto;
use std::time::Instant;

const BINDING_PARTS: [&str; 2] = ["params", "fuel"];
const LIMITS: [&str; 5] = [
    "memory_bytes",
    "wall_ms",
    "output_bytes",
    "log_lines",
    "fuel_per_second",
];

/// Fails if the bucket merges or validates in another way. Logs the other differences.
pub(crate) async fn check_differences(
    membership: &Membership,
    bucket: &str,
    asked: &proto::Properties,
    found: &proto::Properties,
    end: Instant,
) -> Result<(), Error> {
    let send = |NodeAttempt { line, left, .. }| {
        let request = timed(proto::ListPluginsRequest {}, left);
        async move { within(left, line.plugins().list(request)).await }
    };
    let listed = read(membership, (bucket, TimedMethod::Describe), None, end, send).await?;
    let names = differences(asked, found, &listed.plugins);
    let is_vital = |name: &&str| match *name {
        "resolver" => !is_version_of(&asked.resolver, &found.resolver, &listed.plugins),
        "validator" => !is_version_of(&asked.validator, &found.validator, &listed.plugins),
        "type" => asked.r#type.split('@').next() != Some(&found.r#type),
        "edits" => asked.edits == Some(true),
        "exact" => asked.exact == Some(true),
        _ => false,
    };
    let vital = Vec::from_iter(names.iter().map(String::as_str).filter(is_vital)).join(", ");
    if !vital.is_empty() {
        return Err(Error::Refused {
            reason: "BUCKET_DIFFERS".to_owned(),
            message: format!(
                "the bucket {bucket} exists, but not with the {vital} that you asked for; to change a bucket, use `rejoin deploy`"
            ),
        });
    }
    if !names.is_empty() {
        let names = names.join(", ");
        tracing::warn!(
            bucket,
            "the bucket exists, and keeps its own {names}; to change a bucket, use `rejoin deploy`"
        );
    }
    Ok(())
}

/// Whether the two bindings name the same plugin, in any version.
fn is_version_of(
    asked: &Option<proto::Binding>,
    bound: &Option<proto::Binding>,
    plugins: &[proto::PluginStatus],
) -> bool {
    let name_of = |binding: &proto::Binding| {
        let mut known = plugins.iter().filter_map(|status| status.plugin.as_ref());
        let by_digest = known
            .find(|plugin| binding.plugin.len() >= 6 && plugin.digest.starts_with(&binding.plugin));
        let reference = by_digest.map_or(&binding.plugin, |plugin| &plugin.name);
        reference.split('@').next().map(str::to_owned)
    };
    asked.as_ref().map(name_of) == bound.as_ref().map(name_of)
}

/// Their names. `plugins` says which version a name means.
fn differences(
    asked: &proto::Properties,
    found: &proto::Properties,
    plugins: &[proto::PluginStatus],
) -> Vec<String> {
    let unset = proto::Properties::default();
    let mut found = found.clone();
    for flag in [&mut found.exact, &mut found.edits, &mut found.keep_expiry] {
        flag.get_or_insert(false);
    }
    // A bucket that was created without them, or beside a node of 0.5.0, does not record that it was to have no tokens.
    found.write_tokens = found.write_tokens.or(asked.write_tokens);
    let mut paths = Vec::new();
    let mut names = Vec::new();
    for field in FIELDS {
        let parts: &[&str] = match field {
            "resolver" | "validator" => &BINDING_PARTS,
            "resolver_limits" | "validator_limits" => &LIMITS,
            _ => &[],
        };
        paths.extend(parts.iter().map(|part| format!("{field}.{part}")));
        paths.extend((parts.is_empty() && field != "type").then(|| field.to_owned()));
    }
    let bound = found.resolver.as_ref();
    let type_name = asked.r#type.split('@').next().unwrap_or_default();
    let is_same_type = type_name == found.r#type;
    if !asked.r#type.is_empty()
        && (found.r#type.is_empty()
            || !is_meant(&asked.r#type, bound, plugins).unwrap_or(is_same_type))
    {
        names.push("type".to_owned());
    }
    for (role, asked, bound) in [
        ("resolver", &asked.resolver, bound),
        ("validator", &asked.validator, found.validator.as_ref()),
    ] {
        let plugin = asked.as_ref().map_or("", |asked| &asked.plugin);
        if !plugin.is_empty() && is_meant(plugin, bound, plugins) != Some(true) {
            names.push(role.to_owned());
        }
    }
    paths.retain(|path| differs(asked, &unset, path) && differs(asked, &found, path));
    [names, paths].concat()
}

/// Whether a name or digest means the bound plugin. None if it is that of a built-in one under another name.
fn is_meant(
    wanted: &str,
    bound: Option<&proto::Binding>,
    plugins: &[proto::PluginStatus],
) -> Option<bool> {
    let Some(bound) = bound else {
        return Some(false);
    };
    let status = plugins.iter().find_map(|status| {
        let plugin = status.plugin.as_ref()?;
        (plugin.digest == bound.plugin).then_some((plugin, &status.references))
    });
    let is_digest = wanted.len() >= 6 && bound.plugin.starts_with(wanted);
    match status {
        Some((_, references)) if references.iter().any(|it| it == wanted) => Some(true),
        // A bucket keeps its version of a built-in plugin when the nodes are upgraded.
        Some((plugin, _)) if !is_digest && plugin.version.ends_with("+shipped") => {
            (wanted.split('@').next() == Some(&plugin.name)).then_some(true)
        }
        _ => Some(is_digest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bound(plugin: &str) -> Option<proto::Binding> {
        Some(proto::Binding {
            plugin: plugin.to_owned(),
            ..proto::Binding::default()
        })
    }

    fn listed(digest: &str, version: &str, references: &[&str]) -> proto::PluginStatus {
        proto::PluginStatus {
            plugin: Some(proto::Plugin {
                digest: digest.to_owned(),
                name: "orders".to_owned(),
                version: version.to_owned(),
                ..proto::Plugin::default()
            }),
            references: references.iter().map(ToString::to_string).collect(),
            ..proto::PluginStatus::default()
        }
    }

    #[test]
    fn only_what_was_asked_for_can_differ() {
        let found = rejoin_wire::bucket::encode(&rejoin_core::bucket::Properties::default());
        let mut asked = proto::Properties {
            n: Some(3),
            edits: Some(false),
            ttl_ms: Some(0),
            ..proto::Properties::default()
        };
        assert_eq!(differences(&asked, &found, &[]), [""; 0]);
        (asked.ttl_ms, asked.r#type) = (Some(5), "counter".to_owned());
        assert_eq!(differences(&asked, &found, &[]), ["type", "ttl_ms"]);
    }

    #[test]
    fn name_means_the_newest_version_unless_the_plugin_is_built_in() {
        let found = proto::Properties {
            resolver: bound("aaaaaaaa"),
            ..proto::Properties::default()
        };
        for (wanted, version, references, is_different) in [
            ("orders", "1.0.0", &["orders", "orders@1.0.0"][..], false),
            ("orders", "1.0.0", &["orders@1.0.0"], true),
            ("orders@1.0.0", "1.0.0", &["orders@1.0.0"], false),
            ("orders", "1.0.0+shipped", &[], false),
            ("other", "1.0.0+shipped", &[], true),
            ("aaaaaaaa", "1.0.0", &[], false),
            ("bbbbbbbb", "1.0.0", &[], true),
        ] {
            let asked = proto::Properties {
                resolver: bound(wanted),
                ..proto::Properties::default()
            };
            let names = differences(&asked, &found, &[listed("aaaaaaaa", version, references)]);
            assert_eq!(names == ["resolver"], is_different, "{wanted} {version}");
        }
    }
}

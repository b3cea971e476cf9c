//! An update of some of a bucket's properties, in protobuf: a field mask over `Properties`.
//!
//! Checks no plugin and knows no cluster; the API does.
//!
//! Invariant: a property that the mask does not name keeps its value, unless it means nothing without one that was named.

use crate::bucket::{PropertiesDecodeError, decode, encode};
use crate::proto::v1 as proto;
use rejoin_core::bucket::Properties;
use std::mem::discriminant;

/// The fields of `Properties`.
pub const FIELDS: [&str; 34] = [
    "n",
    "replicas_per_zone",
    "quorum",
    "write_zones",
    "r",
    "w",
    "pr",
    "pw",
    "ack",
    "dw",
    "policy",
    "resolver",
    "validator",
    "resolver_limits",
    "validator_limits",
    "validator_mode",
    "merge_on_put",
    "value_bytes_max",
    "value_bytes_warn",
    "ttl_ms",
    "edits",
    "write_tokens",
    "keep_request_ids_ms",
    "keep_expiry",
    "retain_merges",
    "ancestors",
    "changes_ms",
    "changes_bytes",
    "retain_ms",
    "retain_bytes",
    "collection_separator",
    "type",
    "request_ids",
    "exact",
];

/// What an update makes of a bucket's properties.
#[derive(Debug)]
pub struct PropertiesUpdate {
    /// Without generation and activation: these belong to the bucket, not to its properties.
    pub properties: Properties,
    /// Whether the laws of the resolver have to be checked again.
    pub touches_merging: bool,
    /// What is asked for; none: what the laws allow.
    pub merge_on_put: Option<bool>,
    /// That is only the earlier setting, which the update does not mention.
    pub inherits_merging: bool,
}

/// The properties `before`, with those that `paths` name taken from `given`.
pub fn update(
    before: &Properties,
    given: &proto::Properties,
    paths: &[String],
) -> Result<PropertiesUpdate, PropertiesDecodeError> {
    if paths.is_empty() {
        return Err(PropertiesDecodeError::NothingNamed);
    }
    let names = |field: &str| {
        let mut fields = paths.iter().map(|path| path.split('.').next());
        fields.any(|named| named == Some(field))
    };
    let mut wanted = encode(before);
    for path in paths {
        let unknown = || PropertiesDecodeError::UnknownField {
            found: path.chars().take(80).collect(),
        };
        take(&mut wanted, given, path).ok_or_else(unknown)?;
    }
    let type_before = before.data_type().map_or("", |data_type| &data_type.name);
    if wanted.r#type != type_before || wanted.exact.unwrap_or(false) != before.is_exact() {
        return Err(PropertiesDecodeError::TypeIsFixed);
    }
    if wanted.replicas_per_zone() > 0 && !names("n") {
        wanted.n = None;
    }
    if names("resolver") && !names("policy") {
        wanted.policy = match wanted.resolver {
            Some(_) => proto::Policy::Resolver.into(),
            None => proto::Policy::Siblings.into(),
        };
    }
    if names("policy") && !names("resolver") && before.policy.resolver().is_some() {
        let is_kept = matches!(
            wanted.policy(),
            proto::Policy::Unspecified | proto::Policy::Resolver
        );
        if !is_kept {
            return Err(PropertiesDecodeError::StillBound);
        }
    }
    if wanted.changes_ms() == 0 && !names("changes_bytes") {
        wanted.changes_bytes = None;
    }
    if wanted.resolver.is_none() {
        wanted.resolver_limits = None;
    }
    if wanted.validator.is_none() {
        wanted.validator_limits = None;
        if !names("validator_mode") {
            wanted.validator_mode = proto::ValidatorMode::Enforce.into();
        }
    }
    let mut properties = decode(proto::Properties {
        merge_on_put: None,
        ..wanted.clone()
    })?;
    let is_other_policy = discriminant(&properties.policy) != discriminant(&before.policy);
    if is_other_policy && !names("merge_on_put") {
        wanted.merge_on_put = None;
    }
    let merge_on_put = wanted.merge_on_put;
    if merge_on_put.is_some() {
        properties = decode(wanted)?;
    }
    Ok(PropertiesUpdate {
        touches_merging: properties.policy != before.policy || names("merge_on_put"),
        properties,
        merge_on_put,
        inherits_merging: !is_other_policy && !names("merge_on_put"),
    })
}

/// Whether two messages differ in a field, or in a part of one.
pub fn differs(one: &proto::Properties, other: &proto::Properties, path: &str) -> bool {
    let only = |given| {
        let mut only = proto::Properties::default();
        take(&mut only, given, path).map(|()| only)
    };
    only(one) != only(other)
}

/// Takes over one field, or a part of one; none: there is no such field.
fn take(wanted: &mut proto::Properties, given: &proto::Properties, path: &str) -> Option<()> {
    match path {
        "n" => wanted.n = given.n,
        "replicas_per_zone" => wanted.replicas_per_zone = given.replicas_per_zone,
        "quorum" => wanted.quorum = given.quorum,
        "write_zones" => wanted.write_zones = given.write_zones,
        "r" => wanted.r = given.r,
        "w" => wanted.w = given.w,
        "pr" => wanted.pr = given.pr,
        "pw" => wanted.pw = given.pw,
        "ack" => wanted.ack = given.ack,
        "dw" => wanted.dw = given.dw,
        "policy" => wanted.policy = given.policy,
        "resolver" => wanted.resolver = given.resolver.clone(),
        "validator" => wanted.validator = given.validator.clone(),
        "resolver_limits" => wanted.resolver_limits = given.resolver_limits,
        "validator_limits" => wanted.validator_limits = given.validator_limits,
        "validator_mode" => wanted.validator_mode = given.validator_mode,
        "merge_on_put" => wanted.merge_on_put = given.merge_on_put,
        "value_bytes_max" => wanted.value_bytes_max = given.value_bytes_max,
        "value_bytes_warn" => wanted.value_bytes_warn = given.value_bytes_warn,
        "ttl_ms" => wanted.ttl_ms = given.ttl_ms,
        "edits" => wanted.edits = given.edits,
        "write_tokens" => wanted.write_tokens = given.write_tokens,
        "keep_request_ids_ms" => wanted.keep_request_ids_ms = given.keep_request_ids_ms,
        "keep_expiry" => wanted.keep_expiry = given.keep_expiry,
        "retain_merges" => wanted.retain_merges = given.retain_merges,
        "ancestors" => wanted.ancestors = given.ancestors,
        "changes_ms" => wanted.changes_ms = given.changes_ms,
        "changes_bytes" => wanted.changes_bytes = given.changes_bytes,
        "retain_ms" => wanted.retain_ms = given.retain_ms,
        "retain_bytes" => wanted.retain_bytes = given.retain_bytes,
        "collection_separator" => wanted.collection_separator = given.collection_separator.clone(),
        "type" => wanted.r#type.clone_from(&given.r#type),
        "request_ids" => wanted.request_ids.clone_from(&given.request_ids),
        "exact" => wanted.exact = given.exact,
        _ => return take_part(wanted, given, path),
    }
    Some(())
}

fn take_part(wanted: &mut proto::Properties, given: &proto::Properties, path: &str) -> Option<()> {
    let (field, part) = path.split_once('.')?;
    match field {
        "resolver" => take_of_binding(&mut wanted.resolver, given.resolver.as_ref(), part),
        "validator" => take_of_binding(&mut wanted.validator, given.validator.as_ref(), part),
        "resolver_limits" => {
            let given = given.resolver_limits.unwrap_or_default();
            take_of_limits(&mut wanted.resolver_limits, given, part)
        }
        "validator_limits" => {
            let given = given.validator_limits.unwrap_or_default();
            take_of_limits(&mut wanted.validator_limits, given, part)
        }
        _ => None,
    }
}

fn take_of_binding(
    wanted: &mut Option<proto::Binding>,
    given: Option<&proto::Binding>,
    part: &str,
) -> Option<()> {
    let nothing = proto::Binding::default();
    let given = given.unwrap_or(&nothing);
    let wanted = wanted.get_or_insert_default();
    match part {
        "plugin" => wanted.plugin.clone_from(&given.plugin),
        "params" => wanted.params = given.params.clone(),
        "fuel" => wanted.fuel = given.fuel,
        _ => return None,
    }
    Some(())
}

fn take_of_limits(
    wanted: &mut Option<proto::GuestLimits>,
    given: proto::GuestLimits,
    part: &str,
) -> Option<()> {
    let wanted = wanted.get_or_insert_default();
    match part {
        "memory_bytes" => wanted.memory_bytes = given.memory_bytes,
        "wall_ms" => wanted.wall_ms = given.wall_ms,
        "output_bytes" => wanted.output_bytes = given.output_bytes,
        "log_lines" => wanted.log_lines = given.log_lines,
        "fuel_per_second" => wanted.fuel_per_second = given.fuel_per_second,
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::DESCRIPTORS;
    use prost::Message as _;
    use prost_types::FileDescriptorSet;
    use rejoin_core::bucket::{Binding, Policy, ValidatorMode};
    use rejoin_core::names::Digest;

    fn bound() -> Properties {
        let binding = |byte| Binding {
            params: bytes::Bytes::from_static(b"params"),
            ..Binding::new(Digest([byte; 32]))
        };
        Properties {
            r: 3,
            w: 1,
            policy: Policy::Resolver(binding(1)),
            merge_on_put: true,
            validator: Some(binding(2)),
            validator_mode: ValidatorMode::Warn,
            ttl_ms: Some(1_000),
            ..Properties::default()
        }
    }

    fn updated(
        given: proto::Properties,
        paths: &[&str],
    ) -> Result<PropertiesUpdate, PropertiesDecodeError> {
        let paths: Vec<String> = paths.iter().map(ToString::to_string).collect();
        update(&bound(), &given, &paths)
    }

    #[test]
    fn what_is_not_named_stays() {
        let given = proto::Properties {
            ttl_ms: Some(60_000),
            r: Some(1),
            ..proto::Properties::default()
        };
        let update = updated(given, &["ttl_ms"]).expect("a good update");
        let expected = Properties {
            ttl_ms: Some(60_000),
            ..bound()
        };
        assert_eq!(update.properties, expected);
        assert!(!update.touches_merging);
    }

    #[test]
    fn what_is_named_and_not_set_takes_its_default() {
        let nothing = proto::Properties::default;
        let update = updated(nothing(), &["ttl_ms", "r"]).expect("a good update");
        let expected = Properties {
            ttl_ms: None,
            r: 2,
            ..bound()
        };
        assert_eq!(update.properties, expected);
        let update = updated(nothing(), &["resolver", "validator"]).expect("a good update");
        let expected = Properties {
            policy: Policy::Siblings,
            merge_on_put: false,
            validator: None,
            validator_mode: ValidatorMode::Enforce,
            ..bound()
        };
        assert_eq!(update.properties, expected);
    }

    #[test]
    fn a_part_of_a_binding_is_set_and_the_rest_of_it_stays() {
        let given = proto::Properties {
            resolver: Some(proto::Binding {
                fuel: 7_000_000,
                ..proto::Binding::default()
            }),
            ..proto::Properties::default()
        };
        let update = updated(given, &["resolver.fuel"]).expect("a good update");
        let before = bound();
        let before = before.policy.resolver().expect("it is bound");
        let after = update.properties.policy.resolver().expect("it is bound");
        assert_eq!(after.fuel, 7_000_000);
        assert_eq!(
            (after.digest, &after.params),
            (before.digest, &before.params)
        );
        assert_eq!(
            (update.touches_merging, update.merge_on_put),
            (true, Some(true))
        );
    }

    #[test]
    fn a_resolver_is_unbound_by_its_name_and_not_in_passing() {
        let given = || proto::Properties {
            policy: proto::Policy::LastWriteWins.into(),
            ..proto::Properties::default()
        };
        let refused = updated(given(), &["policy"]);
        assert!(matches!(refused, Err(PropertiesDecodeError::StillBound)));
        let update = updated(given(), &["policy", "resolver"]).expect("a good update");
        assert_eq!(update.properties.policy, Policy::LastWriteWins);
        assert!(update.properties.merge_on_put, "as for a new bucket");
    }

    #[test]
    fn unknown_names_and_no_names_are_refused() {
        for path in ["", "N", "generation", "resolver.more", "n.n"] {
            let refused = updated(proto::Properties::default(), &[path]);
            let is_named = matches!(refused, Err(PropertiesDecodeError::UnknownField { .. }));
            assert!(is_named, "{path}");
        }
        let refused = updated(proto::Properties::default(), &[]);
        assert!(matches!(refused, Err(PropertiesDecodeError::NothingNamed)));
    }

    #[test]
    fn every_field_of_the_properties_and_every_part_can_be_named() {
        let files = FileDescriptorSet::decode(DESCRIPTORS)
            .expect("descriptors")
            .file;
        let message = |name: &str| {
            let mut messages = files.iter().flat_map(|file| &file.message_type);
            messages
                .find(|message| message.name() == name)
                .expect("it is there")
        };
        let mut wanted = proto::Properties::default();
        let given = proto::Properties::default();
        for field in &message("Properties").field {
            let name = field.name();
            assert!(take(&mut wanted, &given, name).is_some(), "{name}");
            assert!(FIELDS.contains(&name), "{name}");
            let Some(part_of) = field.type_name().strip_prefix(".rejoin.v1.") else {
                continue;
            };
            if !matches!(part_of, "Binding" | "GuestLimits") {
                continue;
            }
            for part in &message(part_of).field {
                let path = format!("{name}.{}", part.name());
                assert!(take(&mut wanted, &given, &path).is_some(), "{path}");
            }
        }
    }
}

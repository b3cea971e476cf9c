//! Bucket properties, in protobuf: defaults are filled in here, and nowhere else.

use crate::guests;
use crate::proto::v1 as proto;
use rejoin_core::bucket::activation::Retention;
use rejoin_core::bucket::check_binding;
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::bucket::zones::{QuorumScope, Zoning};
use rejoin_core::bucket::{
    Ack, Binding, BucketKind, DataType, GuestLimits, Policy, Properties, PropertiesError,
};
use rejoin_core::collection::{Separator, SeparatorError};
use rejoin_core::coordinator::request::ZoneTerms;
use rejoin_core::limits::FUEL_DEFAULT;
use rejoin_core::limits::feeds::FEED_BYTES_DEFAULT;
use rejoin_core::names::Digest;
use rejoin_core::owned_bytes::OwnedBytes;

/// The metadata of a `Buckets.Create` whose bucket comes from a backup. Its type is not held to the laws of operations, which may
/// be stricter than when the bucket was first created.
pub const RESTORED: &str = "rejoin-restored";
/// Metadata of such a request: it was the law check that turned merge on put off, not the operator.
pub const MERGE_WITHHELD: &str = "rejoin-merge-withheld";
/// The values of `request_ids`.
pub const SHARED_IDS: &str = "shared";
pub const CALLER_IDS: &str = "per-caller";

/// Why an operator's properties were refused.
#[derive(Debug, thiserror::Error)]
pub enum PropertiesDecodeError {
    #[error(transparent)]
    Properties(#[from] PropertiesError),
    #[error(transparent)]
    Separator(#[from] SeparatorError),
    #[error("request_ids must be `{SHARED_IDS}` or `{CALLER_IDS}`")]
    RequestIds,
    #[error(
        "the size of the change feed is given, but the bucket has no feed; say for how long it keeps its changes"
    )]
    FeedWithoutAge,
    #[error("{name} is {found}; give a whole number from 1 to 255")]
    Number { name: &'static str, found: u32 },
    #[error("{name} is {found}, which this release does not know; give {fix}")]
    Choice {
        name: &'static str,
        found: i32,
        fix: &'static str,
    },
    #[error(
        "the {role}'s plugin is {found:?}; give the 64 hexadecimal digits that the upload \
         returned, or the plugin's name"
    )]
    Digest { role: &'static str, found: String },
    #[error("the policy is `resolver`, but no resolver is given; upload one and bind its digest")]
    NoResolver,
    #[error(
        "a resolver is given, but the policy is not `resolver`; leave the policy out, or the resolver"
    )]
    UnusedResolver,
    #[error("the update names no field; name those that it sets in `update_mask`, as in `ttl_ms`")]
    NothingNamed,
    #[error(
        "the update names {found:?}, which is not a bucket property; give names as in `ttl_ms` or \
         `resolver.params`"
    )]
    UnknownField { found: String },
    #[error(
        "the bucket has a resolver, which this policy does not use; to unbind it, add `--unbind-resolver`, or name `resolver` in the update as well"
    )]
    StillBound,
    #[error(
        "`exact` is set, but the bucket has no type; give a type such as `counter`, or leave `exact` out"
    )]
    ExactWithoutType,
    #[error(
        "the type and `exact` are fixed when a bucket is created; for others, create another bucket"
    )]
    TypeIsFixed,
    #[error(
        "n is {n}, but replicas_per_zone is {per_zone}; leave n out, or set replicas_per_zone to 0"
    )]
    TwoReplicaCounts { n: u32, per_zone: u32 },
}

/// What an operator asks for, with the defaults of what was left out.
pub fn decode(properties: proto::Properties) -> Result<Properties, PropertiesDecodeError> {
    let defaults = Properties::default();
    let n = decode_n(&properties)?.unwrap_or(defaults.n);
    let policy = decode_policy(&properties)?;
    let mut decoded = Properties {
        n,
        r: number("r", properties.r)?.unwrap_or(defaults.r.min(n)),
        w: number("w", properties.w)?.unwrap_or(defaults.w.min(n)),
        pr: number("pr", properties.pr)?.unwrap_or(defaults.pr),
        pw: number("pw", properties.pw)?.unwrap_or(defaults.pw),
        ack: decode_ack(properties.ack)?.unwrap_or(defaults.ack),
        dw: number("dw", properties.dw)?,
        merge_on_put: properties
            .merge_on_put
            .unwrap_or(policy == Policy::LastWriteWins),
        policy,
        validator: properties
            .validator
            .as_ref()
            .map(|binding| decode_binding("validator", binding))
            .transpose()?,
        value_bytes_max: properties
            .value_bytes_max
            .map_or(defaults.value_bytes_max, |bytes| {
                usize::try_from(bytes).unwrap_or(usize::MAX)
            }),
        value_bytes_warn: properties
            .value_bytes_warn
            .filter(|bytes| *bytes > 0)
            .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
        ttl_ms: properties.ttl_ms.filter(|ms| *ms > 0),
        keeps_expiry: properties.keep_expiry(),
        write_tokens: properties.write_tokens,
        keep_request_ids_ms: properties.keep_request_ids_ms,
        generation: defaults.generation,
        collection_separator: Separator::optional(&properties.collection_separator)?,
        has_caller_ids: match properties.request_ids.as_str() {
            SHARED_IDS => false,
            "" | CALLER_IDS => true,
            _ => return Err(PropertiesDecodeError::RequestIds),
        },
        kind: match (decode_type(&properties)?, properties.edits()) {
            (None, false) => BucketKind::Values,
            (None, true) => BucketKind::Edits(Default::default()),
            (Some(data_type), false) => BucketKind::Typed(data_type),
            (Some(_), true) => return Err(PropertiesError::NotWithEdits("a `type`").into()),
        },
        zoning: decode_zoning(&properties)?,
        retention: decode_retention(&properties),
        feed: decode_feed(&properties)?,
        ancestors: number("ancestors", properties.ancestors)?.unwrap_or(defaults.ancestors),
        ..Properties::default()
    };
    let unknown_mode = || PropertiesDecodeError::Choice {
        name: "validator_mode",
        found: properties.validator_mode,
        fix: "1 (enforce), 2 (warn), or none",
    };
    guests::decode_onto(&mut decoded, &properties).ok_or_else(unknown_mode)?;
    decoded.check()?;
    Ok(decoded)
}

fn decode_type(properties: &proto::Properties) -> Result<Option<DataType>, PropertiesDecodeError> {
    let is_exact = properties.exact.unwrap_or(false);
    match properties.r#type.as_str() {
        "" if is_exact => Err(PropertiesDecodeError::ExactWithoutType),
        "" => Ok(None),
        name => Ok(Some(DataType {
            name: name.to_owned(),
            is_exact,
        })),
    }
}

fn decode_feed(
    properties: &proto::Properties,
) -> Result<Option<FeedLimits>, PropertiesDecodeError> {
    match (properties.changes_ms(), properties.changes_bytes) {
        (0, None) => Ok(None),
        (0, Some(_)) => Err(PropertiesDecodeError::FeedWithoutAge),
        (age_ms, bytes) => Ok(Some(FeedLimits {
            age_ms,
            bytes: bytes.unwrap_or(FEED_BYTES_DEFAULT),
        })),
    }
}

/// How much is to be kept of what merges replaced; out of bounds is seen by the check of the properties.
fn decode_retention(properties: &proto::Properties) -> Retention {
    let defaults = Retention::default();
    let size = |given: u64| usize::try_from(given).unwrap_or(usize::MAX);
    Retention {
        merges: properties
            .retain_merges
            .map_or(defaults.merges, |merges| size(u64::from(merges))),
        age_ms: properties.retain_ms.unwrap_or(defaults.age_ms),
        bytes: properties.retain_bytes.map_or(defaults.bytes, size),
    }
}

/// Every field set, for people and programs that want to know.
pub fn encode(properties: &Properties) -> proto::Properties {
    let (policy, resolver) = match &properties.policy {
        Policy::Siblings => (proto::Policy::Siblings, None),
        Policy::LastWriteWins => (proto::Policy::LastWriteWins, None),
        Policy::Resolver(binding) => (proto::Policy::Resolver, Some(encode_binding(binding))),
    };
    let mut encoded = proto::Properties {
        n: Some(u32::from(properties.n)),
        replicas_per_zone: Some(replicas_per_zone(properties)),
        quorum: encode_quorum(Some(properties.zoning.quorum)).into(),
        write_zones: Some(u32::from(properties.zoning.write_zones)),
        r: Some(u32::from(properties.r)),
        w: Some(u32::from(properties.w)),
        pr: Some(u32::from(properties.pr)),
        pw: Some(u32::from(properties.pw)),
        ack: encode_ack(properties.ack).into(),
        dw: properties.dw.map(u32::from),
        policy: policy.into(),
        resolver,
        validator: properties.validator.as_ref().map(encode_binding),
        merge_on_put: Some(properties.merge_on_put),
        value_bytes_max: Some(properties.value_bytes_max as u64),
        value_bytes_warn: Some(properties.value_bytes_warn.unwrap_or(0) as u64),
        ttl_ms: Some(properties.ttl_ms.unwrap_or(0)),
        edits: properties.layout().map(|_| true),
        write_tokens: properties.write_tokens,
        keep_request_ids_ms: properties.keep_request_ids_ms,
        keep_expiry: properties.data_type().map(|_| properties.keeps_expiry),
        retain_merges: Some(properties.retention.merges as u32),
        retain_ms: Some(properties.retention.age_ms),
        ancestors: Some(u32::from(properties.ancestors)),
        retain_bytes: Some(properties.retention.bytes as u64),
        changes_ms: Some(properties.feed.map_or(0, |feed| feed.age_ms)),
        changes_bytes: properties.feed.map(|feed| feed.bytes),
        request_ids: if properties.has_caller_ids {
            CALLER_IDS
        } else {
            SHARED_IDS
        }
        .to_owned(),
        collection_separator: properties
            .collection_separator
            .map(|separator| separator.to_string())
            .unwrap_or_default(),
        r#type: properties
            .data_type()
            .map(|data_type| data_type.name.clone())
            .unwrap_or_default(),
        exact: properties.data_type().map(|data_type| data_type.is_exact),
        ..proto::Properties::default()
    };
    guests::encode_onto(&mut encoded, properties);
    encoded
}

/// 0 for a bucket whose N counts the whole cluster.
pub fn replicas_per_zone(properties: &Properties) -> u32 {
    if properties.zoning.is_per_zone {
        u32::from(properties.n)
    } else {
        0
    }
}

/// None: as the bucket says. What a later release may mean by another number is not guessed.
pub fn decode_ack(ack: i32) -> Result<Option<Ack>, PropertiesDecodeError> {
    match proto::Ack::try_from(ack) {
        Ok(proto::Ack::Unspecified) => Ok(None),
        Ok(proto::Ack::Buffered) => Ok(Some(Ack::Buffered)),
        Ok(proto::Ack::Durable) => Ok(Some(Ack::Durable)),
        Err(_) => Err(PropertiesDecodeError::Choice {
            name: "ack",
            found: ack,
            fix: "1 (buffered), 2 (durable), or none",
        }),
    }
}

pub fn encode_ack(ack: Ack) -> proto::Ack {
    match ack {
        Ack::Buffered => proto::Ack::Buffered,
        Ack::Durable => proto::Ack::Durable,
    }
}

/// None: as the bucket says.
pub fn decode_quorum(quorum: i32) -> Result<Option<QuorumScope>, PropertiesDecodeError> {
    match proto::Quorum::try_from(quorum) {
        Ok(proto::Quorum::Unspecified) => Ok(None),
        Ok(proto::Quorum::Global) => Ok(Some(QuorumScope::Global)),
        Ok(proto::Quorum::Local) => Ok(Some(QuorumScope::Local)),
        Err(_) => Err(PropertiesDecodeError::Choice {
            name: "quorum",
            found: quorum,
            fix: "1 (global), 2 (local), or none",
        }),
    }
}

pub fn encode_quorum(quorum: Option<QuorumScope>) -> proto::Quorum {
    match quorum {
        None => proto::Quorum::Unspecified,
        Some(QuorumScope::Global) => proto::Quorum::Global,
        Some(QuorumScope::Local) => proto::Quorum::Local,
    }
}

/// What a write asks for in place of its bucket's settings.
pub fn decode_zone_terms(
    quorum: i32,
    write_zones: Option<u32>,
) -> Result<ZoneTerms, PropertiesDecodeError> {
    Ok(ZoneTerms {
        quorum: decode_quorum(quorum)?,
        write_zones: number("write_zones", write_zones)?,
    })
}

fn decode_zoning(properties: &proto::Properties) -> Result<Zoning, PropertiesDecodeError> {
    Ok(Zoning {
        is_per_zone: properties.replicas_per_zone() > 0,
        quorum: decode_quorum(properties.quorum)?.unwrap_or(QuorumScope::Global),
        write_zones: number("write_zones", properties.write_zones)?.unwrap_or(0),
    })
}

/// The N of a bucket, which either `n` or `replicas_per_zone` gives.
fn decode_n(properties: &proto::Properties) -> Result<Option<u8>, PropertiesDecodeError> {
    match (properties.n, properties.replicas_per_zone()) {
        (n, 0) => number("n", n),
        (Some(n), per_zone) if n != per_zone => {
            Err(PropertiesDecodeError::TwoReplicaCounts { n, per_zone })
        }
        (_, per_zone) => number("replicas_per_zone", Some(per_zone)),
    }
}

/// A count of replicas that fits one.
pub fn number(name: &'static str, given: Option<u32>) -> Result<Option<u8>, PropertiesDecodeError> {
    match given {
        None => Ok(None),
        Some(found) => match u8::try_from(found) {
            Ok(number) => Ok(Some(number)),
            Err(_) => Err(PropertiesDecodeError::Number { name, found }),
        },
    }
}

fn decode_policy(properties: &proto::Properties) -> Result<Policy, PropertiesDecodeError> {
    use proto::Policy as Asked;
    let Ok(policy) = Asked::try_from(properties.policy) else {
        return Err(PropertiesDecodeError::Choice {
            name: "policy",
            found: properties.policy,
            fix: "1 (siblings), 2 (last-write-wins), 3 (resolver), or none",
        });
    };
    match (policy, &properties.resolver) {
        (Asked::Unspecified | Asked::Resolver, Some(binding)) => {
            Ok(Policy::Resolver(decode_binding("resolver", binding)?))
        }
        (Asked::Resolver, None) => Err(PropertiesDecodeError::NoResolver),
        (_, Some(_)) => Err(PropertiesDecodeError::UnusedResolver),
        (Asked::LastWriteWins, None) => Ok(Policy::LastWriteWins),
        (Asked::Unspecified | Asked::Siblings, None) => Ok(Policy::Siblings),
    }
}

/// A plugin that is called in a role without being bound.
pub fn decode_unbound(
    role: &'static str,
    binding: &proto::Binding,
) -> Result<Binding, PropertiesDecodeError> {
    let binding = decode_binding(role, binding)?;
    check_binding(role, &binding)?;
    Ok(binding)
}

fn decode_binding(
    role: &'static str,
    binding: &proto::Binding,
) -> Result<Binding, PropertiesDecodeError> {
    let Some(digest) = Digest::parse(&binding.plugin) else {
        let found = binding.plugin.chars().take(80).collect();
        return Err(PropertiesDecodeError::Digest { role, found });
    };
    Ok(Binding {
        params: OwnedBytes::copy_of(&binding.params).into(),
        fuel: if binding.fuel == 0 {
            FUEL_DEFAULT
        } else {
            binding.fuel
        },
        limits: GuestLimits::default(), // Beside the bindings; `guests` adds them.
        ..Binding::new(digest)
    })
}

/// A plugin as a bucket uses it.
pub fn encode_binding(binding: &Binding) -> proto::Binding {
    proto::Binding {
        plugin: binding.digest.to_string(),
        params: binding.params.clone(),
        fuel: binding.fuel,
    }
}

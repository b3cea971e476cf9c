//! The bucket properties that decide what its readers see, besides the versions that are stored.
//!
//! Not in the paper. Used for watchers: a change of it changes the answers to gets although no record changes.
//!
//! Invariant: two buckets with the same name and equal read policies return the same result for equal siblings.

use super::Properties;
use crate::codec::Writer;
use crate::limits::VALUE_BYTES_MAX;
use xxhash_rust::xxh3::xxh3_64;

/// The generation of a bucket, and its sibling policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadPolicy {
    pub generation: u64,
    /// Hash of the policy, of the limits of its resolver and its result, and of whether it is paused.
    pub policy: u64,
}

impl ReadPolicy {
    pub fn of(properties: &Properties) -> Self {
        // Without `..`, so that whoever adds a property has to decide whether it belongs here.
        let Properties {
            policy,
            value_bytes_max,
            generation,
            // `paused` reads it.
            activation: _,
            // Fixed for a generation, apart from a layout, which follows from the resolver.
            kind: _,
            hooks: _,
            collection_separator: _,
            has_caller_ids: _,
            // They decide which replicas are asked, or what a write stores.
            n: _,
            zoning: _,
            r: _,
            w: _,
            pr: _,
            pw: _,
            ack: _,
            dw: _,
            transition: _,
            merge_on_put: _,
            merge_off: _,
            validator: _,
            validator_mode: _,
            validator_level: _,
            value_bytes_warn: _,
            ttl_ms: _,
            keeps_expiry: _,
            write_tokens: _,
            keep_request_ids_ms: _,
            retention: _,
            ancestors: _,
            feed: _,
            parses_puts: _,
            previous_release: _,
            has_built_in_resolver: _,
        } = properties;
        let mut writer = Writer::default();
        policy.encode(&mut writer);
        if let Some(resolver) = policy.resolver() {
            resolver.limits.encode(&mut writer);
        }
        writer.byte(u8::from(
            properties.paused().is_some() || properties.activation.has_broken_law,
        ));
        // Left out at its default, so that the cursors which clients hold stay valid.
        if policy.resolver().is_some() && *value_bytes_max != VALUE_BYTES_MAX {
            writer.number(*value_bytes_max as u64);
        }
        Self {
            generation: *generation,
            policy: xxh3_64(&writer.finish()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::{Binding, Policy};
    use crate::names::Digest;

    #[test]
    fn a_reading_follows_what_readers_see_and_nothing_else() {
        let bound = |digest: u8| Properties {
            policy: Policy::Resolver(Binding::new(Digest([digest; 32]))),
            ..Properties::default()
        };
        let reading = ReadPolicy::of(&bound(1));
        let writes = Properties {
            w: 1,
            ttl_ms: Some(5),
            merge_on_put: true,
            validator: Some(Binding::new(Digest([2; 32]))),
            ..bound(1)
        };
        assert_eq!(ReadPolicy::of(&writes), reading);
        let mut paused = bound(1);
        paused.activation.is_paused = true;
        let mut dearer = bound(1);
        if let Policy::Resolver(binding) = &mut dearer.policy {
            binding.fuel += 1;
        }
        let next = Properties {
            generation: 1,
            ..bound(1)
        };
        let smaller = Properties {
            value_bytes_max: 100,
            ..bound(1)
        };
        for other in [
            bound(2),
            paused,
            dearer,
            next,
            smaller,
            Properties::default(),
        ] {
            assert_ne!(ReadPolicy::of(&other), reading, "{other:?}");
        }
    }
}

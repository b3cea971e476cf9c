//! The part of `rejoin.v1.Buckets` that reports which stored values a validator would refuse, before it is bound.
//!
//! Invariant: it stores nothing.

use super::trial::tried_bucket::{StoredKey, TriedBucket, TriedRefusal};
use crate::kv::listing;
use crate::node::lookup;
use crate::ops::explain;
use crate::plugins::host::PluginHost;
use crate::plugins::params::compact_if_oversized;
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::Bytes;
use rejoin_core::coordinator::request::GetError;
use rejoin_core::limits::DRY_RUN_SHOWN_MAX;
use rejoin_core::names::Key;
use rejoin_wire::bucket::decode_unbound;
use rejoin_wire::keys::decode_page;
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tonic::Status;

/// Validates one page of keys. Ends early when most of the time is used; the token says where to continue.
pub async fn page(
    host: &PluginHost,
    asked: proto::DryRunRequest,
    timeout_ms: u64,
) -> Result<proto::DryRunResponse, Status> {
    let node = &host.node;
    let (name, mut properties) = lookup::known_bucket(node, &asked.bucket)?;
    let Ok(_turn) = host.guests.trials.try_acquire() else {
        let error = "this node already runs as many dry runs as it may; retry after a pause, or at another node";
        return Err(status::too_many(Reason::DryRun, error));
    };
    let until = Instant::now() + Duration::from_millis(timeout_ms);
    let mut validator = asked.validator.unwrap_or_default();
    host.checks().name_to_digest(Some(&mut validator))?;
    validator.params = compact_if_oversized(&validator.params);
    let is_fuel_open = validator.fuel == 0;
    let validator = decode_unbound("validator", &validator);
    let mut binding = validator.map_err(status::of_properties)?;
    host.checks().provide(binding.digest).await?;
    if is_fuel_open {
        binding.fuel = node.membership.catalog().fuel_for(binding.digest, None);
    }
    let staged = host.plugins.stage(binding.digest).await;
    staged.map_err(|error| status::missing(Reason::NoSuchPlugin, format!("{error:#}")))?;
    if Instant::now() >= until {
        let error = "preparing the plugin took all the time of this page; try again";
        return Err(status::not_now(Reason::Staging, error));
    }
    properties.validator = Some(binding);
    let host = host.for_trial();
    let bucket = TriedBucket::new(&host, &node.snapshot(), &name, &properties);
    let partitions = node.snapshot().placement.partitions();
    let listed = proto::ListKeysRequest {
        allow_partial: false,
        bucket: asked.bucket,
        prefix: Bytes::new(),
        page_size: asked.page_size,
        page_token: asked.page_token,
    };
    let listed = decode_page(listed, partitions).map_err(status::of_page)?;
    let page = listing::page(node, &listed, timeout_ms / 4).await?;
    let mut response = proto::DryRunResponse {
        next_page_token: page.next_page_token,
        ..proto::DryRunResponse::default()
    };
    for key in page.keys {
        let key = Key::new(listed.bucket.clone(), key);
        let key = key.map_err(|error| status::invalid(Reason::BadName, error))?;
        if Instant::now() >= until {
            let error =
                "the deadline passed before all keys of the page were validated; ask for fewer";
            return Err(status::expired(error, Some(Outcome::NotStored)));
        }
        let found = explain::stored(node, &key).await?;
        let needed = usize::from(properties.r).min(node.nodes_total());
        if found.answered < needed {
            return Err(status::of_get(GetError::Deadline {
                answered: found.answered,
                needed,
            }));
        }
        let stored = StoredKey {
            key,
            object: found.object,
            wall_ms: node.clock.now().wall_ms,
        };
        response.keys_judged += 1;
        let (code, message) = match bucket.check(&stored, None).await {
            Ok(None) => continue,
            Ok(Some(TriedRefusal { code, message })) => (code.unwrap_or_default(), message),
            Err(failure) => (String::new(), failure.message().to_owned()),
        };
        if code.is_empty() {
            response.keys_unjudged += 1;
        } else {
            response.keys_refused += 1;
        }
        if response.findings.len() < DRY_RUN_SHOWN_MAX {
            let key = stored.key.bytes().clone();
            response
                .findings
                .push(proto::DryRunFinding { key, code, message });
        }
    }
    Ok(response)
}

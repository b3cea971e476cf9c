//! The changes of a bucket's settings that can lose data, or let in data that was kept out.
//!
//! Invariant: a new bucket has none, because it has no data.

use super::plan::{BucketPlan, ClusterMeans, RESOLVER};
use rejoin_core::bucket::ids_kept_by_default_ms;
use rejoin_wire::proto::v1 as proto;

/// One sentence for each.
pub fn of(plan: &BucketPlan, means: ClusterMeans) -> Vec<String> {
    let Some(found) = &plan.found else {
        return Vec::new();
    };
    let old = &plan.current;
    let new = &plan.wanted;
    let is_lower = |measure: fn(&proto::Properties) -> u64| measure(new) < measure(old);
    let enforces = |it: &proto::Properties| {
        it.validator.is_some() && it.validator_mode() != proto::ValidatorMode::Warn
    };
    let copies = |it: &proto::Properties| match it.replicas_per_zone() {
        0 => it.n() as usize,
        per_zone => per_zone as usize * means.zones,
    };
    let syncs = |it: &proto::Properties| match it.ack() {
        proto::Ack::Buffered => it.dw.unwrap_or(0),
        _ => it.dw.unwrap_or(it.w()),
    };
    let is_paused = found.activation.as_ref().is_some_and(|it| it.is_paused);
    let starts_epoch = ["validator", "merge_on_put"];
    let risks = [
        (
            old.validator.is_some() && new.validator.is_none(),
            "without its validator, the bucket would store any value",
        ),
        (
            enforces(old) && new.validator.is_some() && !enforces(new),
            "the validator would only warn, so the bucket would store any value",
        ),
        (
            old.resolver.is_some() && new.policy() == proto::Policy::Siblings,
            "without its resolver, the bucket would no longer merge conflicts",
        ),
        (
            old.policy != new.policy && new.policy() == proto::Policy::LastWriteWins,
            "of concurrent writes, all but the last would be lost",
        ),
        (
            copies(new) < copies(old),
            "each key would have fewer replicas",
        ),
        (
            syncs(new) < syncs(old)
                || is_lower(|it| it.w().into())
                || is_lower(|it| it.write_zones().max(1).into()),
            "a write would be acknowledged with fewer copies, or before they are on disk",
        ),
        (
            is_lower(proto::Properties::value_bytes_max),
            "stored values above the new size limit could not be written again",
        ),
        (
            is_lower(|it| it.ttl_ms.filter(|ms| *ms > 0).unwrap_or(u64::MAX)),
            "values that are written from now on would expire sooner",
        ),
        (
            is_lower(proto::Properties::retain_ms)
                || is_lower(proto::Properties::retain_bytes)
                || is_lower(|it| it.retain_merges().into()),
            "the merge log would keep less, so fewer merges could be undone",
        ),
        (
            is_lower(|it| {
                it.keep_request_ids_ms
                    .unwrap_or(ids_kept_by_default_ms(it.edits()))
            }),
            "request ids would be forgotten sooner, so a late retry could count twice",
        ),
        (
            is_lower(|it| it.ancestors().into()),
            "fewer ancestors would be kept, so more of what was removed could come back",
        ),
        (
            is_lower(proto::Properties::changes_ms) || is_lower(proto::Properties::changes_bytes),
            "the change feed would keep less history",
        ),
        (
            is_paused
                && !plan.rebinds(RESOLVER)
                && starts_epoch
                    .iter()
                    .any(|field| plan.changed.contains(field)),
            "the paused resolver would resume, although it has not changed",
        ),
    ];
    let risks = risks.into_iter().filter(|(applies, _)| *applies);
    risks.map(|(_, risk)| risk.to_owned()).collect()
}

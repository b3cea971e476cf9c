//! What speaks against a change of a bucket (`docs/reference/deploy-file.md#findings`).
//!
//! Invariant: only a finding's examples have keys or values, so its message may go to a caller who cannot read the bucket.

use bytes::Bytes;
use rejoin_core::bucket::{Properties, ids_kept_by_default_ms};
use rejoin_core::escape::escape;
use rejoin_wire::bucket::encode;
use rejoin_wire::proto::v1 as proto;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    RolledBack,
    Layout,
    Unreadable,
    Unwritable,
    Refused,
    Retained,
    Shown,
    /// Whole values that a get shows as siblings now. Merging those is what a resolver is bound for.
    Merged,
    Untried,
    /// Nodes are down, or the bound plugin is lost. An operator may be changing the bucket for that very reason.
    Incomplete,
    Unlawful,
    Setting,
}

#[derive(Debug)]
pub struct ChangeFinding {
    pub kind: FindingKind,
    pub message: String,
    /// Keys, each with what happens to it.
    pub examples: Vec<(Bytes, String)>,
}

impl FindingKind {
    /// A deploy stops at every finding. A single command names its change, and stops only at what its user may not expect.
    pub fn stops_commands(self) -> bool {
        !matches!(
            self,
            Self::Refused
                | Self::Retained
                | Self::Merged
                | Self::Incomplete
                | Self::Unlawful
                | Self::Setting
        )
    }

    fn name(self) -> &'static str {
        match self {
            Self::RolledBack => "rolled-back",
            Self::Layout => "layout",
            Self::Unreadable => "unreadable",
            Self::Unwritable => "unwritable",
            Self::Refused => "refused",
            Self::Retained => "retained",
            Self::Shown => "shown",
            Self::Merged => "merged",
            Self::Untried => "untried",
            Self::Incomplete => "incomplete",
            Self::Unlawful => "unlawful",
            Self::Setting => "setting",
        }
    }

    pub fn finding(self, message: impl Into<String>) -> ChangeFinding {
        ChangeFinding {
            kind: self,
            message: message.into(),
            examples: Vec::new(),
        }
    }
}

impl ChangeFinding {
    pub fn line(&self, may_read: bool) -> String {
        match self.examples.first().filter(|_| may_read) {
            Some((key, detail)) => format!("{}: {}: {detail}", self.message, escape(key)),
            None => self.message.clone(),
        }
    }

    pub fn encode(self, may_read: bool) -> proto::Finding {
        let examples = self.examples.into_iter().filter(|_| may_read);
        proto::Finding {
            kind: self.kind.name().to_owned(),
            message: self.message,
            examples: Vec::from_iter(
                examples.map(|(key, detail)| proto::FindingExample { key, detail }),
            ),
            stops_commands: self.kind.stops_commands(),
        }
    }
}

/// The changes of settings that can lose data, or let in data that was kept out.
pub fn of_settings(before: &Properties, after: &Properties, zones: usize) -> Vec<ChangeFinding> {
    let [old, new] = &[before, after].map(encode);
    let is_lower = |measure: fn(&proto::Properties) -> u64| measure(new) < measure(old);
    let enforces = |it: &proto::Properties| {
        it.validator.is_some() && it.validator_mode() != proto::ValidatorMode::Warn
    };
    let copies = |it: &proto::Properties| match it.replicas_per_zone() {
        0 => it.n() as usize,
        per_zone => per_zone as usize * zones,
    };
    let syncs = |it: &proto::Properties| match it.ack() {
        proto::Ack::Buffered => it.dw.unwrap_or(0),
        _ => it.dw.unwrap_or(it.w()),
    };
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
            before.activation.is_paused
                && !after.activation.is_paused
                && before.policy == after.policy,
            "the paused resolver would resume, although it has not changed",
        ),
    ];
    let risks = risks.into_iter().filter(|(applies, _)| *applies);
    risks
        .map(|(_, risk)| FindingKind::Setting.finding(risk))
        .collect()
}

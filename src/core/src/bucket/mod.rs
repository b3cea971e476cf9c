//! The properties of a bucket: the number of replicas, the quorums, the resolver and the validator.
//!
//! Dynamo 4.5 (N, R, W per instance) and 6 (the usage patterns). Knows nothing of where its rows come
//! from; `metadata` spreads them.
//!
//! Invariant: properties that exist satisfy `1 <= R, W <= N <= N_MAX` and `PR, PW <= N`.

use crate::collection::Separator;
use crate::limits::resolving::ANCESTORS_MAX;
use crate::limits::writes::{REQUEST_IDS_KEPT_MS, REQUEST_IDS_KEPT_MS_MAX, SAVE_IDS_KEPT_MS};
use crate::limits::{FUEL_MAX, N_MAX, PARAMS_BYTES_MAX, TTL_MS_MAX, VALUE_BYTES_MAX};
use crate::names::{BucketName, Digest};
use crate::previous_release::PreviousRelease;
pub use guests::{GuestLimitError, GuestLimits, ValidatorMode};
use std::collections::BTreeMap;

pub mod activation;
pub mod allowance;
pub mod binding;
pub mod feed;
pub mod fixed;
mod grants;
mod guests;
pub mod history;
mod kind;
mod kind_queries;
mod level;
mod merge_off;
mod packed_row;
mod quorums;
pub mod read_policy;
pub mod removed;
mod replication;
mod tagged_row;
pub mod transition;
pub mod zones;

pub use activation::MergeOff;
pub use allowance::Allowance;
pub use binding::{Binding, Policy, Scaling};
pub use kind::{BucketKind, DataType, DocumentHooks};
pub use level::ValidatorLevel;

use activation::{Activation, Retention, RetentionError};
use feed::{FeedLimitError, FeedLimits};
use transition::Transition;
use zones::{QuorumScope, ZoneError, Zoning};

/// When a write counts as accepted by one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ack {
    /// In the engine's memory. A crash of the process may lose it.
    Buffered,
    /// Synced to disk.
    Durable,
}

/// The properties of one bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Properties {
    /// Replicas of each key, in all or in each zone. [`Self::replicas`] says which nodes keep it.
    pub n: u8,
    pub zoning: Zoning,
    /// Answers that a read waits for.
    pub r: u8,
    /// Acknowledgements that a write waits for.
    pub w: u8,
    /// How many of the R answers must come from primaries; 0: fallbacks suffice (4.6).
    pub pr: u8,
    /// How many of the W acknowledgements must come from primaries.
    pub pw: u8,
    pub ack: Ack,
    /// How many of the W acknowledgements must be durable; none: all or none of them, as `ack` says (5).
    pub dw: Option<u8>,
    pub policy: Policy,
    /// Whether a put stores the policy's merge of its value with the siblings it did not cover.
    pub merge_on_put: bool,
    /// Why a resolver does not; none also if the row has no cause.
    pub merge_off: Option<MergeOff>,
    pub validator: Option<Binding>,
    /// What a refusal of the validator means.
    pub validator_mode: ValidatorMode,
    /// Bytes of a value.
    pub value_bytes_max: usize,
    /// Bytes of a value from which on a put's reply warns.
    pub value_bytes_warn: Option<usize>,
    /// The time to live for puts that set none; none: no expiry.
    pub ttl_ms: Option<u64>,
    /// A put that names no time to live does not extend the expiry of a typed key.
    pub keeps_expiry: bool,
    /// See [`Self::uses_write_tokens`]. Nodes accept a token in any bucket.
    pub write_tokens: Option<bool>,
    /// See [`Self::request_ids_kept_ms`].
    pub keep_request_ids_ms: Option<u64>,
    /// How many buckets of this name were removed before this one. Set by the catalog, not by the caller.
    pub generation: u64,
    /// The limits of each key's merge log.
    pub retention: Retention,
    /// Earlier values that each version retains for three-way merges.
    pub ancestors: u8,
    /// The bucket's earlier bindings and its shadow resolver.
    pub activation: Box<Activation>,
    /// The transition from earlier N, R or W. The catalog starts it on an edit; the caller does not set it.
    pub transition: Option<Box<Transition>>,
    pub kind: BucketKind,
    /// Copied from the resolver, like the layout.
    pub hooks: DocumentHooks,
    /// Keys are placed by their part before it; none: by all their bytes. Fixed when the bucket is created.
    pub collection_separator: Option<Separator>,
    /// Each caller has request ids of its own. Fixed when the bucket is created.
    pub has_caller_ids: bool,
    /// None: the bucket has no change feed.
    pub feed: Option<FeedLimits>,
    /// The resolver has to parse each value that a client puts. Derived from the plugin's row on each node, and never stored.
    pub parses_puts: bool,
    /// Likewise derived. The state of a built-in type hides nothing from its view that could harm a later operation.
    pub has_built_in_resolver: bool,
    /// Likewise derived, from the validator's row.
    pub validator_level: ValidatorLevel,
    /// Likewise derived, from the rows of the nodes.
    pub previous_release: PreviousRelease,
}

impl Default for Properties {
    /// The paper's common (3, 2, 2), durable, with all siblings shown (6).
    fn default() -> Self {
        Self {
            n: 3,
            zoning: Zoning::default(),
            r: 2,
            w: 2,
            pr: 0,
            pw: 0,
            ack: Ack::Durable,
            dw: None,
            policy: Policy::Siblings,
            merge_on_put: false,
            merge_off: None,
            validator: None,
            validator_mode: ValidatorMode::default(),
            value_bytes_max: VALUE_BYTES_MAX,
            value_bytes_warn: None,
            ttl_ms: None,
            keeps_expiry: false,
            write_tokens: None,
            keep_request_ids_ms: None,
            generation: 0,
            retention: Retention::default(),
            activation: Box::default(),
            transition: None,
            ancestors: 0,
            kind: BucketKind::Values,
            hooks: DocumentHooks::default(),
            collection_separator: None,
            has_caller_ids: false,
            feed: None,
            parses_puts: false,
            previous_release: PreviousRelease::default(),
            has_built_in_resolver: false,
            validator_level: ValidatorLevel::Bytes,
        }
    }
}

/// Why properties were refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PropertiesError {
    #[error("n is {0}; give 1 to {N_MAX} replicas")]
    Replicas(u8),
    #[error("ancestors is {0}; give 0 to {ANCESTORS_MAX}")]
    Ancestors(u8),
    #[error("{name} is {found}, but the bucket has n = {n} replicas; give 1 to {n}")]
    Quorum {
        name: &'static str,
        found: u8,
        n: u8,
    },
    #[error("{name} is {found}, but the bucket has n = {n} replicas; give 0 to {n}")]
    Primaries {
        name: &'static str,
        found: u8,
        n: u8,
    },
    #[error("dw is {found}, but only w = {w} acknowledgements are waited for; give 0 to {w}")]
    DurableWrites { found: u8, w: u8 },
    #[error("the value limit is {found} bytes; give 1 to {VALUE_BYTES_MAX}")]
    ValueLimit { found: usize },
    #[error(
        "the value warning is at {found} bytes, the value limit at {limit}; give 1 to {limit}, or 0 for none"
    )]
    ValueWarning { found: usize, limit: usize },
    #[error("the time to live is {found} ms; give 1 to {TTL_MS_MAX}, or 0 for no expiry")]
    TimeToLive { found: u64 },
    #[error("`keep_request_ids` is {found} ms; give 1 ms to 3650 days")]
    KeepRequestIds { found: u64 },
    #[error("the {role} is granted {found} units of fuel; give 1 to {FUEL_MAX}")]
    Fuel { role: &'static str, found: u64 },
    #[error("the params of the {role} have {found} bytes, the limit is {PARAMS_BYTES_MAX}")]
    Params { role: &'static str, found: usize },
    #[error(transparent)]
    GuestLimit(#[from] GuestLimitError),
    #[error(
        "the validator mode is `warn`, but the bucket has no validator; bind one, or leave the \
         mode out"
    )]
    NobodyToWarn,
    #[error("merge-on-put needs a policy that merges; bind a resolver or choose last-write-wins")]
    NothingToMerge,
    #[error(
        "the bucket has the type `{0}`, so that plugin must stay its resolver; for another policy, create another bucket"
    )]
    TypeWithoutPlugin(String),
    #[error(
        "`keep_expiry` is set, but the bucket has no type, and each of its values has an expiry of its own; leave `keep_expiry` out"
    )]
    KeepExpiryWithoutType,
    #[error("a bucket that merges edits cannot have {0}; leave that or `edits` out")]
    NotWithEdits(&'static str),
    #[error(
        "the bucket's rule has `{0}`, which needs all saves of a key in one order, so the quorum cannot be local; use the global quorum"
    )]
    OrderedWithLocalQuorum(&'static str),
    #[error(transparent)]
    Retention(#[from] RetentionError),
    #[error(transparent)]
    Zones(#[from] ZoneError),
    #[error(transparent)]
    Feed(#[from] FeedLimitError),
}

impl Properties {
    /// Checks what an operator asks for.
    pub fn check(&self) -> Result<(), PropertiesError> {
        if self.n == 0 || self.n > N_MAX {
            return Err(PropertiesError::Replicas(self.n));
        }
        self.check_quorum("r", self.r)?;
        self.check_quorum("w", self.w)?;
        self.check_primaries("pr", self.pr)?;
        self.check_primaries("pw", self.pw)?;
        if let Some(dw) = self.dw {
            check_durable(dw, self.w)?;
        }
        if self.value_bytes_max == 0 || self.value_bytes_max > VALUE_BYTES_MAX {
            let found = self.value_bytes_max;
            return Err(PropertiesError::ValueLimit { found });
        }
        let limit = self.value_bytes_max;
        if let Some(found) = self.value_bytes_warn
            && !(1..=limit).contains(&found)
        {
            return Err(PropertiesError::ValueWarning { found, limit });
        }
        if let Some(found) = self.ttl_ms
            && !(1..=TTL_MS_MAX).contains(&found)
        {
            return Err(PropertiesError::TimeToLive { found });
        }
        if let Some(found) = self.keep_request_ids_ms
            && !(1..=REQUEST_IDS_KEPT_MS_MAX).contains(&found)
        {
            return Err(PropertiesError::KeepRequestIds { found });
        }
        self.check_type()?;
        self.check_zoning()?;
        self.check_order(self.zoning.quorum)?;
        if self.merge_on_put && self.policy == Policy::Siblings {
            return Err(PropertiesError::NothingToMerge);
        }
        self.retention.check()?;
        self.feed.map(FeedLimits::check).transpose()?;
        if self.ancestors > ANCESTORS_MAX {
            return Err(PropertiesError::Ancestors(self.ancestors));
        }
        if let Policy::Resolver(binding) = &self.policy {
            check_binding("resolver", binding)?;
        }
        match &self.validator {
            Some(binding) => check_binding("validator", binding),
            None if self.validator_mode == ValidatorMode::Warn => {
                Err(PropertiesError::NobodyToWarn)
            }
            None => Ok(()),
        }
    }

    /// Zones that vote separately would each have their own sum.
    pub fn check_order(&self, quorum: QuorumScope) -> Result<(), PropertiesError> {
        if quorum == QuorumScope::Local
            && let Some(rule) = self.ordered_rule()
        {
            return Err(PropertiesError::OrderedWithLocalQuorum(rule));
        }
        Ok(())
    }

    /// Checks a quorum that a request asks for instead of the bucket's.
    pub fn check_quorum(&self, name: &'static str, found: u8) -> Result<(), PropertiesError> {
        if found == 0 || found > self.n {
            let n = self.n;
            return Err(PropertiesError::Quorum { name, found, n });
        }
        Ok(())
    }

    /// Checks how many primaries a request wants among the answers.
    pub fn check_primaries(&self, name: &'static str, found: u8) -> Result<(), PropertiesError> {
        if found > self.n {
            let n = self.n;
            return Err(PropertiesError::Primaries { name, found, n });
        }
        Ok(())
    }

    /// Whether clients are to send write tokens.
    pub fn uses_write_tokens(&self) -> bool {
        let by_default = !self.previous_release.reads_no_tagged_rows();
        self.is_exact() || self.write_tokens.unwrap_or(by_default)
    }

    /// For how long it keeps the request ids that applications choose.
    pub fn request_ids_kept_ms(&self) -> u64 {
        let by_default_ms = ids_kept_by_default_ms(self.merges_edits());
        self.keep_request_ids_ms.unwrap_or(by_default_ms)
    }

    /// Whether the validator is shown views instead of states.
    pub fn sees_views(&self) -> bool {
        self.validator.is_some() && self.is_typed() && self.validator_level != ValidatorLevel::Bytes
    }

    /// Whether the validator has the level `stored`.
    pub fn sees_writes(&self) -> bool {
        self.validator.is_some() && self.validator_level.sees_writes()
    }

    /// Whether it judges what a write leaves, with its expiry. Differs from `sees_writes` only beside the previous release.
    pub fn sees_outcomes(&self) -> bool {
        self.sees_writes()
            && !(self.previous_release.keeps_validator_levels()
                && self.validator_level == ValidatorLevel::Writes)
    }

    /// Whether a write is checked for what the validator cannot see. Differs from `sees_writes` only beside the previous release.
    pub fn checks_unseen(&self) -> bool {
        self.sees_writes()
            && (!self.previous_release.keeps_validator_levels()
                || self.validator_level == ValidatorLevel::Stored)
    }

    /// Whether a write is refused unless the validator has accepted what it leaves.
    pub fn guards_outcomes(&self) -> bool {
        self.sees_outcomes() && self.validator_mode == ValidatorMode::Enforce
    }

    /// Whether a write may leave siblings. The clients of a validator that has declared `writes` need never have sent a context, so
    /// refusing that could stop all their writes.
    pub fn allows_siblings(&self) -> bool {
        self.validator_level == ValidatorLevel::Writes
    }

    /// Whether puts do leave siblings, which the same validator would refuse if it declared `stored`.
    pub fn has_unguarded_siblings(&self) -> bool {
        self.needs_previous()
            && self.allows_siblings()
            && !self.has_one_state()
            && self.policy != Policy::LastWriteWins
    }

    /// Whether nothing may be stored that the validator has not judged.
    pub fn guards_stored(&self) -> bool {
        self.checks_unseen() && self.validator_mode == ValidatorMode::Enforce
    }

    /// The resolver that brings values into the current format for the validator. A type does that for its views, and a resolver
    /// that is paused costs this check instead of the bucket's writes.
    pub fn upgrader(&self) -> Option<&Binding> {
        let is_needed = self.checks_unseen() && !self.is_typed() && self.paused().is_none();
        self.policy.resolver().filter(|_| is_needed)
    }

    /// PW. Without votes, it is raised so that the R primaries which a validator hears include one that has each acknowledged write.
    pub fn primaries_to_write(&self) -> u8 {
        if self.previous_release.has_no_votes() && self.guards_stored() {
            self.pw.max(self.w.min(self.n.saturating_sub(self.r) + 1))
        } else {
            self.pw
        }
    }

    /// Whether its type is one whose clients put their updates.
    pub fn has_documents(&self) -> bool {
        self.is_typed() && self.parses_puts
    }

    /// Whether its validator must see the key's previous value, which makes every write a guarded one.
    pub fn needs_previous(&self) -> bool {
        self.sees_writes() && self.validator_mode == ValidatorMode::Enforce
    }

    /// Whether every write depends on what is stored, because of the validator or of the rule.
    pub fn guards_writes(&self) -> bool {
        self.needs_previous() || self.ordered_rule().is_some()
    }

    /// The plugins that a node must have to serve this bucket.
    pub fn plugins(&self) -> impl Iterator<Item = Digest> {
        let bound = self.policy.resolver().into_iter().chain(&self.validator);
        bound.map(|binding| binding.digest)
    }
}

pub fn ids_kept_by_default_ms(merges_edits: bool) -> u64 {
    if merges_edits {
        SAVE_IDS_KEPT_MS
    } else {
        REQUEST_IDS_KEPT_MS
    }
}

/// Checks how many of `w` acknowledgements are to be durable.
pub fn check_durable(found: u8, w: u8) -> Result<(), PropertiesError> {
    match found <= w {
        true => Ok(()),
        false => Err(PropertiesError::DurableWrites { found, w }),
    }
}

/// Checks the fuel, params and limits of a plugin in a role.
pub fn check_binding(role: &'static str, binding: &Binding) -> Result<(), PropertiesError> {
    if binding.fuel == 0 || binding.fuel > FUEL_MAX {
        let found = binding.fuel;
        return Err(PropertiesError::Fuel { role, found });
    }
    if binding.params.len() > PARAMS_BYTES_MAX {
        let found = binding.params.len();
        return Err(PropertiesError::Params { role, found });
    }
    Ok(binding.limits.check(role)?)
}

/// The buckets that a node knows, each with its generation: an immutable snapshot, handed to its shards.
pub type BucketTable = BTreeMap<BucketName, Properties>;

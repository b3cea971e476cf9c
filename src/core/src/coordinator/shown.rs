//! What a reader is shown of an object: its live versions, after the bucket's policy (Dynamo 4.4).
//!
//! Gets and scans both decide it here, so that they agree. Asks no guest itself.
//!
//! Invariant: whatever goes wrong with the resolver, no sibling is lost. Load never makes siblings of a document that merges edits.

use super::request::{GetError, Resolved};
use crate::bucket::activation::BROKEN_LAW;
use crate::bucket::{Binding, Policy, Properties};
use crate::causality::document;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::reconcile::answer::Answer;
use crate::reconcile::field_verdict::{check_field_resolution, undecided};
use crate::reconcile::question::{canonical, canonical_siblings};
use crate::reconcile::siblings::Siblings;
use crate::reconcile::verdict::{Verdict, last_write_wins};

const RIVAL_LINEAGES: &str = "one of these documents was saved in the order of a vote, without the other, so they are not merged";

/// The values of a key, and how they came about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShownValues {
    /// None: not found. Several: siblings.
    pub versions: Vec<Version>,
    pub resolved: Resolved,
}

/// How far the policy gets without a guest.
#[derive(Debug)]
pub enum PolicyStep<'a> {
    Show(ShownValues),
    /// The resolver has to be asked about these siblings.
    Resolve(&'a Binding, Siblings),
}

impl<'a> PolicyStep<'a> {
    /// Applies the bucket's policy at this time of the coordinator's clock.
    pub fn new(object: &Object, properties: &'a Properties, wall_ms: u64) -> Self {
        let show = |versions, resolved| Self::Show(ShownValues { versions, resolved });
        let object = &*properties.with_expiry(object);
        if let Some(layout) = properties.layout() {
            let rule = || properties.choosing_rule();
            return match document::variants_under(object, layout, rule, wall_ms) {
                Ok(variants) if variants.are_whole => {
                    let reason = RIVAL_LINEAGES.to_owned();
                    show(canonical(variants.versions), Resolved::Siblings { reason })
                }
                Ok(variants) if variants.versions.len() > 1 => {
                    Self::among(canonical(variants.versions), properties, wall_ms)
                }
                Ok(mut variants) => {
                    match (properties.policy.resolver(), &mut variants.versions[..]) {
                        (Some(binding), [only]) if variants.has_choices => {
                            let by = Some(binding.digest);
                            only.merged_by = by;
                            show(variants.versions, Resolved::Merged { by, fuel: 0 })
                        }
                        _ => show(variants.versions, Resolved::Single),
                    }
                }
                Err(damaged) => show(
                    canonical_siblings(object, wall_ms),
                    Resolved::Siblings {
                        reason: damaged.to_string(),
                    },
                ),
            };
        }
        if !object.has_siblings(wall_ms) {
            return show(object.live(wall_ms).cloned().collect(), Resolved::Single);
        }
        Self::among(canonical_siblings(object, wall_ms), properties, wall_ms)
    }

    fn among(siblings: Vec<Version>, properties: &'a Properties, wall_ms: u64) -> Self {
        let show = |versions, resolved| Self::Show(ShownValues { versions, resolved });
        if let Some(reason) = properties.paused() {
            return show(siblings, Resolved::Siblings { reason });
        }
        if properties.activation.has_broken_law {
            let reason = BROKEN_LAW.to_owned();
            return show(siblings, Resolved::Siblings { reason });
        }
        match &properties.policy {
            Policy::Siblings if siblings.len() == 1 => show(siblings, Resolved::Single),
            Policy::Siblings => {
                let reason = "the bucket has no resolver".to_owned();
                show(siblings, Resolved::Siblings { reason })
            }
            Policy::LastWriteWins => {
                let latest = last_write_wins(&siblings, wall_ms).into_iter().collect();
                show(latest, Resolved::Merged { by: None, fuel: 0 })
            }
            Policy::Resolver(binding) => match Siblings::try_from(siblings) {
                Ok(mut siblings) => {
                    siblings.are_variants = properties.merges_edits();
                    Self::Resolve(binding, siblings)
                }
                Err(only) => {
                    let by = Some(binding.digest);
                    let only = Vec::from_iter(only.map(|only| *only));
                    show(only, Resolved::Merged { by, fuel: 0 })
                }
            },
        }
    }
}

/// The values among which the bucket's policy chooses, in canonical order. Damaged stamps give none.
pub fn policy_inputs(object: &Object, properties: &Properties, wall_ms: u64) -> Vec<Version> {
    match properties.layout() {
        Some(layout) => canonical(
            document::variants(&properties.with_expiry(object), layout, wall_ms)
                .unwrap_or_default(),
        ),
        None => canonical_siblings(object, wall_ms),
    }
}

/// The live values as their writers left them, in canonical order.
pub fn unmerged(object: &Object, properties: &Properties, wall_ms: u64) -> Vec<Version> {
    let object = &*properties.with_expiry(object);
    let Some(layout) = properties.layout() else {
        return canonical_siblings(object, wall_ms);
    };
    let documents = document::inputs(object, wall_ms)
        .into_iter()
        .filter_map(|(dot, version)| {
            let mut alone = Object::default();
            alone.event(dot.actor, version.clone());
            let variants = document::variants(&alone, layout, wall_ms).ok()?;
            variants.into_iter().next()
        });
    canonical(documents.collect())
}

impl ShownValues {
    /// After the resolver's answer about these siblings.
    pub fn answered(
        answer: Answer,
        binding: &Binding,
        siblings: &[Version],
        properties: &Properties,
    ) -> Self {
        let verdict = check_field_resolution(
            properties.layout(),
            answer.clone(),
            binding,
            siblings,
            properties.value_bytes_max,
        );
        match verdict {
            Verdict::One { version, fuel } => Self {
                versions: Vec::from_iter((!version.is_tombstone()).then_some(version)),
                resolved: Resolved::Merged {
                    by: Some(binding.digest),
                    fuel,
                },
            },
            Verdict::Siblings { reason } => Self {
                versions: properties
                    .layout()
                    .and_then(|layout| undecided(&answer, siblings, layout))
                    .unwrap_or_else(|| siblings.to_vec()),
                resolved: Resolved::Siblings { reason },
            },
        }
    }

    /// The same for a get or a scan. A document's reader would take its siblings for a conflict that the rule leaves open.
    pub fn read(
        answer: Answer,
        binding: &Binding,
        siblings: &Siblings,
        properties: &Properties,
    ) -> Result<Self, GetError> {
        match answer {
            Answer::Failed(failure) if siblings.are_variants && failure.is_passing() => {
                Err(GetError::ResolverBusy(failure.to_string()))
            }
            answer => Ok(Self::answered(answer, binding, siblings, properties)),
        }
    }
}

//! A merge on put: what goes into it, what it covers, and what it leaves to be stored (Dynamo 4.4).
//!
//! Pure bookkeeping for `put`; asks no guest and stores nothing.
//!
//! Invariant: what is stored covers exactly what went in, and carries all of it as inputs, so that a wrong
//! resolver can be undone (law 1).

use crate::bucket::Binding;
use crate::causality::ancestry::lineage_of;
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::lifetime::Lifetime;
use crate::causality::lineage::Lineage;
use crate::causality::object::Object;
use crate::causality::trail::Trail;
use crate::causality::version::Version;
use crate::names::{Digest, Key, NodeId};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Ask, Question};
use crate::reconcile::siblings::Siblings;
use crate::reconcile::verdict::{Verdict, check_resolution, last_write_wins};
use crate::replica::record::{Provenance, fingerprint};
use crate::replica::store::{MergeInputs, PendingWrite};
use std::sync::Arc;

/// A merge that waits for its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merge {
    /// The uncovered siblings and the client's value, in canonical order, each with its dot if it has one.
    siblings: Vec<(Version, Option<Dot>)>,
    /// Tombstones, and what has expired: kept as inputs, not shown to the resolver.
    hidden: Vec<(Version, Option<Dot>)>,
    covered: Context,
    /// Wall clock of the coordinator.
    wall_ms: u64,
    /// The coordinator, and the bucket's epoch.
    origin: Option<(NodeId, u64)>,
    /// For the result.
    lineage: Option<Arc<Lineage>>,
    /// The marks of the live inputs, for a resolver's result.
    trail: Option<Arc<Trail>>,
    /// That of the client's state, for a result that differs from all stored ones.
    put_trail: Option<Arc<Trail>>,
}

impl Merge {
    /// Merges a client's version with the local versions that its context does not cover.
    ///
    /// With `notes_context`, the log will tell an unmerge which inputs of earlier merges the client has replaced.
    pub fn of(
        version: Version,
        (context, notes_context): (&Context, bool),
        local: &Object,
        uncovered: &Object,
    ) -> Self {
        let mut covered = context.clone();
        covered.join(&local.context());
        let wall_ms = version.written_at_ms;
        let put_trail = version.trail.clone();
        let versions = uncovered.versions();
        let versions = versions.map(|(dot, version)| (version.clone(), Some(dot)));
        let mut own = Version {
            trail: None,
            ..version
        };
        if notes_context {
            own.note_context(context);
        }
        let inputs = versions.chain([(own, None)]).collect();
        Self {
            put_trail,
            ..Self::again(inputs, covered, wall_ms).with_marks(uncovered)
        }
    }

    /// Merges earlier or current versions again, replacing all that `covered` covers.
    ///
    /// The result has no marks, because the inputs may lack operations that a bad merge has lost.
    pub fn again(mut inputs: Vec<(Version, Option<Dot>)>, covered: Context, wall_ms: u64) -> Self {
        // Of a trail, the merge log needs only a put's context, and the way to earlier states.
        for (version, _) in &mut inputs {
            let notes = version
                .marks()
                .iter()
                .filter(|_| version.has_noted_context());
            let trail = Trail {
                marks: notes.copied().collect(),
                checkpoint: version.checkpoint(),
                ..Trail::default()
            };
            version.trail = trail.shared();
        }
        let (mut siblings, hidden): (Vec<_>, Vec<_>) = inputs
            .into_iter()
            .partition(|(version, _)| version.is_live(wall_ms));
        siblings.sort();
        Self {
            siblings,
            hidden,
            covered,
            wall_ms,
            origin: None,
            lineage: None,
            put_trail: None,
            trail: None,
        }
    }

    /// Repeats earlier merges of these inputs. Each of them was live then, and so takes part.
    pub fn replay(inputs: Vec<(Version, Option<Dot>)>, wall_ms: u64) -> Self {
        let mut merge = Self::again(inputs, Context::default(), wall_ms);
        merge.siblings.append(&mut merge.hidden);
        merge.siblings.sort();
        merge
    }

    fn with_marks(mut self, inputs: &Object) -> Self {
        let since_ms = Lifetime::of(inputs.live(self.wall_ms)).map_or(0, |life| life.since_ms);
        self.trail = Trail::merged(since_ms, inputs.live(self.wall_ms)).shared();
        self
    }

    /// Notes where it is made: at this node, in this epoch of the bucket.
    pub fn at(mut self, node: &NodeId, epoch: u64) -> Self {
        self.origin = Some((node.clone(), epoch));
        self
    }

    /// Lets the result retain up to `depth` ancestors from the local object.
    pub fn with_ancestors(mut self, local: &Object, depth: u8) -> Self {
        self.lineage = lineage_of(&self.covered, local, depth);
        self
    }

    fn shown(&self) -> Vec<Version> {
        let siblings = self.siblings.iter();
        let without_trail = |(version, _): &(Version, Option<Dot>)| Version {
            trail: None,
            ..version.clone()
        };
        siblings.map(without_trail).collect()
    }

    /// None if fewer than two inputs are live.
    pub fn question(&self, key: Key, binding: Binding) -> Option<Question> {
        let ask = Ask::Resolve(Siblings::new(self.shown())?);
        Some(Question { key, binding, ask })
    }

    /// The question without the client's value; a lone stored value is merged with itself.
    pub fn question_of_stored(&self, key: Key, binding: Binding) -> Option<Question> {
        let versions = self.shown().into_iter().zip(&self.siblings);
        let mut stored: Vec<Version> = versions
            .filter_map(|(version, (_, dot))| dot.is_some().then_some(version))
            .collect();
        if stored.len() == 1 {
            stored.extend_from_within(..);
        }
        let ask = Ask::Resolve(Siblings::new(stored)?);
        Some(Question { key, binding, ask })
    }

    /// What the built-in policy stores at this time of the coordinator's clock.
    pub fn by_write_time(self, wall_ms: u64) -> Option<PendingWrite> {
        let latest = last_write_wins(&self.shown(), wall_ms)?;
        Some(self.into_store(latest, None, 0))
    }

    /// What the resolver's answer stores, and its fuel; or why the siblings stay.
    pub fn by_resolver(
        self,
        answer: Answer,
        binding: &Binding,
        value_bytes_max: usize,
    ) -> Result<(PendingWrite, u64), String> {
        match check_resolution(answer, binding, &self.shown(), value_bytes_max) {
            Verdict::One { version, fuel } => {
                Ok((self.into_store(version, Some(binding.digest), fuel), fuel))
            }
            Verdict::Siblings { reason } => Err(reason),
        }
    }

    /// The only version; none if there are several that need resolving.
    pub fn alone(&self) -> Option<PendingWrite> {
        match self.siblings.as_slice() {
            [(version, _)] => Some(self.clone().into_store(version.clone(), None, 0)),
            _ => None,
        }
    }

    /// The log entry for the state before operations. No resolver can repeat it, so none of its inputs counts as shown.
    pub fn into_checkpoint(self, result: &Version, fuel: u64) -> MergeInputs {
        self.into_inputs(result, result.merged_by, fuel, 0)
    }

    fn into_store(
        mut self,
        mut version: Version,
        merged_by: Option<Digest>,
        fuel: u64,
    ) -> PendingWrite {
        let is_value = !version.is_tombstone();
        version.lineage = self.lineage.take().filter(|_| is_value);
        let is_result = |(stored, dot): &(Version, Option<Dot>)| {
            dot.is_some() && stored.content == version.content
        };
        let put_trail = self
            .put_trail
            .take_if(|_| !self.siblings.iter().any(is_result));
        version.trail = put_trail
            .or(self.trail.take())
            .filter(|_| is_value && merged_by.is_some());
        let covered = std::mem::take(&mut self.covered);
        let shown = self.siblings.len();
        let merge = Some(self.into_inputs(&version, merged_by, fuel, shown));
        PendingWrite {
            merge,
            ..PendingWrite::new(covered, version)
        }
    }

    fn into_inputs(
        self,
        result: &Version,
        merged_by: Option<Digest>,
        fuel: u64,
        shown: usize,
    ) -> MergeInputs {
        let inputs = self.siblings.into_iter().chain(self.hidden);
        let (inputs, dots): (Vec<Version>, Vec<Option<Dot>>) = inputs.unzip();
        let provenance = self.origin.map(|(node, epoch)| Provenance {
            dots,
            shown,
            epoch,
            fuel,
            node,
            result: fingerprint(result),
        });
        MergeInputs {
            merged_by,
            merged_at_ms: self.wall_ms,
            inputs,
            provenance,
        }
    }
}

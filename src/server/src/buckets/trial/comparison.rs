//! Compares the old and the new properties of a bucket on one stored key.
//!
//! Invariant: what fails under both is no finding, so that a faulty rule can always be replaced.

use super::callers::{CallersVerdict, TrialCallers};
use super::tally::{TriedKey, WriteVerdict, difference};
use super::tried_bucket::{StoredKey, TriedBucket, TriedRefusal, TriedWrite};
use crate::buckets::findings::{ChangeFinding, FindingKind};
use crate::plugins::host::PluginHost;
use crate::status;
use bytes::Bytes;
use rejoin_core::causality::dot::Dot;
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::names::Key;
use rejoin_core::reconcile::question::Question;
use rejoin_core::replica::record::MergeLogEntry;
use rejoin_sandbox::fixtures::json_excerpt;
use rejoin_sandbox::guest::call_types::{EditKind, EditRequest};
use std::collections::BTreeMap;
use tonic::Status;

pub struct Comparison<'a> {
    before: TriedBucket<'a>,
    after: TriedBucket<'a>,
    callers: TrialCallers,
    is_strict: bool,
    /// The typical ones of a type that gets another version.
    operations: Vec<Bytes>,
    /// What the first client of such a type puts, if it has an editor.
    first_put: Option<Bytes>,
}

impl<'a> Comparison<'a> {
    pub async fn new(
        host: &PluginHost,
        [before, after]: [TriedBucket<'a>; 2],
        callers: TrialCallers,
        is_strict: bool,
        sample: &Key,
    ) -> Result<Self, Status> {
        let mut comparison = Self {
            before,
            after,
            callers,
            is_strict,
            operations: Vec::new(),
            first_put: None,
        };
        let bucket = &comparison.before.properties;
        if let Some(active) = bucket
            .policy
            .resolver()
            .filter(|_| bucket.is_typed() && comparison.has_new_policy())
        {
            let question = Question::blank(sample.clone(), active.clone());
            let request = EditRequest {
                actor: 1,
                kind: EditKind::Add,
                seed: 1,
            };
            let asked = host.plugins.law_checks().in_turn(move |library| {
                let operations = library.operations(&question).result.unwrap_or_default();
                (
                    operations,
                    library.edit(&question, None, request).result.ok().flatten(),
                )
            });
            let asked = asked
                .await
                .map_err(|error| status::internal(error.to_string()))?;
            (comparison.operations, comparison.first_put) = asked;
        }
        Ok(comparison)
    }

    /// The active version of a type goes on making states until the change, also for keys that do not exist yet.
    pub async fn unreadable_sample(
        &self,
        host: &PluginHost,
        key: Key,
    ) -> Result<Option<ChangeFinding>, Status> {
        let state = if self.operations.is_empty() {
            self.first_put.clone()
        } else {
            let (state, _) = self
                .before
                .apply(&key, Vec::new(), &self.operations)
                .await?;
            state
        };
        let Some((state, resolver)) = state.zip(self.after.properties.policy.resolver()) else {
            return Ok(None);
        };
        let mut object = Object::default();
        object.event(Dot::UNASSIGNED.actor, Version::value(state.clone(), 0));
        let stored = StoredKey {
            key,
            object,
            wall_ms: 0,
        };
        let unparsed = self.after.unparsed(&stored.key, state).await?;
        let why = unparsed.or(self.after.get(&stored).await?.err());
        let (Ok(_), Some(why)) = (self.before.get(&stored).await?, why) else {
            return Ok(None);
        };
        let remedy = if host.plugins.is_script(resolver.digest) {
            "export `upgrade(state)` from it, to convert them"
        } else {
            "add an upcaster to it"
        };
        Ok(Some(FindingKind::Unreadable.finding(format!(
            "this version of the type cannot read the states of the active one, such as one made from its typical operations; {remedy} ({why})"
        ))))
    }

    pub async fn of(
        &self,
        stored: &StoredKey,
        merges: Vec<MergeLogEntry>,
    ) -> Result<TriedKey, Status> {
        let mut outcome = TriedKey::default();
        self.compare_merges(&stored.key, merges, &mut outcome)
            .await?;
        let (old, new) = match (
            self.before.get(stored).await?,
            self.after.get(stored).await?,
        ) {
            (Ok(old), Ok(new)) => (old, new),
            (Ok(_), Err(why)) => {
                outcome.found.push((FindingKind::Unreadable, why));
                return Ok(outcome);
            }
            (Err(_), _) => return Ok(outcome),
        };
        let is_open = old.len() > 1 && !self.after.properties.merges_edits();
        let kind = if is_open {
            FindingKind::Merged
        } else {
            FindingKind::Shown
        };
        outcome
            .found
            .extend(difference(&old, &new).map(|it| (kind, it)));
        if !new.is_empty() {
            self.compare_writes(stored, [&old, &new], &mut outcome)
                .await?;
            self.compare_operations(stored, &mut outcome).await?;
        }
        Ok(outcome)
    }

    /// The log of a document has the versions that a save has joined, which no resolver sees.
    async fn compare_merges(
        &self,
        key: &Key,
        merges: Vec<MergeLogEntry>,
        outcome: &mut TriedKey,
    ) -> Result<(), Status> {
        let [old, new] = [&self.before, &self.after].map(|it| it.properties.policy.resolver());
        let Some((old, new)) = old
            .zip(new)
            .filter(|_| self.has_new_policy() && !self.after.properties.merges_edits())
        else {
            return Ok(());
        };
        let is_own =
            |merge: &MergeLogEntry| merge.merged_by == Some(new.digest) && old.digest != new.digest;
        for merge in
            BTreeMap::from_iter(merges.into_iter().map(|merge| (merge.dot, merge))).into_values()
        {
            outcome.merges += 1;
            if !is_own(&merge) {
                let before = self.before.merge(key, merge.shown()).await?;
                let after = self.after.merge(key, merge.shown()).await?;
                outcome
                    .found
                    .extend(difference(&before, &after).map(|it| (FindingKind::Retained, it)));
            }
        }
        Ok(())
    }

    async fn compare_writes(
        &self,
        stored: &StoredKey,
        [old, new]: [&[Version]; 2],
        outcome: &mut TriedKey,
    ) -> Result<(), Status> {
        // A save checks only the lists that it changes, and a new document has them all checked.
        if self.before.properties.layout() != self.after.properties.layout()
            && let Some(misfit) = self.after.misfit(stored, new).await?
            && self.before.misfit(stored, old).await?.as_ref() != Some(&misfit)
        {
            outcome.found.push((FindingKind::Unwritable, misfit));
            return Ok(());
        }
        let callers = &self.callers;
        for write in [TriedWrite::Again, TriedWrite::AsNew, TriedWrite::Delete] {
            let is_first = write == TriedWrite::Again;
            let (refusal, is_doubtful) =
                match callers.write(&self.after, stored, new, write).await? {
                    CallersVerdict::Refused {
                        refusal,
                        is_doubtful,
                    } => (refusal, is_doubtful),
                    CallersVerdict::Accepted { .. } if self.is_strict => continue,
                    CallersVerdict::Accepted { is_for_anybody } => {
                        if is_first && is_for_anybody {
                            outcome.verdict = WriteVerdict::Accepted;
                        }
                        break;
                    }
                };
            if let CallersVerdict::Refused { .. } =
                callers.write(&self.before, stored, old, write).await?
            {
                // As under a rule that asks for a higher version. A new key may still tell.
                outcome.verdict = WriteVerdict::RefusedAlready;
                if self.is_strict || is_first {
                    continue;
                } else {
                    break;
                }
            }
            outcome.verdict = WriteVerdict::None;
            let TriedRefusal { code, mut message } = refusal;
            if code.is_none() {
                outcome.found.push((FindingKind::Unwritable, message));
            } else if is_doubtful && !self.is_strict {
                outcome.verdict = WriteVerdict::Doubtful(message);
            } else {
                let as_new = callers.write(&self.after, stored, new, TriedWrite::AsNew);
                if is_first && matches!(as_new.await?, CallersVerdict::Accepted { .. }) {
                    message.insert_str(0, "if it is written again unchanged: ");
                }
                outcome.found.push((FindingKind::Refused, message));
            }
            break;
        }
        Ok(())
    }

    async fn compare_operations(
        &self,
        stored: &StoredKey,
        outcome: &mut TriedKey,
    ) -> Result<(), Status> {
        if self.operations.is_empty() {
            return Ok(());
        }
        let states = Vec::from_iter(stored.object.live(stored.wall_ms).cloned());
        let (_, after) = self
            .after
            .apply(&stored.key, states.clone(), &self.operations)
            .await?;
        if after.iter().all(Option::is_none) {
            return Ok(());
        }
        let (_, before) = self
            .before
            .apply(&stored.key, states, &self.operations)
            .await?;
        let mut results = self.operations.iter().zip(before.into_iter().zip(after));
        outcome
            .found
            .extend(results.find_map(|(operation, (before, after))| {
                let why = after.filter(|_| before.is_none())?;
                Some((
                    FindingKind::Unwritable,
                    format!("the operation {}: {why}", json_excerpt(operation)),
                ))
            }));
        Ok(())
    }

    fn has_new_policy(&self) -> bool {
        self.before.properties.policy != self.after.properties.policy
    }
}

//! How a bucket goes from one binding to the next, and back.
//!
//! Dynamo 4.4. Changes a copy of the properties; the caller stores them.
//!
//! Invariant: every binding change records the previous binding under its own epoch.

use super::activation::{Blame, PAUSED, Past};
use super::{Binding, MergeOff, Properties, ValidatorMode};
use crate::bucket::activation::QUARANTINED;
use crate::names::Digest;
use std::collections::BTreeSet;

/// One of a bucket's two bindings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BindingRole {
    /// The policy, with merge on put.
    Resolver,
    Validator,
}

/// Why a rollback failed. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RollbackError {
    #[error("nothing was bound before; there is nothing to go back to")]
    NoPast,
    #[error(
        "this role has the same binding in every remembered epoch; there is nothing to go back to"
    )]
    RoleUnchanged,
    #[error("epoch {wanted} is not remembered; give one of {known}")]
    Unknown { wanted: u64, known: String },
}

impl Properties {
    /// These properties as the successor of `before`; records the previous binding if it changed.
    pub fn after(mut self, before: &Properties) -> Self {
        self.activation = before.activation.clone();
        let same = |a: &Properties, b: &Properties| {
            (&a.policy, a.merge_on_put, &a.validator) == (&b.policy, b.merge_on_put, &b.validator)
        };
        if same(&self, before) {
            return self;
        }
        let activation = &mut self.activation;
        activation.leave(before.as_past());
        activation.is_paused = false;
        let bound = self.policy.resolver();
        // Drop the shadow if it is now the bound resolver, or if no resolver is bound.
        let is_of_use = |tried: &Binding| bound.is_some_and(|bound| bound != tried);
        let shadow = activation.shadow.take();
        activation.shadow = shadow.filter(|shadow| is_of_use(&shadow.binding));
        self
    }

    fn as_past(&self) -> Past {
        Past {
            epoch: self.activation.epoch,
            policy: self.policy.clone(),
            merge_on_put: self.merge_on_put,
            merge_off: self.merge_off,
            validator: self.validator.clone(),
            is_rolled_back: false,
        }
    }

    /// Restores the binding of an earlier epoch under a new epoch; without an epoch, the previous binding.
    pub fn rolled_back(&self, to: Option<u64>) -> Result<Properties, RollbackError> {
        let wanted = match to {
            None => self.activation.past.first().ok_or(RollbackError::NoPast)?,
            Some(epoch) => self.remembered(epoch)?,
        };
        Ok(self.restored(wanted))
    }

    /// Like `rolled_back`, for one role alone; without an epoch, to the last binding that differs from its current one.
    pub fn role_rolled_back(
        &self,
        role: BindingRole,
        to: Option<u64>,
    ) -> Result<Properties, RollbackError> {
        let differs = |past: &&Past| match role {
            BindingRole::Resolver => past.policy != self.policy,
            BindingRole::Validator => past.validator != self.validator,
        };
        let wanted = match to {
            None => self
                .activation
                .past
                .iter()
                .find(differs)
                .ok_or(RollbackError::RoleUnchanged)?,
            Some(epoch) => self.remembered(epoch)?,
        };
        Ok(match role {
            BindingRole::Resolver => self.restored(&Past {
                validator: self.validator.clone(),
                ..wanted.clone()
            }),
            BindingRole::Validator => {
                let mut back = self.restored(&Past {
                    validator: wanted.validator.clone(),
                    ..self.as_past()
                });
                back.activation.is_paused = self.activation.is_paused;
                back
            }
        })
    }

    fn remembered(&self, wanted: u64) -> Result<&Past, RollbackError> {
        let past = &self.activation.past;
        let found = past.iter().find(|past| past.epoch == wanted);
        found.ok_or_else(|| {
            let known: Vec<String> = past.iter().map(|p| p.epoch.to_string()).collect();
            let known = known.join(", ");
            RollbackError::Unknown { wanted, known }
        })
    }

    fn restored(&self, wanted: &Past) -> Properties {
        // The operator's choice makes no epoch if merge on put was off already, so going back does not undo it.
        let stays_off = !wanted.merge_on_put && wanted.policy.resolver().is_some();
        let chosen = self
            .merge_off
            .filter(|cause| stays_off && *cause == MergeOff::Chosen);
        let back = Properties {
            policy: wanted.policy.clone(),
            merge_on_put: wanted.merge_on_put,
            merge_off: chosen.or(wanted.merge_off),
            validator: wanted.validator.clone(),
            // Properties that warn without a validator are invalid.
            validator_mode: match wanted.validator {
                Some(_) => self.validator_mode,
                None => ValidatorMode::Enforce,
            },
            ..self.clone()
        };
        let mut back = back.after(self);
        if back.activation.epoch != self.activation.epoch {
            back.activation.past[0].is_rolled_back = true;
        }
        back
    }

    /// The plugins that `next` binds with the very params that a rollback has left, unless they have been bound again since.
    pub fn left_by_rollback(&self, next: &Properties) -> BTreeSet<Digest> {
        let roles: [fn(&Past) -> Option<&Binding>; 2] = [
            |past| past.policy.resolver(),
            |past| past.validator.as_ref(),
        ];
        let now = self.as_past();
        let next = next.as_past();
        let left = roles.into_iter().filter_map(|role| {
            let wanted = role(&next)?;
            let is_same =
                |bound: &Binding| bound.digest == wanted.digest && bound.params == wanted.params;
            let mut epochs = std::iter::once(&now).chain(&self.activation.past);
            let latest = epochs.find(|past| role(past).is_some_and(is_same))?;
            latest.is_rolled_back.then_some(wanted.digest)
        });
        left.collect()
    }

    /// Selects the merges of resolvers that are no longer bound: since an epoch, by digest, or else of the previous resolver.
    pub fn blame(&self, since: Option<u64>, by: Option<Digest>) -> Blame {
        let mut past: Vec<&Past> = self.activation.past.iter().collect();
        match (since, by) {
            (Some(since), _) => past.retain(|past| past.epoch >= since),
            (None, Some(_)) => {}
            (None, None) => past = self.epochs_of_previous_resolver(),
        }
        let mut blame = Blame::default();
        for past in past.into_iter().filter(|past| past.policy != self.policy) {
            if let Some(binding) = past.policy.resolver()
                && by.is_none_or(|digest| digest == binding.digest)
            {
                blame.digests.insert(binding.digest);
                blame.epochs.insert(past.epoch);
            }
        }
        // The binding is older than the history: select all its merges.
        blame.digests.extend(by);
        blame
    }

    /// A resolver spans several epochs if the validator or a limit changed while it was bound.
    fn epochs_of_previous_resolver(&self) -> Vec<&Past> {
        let past = &self.activation.past;
        let is_current = |past: &Past| past.policy == self.policy;
        // After a rollback that undid something else, the bad resolver may still be bound, and the previous one be the good one.
        if let [undone, restored, ..] = &past[..]
            && is_current(undone)
            && is_current(restored)
            && restored.validator == self.validator
            && restored.merge_on_put == self.merge_on_put
        {
            return Vec::new();
        }
        let earlier = past
            .iter()
            .skip_while(|past| past.policy.merges_like(&self.policy));
        let previous = earlier.clone().next();
        earlier
            .take_while(|past| previous.is_some_and(|it| past.policy.merges_like(&it.policy)))
            .collect()
    }

    /// The epochs in which another policy than the current one merged on put, and which this blame leaves out.
    pub fn unblamed<'a>(&'a self, blame: &'a Blame) -> impl Iterator<Item = &'a Past> {
        self.activation.past.iter().filter(|past| {
            let digest = past.policy.resolver().map(|bound| bound.digest);
            past.merge_on_put
                && !past.policy.merges_like(&self.policy)
                && !blame.covers(digest, Some(past.epoch))
        })
    }

    /// The resolver of an epoch, if it had one and is still in the history.
    pub fn resolver_in(&self, epoch: u64) -> Option<&Binding> {
        if epoch == self.activation.epoch {
            return self.policy.resolver();
        }
        self.activation
            .past
            .iter()
            .find(|past| past.epoch == epoch)?
            .policy
            .resolver()
    }

    /// Why the resolver is not asked, if it is not.
    pub fn paused(&self) -> Option<String> {
        if self.activation.is_quarantined {
            return Some(QUARANTINED.to_owned());
        }
        let is_paused = self.activation.is_paused && self.policy.resolver().is_some();
        is_paused.then(|| PAUSED.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::Policy;
    use crate::bucket::activation::Shadow;
    use crate::codec::{Reader, Writer};
    use crate::limits::versions::BINDINGS_REMEMBERED_MAX;
    use bytes::Bytes;

    fn bound(name: u8) -> Properties {
        Properties {
            policy: Policy::Resolver(Binding::new(Digest([name; 32]))),
            ..Properties::default()
        }
    }

    fn encoded(properties: &Properties) -> Bytes {
        let mut writer = Writer::default();
        properties.encode(&mut writer);
        writer.finish()
    }

    #[test]
    fn a_change_of_what_is_bound_counts_an_epoch_and_any_other_does_not() {
        let first = bound(1).after(&Properties::default());
        assert_eq!(first.activation.epoch, 1);
        let other = Properties { r: 1, ..bound(1) }.after(&first);
        assert_eq!(other.activation, first.activation);
        let second = bound(2).after(&other);
        assert_eq!(second.activation.epoch, 2);
        assert_eq!(second.activation.past[0].policy, other.policy);
    }

    #[test]
    fn a_rollback_binds_what_was_bound_and_can_itself_be_undone() {
        let first = bound(1).after(&Properties::default());
        let second = bound(2).after(&first);
        let back = second.rolled_back(None).expect("there is a past");
        assert_eq!((&back.policy, back.activation.epoch), (&first.policy, 3));
        let again = back.rolled_back(None).expect("there is a past");
        assert_eq!((&again.policy, again.activation.epoch), (&second.policy, 4));
        let far = again.rolled_back(Some(0)).expect("it is remembered");
        assert_eq!(far.policy, Policy::Siblings);
        let unknown = far.rolled_back(Some(77));
        assert!(matches!(
            unknown,
            Err(RollbackError::Unknown { wanted: 77, .. })
        ));
        let nothing = Properties::default().rolled_back(None);
        assert_eq!(nothing, Err(RollbackError::NoPast));
    }

    fn validated(before: &Properties, name: u8) -> Properties {
        Properties {
            validator: Some(Binding::new(Digest([name; 32]))),
            ..before.clone()
        }
        .after(before)
    }

    #[test]
    fn rollback_of_one_role_leaves_the_other_alone() {
        let mut now = validated(&bound(2).after(&bound(1)), 9);
        now.activation.is_paused = true;
        now.validator_mode = ValidatorMode::Warn;
        let back = now.role_rolled_back(BindingRole::Resolver, None).unwrap();
        assert_eq!(back.policy, bound(1).policy);
        assert_eq!(back.validator, now.validator);
        assert_eq!(back.validator_mode, ValidatorMode::Warn);

        let back = now
            .role_rolled_back(BindingRole::Validator, Some(0))
            .unwrap();
        assert_eq!((&back.policy, &back.validator), (&now.policy, &None));
        assert!(back.activation.is_paused);
        assert_eq!(back.validator_mode, ValidatorMode::Enforce);
        assert_eq!(
            validated(&bound(1), 9).role_rolled_back(BindingRole::Resolver, None),
            Err(RollbackError::RoleUnchanged)
        );
    }

    #[test]
    fn binding_counts_as_left_by_a_rollback_until_it_is_bound_again() {
        let bad = validated(&bound(2).after(&bound(1)), 9);
        assert_eq!(bad.left_by_rollback(&bound(1)), [].into());
        let back = bad.role_rolled_back(BindingRole::Resolver, None).unwrap();
        let later = validated(&back, 8);
        assert_eq!(later.left_by_rollback(&bad), [Digest([2; 32])].into());
        let replaced = bound(3).after(&bad.clone().after(&later));
        assert_eq!(replaced.left_by_rollback(&bad), [].into());
    }

    #[test]
    fn blame_looks_past_changes_of_the_validator() {
        let bad = validated(&bound(2).after(&bound(1)), 9);
        let back = bad.role_rolled_back(BindingRole::Resolver, None).unwrap();
        for now in [validated(&back, 8), back] {
            let blame = now.blame(None, None);
            assert_eq!(Vec::from_iter(blame.digests), [Digest([2; 32])]);
            assert_eq!(Vec::from_iter(blame.epochs), [1, 2]);
        }
        let still_bad = bad.rolled_back(None).unwrap();
        assert_eq!(still_bad.blame(None, None), Blame::default());
    }

    #[test]
    fn the_past_is_bounded_and_survives_the_trip_with_pause_shadow_and_retention() {
        let mut properties = bound(0);
        for name in 1..=20 {
            properties = bound(name).after(&properties);
        }
        assert_eq!(properties.activation.past.len(), BINDINGS_REMEMBERED_MAX);
        properties.activation.is_paused = true;
        properties.activation.shadow = Some(Shadow {
            binding: Binding::new(Digest([99; 32])),
            percent: 50,
        });
        properties.retention.merges = 9;
        let mut reader = Reader::new(encoded(&properties));
        assert_eq!(Properties::decode(&mut reader), Ok(properties));
        assert_eq!(reader.finish(), Ok(()));
    }

    #[test]
    fn large_params_cut_the_past_short_but_the_latest_stays() {
        let large = |name: u8| Properties {
            policy: Policy::Resolver(Binding {
                params: vec![name; 60_000].into(),
                ..Binding::new(Digest([name; 32]))
            }),
            ..Properties::default()
        };
        let mut properties = large(0);
        for name in 1..=5 {
            properties = large(name).after(&properties);
        }
        assert_eq!(properties.activation.past.len(), 2);
    }

    #[test]
    fn blame_falls_on_what_was_bound_and_not_on_what_is_bound_again() {
        let first = bound(1).after(&Properties::default());
        let back = bound(2).after(&first).rolled_back(None).expect("a past");
        let blame = back.blame(None, None);
        assert!(blame.covers(Some(Digest([2; 32])), Some(2)));
        assert!(!blame.covers(Some(Digest([1; 32])), Some(1)));
        assert!(!blame.covers(None, Some(2)), "a client wrote it");
        assert_eq!(back.blame(Some(0), None), blame);
        let long_ago = back.blame(None, Some(Digest([7; 32])));
        assert!(long_ago.covers(Some(Digest([7; 32])), Some(55)));
    }
}

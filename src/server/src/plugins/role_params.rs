//! The params of a plugin that is both the resolver and the validator of a bucket.
//!
//! Invariant: a change to the params of one role reaches the other, or the operator is told that it does not.

use super::binding::BindingChecks;
use rejoin_core::bucket::history::BindingRole;
use rejoin_core::bucket::{Policy, Properties};

impl BindingChecks<'_> {
    /// For a request that sets the params of `role` alone. If both roles of a plugin had the same params, they still do
    /// afterwards. Returns a warning if the other role keeps its own.
    pub fn share_params(
        &self,
        role: BindingRole,
        before: &Properties,
        wanted: &mut Properties,
    ) -> Option<String> {
        let (Policy::Resolver(resolver), Some(validator)) =
            (&mut wanted.policy, &mut wanted.validator)
        else {
            return None;
        };
        let (changed, other, other_role) = match role {
            BindingRole::Resolver => (resolver, validator, "validator"),
            BindingRole::Validator => (validator, resolver, "resolver"),
        };
        if changed.params == other.params {
            return None;
        }
        let were_shared = before
            .policy
            .resolver()
            .zip(before.validator.as_ref())
            .is_some_and(|(resolver, validator)| {
                resolver.digest == validator.digest && resolver.params == validator.params
            });
        if were_shared && changed.digest == other.digest {
            other.params = changed.params.clone();
            return None;
        }
        let catalog = self.catalog();
        let name = |digest| catalog.plugin(digest).map(|facts| &facts.name);
        name(other.digest).filter(|plugin| name(changed.digest) == Some(plugin)).map(|plugin| {
            format!("{plugin} is also the {other_role}, where it keeps other params; change those with `rejoin bucket set --{other_role}-params`")
        })
    }
}

//! Has the members test the new plugins of a plan, and compares their results. `plugins::stage` asks them.

use super::{CheckedChange, Planner};
use crate::plugins::stage::{StageError, Staged, judge, stage_everywhere};
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::Binding;
use rejoin_core::names::NodeId;
use std::collections::BTreeSet;
use tonic::Status;

/// Who has to test a plugin.
pub enum MemberTest {
    /// Whoever can. Only different results are an error.
    Reachable,
    /// All members but these, and more than half.
    Without(BTreeSet<NodeId>),
}

impl MemberTest {
    pub fn without(names: &[String]) -> Result<Self, Status> {
        let members: Result<_, _> = names.iter().map(|name| NodeId::new(name)).collect();
        let members = members.map_err(|error| status::invalid(Reason::BadName, error))?;
        Ok(Self::Without(members))
    }
}

impl Planner<'_> {
    /// A new bucket has no data that members could merge differently.
    pub async fn test_members(
        &self,
        plan: &CheckedChange,
        test: &MemberTest,
    ) -> Result<(), Status> {
        for binding in self.tested_bindings(plan) {
            self.test_binding(plan, Some(binding), test).await?;
        }
        Ok(())
    }

    pub(super) fn tested_bindings<'p>(&self, plan: &'p CheckedChange) -> Vec<&'p Binding> {
        let new = self.new_bindings(&plan.after).into_iter().flatten();
        let mut bindings = Vec::from_iter(new.filter(|_| self.before.is_some()));
        bindings.dedup();
        bindings
    }

    /// Without a binding, it only checks that the members could be asked.
    pub async fn test_binding(
        &self,
        plan: &CheckedChange,
        binding: Option<&Binding>,
        test: &MemberTest,
    ) -> Result<Vec<(NodeId, Staged)>, Status> {
        let staged = stage_everywhere(self.host, binding).await;
        // If the binding stays, a member that is down lacks nothing new.
        let stays = self.tested_bindings(plan).is_empty();
        let is_excused = |(_, said): &&(NodeId, Staged)| match test {
            MemberTest::Reachable => true,
            MemberTest::Without(_) => stays && *said == Staged::Down,
        };
        let mut without =
            BTreeSet::from_iter(staged.iter().filter(is_excused).map(|it| it.0.clone()));
        if let MemberTest::Without(named) = test {
            without.extend(named.iter().cloned());
        }
        match judge(&staged, &without) {
            Ok(()) => Ok(staged),
            Err(StageError::Minority { .. }) if matches!(test, MemberTest::Reachable) => Ok(staged),
            Err(error @ StageError::Late(_)) => Err(status::not_now(Reason::Staging, error)),
            Err(error) => Err(status::not_now(Reason::NotStaged, error)),
        }
    }
}

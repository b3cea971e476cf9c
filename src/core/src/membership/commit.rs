//! Commits a membership change: the last checks, and the rows that it writes.
//!
//! Invariant: a change is planned again at the moment of its commit, from all progress that is known here.

use super::context::MembershipContext;
use super::plan::{ChangePlan, Requester, Wish};
use super::progress::Progress;
use super::snapshot::{CommitError, MembershipEffect};
use crate::metadata::row::{Fact, Subject};

pub fn commit(
    cx: &mut MembershipContext,
    progress: &mut Progress,
    wish: &Wish,
    expected: Option<u64>,
    asked: Requester,
    effects: &mut Vec<MembershipEffect>,
) -> Result<ChangePlan, CommitError> {
    progress.tell_progress(cx, effects); // Local transfer progress is part of the placement.
    let plan = check(cx, wish, expected, asked)?;
    let change = Box::new(plan.change.clone());
    let mut rows = vec![(Subject::Change, Fact::Change(change))];
    rows.extend(consequences(cx, wish));
    cx.edit(rows, effects)?;
    let version = plan.change.version;
    effects.push(MembershipEffect::Tell(format!(
        "change {version} of the members: {wish}"
    )));
    effects.extend(
        plan.warnings
            .iter()
            .map(|warning| MembershipEffect::Warn(format!("change {version}: {warning}"))),
    );
    Ok(plan)
}

pub fn requester(cx: &MembershipContext, force: bool, has_majority: bool) -> Requester {
    Requester {
        by: cx.me().clone(),
        at_ms: cx.now().wall_ms,
        force,
        has_majority,
    }
}

pub fn check(
    cx: &MembershipContext,
    wish: &Wish,
    expected: Option<u64>,
    asked: Requester,
) -> Result<ChangePlan, CommitError> {
    let force = asked.force;
    let plan = cx.plan(wish, asked)?;
    cx.check_heard()?;
    if !force && !cx.takes_part() {
        return Err(CommitError::Outsider(cx.me().clone()));
    }
    if let Some(expected) = expected.filter(|expected| *expected != plan.change.version) {
        let found = plan.change.version;
        return Err(CommitError::Overtaken { expected, found });
    }
    Ok(plan)
}

/// Extra edits, so that a node that left does not rejoin automatically and a stopped change does not restart.
fn consequences(cx: &MembershipContext, wish: &Wish) -> Vec<(Subject, Fact)> {
    let catalog = &cx.snapshot().catalog;
    let mut rows = Vec::new();
    let mut overruled = catalog.overruled();
    for node in wish.given_up() {
        overruled.done(node); // What only it holds is given up with it.
    }
    if overruled != catalog.overruled() {
        rows.push((Subject::Overruled, Fact::Overruled(overruled)));
    }
    for node in wish.departing() {
        if let Some(mut facts) = catalog.node(node).cloned() {
            facts.wants_to_join = false;
            rows.push((Subject::Node(node.clone()), Fact::Node(facts)));
        }
    }
    if *wish == Wish::Cancel {
        let mut policy = catalog.policy();
        policy.auto_join = false;
        rows.push((Subject::Policy, Fact::Policy(policy)));
    }
    rows
}

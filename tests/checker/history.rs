//! What the clients of one key asked and were told, and what the test did to the cluster meanwhile.
//!
//! Times are milliseconds on the test's clock.

use super::combination::Combination;
use super::formats::operation;
use super::request::{Fact, Request};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub combination: Combination,
    pub attempts: Vec<Attempt>,
    /// What was stored before one of these periods is on all replicas after it.
    pub settlings: Vec<Range<u64>>,
    /// Periods without a fault, each of which begins with settled replicas.
    pub calms: Vec<Range<u64>>,
    /// Partitions, with the side of each node.
    pub cuts: Vec<(Range<u64>, Vec<bool>)>,
    /// False if a disk was lost or the owners changed, so that even strict quorums may not overlap.
    pub keeps_replicas: bool,
    /// Whether no node takes another for down during a calm. A busy machine cannot promise that.
    pub is_timely: bool,
    /// How far a node's clock may be from the test's.
    pub skew_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub request: Request,
    /// None if the client chose it.
    pub node: Option<usize>,
    /// The index of the attempt whose context it passed.
    pub context: Option<usize>,
    /// After an unknown outcome, until it can no longer be stored.
    pub time: Range<u64>,
    pub outcome: Outcome,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done(Reply),
    Unknown,
    NotStored,
    ConditionFailed,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Reply {
    pub view: Option<View>,
    pub changed: Option<bool>,
    pub is_replayed: bool,
    /// A delete has reported survivors, or a put siblings.
    pub leaves_others: bool,
    /// A primary has answered the read, or coordinated the write. Every scan claims that, as does an unmarked "not found".
    pub is_from_primary: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct View {
    pub is_found: bool,
    pub facts: Vec<Fact>,
    pub expires_at_ms: Option<u64>,
}

impl History {
    pub fn new(combination: Combination, skew_ms: u64) -> Self {
        Self {
            combination,
            attempts: Vec::new(),
            settlings: Vec::new(),
            calms: Vec::new(),
            cuts: Vec::new(),
            keeps_replicas: true,
            is_timely: true,
            skew_ms,
        }
    }
}

impl View {
    /// Of the facts and the expiry of each value that a read returns. A resolver's siblings are sets.
    pub fn of(values: Vec<(Vec<Fact>, Option<u64>)>) -> Self {
        let (facts, times): (Vec<_>, Vec<_>) = values.into_iter().unzip();
        let mut facts = facts.concat();
        if times.len() > 1 {
            facts.sort();
            facts.dedup();
        }
        let latest = times
            .iter()
            .copied()
            .reduce(|one, other| one.and(other).and(one.max(other)));
        Self {
            is_found: latest.is_some(),
            facts,
            expires_at_ms: latest.flatten(),
        }
    }
}

impl Attempt {
    pub fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Outcome::Done(reply) => Some(reply),
            _ => None,
        }
    }

    pub fn view(&self) -> Option<&View> {
        self.reply()?.view.as_ref()
    }

    pub fn shows(&self, fact: Fact) -> bool {
        self.view().is_some_and(|view| view.facts.contains(&fact))
    }

    /// Whether it has succeeded, and is no replay.
    pub fn is_fresh(&self) -> bool {
        self.reply().is_some_and(|reply| !reply.is_replayed)
    }

    pub fn may_have_effect(&self) -> bool {
        self.is_fresh() || self.outcome == Outcome::Unknown
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            combination,
            settlings,
            cuts,
            ..
        } = self;
        writeln!(f, "{combination:?}\nsettled {settlings:?}, cut {cuts:?}")?;
        for (
            index,
            Attempt {
                request,
                node,
                context,
                time,
                outcome,
            },
        ) in self.attempts.iter().enumerate()
        {
            let operation = operation(combination.plugin, request.change);
            let details = [
                request
                    .is_update()
                    .then(|| operation.escape_ascii().to_string().replace("\\\"", "")),
                request.fact().map(|fact| format!("{fact:?}")),
                request.has_id.then(|| request.id()),
                request.ttl_ms.map(|ms| format!("ttl {ms}")),
                request.keeps_expiry.then(|| "keep expiry".to_owned()),
                request
                    .condition
                    .map(|condition| format!("if {condition:?}")),
                context.map(|read| format!("after #{read}")),
                node.map(|node| format!("at n{node}")),
            ];
            let details = Vec::from_iter(details.into_iter().flatten()).join(" ");
            writeln!(
                f,
                "#{index} {time:?} {:?} {details}: {outcome:?}",
                request.action
            )?;
        }
        Ok(())
    }
}

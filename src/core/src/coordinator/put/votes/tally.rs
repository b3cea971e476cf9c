//! Counts the answers of an electorate to one request.
//!
//! Knows nothing of time or the network: its caller says whom it asks, and who is silent.

use super::electorate::Electorate;
use crate::names::NodeId;
use std::sync::Arc;

#[derive(Debug)]
pub struct VoteTally {
    electorate: Arc<Electorate>,
    votes: Vec<Vote>,
    /// The voters that have agreed, the quickest first.
    agreed: Vec<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Vote {
    Unasked,
    /// It is not asked, because it is known to be of no use.
    Skipped,
    Awaited,
    Yes,
    /// It has never agreed, and never will.
    No,
    /// It may have agreed, but will not say so.
    Failed,
}

impl VoteTally {
    pub fn new(electorate: Arc<Electorate>) -> Self {
        Self {
            votes: vec![Vote::Unasked; electorate.voters.len()],
            electorate,
            agreed: Vec::new(),
        }
    }

    pub fn electorate(&self) -> &Arc<Electorate> {
        &self.electorate
    }

    pub fn agreed(&self) -> &[NodeId] {
        &self.agreed
    }

    pub fn vote(&self, voter: usize) -> Vote {
        self.votes[voter]
    }

    pub fn with(&self, vote: Vote) -> impl Iterator<Item = (usize, &NodeId)> {
        let voters = self.electorate.voters.iter().enumerate();
        voters.filter(move |(voter, _)| self.votes[*voter] == vote)
    }

    /// A voter's first answer is final.
    pub fn set(&mut self, voter: usize, vote: Vote) {
        if matches!(self.votes[voter], Vote::Yes | Vote::No) {
            return;
        }
        self.votes[voter] = vote;
        if vote == Vote::Yes {
            self.agreed.push(self.electorate.voters[voter].clone());
        }
    }

    pub fn is_won(&self) -> bool {
        self.electorate.is_quorum(|it| self.votes[it] == Vote::Yes)
    }

    pub fn can_win(&self) -> bool {
        let may_agree = |it| matches!(self.votes[it], Vote::Unasked | Vote::Awaited | Vote::Yes);
        self.electorate.is_quorum(may_agree)
    }

    /// Whether it is certain that no voter has agreed, or will.
    pub fn has_no_trace(&self) -> bool {
        let mut votes = self.votes.iter();
        votes.all(|vote| matches!(vote, Vote::Unasked | Vote::Skipped | Vote::No))
    }
}

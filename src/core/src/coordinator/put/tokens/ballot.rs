//! Tracks the refusals and failures of one offer, for as long as no decider has accepted it.
//!
//! Invariant: an offer is lost only if no decider can ever accept it. A silence or a broken connection proves nothing.

use super::offer::{OfferRefusal, RefusalCause};
use crate::limits::tokens::OFFER_ROUNDS_MAX;
use crate::names::NodeId;

#[derive(Debug)]
pub struct Ballot {
    /// They have the offer of this round, and have not refused it.
    asked: Vec<(NodeId, u8)>,
    /// Those of them that will not answer.
    failed: Vec<NodeId>,
    /// They get the offer only if no other answers: doubted deciders, and those whose refusal may have passed.
    spare: Vec<NodeId>,
    round: u8,
    /// The cause that is most likely to pass.
    cause: Option<RefusalCause>,
    is_spent: bool,
    /// A decider is another process than the token names.
    pub is_token_stale: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BallotState {
    Open,
    /// Its tokens and its dot are free again.
    Lost(RefusalCause),
    /// A decider may have stored it.
    Unknown,
}

impl Ballot {
    pub fn new(deciders: Vec<NodeId>) -> Self {
        Self {
            asked: Vec::new(),
            failed: Vec::new(),
            spare: deciders,
            round: 0,
            cause: None,
            is_spent: false,
            is_token_stale: false,
        }
    }

    /// The deciders that are to get the offer now, and its round. A doubted one is left out if possible: while it has the offer and
    /// says nothing, the token cannot be freed, and all that is left is to ask the other again.
    pub fn take_unasked(&mut self, is_doubted: impl Fn(&NodeId) -> bool) -> (Vec<NodeId>, u8) {
        let is_hopeful = |node: &NodeId| !is_doubted(node) && !self.failed.contains(node);
        if self.asked.iter().any(|(node, _)| is_hopeful(node))
            || matches!(self.state(), BallotState::Lost(_))
            || self.spare.is_empty()
        {
            return (Vec::new(), self.round);
        }
        let has_choice = self.spare.iter().any(is_hopeful);
        let chosen = self
            .spare
            .extract_if(.., |it| !has_choice || !is_doubted(it));
        let chosen = Vec::from_iter(chosen);
        self.round += 1;
        let asked = chosen.iter().map(|node| (node.clone(), self.round));
        self.asked.extend(asked);
        (chosen, self.round)
    }

    pub fn awaits(&self, node: &NodeId) -> bool {
        self.awaited().any(|awaited| awaited == node)
    }

    /// Those that will acknowledge the write by themselves if they accept it.
    pub fn awaited(&self) -> impl Iterator<Item = &NodeId> {
        let asked = self.asked.iter().map(|(node, _)| node);
        asked.filter(|node| !self.failed.contains(node))
    }

    /// Ignores the refusal of an earlier round.
    pub fn on_refusal(&mut self, from: &NodeId, refusal: &OfferRefusal) {
        let is_meant = |(node, round): &mut (NodeId, u8)| node == from && *round == refusal.round;
        let Some((node, _)) = self.asked.extract_if(.., is_meant).next() else {
            return;
        };
        self.failed.retain(|node| node != from);
        if refusal.cause >= RefusalCause::Contended && self.round < OFFER_ROUNDS_MAX {
            self.spare.push(node);
        }
        // The other two deciders back the attempt that has won.
        self.is_spent |= !refusal.spent.is_empty();
        self.is_token_stale |= refusal.cause == RefusalCause::NotNamed;
        self.cause = self.cause.max(Some(refusal.cause));
    }

    pub fn on_failure(&mut self, from: &NodeId) {
        if self.awaits(from) {
            self.failed.push(from.clone());
        }
    }

    pub fn state(&self) -> BallotState {
        match self.cause {
            _ if self.is_spent => BallotState::Lost(RefusalCause::Outdated),
            Some(cause) if self.asked.is_empty() => BallotState::Lost(cause),
            _ if self.asked.len() == self.failed.len() => BallotState::Unknown,
            _ => BallotState::Open,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BallotState::Lost;
    use super::RefusalCause::{Contended, Outdated, Unfit};
    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    fn ballot(doubted: &str) -> (Ballot, Vec<NodeId>) {
        let mut ballot = Ballot::new(vec![node("b"), node("c")]);
        let (asked, _) = ballot.take_unasked(|it| doubted.contains(it.as_str()));
        (ballot, asked)
    }

    fn refuse(ballot: &mut Ballot, from: &str, cause: RefusalCause, round: u8) -> BallotState {
        let refusal = OfferRefusal {
            round,
            ..cause.into()
        };
        ballot.on_refusal(&node(from), &refusal);
        ballot.state()
    }

    #[test]
    fn only_refusals_of_all_that_were_asked_free_the_token() {
        let (mut both, _) = ballot("");
        assert_eq!(refuse(&mut both, "b", Contended, 1), BallotState::Open);
        both.on_failure(&node("c"));
        assert_eq!(both.state(), BallotState::Unknown);
        assert_eq!(refuse(&mut both, "c", Unfit, 1), Lost(Contended));
    }

    #[test]
    fn doubted_decider_is_asked_only_when_the_other_is_silent_too() {
        let (mut refused, asked) = ballot("c");
        assert_eq!(asked, [node("b")]);
        assert_eq!(refuse(&mut refused, "b", Outdated, 1), Lost(Outdated));
        assert_eq!(refused.take_unasked(|_| false).0, []);

        let (mut silent, _) = ballot("c");
        assert_eq!(silent.take_unasked(|it| *it == node("c")).0, []);
        assert_eq!(silent.take_unasked(|_| true).0, [node("c")]);
        assert_eq!(ballot("bc").1.len(), 2);
    }

    #[test]
    fn decider_that_is_asked_again_has_to_refuse_again() {
        let (mut ballot, _) = ballot("");
        refuse(&mut ballot, "b", Outdated, 1);
        let again = ballot.take_unasked(|it| *it == node("c"));
        assert_eq!(again, (vec![node("b")], 2));
        refuse(&mut ballot, "c", Outdated, 1);
        assert_eq!(refuse(&mut ballot, "b", Outdated, 1), BallotState::Open);
        assert_eq!(refuse(&mut ballot, "b", Outdated, 2), Lost(Outdated));
    }
}

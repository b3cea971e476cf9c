//! What a guarded put knows of the vote on its key.

use crate::causality::ordinals::VoteOrder;
use crate::causality::trail::Receipt;
use crate::names::Millis;
use crate::replica::votes::proposal::BallotNumber;

#[derive(Debug, Clone)]
pub struct VoteProgress {
    pub order: VoteOrder,
    pub wait: Option<VoteWait>,
    /// The ballot under which it is being decided.
    pub ballot: Option<BallotNumber>,
    /// The number of the key's latest guarded write in the copy that it has read.
    pub ordinal: u64,
    /// What the voters keep for its request ids.
    pub receipts: Vec<Receipt>,
}

#[derive(Debug, Clone, Copy)]
pub struct VoteWait {
    /// Otherwise it waits for promises, or for another write's outcome, and nothing of it has left this node.
    pub is_proposed: bool,
    /// At this time it lets the key's ordinary writes pass, which need no majority (invariant 2). None once it has.
    pub yields_at: Option<Millis>,
}

impl VoteProgress {
    pub fn new(order: VoteOrder) -> Self {
        Self {
            order,
            wait: None,
            ballot: None,
            ordinal: 0,
            receipts: Vec::new(),
        }
    }
}

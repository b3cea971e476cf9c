//! What the votes of all keys share: the ballots, the open requests, and the reports to the puts.

use super::canvass::Canvass;
use crate::bucket::zones::QuorumScope;
use crate::causality::ordinals::VoteOrder;
use crate::coordinator::put::step::ClientWrite;
use crate::coordinator::put::votes::electorate::Electorate;
use crate::coordinator::request::PutError;
use crate::limits::votes::ROUNDS_PER_MS;
use crate::machine::context::ShardContext;
use crate::names::{Key, RequestId};
use crate::replica::votes::proposal::{BallotNumber, ProposedWrite};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VotedKey {
    pub key: Key,
    pub order: VoteOrder,
}

#[derive(Debug, Default)]
pub struct VoteDesk {
    /// The vote that each open request belongs to.
    pub(super) requests: BTreeMap<RequestId, VotedKey>,
    /// The highest ballot that this shard has drawn, or been outbid by.
    highest: BallotNumber,
    pub(super) reports: VecDeque<VoteReport>,
}

#[derive(Debug)]
pub enum VoteReport {
    /// The put can be decided.
    Ready(RequestId),
    /// Its proposal will never be stored. It is reported as ready later.
    Withdrawn(RequestId),
    /// The local copy has this write, and the other replicas need it.
    Chosen {
        key: Key,
        put: Option<RequestId>,
        proposal: Arc<ProposedWrite>,
    },
    /// This node has no undecided write of the key any more.
    Released(Key),
    Failed(RequestId, PutError),
    /// This node cannot coordinate the put, and another may.
    Unfit(RequestId, String),
    /// A refused write. The error is final if its token has been spent, and none if it has to be decided again.
    Refused(Box<ClientWrite>, Option<PutError>),
}

impl VotedKey {
    /// None if this node is no voter, or the bucket is gone.
    pub(super) fn electorate(&self, cx: &ShardContext) -> Option<Electorate> {
        let bucket = cx.view.properties(&self.key)?;
        let partition = cx.view.partition_of(&self.key);
        let quorum = if self.order == VoteOrder::GLOBAL {
            QuorumScope::Global
        } else {
            QuorumScope::Local
        };
        let scope = cx.view.scope(partition, bucket, quorum);
        let me = cx.view.me();
        let electorate = Electorate::new(cx.view.placement(), partition, bucket, &scope, me);
        electorate.index_of(me).map(|_| electorate)
    }
}

impl VoteDesk {
    pub(super) fn report(&mut self, report: VoteReport) {
        self.reports.push_back(report);
    }

    pub(super) fn outrank(&mut self, rival: BallotNumber) {
        self.highest = self.highest.max(rival);
    }

    pub(super) fn next_ballot(&mut self, cx: &ShardContext, key: &Key) -> BallotNumber {
        self.outrank(cx.store.votes().promises().of(key));
        let by_clock = cx.now.wall_ms.saturating_mul(ROUNDS_PER_MS);
        self.highest = BallotNumber {
            era: self.highest.era.max(cx.view.placement().precedence()),
            round: self.highest.round.saturating_add(1).max(by_clock),
            proposer: cx.store.incarnation().0,
        };
        self.highest
    }

    pub(super) fn open(&mut self, id: RequestId, voted: &VotedKey) {
        self.requests.insert(id, voted.clone());
    }

    pub(super) fn close(&mut self, cx: &mut ShardContext, canvass: &Canvass) {
        self.requests.remove(&canvass.id);
        canvass.close(cx);
    }

    pub(super) fn close_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        self.requests.remove(&id);
        cx.in_flight.close(id);
    }
}

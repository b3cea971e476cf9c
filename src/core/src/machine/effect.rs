//! The effects that a shard asks the shell to perform.

use super::message::Message;
use crate::coordinator::feed::page::FeedPage;
use crate::coordinator::feed::wake::FeedWake;
use crate::coordinator::listing::LiveKeys;
use crate::coordinator::request::{GetError, GetReply, PutError, PutReply};
use crate::coordinator::restore::RestoreError;
use crate::coordinator::scan::ScannedPage;
use crate::coordinator::unmerge::{UnmergeError, Unmerged};
use crate::names::{ClientId, NodeId, QuestionNumber, RequestId};
use crate::reconcile::question::{Question, Sender};
use crate::repair::backfill::Reported;
use crate::repair::schedule::ShardShare;
use crate::repair::transfer::TransferStage;
use crate::replica::change::KeyChange;
use crate::replica::disk::jobs::ReadJob;
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Refilled;

/// One action that the shell performs for a shard, in the order given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send it. If it certainly cannot leave, hand `Message::undelivered` back as an event. The messages of a scan or a feed may be
    /// addressed to this node itself, for its other shards.
    Send { to: NodeId, message: Message },
    /// Send it after everything applied so far is synced. May be addressed to this node itself.
    SendOnceSynced { to: NodeId, message: Message },
    /// Ask a guest, for this long at most; hand the answer back as `Event::Answered`.
    Ask {
        request_id: RequestId,
        number: QuestionNumber,
        question: Question,
        sender: Option<Sender>,
        timeout_ms: u64,
    },
    /// Run it away from the shard, and hand the result back as `Event::Read`.
    Read(ReadJob),
    ReplyGet {
        client: ClientId,
        outcome: Result<Box<GetReply>, GetError>,
    },
    ReplyPut {
        client: ClientId,
        outcome: Result<Box<PutReply>, PutError>,
    },
    ReplyList {
        client: ClientId,
        outcome: Result<Box<LiveKeys>, GetError>,
    },
    ReplyScan {
        client: ClientId,
        outcome: Result<Box<ScannedPage>, GetError>,
    },
    ReplyFeed {
        client: ClientId,
        outcome: Result<Box<FeedPage>, GetError>,
    },
    /// The result of restoring a backup record to its owners.
    ReplyRestore {
        client: ClientId,
        outcome: Result<(), RestoreError>,
    },
    ReplyUnmerge {
        client: ClientId,
        outcome: Result<Unmerged, UnmergeError>,
    },
    /// This shard's progress with a partition whose owners change, to be gossiped to the other nodes.
    Progress {
        change: ChangeId,
        partition: PartitionId,
        stage: TransferStage,
    },
    /// This shard's progress with a bucket whose N, R or W changed, to be gossiped to the other nodes.
    Reported {
        reported: Reported,
        share: ShardShare,
    },
    /// This shard's progress with the refill of its node.
    Refilled(Refilled),
    /// Notify the watchers; nothing waits for it.
    Changed(KeyChange),
    /// Have the watchers resync: more keys were due for a second report than could be remembered.
    Resync,
    /// Have the waiting consumers that it concerns read again.
    WakeFeeds(FeedWake),
}

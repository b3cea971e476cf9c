//! Arguments of `rejoin cluster`.
//!
//! Invariant: a change to the cluster is only planned, unless it is explicitly committed.

use bytes::Bytes;
use clap::{Args, Subcommand};
use rejoin_core::escape::unescape;

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the node's identity, its reachable peers, buckets with fewer owners than replicas, and its counters.
    Status,
    /// Show the members, and how the partitions are shared among them.
    Ring,
    /// Show the preference list of a key: its nodes, in the order in which they are contacted.
    Preference(KeyArgs),
    /// Show the node's local record of a key.
    Record(KeyArgs),
    /// Show how the node's replicas compare with those of other nodes, and the repairs made. Example:
    /// `rejoin cluster repair --now`.
    Repair(Round),
    /// Count and list the keys that a departed node holds and the members lack. To merge them, run
    /// `rejoin backup create` against that node and `rejoin backup restore` against a member.
    Departed {
        /// A member to compare with; without it every record of the departed node is listed.
        #[arg(long, value_name = "URL")]
        member: Option<String>,
        /// Maximum number of keys to list.
        #[arg(long, default_value_t = 100)]
        keys: usize,
    },
    /// Show the hints that the node keeps for nodes that were unreachable.
    Hints,
    /// Show the node's transfers while partitions change owners.
    Transfers,
    /// Show the progress of tombstone removal. A key is removed once every node has confirmed its tombstone twice.
    Reap(Round),
    /// Show the progress of the scrub, which reads all of the node's data. Corrupt records are refilled from other
    /// replicas.
    Scrub(Round),
    /// Show the members, the nodes waiting to join, past changes, and the nodes that a change is waiting for.
    Members {
        /// Wait until the change in progress has finished.
        #[arg(long)]
        wait: bool,
    },
    /// Admit nodes that have presented the join token as members.
    Join {
        #[arg(required = true)]
        nodes: Vec<String>,
        #[command(flatten)]
        commit: Commit,
    },
    /// Make a member hand off its data and leave.
    Leave {
        node: String,
        #[command(flatten)]
        commit: Commit,
    },
    /// Remove a member that will not come back. Its data is copied from the other replicas.
    Remove {
        node: String,
        #[command(flatten)]
        commit: Commit,
    },
    /// Replace a member that will not come back. The new node must have been started with `seeds` and the join token.
    /// It may already be joining.
    Replace {
        gone: String,
        new: String,
        #[command(flatten)]
        commit: Commit,
    },
    /// Change a member's weight or zone. An omitted setting keeps its value.
    Resize {
        node: String,
        #[arg(long, required_unless_present = "zone")]
        weight: Option<u32>,
        /// The new zone; "" for none.
        #[arg(long)]
        zone: Option<String>,
        #[command(flatten)]
        commit: Commit,
    },
    /// Undo the change in progress.
    Cancel {
        #[command(flatten)]
        commit: Commit,
    },
    /// Show or set the policy for automatic membership changes.
    Policy(PolicyArgs),
}

/// Background work that the node does in rounds.
#[derive(Debug, Clone, Copy, Args)]
pub struct Round {
    /// Start a full round now, and wait until it has finished.
    #[arg(long)]
    pub now: bool,
    /// Wait until the work in progress has finished.
    #[arg(long)]
    pub wait: bool,
}

/// A change is only planned and shown, unless it is committed.
#[derive(Debug, Args)]
pub struct Commit {
    /// Commit the plan with this number, if no other change has come first.
    #[arg(long, value_name = "PLAN")]
    pub commit: Option<u64>,
    /// Wait until the change has finished, and show its progress.
    #[arg(long, requires = "commit")]
    pub wait: bool,
    /// Proceed even if fewer members remain than a bucket has replicas, or if no majority of the members responds.
    /// Without a majority, the other members may be alive across a network partition. If they also change the
    /// membership, your change may be undone. If you remove a node that is alive, keys deleted in the meantime may come
    /// back with it. From then on no tombstone is reaped until each removed node has rejoined or is removed a second
    /// time, which declares its disk destroyed. Example: `rejoin cluster remove n4 --force --commit 7`.
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct PolicyArgs {
    /// Whether nodes that present the join token become members automatically.
    #[arg(long, value_name = "BOOL")]
    pub auto_join: Option<bool>,
    /// Replace a member that several others have not reached for this many seconds; 0: never.
    #[arg(long, value_name = "SECONDS")]
    pub replace_after: Option<u64>,
    /// Pause all automatic membership changes and all transfers.
    #[arg(long, value_name = "BOOL")]
    pub paused: Option<bool>,
}

#[derive(Debug, Args)]
pub struct KeyArgs {
    pub bucket: String,
    /// `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
}

//! What `rejoin cluster` takes.
//!
//! Invariant: what changes the cluster is only planned, unless it says that it is committed.

use bytes::Bytes;
use clap::{Args, Subcommand};
use rejoin_core::escape::unescape;

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Who the asked node is, whom it reaches, which buckets have fewer owners than copies, what it has done.
    Status,
    /// Members, and how the partitions are shared among them.
    Ring,
    /// The nodes of a key, in the order in which they are asked.
    Preference {
        bucket: String,
        /// `\xHH` stands for a byte, `\\` for a backslash.
        #[arg(value_parser = unescape)]
        key: Bytes,
    },
    /// The asked node's own record of a key.
    Record {
        bucket: String,
        /// `\xHH` stands for a byte, `\\` for a backslash.
        #[arg(value_parser = unescape)]
        key: Bytes,
    },
    /// How the asked node's copies compare with those of others, and what was repaired. Example: `rejoin cluster repair --now`.
    Repair(Round),
    /// What the asked node holds that it left the cluster with, and the members do not have: count and keys. To merge it,
    /// `rejoin backup create` at that node and `rejoin backup restore` at a member.
    Departed {
        /// A member to compare with; without it every record of the asked node is listed.
        #[arg(long, value_name = "URL")]
        member: Option<String>,
        /// Keys that are named.
        #[arg(long, default_value_t = 100)]
        keys: usize,
    },
    /// What the asked node keeps for nodes that were away.
    Hints,
    /// What the asked node moves while the owners of partitions change.
    Transfers,
    /// How the removal of tombstones fares: a key goes once every node has vouched for it twice.
    Reap(Round),
    /// How the asked node's reading of all that it stores fares: what is corrupt is filled again by the others.
    Scrub(Round),
    /// Who is in the cluster and who wants to be, what was changed, and whom a change waits for.
    Members {
        /// Wait until the change that is under way is over.
        #[arg(long)]
        wait: bool,
    },
    /// Make nodes members that have shown the join token.
    Join {
        #[arg(required = true)]
        nodes: Vec<String>,
        #[command(flatten)]
        commit: Commit,
    },
    /// Let a member give away what it holds, and leave.
    Leave {
        node: String,
        #[command(flatten)]
        commit: Commit,
    },
    /// Give up a member that will not come back; what it held is copied from the others.
    Remove {
        node: String,
        #[command(flatten)]
        commit: Commit,
    },
    /// Give up a member that will not come back, and let another node take its place: one that was started with `seeds` and
    /// the join token. It may be joining already.
    Replace {
        gone: String,
        new: String,
        #[command(flatten)]
        commit: Commit,
    },
    /// Give a member another weight or zone; what is not given stays.
    Resize {
        node: String,
        #[arg(long, required_unless_present = "zone")]
        weight: Option<u32>,
        /// "" for none.
        #[arg(long)]
        zone: Option<String>,
        #[command(flatten)]
        commit: Commit,
    },
    /// Undo the change that is under way.
    Cancel {
        #[command(flatten)]
        commit: Commit,
    },
    /// Show or set how the members change by themselves.
    Policy(PolicyArgs),
}

/// Work that the asked node does in rounds by itself.
#[derive(Debug, Clone, Copy, Args)]
pub struct Round {
    /// Begin now with everything, and wait until that is done.
    #[arg(long)]
    pub now: bool,
    /// Wait until what is under way is done.
    #[arg(long)]
    pub wait: bool,
}

/// A change is only planned and shown, unless it is committed.
#[derive(Debug, Args)]
pub struct Commit {
    /// Commit the plan with this number, if no other change has come first.
    #[arg(long, value_name = "PLAN")]
    pub commit: Option<u64>,
    /// Wait until the change is over, and show how far it is.
    #[arg(long, requires = "commit")]
    pub wait: bool,
    /// Also if fewer members are left than some bucket keeps copies, or if less than a majority of the members answers.
    /// Without a majority the others may be alive on the other side of a cut: if they change the members too, your change
    /// may be undone, and if you give up a node that is alive, what was deleted meanwhile may come back with it. No
    /// deleted key is reaped from then on, until each node that was given up is a member again or is removed once more,
    /// which says that its disk is destroyed. Example: `rejoin cluster remove n4 --force --commit 7`.
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct PolicyArgs {
    /// Whether nodes that show the token become members without a command.
    #[arg(long, value_name = "BOOL")]
    pub auto_join: Option<bool>,
    /// Replace a member that several others have not reached for so many seconds; 0: never.
    #[arg(long, value_name = "SECONDS")]
    pub replace_after: Option<u64>,
    /// The stop button: nothing happens by itself, and nothing is moved.
    #[arg(long, value_name = "BOOL")]
    pub paused: Option<bool>,
}

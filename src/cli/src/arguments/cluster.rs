//! Arguments of `rejoin cluster`.
//!
//! Invariant: a change to the cluster is only planned, unless it is explicitly committed.

use super::help::CommandHelp as _;
use super::init::InitCluster;
use super::quantity::millis;
use bytes::Bytes;
use clap::{Args, Subcommand};
use rejoin_core::escape::unescape;

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Write a folder for each node of a secure cluster, with its configuration, certificates and tokens.
    #[command(offline())]
    #[command(
        example = "rejoin cluster init n1=db1.example.org n2=db2.example.org n3=db3.example.org --out cluster"
    )]
    #[command(example = "rejoin cluster init n4=db4.example.org --out cluster --join")]
    Init(InitCluster),
    /// Show the node, its peers and counters, the size of each bucket, and buckets with fewer owners than replicas.
    #[command(example = "rejoin cluster status")]
    Status,
    /// Show the members, and how the partitions are shared among them.
    #[command(example = "rejoin cluster ring")]
    Ring,
    /// Show the preference list of a key: its nodes, in the order in which they are contacted.
    #[command(example = "rejoin cluster preference carts anna")]
    Preference(KeyArgs),
    /// Show the node's local record of a key.
    #[command(example = "rejoin cluster record carts anna --server http://127.0.0.1:7002")]
    Record(KeyArgs),
    /// Show how the node's replicas compare with those of other nodes, and the repairs made.
    #[command(example = "rejoin cluster repair --now")]
    Repair(Round),
    /// Count and list the keys that a departed node holds and the members lack.
    ///
    /// To merge them, run `rejoin backup create` against that node and `rejoin backup restore` against a member.
    #[command(
        example = "rejoin cluster departed --server http://127.0.0.1:7004 --member http://127.0.0.1:7001"
    )]
    Departed {
        /// A member to compare with; without it every record of the departed node is listed.
        #[arg(long, value_name = "URL")]
        member: Option<String>,
        /// Maximum number of keys to list.
        #[arg(long, default_value_t = 100, value_name = "COUNT")]
        limit: usize,
    },
    /// Show the hints that the node keeps for nodes that were unreachable.
    #[command(example = "rejoin cluster hints")]
    Hints,
    /// Show the node's transfers while partitions change owners.
    #[command(example = "rejoin cluster transfers")]
    Transfers,
    /// Show the progress of tombstone removal.
    ///
    /// A key is removed once every node has confirmed its tombstone twice.
    #[command(example = "rejoin cluster reap --now")]
    Reap(Round),
    /// Show the progress of the scrub, which reads all of the node's data.
    ///
    /// Corrupt records are refilled from other replicas.
    #[command(example = "rejoin cluster scrub --now")]
    Scrub(Round),
    /// Show the members, the nodes waiting to join, and the progress of changes.
    #[command(example = "rejoin cluster members --wait")]
    Members {
        /// Wait until the change in progress and all refills have finished.
        #[arg(long)]
        wait: bool,
    },
    /// Admit nodes that have presented the join token as members.
    #[command(example = "rejoin cluster join n4 n5")]
    #[command(example = "rejoin cluster join n4 n5 --commit 2 --wait")]
    Join {
        /// Names of the nodes, as `rejoin cluster members` shows them.
        #[arg(required_unless_present = "zone")]
        nodes: Vec<String>,
        /// All nodes of this zone that wait to join.
        #[arg(long)]
        zone: Option<String>,
        #[command(flatten)]
        commit: Commit,
    },
    /// Make members hand off their data and leave, in one change.
    #[command(example = "rejoin cluster leave n2")]
    #[command(example = "rejoin cluster leave n2 --commit 3 --wait")]
    #[command(example = "rejoin cluster leave --zone eu-1c")]
    Leave {
        /// Names of the members.
        #[arg(required_unless_present = "zone")]
        nodes: Vec<String>,
        /// All members of this zone.
        #[arg(long)]
        zone: Option<String>,
        #[command(flatten)]
        commit: Commit,
    },
    /// Remove members that will not come back. Their data is copied from the other replicas.
    #[command(example = "rejoin cluster remove n4")]
    #[command(example = "rejoin cluster remove n4 --commit 7 --wait")]
    Remove {
        /// Names of the members.
        #[arg(required_unless_present = "zone")]
        nodes: Vec<String>,
        /// All members of this zone.
        #[arg(long)]
        zone: Option<String>,
        #[command(flatten)]
        commit: Commit,
    },
    /// Replace a member that will not come back.
    ///
    /// The new node must have been started with `seeds` and the join token. It may already be joining.
    #[command(example = "rejoin cluster replace n2 n5")]
    #[command(example = "rejoin cluster replace n2 n5 --commit 4 --wait")]
    Replace {
        /// The member that is replaced.
        gone: String,
        /// The node that takes its place.
        new: String,
        #[command(flatten)]
        commit: Commit,
    },
    /// Change a member's weight or zone. An omitted setting keeps its value.
    #[command(example = "rejoin cluster resize n1 --weight 2 --zone eu-1a")]
    Resize {
        /// The member's name.
        node: String,
        /// Capacity in relation to the other members, 1 to 1000.
        #[arg(long, required_unless_present = "zone")]
        weight: Option<u32>,
        /// The new zone; "" for none.
        #[arg(long)]
        zone: Option<String>,
        #[command(flatten)]
        commit: Commit,
    },
    /// Undo the change in progress.
    #[command(example = "rejoin cluster cancel --commit 5")]
    Cancel {
        #[command(flatten)]
        commit: Commit,
    },
    /// Show the partitions that no member has whole, and accept that their missing keys are gone.
    ///
    /// Until then, scans and backups of them fail, and they do not move to other owners. Restore a backup first, if there is one.
    #[command(example = "rejoin cluster accept-loss")]
    #[command(example = "rejoin cluster accept-loss --force")]
    AcceptLoss {
        /// Accept the loss. Without it, nothing is changed.
        #[arg(long)]
        force: bool,
    },
    /// Show or set the policy for automatic membership changes.
    #[command(example = "rejoin cluster policy --replace-after 30m")]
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
    /// Proceed even if a last copy is given up, fewer members remain than a bucket has replicas, or no majority responds.
    ///
    /// Without a majority, the other members may be alive across a network partition. If they also change the
    /// membership, your change may be undone. If you remove a node that is alive, keys deleted in the meantime may come
    /// back with it. From then on no tombstone is reaped until each removed node has rejoined or is removed a second
    /// time, which declares its disk destroyed.
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct PolicyArgs {
    /// Whether nodes that present the join token become members automatically.
    #[arg(long, value_name = "BOOL")]
    pub auto_join: Option<bool>,
    /// Replace a member that several others have not reached for this long; 0: never.
    #[arg(long = "replace-after", value_name = "DURATION", value_parser = millis)]
    pub replace_after_ms: Option<u64>,
    /// Pause all automatic membership changes and all transfers.
    #[arg(long, value_name = "BOOL")]
    pub paused: Option<bool>,
}

#[derive(Debug, Args)]
pub struct KeyArgs {
    /// The bucket's name.
    pub bucket: String,
    /// The key; `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
}

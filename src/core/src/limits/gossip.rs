//! Bounds of gossip between neighbours (`docs/scale.md`).

/// Up to this many nodes, all are neighbours: a round to all of them stays below 20 messages.
pub const COMPLETE_OVERLAY_NODES_MAX: usize = 16;
/// Hash rings of the overlay. With the ring of its zone a node has 12 neighbours, and reaches 2,000 nodes in about five hops.
pub const OVERLAY_RINGS_MAX: u32 = 5;
/// The shortest pause between two pulls, or two announcements. It grows by a millisecond for each node.
pub const NEWS_PAUSE_MS_MIN: u64 = 20;
/// The longest such pause, doubled while partitions move. Each pull that brings rows costs a sync and a new placement.
pub const NEWS_PAUSE_MS_MAX: u64 = 250;
/// Neighbours that are told at a time which further nodes have the catalog; the set has a bit for each node.
pub const HOLDERS_FANOUT: usize = 3;
/// An unanswered pull is repeated after this long: a round trip between continents, with a dial.
pub const PULL_TIMEOUT_MS: u64 = 750;
/// Pulls from a peer that does not answer; after that the rounds make up for it.
pub const PULL_TRIES_MAX: u8 = 3;
/// Pauses for which an unanswered pull holds up one from another peer. Where pauses are short, duplicate rows are few.
pub const PULL_PAUSES_MAX: u64 = 3;
/// Two members exchange whole catalogs if pulls have changed neither for this long. A slow member has caught up by then.
pub const PULL_STALLED_MS: u64 = 5_000;
/// Earlier hashes of its catalog by which a node recognises peers that are merely behind: some seconds of steady change.
pub const EARLIER_HASHES_MAX: usize = 64;
/// A catalog of up to this many rows is listed in the first pull, which saves a round trip for 512 bytes.
pub const LISTED_ROWS_MAX: usize = 64;
/// A neighbour is reported after four unanswered rounds.
pub const NEIGHBOUR_SILENCE_MS: u64 = 4_000;
/// An unchanged failure report is repeated this often. Each repetition crosses every link of the overlay.
pub const REPORT_INTERVAL_MS: u64 = 30_000;
/// A report outlives one lost repetition.
pub const REPORT_LIFE_MS: u64 = 75_000;
/// Silent leavers that a node watches beside its neighbours, at a message a round each. The rest wait their turn.
pub const LEAVERS_WATCHED_MAX: usize = 4;
/// Nodes in one failure report: all neighbours of a node.
pub const REPORT_SUSPECTS_MAX: usize = 2 * (OVERLAY_RINGS_MAX as usize + 1);
/// How often the acting member asks the nodes on which a decision depends; no longer than a newcomer waits.
pub const POLL_INTERVAL_MS: u64 = super::JOIN_DELAY_MS;
/// Extra time for a majority, for each member that the proposer may have to dial.
pub const MAJORITY_TIMEOUT_MS_PER_MEMBER: u64 = 2;
/// Each further newcomer lengthens the wait for the next by this much: the more have come, the more are likely to follow.
pub const JOIN_QUIET_MS_PER_NODE: u64 = 500;
/// The longest wait for one more newcomer.
pub const JOIN_QUIET_MS_MAX: u64 = 10_000;
/// A steady trickle of newcomers delays the first of them by no more than this.
pub const JOIN_GATHERING_MS_MAX: u64 = 120_000;

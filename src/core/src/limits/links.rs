//! The bounds of the links between the nodes of a large cluster.
//!
//! Invariant: the same as in `limits`.

/// Up to this many nodes stay connected to each other: their keep-alives cost little, and no request waits for a handshake.
pub const FULL_MESH_NODES_MAX: usize = 16;
/// The successors that a node stays connected to, and that remember its writes: one may be down.
pub const SUCCESSORS_WATCHED: usize = 2;
/// How long a link stays open after gossip, repair or a call. A handshake costs about as much as this much of keep-alives.
pub const LINK_LINGER_MS: u64 = 5_000;
/// The same after a client's request, so that even light traffic rarely waits for a handshake.
pub const LINK_LINGER_CLIENTS_MS: u64 = 60_000;
/// Resting links that a node dials in a second to check a suspicion: a lost zone of 300 members takes it ten seconds.
pub const LINK_CHECKS_MAX: usize = 32;
/// With this pause between attempts for each node of the cluster, an unreachable node is dialled a hundred times a second in all.
pub const REDIAL_MS_PER_NODE: u64 = 10;
/// The longest such pause, and so the longest that two nodes stay apart after a partition has healed.
pub const REDIAL_MS_MAX: u64 = 10_000;
/// Resting links that one attempt to fetch a plugin dials; the next attempt draws others.
pub const FETCH_DIALS_MAX: usize = 4;
/// Unanswered requests of one shard's tombstone proofs at which its scan pauses, so that a round in a large cluster ends within its timeout.
pub const PROOF_REQUESTS_MAX: usize = 1_024;
/// Nodes that are sent a mark of proofs in one second. All nodes attest together, and would otherwise all dial each other at once.
pub const MARKS_PER_TICK: usize = 4;
/// More are sent where a mark would take more seconds than this to reach all: a tenth of the default horizon.
pub const MARK_TICKS_MAX: usize = 60;

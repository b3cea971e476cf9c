//! The bounds of the links between nodes: in a large cluster, and with little bandwidth.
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

/// The first window of a stream for large messages: a quarter of a second at 1 Mbit/s.
pub const LANE_WINDOW_BYTES_FIRST: usize = 32 * 1024;
/// How long large messages may hold up small ones, beyond half a round trip: well below the wait for a fallback.
pub const LANE_QUEUE_MS: u64 = 75;
/// From this window on, which is some 100 Mbit/s, sending bytes again costs less than hashing them.
pub const LANE_WIDE_BYTES: usize = 1024 * 1024;
/// Unless the message fills more windows than this, and so might be too old when it arrives.
pub const LANE_WIDE_WINDOWS: usize = 16;
/// A large message that has waited for so long is late: shorter ones may pass it, and its shard is told at this interval that
/// it is still on its way.
pub const LANE_LATE_MS: u64 = 200;
/// Large messages that wait for one stream: as many as fit in the bytes of its queue.
pub const LANE_PARCELS_MAX: usize = super::PEER_QUEUE_BYTES_MAX / super::PEER_MESSAGE_SMALL_BYTES;
/// The shortest piece of a message but its last. Pieces average twice this, and naming one takes a few bytes.
pub const PIECE_BYTES_MIN: usize = 4 * 1024;
/// The longest piece. At 100 kbit/s it still arrives before a keep-alive times out.
pub const PIECE_BYTES_MAX: usize = 16 * 1024;
/// How long pieces are kept after a slow stream's last: longer than the pause before a hint is offered again.
pub const PIECES_KEPT_MS: u64 = 30_000;
/// Bytes of pieces kept for a stream, beyond twice its largest message: what 10 Mbit/s carries in the life of a message.
pub const PIECES_KEPT_BYTES: usize = 16 * 1024 * 1024;
/// The messages whose pieces are kept: enough for those bytes at 64 KiB each.
pub const PARCELS_KEPT_MAX: usize = 256;
/// Bytes of pieces at which a receiver ends the stream. A sender needs a full queue and as much again at most.
pub const PIECES_HELD_BYTES_MAX: usize = 3 * super::PEER_QUEUE_BYTES_MAX;

//! The bounds of ordered writes: operations, conditional writes, and writes with a request id.
//!
//! Part of `limits`; changes nothing by itself.

/// Room for a UUID in any notation, or for an `Idempotency-Key`.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// Receipts in one stored version. Each takes about 28 bytes in every later write of its key.
pub const RECEIPTS_MAX: usize = 32;
/// A write drops the receipts that are older than this, so that a quiet key does not carry them for ever.
pub const RECEIPT_AGE_MS_MAX: u64 = 24 * 60 * 60 * 1_000;
/// How far the clock of a client that makes up a request id is assumed to be ahead of the nodes' clocks, at most.
pub const ID_CLOCK_AHEAD_MS_MAX: u64 = 2_000;
/// Receipts that a shard also keeps in memory, because a hot key uses up its stored ones at once. With their answers, up to 7 MiB.
pub const RECENT_RECEIPTS_MAX: usize = 16 * 1024;
/// For how long a bucket keeps the request ids that applications choose, unless it says otherwise.
pub const REQUEST_IDS_KEPT_MS: u64 = 24 * 60 * 60 * 1_000;
/// The same if it merges edits: a device may send a save again after weeks offline.
pub const SAVE_IDS_KEPT_MS: u64 = 30 * REQUEST_IDS_KEPT_MS;
pub const REQUEST_IDS_KEPT_MS_MAX: u64 = 3_650 * REQUEST_IDS_KEPT_MS;
/// The largest view that such a receipt keeps for a replay: any counter, and small sets and maps.
pub const REMEMBERED_VIEW_BYTES_MAX: usize = 128;
/// Marks in one stored version. A writer whose mark is dropped is replaced by a new one, which is always safe.
pub const MARKS_MAX: usize = 8;
/// Those of them that tell the lives of a typed key apart: its name, and the first writes of up to four concurrent creations.
pub const LIFE_MARKS_MAX: usize = 5;
/// The writers that these leave room for: one for each of a key's usual coordinators.
pub const WRITER_MARKS_MIN: usize = 3;
/// Writes, or batches of operations, that wait for their turn at one key.
pub const KEY_QUEUE_MAX: usize = 1024;
/// How long a write waits for the states of replicas whose acknowledgements it does not need. Its key's queue waits too.
pub const LATEST_READ_MS: u64 = 500;
/// For how long after a start or a lost connection a node with local quorums asks the other zones about the keys that it has not
/// seen written since. It is meant to outlast the delivery of hints.
pub const CATCH_UP_MS: u64 = 10 * 60 * 1_000;
/// The same for keys of which it has no copy. It is shorter, because every new key pays for it.
pub const CATCH_UP_NEW_KEYS_MS: u64 = 2 * 60 * 1_000;
/// What a state of the largest size leaves free, because a removal records its writer.
pub const REMOVAL_RESERVE_BYTES: usize = 1024;
/// How far puts may fill a typed key whose siblings no longer merge into one value. The shipped types can show and shrink half as much
/// again, which leaves room for a partition.
pub const PUT_STATE_BYTES_MAX: usize = 2 * super::VALUE_BYTES_MAX;
/// A larger put to a typed key is never stored out of turn, because a few of them at once could overfill it.
pub const UNORDERED_STATE_BYTES_MAX: usize = 16 * 1024;
/// The shortest time between two checkpoints of a key, however short its bucket's retention is.
pub const CHECKPOINT_SPACING_MS_MIN: u64 = 1_000;
/// The share of a bucket's value limit that an exact key may fill. The rest is for the other side of a partition.
pub const EXACT_VALUE_PARTS: usize = 2;
/// Dots that a failed condition names; a key can have many more siblings.
pub const CONDITION_DOTS_MAX: usize = 8;
/// Under a validator of the level `stored`, how much longer JSON may be than a pretty-printer would make it.
pub const PADDING_SLACK_BYTES: usize = 4 * 1024;
/// There, one part in so many of the room that a typed key's view leaves is kept for callers who may delete the key.
pub const GUARDED_ROOM_PARTS: usize = 4;
/// What a write keeps of its time while it waits for a plugin to be loaded: enough to be judged and stored, or to report its failure.
pub const AFTER_PLUGIN_WAIT_MS: u64 = 500;

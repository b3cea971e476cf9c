//! The bounds of buckets that merge edits.
//!
//! Part of `limits`; changes nothing by itself.

use super::VALUE_BYTES_MAX;

/// A resolver's layout is part of its bucket's row. This is room for several hundred declared fields.
pub const LAYOUT_BYTES_MAX: usize = 16 * 1024;
/// The `from` of a save: a document that a partition has overfilled, or a few siblings. Also a `to` that shortens such a document.
pub const SAVE_BASE_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX;
/// The `defaults` of a save.
pub const SAVE_DEFAULTS_BYTES_MAX: usize = VALUE_BYTES_MAX / 4;
/// A whole save: `from`, `to` and the JSON around them.
pub const SAVE_BYTES_MAX: usize = 2 * SAVE_BASE_BYTES_MAX;
/// How far a save that writes values may grow the stamps of a document, with their concurrent values.
pub const STAMPS_BYTES_FULL: usize = 2 * VALUE_BYTES_MAX;
/// What can be stored and read. The rest is for removals from what several sides of a partition have filled.
pub const STAMPS_BYTES_MAX: usize = 16 * VALUE_BYTES_MAX;
/// Concurrent additions or values of one field. One edit by a writer who is up to date replaces all the values.
pub const FIELD_RIVALS_MAX: usize = 256;
/// A save or a join costs the bytes of the stamps, times the rivals of a field or the deferred saves.
pub const STAMPS_WORK_MAX: usize = 8 * VALUE_BYTES_MAX;
/// The variants of a document that a save may leave undecided.
pub const VARIANTS_BYTES_MAX: usize = 8 * VALUE_BYTES_MAX;
/// The same with the values that have lost, because a new rule is asked about them all.
pub const UNCHOSEN_VARIANTS_BYTES_MAX: usize = 3 * VARIANTS_BYTES_MAX;
/// The variants from whose answer a save takes the resolver's choices. Beyond this, a reader may have left the oldest values out.
pub const CHOSEN_VARIANTS_BYTES_MAX: usize = UNCHOSEN_VARIANTS_BYTES_MAX + 2 * STAMPS_BYTES_FULL;
/// Each value of a conflicting field earns a script's rules the fuel of so many bytes of input, however short it is.
pub const CONFLICTING_VALUE_BYTES: usize = 64;
/// A context has to name all of a document's actors, and has room for some more than these.
pub const DOCUMENT_ACTORS_MAX: usize = 480;
/// Deferred saves of one document. Only a writer who has changed sides in a partition adds any, until it reads again.
pub const DEFERRALS_MAX: usize = 256;
/// How many of them stay, and for how long, when all primaries lack what they wait for. A fallback may still have it.
pub const HOPELESS_DEFERRALS_MAX: usize = 32;
pub const HOPELESS_DEFERRAL_MS: u64 = 24 * 60 * 60 * 1_000;
/// The documents of the writers whose saves have found none. They are shown if a three-way save makes a join impossible.
pub const WAITING_DOCUMENTS_BYTES_MAX: usize = VALUE_BYTES_MAX;
/// Receipts in a document's version. More would outweigh a small document.
pub const DOCUMENT_RECEIPTS_MAX: usize = 8;
/// The voided changes that a warning names.
pub const VOIDED_PATHS_MAX: usize = 4;
/// The siblings whose hashes a context carries. With more, a save's `from` is not checked.
pub const CHECKED_SIBLINGS_MAX: usize = 16;
/// From this size on, a write to a bucket that merges edits waits for room among the node's other such writes.
pub const LARGE_SAVE_BYTES: usize = 32 * 1024;
/// That room, for each shard.
pub const LARGE_SAVES_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX;
/// A save that takes longer is waiting for other nodes, and leaves its room to the next.
pub const LARGE_SAVE_MS_MAX: u64 = 2_000;

//! How one replica serves requests and uses its storage (Dynamo 4.5, 4.9).
//!
//! The local copy and a remote one receive the same requests. Knows nothing of quorums.
//!
//! Invariant: every change of a stored object is `local := sync(local, incoming)` (law 5).

pub mod attestations;
pub mod backup_record;
pub mod bucket_gc;
mod candidate_index;
pub mod candidates;
pub mod change;
pub mod change_journal;
pub mod checkpoint;
pub mod conflicts;
pub mod counters;
mod damage;
pub mod damaged_records;
pub mod disk;
pub mod disk_space;
mod dots;
pub mod fingerprint;
pub mod hint_index;
pub mod hints;
pub mod key_range;
pub mod key_span;
pub mod key_table;
pub mod layout;
pub mod listing;
pub mod merge_ages;
pub mod merge_expiry;
pub mod merge_log;
mod offered;
pub mod only_copies;
mod pending_write;
mod probes;
pub mod record;
mod recount;
mod refusal;
mod retirements;
pub mod span_read;
pub mod steady_clock;
pub mod storage;
pub mod store;
pub mod stored_ledger;
pub mod tombstone_gc;
pub mod usage;
pub mod votes;
mod walk;
mod write_guard;

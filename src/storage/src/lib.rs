//! Where a node keeps its bytes: the `Storage` trait on sled, redb and RocksDB, and in memory.
//!
//! The one room that knows the format on disk: the envelope around every item, the data folder with
//! its lock and marker, and what it takes for `durable` to mean what it says (law 8). Dynamo 4.9 calls
//! it the local persistence engine. Knows nothing of objects, buckets or the network.
//!
//! Invariant: what comes back from a disk is believed only after its checksum.

pub mod accept;
pub mod any_engine;
mod buffer;
pub mod buffered;
mod callback;
pub mod changes;
pub mod compact;
pub mod compression;
pub mod convert;
mod discarded;
pub mod durability;
pub mod engine_guard;
pub mod envelope;
mod fault;
pub mod folder;
pub mod health;
mod lanes;
pub mod marker;
pub mod memory;
pub mod open;
pub mod open_files;
pub mod redb_engine;
mod reusable;
#[cfg(feature = "rocksdb")]
pub mod rocksdb_engine;
pub mod scrub;
pub mod sled_engine;
pub mod space;
mod summary;
pub mod witness;

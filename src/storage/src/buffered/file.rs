//! What [`BufferedStorage`](super::BufferedStorage) asks of the library that keeps the files.
//!
//! Invariant: a read that cannot tell whether a key exists fails.

use crate::fault::Fault;
use crate::open::Database;
use crate::reusable::ReusableSpace;
use bytes::Bytes;
use rejoin_core::replica::storage::{Item, KeyOrder};
use std::ops::Range;

/// A key and its new value in its envelope; `None` deletes.
pub type SealedWrite<'a> = (&'a Bytes, Option<Vec<u8>>);

/// An open database. All values are in their envelopes.
pub trait EngineFile: Database + 'static {
    /// Whether a write can wait for minutes on a healthy disk. Then no shard waits for one to end.
    const MAY_STALL: bool = false;

    /// Whether deletes return space to the file system. Then they do not wait in the buffer for a later write.
    const RETURNS_SPACE: bool = false;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault>;

    /// The items of one moment. Nothing may be taken after an error.
    fn range(
        &self,
        range: Range<Bytes>,
        order: KeyOrder,
    ) -> Result<impl Iterator<Item = Result<Item, Fault>>, Fault>;

    /// Ascending, with any checks that are too costly for every scan.
    fn checked_range(
        &self,
        range: Range<Bytes>,
    ) -> Result<impl Iterator<Item = Result<Item, Fault>>, Fault> {
        self.range(range, KeyOrder::Ascending)
    }

    /// Makes the changes, all or none, and syncs. `number` counts the syncs, for the witness.
    fn write<'a>(
        &self,
        changes: impl Iterator<Item = SealedWrite<'a>>,
        number: u64,
        space: &ReusableSpace,
    ) -> Result<(), Fault>;

    /// Returns free space to the file system, in place.
    fn compact(&mut self) -> Result<(), Fault>;

    /// The database was accepted, so it may start rewriting its files.
    fn on_settled(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Upkeep, about once a second.
    fn tend(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Whether it needs what is free on the disk for rewriting its files, as of the last upkeep.
    fn needs_free_space(&self) -> bool {
        false
    }

    /// Grows while the work that a stalled write waits for gets on.
    fn progress(&self) -> u64 {
        0
    }

    /// Whether a damaged block was ever met, also before a restart.
    fn has_unreadable_block(&self) -> bool {
        false
    }
}

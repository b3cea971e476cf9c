//! What RocksDB does not do by itself: flush deletes when nothing follows them, and show that a stall is no hang.

use crate::space::allocated_bytes;
use rocksdb::properties::{self, PropName};
use rocksdb::{DB, Error, FlushOptions};
use std::time::{Duration, Instant};

/// Deletes free nothing while they are in the memtable. They wait there this long if they concern a hundredth of the keys.
const MANY_DELETES_WAIT: Duration = Duration::from_secs(5);
/// Fewer wait longer, because every fourth flush causes a compaction.
const FEW_DELETES_WAIT: Duration = Duration::from_secs(3_600);

#[derive(Debug, Default)]
pub struct Upkeep {
    deletes_since: Option<Instant>,
    folder_bytes: Option<u64>,
}

impl Upkeep {
    pub fn flush_deletes(&mut self, database: &DB) -> Result<(), Error> {
        let deletes = number(database, properties::NUM_DELETES_ACTIVE_MEM_TABLE)?;
        if deletes == 0 {
            self.deletes_since = None;
            return Ok(());
        }
        let are_many = deletes >= number(database, properties::ESTIMATE_NUM_KEYS)? / 100;
        let wait = if are_many {
            MANY_DELETES_WAIT
        } else {
            FEW_DELETES_WAIT
        };
        // Beside other background work, the request for a flush can block.
        if self
            .deletes_since
            .get_or_insert_with(Instant::now)
            .elapsed()
            < wait
            || is_busy(database)?
        {
            return Ok(());
        }
        self.deletes_since = None;
        let mut options = FlushOptions::default();
        options.set_wait(false);
        database.flush_opt(&options)
    }

    /// Whether writes wait for flushes or compactions, and those have written something since the last call.
    pub fn is_catching_up(&mut self, database: &DB) -> Result<bool, Error> {
        if number(database, properties::IS_WRITE_STOPPED)? == 0
            && number(database, properties::ACTUAL_DELAYED_WRITE_RATE)? == 0
        {
            return Ok(false);
        }
        let bytes = allocated_bytes(database.path());
        Ok(std::mem::replace(&mut self.folder_bytes, bytes) != bytes)
    }
}

fn is_busy(database: &DB) -> Result<bool, Error> {
    Ok(number(database, properties::NUM_IMMUTABLE_MEM_TABLE)?
        + number(database, properties::NUM_RUNNING_COMPACTIONS)?
        > 0)
}

pub fn number(database: &DB, property: &PropName) -> Result<u64, Error> {
    Ok(database.property_int_value(property)?.unwrap_or_default())
}

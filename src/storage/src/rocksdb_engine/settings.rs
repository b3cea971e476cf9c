//! RocksDB's options, derived from the node's cache, its disk and its limit on open files.
//!
//! Invariant: memtables, indexes and filters count towards the cache, and a compaction that can be divided fits into the disk's reserve.

use crate::open::EngineOptions;
use crate::open_files::engine_descriptors;
use crate::space::Space;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, LogLevel,
    Options,
};
use std::path::Path;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const MEMTABLE_BYTES_MIN: u64 = 64 * KIB;
/// A start replays at most two of them.
const MEMTABLE_BYTES_MAX: u64 = 64 * MIB;
const TABLE_BYTES_MAX: u64 = 64 * MIB;
/// The size of one compaction, in table files.
pub const COMPACTION_TABLES: u64 = 16;
const BLOCK_BYTES: usize = 8 * 1024;
/// These come out of `DESCRIPTORS_RESERVED`.
const OPEN_FILES_MIN: usize = 64;
/// A file with this share of deletes is compacted at once.
const DELETES_RATIO: f64 = 0.3;

/// The most that one compaction writes on this disk, unless it cannot be divided.
pub fn compaction_bytes(space: Option<Space>) -> u64 {
    let reserve = space.map_or(u64::MAX, Space::reserve);
    reserve.min(COMPACTION_TABLES * TABLE_BYTES_MAX)
}

pub fn options(folder: &Path, engine: &EngineOptions) -> Result<Options, rocksdb::Error> {
    let table_bytes = compaction_bytes(Space::of(folder).ok()) / COMPACTION_TABLES;
    let memtable_bytes = (engine.cache_bytes / 4)
        .min(table_bytes)
        .clamp(MEMTABLE_BYTES_MIN, MEMTABLE_BYTES_MAX);
    // The crate has no setters for these. Preallocation would take a memtable's size from a nearly full disk for each log.
    let mut options = Options::default()
        .get_options_from_string("allow_fallocate=false;merge_operator=uint64add")?;
    options.set_block_based_table_factory(&tables(
        engine.cache_bytes.saturating_sub(2 * memtable_bytes),
    ));
    options.set_write_buffer_size(memtable_bytes as usize);
    options.set_max_write_buffer_number(2);
    options.set_memtable_prefix_bloom_ratio(0.02);
    options.set_memtable_whole_key_filtering(true);
    options.set_allow_concurrent_memtable_write(false);
    // Values are compressed already.
    options.set_compression_type(DBCompressionType::None);
    // A torn log yields a prefix, and the witness tells whether anything acknowledged is missing.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_skip_stats_update_on_db_open(true);

    options.set_disable_auto_compactions(true);
    options.set_target_file_size_base(table_bytes);
    options.set_max_bytes_for_level_base(4 * table_bytes);
    options.set_max_compaction_bytes(COMPACTION_TABLES * table_bytes);
    options.add_compact_on_deletion_collector_factory(0, 0, DELETES_RATIO);
    options.set_max_background_jobs((engine.shards / 2).clamp(2, 8) as i32);
    options.set_max_manifest_file_size(4 * MIB as usize);

    let extra = engine_descriptors(engine.client_connections);
    options.set_max_open_files((OPEN_FILES_MIN + extra) as i32);
    options.set_table_cache_num_shard_bits(2);
    options.set_log_level(LogLevel::Warn);
    options.set_max_log_file_size(MIB as usize);
    options.set_keep_log_file_num(2);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    Ok(options)
}

fn tables(cache_bytes: u64) -> BlockBasedOptions {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(&Cache::new_lru_cache(
        usize::try_from(cache_bytes).unwrap_or(usize::MAX),
    ));
    // Pinned, so that a newer library changes no stored format by itself.
    tables.set_format_version(6);
    tables.set_block_size(BLOCK_BYTES);
    tables.set_bloom_filter(10.0, false);
    tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    tables.set_partition_filters(true);
    tables.set_cache_index_and_filter_blocks(true);
    tables
}

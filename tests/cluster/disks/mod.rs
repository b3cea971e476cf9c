//! Storage engines, and disks that are full, slow, damaged or rolled back.

#[cfg(feature = "rocksdb")]
pub mod checkpoints;
pub mod compression;
pub mod converting;
pub mod damage;
pub mod disk_full;
pub mod kill_loop;
pub mod private_files;
pub mod refused_starts;
#[cfg(feature = "rocksdb")]
pub mod rocksdb;
pub mod rollback;
pub mod scrubbing;
pub mod slow_disk;
pub mod slow_starts;
pub mod wrong_folders;

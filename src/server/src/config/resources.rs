//! The defaults that follow the cores, the memory and the disk that a node is given.
//!
//! Invariant: a number that the operator has chosen is not lowered here, except to `THREADS_MAX`.

use super::quantities::CacheSize;
use rejoin_system::platform;
use std::sync::OnceLock;

/// The most shards, and the most guest threads.
pub const THREADS_MAX: usize = 64;
/// Of a memory limit, each thread of a pool is given this much: twice what a guest's memory grows to by default.
const MEMORY_PER_THREAD: u64 = 512 * 1024 * 1024;
/// A small limit still allows two threads, so that one long call does not hold up all others.
const THREADS_MIN: u64 = 2;
/// An automatic cache takes this fraction of the memory. Requests, plugins and the system's own cache of files need the rest.
const AUTO_CACHE_DIVISOR: u64 = 4;
/// An automatic cache where the size of the memory is unknown.
const AUTO_CACHE_FALLBACK_BYTES: u64 = 32 * 1024 * 1024;
/// Anything smaller was probably meant to have a unit.
const USEFUL_CACHE_BYTES_MIN: u64 = 16 * 1024;

/// What a container or a service manager leaves to this process.
#[derive(Debug, Clone, Copy)]
pub struct ProcessLimits {
    cores: usize,
    memory_bytes: Option<u64>,
    machine_bytes: Option<u64>,
}

impl ProcessLimits {
    /// Read once: a limit can change while a node runs, and all its parts must count the same shards.
    pub fn get() -> Self {
        static LIMITS: OnceLock<ProcessLimits> = OnceLock::new();
        *LIMITS.get_or_init(|| Self {
            // This heeds the CPU quota of the control group.
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: platform::memory_limit(),
            machine_bytes: platform::physical_memory(),
        })
    }

    /// The number of shards for this setting. By default one core is left to syncs, plugins and the kernel.
    pub fn shards(self, setting: u16) -> usize {
        self.threads(setting, self.cores.saturating_sub(1).max(1))
    }

    /// The number of guest threads for this setting.
    pub fn guest_threads(self, setting: u16) -> usize {
        self.threads(setting, self.cores)
    }

    /// The size of the cache for this setting.
    pub fn cache_bytes(self, setting: CacheSize) -> usize {
        let bytes = match setting {
            CacheSize::Bytes(bytes) => bytes,
            CacheSize::Auto => self
                .usable_bytes()
                .map_or(AUTO_CACHE_FALLBACK_BYTES, |bytes| {
                    bytes / AUTO_CACHE_DIVISOR
                }),
        };
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// A warning about a size of the cache that is probably a slip.
    pub fn cache_warning(self, setting: CacheSize) -> Option<String> {
        let CacheSize::Bytes(bytes) = setting else {
            return None;
        };
        if (1..USEFUL_CACHE_BYTES_MIN).contains(&bytes) {
            return Some(format!(
                "`cache_bytes` is only {bytes} bytes; add a unit, as in \"256MiB\""
            ));
        }
        let usable = self.usable_bytes().filter(|usable| bytes >= *usable)?;
        Some(format!(
            "`cache_bytes` is {} MiB, but this process has only {} MiB of memory; lower it, or use \"auto\"",
            bytes >> 20,
            usable >> 20
        ))
    }

    fn usable_bytes(self) -> Option<u64> {
        // Version 1 of control groups gives "no limit" as a huge number.
        self.memory_bytes
            .into_iter()
            .chain(self.machine_bytes)
            .min()
    }

    fn threads(self, setting: u16, by_cores: usize) -> usize {
        let threads = match (setting, self.memory_bytes) {
            (0, None) => by_cores,
            (0, Some(bytes)) => by_cores.min((bytes / MEMORY_PER_THREAD).max(THREADS_MIN) as usize),
            (setting, _) => setting.into(),
        };
        threads.min(THREADS_MAX)
    }
}

/// The bytes of hints that each shard may keep, so that all hints leave half of the disk to the node's own replicas.
pub fn hint_bytes_per_shard(disk_bytes: u64, shards: u16) -> usize {
    usize::try_from(disk_bytes / 2 / u64::from(shards.max(1))).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_pools_fit_the_memory_limit_of_a_large_host() {
        let pools = |cores, mib: Option<u64>, setting| {
            let limits = ProcessLimits {
                cores,
                memory_bytes: mib.map(|mib| mib << 20),
                machine_bytes: None,
            };
            (limits.shards(setting), limits.guest_threads(setting))
        };
        assert_eq!(pools(64, None, 0), (63, 64));
        assert_eq!(pools(64, Some(4096), 0), (8, 8));
        assert_eq!(pools(64, Some(100), 0), (2, 2));
        assert_eq!(pools(1, Some(4096), 0), (1, 1));
        assert_eq!(pools(64, Some(100), 20), (20, 20));
    }

    #[test]
    fn automatic_cache_follows_the_smaller_of_the_limit_and_the_machine() {
        let mib = |limit: Option<u64>, machine: Option<u64>, setting| {
            let limits = ProcessLimits {
                cores: 1,
                memory_bytes: limit.map(|mib| mib << 20),
                machine_bytes: machine.map(|mib| mib << 20),
            };
            limits.cache_bytes(setting) >> 20
        };
        assert_eq!(mib(None, Some(16_384), CacheSize::Auto), 4_096);
        assert_eq!(mib(Some(512), Some(16_384), CacheSize::Auto), 128);
        assert_eq!(mib(Some(1 << 43), Some(16_384), CacheSize::Auto), 4_096);
        assert_eq!(mib(None, None, CacheSize::Auto), 32);
        assert_eq!(mib(Some(512), None, CacheSize::Bytes(1 << 30)), 1_024);
    }

    #[test]
    fn cache_beyond_the_memory_or_without_a_unit_gets_a_warning() {
        let limits = ProcessLimits {
            cores: 1,
            memory_bytes: Some(512 << 20),
            machine_bytes: Some(16 << 30),
        };
        let warning = |bytes| limits.cache_warning(CacheSize::Bytes(bytes));
        assert!(warning(1 << 30).unwrap().contains("only 512 MiB"));
        assert!(warning(64).unwrap().contains("add a unit"));
        assert_eq!(warning(256 << 20), None);
        assert_eq!(limits.cache_warning(CacheSize::Auto), None);
    }
}

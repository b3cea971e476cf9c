//! The default values of configuration fields.
//!
//! Invariant: every default is within the bounds that `check` demands.

use super::quantities::CacheSize;
use rejoin_core::limits::disk::SYNC_TIMEOUT_MS;
use rejoin_core::limits::feeds::FEED_REQUESTS_DEFAULT;
use rejoin_core::limits::resolving::AUDIT_ONE_IN;
use rejoin_core::limits::transport::CLIENT_CONNECTIONS_DEFAULT;
use rejoin_core::limits::{
    ANTI_ENTROPY_INTERVAL_MS_DEFAULT, FALLBACK_AFTER_MS, FOREGROUND_P99_MS_DEFAULT, HINT_BYTES_MAX,
    HINT_RETRY_MS, HINTS_MAX, PARTITIONS_DEFAULT, PLUGIN_BYTES_DEFAULT, PROBE_MS,
    REAP_INTERVAL_MS_DEFAULT, SUSPECT_MS, TOMBSTONE_HORIZON_MS_DEFAULT,
};
use rejoin_core::metadata::facts::PROTOCOL_MAX;
use std::net::SocketAddr;
use std::time::Duration;

pub fn one() -> u16 {
    1
}

pub fn protocol() -> u32 {
    PROTOCOL_MAX
}

pub fn yes() -> bool {
    true
}

pub fn cluster() -> String {
    "rejoin".to_owned()
}

pub fn client() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 7001))
}

pub fn peer() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 7101))
}

pub fn client_connections() -> usize {
    CLIENT_CONNECTIONS_DEFAULT
}

pub fn waiting_requests() -> usize {
    FEED_REQUESTS_DEFAULT
}

pub fn partitions() -> u16 {
    PARTITIONS_DEFAULT
}

pub fn plugin_bytes() -> usize {
    PLUGIN_BYTES_DEFAULT
}

pub fn anti_entropy_interval() -> Duration {
    Duration::from_millis(ANTI_ENTROPY_INTERVAL_MS_DEFAULT)
}

pub fn foreground_p99() -> Duration {
    Duration::from_millis(FOREGROUND_P99_MS_DEFAULT)
}

pub fn cache_bytes() -> CacheSize {
    CacheSize::Bytes(32 * 1024 * 1024)
}

pub fn suspect() -> Duration {
    Duration::from_millis(SUSPECT_MS)
}

pub fn probe() -> Duration {
    Duration::from_millis(PROBE_MS)
}

pub fn fallback_after() -> Duration {
    Duration::from_millis(FALLBACK_AFTER_MS)
}

pub fn hint_retry() -> Duration {
    Duration::from_millis(HINT_RETRY_MS)
}

pub fn hints_max() -> usize {
    HINTS_MAX
}

/// Reads a terabyte within a week, with about 2 % of a hard disk's throughput.
pub fn scrub_rate() -> usize {
    2 * 1024 * 1024
}

pub fn hint_bytes_max() -> usize {
    HINT_BYTES_MAX
}

pub fn sync_timeout() -> Duration {
    Duration::from_millis(SYNC_TIMEOUT_MS)
}

pub fn reap_interval() -> Duration {
    Duration::from_millis(REAP_INTERVAL_MS_DEFAULT)
}

pub fn tombstone_horizon() -> Duration {
    Duration::from_millis(TOMBSTONE_HORIZON_MS_DEFAULT)
}

pub fn audit_one_in() -> u64 {
    AUDIT_ONE_IN
}

/// Several times `fallback_after`: one silent replica does not make a request slow.
pub fn slow_request() -> Duration {
    Duration::from_secs(1)
}

pub fn upgrade_plugins() -> bool {
    true
}

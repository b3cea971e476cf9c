//! How a request names the cluster that it is meant for; see `RingResponse.origin`.

/// The metadata that carries the origin. An empty value names no cluster.
pub const ORIGIN_HEADER: &str = "rejoin-origin";

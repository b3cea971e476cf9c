//! How a client says that a read is one of several copies.

/// The metadata that carries the number of earlier attempts that are still in flight.
pub const COPIES_HEADER: &str = "rejoin-copies";

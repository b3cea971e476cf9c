//! How soon a shard stops counting on a peer that says nothing.

/// A peer that owes an answer is pinged after this long and one round trip: longer than most syncs take.
pub const PING_AFTER_MS: u64 = 10;
/// It is doubted when the ping is unanswered for this long and four round trips: a few time slices of a busy machine.
pub const DOUBT_AFTER_MS: u64 = 15;
/// Stands for the round trip until one is measured. Four of them cover a link between continents.
pub const ROUND_TRIP_MS_UNKNOWN: u64 = 60;
/// The round trip to a peer that gets requests is measured at least this often.
pub const TIMING_MS: u64 = 5_000;
/// A node that has answered this recently is sent a put without a probe. Under load, every peer has.
pub const SIGN_OF_LIFE_MS: u64 = 100;
/// While consumers wait for changes, their owners are checked this often. One that has been quiet for two checks is pinged.
pub const FEED_CHECK_MS: u64 = 200;

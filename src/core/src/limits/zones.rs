//! Bounds of writes that travel between zones.

/// How long a node in another zone may be silent before the next one gets a copy: above a round trip between continents.
pub const RELAY_WAIT_MS: u64 = 1_000;
/// Writes that one shard is passing on. Beyond it the oldest become hints, so that a silent zone cannot crowd out requests.
pub const RELAYS_MAX: usize = super::IN_FLIGHT_MAX / 4;
/// Fallbacks that one request may try. Each late one costs a wait round, so no request has time for more.
pub const FALLBACKS_MAX: usize = 64;

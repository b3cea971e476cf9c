//! The bounds of write tokens.

/// Tokens that a shard remembers: about 5 MiB, or 13 with the answers of operations. At 5,000 writes a second they last six seconds.
pub const TOKENS_MAX: usize = 32 * 1024;
/// How far a token's time may be ahead of a node's clock. Later ones would push all others out of its memory.
pub const TOKEN_AHEAD_MS_MAX: u64 = 5_000;
/// Refused offers that a shard remembers, so that it refuses their duplicates too.
pub const REFUSALS_REMEMBERED_MAX: usize = 4 * 1024;
/// The deciders that have not answered an offer are pinged at this interval.
pub const OFFER_PROBE_MS: u64 = 25;
/// How often an offer is sent again to a decider that has refused it, while the other is silent.
pub const OFFER_ROUNDS_MAX: u8 = 16;
/// How often a write starts over after a refused offer, before its client is told to do without a token.
pub const OFFER_TRIES_MAX: u8 = 8;
/// After so many, a write that has neither a condition nor a validator stops insisting on its turn: the key has two coordinators.
pub const ORDERED_TRIES_MAX: u8 = 4;

//! The bounds of the votes on guarded writes.

/// Ballot rounds in one millisecond of the wall clock. No shard begins as many votes, so its rounds stay near the others'.
pub const ROUNDS_PER_MS: u64 = 1024;
/// How far a shard's stored ceiling is ahead of its promises. It costs one write in this time.
pub const CEILING_AHEAD_MS: u64 = 2_000;
/// A shard remembers between so many promises and twice as many, and likewise the proposals that it has accepted.
pub const PROMISES_REMEMBERED: usize = 4 * 1024;
/// Undecided proposals that a shard keeps. Most are decided within milliseconds.
pub const PROPOSALS_MAX: usize = 16 * 1024;
/// Their bytes. One more is taken while there is any room, whatever its size.
pub const PROPOSAL_BYTES_MAX: usize = 64 * 1024 * 1024;
/// A voter finishes a proposal itself if it has heard of no outcome for so long.
pub const FINISH_AFTER_MS: u64 = 1_000;
/// How many it begins to finish at a time.
pub const FINISHED_AT_ONCE_MAX: usize = 256;
/// How long an undecided proposal holds back the move of its partition. Without a bound, lost voters would stop the move for good.
pub const HANDOVER_WAIT_MS_MAX: u64 = 30_000;
/// The interval at which a vote pings the voters that owe it an answer, and at which a move looks for undecided proposals.
pub const VOTE_PROBE_MS: u64 = 25;
/// How long a vote waits for the first connection to a voter that it needs.
pub const VOTE_CONTACT_MS: u64 = 500;
/// How often a vote is tried again after voters have refused it for a passing reason, such as news that has not reached them.
pub const VOTE_FAILURES_MAX: u8 = 8;
/// The longest pause between two tries. Rival coordinators draw theirs below it, so that one gets through.
pub const VOTE_PAUSE_MS_MAX: u64 = 128;
/// The zones whose orders one version remembers. They share its room for marks.
pub const ORDERS_MAX: usize = 4;

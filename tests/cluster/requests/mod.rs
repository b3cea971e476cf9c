//! Gets, puts and deletes, with their quorums, conditions, tokens and expiries.

pub mod absence;
pub mod batches;
pub mod conditions;
pub mod empty_contexts;
pub mod expiry;
pub mod guarded_writes;
pub mod omitted_values;
pub mod quorums;
pub mod warnings;
pub mod write_tokens;

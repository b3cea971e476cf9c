//! The vote by which a key's primaries put its guarded writes in one order: Paxos, for each key by itself (`docs/design-votes.md`).

pub mod electorate;
pub mod exchange;
pub mod progress;
pub mod tally;

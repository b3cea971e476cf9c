//! One shard of one node: events in, effects out (Dynamo 5, request coordination).
//!
//! The router on top of the small machines of `coordinator`. It never waits and never fails.
//!
//! Invariant: `step` with the same events in the same order gives the same effects.

pub mod activity;
mod backfills;
mod background;
mod bucket_gc;
mod convergence;
mod disk_space;
pub mod effect;
pub mod event;
mod forward_dedup;
mod load_shedding;
mod merge_queue;
pub mod message;
mod misplaced;
mod replica;
mod request_table;
pub mod router;
mod tombstone_gc;
mod unmerge;

mod budget;
mod exchanges;
mod forwards;
mod gets;
mod health;
mod hints;
mod inquiries;
mod listings;
mod merging;
mod puts;
mod queue;
mod restores;
mod seating;
mod storing;
mod turn;

//! One shard of one node: events in, effects out (Dynamo 5).
//!
//! The `router` passes each event to a component: to one of the `requests` that the shard coordinates, to the `replica` that
//! serves other coordinators, or to the `background` work. A component owns its state. What all of them use is in `context`.
//!
//! Invariant: `step` with the same events in the same order gives the same effects. It never waits and never fails.

pub mod activity;
mod background;
mod context;
mod decider;
pub mod effect;
pub mod event;
mod feed_replica;
pub mod lookup;
pub mod message;
mod probes;
mod replica;
mod requests;
pub mod router;
mod voter;
mod watch_checks;

//! When user code is asked about siblings, and how its answer is checked (Dynamo 4.4, 6).
//!
//! The code itself runs elsewhere: a question goes out as an effect, its answer comes back as an event,
//! so a trap or a time-out is an input like any other. See `docs/design.md#view-on-read-merge-on-put`.
//!
//! Invariant: no answer, and no missing answer, ever drops a sibling from the stored object (law 1).

pub mod answer;
mod failure;
pub mod field_verdict;
pub mod question;
pub mod review;
pub mod siblings;
pub mod update;
pub mod verdict;

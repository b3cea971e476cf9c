//! Judges the documents of a bucket that merges edits, by the table of results in `docs/edits.md`.
//!
//! Invariant: it has no clocks and shares no code with the product. Of each save it knows only `from`, `to`, and the saves that its
//! writer had been shown.

#[cfg(test)]
mod controls;
mod history;
mod judge;
mod shape;

pub use history::{History, Saves};
pub use judge::{Fault, Finding, Rule};
pub use shape::Shape;

//! Judges a document that counts, moves and adds up: a renovation with payments, notes and a tree of tasks.
//!
//! Each save appends its number to the document's journal. So a document says which saves it has, and in which order, and the oracle
//! applies what their writers meant.
//!
//! Invariant: nothing here knows how a save is merged.

mod controls;
pub mod oracle;
pub mod renovation;
pub mod writer;

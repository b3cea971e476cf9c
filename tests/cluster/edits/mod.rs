//! Buckets that merge edits, and the features that meet them (`docs/edits.md`).

mod ancestors;
mod cautions;
mod choice;
mod conflicts;
mod copies;
mod large_documents;
mod layouts;
pub mod lists;
mod losses;
mod partitions;
mod requests;
mod rules;
mod three_way;

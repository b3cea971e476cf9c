//! `rejoin export` and `rejoin import`: the keys of a bucket as JSON Lines.
//!
//! `line` is the format, which docs/import-export.md describes. Unlike a backup, an export holds what readers see, without
//! history, so any cluster or program can take it.

pub mod column;
pub mod content;
pub mod expiry;
pub mod export;
mod feed_file;
mod follow;
pub mod import;
mod importer;
pub mod key;
pub mod line;
mod number;
mod parser;
mod rehearsal;
#[cfg(test)]
mod tests;
mod time_form;

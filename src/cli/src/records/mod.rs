//! `rejoin export` and `rejoin import`: the keys of a bucket as JSON Lines.
//!
//! `line` is the format, which docs/import-export.md describes. Unlike a backup, an export holds what readers see, without
//! history, so any cluster or program can take it.

pub mod content;
pub mod export;
mod feed_file;
mod follow;
pub mod import;
mod importer;
pub mod line;
mod parser;

//! Change feeds, scans and listings.

pub mod changes;
pub mod collection_feeds;
pub mod follow_output;
pub mod listing;
pub mod scans;

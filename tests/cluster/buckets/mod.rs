//! Creating, changing, deploying and removing buckets.

pub mod concurrent_changes;
pub mod creating;
pub mod deploy;
pub mod findings;
pub mod kept_rules;
pub mod lookups;
pub mod planning;
pub mod removing;

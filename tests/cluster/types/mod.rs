//! Buckets with a data type.

pub mod operations;
pub mod queries;
pub mod renewal;
pub mod spoiled_keys;
pub mod typed_answers;
pub mod typed_buckets;

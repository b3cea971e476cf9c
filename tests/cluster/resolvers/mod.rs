//! Siblings, their merges, and undoing those.

pub mod erasure;
pub mod expired_inputs;
pub mod incidents;
pub mod parsed_puts;
pub mod previews;
pub mod resolving;
pub mod revivals;
pub mod siblings;
pub mod three_way;
pub mod unmerging;

//! Work on the local replicas that operators ask for: inspecting a key, scrubbing, and undoing bad merges.

pub mod claims;
pub mod inspect;
pub mod scrub;
pub mod unmerge;

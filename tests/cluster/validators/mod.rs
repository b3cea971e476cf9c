//! Validators, and the deletes that skip them.

mod development;
pub mod forced_deletes;
pub mod forum;
pub mod json_schema;
pub mod outcomes;
pub mod stored_level;
pub mod validated_writes;
pub mod validating;
pub mod validator_levels;

//! End users: callers who show a token of their login service, and reach only the collections that its claims grant.
//!
//! `docs/reference/devices.md` has the rules.

pub mod allowance;
pub mod fetched;
pub mod grants;
pub mod issuer;
pub mod key_set;
pub mod limits;
pub mod logins;
mod signatures;
pub mod token;

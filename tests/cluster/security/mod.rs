//! Certificates, tokens and roles.

pub mod access;
pub mod past_values;
pub mod transport;
pub mod users;

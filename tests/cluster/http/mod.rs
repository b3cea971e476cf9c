//! The HTTP API.

pub mod http_api;
pub mod http_bodies;
pub mod http_conditions;
pub mod http_types_and_scans;

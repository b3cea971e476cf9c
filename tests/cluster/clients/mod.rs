//! The Rust client, and the streams that its calls share.

pub mod client;
pub mod client_calls;
pub mod client_saves;
pub mod client_warnings;
pub mod client_zones;
pub mod pipeline_client;
pub mod pipeline_protocol;
pub mod shared_address;
pub mod updating;

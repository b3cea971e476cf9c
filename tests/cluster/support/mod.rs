//! What several features' tests share, beside the harness.

pub mod faulty_disk;
pub mod http_client;
pub mod mock_s3;
pub mod raw_http;
pub mod shared;
pub mod terminal;
pub mod written_plugins;

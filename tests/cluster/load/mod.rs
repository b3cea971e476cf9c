//! More requests, bytes or connections than a node can take, and input that it must refuse.

pub mod bad_input;
pub mod connections;
pub mod late_requests;
pub mod memory;
pub mod narrow_links;
pub mod odd_requests;
pub mod overload;
pub mod shortages;
pub mod unread;

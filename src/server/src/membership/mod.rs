//! Who takes part in the cluster (Dynamo 4.8): the membership task and its handle, the streams to and from the members, and the
//! methods with which operators see and change them.
//!
//! The core's membership node decides; this module stores its state and carries its messages.

pub mod attention;
pub mod connector;
pub mod copying;
pub mod dialer;
pub mod handle;
mod idle_links;
pub mod obstacles;
pub mod reachability;
pub mod rollback;
pub mod rpc;
pub mod streams;
pub mod suspects;
pub mod task;

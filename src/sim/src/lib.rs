//! A whole cluster in one thread, on virtual time, for random and scripted tests alike.
//!
//! A [`cluster::Cluster`] has the nodes, the network and every kind of fault. [`shell::Shell`] is the one loop that carries
//! out the effects of their machines. A test plugs in its plugins, its checks and its schedule of faults as a
//! [`scenario::Scenario`], or uses [`service::Service`], which is a ready one.
//!
//! Invariant: whatever a run does follows from its seed.

pub mod agenda;
pub mod clocks;
pub mod cluster;
pub mod consumer;
pub mod defects;
pub mod disk;
mod effects;
pub mod gossip;
pub mod memory;
pub mod network;
pub mod node;
pub mod scenario;
pub mod seeds;
pub mod service;
pub mod shell;
pub mod suite;
pub mod trace;
pub mod weather;

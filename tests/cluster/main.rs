//! Whole clusters: real processes, real sockets, real disks, cuttable links; each test a claim to users.
//!
//! Uses only what users touch (gRPC, the command line, signals) and the links between the nodes. No test uses a fixed
//! port. Each starts and ends its own nodes, or takes its turn on the `shared` cluster.
//!
//! Invariant: a test waits for conditions, never for time; its deadlines are generous and only end a failure.

mod backup;
mod buckets;
#[path = "../checker/mod.rs"]
mod checker;
mod clients;
mod commands;
mod disks;
mod edits;
mod feeds;
mod golden;
mod harness;
mod http;
mod load;
mod membership;
mod nemesis;
mod node;
mod plugins;
mod requests;
mod resolvers;
mod security;
mod support;
mod types;
mod validators;
mod zones;

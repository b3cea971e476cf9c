//! Whole clusters: real processes, real sockets, real disks, cuttable links; each test a claim to users.
//!
//! Uses only what users touch (gRPC, the command line, signals) and the links between the nodes. No test uses a fixed
//! port. Each starts and ends its own nodes, or takes its turn on the `shared` cluster.
//!
//! Invariant: a test waits for conditions, never for time; its deadlines are generous and only end a failure.

mod access;
mod authors;
mod backup_formats;
mod backup_jobs;
mod backup_losses;
mod backup_stores;
mod backups;
mod bad_input;
mod batches;
mod benchmarks;
mod client;
mod command_line;
mod conditions;
mod connections;
mod converting;
mod creating;
mod disk_full;
mod editing;
mod expiry;
mod explaining;
mod failures;
mod golden;
mod guests;
mod handoff;
mod harness;
mod help;
mod hostile;
mod http_api;
mod inbox;
mod incidents;
mod kill_loop;
mod laws;
mod listing;
mod logs;
mod lookups;
mod members;
mod memory;
mod metrics;
mod mistakes;
mod mock_s3;
mod names;
mod nemesis;
mod odd_requests;
#[cfg(feature = "otlp")]
mod otlp;
mod overload;
mod previews;
mod printing;
mod private_files;
mod probes;
mod processes;
mod quorums;
mod reaping;
mod removed_plugins;
mod removing;
mod repairing;
mod replacing;
mod resolving;
mod returning;
mod rollback;
mod scrubbing;
mod settings;
mod shared;
mod shared_address;
mod shortages;
mod siblings;
mod supervising;
mod systemd;
mod terminal;
mod three_way;
mod top;
mod transport;
mod unread;
mod updating;
mod upgrading;
mod uploading;
mod validating;
mod versions;
mod warnings;
mod written_plugins;

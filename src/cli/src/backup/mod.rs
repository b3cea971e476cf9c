//! `rejoin backup`: everything that a cluster stores, in files that can be checked and restored.
//!
//! The format is in docs/formats.md. `file` reads and writes it in `block`s, and `chain` reads a full backup and its
//! increments as one. A `location` is a pipe, a local file or an object store. `survey` contacts the nodes, and
//! `sources` unites what they send. `create`, `verify`, `restore` and `list` are the commands. An `increment`
//! of a bucket with a feed reads only the `key_index` of its base, and the keys that the `journals` name.
//!
//! Invariant: a file under its final name was written to its end; nothing is restored of a backup that is not whole.

pub mod block;
mod chain;
mod create;
mod diverged;
pub mod file;
mod gaps;
mod generations;
mod increment;
mod index;
mod index_reader;
mod interrupt;
mod journals;
pub mod key_index;
mod laws;
mod list;
mod location;
mod merges;
mod part_file;
mod remote;
mod restore;
mod restore_requests;
mod retention;
mod sink;
pub(super) mod sources;
mod store_client;
mod survey;
mod upload;
mod verify;

use crate::arguments::Server;
use crate::arguments::backup::Backup;

pub async fn run(command: Backup, server: &Server) -> anyhow::Result<()> {
    match command {
        Backup::Create(create) => create::run(create, server).await,
        Backup::List { folder } => list::run(&folder, server.format()),
        Backup::Verify(verify) => verify::run(verify, server.format()).await,
        Backup::Restore(restore) => restore::run(restore, server).await,
    }
}

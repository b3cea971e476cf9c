//! `rejoin backup`: everything that a cluster stores, in one file that can be checked, and brought back.
//!
//! The format is in docs/backup.md. `file` reads and writes it in `block`s, `sources` unites what the nodes show, `create`, `verify`
//! and `restore` are the commands.
//!
//! Invariant: a file under its final name was written to its end and synced; nothing is restored of a file that is not
//! whole.

pub mod block;
pub mod create;
pub mod file;
mod merges;
mod restore;
pub(super) mod sources;
pub mod verify;

use crate::arguments::Server;
use crate::arguments::backup::Backup;
use std::fs::File;
use std::io::BufReader;

pub async fn run(command: Backup, server: &Server) -> anyhow::Result<()> {
    match command {
        Backup::Create(create) => create::run(create, server).await,
        Backup::Verify { file, skip_merges } => {
            let verified = verify::verify_file(&file)?;
            let merges = match skip_merges || verified.totals.merges == 0 {
                true => None,
                false => Some(
                    merges::repeat_all(BufReader::new(File::open(file)?), &verified.catalog)
                        .await?,
                ),
            };
            server.format().print(&verify::VerifyView::new(
                &verified.header,
                &verified,
                merges,
            ));
            merges.map_or(Ok(()), |counts| counts.verdict())
        }
        Backup::Restore { file } => restore::run(&file, server).await,
    }
}

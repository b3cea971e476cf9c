//! `rejoin dev --deploy`: applies a file of buckets again whenever it, or a file that it names, is saved.
//!
//! Invariant: a save during a deploy leads to another deploy.

use crate::connection::Connection;
use crate::deploy;
use crate::failure::{CommandEffect, FailureView};
use crate::plugin::watch::{FileStamp, next_change};
use std::path::{Path, PathBuf};

pub struct Redeployer {
    file: PathBuf,
    connection: Connection,
    deployed: Vec<Option<FileStamp>>,
}

impl Redeployer {
    /// Makes the first deploy.
    pub async fn start(file: PathBuf, connection: Connection) -> anyhow::Result<Self> {
        let deployed = stamps(&file);
        deploy::for_development(&file, &connection).await?;
        Ok(Self {
            file,
            connection,
            deployed,
        })
    }

    /// Never ends. After a failed deploy, the next save tries again.
    pub async fn follow(mut self) {
        loop {
            self.deployed = next_change(|| stamps(&self.file), &self.deployed).await;
            if let Err(error) = deploy::for_development(&self.file, &self.connection).await {
                errln!("{}", FailureView::new(&error, CommandEffect::Writes));
            }
        }
    }
}

fn stamps(file: &Path) -> Vec<Option<FileStamp>> {
    // The name of a built-in rule may also be that of a large folder.
    let stamp = |path: &PathBuf| path.is_file().then(|| FileStamp::read(path))?;
    deploy::inputs(file).iter().map(stamp).collect()
}

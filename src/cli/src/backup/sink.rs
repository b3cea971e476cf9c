//! Where the bytes of a new backup go.
//!
//! Invariant: a sink that is dropped before `commit` leaves nothing under the name of a backup.

use crate::streams;
use anyhow::Context as _;
use std::io::{self, ErrorKind, Write};

/// The destination of one backup.
pub trait BackupSink: Write {
    /// Makes what was written durable, and visible under its name.
    fn commit(self: Box<Self>) -> anyhow::Result<()>;
}

/// Standard output. Unlike a listing, a backup fails if its reader stops early.
pub struct PipeSink;

impl Write for PipeSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        streams::write(bytes);
        if streams::is_closed() {
            let error = "standard output was closed, so the backup is incomplete";
            return Err(io::Error::new(ErrorKind::BrokenPipe, error));
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BackupSink for PipeSink {
    fn commit(self: Box<Self>) -> anyhow::Result<()> {
        streams::sync().context("writing to standard output")
    }
}

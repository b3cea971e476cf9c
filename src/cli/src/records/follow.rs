//! `rejoin export --follow`: prints a bucket's change feed as JSON Lines, and keeps its place in a file.
//!
//! Invariant: the file never names a later place than standard output has taken, or has on its disk if it is a regular file.

use super::feed_file::FeedFile;
use super::line;
use crate::arguments::Server;
use crate::arguments::data::FollowArgs;
use crate::connection::{Connection, UnreachableNode};
use crate::failure::{CommandEffect, FailureKind, kind_of_status};
use crate::serve::Signals;
use crate::streams;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
const WRITING: &str = "writing to standard output";

pub async fn run(bucket: String, follow: FollowArgs, server: &Server) -> anyhow::Result<()> {
    let file = follow.cursor_file.as_deref();
    let cursor = file.map(read_cursor).transpose()?.unwrap_or_default();
    let mut output = FeedFile::open(file).context(WRITING)?;
    // A file that cannot be written is found before any line is printed.
    file.map(|file| write_cursor(file, &cursor)).transpose()?;
    let (slice, slices) = follow.slice.unwrap_or_default();
    let mut request = proto::ChangesRequest {
        bucket,
        cursor,
        slice,
        slices,
        collection: follow.collection,
        ..proto::ChangesRequest::default()
    };
    let connection = if follow.until_caught_up {
        Connection::open(server).await?
    } else {
        connect(server).await?
    };
    let mut signals = Signals::listen()?;
    loop {
        let page = tokio::select! {
            page = next_page(&connection, &request) => page?,
            _ = signals.received() => return Ok(()),
        };
        let lines = line::write_changes(&page);
        match &mut output {
            Some(output) => output.append(lines.as_bytes()).context(WRITING)?,
            None => streams::write(lines.as_bytes()),
        }
        if streams::is_closed() {
            return Ok(());
        }
        if file.is_some() && !lines.is_empty() {
            streams::sync().context(WRITING)?;
        }
        if let Some(file) = file.filter(|_| page.cursor != request.cursor) {
            write_cursor(file, &page.cursor)?;
        }
        if page.caught_up && follow.until_caught_up {
            return Ok(());
        }
        request.wait_ms = if page.caught_up { u32::MAX } else { 0 };
        request.cursor = page.cursor;
    }
}

/// Waits for a node that is down at the start, and says so once.
async fn connect(server: &Server) -> anyhow::Result<Connection> {
    let mut is_reported = false;
    loop {
        match Connection::open(server).await {
            Err(error) if error.is::<UnreachableNode>() => {
                if !std::mem::replace(&mut is_reported, true) {
                    errln!("waiting for the cluster: {error:#}");
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            connection => return connection,
        }
    }
}

/// Outlasts any outage, and says once that there is one.
async fn next_page(
    connection: &Connection,
    request: &proto::ChangesRequest,
) -> anyhow::Result<proto::ChangesResponse> {
    let mut is_reported = false;
    loop {
        match connection
            .kv()
            .changes(connection.request(request.clone()))
            .await
        {
            Err(status)
                if kind_of_status(&status, CommandEffect::Reads) == FailureKind::Unavailable =>
            {
                if !std::mem::replace(&mut is_reported, true) {
                    errln!("waiting for the cluster: {}", status.message());
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            page => return Ok(page?.into_inner()),
        }
    }
}

/// The file holds the cursor as the HTTP API writes it. A missing or empty one starts the feed.
fn read_cursor(file: &Path) -> anyhow::Result<Bytes> {
    let text = match rejoin_system::text::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.with_context(|| format!("reading {}", file.display()))?,
    };
    let cursor = URL_SAFE_NO_PAD.decode(text.trim());
    Ok(cursor
        .ok()
        .with_context(|| {
            format!(
                "{} holds no cursor; name another file, or remove it to start again",
                file.display()
            )
        })?
        .into())
}

fn write_cursor(file: &Path, cursor: &[u8]) -> anyhow::Result<()> {
    let write = || -> std::io::Result<()> {
        let path = std::fs::canonicalize(file).or_else(|_| std::path::absolute(file))?;
        let mut new = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
        writeln!(new, "{}", URL_SAFE_NO_PAD.encode(cursor))?;
        new.as_file().sync_all()?;
        new.persist(&path)
            .map(drop)
            .map_err(|failure| failure.error)
    };
    write().with_context(|| format!("writing {}", file.display()))
}

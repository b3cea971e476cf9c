//! `rejoin bucket upgrade`: saves each document that the bucket's `upgrade` or `finish` would change.
//!
//! Each save goes from the document to itself, so it undoes no concurrent edit, and may be repeated.
//!
//! Invariant: the bookmark never passes a document that has not been upgraded.

use crate::arguments::Server;
use crate::connection::Connection;
use crate::failure::{FailureKind, status_message};
use crate::progress::ProgressLine;
use crate::readable::count;
use crate::scan::PageCursor;
use anyhow::Context as _;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use rejoin_client::save::SaveBase;
use rejoin_core::escape::{escape, one_line};
use rejoin_sandbox::library::digest_of;
use rejoin_system::files;
use rejoin_wire::proto::v1 as proto;
use std::path::PathBuf;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

const PAGE_KEYS: u64 = 100;
const SAVES_IN_FLIGHT: usize = 8;

pub async fn run(
    bucket: proto::Bucket,
    connection: &Connection,
    server: &Server,
) -> anyhow::Result<()> {
    let name = &bucket.bucket;
    anyhow::ensure!(
        !bucket.ordered_rule.is_empty(),
        "{name} has no rule that upgrades documents; that takes a bucket with `--edits` whose rule exports `upgrade` or `finish`"
    );
    let bookmark = bookmark(&bucket, server);
    let start = bookmark.as_ref().and_then(|file| std::fs::read(file).ok());
    if let Some(key) = &start {
        errln!("going on from the key {}", escape(key));
    }
    let request = proto::ScanRequest {
        bucket: name.clone(),
        start: start.unwrap_or_default().into(),
        ..proto::ScanRequest::default()
    };
    let mut cursor = PageCursor::new(connection, request);
    let mut progress = ProgressLine::new(server.format());
    let total = bucket.usage.as_ref().map_or(0, |usage| usage.keys);
    let (mut upgraded, mut unchanged, mut refused) = (0, 0, 0);
    while let Some(items) = cursor.next_page(PAGE_KEYS).await? {
        let mut saves = stream::iter(&items)
            .map(async |item| (item, upgrade(name, item, connection).await))
            .buffered(SAVES_IN_FLIGHT);
        while let Some((item, outcome)) = saves.next().await {
            match outcome {
                Ok(true) => upgraded += 1,
                Ok(false) => unchanged += 1,
                Err(status) if is_about_one_document(&status) => {
                    refused += 1;
                    errln!(
                        "{}: {}",
                        escape(&item.key),
                        one_line(&status_message(&status))
                    );
                }
                Err(status) => {
                    return Err(status).context("the upgrade has stopped; run it again to go on");
                }
            }
            progress.show_share("documents", upgraded + unchanged + refused, total);
        }
        if let (Some(file), Some(last), 0) = (&bookmark, items.last(), refused) {
            // Without a bookmark, the next run only takes longer.
            let _ = files::write(file, &last.key);
        }
    }
    drop(progress);
    let _ = bookmark.map(std::fs::remove_file);
    server
        .format()
        .print(&UpgradeTally::new(&(upgraded, unchanged), refused));
    if refused > 0 {
        let documents = count(refused, "document");
        return Err(FailureKind::Skipped.error(format!("{documents} could not be upgraded")));
    }
    Ok(())
}

/// Returns whether the document was changed.
async fn upgrade(
    bucket: &str,
    item: &proto::ScanItem,
    connection: &Connection,
) -> Result<bool, Status> {
    let [document] = &item.values[..] else {
        return Err(Status::aborted("it has siblings; settle them first"));
    };
    let put = proto::PutRequest {
        bucket: bucket.to_owned(),
        key: item.key.clone(),
        value: document.value.clone(),
        context: item.context.clone(),
        ..proto::PutRequest::default()
    };
    // Saving a current document would renew its time to live, and wake its readers.
    let preview = connection
        .kv()
        .preview(connection.request(put.clone()))
        .await;
    if preview.is_ok_and(|reply| reply.into_inner().merged.is_none()) {
        return Ok(false);
    }
    let base = SaveBase::new(item.context.clone(), Vec::from([Bytes::clone(&put.value)]));
    let save = base.save_for(&put).expect("it has the same context");
    match connection.unary(save).await {
        Err(status) if has_reason(&status, "DOCUMENT_GONE") => Ok(false),
        saved => saved.map(|_| true),
    }
}

fn is_about_one_document(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::InvalidArgument | Code::FailedPrecondition | Code::Aborted
    ) || has_reason(status, "KEY_FULL")
}

fn has_reason(status: &Status, reason: &str) -> bool {
    (status.get_details_error_info()).is_some_and(|info| info.reason == reason)
}

/// Where the last key of an earlier run is kept. Each binding of a rule has its own.
fn bookmark(bucket: &proto::Bucket, server: &Server) -> Option<PathBuf> {
    let folder = files::cache()?.join("upgrades");
    files::make_folder(&folder).ok()?;
    let properties = bucket.properties.as_ref()?;
    let run = format!(
        "{:?}",
        (
            &server.server,
            &bucket.bucket,
            &properties.resolver,
            &bucket.activation
        )
    );
    Some(folder.join(digest_of(run.as_bytes()).to_string()))
}

views! {
    struct UpgradeTally from (counts: &(u64, u64), refused: u64) {
        upgraded: u64 = counts.0,
        unchanged: u64 = counts.1,
        refused: u64 = refused,
    } => "upgraded {upgraded}; {unchanged} needed no change"
}

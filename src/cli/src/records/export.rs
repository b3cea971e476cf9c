//! `rejoin export`: writes a range of a bucket in key order, a page at a time.
//!
//! Invariant: a file gets its name only when the export is complete, and replaces no other file.

use super::{follow, line};
use crate::arguments::Server;
use crate::arguments::data::ExportArgs;
use crate::bucket;
use crate::connection::Connection;
use crate::failure::CommandEffect;
use crate::key_value::warn_if_partial;
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable::count;
use crate::retry::retrying;
use crate::scan::{PageCursor, range_request};
use crate::serve::Signals;
use crate::streams;
use anyhow::Context as _;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use tonic::Status;

pub async fn run(export: ExportArgs, server: &Server) -> anyhow::Result<()> {
    if export.follow.follow {
        return follow::run(export.bucket, export.follow, server).await;
    }
    // Clap waives the need for --follow if an option that conflicts with it is given.
    anyhow::ensure!(
        export.follow.collection.is_none(),
        "--collection needs --follow; to export a part of the bucket once, use --prefix"
    );
    let request = range_request(export.bucket, export.range)?;
    let connection = Connection::open(server).await?;
    let properties = bucket::fetch_properties(&request.bucket, &connection).await?;
    let format = server.format();
    let export_job = ExportJob {
        connection: &connection,
        request,
        data_type: properties.r#type,
        format,
    };
    let Some(out) = export.out.filter(|out| out.as_os_str() != "-") else {
        let print = |lines: &[u8]| {
            streams::write(lines);
            Ok(())
        };
        let summary = export_job.write_lines(print).await?;
        if !streams::is_closed() {
            format.note(summary);
        }
        return Ok(());
    };
    match std::fs::metadata(&out) {
        Ok(facts) if facts.is_file() || facts.is_dir() => anyhow::bail!(
            "{} already exists; remove it, or name another file",
            out.display()
        ),
        // A pipe or a device, which may be standard output.
        Ok(_) => {
            let file = File::options().write(true).open(&out);
            let file = file.with_context(|| format!("opening {}", out.display()))?;
            format.note(export_job.write_file(&file, &out).await?);
        }
        Err(_) => format.print(&export_job.create_file(&out).await?),
    }
    Ok(())
}

struct ExportJob<'a> {
    connection: &'a Connection,
    request: proto::ScanRequest,
    /// Empty if the bucket has no type.
    data_type: String,
    format: Format,
}

impl ExportJob<'_> {
    async fn create_file(&self, out: &Path) -> anyhow::Result<ExportView> {
        let writing = || format!("writing {}", out.display());
        let out_path = std::path::absolute(out).with_context(writing)?;
        let folder = out_path.parent().unwrap_or(&out_path);
        let mut signals = Signals::listen()?;
        let part = tempfile::Builder::new()
            .prefix("rejoin-export-")
            .suffix(".part")
            .tempfile_in(folder)
            .with_context(writing)?;
        let summary = tokio::select! {
            summary = self.write_file(part.as_file(), out) => summary?,
            signal = signals.received() => anyhow::bail!("interrupted by {signal}; no file was written"),
        };
        part.as_file().sync_all().with_context(writing)?;
        let named = part.persist_noclobber(out).map_err(|failure| failure.error);
        named
            .and_then(|_| File::open(folder)?.sync_all())
            .with_context(writing)?;
        Ok(summary)
    }

    async fn write_file(&self, mut file: &File, name: &Path) -> anyhow::Result<ExportView> {
        if name.extension().is_none_or(|extension| extension != "gz") {
            return self.write_lines(|lines| file.write_all(lines)).await;
        }
        let mut encoder = GzEncoder::new(file, Compression::default());
        let summary = self.write_lines(|lines| encoder.write_all(lines)).await?;
        encoder.finish().context("writing the export")?;
        Ok(summary)
    }

    async fn write_lines(
        &self,
        mut write: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> anyhow::Result<ExportView> {
        let raw = proto::ScanRequest {
            raw: true,
            ..self.request.clone()
        };
        let mut cursor = PageCursor::new(self.connection, raw);
        let mut views = ViewCursor {
            cursor: PageCursor::new(self.connection, self.request.clone()),
            page: VecDeque::new(),
            failed: 0,
        };
        let mut progress = ProgressLine::new(self.format);
        let mut records = 0;
        while !streams::is_closed()
            && let Some(items) = next_page(&mut cursor).await.context(INCOMPLETE)?
        {
            let mut lines = String::new();
            for item in &items {
                let view = if self.data_type.is_empty() {
                    None
                } else {
                    views.find(&item.key).await.context(INCOMPLETE)?
                };
                lines += &line::write(item, &self.data_type, view.as_deref());
            }
            write(lines.as_bytes()).context("writing the export")?;
            records += items.len() as u64;
            progress.show(&format!("exported {}", count(records, "record")));
        }
        warn_if_partial(cursor.is_partial());
        if views.failed > 0 {
            let keys = count(views.failed, "key");
            errln!("warning: exported {keys} with the state, but without a view");
        }
        Ok(ExportView::new(
            records,
            views.failed,
            &self.request.bucket,
            cursor.is_partial(),
        ))
    }
}

const INCOMPLETE: &str = "the export is incomplete";
/// The keys without a view that are named.
const WARNINGS_MAX: u64 = 20;

async fn next_page(cursor: &mut PageCursor<'_>) -> Result<Option<Vec<proto::ScanItem>>, Status> {
    retrying(CommandEffect::Reads, async || {
        cursor.next_page(u64::MAX).await
    })
    .await
}

/// A second scan of the same range, since one scan returns either states or views.
struct ViewCursor<'a> {
    cursor: PageCursor<'a>,
    page: VecDeque<proto::ScanItem>,
    /// The keys whose view could not be made.
    failed: u64,
}

impl ViewCursor<'_> {
    /// Keys must be given in ascending order. None if the key was written between the two scans, or has no view.
    async fn find(&mut self, key: &Bytes) -> Result<Option<Bytes>, Status> {
        loop {
            match self.page.front() {
                Some(item) if item.key < *key => drop(self.page.pop_front()),
                Some(item) if item.key == *key && item.is_view => {
                    return Ok(item.values.first().map(|view| view.value.clone()));
                }
                Some(item) if item.key == *key && !item.error.is_empty() => {
                    self.failed += 1;
                    if self.failed <= WARNINGS_MAX {
                        errln!("warning: {}", one_line(&item.error));
                    }
                    return Ok(None);
                }
                Some(_) => return Ok(None),
                None => match next_page(&mut self.cursor).await? {
                    Some(items) => self.page = items.into(),
                    None => return Ok(None),
                },
            }
        }
    }
}

views! {
    struct ExportView from (exported: u64, without_view: u64, bucket: &str, is_partial: bool) {
        exported: u64 = exported,
        without_view: u64 = without_view,
        bucket: String = bucket.to_owned(),
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        is_partial: bool = is_partial,
        #[serde(skip)]
        records: String = count(exported, "record"),
    } => "exported {records} from {bucket}"
}

//! `rejoin import`: stores the lines of an export, or plain records. `parser` reads each, and `importer` stores it.

use super::content::ViewShape;
use super::importer::{Importer, RecordOutcome};
use super::parser::{RecordParser, view_shape};
use crate::arguments::Server;
use crate::arguments::data::{IfExists, ImportArgs};
use crate::bucket;
use crate::call_pool::{CallPool, POOLED_CALLS_MAX};
use crate::lines::LineJob;
use crate::lines::reader::InputOptions;
use crate::lines::record::{KEY_RECORD_BYTES_MAX, Place, VALUE_RECORD_BYTES_MAX};
use crate::progress::ProgressLine;
use crate::readable::count;
use rejoin_core::escape::one_line;
use serde::Serialize;
use std::cell::Cell;
use std::fmt::{self, Display, Formatter};

pub async fn run(import: ImportArgs, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let pool = CallPool::open(server, import.write.trace).await?;
    let properties = bucket::fetch_properties(&import.bucket, pool.first()).await?;
    let shape = view_shape(&properties);
    let is_plain = !import.key_field.is_empty();
    anyhow::ensure!(
        properties.r#type.is_empty()
            || import.if_exists != Some(IfExists::Replace)
            || (is_plain && shape.is_some_and(|shape| shape != ViewShape::Offer)),
        "--if-exists replace needs a bucket without a type, or plain records for a counter, set, map or cart, because states and offers are always merged; import into an empty bucket instead"
    );
    let parser = RecordParser {
        arguments: &import,
        properties: &properties,
        shape,
    };
    let importer = Importer {
        pool: &pool,
        arguments: &import,
        properties: &properties,
        shape,
        has_unanswered_put: Cell::new(false),
    };
    let options = InputOptions {
        record_bytes_max: if is_plain {
            VALUE_RECORD_BYTES_MAX
        } else {
            KEY_RECORD_BYTES_MAX
        },
        encoding: import.encoding,
        columns: Vec::from_iter(import.key_field.iter().chain(&import.value_field).cloned()),
    };
    let mut job = LineJob::open(&import.file, options, format)?.with_window_max(POOLED_CALLS_MAX);
    let mut summary = ImportView {
        bucket: import.bucket.clone(),
        ..ImportView::default()
    };
    let mut progress = ProgressLine::new(format);
    let add = |place: Place, outcome: RecordOutcome| {
        match outcome {
            RecordOutcome::Stored { warnings } => {
                summary.imported += 1;
                summary.warned += u64::from(!warnings.is_empty());
                for warning in &warnings {
                    errln!("{place}: warning: {}", one_line(warning));
                }
            }
            RecordOutcome::Unchanged => summary.unchanged += 1,
            RecordOutcome::Kept => summary.kept += 1,
            RecordOutcome::Expired => summary.expired += 1,
        }
        progress.show(&format!("{place}: {summary}"));
    };
    let store = async |(record, content)| importer.import(record, content).await;
    job.run(|line, unit| parser.parse(line, unit), store, add)
        .await;
    drop(progress);
    summary.skipped = job.skipped();
    format.print(&summary);
    if importer.has_unanswered_put.get() && import.if_exists == Some(IfExists::Replace) {
        errln!(
            "warning: some puts got no answer and were sent again, so a key that is on several lines may have kept an earlier value as a sibling; repeat the import to replace it"
        );
    }
    let mut advice = "it is safe to repeat the import".to_owned();
    if let Some(majority) = importer.majority().filter(|_| is_plain) {
        advice += &format!(" (counts need {majority} primaries, unless you give --pw)");
    }
    job.finish(&advice).await
}

/// Every line that is not blank is in exactly one of the counts, apart from `warned`.
#[derive(Default, Serialize)]
struct ImportView {
    bucket: String,
    imported: u64,
    /// Of those imported.
    #[serde(skip)]
    warned: u64,
    unchanged: u64,
    kept: u64,
    expired: u64,
    skipped: u64,
}

impl Display for ImportView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let records = count(self.imported, "record");
        write!(f, "imported {records} into {}", self.bucket)?;
        let others = [
            (self.warned, "of them with a warning"),
            (self.unchanged, "already there"),
            (self.kept, "with another value that was kept"),
            (self.expired, "expired"),
            (self.skipped, "skipped"),
        ];
        for (number, what) in others.into_iter().filter(|(number, _)| *number > 0) {
            write!(f, ", {number} {what}")?;
        }
        Ok(())
    }
}

//! `rejoin import`: stores the lines of an export, or plain records. `parser` reads each, and `importer` stores it.

use super::content::ViewShape;
use super::importer::{Importer, RecordOutcome};
use super::parser::{ParsedRecord, RecordParser, view_shape};
use super::rehearsal::{REHEARSED_KEYS_MAX, RehearsedValue};
use crate::arguments::Server;
use crate::arguments::data::{IfExists, ImportArgs};
use crate::bucket;
use crate::call_pool::{CallPool, POOLED_CALLS_MAX};
use crate::lines::LineJob;
use crate::lines::notes::{InputNotes, InputWarning};
use crate::lines::record::Place;
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable::count;
use rejoin_core::escape::one_line;
use serde::Serialize;
use std::cell::{Cell, RefCell};
use std::fmt::{self, Display, Formatter};

/// How many values a dry run shows.
const SHOWN_VALUES_MAX: usize = 10;

pub async fn run(import: ImportArgs, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let mut pool = CallPool::open(server, import.write.trace).await?;
    let properties = bucket::fetch_properties(&import.bucket, pool.first()).await?;
    pool.route(&import.bucket, &properties, import.write.options().quorum);
    let shape = view_shape(&properties);
    let is_plain = !import.key_field.is_empty();
    anyhow::ensure!(
        properties.r#type.is_empty()
            || import.if_exists != Some(IfExists::Replace)
            || (is_plain && shape.is_some_and(|shape| shape != ViewShape::Offer)),
        "--if-exists replace needs a bucket without a type, or plain records for a counter, set, map or cart, because states and offers cannot be taken back; import into an empty bucket instead"
    );
    if properties.edits() {
        anyhow::ensure!(
            import.ttl_ms.is_none() && import.expiry_field.is_none(),
            "the bucket merges edits, so an import cannot choose an expiry; give the bucket a time to live instead"
        );
        if properties.ttl_ms() > 0 {
            errln!(
                "warning: the bucket merges edits, so its time to live replaces the expiry of each imported record"
            );
        }
    }
    let (mut parser, options) = RecordParser::new(&import, &properties, shape);
    let notes = options.notes.clone();
    let importer = Importer {
        pool: &pool,
        arguments: &import,
        properties: &properties,
        shape,
        is_alone: shape == Some(ViewShape::Count) && pool.has_one_member().await,
        has_unanswered_put: Cell::new(false),
        rehearsed: RefCell::default(),
    };
    let mut job = LineJob::open(&import.file, options, format)?.with_window_max(POOLED_CALLS_MAX);
    if matches!(shape, Some(ViewShape::Count | ViewShape::Offer)) {
        job.sample().await.for_each(|record| parser.observe(record));
    }
    let mut summary = ImportView {
        bucket: import.bucket.clone(),
        dry_run: import.dry_run,
        ..ImportView::default()
    };
    let mut progress = ProgressLine::new(format);
    let add = |place: Place, (outcome, shown): (RecordOutcome, Vec<RehearsedValue>)| {
        if !matches!(outcome, RecordOutcome::Expired { .. } | RecordOutcome::Kept) {
            let room = SHOWN_VALUES_MAX - summary.first.len();
            summary.first.extend(shown.into_iter().take(room));
        }
        match outcome {
            RecordOutcome::Stored { warnings } => {
                summary.imported += 1;
                summary.warned += u64::from(!warnings.is_empty());
                for warning in &warnings {
                    errln!("{place}: warning: {}", one_line(warning));
                }
            }
            RecordOutcome::Unchanged => summary.unchanged += 1,
            RecordOutcome::Superseded => {
                summary.unchanged += 1;
                notes.warn(place, "the key already includes this state and has changed since, so the import changes nothing; to get the old content, import into an empty bucket");
            }
            RecordOutcome::Kept => summary.kept += 1,
            RecordOutcome::Expired { deletes_key } => {
                summary.expired += 1;
                if deletes_key {
                    *summary.deleted.get_or_insert(0) += 1;
                }
            }
        }
        if import.dry_run && summary.imported == REHEARSED_KEYS_MAX as u64 {
            notes.warn(
                place,
                "a dry run does not notice if a key that first appears after this one is repeated",
            );
        }
        summary.take_notes(&notes, format);
        progress.show(&format!("{place}: {summary}"));
    };
    let store = async |(record, content): ParsedRecord| {
        let shown = if import.dry_run {
            RehearsedValue::all(&record, content.as_ref(), properties.ttl_ms())
        } else {
            Vec::new()
        };
        Ok((importer.import(record, content).await?, shown))
    };
    job.run(
        |line, place, origin| parser.parse(line, place, origin),
        store,
        add,
    )
    .await;
    drop(progress);
    summary.skipped = job.skipped();
    summary.take_notes(&notes, format);
    if format == Format::Text {
        summary.first.iter().for_each(|value| format.print(value));
    }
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

/// Every line that is not blank, the current header or a ruler is in exactly one of the counts, apart from `warned` and `deleted`.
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
    /// The keys that expired records deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<u64>,
    skipped: u64,
    /// Titles, comments and footers.
    #[serde(skip_serializing_if = "Option::is_none")]
    ignored: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<InputWarning>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    dry_run: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    first: Vec<RehearsedValue>,
}

impl ImportView {
    /// Prints the warnings that are new.
    fn take_notes(&mut self, notes: &InputNotes, format: Format) {
        self.ignored = Some(notes.ignored()).filter(|rows| *rows > 0);
        for warning in notes.after(self.warnings.len()) {
            errln!("{}", format.render(&warning));
            self.warnings.push(warning);
        }
    }
}

impl Display for ImportView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let records = count(self.imported, "record");
        let verb = if self.dry_run {
            "would import"
        } else {
            "imported"
        };
        write!(f, "{verb} {records} into {}", self.bucket)?;
        let others = [
            (self.warned, "of them with a warning"),
            (self.unchanged, "already there"),
            (self.kept, "with another value that was kept"),
            (self.expired, "expired"),
            (self.deleted.unwrap_or(0), "of them deleted from the bucket"),
            (self.skipped, "skipped"),
            (self.ignored.unwrap_or(0), "ignored"),
        ];
        for (number, what) in others.into_iter().filter(|(number, _)| *number > 0) {
            write!(f, ", {number} {what}")?;
        }
        Ok(())
    }
}

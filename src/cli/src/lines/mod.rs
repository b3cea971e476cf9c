//! Sends a request for each line of a file, many at a time, in constant memory.
//!
//! `reader` splits the input into lines of JSON, also if it is an array or a table, and `fields` takes one apart.
//! What a line means is up to the command.
//!
//! Invariant: lines of the same key are sent one after the other, and all outcomes are reported in the order of their lines.

mod backslashes;
mod cells;
pub mod fields;
mod header;
mod json_lines;
mod json_records;
mod json_value;
mod nesting;
pub mod notes;
pub mod options;
pub mod reader;
pub mod record;
mod repeats;
mod rows;
pub(crate) mod source;
mod table;

use crate::failure::{CommandEffect, FailureKind, FailureView};
use crate::input;
use crate::output::Format;
use crate::readable::count;
use anyhow::Context as _;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use options::InputOptions;
use reader::read_records;
use record::{InputRecord, Place, RecordOrigin, Unit};
use rejoin_core::escape::one_line;
use rejoin_system::supervisor;
use repeats::RepeatedErrors;
use source::{BUFFER_BYTES, Source};
use std::collections::VecDeque;
use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic_types::StatusExt as _;

/// Enough requests in flight to share the nodes' disk syncs.
const WINDOW_LINES: usize = 64;
/// A job that allows a larger window widens it while lines end within this time, and otherwise narrows it again.
const QUICK_LINE: Duration = Duration::from_millis(200);
/// Well below what a node admits from one connection. A longer line is sent alone.
const WINDOW_BYTES: usize = 4 * 1024 * 1024;
/// Batches of lines that are read ahead of the window. One has about a buffer's worth, or ends with a longer line.
const READ_AHEAD_BATCHES: usize = 4;
/// Enough to tell what a column holds.
const SAMPLE_LINES: usize = 10_000;
/// How long the first line of a slow pipe waits for the rest of the sample.
const SAMPLE_TIME: Duration = Duration::from_secs(2);

/// The reasons for which a node refuses one line, and may accept the next.
const LINE_REASONS: &[&str] = &[
    "BAD_NAME",
    "BAD_TTL",
    "BAD_VALUE",
    "CONDITION_FAILED",
    "INVALID_STATE",
    "KEY_FULL",
    "MESSAGE_TOO_LARGE",
    "OBJECT_TOO_LARGE",
    "OPERATION_REFUSED",
    "REFUSED_BY_VALIDATOR",
    "REQUEST_ID_FORGOTTEN",
    "REQUEST_ID_REUSED",
    "VALIDATOR_FAILED",
    "VIEW_FAILED",
    "WRITE_CONFLICT",
];

/// Why a line had no success.
pub enum LineError {
    /// The line is at fault. The job continues with the next one.
    Skip(anyhow::Error),
    /// Later lines would fail too.
    Stop(anyhow::Error),
}

impl From<Status> for LineError {
    fn from(status: Status) -> Self {
        let info = status.get_details_error_info();
        if info.is_some_and(|info| LINE_REASONS.contains(&info.reason.as_str())) {
            Self::Skip(status.into())
        } else {
            Self::Stop(status.into())
        }
    }
}

/// A job that goes through the lines of one input.
pub struct LineJob {
    name: String,
    batches: mpsc::Receiver<VecDeque<InputRecord>>,
    lines: VecDeque<InputRecord>,
    window_max: usize,
    reader: JoinHandle<io::Result<()>>,
    format: Format,
    skipped: u64,
    repeats: RepeatedErrors,
    /// The last line that was sent or skipped; its number is 0 before the first.
    last: Place,
    stopped_by: Option<anyhow::Error>,
}

/// What the window knows of a line in flight.
struct WindowEntry {
    place: Place,
    key: Option<Bytes>,
    bytes: usize,
}

impl LineJob {
    /// Starts to read a file, or standard input for `-`.
    pub fn open(path: &Path, options: InputOptions, format: Format) -> anyhow::Result<Self> {
        let (name, source) = input::open(path)?;
        if path == Path::new("-") && io::stdin().is_terminal() {
            format.note("reading lines from the terminal; end them with Ctrl-D");
        }
        let (sender, batches) = mpsc::channel(READ_AHEAD_BATCHES);
        let path = path.to_owned();
        let reader = supervisor::blocking("the reader of lines", move || {
            read_ahead(source, &path, &options, &sender)
        });
        Ok(Self {
            name,
            batches,
            lines: VecDeque::new(),
            window_max: WINDOW_LINES,
            reader,
            format,
            skipped: 0,
            repeats: RepeatedErrors::default(),
            last: Unit::Line.at(0),
            stopped_by: None,
        })
    }

    /// For a `send` that can have more requests in flight than one connection takes.
    pub fn with_window_max(self, window_max: usize) -> Self {
        Self { window_max, ..self }
    }

    /// The first lines, which `run` still gets.
    pub async fn sample(&mut self) -> impl Iterator<Item = &InputRecord> {
        let mut bytes = 0;
        let mut end = None;
        while self.lines.len() < SAMPLE_LINES && bytes < WINDOW_BYTES {
            let batch = match end {
                None => self.batches.recv().await,
                Some(end) => tokio::time::timeout_at(end, self.batches.recv())
                    .await
                    .ok()
                    .flatten(),
            };
            let Some(batch) = batch else { break };
            end.get_or_insert(tokio::time::Instant::now() + SAMPLE_TIME);
            bytes += batch.iter().map(InputRecord::bytes).sum::<usize>();
            self.lines.extend(batch);
        }
        self.lines.iter().take(SAMPLE_LINES)
    }

    /// Runs to the end of the input, or until a line stops the job and the requests in flight have ended.
    ///
    /// `parse` gives the key and the request of a line. `succeeded` gets the line's place and the result of `send`.
    pub async fn run<Q, R>(
        &mut self,
        mut parse: impl FnMut(&str, Place, &RecordOrigin) -> Result<(Bytes, Q), String>,
        send: impl AsyncFn(Q) -> Result<R, LineError>,
        mut succeeded: impl FnMut(Place, R),
    ) {
        let send = &send;
        let mut in_flight = FuturesOrdered::new();
        let mut window = VecDeque::new();
        let mut waiting: Option<(WindowEntry, Result<Q, String>)> = None;
        let mut has_more = true;
        let mut lines_max = WINDOW_LINES;
        loop {
            if self.stopped_by.is_some() {
                has_more = false;
                waiting = None;
            }
            if let Some((entry, request)) =
                waiting.take_if(|(entry, _)| entry.fits(&window, lines_max))
            {
                let place = entry.place;
                self.last = place;
                window.push_back(entry);
                let sent_at = Instant::now();
                in_flight.push_back(async move {
                    let outcome = match request {
                        Ok(request) => send(request).await,
                        Err(message) => Err(LineError::Skip(anyhow::Error::msg(message))),
                    };
                    (place, sent_at, outcome)
                });
            }
            tokio::select! {
                Some((place, sent_at, outcome)) = in_flight.next() => {
                    window.pop_front();
                    lines_max = next_window(lines_max, sent_at.elapsed(), self.window_max);
                    match outcome {
                        Ok(result) => succeeded(place, result),
                        Err(error) => self.report(place, error),
                    }
                }
                line = self.next_line(), if has_more && waiting.is_none() => match line {
                    Some(line) => waiting = Some(WindowEntry::parse(line, &mut parse)),
                    None => has_more = false,
                },
                else => break,
            }
        }
        self.repeats.finish();
    }

    pub fn skipped(&self) -> u64 {
        self.skipped
    }

    /// Fails unless every line of the input has succeeded. `advice` says how to continue a job that has stopped.
    pub async fn finish(self, advice: &str) -> anyhow::Result<()> {
        let stopped = format!("stopped after {}; {advice}", self.last);
        if let Some(error) = self.stopped_by {
            return Err(error.context(stopped));
        }
        let read = self.reader.await?;
        let read = read.with_context(|| format!("reading {}", self.name));
        if self.last.number == 0 {
            return read;
        }
        read.context(stopped)?;
        if self.skipped > 0 {
            let lines = count(self.skipped, self.last.unit.noun());
            return Err(FailureKind::Skipped.error(format!("skipped {lines} of {}", self.name)));
        }
        Ok(())
    }

    /// Loses no line if it is cancelled.
    async fn next_line(&mut self) -> Option<InputRecord> {
        while self.lines.is_empty() {
            self.lines = self.batches.recv().await?;
        }
        self.lines.pop_front()
    }

    fn report(&mut self, place: Place, error: LineError) {
        let (LineError::Skip(cause) | LineError::Stop(cause)) = &error;
        let failure = FailureView::new(cause, CommandEffect::Writes);
        if self.format == Format::Text && matches!(error, LineError::Skip(_)) {
            self.repeats
                .show(place, one_line(&failure.text).into_owned());
        } else {
            errln!(
                "{}",
                self.format.render(&LineFailureView::new(&failure, place))
            );
        }
        match error {
            LineError::Skip(_) => self.skipped += 1,
            // The exit status must not hide that a write may have happened.
            LineError::Stop(cause) if failure.kind == FailureKind::UnknownOutcome => {
                self.stopped_by = Some(cause);
            }
            LineError::Stop(cause) => {
                self.stopped_by.get_or_insert(cause);
            }
        }
    }
}

impl WindowEntry {
    fn parse<Q>(
        line: InputRecord,
        parse: impl FnOnce(&str, Place, &RecordOrigin) -> Result<(Bytes, Q), String>,
    ) -> (Self, Result<Q, String>) {
        let bytes = line.bytes();
        let parsed = line
            .text
            .and_then(|text| parse(&text, line.place, &line.origin));
        let entry = Self {
            place: line.place,
            key: parsed.as_ref().ok().map(|(key, _)| key.clone()),
            bytes,
        };
        (entry, parsed.map(|(_, request)| request))
    }

    fn fits(&self, window: &VecDeque<Self>, lines_max: usize) -> bool {
        let bytes: usize = window.iter().map(|entry| entry.bytes).sum();
        let has_room = window.len() < lines_max && bytes + self.bytes <= WINDOW_BYTES;
        let is_key_busy = self.key.is_some() && window.iter().any(|entry| entry.key == self.key);
        window.is_empty() || (has_room && !is_key_busy)
    }
}

/// Hands over batches of lines until the input or the job ends.
fn read_ahead(
    source: Source,
    path: &Path,
    options: &InputOptions,
    batches: &mpsc::Sender<VecDeque<InputRecord>>,
) -> io::Result<()> {
    let mut batch = VecDeque::new();
    let mut bytes = 0;
    let read = read_records(source, path, options, &mut |line, may_wait| {
        bytes += line.bytes() + size_of::<InputRecord>();
        batch.push_back(line);
        if bytes < BUFFER_BYTES && !may_wait {
            return Ok(());
        }
        // Empty batches fill the queue behind a very long line, so that the next one is not read before it is taken.
        let fillers = READ_AHEAD_BATCHES * usize::from(bytes > WINDOW_BYTES);
        for _ in 0..=fillers {
            let sent = batches.blocking_send(std::mem::take(&mut batch));
            sent.map_err(|_| io::Error::other("the job has ended"))?;
        }
        bytes = 0;
        Ok(())
    });
    let _ = batches.blocking_send(batch);
    read
}

/// The window after a line that took this long. On a slow cluster, more lines in flight would only wait, and time out.
fn next_window(lines: usize, taken: Duration, lines_max: usize) -> usize {
    let next = if taken <= QUICK_LINE {
        lines + 1
    } else {
        lines - 1
    };
    next.min(lines_max).max(WINDOW_LINES)
}

views! {
    struct LineFailureView from (failure: &FailureView, place: Place) {
        line: u64 = place.number,
        #[serde(skip)]
        unit: &'static str = place.unit.noun(),
        error: FailureKind = failure.kind,
        reason: Option<String>,
        message: String,
        #[serde(skip)]
        text: String = one_line(&failure.text).into_owned(),
    } => "{unit} {line}: {text}"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_widens_only_while_lines_end_quickly() {
        let after = |lines, taken, lines_max| {
            (0..500).fold(lines, |lines, _| next_window(lines, taken, lines_max))
        };
        assert_eq!(after(WINDOW_LINES, QUICK_LINE, 192), 192);
        assert_eq!(after(192, 2 * QUICK_LINE, 192), WINDOW_LINES);
        assert_eq!(after(WINDOW_LINES, QUICK_LINE, WINDOW_LINES), WINDOW_LINES);
    }
}

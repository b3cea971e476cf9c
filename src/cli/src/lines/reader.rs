//! Finds out how an input is laid out, and splits it into records: JSON Lines, a JSON array or map, or a table.
//!
//! Invariant: it holds a bounded part of the input, and never returns one that a read error has cut short.

use super::cells::{filled_lines, trimmed};
use super::header::TableHeader;
use super::nesting::RecordNesting;
use super::options::InputOptions;
use super::record::{RecordSink, Unit, is_line_end};
use super::source::{BUFFER_BYTES, InputText, Source, unreadable};
use super::{json_lines, json_records, table};
use rejoin_core::limits::VALUE_BYTES_MAX;
use std::io;
use std::path::Path;

const COLUMNS_SHOWN_MAX: usize = 20;
/// More than a value may have, so that a record's own key is seen even if it follows an array of objects with that field.
const SURVEY_BYTES: usize = 4 * VALUE_BYTES_MAX;

/// The content decides. The name only tells a table with a fault from JSON Lines whose first line has one.
pub fn read_records<'a>(
    source: Source,
    name: &Path,
    options: &'a InputOptions,
    sink: RecordSink<'a>,
) -> io::Result<()> {
    let mut input = InputText::open(source, options.encoding)?;
    if let Some(path) = &options.records {
        return json_records::read(input, Some(path), options, sink);
    }
    let wanted = &options.columns;
    let shows_lines = |start: &[u8]| {
        let ended = &start[..start.iter().rposition(is_line_end).unwrap_or(0)];
        let mut lines = filled_lines(ended).map(trimmed);
        lines.any(|line| wanted.is_empty() || line.starts_with('{'))
    };
    while input.held().len() < BUFFER_BYTES && !shows_lines(input.held()) && input.fill()? {}
    let line = filled_lines(input.held()).next();
    let line = line.map(trimmed).unwrap_or_default();
    if line.starts_with('{') {
        return read_objects(input, &line, options, sink);
    }
    let (mut offset, mut header) = TableHeader::find(input.held(), wanted);
    if header.has(wanted) && !wanted.is_empty() && offset + header.bytes == input.held().len() {
        (offset, header) = TableHeader::find(input.peek(options.record_bytes_max)?, wanted);
    }
    // A string in an array could pass for a header.
    let is_array = line
        .strip_prefix('[')
        .is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));
    if header.has(wanted) && !wanted.is_empty() && !is_array {
        table::read(input, offset, header, options, sink)
    } else if line.starts_with('[') {
        json_records::read(input, None, options, sink)
    } else if is_table_name(name) && !line.is_empty() {
        Err(missing_columns(&header, wanted))
    } else {
        json_lines::read(input, options, sink)
    }
}

/// For an input whose first `line` begins with `{`.
fn read_objects<'a>(
    mut input: InputText,
    line: &str,
    options: &'a InputOptions,
    sink: RecordSink<'a>,
) -> io::Result<()> {
    let mut spans_lines = line == "{";
    if let Some(key) = options.columns.first() {
        // JSON Lines from a pipe must not wait for more.
        let is_whole = serde_json::from_str::<serde::de::IgnoredAny>(line).is_ok();
        let mut nesting = RecordNesting::survey(input.held(), key);
        if !is_whole || matches!(nesting, RecordNesting::Inside(_)) {
            nesting = RecordNesting::survey(input.peek(SURVEY_BYTES)?, key);
        }
        let first = Unit::Record.at(1);
        match nesting {
            RecordNesting::Inside(path) => {
                let warning =
                    format!("only the records in \"{path}\" are read; choose with --records");
                options.notes.warn(first, &warning);
                return json_records::read(input, Some(&path), options, sink);
            }
            RecordNesting::Flat(Some(advice)) => {
                options.notes.warn(first, &advice);
                spans_lines |= line.ends_with(['[', '{']);
            }
            RecordNesting::Flat(None) => {}
        }
    }
    if spans_lines {
        json_records::read(input, None, options, sink)
    } else {
        json_lines::read(input, options, sink)
    }
}

fn is_table_name(path: &Path) -> bool {
    let name = path.to_string_lossy().to_lowercase();
    let name = name.strip_suffix(".gz").unwrap_or(&name);
    name.ends_with(".csv") || name.ends_with(".tsv")
}

fn missing_columns(header: &TableHeader, wanted: &[String]) -> io::Error {
    let found = Vec::from_iter(header.names().take(COLUMNS_SHOWN_MAX));
    let fault = match wanted
        .iter()
        .find(|name| header.names().all(|it| it != *name))
    {
        Some(name) => format!("it has no column \"{name}\""),
        None => "a table needs `rejoin import --key-field COLUMN`".to_owned(),
    };
    unreadable(format!("{fault}; its header has {found:?}"))
}

//! Reads tables as spreadsheets and database shells save them.
//!
//! Invariant: it holds one row and a bounded part of what follows.

use super::header::TableHeader;
use super::options::InputOptions;
use super::record::{RecordSink, Unit, too_long};
use super::rows::{RowJudge, STRAY_QUOTE};
use super::source::{InputText, unreadable};
use std::io;

/// How much is seen after each row: enough for the title of a joined file and the header below it.
const AHEAD_BYTES: usize = 4096;

/// The header is at `offset` of the bytes that the input holds.
pub fn read(
    mut input: InputText,
    offset: usize,
    header: TableHeader,
    options: &InputOptions,
    sink: RecordSink<'_>,
) -> io::Result<()> {
    let length = offset + header.bytes;
    let (above, written) = input.held()[..length].split_at(offset);
    let mut rows = RowJudge::new(above, written, header, options)?;
    input.consume(length);
    let mut window = AHEAD_BYTES;
    while !input.peek(1)?.is_empty() {
        let text = input.peek(window + AHEAD_BYTES)?;
        let row = rows.header.dialect.split(&text[..window.min(text.len())]);
        let length = row.written.len();
        if length == window && window > options.record_bytes_max {
            let place = Unit::Row.at(rows.place.number + 1);
            let too_long = too_long(Unit::Row, options.record_bytes_max);
            return Err(unreadable(format!("{place}: {too_long}, or {STRAY_QUOTE}")));
        } else if length == window {
            window = (2 * window).min(options.record_bytes_max + AHEAD_BYTES);
        } else if !rows.drops_quoting(&row) {
            let after = &text[length..text.len().min(length + AHEAD_BYTES)];
            if let Some(record) = rows.judge(&row, after)? {
                sink(record, false)?;
            }
            input.consume(length);
            window = AHEAD_BYTES;
        }
    }
    Ok(())
}

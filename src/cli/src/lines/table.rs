//! Reads tables as spreadsheets and database shells save them.
//!
//! Invariant: it holds one row and a bounded part of what follows.

use super::header::TableHeader;
use super::options::InputOptions;
use super::record::{InputRecord, Unit, too_long};
use super::rows::{RowJudge, STRAY_QUOTE, TITLE_BYTES_MAX};
use super::source::{BUFFER_BYTES, Source, read_more, unreadable};
use std::io;

pub struct TableReader {
    /// None after its end.
    source: Option<Source>,
    buffer: Vec<u8>,
    /// Of the next row in the buffer.
    offset: usize,
    rows: RowJudge,
}

impl TableReader {
    /// The header is at `offset` of the source.
    pub fn new(
        mut source: Source,
        offset: usize,
        header: TableHeader,
        options: &InputOptions,
    ) -> io::Result<Self> {
        let mut start = Vec::new();
        read_more(&mut source, &mut start, offset + header.bytes)?;
        let (above, written) = start.split_at(offset);
        Ok(Self {
            source: Some(source),
            buffer: Vec::new(),
            offset: 0,
            rows: RowJudge::new(above, written, header, options)?,
        })
    }

    pub fn read(&mut self) -> io::Result<Option<InputRecord>> {
        loop {
            let text = &self.buffer[self.offset..];
            let row = self.rows.header.dialect.split(text);
            let after = &text[row.written.len()..];
            if let Some(source) = self
                .source
                .as_mut()
                .filter(|_| after.len() < TITLE_BYTES_MAX)
            {
                let bytes_max = self.rows.options.record_bytes_max;
                let Some(room) = (bytes_max + BUFFER_BYTES).checked_sub(text.len()) else {
                    let place = Unit::Row.at(self.rows.place.number + 1);
                    let too_long = too_long(Unit::Row, bytes_max);
                    return Err(unreadable(format!("{place}: {too_long}, or {STRAY_QUOTE}")));
                };
                let more = text.len().min(room).max(BUFFER_BYTES);
                self.buffer.drain(..std::mem::take(&mut self.offset));
                if !read_more(source, &mut self.buffer, more)? {
                    self.source = None;
                }
            } else if text.is_empty() {
                return Ok(None);
            } else if !self.rows.drops_quoting(&row) {
                self.offset += row.written.len();
                if let Some(record) = self
                    .rows
                    .judge(&row, &after[..after.len().min(TITLE_BYTES_MAX)])?
                {
                    return Ok(Some(record));
                }
            }
        }
    }
}

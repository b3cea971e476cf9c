//! Splits JSON Lines. A line ends with LF, CRLF or CR.

use super::record::{InputRecord, RecordBytes, Unit};
use super::source::{BUFFER_BYTES, Source, buffered};
use std::io::{self, BufRead as _, BufReader};

pub struct LineReader {
    source: BufReader<Source>,
    bytes_max: usize,
    number: u64,
    /// The last line ended with CR, so an LF that follows belongs to it.
    is_after_cr: bool,
}

impl LineReader {
    pub fn new(source: Source, bytes_max: usize) -> Self {
        Self {
            source: BufReader::with_capacity(BUFFER_BYTES, source),
            bytes_max,
            number: 0,
            is_after_cr: false,
        }
    }

    pub fn read(&mut self) -> io::Result<Option<InputRecord>> {
        while let Some(line) = self.read_line()? {
            self.number += 1;
            if let Some(record) = line.finish(Unit::Line.at(self.number)) {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// Whether `read` has a line without reading more, which could wait for a pipe.
    pub fn has_buffered_line(&self) -> bool {
        let mut text = self
            .source
            .buffer()
            .iter()
            .skip_while(|byte| !byte.is_ascii_graphic());
        text.any(|byte| matches!(byte, b'\n' | b'\r'))
    }

    fn read_line(&mut self) -> io::Result<Option<RecordBytes>> {
        let mut line = RecordBytes::new(self.bytes_max);
        loop {
            let buffer = buffered(&mut self.source)?;
            if buffer.is_empty() {
                return Ok(line.last().map(|_| line));
            }
            if std::mem::take(&mut self.is_after_cr) && buffer[0] == b'\n' {
                self.source.consume(1);
                continue;
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let length = end.unwrap_or(buffer.len());
            line.push(&buffer[..length]);
            if let Some(end) = end {
                self.is_after_cr = buffer[end] == b'\r';
                self.source.consume(end + 1);
                return Ok(Some(line));
            }
            self.source.consume(length);
        }
    }
}

//! A file or a pipe as UTF-8, with as much of it held in memory as a parser needs to look ahead.
//!
//! Invariant: no character is replaced. Bytes that should be UTF-8 are passed on unchecked, so that a bad one fails only its record.

use super::record::{InputRecord, RecordOrigin, Unit, is_line_end, not_text, record_text};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use flate2::read::MultiGzDecoder;
use std::io::{self, Cursor, ErrorKind, Read};

pub const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// The lines in so many bytes can be handed over together.
pub const BUFFER_BYTES: usize = 64 * 1024;
/// Enough to recognise every format below.
const MAGIC_BYTES: u64 = 4;
const GZIP: &[u8] = b"\x1f\x8b";
const OTHER_FORMATS: [(&[u8], &str); 5] = [
    (
        b"PK\x03\x04",
        "it is a zip archive or a workbook; unpack it, or save the sheet as CSV",
    ),
    (
        b"\xd0\xcf\x11\xe0",
        "it is a workbook; save the sheet as CSV",
    ),
    (
        b"\x28\xb5\x2f\xfd",
        "it is compressed with zstd; unpack it, or use gzip",
    ),
    (
        b"\xfd7zX",
        "it is compressed with xz; unpack it, or use gzip",
    ),
    (
        b"BZh",
        "it is compressed with bzip2; unpack it, or use gzip",
    ),
];

pub type Source = Box<dyn Read + Send>;

pub struct InputText {
    /// None after its end, because a terminal reports that only once.
    source: Option<Source>,
    /// None for UTF-8.
    decoder: Option<Decoder>,
    buffer: Vec<u8>,
    /// Of the first byte in the buffer that has not been consumed.
    start: usize,
    /// The line of that byte.
    line: u64,
    is_after_cr: bool,
}

impl InputText {
    /// Unpacks gzip. `named` is the encoding of a text without a byte order mark.
    pub fn open(source: Source, named: Option<&'static Encoding>) -> io::Result<Self> {
        let (mut magic, mut source) = first_bytes(source)?;
        if magic.starts_with(GZIP) {
            (magic, source) = first_bytes(Box::new(MultiGzDecoder::new(source)))?;
        }
        if let Some((_, advice)) = OTHER_FORMATS.iter().find(|it| magic.starts_with(it.0)) {
            return Err(unreadable(*advice));
        }
        let encoding = match (Encoding::for_bom(&magic), &magic[..]) {
            (Some((marked, _)), _) => marked,
            // Next to an ASCII character, a zero shows UTF-16 even without its mark.
            (None, [1..=127, 0, ..]) => UTF_16LE,
            (None, [0, 1..=127, ..]) => UTF_16BE,
            (None, _) => named.unwrap_or(UTF_8),
        };
        Ok(Self {
            source: Some(source),
            decoder: (encoding != UTF_8).then(|| encoding.new_decoder_with_bom_removal()),
            buffer: Vec::new(),
            start: 0,
            line: 1,
            is_after_cr: false,
        })
    }

    /// The bytes that have been read, but not consumed.
    pub fn held(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// The number of the line that continues at this offset of the held bytes.
    pub fn line_at(&self, offset: usize) -> u64 {
        let mut line = self.line;
        let mut is_after_cr = self.is_after_cr;
        for &byte in &self.held()[..offset] {
            line += u64::from(byte == b'\r' || (byte == b'\n' && !is_after_cr));
            is_after_cr = byte == b'\r';
        }
        line
    }

    /// The next bytes; fewer than `length` only at the end.
    pub fn peek(&mut self, length: usize) -> io::Result<&[u8]> {
        while self.held().len() < length && self.fill()? {}
        Ok(&self.held()[..length.min(self.held().len())])
    }

    /// Reads once more. False if the source had already ended.
    pub fn fill(&mut self) -> io::Result<bool> {
        let Some(source) = &mut self.source else {
            return Ok(false);
        };
        self.buffer.drain(..std::mem::take(&mut self.start));
        let mut chunk = vec![0; BUFFER_BYTES];
        match source.read(&mut chunk) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(true),
            length => chunk.truncate(length?),
        }
        if chunk.is_empty() {
            self.source = None;
        }
        let Some(decoder) = &mut self.decoder else {
            self.buffer.append(&mut chunk);
            return Ok(true);
        };
        let room = decoder.max_utf8_buffer_length_without_replacement(chunk.len());
        let mut text = String::with_capacity(room.unwrap_or_default());
        let (result, _) =
            decoder.decode_to_string_without_replacement(&chunk, &mut text, chunk.is_empty());
        self.buffer.extend_from_slice(text.as_bytes());
        if result != DecoderResult::InputEmpty {
            let encoding = decoder.encoding().name();
            let line = Unit::Line.at(self.line_at(self.held().len()));
            return Err(unreadable(not_text(&line.to_string(), encoding)));
        }
        Ok(true)
    }

    /// Drops held bytes, at least one.
    pub fn consume(&mut self, length: usize) {
        self.line = self.line_at(length);
        self.is_after_cr = self.held()[..length].ends_with(b"\r");
        self.start += length;
    }

    /// Consumes white space, byte order marks and Ctrl-Z, and returns the byte that follows.
    pub fn next_byte(&mut self) -> io::Result<Option<u8>> {
        loop {
            match self.peek(1)?.first().copied() {
                Some(byte) if byte.is_ascii_whitespace() || byte == 0x1a => self.consume(1),
                Some(0xef) if self.peek(3)? == BYTE_ORDER_MARK => self.consume(3),
                next => return Ok(next),
            }
        }
    }

    /// The next line that is not blank, and its length, which exceeds `bytes_max` if the line does.
    pub fn peek_line(&mut self, bytes_max: usize) -> io::Result<Option<(InputRecord, usize)>> {
        while self.next_byte()?.is_some() {
            let mut length = 0;
            while length <= bytes_max && self.peek(length + 1)?.len() > length {
                let rest = &self.held()[length..];
                match rest.iter().position(is_line_end) {
                    Some(0) => break,
                    end => length += end.unwrap_or(rest.len()),
                }
            }
            let record = InputRecord {
                place: Unit::Line.at(self.line),
                origin: RecordOrigin::Json,
                text: record_text(&self.held()[..length], Unit::Line, bytes_max),
            };
            if record.text.as_deref() != Ok("") {
                return Ok(Some((record, length)));
            }
            self.consume(length);
        }
        Ok(None)
    }

    /// Consumes the rest of a line of any length, without holding it.
    pub fn skip_line(&mut self) -> io::Result<()> {
        while self.peek(1)?.first().is_some_and(|it| !is_line_end(it)) {
            let end = self.held().iter().position(is_line_end);
            self.start += end.unwrap_or(self.held().len());
            self.is_after_cr = false;
        }
        Ok(())
    }

    /// Whether the next line is not here yet, so that reading it could wait for a pipe.
    pub fn may_wait(&self) -> bool {
        !self.held().trim_ascii_start().iter().any(is_line_end)
    }
}

/// A fault of the input after which no further record can be found.
pub fn unreadable(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message.into())
}

/// The bytes that show a format, and a source that still begins with them.
fn first_bytes(mut source: Source) -> io::Result<(Vec<u8>, Source)> {
    let mut magic = Vec::new();
    if (source.by_ref().take(MAGIC_BYTES).read_to_end(&mut magic)? as u64) < MAGIC_BYTES {
        source = Box::new(io::empty());
    }
    Ok((magic.clone(), Box::new(Cursor::new(magic).chain(source))))
}

//! Splits a file or a pipe into numbered lines of text, however it was saved.
//!
//! Recognises gzip and the encodings of `rejoin_system::text` by their first bytes. A line ends with LF, CRLF or CR.
//!
//! Invariant: it holds one line at a time, and never returns a line that a read error has cut short.

use flate2::read::MultiGzDecoder;
use rejoin_core::limits::OBJECT_BYTES_MAX;
use rejoin_system::text::TextEncoding;
use std::io::{self, BufRead as _, BufReader, Cursor, ErrorKind, Read};

/// Room for the largest key with all its siblings, even if every byte is escaped.
const LINE_BYTES_MAX: usize = 3 * OBJECT_BYTES_MAX;
/// The lines in so many bytes can be handed over together.
const BUFFER_BYTES: usize = 64 * 1024;
/// How much UTF-16 is converted at a time.
const CHUNK_BYTES: u64 = 8 * 1024;
/// Enough to recognise every format below.
const MAGIC_BYTES: u64 = 4;
const GZIP: &[u8] = b"\x1f\x8b";
const OTHER_ARCHIVES: [(&[u8], &str); 4] = [
    (b"PK\x03\x04", "zip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zX", "xz"),
    (b"BZh", "bzip2"),
];

type Source = Box<dyn Read + Send>;

/// A line that is not blank.
#[derive(Debug, PartialEq, Eq)]
pub struct InputLine {
    /// Counted from 1, as an editor counts.
    pub number: u64,
    /// Without the white space around it; or why it cannot be read.
    pub text: Result<String, String>,
}

pub struct LineReader {
    source: BufReader<Source>,
    number: u64,
    /// The last line ended with CR, so an LF that follows belongs to it.
    is_after_cr: bool,
}

impl LineReader {
    pub fn new(source: Source) -> io::Result<Self> {
        let (mut start, mut source) = peek(source)?;
        if start.starts_with(GZIP) {
            (start, source) = peek(Box::new(MultiGzDecoder::new(source)))?;
        }
        if let Some((_, name)) = OTHER_ARCHIVES.iter().find(|it| start.starts_with(it.0)) {
            let message = format!("it is compressed with {name}; unpack it, or use gzip");
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }
        let encoding = match start[..] {
            // JSON begins with an ASCII character, so UTF-16 shows even without its mark.
            [1..=127, 0, ..] => TextEncoding::Utf16Le,
            [0, 1..=127, ..] => TextEncoding::Utf16Be,
            _ => TextEncoding::detect(&start).0,
        };
        if encoding != TextEncoding::Utf8 {
            source = Box::new(Utf16Reader {
                source,
                encoding,
                converted: Cursor::default(),
            });
        }
        Ok(Self {
            source: BufReader::with_capacity(BUFFER_BYTES, source),
            number: 0,
            is_after_cr: false,
        })
    }

    pub fn next_line(&mut self) -> io::Result<Option<InputLine>> {
        while let Some(bytes) = self.read_line()? {
            self.number += 1;
            let text = decode(&bytes);
            if text.as_deref() != Ok("") {
                let number = self.number;
                return Ok(Some(InputLine { number, text }));
            }
        }
        Ok(None)
    }

    /// Whether `next_line` has a line without reading more, which could wait for a pipe.
    pub fn has_buffered_line(&self) -> bool {
        let mut text = self
            .source
            .buffer()
            .iter()
            .skip_while(|byte| !byte.is_ascii_graphic());
        text.any(|byte| matches!(byte, b'\n' | b'\r'))
    }

    /// Keeps at most one byte more than the limit.
    fn read_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        loop {
            let buffer = match self.source.fill_buf() {
                Ok([]) => return Ok(Some(line).filter(|line| !line.is_empty())),
                Ok(buffer) => buffer,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            if std::mem::take(&mut self.is_after_cr) && buffer[0] == b'\n' {
                self.source.consume(1);
                continue;
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let length = end.unwrap_or(buffer.len());
            line.extend_from_slice(&buffer[..length.min(LINE_BYTES_MAX + 1 - line.len())]);
            if let Some(end) = end {
                self.is_after_cr = buffer[end] == b'\r';
                self.source.consume(end + 1);
                return Ok(Some(line));
            }
            self.source.consume(length);
        }
    }
}

fn decode(line: &[u8]) -> Result<String, String> {
    if line.len() > LINE_BYTES_MAX {
        return Err(format!("the line is longer than {LINE_BYTES_MAX} bytes"));
    }
    let text = std::str::from_utf8(line)
        .map_err(|_| "the line is not valid UTF-8; save the file as UTF-8".to_owned())?;
    // Files that were joined have a byte order mark in the middle, and DOS tools end a file with Ctrl-Z.
    let is_padding = |it: char| it.is_whitespace() || matches!(it, '\u{feff}' | '\u{1a}');
    Ok(text.trim_matches(is_padding).to_owned())
}

/// The first bytes of a source, and a source that still begins with them.
fn peek(mut source: Source) -> io::Result<(Vec<u8>, Source)> {
    let mut start = Vec::new();
    source.by_ref().take(MAGIC_BYTES).read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(source))))
}

/// Converts UTF-16 to UTF-8.
struct Utf16Reader {
    source: Source,
    encoding: TextEncoding,
    converted: Cursor<Vec<u8>>,
}

impl Utf16Reader {
    fn convert_chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = Vec::new();
        // The second read completes a surrogate pair that the end of the chunk has split.
        for length in [CHUNK_BYTES, 2] {
            self.source.by_ref().take(length).read_to_end(&mut chunk)?;
            if let Ok(text) = self.encoding.decode(&chunk) {
                return Ok(text.into_owned().into_bytes());
            }
        }
        let message = "it is not valid UTF-16; save it as UTF-8";
        Err(io::Error::new(ErrorKind::InvalidData, message))
    }
}

impl Read for Utf16Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.converted.fill_buf()?.is_empty() {
            self.converted = Cursor::new(self.convert_chunk()?);
        }
        self.converted.read(buffer)
    }
}

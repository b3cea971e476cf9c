//! Turns a file or a pipe into UTF-8, however it was saved.
//!
//! Recognises gzip and the encodings of `rejoin_system::text` by their first bytes.
//!
//! Invariant: no character is replaced, and no other encoding is guessed.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use flate2::read::MultiGzDecoder;
use rejoin_system::text::TextEncoding;
use std::io::{self, BufRead as _, BufReader, Cursor, ErrorKind, Read};

/// The lines in so many bytes can be handed over together.
pub const BUFFER_BYTES: usize = 64 * 1024;
/// Enough to recognise every format below.
const MAGIC_BYTES: usize = 4;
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

/// Unpacks and converts a source. `named` is the encoding of a text without a byte order mark.
pub fn text(source: Source, named: Option<&'static Encoding>) -> io::Result<Source> {
    let has_magic = |start: &[u8]| start.len() >= MAGIC_BYTES;
    let (mut start, mut source) = peek(source, has_magic)?;
    if start.starts_with(GZIP) {
        (start, source) = peek(Box::new(MultiGzDecoder::new(source)), has_magic)?;
    }
    if let Some((_, advice)) = OTHER_FORMATS.iter().find(|it| start.starts_with(it.0)) {
        return Err(unreadable(*advice));
    }
    let encoding = match (&start[..], TextEncoding::detect(&start)) {
        // JSON begins with an ASCII character, so UTF-16 shows even without its mark.
        ([1..=127, 0, ..], _) | (_, (TextEncoding::Utf16Le, _)) => UTF_16LE,
        ([0, 1..=127, ..], _) | (_, (TextEncoding::Utf16Be, _)) => UTF_16BE,
        (_, (TextEncoding::Utf8, 0)) => named.unwrap_or(UTF_8),
        _ => UTF_8,
    };
    if encoding == UTF_8 {
        return Ok(source);
    }
    Ok(Box::new(Converter {
        source: BufReader::new(source),
        decoder: Some(encoding.new_decoder_with_bom_removal()),
        converted: Cursor::default(),
    }))
}

/// The first bytes of a source, and a source that still begins with them. It reads until they are enough or fill a buffer.
pub fn peek(source: Source, is_enough: impl Fn(&[u8]) -> bool) -> io::Result<(Vec<u8>, Source)> {
    let mut source = BufReader::with_capacity(BUFFER_BYTES, source);
    let mut start = Vec::new();
    while start.len() < BUFFER_BYTES && !is_enough(&start) {
        let more = buffered(&mut source)?;
        // A terminal has to be told of its end only once.
        if more.is_empty() {
            return Ok((start.clone(), Box::new(Cursor::new(start))));
        }
        start.extend_from_slice(more);
        source.consume(source.buffer().len());
    }
    let whole = Cursor::new(start.clone()).chain(source.into_inner());
    Ok((start, Box::new(whole)))
}

/// Like `peek`, for so many bytes.
pub fn peek_far(mut source: Source, bytes: usize) -> io::Result<(Vec<u8>, Source)> {
    let mut start = Vec::new();
    if !read_more(&mut source, &mut start, bytes)? {
        source = Box::new(io::empty());
    }
    Ok((start.clone(), Box::new(Cursor::new(start).chain(source))))
}

/// Appends so many bytes; false if the source ends before that.
pub fn read_more(source: &mut Source, buffer: &mut Vec<u8>, bytes: usize) -> io::Result<bool> {
    Ok(source.take(bytes as u64).read_to_end(buffer)? == bytes)
}

/// The next bytes; none at the end.
pub fn buffered(source: &mut BufReader<Source>) -> io::Result<&[u8]> {
    while let Err(error) = source.fill_buf() {
        if error.kind() != ErrorKind::Interrupted {
            return Err(error);
        }
    }
    Ok(source.buffer())
}

/// A fault of the input after which no further record can be found.
pub fn unreadable(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message.into())
}

struct Converter {
    source: BufReader<Source>,
    /// None after the end.
    decoder: Option<Decoder>,
    converted: Cursor<Vec<u8>>,
}

impl Converter {
    fn convert_chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; BUFFER_BYTES];
        while let Some(decoder) = &mut self.decoder {
            let input = buffered(&mut self.source)?;
            let is_last = input.is_empty();
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(input, &mut chunk, is_last);
            self.source.consume(read);
            if let DecoderResult::Malformed(..) = result {
                let name = decoder.encoding().name();
                return Err(unreadable(format!(
                    "it is not valid {name}; save it as UTF-8"
                )));
            }
            if is_last {
                self.decoder = None;
            }
            if written > 0 {
                chunk.truncate(written);
                return Ok(chunk);
            }
        }
        Ok(Vec::new())
    }
}

impl Read for Converter {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.converted.fill_buf()?.is_empty() {
            self.converted = Cursor::new(self.convert_chunk()?);
        }
        self.converted.read(buffer)
    }
}

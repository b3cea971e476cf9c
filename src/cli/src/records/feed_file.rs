//! Appends the pages of a feed to standard output when that is a regular file.
//!
//! A full disk, a kill or a power loss can leave half a line. No cursor covers it, so its change is delivered again.
//!
//! Invariant: a page starts on a new line, and nothing is removed but an unfinished line of a feed at the file's end.

use crate::streams;
use rustix::fs::{FlockOperation, fcntl_lock};
use serde::de::IgnoredAny;
use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

/// How much of the file is read at a time. It holds a line's escaped key and the field after it.
const BLOCK_BYTES: u64 = 32 * 1024;

pub struct FeedFile {
    writer: File,
    /// The shell opens the file only for writing. None if we may not read it.
    reader: Option<File>,
    /// This run or an earlier one may have written to the file. Until then, all of it is somebody else's.
    has_written: bool,
}

impl FeedFile {
    /// None if standard output is not a regular file.
    pub fn open(cursor_file: Option<&Path>) -> io::Result<Option<Self>> {
        let Some(mut writer) = streams::regular_file()? else {
            return Ok(None);
        };
        let own = writer.metadata()?;
        let cursor = cursor_file.and_then(|path| path.metadata().ok());
        if cursor
            .as_ref()
            .is_some_and(|it| (it.dev(), it.ino()) == (own.dev(), own.ino()))
        {
            return Err(io::Error::other(
                "it is also the cursor file; give --cursor-file another name",
            ));
        }
        let reader = File::open(streams::OUTPUT_PATH).ok();
        // An empty line does less harm than a change that is glued to half a line.
        if reader.is_none() && writer.seek(SeekFrom::End(0))? > 0 {
            writer.write_all(b"\n")?;
        }
        Ok(Some(Self {
            writer,
            reader,
            has_written: cursor.is_some(),
        }))
    }

    pub fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        // Followers of several slices may share the file, and a page that is being written looks unfinished.
        // Not `flock`, which a script may hold around this command.
        let is_locked = fcntl_lock(&self.writer, FlockOperation::LockExclusive).is_ok();
        let written = self.end_line(is_locked && self.has_written).and_then(|()| {
            self.has_written = true;
            self.writer.seek(SeekFrom::End(0))?;
            self.writer.write_all(lines)
        });
        if written.is_err() {
            // If this fails too, the next run does it.
            let _ = self.end_line(is_locked && self.has_written);
        }
        if is_locked {
            fcntl_lock(&self.writer, FlockOperation::Unlock)?;
        }
        written
    }

    /// Removes a last line that a feed left unfinished, and adds a missing line feed to any other.
    fn end_line(&mut self, may_truncate: bool) -> io::Result<()> {
        let Some(reader) = &self.reader else {
            return Ok(());
        };
        let end = self.writer.seek(SeekFrom::End(0))?;
        let start = line_start(reader, end)?;
        if start == end {
            return Ok(());
        }
        // Other programs do not take the lock, and an append-only file cannot be truncated.
        if may_truncate
            && is_unfinished(reader, start)?
            && self.writer.metadata()?.len() == end
            && self.writer.set_len(start).is_ok()
        {
            return self.writer.seek(SeekFrom::End(0)).map(drop);
        }
        self.writer.write_all(b"\n")
    }
}

/// The offset after the last line feed before `end`, or 0.
fn line_start(file: &File, mut end: u64) -> io::Result<u64> {
    let mut block = vec![0; BLOCK_BYTES as usize];
    while end > 0 {
        let start = end.saturating_sub(BLOCK_BYTES);
        // Log rotation may have shortened the file.
        let length = file.read_at(&mut block[..(end - start) as usize], start)?;
        if let Some(index) = block[..length].iter().rposition(|&byte| byte == b'\n') {
            return Ok(start + index as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}

/// Whether the rest of the file begins like a line of a feed, but is no whole one.
fn is_unfinished(mut file: &File, start: u64) -> io::Result<bool> {
    let mut head = Vec::new();
    file.seek(SeekFrom::Start(start))?;
    file.take(BLOCK_BYTES).read_to_end(&mut head)?;
    let rest = BufReader::new(head.as_slice().chain(file));
    let mut values = serde_json::Deserializer::from_reader(rest).into_iter::<IgnoredAny>();
    Ok(begins_like_feed(&head) && matches!(values.next(), Some(Err(error)) if !error.is_io()))
}

/// Whether `line::write_changes` can begin a line with these bytes.
fn begins_like_feed(head: &[u8]) -> bool {
    // After a power loss, some file systems show zeros for what was not written.
    let head = head.split(|&byte| byte == 0).next().unwrap_or(head);
    let agrees = |bytes: &[u8], text: &str| bytes.iter().zip(text.as_bytes()).all(|(a, b)| a == b);
    let is_change = |opening: &str| {
        let mut rest = head.iter().skip(opening.len()).copied();
        while rest.find(|&byte| byte == b'"' || byte == b'\\') == Some(b'\\') {
            rest.next();
        }
        agrees(head, opening) && agrees(&Vec::from_iter(rest), ",\"partition\":")
    };
    agrees(head, "{\"reset\":")
        || agrees(head, "{\"reset_done\":")
        || is_change("{\"key\":\"")
        || is_change("{\"key_base64\":\"")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::line::write_changes;
    use bytes::Bytes;
    use rejoin_wire::proto::v1 as proto;

    fn appended(before: &[u8], has_written: bool) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), before).unwrap();
        let mut output = FeedFile {
            writer: file.reopen().unwrap(),
            reader: Some(file.reopen().unwrap()),
            has_written,
        };
        output.append(b"next\n").unwrap();
        std::fs::read_to_string(file.path()).unwrap()
    }

    #[test]
    fn line_that_is_cut_at_any_byte_is_removed() {
        let change = |key: &'static [u8]| proto::FeedChange {
            key: Bytes::from_static(key),
            deleted: true,
            ..proto::FeedChange::default()
        };
        let page = proto::ChangesResponse {
            resets: vec![17],
            changes: vec![change("é\"\\".as_bytes()), change(b"\xff")],
            resets_done: vec![17],
            ..proto::ChangesResponse::default()
        };
        for line in write_changes(&page).lines() {
            for length in 0..line.len() {
                for zeros in ["", "\0\0"] {
                    let half = &line.as_bytes()[..length];
                    let before = ["first\n".as_bytes(), half, zeros.as_bytes()].concat();
                    assert_eq!(appended(&before, true), "first\nnext\n", "{line} {length}");
                }
            }
        }
    }

    #[test]
    fn foreign_text_and_whole_lines_are_kept() {
        for (text, has_written) in [
            ("a note", true),
            (r#"{"key":"a","value":"of a plain exp"#, true),
            (r#"{"key":"a","partition":1,"deleted":true}"#, true),
            (r#"{"key":"a"#, false),
        ] {
            assert_eq!(
                appended(text.as_bytes(), has_written),
                format!("{text}\nnext\n")
            );
        }
    }
}

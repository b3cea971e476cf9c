//! Looks for damage in the part of the log that sled is about to replay, before sled changes the file.
//!
//! sled treats damage in two ways, and reports neither. In the last segments, the *tail*, it ends the log there and zeroes the
//! rest; the witness notices that. In an earlier segment it skips to the next one, which leaves a hole that no sync number shows.
//! A crash can damage an earlier segment too, but only one that sled had freed and begun to reuse.
//!
//! Invariant: a hole is reported only in a segment that still holds the latest state of a page, so never after a mere crash.

use super::extent::SEGMENT_BYTES;
use super::log_format::{
    LAST_MESSAGE_OFFSET, MessageKind, SEGMENT_HEADER_BYTES, SegmentHeader, messages,
};
use crate::folder::DISCARDED_LOG;
use rejoin_system::files;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// A segment whose header was not written yet may be this far ahead of the others; sled has only a few open at a time.
const SEGMENTS_AHEAD_MAX: u64 = 16;

/// The log file, and what its segment headers say.
struct Log {
    file: File,
    length: u64,
    /// By position in the file; `None` where the header is damaged, or was never written.
    headers: Vec<Option<SegmentHeader>>,
    segment_max: u64,
}

/// A segment that sled would replay.
struct Segment {
    offset: u64,
    number: u64,
    /// The offset in the file at which sled stops reading it too early.
    stops_at: Option<u64>,
    /// Whether intact messages follow that offset.
    has_more: bool,
}

/// Describes the hole in the log of the database in `folder`, if there is one. Copies a tail that sled is about to zero to
/// [`DISCARDED_LOG`]: it may hold the only copy of a write.
pub fn find_hole(folder: &Path) -> io::Result<Option<String>> {
    let log = match Log::open(&folder.join("db")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let first = first_replayed(folder)?;
    let stable_before = log.headers.iter().flatten().map(|h| h.stable_before);
    let tail_start = stable_before.fold(first, u64::max);
    let segments = log.segments_from(first)?;
    let (stable, tail) = segments.split_at(segments.partition_point(|s| s.number < tail_start));
    let mut replaced = None;
    for segment in stable {
        let Some(offset) = segment.stops_at else {
            continue;
        };
        if log.length < segment.offset + LAST_MESSAGE_OFFSET as u64 {
            return Ok(Some(format!("its log was cut at byte {}", log.length)));
        }
        let replaced = match &mut replaced {
            Some(replaced) => replaced,
            empty => empty.insert(log.last_replacements(&segments)?),
        };
        if log.is_in_use(segment, replaced)? {
            return Ok(Some(format!("its log is damaged at byte {offset}")));
        }
    }
    if let Some(torn) = tail.iter().position(|segment| segment.stops_at.is_some())
        && (tail[torn].has_more || torn + 1 < tail.len())
        && let Err(error) = log.copy(&tail[torn..], &folder.join(DISCARDED_LOG))
    {
        tracing::warn!(%error, "the unreadable end of the log could not be copied");
    }
    Ok(None)
}

/// The segment in which sled's latest snapshot ends; its name has that position.
fn first_replayed(folder: &Path) -> io::Result<u64> {
    let mut position = 0;
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let digits = name.to_str().and_then(|name| name.strip_prefix("snap."));
        let named = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
        position = position.max(named.unwrap_or(0));
    }
    Ok(position / SEGMENT_BYTES as u64)
}

impl Log {
    fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let mut log = Self {
            length: file.metadata()?.len(),
            file,
            headers: Vec::new(),
            segment_max: 0,
        };
        for offset in (0..log.length).step_by(SEGMENT_BYTES) {
            let header = SegmentHeader::decode(&log.read(offset, SEGMENT_HEADER_BYTES)?);
            log.headers.push(header);
        }
        let highest = log.headers.iter().flatten().map(|h| h.number).max();
        log.segment_max = highest.unwrap_or(0) + SEGMENTS_AHEAD_MAX;
        Ok(log)
    }

    /// Up to `bytes_max` bytes; fewer at the end of the file.
    fn read(&self, offset: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (self.length - offset).min(bytes_max as u64) as usize];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    /// The segments from this number on, in the order of the log.
    fn segments_from(&self, first: u64) -> io::Result<Vec<Segment>> {
        let mut segments = Vec::new();
        for (header, offset) in self.headers.iter().zip((0..).step_by(SEGMENT_BYTES)) {
            let segment = match header {
                Some(header) if header.number < first => None,
                Some(header) => Some(self.examine(offset, header.number)?),
                None => self.examine_without_header(offset)?,
            };
            segments.extend(segment.filter(|segment| segment.number >= first));
        }
        segments.sort_by_key(|segment| segment.number);
        Ok(segments)
    }

    fn examine(&self, offset: u64, number: u64) -> io::Result<Segment> {
        let bytes = self.read(offset, SEGMENT_BYTES)?;
        let mut segment = Segment {
            offset,
            number,
            stops_at: None,
            has_more: false,
        };
        let mut next = SEGMENT_HEADER_BYTES;
        for message in messages(&bytes, self.segment_max).filter(|m| m.segment == number) {
            if message.start != next {
                segment.has_more = true;
                break;
            }
            if message.kind == MessageKind::Cap || message.end >= LAST_MESSAGE_OFFSET {
                return Ok(segment);
            }
            next = message.end;
        }
        segment.stops_at = Some(offset + next as u64);
        Ok(segment)
    }

    /// sled ignores such a segment. Its messages tell which one it was.
    fn examine_without_header(&self, offset: u64) -> io::Result<Option<Segment>> {
        let bytes = self.read(offset, SEGMENT_BYTES)?;
        let is_elsewhere = |number| self.headers.iter().flatten().any(|h| h.number == number);
        let first = messages(&bytes, self.segment_max).next();
        Ok(first
            .filter(|message| !is_elsewhere(message.segment))
            .map(|message| Segment {
                offset,
                number: message.segment,
                stops_at: Some(offset),
                has_more: true,
            }))
    }

    /// For each page, the last segment that replaces it.
    fn last_replacements(&self, segments: &[Segment]) -> io::Result<HashMap<u64, u64>> {
        let mut replaced = HashMap::new();
        for segment in segments {
            for kind in self.kinds(segment)? {
                if let MessageKind::Replace(page) = kind {
                    replaced.insert(page, segment.number);
                }
            }
        }
        Ok(replaced)
    }

    /// sled frees a segment only after later ones have replaced all of its pages.
    fn is_in_use(&self, segment: &Segment, replaced: &HashMap<u64, u64>) -> io::Result<bool> {
        Ok(self.kinds(segment)?.iter().any(|kind| match kind {
            MessageKind::Replace(page) | MessageKind::Link(page) => replaced
                .get(page)
                .is_none_or(|last| *last <= segment.number),
            MessageKind::Cap | MessageKind::Other => false,
        }))
    }

    fn kinds(&self, segment: &Segment) -> io::Result<Vec<MessageKind>> {
        let bytes = self.read(segment.offset, SEGMENT_BYTES)?;
        Ok(messages(&bytes, self.segment_max)
            .filter(|message| message.segment == segment.number)
            .map(|message| message.kind)
            .collect())
    }

    fn copy(&self, segments: &[Segment], to: &Path) -> io::Result<()> {
        let mut options = files::options();
        let mut file = options.write(true).create(true).truncate(true).open(to)?;
        for segment in segments {
            file.write_all(&self.read(segment.offset, SEGMENT_BYTES)?)?;
        }
        file.sync_all()
    }
}

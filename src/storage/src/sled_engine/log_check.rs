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
use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// A segment whose header was not written yet may be this far ahead of the others; sled has only a few open at a time.
const SEGMENTS_AHEAD_MAX: u64 = 16;

/// What opening sled would do to its log.
pub struct LogReport {
    /// Describes damage that sled would skip.
    pub hole: Option<String>,
    /// Whether the hole is at the start of the tail. Then sled zeroes all that was written since its snapshot.
    pub discards_all: bool,
    /// The number of the tail's first segment.
    pub tail_start: u64,
    /// The offsets of the tail's segments, and of the earlier ones that sled would not read to their end.
    pub endangered: Vec<u64>,
    /// Whether it would discard intact messages. They may hold the only copy of a write.
    pub has_unread_messages: bool,
}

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

/// Reads the log of the closed database in `folder`.
pub fn examine(folder: &Path) -> io::Result<LogReport> {
    let log = Log::open(&folder.join("db"))?;
    let first = first_replayed(folder)?;
    let stable_before = log.headers.iter().flatten().map(|h| h.stable_before);
    let tail_start = stable_before.fold(first, u64::max);
    let segments = log.segments_from(first)?;
    let (stable, tail) = segments.split_at(segments.partition_point(|s| s.number < tail_start));
    // A header names this segment only after that has reached the disk, so no crash leaves it without its own.
    let has_header = log.headers.iter().flatten().any(|h| h.number == tail_start);
    let discards_all = tail_start > first && !has_header;
    let hole = if discards_all {
        Some(format!(
            "segment {tail_start} of its log is damaged or gone"
        ))
    } else {
        find_hole(&log, stable, &segments)?
    };
    let is_tail_unread = tail.iter().zip(0..).any(|(segment, index)| {
        let is_last = index + 1 == tail.len() as u64;
        segment.number != tail_start + index
            || (segment.stops_at.is_some() && (segment.has_more || !is_last))
    });
    let damaged = stable.iter().filter(|segment| segment.stops_at.is_some());
    Ok(LogReport {
        tail_start,
        endangered: damaged.chain(tail).map(|segment| segment.offset).collect(),
        has_unread_messages: hole.is_some() || is_tail_unread,
        hole,
        discards_all,
    })
}

/// The offsets of the segments whose header has this number or a later one.
pub fn offsets_from(folder: &Path, first: u64) -> io::Result<Vec<u64>> {
    let headers = Log::open(&folder.join("db"))?.headers;
    Ok(headers
        .iter()
        .zip((0..).step_by(SEGMENT_BYTES))
        .filter(|(header, _)| header.is_some_and(|header| header.number >= first))
        .map(|(_, offset)| offset)
        .collect())
}

/// Whether the log has all that was intact in earlier copies of its last segments, and more. Each copy comes with its offset.
pub fn has_outgrown(
    folder: &Path,
    tail_start: u64,
    copies: impl Iterator<Item = io::Result<(u64, Vec<u8>)>>,
) -> io::Result<bool> {
    let log = Log::open(&folder.join("db"))?;
    let mut added = offsets_from(folder, tail_start)?;
    let mut has_more = false;
    for copy in copies {
        let (offset, mut earlier) = copy?;
        added.retain(|other| *other != offset);
        let mut present = log.read(offset.min(log.length), SEGMENT_BYTES)?;
        for bytes in [&mut earlier, &mut present] {
            bytes.resize(SEGMENT_BYTES, 0);
        }
        let (earlier, present) = (log.intact_parts(&earlier), log.intact_parts(&present));
        if !present.is_superset(&earlier) {
            return Ok(false);
        }
        has_more |= present.len() > earlier.len();
    }
    Ok(has_more || !added.is_empty())
}

fn find_hole(log: &Log, stable: &[Segment], segments: &[Segment]) -> io::Result<Option<String>> {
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
            empty => empty.insert(log.last_replacements(segments)?),
        };
        if log.is_in_use(segment, replaced)? {
            return Ok(Some(format!("its log is damaged at byte {offset}")));
        }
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

    /// The header and the messages of a segment whose checksums hold, each with its offset.
    fn intact_parts<'a>(&self, bytes: &'a [u8]) -> HashSet<(usize, &'a [u8])> {
        let header = SegmentHeader::decode(bytes).map(|_| 0..SEGMENT_HEADER_BYTES);
        let messages = messages(bytes, self.segment_max).map(|message| message.start..message.end);
        let ranges = header.into_iter().chain(messages);
        ranges.map(|range| (range.start, &bytes[range])).collect()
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
}

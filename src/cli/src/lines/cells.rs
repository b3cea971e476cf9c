//! Splits one row of a table into cells.
//!
//! It has no state, so that the same text can be tried in several dialects. The `csv` crate cannot do that, report a stray
//! quote, or see a quote after a space.
//!
//! Invariant: a row of a text that is not empty takes at least one byte.

use super::record::is_padding;
use std::borrow::Cow;

/// As many as a sheet of Excel has.
pub const COLUMNS_MAX: usize = 16_384;

#[derive(Clone, Copy)]
pub struct TableDialect {
    pub delimiter: u8,
    pub has_quotes: bool,
    /// White space may stand before an opening quote.
    pub is_padded: bool,
    /// The byte after a backslash ends no cell and no row.
    pub has_escapes: bool,
    pub row_end: RowEnd,
}

/// Which carriage returns end a row. A line feed always does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RowEnd {
    Any,
    Lf,
    CrLf,
}

#[derive(Default)]
pub struct SplitRow<'a> {
    /// At most one more than `COLUMNS_MAX`.
    pub cells: Vec<SplitCell<'a>>,
    /// The text that was looked at, with its line end.
    pub written: &'a [u8],
    /// A quote that begins a cell does not end it. Such a cell is taken literally.
    pub has_stray_quote: bool,
}

pub struct SplitCell<'a> {
    /// With its quotes and its padding.
    pub written: &'a [u8],
    /// What stands between its quotes.
    pub quoted: Option<&'a [u8]>,
}

impl TableDialect {
    /// The first row. It may be incomplete if it takes all of the text.
    pub fn split(self, text: &[u8]) -> SplitRow<'_> {
        let end_from = |start: usize| {
            let is_end = |rest: &[u8]| rest[0] == self.delimiter || self.row_end.begins(rest);
            self.find(text, start, is_end).unwrap_or(text.len())
        };
        let mut row = SplitRow::default();
        let mut start = 0;
        let mut reach = 0;
        loop {
            let mut end = end_from(start);
            let mut quoted = None;
            // Looking for a closing quote again in the same text would take quadratic time.
            if let Some(open) = self
                .opening_quote(&text[start..end])
                .filter(|_| start >= reach)
            {
                let inside = start + open + 1;
                match self.closing_quote(text, inside) {
                    Some(close) if is_blank(&text[close + 1..end_from(close)]) => {
                        quoted = Some(&text[inside..close]);
                        end = end_from(close);
                    }
                    close => {
                        reach = close.map_or(text.len(), end_from);
                        row.has_stray_quote |= open == 0 || reach > end;
                    }
                }
            }
            let written = &text[start..end];
            if row.cells.len() <= COLUMNS_MAX || !written.is_empty() {
                row.cells.truncate(COLUMNS_MAX);
                row.cells.push(SplitCell { written, quoted });
            }
            if text.get(end) != Some(&self.delimiter) {
                row.written = &text[..reach.max(end + first_line(&text[end..]).len())];
                return row;
            }
            start = end + 1;
        }
    }

    /// The first unescaped offset from `at` on for which `is_wanted` holds. It is given the text from that offset.
    fn find(self, text: &[u8], mut at: usize, is_wanted: impl Fn(&[u8]) -> bool) -> Option<usize> {
        while at < text.len() {
            at += match &text[at..] {
                [b'\\', b'\r', b'\n', ..] if self.has_escapes && self.row_end == RowEnd::CrLf => 3,
                [b'\\', ..] if self.has_escapes => 2,
                rest if is_wanted(rest) => return Some(at),
                _ => 1,
            };
        }
        None
    }

    fn closing_quote(self, text: &[u8], mut at: usize) -> Option<usize> {
        loop {
            at = self.find(text, at, |rest| rest[0] == b'"')?;
            if text.get(at + 1) != Some(&b'"') {
                return Some(at);
            }
            at += 2;
        }
    }

    fn opening_quote(self, cell: &[u8]) -> Option<usize> {
        let at = cell.iter().position(|byte| *byte == b'"')?;
        let is_first = at == 0 || (self.is_padded && is_blank(&cell[..at]));
        (self.has_quotes && is_first).then_some(at)
    }
}

impl RowEnd {
    /// That of a line, or `Any` if it has no line feed.
    pub fn of_line(line: &[u8]) -> Self {
        match line {
            [.., b'\r', b'\n'] => Self::CrLf,
            [.., b'\n'] => Self::Lf,
            _ => Self::Any,
        }
    }

    fn begins(self, text: &[u8]) -> bool {
        matches!(
            (self, text),
            (_, [b'\n', ..]) | (Self::Any, [b'\r', ..]) | (Self::CrLf, [b'\r', b'\n', ..])
        )
    }
}

impl SplitRow<'_> {
    /// The cells that are not blank, without their padding.
    pub fn words(&self) -> impl Iterator<Item = String> {
        let words = self.cells.iter().map(SplitCell::trimmed);
        words.filter(|word| !word.is_empty())
    }

    pub fn spans_lines(&self) -> bool {
        self.written.trim_ascii().iter().any(is_line_end)
    }
}

impl SplitCell<'_> {
    /// Bytes that are not UTF-8 are replaced, so check the row before storing this.
    pub fn text(&self) -> Cow<'_, str> {
        match self.quoted {
            Some(inside) => String::from_utf8_lossy(inside).replace("\"\"", "\"").into(),
            None => String::from_utf8_lossy(self.written),
        }
    }

    pub fn trimmed(&self) -> String {
        self.text().trim_matches(is_padding).to_owned()
    }
}

/// With its end: LF, CRLF or CR.
pub fn first_line(text: &[u8]) -> &[u8] {
    match text.iter().position(is_line_end) {
        Some(end) if text[end..].starts_with(b"\r\n") => &text[..end + 2],
        Some(end) => &text[..=end],
        None => text,
    }
}

/// The lines that are not blank, without their ends.
pub fn filled_lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(is_line_end).filter(|line| !is_blank(line))
}

pub fn trimmed(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes)
        .trim_matches(is_padding)
        .to_owned()
}

pub fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

fn is_blank(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_padding))
}

//! Reads tables as spreadsheets and database shells save them, and writes each row as a JSON object of strings.
//!
//! Invariant: a row is a record, a header or a ruler, or else it is counted as ignored.

use super::cells::{SplitRow, filled_lines, first_line, trimmed};
use super::fields::is_json_number;
use super::header::{ColumnNames, TableHeader, named_delimiter};
use super::options::InputOptions;
use super::record::{InputRecord, Place, RecordOrigin, Unit, not_utf8, too_long};
use super::source::{BUFFER_BYTES, Source, read_more, unreadable};
use serde_json::Value;
use std::collections::HashMap;
use std::io;

const STRAY_QUOTE: &str = "a quote is not closed at the end of its cell; quote the whole cell and double the quotes inside it, or give --quotes text";
const TITLES: &str = "rows above a header";
/// How far below the title of a joined file its header is looked for.
const TITLE_LINES_MAX: usize = 5;
const TITLE_BYTES_MAX: usize = 4096;
const TOTALS: [&str; 8] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
    "totale",
];

pub struct TableReader {
    /// None after its end.
    source: Option<Source>,
    buffer: Vec<u8>,
    /// Of the next row in the buffer.
    offset: usize,
    rows: RowJudge,
}

/// Decides what each row is.
struct RowJudge {
    options: InputOptions,
    header: TableHeader,
    names: ColumnNames,
    /// Fields keep the order of the first header, so that a row has one value in whichever file it is.
    ranks: HashMap<String, usize>,
    title_lines: usize,
    header_place: Place,
    place: Place,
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
        let (mut above, written) = start.split_at(offset);
        let mut place = Unit::Row.at(1);
        let mut title_lines = 0;
        while !above.is_empty() {
            let row = header.dialect.split(first_line(above));
            above = &above[row.written.len()..];
            let line = trimmed(row.written);
            if named_delimiter(&line).is_some() {
                continue;
            }
            if header.fits(&row)
                && row.words().count() > 1
                && row.words().next().is_some_and(|it| is_json_number(&it))
            {
                return Err(unreadable(format!(
                    "{place} looks like data, but is above the header; move the header up, or remove the row"
                )));
            }
            if row.words().next().is_some() && !is_ruler(&line) {
                options.notes.ignore(place, TITLES);
                title_lines += 1;
            }
            place.number += 1;
        }
        if str::from_utf8(written).is_err() {
            return Err(unreadable(format!("{place}: {}", not_utf8(Unit::Row))));
        }
        header.check().map_err(unreadable)?;
        let mut rows = RowJudge {
            options: options.clone(),
            names: ColumnNames::new(&header),
            ranks: (0..header.columns.len())
                .map(|at| (header.field_name(at), at))
                .collect(),
            header: header.clone(),
            title_lines,
            header_place: place,
            place,
        };
        rows.adopt(header);
        Ok(Self {
            source: Some(source),
            buffer: Vec::new(),
            offset: 0,
            rows,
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

impl RowJudge {
    fn warn(&self, warning: &str) {
        self.options.notes.warn(self.place, warning);
    }

    fn adopt(&mut self, mut header: TableHeader) {
        if !header.names().eq(self.header.names()) {
            self.warn("this is another header; the rows below it are read by its columns");
        }
        header.dialect.has_quotes = self.options.has_quotes.unwrap_or(true);
        header.dialect.is_padded = self.options.trims.unwrap_or(header.dialect.is_padded);
        self.header = header;
        self.header_place = self.place;
    }

    /// Looks for rows between two quotes that were meant as text. True if the row has to be split again.
    fn drops_quoting(&mut self, row: &SplitRow<'_>) -> bool {
        if self.options.has_quotes.is_some() || row.has_stray_quote || !row.spans_lines() {
            return false;
        }
        let header = &self.header;
        let lines = || filled_lines(row.written).map(|line| header.dialect.split(line));
        let key = header
            .columns
            .iter()
            .position(|it| self.options.columns.first() == Some(&it.name));
        let has_digit = |line: &SplitRow<'_>| {
            Some(line.cells.get(key?)?.written.iter().any(u8::is_ascii_digit))
        };
        let first = lines().next().and_then(|line| has_digit(&line));
        let is_whole = lines().all(|line| header.fits(&line));
        let is_keyed = lines().skip(1).any(|line| {
            has_digit(&line) == first
                && (header.fits(&line) || (first == Some(true) && line.cells.len() > 1))
        });
        // Prose has commas, but hardly the same number of tabs on each line.
        let is_certain =
            header.dialect.delimiter == b'\t' && !header.is_quoted && is_whole && is_keyed;
        let place = Unit::Row.at(self.place.number + 1);
        if is_certain {
            self.header.dialect.has_quotes = false;
            self.options.notes.warn(place, "two quotes enclose whole rows, so quotes are read as text from here on; choose with --quotes text or --quotes csv");
        } else if is_keyed || (is_whole && lines().count() + header.columns.len() > 4) {
            self.options.notes.warn(place, "a quoted cell has lines that look like rows, and is stored as one cell; choose with --quotes text or --quotes csv");
        }
        is_certain
    }

    fn judge(&mut self, row: &SplitRow<'_>, after: &[u8]) -> io::Result<Option<InputRecord>> {
        self.place.number += 1;
        if row.has_stray_quote && row.spans_lines() {
            return Err(unreadable(format!("{}: {STRAY_QUOTE}", self.place)));
        }
        let line = trimmed(row.written);
        let fits = self.header.fits(row);
        if row.words().next().is_none() || named_delimiter(&line).is_some() {
            return Ok(None);
        }
        let is_first = self.place.number == self.header_place.number + 1;
        if is_ruler(&line) && (is_first || !fits) {
            // A database shell aligns its cells, and quotes none.
            if is_first && !self.header.is_quoted {
                self.header.dialect.has_quotes = self.options.has_quotes.unwrap_or(false);
                self.header
                    .columns
                    .iter_mut()
                    .for_each(|it| it.is_padded = true);
            }
            return Ok(None);
        }
        if let Some(what) = self.decoration(row, &line, after) {
            self.options.notes.ignore(self.place, what);
            return Ok(None);
        }
        if let Some(header) = self.names.header(row, &self.header, &self.options.columns) {
            self.adopt(header);
            return Ok(None);
        }
        let mut text = self.object(row);
        if text.is_ok() {
            self.doubt(row, &line);
        } else if !fits && let Some(header) = self.names.appended(row, &self.header) {
            self.adopt(header);
            text = Err(
                "the row runs into the header of the next file; put a line end between them"
                    .to_owned(),
            );
        }
        let origin = RecordOrigin::Table {
            delimiter: self.header.dialect.delimiter,
        };
        Ok(Some(InputRecord {
            place: self.place,
            origin,
            text,
        }))
    }

    /// What kind of row this is, if it has no data.
    fn decoration(&self, row: &SplitRow<'_>, line: &str, after: &[u8]) -> Option<&'static str> {
        let fits = self.header.fits(row);
        if line.starts_with("#TYPE ") || (!fits && is_comment(line)) {
            return Some("comments");
        }
        if row.cells.len() == 1 && is_row_count(line) {
            return Some("row counts");
        }
        let is_lone = self.header.columns.len() > 1
            && row.words().nth(1).is_none()
            && line.contains(char::is_alphabetic);
        let reach = match (is_lone, fits) {
            (false, _) => 0,
            (true, false) if line.contains(' ') => TITLE_LINES_MAX,
            (true, _) => self.title_lines,
        };
        let below = filled_lines(after).map(|line| self.header.dialect.split(line));
        for next in below.filter(|it| it.words().next().is_some()).take(reach) {
            if self
                .names
                .header(&next, &self.header, &self.options.columns)
                .is_some()
            {
                return Some(TITLES);
            }
            if next.words().nth(1).is_some() {
                break;
            }
        }
        None
    }

    /// Warns of a row that is stored, but may have been meant otherwise.
    fn doubt(&self, row: &SplitRow<'_>, line: &str) {
        let first = row.words().next().unwrap_or_default().to_lowercase();
        if TOTALS.contains(&first.trim_end_matches(':')) {
            self.warn(
                "the row looks like a total, but is read as a record; remove it if it is none",
            );
        } else if is_comment(line) {
            self.warn(
                "the row looks like a comment, but is read as a record; remove it if it is none",
            );
        } else if self.names.resemble(row, &self.options.columns) {
            self.warn("the row looks like a header, but is read as a record; if another table begins here, import it separately");
        }
        let is_needless = |inside: &[u8]| {
            !inside.is_empty() && !inside.iter().any(|it| b"\",;\t\r\n".contains(it))
        };
        if self.header.dialect.delimiter == b'\t'
            && !self.header.is_quoted
            && self.options.has_quotes.is_none()
            && row
                .cells
                .iter()
                .filter_map(|cell| cell.quoted)
                .any(is_needless)
        {
            self.warn(
                "the quotes around a cell are removed; choose with --quotes text or --quotes csv",
            );
        }
    }

    fn object(&self, row: &SplitRow<'_>) -> Result<String, String> {
        if row.has_stray_quote {
            return Err(STRAY_QUOTE.to_owned());
        }
        // JSON takes up to six bytes for a control character.
        let controls = row.written.iter().filter(|byte| byte.is_ascii_control());
        if row.written.len() + 5 * controls.count() > self.options.record_bytes_max {
            return Err(too_long(Unit::Row, self.options.record_bytes_max));
        }
        let has_late_quote = self.options.trims.is_none()
            && self.header.dialect.has_quotes
            && row
                .cells
                .iter()
                .any(|it| it.quoted.is_none() && it.written.starts_with(b" \""));
        if has_late_quote {
            self.warn(
                "a quote after a space is read as text; choose with --spaces trim or --spaces keep",
            );
        }
        if !self.header.fits(row) {
            let columns = self.header.columns.len();
            return Err(format!(
                "the row has {} cells, and the header {columns}",
                row.cells.len()
            ));
        }
        str::from_utf8(row.written).map_err(|_| not_utf8(Unit::Row))?;
        let mut fields = Vec::new();
        for (index, (column, cell)) in self.header.columns.iter().zip(&row.cells).enumerate() {
            let mut text = cell.text();
            if cell.quoted.is_none() && self.options.trims.unwrap_or(column.is_padded) {
                text = cell.trimmed().into();
                if self.options.trims.is_none() && text.len() < cell.written.len() {
                    self.warn("the header is padded, so the spaces around cells are removed; choose with --spaces trim or --spaces keep");
                }
            }
            if !column.name.is_empty() || !text.is_empty() {
                let name = self.header.field_name(index);
                let rank = self.ranks.get(&name).copied().unwrap_or(usize::MAX);
                fields.push((rank, format!("{}:{}", Value::from(name), Value::from(text))));
            }
        }
        fields.sort_by_key(|(rank, _)| *rank);
        let fields = Vec::from_iter(fields.into_iter().map(|(_, field)| field));
        Ok(format!("{{{}}}", fields.join(",")))
    }
}

fn is_ruler(line: &str) -> bool {
    line.chars().all(|it| "-=+|:;, \t".contains(it))
        && (line.contains("--") || line.contains("==="))
}

/// `#ff0000` and `#12` are data.
fn is_comment(line: &str) -> bool {
    line == "#"
        || ["# ", "## ", "// ", "-- "]
            .iter()
            .any(|mark| line.starts_with(mark))
}

/// As psql, sqlcmd, mysql and SQL*Plus end a result.
fn is_row_count(line: &str) -> bool {
    let Some((number, rest)) = line.trim_start_matches('(').split_once(" row") else {
        return false;
    };
    let rest = rest.trim_start_matches("(s)").trim_start_matches('s');
    number.parse::<u64>().is_ok()
        && [")", " affected", " in set", " selected"]
            .iter()
            .any(|end| rest.starts_with(end))
}

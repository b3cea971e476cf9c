//! Decides what each row of a table is, and writes a record as a JSON object of strings.
//!
//! Invariant: a row is a record, blank, the header of a file or a ruler, or else it is counted as ignored. One that can be
//! read in two ways is refused, unless an option says which.

use super::backslashes::{seem_escapes, unescaped};
use super::cells::{RowEnd, SplitCell, SplitRow, filled_lines, first_line, trimmed};
use super::fields::is_json_number;
use super::header::{ColumnNames, TableHeader, is_comment, is_label, named_delimiter};
use super::options::InputOptions;
use super::record::{
    InputRecord, MISSING_IDS, Place, RecordOrigin, Unit, is_padding, not_utf8, too_long,
};
use super::source::{BYTE_ORDER_MARK, unreadable};
use serde_json::Value;
use std::collections::HashMap;
use std::io;

pub const STRAY_QUOTE: &str = "a quote is not closed at the end of its cell; quote the whole cell and double the quotes inside it, or give --quotes text or --quotes backslash";
/// How far below the title of a joined file its header is looked for.
const TITLE_LINES_MAX: usize = 5;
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

pub struct RowJudge {
    pub options: InputOptions,
    pub header: TableHeader,
    names: ColumnNames,
    /// Fields keep the order of the first header, so that a row has one value in whichever file it is.
    ranks: HashMap<String, usize>,
    title_lines: usize,
    /// For each column, whether every record since the header had a number in it. Empty before the first.
    numeric: Vec<bool>,
    header_place: Place,
    /// The quotes of the next row may have swallowed other rows.
    hides_rows: bool,
    pub place: Place,
}

impl RowJudge {
    /// Takes the text above the first header, and that of the header.
    pub fn new(
        mut above: &[u8],
        written: &[u8],
        header: TableHeader,
        options: &InputOptions,
    ) -> io::Result<Self> {
        let mut place = Unit::Row.at(1);
        let mut title_lines = 0;
        let mut full_rows = 0;
        while !above.is_empty() {
            let row = header.dialect.split(first_line(above));
            above = &above[row.written.len()..];
            let line = trimmed(row.written);
            if named_delimiter(&line).is_some() {
                continue;
            }
            let words = Vec::from_iter(row.words());
            let is_remark = is_comment(&line) || words.first().is_some_and(|it| is_label(it));
            let is_row = header.fits(&row) && words.len() > 1 && !is_remark && !is_ruler(&line);
            full_rows += usize::from(is_row && 4 * words.len() >= 3 * header.names().count());
            let has = |name: &String| words.iter().any(|it| it.eq_ignore_ascii_case(name));
            if header.fits(&row) && !is_remark && options.columns.iter().all(has) {
                return Err(unreadable(format!(
                    "{place} looks like the header, but has its names in another case: {words:?}"
                )));
            }
            if full_rows > 1 || (is_row && is_json_number(&words[0])) {
                return Err(unreadable(format!(
                    "{place} looks like data, but is above the header; move the header up, or remove the row"
                )));
            }
            if row.words().next().is_some() && !is_ruler(&line) {
                options.notes.ignore(place, "rows above a header");
                title_lines += 1;
            }
            place.number += 1;
        }
        if str::from_utf8(written).is_err() {
            return Err(unreadable(format!("{place}: {}", not_utf8(Unit::Row))));
        }
        header.check().map_err(unreadable)?;
        let mut rows = Self {
            options: options.clone(),
            names: ColumnNames::new(&header),
            ranks: (0..header.columns.len())
                .map(|at| (header.field_name(at), at))
                .collect(),
            header: header.clone(),
            title_lines,
            numeric: Vec::new(),
            header_place: place,
            hides_rows: false,
            place,
        };
        rows.adopt(header);
        Ok(rows)
    }

    fn warn(&self, warning: &str) {
        self.options.notes.warn(self.place, warning);
    }

    /// Refuses a row that may be no record, unless the user has said which rows are headers, and so that the others are data.
    fn doubt_record(&self, what: &str) -> Result<(), String> {
        if self.options.is_joined.is_none() {
            return Err(format!(
                "the row looks like {what}; remove it, or choose with --headers first or --headers joined, which take every row but the headers for a record"
            ));
        }
        self.warn(&format!(
            "the row looks like {what}, but is read as a record; remove it if it is none"
        ));
        Ok(())
    }

    fn adopt(&mut self, mut header: TableHeader) {
        if !header.names().eq(self.header.names()) {
            self.warn("this is another header, and the rows below it are read by its columns; choose with --headers first or --headers joined");
        }
        self.numeric.clear();
        header.dialect.has_quotes = self.options.has_quotes.unwrap_or(true);
        header.dialect.is_padded = self.options.trims.unwrap_or(header.dialect.is_padded);
        if self.options.has_escapes {
            header.expect_escapes();
        }
        self.header = header;
        self.header_place = self.place;
    }

    /// Looks for rows between two quotes that were meant as text. True if the row has to be split again.
    pub fn drops_quoting(&mut self, row: &SplitRow<'_>) -> bool {
        if self.options.has_quotes.is_some() || row.has_stray_quote || !row.spans_lines() {
            return false;
        }
        let header = &self.header;
        let mut unquoted = header.dialect.clone();
        unquoted.has_quotes = false;
        let lines = || filled_lines(row.written).map(|line| unquoted.split(line));
        let key = self.key_column();
        let has_digit = |line: &SplitRow<'_>| {
            let written = line.cells.get(key?)?.written;
            (!written.is_empty()).then(|| written.iter().any(u8::is_ascii_digit))
        };
        let first = lines().next().and_then(|line| has_digit(&line));
        let is_whole = lines().all(|line| header.fits(&line));
        let is_keyed = lines().skip(1).any(|line| {
            has_digit(&line) == first
                && (header.fits(&line) || (first == Some(true) && line.cells.len() > 1))
        });
        // Prose has a space after a comma, and code has its tabs at the start of a line.
        let has_cells = |line: &[u8]| {
            let is_tight = |pair: &[u8]| pair[0] == header.dialect.delimiter() && pair[1] != b' ';
            line.trim_ascii().windows(2).any(is_tight)
        };
        let mut quoted = row.quoted().map(str::as_bytes);
        let hides_cells = !header.is_quoted
            && lines().skip(1).any(|line| header.fits(&line))
            && quoted
                .any(|it| filled_lines(it).nth(1).is_some() && filled_lines(it).any(has_cells));
        // Prose has commas, but hardly the same number of tabs on each line.
        let is_certain =
            header.dialect.delimiter() == b'\t' && !header.is_quoted && is_whole && is_keyed;
        let place = Unit::Row.at(self.place.number + 1);
        if is_certain {
            self.header.dialect.has_quotes = false;
            self.options.notes.warn(place, "two quotes enclose whole rows, so quotes are read as text from here on; choose with --quotes text or --quotes csv");
        } else if is_keyed
            || hides_cells
            || (is_whole
                && (header.dialect.delimiter() != b','
                    || lines().count() + header.columns.len() > 4))
        {
            self.hides_rows = true;
        }
        is_certain
    }

    pub fn judge(&mut self, row: &SplitRow<'_>, after: &[u8]) -> io::Result<Option<InputRecord>> {
        self.place.number += 1;
        if std::mem::take(&mut self.hides_rows) {
            return Ok(Some(self.record(Err(
                "a quoted cell has lines that look like rows; choose with --quotes text or --quotes csv".to_owned(),
            ))));
        }
        if row.has_stray_quote && row.spans_lines() {
            return Err(unreadable(format!("{}: {STRAY_QUOTE}", self.place)));
        }
        let line = trimmed(row.written);
        let fits = self.header.fits(row);
        if self.is_blank(row) || named_delimiter(&line).is_some() {
            return Ok(None);
        }
        let is_first = self.place.number == self.header_place.number + 1;
        if is_ruler(&line) && (!fits || (is_first && self.underlines(row))) {
            if fits {
                self.options
                    .notes
                    .ignore(self.place, "without --headers first, dashes below a header");
            }
            // A database shell aligns its cells, and quotes none between bars.
            if is_first && !self.header.is_quoted {
                let has_quotes = self.header.dialect.delimiter() != b'|';
                self.header.dialect.has_quotes = self.options.has_quotes.unwrap_or(has_quotes);
                self.header
                    .columns
                    .iter_mut()
                    .for_each(|it| it.is_padded = true);
            }
            return Ok(None);
        }
        match self.decoration(row, &line, after) {
            Ok(None) => {}
            Ok(Some(what)) => {
                self.options.notes.ignore(self.place, what);
                return Ok(None);
            }
            Err(doubt) => return Ok(Some(self.record(Err(doubt)))),
        }
        if let Some(header) = self.further_header(row, after) {
            // Only a byte order mark proves that the same names are no data.
            let is_marked = row.written.starts_with(BYTE_ORDER_MARK);
            // In a list, one word is all the evidence that there is.
            if header.columns.len() == 1 && !is_marked && self.options.is_joined.is_none() {
                return Ok(Some(self.record(Err(
                    "the row may be a record or another header; choose with --headers first or --headers joined".to_owned(),
                ))));
            }
            if !row.words().eq(self.header.names()) || !is_marked {
                self.options
                    .notes
                    .ignore(self.place, "without --headers first, further header rows");
            }
            self.adopt(header);
            return Ok(None);
        }
        let mut text: Result<String, String> = self.doubt_quoting(row).and_then(|()| {
            let object = self.object(row)?;
            self.doubt(row, &line).map(|()| object)
        });
        if text.is_ok() {
            self.numeric.resize(self.header.columns.len(), true);
            for (is_numeric, cell) in self.numeric.iter_mut().zip(&row.cells) {
                *is_numeric = *is_numeric && is_json_number(&cell.trimmed());
            }
        } else if !fits && let Some(header) = self.names.appended(row, &self.header) {
            self.adopt(header);
            text = Err(
                "the row runs into the header of the next file; put a line end between them"
                    .to_owned(),
            );
        }
        Ok(Some(self.record(text)))
    }

    fn record(&self, text: Result<String, String>) -> InputRecord {
        let origin = RecordOrigin::Table {
            delimiter: self.header.dialect.delimiter(),
        };
        InputRecord {
            place: self.place,
            origin,
            text,
        }
    }

    /// In a list, quotes or spaces alone can be a value. Spreadsheets write rows of empty cells below a table.
    fn is_blank(&self, row: &SplitRow<'_>) -> bool {
        let keeps_spaces = self
            .options
            .trims
            .map_or(self.options.has_escapes, |trims| !trims);
        let is_value =
            |cell: &SplitCell<'_>| cell.is_quoted || (keeps_spaces && cell.written.contains(&b' '));
        row.words().next().is_none()
            && !(self.header.columns.len() == 1 && row.cells.iter().any(is_value))
    }

    fn key_column(&self) -> Option<usize> {
        let mut columns = self.header.columns.iter();
        columns.position(|it| self.options.columns.first() == Some(&it.name))
    }

    /// Whether the row has no digit in a column that has had only numbers.
    fn lacks_number(&self, row: &SplitRow<'_>, column: usize) -> bool {
        self.numeric.get(column) == Some(&true)
            && row
                .cells
                .get(column)
                .is_some_and(|it| !it.written.iter().any(u8::is_ascii_digit))
    }

    fn underlines(&self, row: &SplitRow<'_>) -> bool {
        let mut pairs = self.header.columns.iter().zip(&row.cells);
        self.options.is_joined != Some(false)
            && pairs.all(|(column, cell)| cell.trimmed().len() >= column.name.len().min(3))
    }

    /// Names alone are weak evidence, since data may have them too. In doubt, the row is no header.
    fn further_header(&self, row: &SplitRow<'_>, after: &[u8]) -> Option<TableHeader> {
        let header = self
            .names
            .header(row, &self.header, &self.options.columns)?;
        let known = self.names.known(&header);
        let is_familiar = known == header.names().count();
        let is_likely = if self.header.fits(row) {
            let differs_only_in_case =
                header.names().eq(self.header.names()) && !row.words().eq(header.names());
            let is_odd = |column| self.lacks_number(row, column);
            (is_familiar && !differs_only_in_case)
                || row.written.starts_with(BYTE_ORDER_MARK)
                || self.key_column().is_some_and(is_odd)
                || (known > 1 && (0..self.numeric.len()).any(is_odd))
        } else {
            let next = filled_lines(after)
                .next()
                .map(|line| header.dialect.split(line));
            (is_familiar && known > 1)
                || next.map_or(known > 1, |next| header.fits(&next) || next.has_stray_quote)
        };
        self.options
            .is_joined
            .unwrap_or(is_likely && !self.names.has_new_number(&header))
            .then_some(header)
    }

    /// What kind of row this is, if it has no data.
    fn decoration(
        &self,
        row: &SplitRow<'_>,
        line: &str,
        after: &[u8],
    ) -> Result<Option<&'static str>, String> {
        let fits = self.header.fits(row);
        if line.starts_with("#TYPE ")
            || (!fits && row.cells.len() < self.header.columns.len() && is_comment(line))
        {
            return Ok(Some("comments"));
        }
        if row.cells.len() == 1 && is_row_count(line) {
            return Ok(Some("row counts"));
        }
        let is_lone = self.header.columns.len() > 1
            && row.words().nth(1).is_none()
            && line.contains(char::is_alphabetic);
        let may_be_record = fits
            && self.key_column().is_some_and(|key| {
                !row.cells[key].written.is_empty() && !self.lacks_number(row, key)
            });
        let reach = if !is_lone || self.options.is_joined == Some(false) {
            0
        } else if !fits && line.contains(' ') {
            TITLE_LINES_MAX
        } else {
            self.title_lines
        };
        let below = filled_lines(after).map(|line| self.header.dialect.split(line));
        for next in below.filter(|it| it.words().next().is_some()).take(reach) {
            if self
                .names
                .header(&next, &self.header, &self.options.columns)
                .is_some()
            {
                if may_be_record {
                    return self.doubt_record("a title").map(|()| None);
                }
                return Ok(Some("titles above a further header"));
            }
            if next.words().nth(1).is_some() {
                break;
            }
        }
        Ok(None)
    }

    /// Refuses a row that has the cells of a record, but may have been meant otherwise.
    fn doubt(&self, row: &SplitRow<'_>, line: &str) -> Result<(), String> {
        let first = row.words().next().unwrap_or_default().to_lowercase();
        // A key that is missing has an error of its own.
        let is_name = |key: usize| {
            let id = row.cells[key].trimmed();
            !id.is_empty() && !MISSING_IDS.contains(&id.as_str())
        };
        let is_wordy = self
            .key_column()
            .is_some_and(|key| self.lacks_number(row, key) && is_name(key))
            && !line.contains(char::is_numeric);
        if TOTALS.contains(&first.trim_end_matches(':')) {
            self.doubt_record("a total")
        } else if is_comment(line) {
            self.doubt_record("a comment")
        } else if self.options.is_joined != Some(false)
            && (is_wordy
                || self
                    .names
                    .resemble(row, &self.options.columns, self.key_column()))
        {
            self.doubt_record("a header")
        } else {
            Ok(())
        }
    }

    /// Refuses quotes and backslashes that may have been meant otherwise, unless the user has said what they mean.
    fn doubt_quoting(&self, row: &SplitRow<'_>) -> Result<(), String> {
        let has = |is_odd: fn(&SplitCell<'_>) -> bool| row.cells.iter().any(is_odd);
        if self.options.has_escapes {
            if has(|cell| cell.written == b"NULL") {
                self.warn("NULL is stored as text, though `mysql --batch` also writes a null so; export with `mysql -N` and JSON_OBJECT to keep them apart");
            }
            if has(|cell| !cell.is_quoted && matches!(cell.written, [b'"', .., b'"'])) {
                self.warn("the quotes around a cell are kept, because the header has none; if they enclose cells, quote its names too");
            }
            let keeps_return = |it: &SplitCell<'_>| !it.is_quoted && it.written.ends_with(b"\r");
            if self.header.dialect.row_end == RowEnd::Lf
                && row.cells.last().is_some_and(keeps_return)
            {
                self.warn("the carriage return at the end of the row is stored, because the header has none; if rows end in CRLF, end the header so too");
            }
        }
        if self.options.has_quotes.is_some() {
            return Ok(());
        }
        // A program that doubles quotes writes no escapes.
        if has(|cell| seem_escapes(cell.written) && !(cell.is_quoted && cell.text.contains('"'))) {
            return Err("a backslash is text in CSV, but begins an escape in the text formats of MySQL and PostgreSQL; choose with --quotes backslash, or else --quotes text or --quotes csv".to_owned());
        }
        let is_needless = |inside: &str| {
            !inside.is_empty() && !inside.contains(['"', ',', ';', '|', '\t', '\r', '\n'])
        };
        // Database shells write these two delimiters, and no quotes.
        let delimiter = self.header.dialect.delimiter();
        if !b"\t|".contains(&delimiter) || self.header.is_quoted {
            return Ok(());
        }
        if row.quoted().any(is_needless) {
            return Err("the quotes around a cell may be part of it; choose with --quotes text or --quotes csv".to_owned());
        }
        Ok(())
    }

    fn object(&self, row: &SplitRow<'_>) -> Result<String, String> {
        if row.has_stray_quote {
            return Err(STRAY_QUOTE.to_owned());
        }
        // JSON takes up to six bytes for a control character.
        let is_escape = |byte: u8| self.options.has_escapes && byte == b'\\';
        let controls = row
            .written
            .iter()
            .filter(|byte| byte.is_ascii_control() || is_escape(**byte));
        if row.written.len() + 5 * controls.count() > self.options.record_bytes_max {
            return Err(too_long(Unit::Row, self.options.record_bytes_max));
        }
        let has_late_quote = self.options.trims.is_none()
            && self.header.dialect.has_quotes
            && !self.header.dialect.is_padded
            && row
                .cells
                .iter()
                .any(|it| !it.is_quoted && it.written.starts_with(b" \""));
        if has_late_quote {
            return Err("a quote after a space may enclose its cell, or be text; choose with --spaces trim or --spaces keep".to_owned());
        }
        if !self.header.fits(row) {
            let columns = self.header.columns.len();
            let cells = row.cells.len();
            let noun = if cells == 1 { "cell" } else { "cells" };
            let doubt = if cells < columns {
                "; if a cell has a line break, check the rows around it too"
            } else {
                ""
            };
            return Err(format!(
                "the row has {cells} {noun}, and the header {columns}{doubt}"
            ));
        }
        str::from_utf8(row.written).map_err(|_| not_utf8(Unit::Row))?;
        let mut fields = Vec::new();
        for (index, (column, cell)) in self.header.columns.iter().zip(&row.cells).enumerate() {
            let mut text = &*cell.text;
            if !cell.is_quoted && self.options.trims.unwrap_or(column.is_padded) {
                text = text.trim_matches(is_padding);
                if self.options.trims.is_none() && text.len() < cell.written.len() {
                    self.warn("the header is padded, so the spaces around cells are removed; choose with --spaces trim or --spaces keep");
                }
            }
            if !column.name.is_empty() || !text.is_empty() {
                let name = self.header.field_name(index);
                let rank = self.ranks.get(&name).copied().unwrap_or(usize::MAX);
                let value = if self.options.has_escapes {
                    Value::from(unescaped(text)?)
                } else {
                    Value::from(text)
                };
                fields.push((rank, format!("{}:{value}", Value::from(name))));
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

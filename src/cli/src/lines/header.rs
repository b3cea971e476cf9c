//! Recognises the header of a table: the first one, and those of files that were joined to it.
//!
//! Invariant: a row that fits the table is no header unless it has the wanted columns.

use super::cells::{
    COLUMNS_MAX, RowEnd, SplitCell, SplitRow, TableDialect, filled_lines, first_line, trimmed,
};
use super::fields::is_json_number;
use std::collections::{HashMap, HashSet};

/// Of equally good ones, the last is chosen.
const DELIMITERS: [u8; 4] = *b"|\t;,";
/// Lines above the header: a title, or a licence in comments.
const PREAMBLE_LINES_MAX: usize = 200;
/// A longer cell is not taken for another spelling of a name.
const NAME_BYTES_MAX: usize = 40;

#[derive(Clone)]
pub struct TableHeader {
    pub dialect: TableDialect,
    pub columns: Vec<TableColumn>,
    /// With its line end.
    pub bytes: usize,
    pub is_quoted: bool,
    row_end: RowEnd,
}

#[derive(Clone)]
pub struct TableColumn {
    pub name: String,
    /// The header shows that white space around its cells is layout.
    pub is_padded: bool,
}

/// The names of the first header, whatever their case, with their spelling.
pub struct ColumnNames {
    spellings: HashMap<String, String>,
    stems: HashSet<String>,
    /// As a table with a column for each year has.
    has_numbers: bool,
    /// Those that a further header may have.
    dialects: [TableDialect; DELIMITERS.len()],
}

impl TableHeader {
    /// The first row with the wanted columns, and its offset. Without one, the widest row.
    pub fn find(text: &[u8], wanted: &[String]) -> (usize, Self) {
        let mut dialects = Vec::from(DELIMITERS.map(TableDialect::new));
        let mut widest = (0, Self::new(b"", &TableDialect::new(b',')));
        let mut offset = 0;
        for _ in 0..PREAMBLE_LINES_MAX {
            let written = first_line(&text[offset..]);
            let line = trimmed(written);
            if written.is_empty() || line.starts_with('{') {
                break;
            }
            if let Some(delimiter) = named_delimiter(&line) {
                dialects = vec![TableDialect::new(delimiter)];
            } else if let Some(header) = dialects
                .iter()
                .map(|dialect| Self::new(&text[offset..], dialect))
                .max_by_key(|header| {
                    let has = header.has(wanted);
                    (
                        has,
                        has && !header.names().any(is_miscut),
                        header.columns.len(),
                    )
                })
            {
                if header.has(wanted) && !header.is_preamble(&text[offset..], wanted) {
                    return (offset, header);
                }
                if header.names().count() > widest.1.names().count() {
                    widest = (offset, header);
                }
            }
            offset += written.len();
        }
        widest
    }

    /// Whether this, at the start of `text`, is a comment or a title that mentions the columns of the header below it.
    fn is_preamble(&self, text: &[u8], wanted: &[String]) -> bool {
        let mut below = filled_lines(&text[self.bytes..]).take(PREAMBLE_LINES_MAX);
        let Some(next) = below.find(|line| !is_comment(&trimmed(line))) else {
            return false;
        };
        let is_comment = is_comment(&trimmed(first_line(text)));
        let is_label = self.names().next().is_some_and(is_label);
        let is_header = |it| Self::new(next, &TableDialect::new(it)).has(wanted);
        (is_comment || is_label) && DELIMITERS.into_iter().any(is_header)
    }

    fn new(text: &[u8], dialect: &TableDialect) -> Self {
        let mut dialect = dialect.renewed();
        let mut row = dialect.split(text);
        if row.has_stray_quote {
            dialect.has_quotes = false;
            row = dialect.split(text);
        }
        let begins = |cell: &SplitCell<'_>| {
            String::from_utf8_lossy(cell.written).starts_with(char::is_whitespace)
        };
        let ends = |cell: &SplitCell<'_>| {
            String::from_utf8_lossy(cell.written).ends_with(char::is_whitespace)
        };
        let is_aligned = row.cells.len() > 1
            && row
                .cells
                .windows(2)
                .all(|pair| ends(&pair[0]) || begins(&pair[1]));
        let columns = Vec::from_iter(row.cells.iter().map(|cell| TableColumn {
            name: cell.trimmed(),
            is_padded: is_aligned || begins(cell),
        }));
        dialect.is_padded = columns.iter().any(|column| column.is_padded);
        Self {
            dialect,
            columns,
            bytes: row.written.len(),
            is_quoted: row.cells.iter().any(|cell| cell.is_quoted),
            row_end: RowEnd::of_line(row.written),
        }
    }

    /// Makes the dialect that of a database's dump, whose rows are written as its header is.
    pub fn expect_escapes(&mut self) {
        if self.columns.len() == 1 {
            self.dialect = TableDialect::new(b'\t');
        }
        self.dialect.has_escapes = true;
        self.dialect.has_quotes = self.is_quoted;
        // MySQL does not escape a carriage return.
        self.dialect.row_end = self.row_end;
    }

    /// Those that are not empty.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let names = self.columns.iter().map(|column| column.name.as_str());
        names.filter(|name| !name.is_empty())
    }

    pub fn field_name(&self, index: usize) -> String {
        match self.columns[index].name.as_str() {
            "" => format!("column {}", index + 1),
            name => name.to_owned(),
        }
    }

    pub fn has(&self, wanted: &[String]) -> bool {
        wanted.iter().all(|name| self.names().any(|it| it == name))
    }

    /// Whether the row has a cell for each name, and no text beyond the columns.
    pub fn fits(&self, row: &SplitRow<'_>) -> bool {
        let mut unfilled = self.columns.iter().skip(row.cells.len());
        let mut surplus = row.cells.iter().skip(self.columns.len());
        unfilled.all(|it| it.name.is_empty()) && surplus.all(|it| it.trimmed().is_empty())
    }

    pub fn check(&self) -> Result<(), String> {
        if self.columns.len() > COLUMNS_MAX {
            return Err(format!("it has more than {COLUMNS_MAX} columns"));
        }
        let mut seen = HashSet::new();
        let mut names = (0..self.columns.len()).map(|index| self.field_name(index));
        match names.find(|name| !seen.insert(name.clone())) {
            Some(name) => Err(format!("two columns are called \"{name}\"; rename one")),
            None => Ok(()),
        }
    }
}

impl ColumnNames {
    pub fn new(header: &TableHeader) -> Self {
        let folded = header
            .names()
            .map(|name| (name.to_lowercase(), name.to_owned()));
        // Two columns may differ only in case.
        let exact = header
            .names()
            .map(|name| (name.to_owned(), name.to_owned()));
        Self {
            spellings: folded.chain(exact).collect(),
            stems: header.names().flat_map(stems).collect(),
            has_numbers: header.names().any(is_json_number),
            dialects: DELIMITERS.map(TableDialect::new),
        }
    }

    fn spelling(&self, name: &str) -> Option<&String> {
        self.spellings
            .get(name)
            .or_else(|| self.spellings.get(&name.to_lowercase()))
    }

    /// The header that this row would be, with the names spelled as in the first. None if it shares too few of them.
    pub fn header(
        &self,
        row: &SplitRow<'_>,
        current: &TableHeader,
        wanted: &[String],
    ) -> Option<TableHeader> {
        let fits = current.fits(row);
        let is_name = |word: String| self.spelling(word.trim_matches('"')).is_some();
        if fits && !row.words().any(is_name) {
            return None;
        }
        let dialects = self.dialects.iter().chain([&current.dialect]);
        let mut header = dialects
            .map(|it| TableHeader::new(row.written, it))
            .max_by_key(|header| self.known(header))?;
        for column in &mut header.columns {
            if let Some(name) = self.spelling(&column.name) {
                column.name.clone_from(name);
            }
        }
        // A table that describes columns has their names as data, under a key of its own.
        let is_plausible = header.has(wanted) || (!fits && self.known(&header) > 1);
        (is_plausible && header.check().is_ok()).then_some(header)
    }

    /// How many of its names the first header has too.
    pub fn known(&self, header: &TableHeader) -> usize {
        header.names().filter_map(|it| self.spelling(it)).count()
    }

    /// Whether it has a number that the first header does not, which is more likely data than a name.
    pub fn has_new_number(&self, header: &TableHeader) -> bool {
        let is_new = |name: &str| is_json_number(name) && self.spelling(name).is_none();
        header.names().any(is_new)
    }

    /// Whether a row that is stored as data could be a header too, perhaps with its names spelled otherwise.
    pub fn resemble(&self, row: &SplitRow<'_>, wanted: &[String], key: Option<usize>) -> bool {
        let (numbers, words): (Vec<_>, Vec<_>) = row.words().partition(|it| is_json_number(it));
        let is_wanted = |word: &String| self.spelling(word).is_some_and(|it| wanted.contains(it));
        if !numbers.is_empty() {
            let key = key.and_then(|key| row.cells.get(key));
            return key.is_some_and(|key| is_wanted(&key.trimmed()))
                || (self.has_numbers && words.iter().any(is_wanted));
        }
        let is_similar = |word: &&String| {
            word.len() <= NAME_BYTES_MAX && stems(word).iter().any(|it| self.stems.contains(it))
        };
        let names = words.iter().filter_map(|word| self.spelling(word)).count();
        let similar = words.iter().filter(is_similar).count();
        words.iter().any(is_wanted) || names > 1 || (similar > 1 && 2 * similar > words.len())
    }

    /// The header at the end of a row, where the file before it had no last line end.
    pub fn appended(&self, row: &SplitRow<'_>, current: &TableHeader) -> Option<TableHeader> {
        let (shared, others) = row.cells.get(current.columns.len() - 1..)?.split_first()?;
        let shared = shared.trimmed();
        let first = current
            .names()
            .filter(|name| shared.trim_end_matches('"').ends_with(name));
        let mut names = vec![first.max_by_key(|name| name.len())?];
        for cell in others {
            names.push(self.spelling(&cell.trimmed())?);
        }
        let mut header = current.clone();
        for (column, name) in header.columns.iter_mut().zip(&names) {
            column.name = (*name).to_owned();
        }
        (names.len() == header.columns.len() && header.check().is_ok()).then_some(header)
    }
}

/// The words of a name such as `E-Mail` or `firstName`, and all of them as one, in lower case.
fn stems(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for character in name.chars() {
        if character.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(character);
    }
    let words = spaced.split(|it: char| !it.is_alphabetic());
    let mut stems = Vec::from_iter(words.map(str::to_lowercase));
    stems.push(stems.concat());
    stems.retain(|stem| stem.len() > 1);
    stems
}

/// `#ff0000` and `#12` are data.
pub fn is_comment(line: &str) -> bool {
    line == "#"
        || ["# ", "## ", "// ", "-- "]
            .iter()
            .any(|mark| line.starts_with(mark))
}

/// Whether a row that begins with this cell is a title, as `Date:,2026-01-31` is.
pub fn is_label(first_cell: &str) -> bool {
    first_cell.ends_with(':')
}

/// The line in which Excel is told the delimiter, without its padding.
pub fn named_delimiter(line: &str) -> Option<u8> {
    match line.trim_matches('"').strip_prefix("sep=")?.as_bytes() {
        [] => Some(b'\t'),
        [delimiter, rest @ ..] => rest.iter().all(|it| it == delimiter).then_some(*delimiter),
    }
    .filter(|delimiter| *delimiter != b'"')
}

/// Whether the name seems to come from the wrong delimiter, such as the commas of `id<TAB>coalesce(a,id,b)`.
fn is_miscut(name: &str) -> bool {
    name.contains('\t') || name.matches('(').count() != name.matches(')').count()
}

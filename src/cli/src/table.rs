//! Aligned text: tables, and lists of named values.
//!
//! A table that is wider than the terminal is written as one paragraph for each row. In a pipe it is always a table.
//!
//! Invariant: no cell is cut or left out, and no cell can begin a new line.

use crate::streams;
use rejoin_core::escape::one_line;
use std::fmt::{self, Display, Formatter};
use unicode_width::UnicodeWidthStr as _;

/// Between two columns.
pub const GAP: &str = "  ";

/// Rows of text under headings. The first cell names its row.
#[derive(Debug)]
pub struct Table {
    headings: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A column in which all cells are empty is dropped.
    pub fn new<const N: usize>(
        headings: [&'static str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Self {
        let rows: Vec<[String; N]> = rows.into_iter().collect();
        let is_used = |column: &usize| rows.iter().any(|row| !row[*column].is_empty());
        let used: Vec<usize> = (0..N).filter(is_used).collect();
        let cells = |row: &[String; N]| {
            let cells = used.iter().map(|column| one_line(&row[*column]));
            cells.map(String::from).collect()
        };
        Self {
            headings: used.iter().map(|column| headings[*column]).collect(),
            rows: rows.iter().map(cells).collect(),
        }
    }

    pub fn headings(&self) -> &[&'static str] {
        &self.headings
    }

    pub fn rows(&self) -> &[Vec<String>] {
        &self.rows
    }

    /// The width of each column.
    pub fn widths(&self) -> Vec<usize> {
        let width = |(column, heading): (usize, &&str)| {
            let cells = self.rows.iter().map(|row| row[column].width());
            cells.fold(heading.width(), usize::max)
        };
        self.headings.iter().enumerate().map(width).collect()
    }

    /// The text for a terminal with so many columns.
    fn render(&self, terminal_width: usize) -> String {
        if self.rows.is_empty() {
            return String::new();
        }
        let widths = self.widths();
        let gaps = GAP.len() * widths.len().saturating_sub(1);
        if widths.iter().sum::<usize>() + gaps > terminal_width {
            let paragraph = |row: &Vec<String>| self.paragraph(row, terminal_width);
            return self.rows.iter().map(paragraph).collect();
        }
        let rows = self.rows.iter().map(|row| aligned(row, &widths));
        aligned(&self.headings, &widths) + &rows.collect::<String>()
    }

    fn paragraph(&self, row: &[String], terminal_width: usize) -> String {
        let mut lines = vec![row[0].clone(), String::new()];
        let named = self.headings.iter().zip(row).skip(1);
        for (heading, cell) in named.filter(|(_, cell)| !cell.is_empty()) {
            let part = format!("{GAP}{}: {cell}", heading.to_lowercase());
            match lines.last_mut() {
                Some(line) if line.is_empty() || line.width() + part.width() <= terminal_width => {
                    line.push_str(&part);
                }
                _ => lines.push(part),
            }
        }
        lines.join("\n") + "\n"
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(streams::width().unwrap_or(usize::MAX)))
    }
}

/// Writes each name and its value in an indented line, with the values aligned. A value that does not fit gets the next line.
pub fn fields(f: &mut Formatter<'_>, fields: &[(impl AsRef<str>, String)]) -> fmt::Result {
    let width = fields.iter().map(|(name, _)| name.as_ref().width()).max();
    let (width, terminal_width) = (width.unwrap_or(0), streams::width().unwrap_or(usize::MAX));
    for (name, value) in fields {
        let (name, value) = (name.as_ref(), one_line(value));
        let line = format!("{GAP}{name:width$}{GAP}{value}");
        match line.width() <= terminal_width {
            true => writeln!(f, "{line}")?,
            false => writeln!(f, "{GAP}{name}\n{GAP}{GAP}{value}")?,
        }
    }
    Ok(())
}

fn aligned(cells: &[impl AsRef<str>], widths: &[usize]) -> String {
    let mut line = String::new();
    for (cell, width) in cells.iter().map(AsRef::as_ref).zip(widths) {
        line += &format!("{cell}{}{GAP}", " ".repeat(width - cell.width()));
    }
    format!("{}\n", line.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        let rows = [["n1", "", "東京", "up"], ["node-2", "", "a\nb", ""]];
        let rows = rows.map(|row| row.map(str::to_owned));
        Table::new(["NODE", "UNUSED", "ZONE", "STATE"], rows)
    }

    #[test]
    fn columns_are_aligned_by_what_a_terminal_shows() {
        let text = "NODE    ZONE    STATE\nn1      東京    up\nnode-2  a\\x0ab\n";
        assert_eq!(table().render(21), text);
    }

    #[test]
    fn a_table_that_does_not_fit_becomes_paragraphs_and_loses_nothing() {
        let text = "n1\n  zone: 東京\n  state: up\nnode-2\n  zone: a\\x0ab\n";
        assert_eq!(table().render(20), text);
    }
}

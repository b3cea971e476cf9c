//! The state of every variant: rows in which the greater counter wins, and then the greater value.
//!
//! Invariant: rows are sorted, and no two have the same kind, name and actor.

use author::{String, ToString, Vec};

const HEADER: &str = "v1\n";

#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub kind: &'a str,
    /// An element or an item, as it is spelled in JSON.
    pub name: &'a str,
    pub actor: &'a str,
    pub counter: u64,
    pub value: i64,
}

#[derive(Clone, Default)]
pub struct Table<'a> {
    pub rows: Vec<Row<'a>>,
}

impl<'a> Table<'a> {
    pub fn read(text: &'a str) -> Option<Self> {
        let mut table = Self::default();
        for line in author::lines(text.strip_prefix(HEADER)?) {
            let [kind, name, actor, counter, value] = Vec::from_iter(line.split('\t'))[..] else {
                return None;
            };
            table.put(
                kind,
                name,
                actor,
                counter.parse().ok()?,
                value.parse().ok()?,
            );
        }
        Some(table)
    }

    pub fn write(&self) -> String {
        let mut text = String::from(HEADER);
        for row in &self.rows {
            text += &[
                row.kind,
                row.name,
                row.actor,
                &row.counter.to_string(),
                &row.value.to_string(),
            ]
            .join("\t");
            text.push('\n');
        }
        text
    }

    /// The counter and the value of a row; zeros if there is none.
    pub fn get(&self, kind: &str, name: &str, actor: &str) -> (u64, i64) {
        let row = self.find(kind, name, actor).map(|index| self.rows[index]);
        row.map_or((0, 0), |row| (row.counter, row.value))
    }

    pub fn put(&mut self, kind: &'a str, name: &'a str, actor: &'a str, counter: u64, value: i64) {
        let row = Row {
            kind,
            name,
            actor,
            counter,
            value,
        };
        match self.find(kind, name, actor) {
            Ok(index) if (self.rows[index].counter, self.rows[index].value) < (counter, value) => {
                self.rows[index] = row
            }
            Ok(_) => {}
            Err(index) => self.rows.insert(index, row),
        }
    }

    pub fn additions(&self) -> impl Iterator<Item = &Row<'a>> {
        self.rows.iter().filter(|row| row.kind == "added")
    }

    /// The additions that no removal has seen.
    pub fn live(&self) -> impl Iterator<Item = &Row<'a>> {
        self.additions()
            .filter(|row| self.get("removed", row.name, row.actor).0 < row.counter)
    }

    /// Records that an addition was seen and removed.
    pub fn remove(&mut self, row: &Row<'a>) {
        self.put("removed", row.name, row.actor, row.counter, row.value);
    }

    fn find(&self, kind: &str, name: &str, actor: &str) -> Result<usize, usize> {
        self.rows
            .binary_search_by(|row| (row.kind, row.name, row.actor).cmp(&(kind, name, actor)))
    }
}

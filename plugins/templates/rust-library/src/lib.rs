//! The resolver `stock-count`. A set of lines stands in for your library; rejoin.rs says what each function must do.

mod rejoin;

use rejoin::{Change, Library, Result};
use std::collections::BTreeSet;

type Value = BTreeSet<String>;

impl Library for Value {
    fn decode(bytes: &[u8]) -> Result<Self> {
        let lines = std::str::from_utf8(bytes)?.split('\n');
        Ok(lines
            .filter(|line| !line.is_empty())
            .map(String::from)
            .collect())
    }

    fn encode(&self) -> Result<Vec<u8>> {
        Ok(Vec::from_iter(self.iter().cloned()).join("\n").into_bytes())
    }

    fn merge(&mut self, other: Self) -> Result<()> {
        self.extend(other);
        Ok(())
    }

    fn edit(mut self, actor: u32, kind: Change, seed: u64) -> Option<Self> {
        // A union cannot forget a line.
        (kind == Change::Add && self.insert(format!("line {seed} of {actor}"))).then_some(self)
    }
}

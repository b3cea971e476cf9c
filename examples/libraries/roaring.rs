//! A set of numbers, merged by union.

mod rejoin;

use rejoin::{Change, Library, Result};

type Value = roaring::RoaringBitmap;

impl Library for Value {
    fn decode(bytes: &[u8]) -> Result<Self> {
        Ok(Self::deserialize_from(bytes)?)
    }

    fn encode(&self) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.serialize_into(&mut bytes)?;
        Ok(bytes)
    }

    fn merge(&mut self, other: Self) -> Result<()> {
        *self |= other;
        Ok(())
    }

    // One set can be stored as arrays, bitmaps or runs. Its ranges are always the same.
    fn fingerprint(&self) -> Result<Vec<u8>> {
        let mut members = self.iter();
        let ranges: Vec<_> = std::iter::from_fn(|| members.next_range()).collect();
        Ok(format!("{ranges:?}").into_bytes())
    }

    fn edit(mut self, _actor: u32, kind: Change, seed: u64) -> Option<Self> {
        let start = (seed % 100_000) as u32;
        let range = start..=start + (seed >> 32) as u32 % 300;
        (kind == Change::Add && self.insert_range(range) > 0).then_some(self)
    }
}

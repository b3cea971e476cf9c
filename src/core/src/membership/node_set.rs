//! A set of participating nodes by their indexes, with which nodes tell each other who has a catalog.
//!
//! Invariant: it holds no index beyond its capacity, and an almost empty or almost full set takes a few bytes.

use crate::codec::{DecodeError, Reader, Writer};
use bytes::Bytes;

const FORM_BITS: u8 = 0;
const FORM_PRESENT: u8 = 1;
const FORM_ABSENT: u8 = 2;

/// One bit for each node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSet {
    words: Vec<u64>,
    capacity: usize,
    count: usize,
}

impl NodeSet {
    pub fn new(capacity: usize) -> Self {
        Self {
            words: vec![0; capacity.div_ceil(64)],
            capacity,
            count: 0,
        }
    }

    pub fn count(&self) -> usize {
        self.count
    }

    pub fn is_full(&self) -> bool {
        self.count == self.capacity
    }

    pub fn insert(&mut self, index: usize) {
        self.add(index / 64, 1 << (index % 64));
    }

    pub fn unite(&mut self, other: &Self) {
        for (word, bits) in other.words.iter().enumerate() {
            self.add(word, *bits);
        }
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        let few = self.capacity / 8;
        if self.capacity - self.count <= few {
            writer.byte(FORM_ABSENT);
            self.complement().encode_gaps(&mut writer);
        } else if self.count <= few {
            writer.byte(FORM_PRESENT);
            self.encode_gaps(&mut writer);
        } else {
            writer.byte(FORM_BITS);
            self.words.iter().for_each(|bits| writer.fixed(*bits));
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes, capacity: usize) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut set = Self::new(capacity);
        let form = reader.byte()?;
        match form {
            FORM_BITS => {
                for word in 0..set.words.len() {
                    set.add(word, reader.fixed()?);
                }
            }
            FORM_PRESENT | FORM_ABSENT => {
                let mut index = 0;
                while reader.remaining() > 0 {
                    index += reader.number_max("a node", capacity.saturating_sub(index + 1))?;
                    set.insert(index);
                }
            }
            _ => return Err(DecodeError::Malformed("a set of nodes")),
        }
        reader.finish()?;
        Ok(if form == FORM_ABSENT {
            set.complement()
        } else {
            set
        })
    }

    fn add(&mut self, word: usize, bits: u64) {
        if let Some(known) = self.words.get_mut(word) {
            let unused = (64 * (word + 1)).saturating_sub(self.capacity);
            let new = bits & !*known & (u64::MAX >> unused);
            *known |= new;
            self.count += new.count_ones() as usize;
        }
    }

    fn complement(&self) -> Self {
        let mut set = Self::new(self.capacity);
        for (word, bits) in self.words.iter().enumerate() {
            set.add(word, !bits);
        }
        set
    }

    fn encode_gaps(&self, writer: &mut Writer) {
        let mut last = 0;
        for (word, mut bits) in (0u64..).zip(self.words.iter().copied()) {
            while bits != 0 {
                let index = 64 * word + u64::from(bits.trailing_zeros());
                writer.number(index - last);
                last = index;
                bits &= bits - 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_has_its_golden_bytes() {
        let golden: [(Vec<usize>, &[u8]); 3] = [
            (vec![3, 5], &[1, 3, 2]),
            ((0..16).filter(|index| *index != 9).collect(), &[2, 9]),
            (vec![0, 1, 8, 15], &[0, 0, 0, 0, 0, 0, 0, 0x81, 0x03]),
        ];
        for (indexes, bytes) in golden {
            let mut set = NodeSet::new(16);
            indexes.into_iter().for_each(|index| set.insert(index));
            assert_eq!(set.encode(), bytes);
            assert_eq!(NodeSet::decode(Bytes::copy_from_slice(bytes), 16), Ok(set));
        }
    }

    #[test]
    fn sets_of_every_density_survive_the_trip() {
        for capacity in [1, 17, 64, 65, 200] {
            let mut set = NodeSet::new(capacity);
            for step in 0..capacity {
                assert!(!set.is_full());
                set.insert(step * 7 % capacity);
                assert_eq!(NodeSet::decode(set.encode(), capacity).as_ref(), Ok(&set));
            }
            set.insert(capacity);
            assert_eq!((set.count(), set.encode().len()), (capacity, 1));
        }
    }
}

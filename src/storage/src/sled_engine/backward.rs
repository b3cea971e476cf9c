//! Reads a range of a sled tree from its end, with forward seeks only.
//!
//! sled 0.34's own `next_back` must not be used. It guesses a key in the previous page by appending four `0xff` bytes, and if
//! that page begins later, it loops and then panics. Keys that count down from the greatest number make such pages, and a panic
//! condemns the database.
//!
//! So the end of the range is searched: keys are taken as fractions in base 256, and the search gallops and then bisects. It
//! takes a logarithmic number of seeks. Only its speed depends on how the keys are spread.
//!
//! Invariant: each key of the range that stays during the read is returned once, in descending order.

use sled::{IVec, Tree};

/// Items that are read at a time at least; about one page of the tree.
const BATCH_ITEMS_MIN: usize = 16;
/// Seeks after which the search looks at a batch again, to learn how dense the keys are where it has got to.
const SEEKS_MAX: usize = 64;

/// The items of a range, from the last to the first.
pub struct Backward<'a> {
    tree: &'a Tree,
    /// Where batches may begin, ascending: the start of the range, then keys ever nearer to `end`. Empty: all is read.
    starts: Vec<IVec>,
    /// Everything from here on has been read.
    end: IVec,
    /// Read and not yet returned, ascending.
    batch: Vec<(IVec, IVec)>,
    batch_items: usize,
}

impl<'a> Backward<'a> {
    /// For a caller that expects to take about `items` items.
    pub fn new(tree: &'a Tree, start: &[u8], end: &[u8], items: usize) -> Self {
        Self {
            tree,
            starts: vec![start.into()],
            end: end.into(),
            batch: Vec::new(),
            batch_items: items.max(BATCH_ITEMS_MIN),
        }
    }

    pub fn next_item(&mut self) -> sled::Result<Option<(IVec, IVec)>> {
        while self.batch.is_empty() {
            let Some(start) = self.starts.last().cloned() else {
                break;
            };
            let items = self.tree.range(&start[..]..&self.end[..]);
            let items = items.take(self.batch_items.saturating_add(1));
            let items = items.collect::<sled::Result<Vec<_>>>()?;
            match items.get(self.batch_items) {
                Some((last, _)) => self.approach_end(&items[0].0, last)?,
                None => {
                    self.starts.pop();
                    self.end = start;
                    self.batch = items;
                }
            }
        }
        Ok(self.batch.pop())
    }

    /// Adds starts until the last one is about a batch away from the end. A batch spans from `first` to `last`.
    fn approach_end(&mut self, first: &IVec, last: &IVec) -> sled::Result<()> {
        let first = Fraction::new(first);
        let mut low = Fraction::new(last);
        let mut high = Fraction::new(&self.end);
        let batch_width = low.minus(&first);
        self.starts.push(last.clone());
        for _ in 0..SEEKS_MAX {
            let width = high.minus(&low);
            if width <= batch_width || low == first {
                break;
            }
            let probe = low.plus(&width.half().min(low.minus(&first)));
            match self.tree.range(&probe.0[..]..&self.end[..]).next() {
                Some(item) => {
                    let (key, _) = item?;
                    low = Fraction::new(&key);
                    self.starts.push(key);
                }
                None => high = probe,
            }
            if low > high {
                break; // The key was written during the search.
            }
        }
        Ok(())
    }
}

/// A number below 1 whose digits in base 256 are a key's bytes. Without trailing zeros, so that it orders as its bytes do.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fraction(Vec<u8>);

impl Fraction {
    fn new(key: &[u8]) -> Self {
        Self::trimmed(key.to_vec())
    }

    fn trimmed(mut digits: Vec<u8>) -> Self {
        while digits.last() == Some(&0) {
            digits.pop();
        }
        Self(digits)
    }

    /// The sum must be below 1.
    fn plus(&self, other: &Self) -> Self {
        self.add(other, 1)
    }

    /// `other` must not be greater.
    fn minus(&self, other: &Self) -> Self {
        self.add(other, -1)
    }

    fn add(&self, other: &Self, sign: i16) -> Self {
        let mut digits = self.0.clone();
        digits.resize(digits.len().max(other.0.len()), 0);
        let mut carry = 0;
        for (index, digit) in digits.iter_mut().enumerate().rev() {
            let operand = other.0.get(index).copied().unwrap_or(0);
            let sum = i16::from(*digit) + sign * i16::from(operand) + carry;
            *digit = sum as u8;
            carry = sum >> 8;
        }
        Self::trimmed(digits)
    }

    fn half(&self) -> Self {
        let mut carry = 0;
        let digits = self.0.iter().chain(&[0]).map(|digit| {
            let halved = carry | (digit >> 1);
            carry = digit << 7;
            halved
        });
        Self::trimmed(digits.collect())
    }
}

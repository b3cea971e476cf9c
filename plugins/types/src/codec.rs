//! The binary form of states: a header, then variable-length numbers and byte strings.
//!
//! Invariant: a number has one encoding, and the reader refuses any other.

use crate::Refusal;

/// No UTF-8 text has this byte.
const MAGIC: u8 = 0xFF;
/// Totals stay below this, so that the sum of all totals in a state fits in 128 bits.
const TOTAL_LIMIT: u128 = 1 << 96;

/// The layout of a state. A key keeps the first until it needs the second, so that version 1.0 can read it for as long as possible.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    #[default]
    First = 1,
    Second = 2,
}

impl Format {
    /// The one to try on these bytes.
    pub fn of(state: &[u8]) -> Self {
        if state.get(2) == Some(&(Self::Second as u8)) {
            Self::Second
        } else {
            Self::First
        }
    }
}

/// Writes a state.
pub struct Encoder(Vec<u8>);

impl Encoder {
    /// `kind` tells the types apart.
    pub fn new(kind: u8, format: Format) -> Self {
        Self(vec![MAGIC, kind, format as u8])
    }

    pub fn reserve(&mut self, bytes: usize) {
        self.0.reserve(bytes);
    }

    /// Appends what another encoder wrote.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    pub fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }

    /// The sign, the low 62 bits of the magnitude, and its high bits only if there are any.
    pub fn total(&mut self, total: i128) {
        let magnitude = total.unsigned_abs();
        let high = (magnitude >> 62) as u64;
        self.number((magnitude as u64) << 2 | u64::from(high > 0) << 1 | u64::from(total < 0));
        if high > 0 {
            self.number(high);
        }
    }

    pub fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    pub fn finish(self) -> Vec<u8> {
        self.0
    }
}

/// Reads a state. Every method gives `None` for bytes that `Encoder` does not write.
pub struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    pub fn new(kind: u8, format: Format, state: &'a [u8]) -> Option<Self> {
        state.strip_prefix(&[MAGIC, kind, format as u8]).map(Self)
    }

    pub fn is_done(&self) -> bool {
        self.0.is_empty()
    }

    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// Inlined, like `bytes`, because skipping the entries of a large state consists of little else.
    #[inline(always)]
    pub fn number(&mut self) -> Option<u64> {
        match *self.0 {
            [only @ ..0x80, ref rest @ ..] => {
                self.0 = rest;
                Some(only.into())
            }
            [low, high @ 1..0x80, ref rest @ ..] => {
                self.0 = rest;
                Some(u64::from(high) << 7 | u64::from(low & 0x7F))
            }
            _ => self.long_number(),
        }
    }

    fn long_number(&mut self) -> Option<u64> {
        let mut number = 0;
        let mut shift = 0;
        loop {
            let (&byte, rest) = self.0.split_first()?;
            self.0 = rest;
            if (shift == 63 && byte > 1) || (shift > 0 && byte == 0) {
                return None;
            }
            number |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Some(number);
            }
            shift += 7;
        }
    }

    pub fn total(&mut self) -> Option<i128> {
        let low = self.number()?;
        let mut magnitude = u128::from(low >> 2);
        if low & 2 != 0 {
            magnitude |= u128::from(self.number().filter(|high| *high > 0)?) << 62;
        }
        if magnitude >= TOTAL_LIMIT || low == 1 {
            return None;
        }
        let total = magnitude as i128;
        Some(if low & 1 == 0 { total } else { -total })
    }

    #[inline(always)]
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }
}

impl<'a> From<&'a [u8]> for Decoder<'a> {
    /// Continues in the middle of a state.
    fn from(rest: &'a [u8]) -> Self {
        Self(rest)
    }
}

/// One actor's total after an increment of a number that readers see as `shown`.
///
/// Concurrent increments can take a number beyond 64 bits. It is still shown exactly, and only increments back toward zero are
/// accepted.
pub fn incremented(total: i128, shown: i128, amount: i64) -> Result<i128, Refusal> {
    let after = shown + i128::from(amount);
    let total = total + i128::from(amount);
    let is_in_range = i64::try_from(after).is_ok() || after.abs() < shown.abs();
    if !is_in_range || total.unsigned_abs() >= TOTAL_LIMIT {
        return Err(Refusal::Overflow);
    }
    Ok(total)
}

/// Appends a number in decimal.
pub fn write_integer(number: i128, text: &mut Vec<u8>) {
    if number < 0 {
        text.push(b'-');
    }
    let start = text.len();
    let mut rest = number.unsigned_abs();
    loop {
        text.push(b'0' + (rest % 10) as u8);
        rest /= 10;
        if rest == 0 {
            return text[start..].reverse();
        }
    }
}

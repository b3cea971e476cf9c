//! Finds a field that is computed from the rest of a value, such as a CRC or a length, and computes it again.
//!
//! Tries common algorithms in every position near either end of the value.
//!
//! Invariant: a field is accepted only if it is right in every sample.

use crate::laws::search::syntax::{is_binary, replace};
use sha2::{Digest as _, Sha256};
use std::ops::Range;

/// In text, the name of a field and its punctuation take up to so many bytes.
const TEXT_PADDING_MAX: usize = 16;
/// In a binary frame, a magic number and flags take up to so many bytes.
const BINARY_PADDING_MAX: usize = 8;
/// So many bytes of fields must be right over all samples, since a few thousand guesses are tried.
const EVIDENCE_BYTES_MIN: usize = 3;

/// The widest first: a narrow one may be right by chance.
const ALGORITHMS: [Algorithm; 14] = [
    Algorithm::Sha256,
    Algorithm::Crc32(0xedb8_8320),
    Algorithm::Crc32(0x82f6_3b78), // CRC-32C
    Algorithm::Adler32,
    Algorithm::Fnv1a,
    Algorithm::Crc16Modbus,
    Algorithm::Crc16Ccitt(0xffff),
    Algorithm::Crc16Ccitt(0), // XMODEM
    Algorithm::Sum(2),
    Algorithm::Sum(1),
    Algorithm::Xor,
    Algorithm::Length(4),
    Algorithm::Length(2),
    Algorithm::Length(1),
];

/// A computed field and the bytes that it covers. From its own end, a value has `offset` bytes, the field, `gap` bytes,
/// the covered bytes and `margin` bytes.
#[derive(Debug, Clone, Copy)]
pub struct Checksum {
    algorithm: Algorithm,
    notation: Notation,
    is_trailer: bool,
    offset: usize,
    gap: usize,
    margin: usize,
}

impl Checksum {
    /// `values` are distinct, and the shortest is first.
    pub fn detect(values: &[Vec<u8>]) -> Option<Self> {
        guesses(&ALGORITHMS, values).find(|guess| guess.fits(values) && guess.is_aligned(values))
    }

    /// A length field that lies outside the bytes that this checksum covers.
    pub fn detect_outer_length(&self, values: &[Vec<u8>]) -> Option<Self> {
        let first = values.first()?;
        let own = [self.field(first)?, self.covered(first)?];
        let is_outside = |field: Range<usize>| {
            own.iter()
                .all(|span| field.end <= span.start || span.end <= field.start)
        };
        let lengths = [4, 2, 1].map(Algorithm::Length);
        // The other field lies in the margin of the length.
        let guesses = guesses(&lengths, values).flat_map(|guess| {
            [0, own[0].len()].map(|width| Self {
                margin: guess.margin + width,
                ..guess
            })
        });
        guesses
            .filter(|guess| guess.field(first).is_some_and(is_outside))
            .find(|guess| guess.fits(values))
    }

    pub fn covered(&self, value: &[u8]) -> Option<Range<usize>> {
        let field = self.field(value)?;
        let span = if self.is_trailer {
            self.margin..field.start.checked_sub(self.gap)?
        } else {
            field.end + self.gap..value.len().checked_sub(self.margin)?
        };
        (span.start <= span.end).then_some(span)
    }

    /// Makes the field right for the bytes that it covers.
    pub fn repair(&self, value: &mut Vec<u8>) -> Option<()> {
        let (field, right) = self.field(value).zip(self.computed(value))?;
        replace(value, field, &right);
        Some(())
    }

    fn field(&self, value: &[u8]) -> Option<Range<usize>> {
        let room = value.len().checked_sub(self.offset)?;
        let width = match self.notation {
            Notation::BigEndian | Notation::LittleEndian => self.algorithm.width(),
            Notation::LowerHex | Notation::UpperHex => 2 * self.algorithm.width(),
            Notation::Decimal => {
                let is_digit = |byte: &&u8| byte.is_ascii_digit();
                if self.is_trailer {
                    value[..room].iter().rev().take_while(is_digit).count()
                } else {
                    value[self.offset..].iter().take_while(is_digit).count()
                }
            }
        };
        let rest = room.checked_sub(width).filter(|_| width > 0)?;
        let start = if self.is_trailer { rest } else { self.offset };
        Some(start..start + width)
    }

    fn computed(&self, value: &[u8]) -> Option<Vec<u8>> {
        let sum = self.algorithm.compute(&value[self.covered(value)?]);
        self.notation.write(sum)
    }

    /// Whether a value has something like this field, whatever it covers.
    fn is_plausible(&self, value: &[u8]) -> bool {
        let Some(field) = self.field(value) else {
            return false;
        };
        let outer = if self.is_trailer {
            value.get(field.end)
        } else {
            value[..field.start].last()
        };
        self.notation.is_binary()
            || (value[field].iter().all(u8::is_ascii_hexdigit)
                && !outer.is_some_and(u8::is_ascii_alphanumeric))
    }

    /// A length is also right for a span that is shifted into the contents. Then its gap differs from sample to sample.
    fn is_aligned(&self, values: &[Vec<u8>]) -> bool {
        let gap = |value: &[u8]| {
            let (field, covered) = self.field(value).zip(self.covered(value))?;
            Some(value[field.end.min(covered.end)..field.start.max(covered.start)].to_vec())
        };
        !matches!(self.algorithm, Algorithm::Length(_))
            || values.iter().all(|value| gap(value) == gap(&values[0]))
    }

    fn fits(&self, values: &[Vec<u8>]) -> bool {
        let stored = |value: &[u8]| self.field(value).map(|field| value[field].to_vec());
        let is_right = |value: &Vec<u8>| {
            self.covered(value).is_some_and(|span| span.len() > 1)
                && self.computed(value) == stored(value)
        };
        let evidence = match self.algorithm {
            Algorithm::Length(_) | Algorithm::Sum(_) => 1, // Their high bytes are mostly zero.
            algorithm => algorithm.width(),
        };
        values.iter().all(is_right)
            && values.len() * evidence >= EVIDENCE_BYTES_MIN
            && values
                .iter()
                .any(|value| stored(value) != stored(&values[0]))
    }
}

fn guesses(algorithms: &[Algorithm], values: &[Vec<u8>]) -> impl Iterator<Item = Checksum> {
    let has_binary = values.iter().any(|value| is_binary(value));
    let notations: &[Notation] = if has_binary {
        &[Notation::BigEndian, Notation::LittleEndian]
    } else {
        &[Notation::LowerHex, Notation::UpperHex, Notation::Decimal]
    };
    let padding_max = if has_binary {
        BINARY_PADDING_MAX
    } else {
        TEXT_PADDING_MAX
    };
    let mut fields = Vec::new();
    for &algorithm in algorithms {
        for offset in 0..=padding_max {
            for &notation in notations {
                fields.extend([true, false].map(|is_trailer| Checksum {
                    algorithm,
                    notation,
                    is_trailer,
                    offset,
                    gap: 0,
                    margin: 0,
                }));
            }
        }
    }
    fields.retain(|field| values.iter().all(|value| field.is_plausible(value)));
    // The bytes between a binary field and what it covers are a version or flags.
    let gap_max = if has_binary { 2 } else { padding_max };
    fields.into_iter().flat_map(move |field| {
        (0..=padding_max).flat_map(move |margin| {
            (0..=gap_max).map(move |gap| Checksum {
                gap,
                margin,
                ..field
            })
        })
    })
}

#[derive(Debug, Clone, Copy)]
enum Algorithm {
    Sha256,
    /// With its reflected polynomial.
    Crc32(u32),
    Adler32,
    Fnv1a,
    Crc16Modbus,
    /// With its initial value.
    Crc16Ccitt(u16),
    /// The sum of the bytes, in a field of this width.
    Sum(usize),
    Xor,
    /// The number of bytes, in a field of this width.
    Length(usize),
}

impl Algorithm {
    fn width(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Crc32(_) | Self::Adler32 | Self::Fnv1a => 4,
            Self::Crc16Modbus | Self::Crc16Ccitt(_) => 2,
            Self::Xor => 1,
            Self::Sum(width) | Self::Length(width) => width,
        }
    }

    /// In big-endian order.
    fn compute(self, bytes: &[u8]) -> Vec<u8> {
        let numbers = bytes.iter().map(|byte| u32::from(*byte));
        let sum = match self {
            Self::Sha256 => return Sha256::digest(bytes).to_vec(),
            Self::Crc32(polynomial) => !reflected_crc(bytes, polynomial, u32::MAX),
            Self::Crc16Modbus => reflected_crc(bytes, 0xa001, 0xffff),
            Self::Crc16Ccitt(initial) => numbers.fold(u32::from(initial), |crc, byte| {
                (0..8).fold(crc ^ (byte << 8), |crc, _| {
                    (crc << 1) ^ (((crc >> 15) & 1) * 0x1021)
                })
            }),
            Self::Adler32 => {
                let (low, high) = numbers.fold((1, 0), |(low, high), byte| {
                    ((low + byte) % 65_521, (high + low + byte) % 65_521)
                });
                (high << 16) | low
            }
            Self::Fnv1a => numbers.fold(0x811c_9dc5, |hash: u32, byte| {
                (hash ^ byte).wrapping_mul(0x0100_0193)
            }),
            Self::Sum(_) => numbers.fold(0, u32::wrapping_add),
            Self::Xor => numbers.fold(0, |sum, byte| sum ^ byte),
            Self::Length(_) => bytes.len() as u32,
        };
        sum.to_be_bytes()[4 - self.width()..].to_vec()
    }
}

fn reflected_crc(bytes: &[u8], polynomial: u32, initial: u32) -> u32 {
    bytes.iter().fold(initial, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
            (crc >> 1) ^ ((crc & 1) * polynomial)
        })
    })
}

#[derive(Debug, Clone, Copy)]
enum Notation {
    BigEndian,
    LittleEndian,
    LowerHex,
    UpperHex,
    Decimal,
}

impl Notation {
    fn is_binary(self) -> bool {
        matches!(self, Self::BigEndian | Self::LittleEndian)
    }

    fn write(self, mut sum: Vec<u8>) -> Option<Vec<u8>> {
        Some(match self {
            Self::BigEndian => sum,
            Self::LittleEndian => {
                sum.reverse();
                sum
            }
            Self::LowerHex => hex::encode(sum).into_bytes(),
            Self::UpperHex => hex::encode_upper(sum).into_bytes(),
            Self::Decimal => sum
                .iter()
                .try_fold(0_u32, |number, byte| {
                    Some(number.checked_mul(256)? + u32::from(*byte))
                })?
                .to_string()
                .into_bytes(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn algorithms_give_their_published_check_values() {
        let sums = ALGORITHMS[1..8]
            .iter()
            .map(|algorithm| hex::encode(algorithm.compute(b"123456789")));
        assert_eq!(
            sums.collect::<Vec<_>>().join(" "),
            "cbf43926 e3069283 091e01de bb86b11c 4b37 29b1 31c3"
        );
    }
}

//! Names that collide under common hash functions. By chance, a hash of 32 bits needs about 77,000 names for one collision.
//!
//! Invariant: the names of a pair have one length, so most of them still collide when the same text follows them.

use super::items::{distinct_words, is_number, replaced};
use super::probe::Probe;
use crate::laws::search::syntax::lists;

/// Each function has its usual start value, or the seed 0.
const WORDS: [[&str; 2]; 12] = [
    ["xcdcgeux", "rghhdprx"], // FNV-1a
    ["rsygeoga", "uomycuep"], // FNV-1
    ["rhldnqpg", "hlhrxrxn"], // FNV-1a of 64 bits, cut to 32
    ["gnyijstj", "etislvlf"], // CRC-32
    ["rtgmmfko", "klypennf"], // Adler-32, and the sum of the bytes
    ["zxfstbvl", "lfuhwkvo"], // MurmurHash3
    ["jcypqyqy", "uigfkfmx"], // xxHash32
    ["cqqajdur", "lvraxhaf"], // Jenkins's one-at-a-time
    ["rnhtnbqh", "gzfgtwso"], // Java's hashCode
    ["sqctpcvq", "abqaemck"], // djb2
    ["nbmtlcea", "kmoufthx"], // djb2 with xor
    ["urmfetsu", "rmanpzqf"], // sdbm
];
const NUMBERS: [[&str; 2]; 7] = [
    ["76436057", "54160699"],     // FNV-1a
    ["38417919", "23931017"],     // FNV-1
    ["92496381", "89273134"],     // CRC-32
    ["90787046", "90756833"],     // Adler-32
    ["34250585", "25286075"],     // MurmurHash3
    ["39134084", "68086912"],     // xxHash32
    ["1000000007", "5294967303"], // The number itself, cut to 32 bits
];
/// Thue-Morse words of these lengths collide under every hash `h * odd + byte`, of 32 and of 64 bits.
const THUE_MORSE_BYTES: [usize; 2] = [256, 2_048];

/// Copies of a value in which one word, or one whole item, collides. The third sibling is the value itself.
pub fn probes(value: &[u8]) -> impl Iterator<Item = Probe> {
    let mut places = distinct_words(value, |word| !is_number(word));
    places.extend(distinct_words(value, is_number).into_iter().take(1));
    // Only the polynomial hashes and the CRC still collide after a common start, such as the slash of a path.
    let items = lists(value).swap_remove(0).items;
    let first = items.into_iter().next().filter(|item| !item.is_empty());
    places.extend(
        first.filter(|item| value[item.start] == b'/' || value[item.clone()].contains(&b' ')),
    );
    places.into_iter().flat_map(move |place| {
        let pairs = if is_number(&value[place.clone()]) {
            NUMBERS.map(|pair| pair.map(Vec::from)).to_vec()
        } else {
            let words = WORDS.map(|pair| pair.map(Vec::from));
            words
                .into_iter()
                .chain(THUE_MORSE_BYTES.map(thue_morse))
                .collect()
        };
        pairs.into_iter().map(move |pair| {
            let [one, other] = pair.map(|name| replaced(value, &place, &name));
            Probe::from([one, other, value.to_vec()])
        })
    })
}

/// A word and its complement.
fn thue_morse(length: usize) -> [Vec<u8>; 2] {
    [0, 1].map(|first| {
        let letter = |at: usize| b"ab"[(at.count_ones() as usize + first) % 2];
        (0..length).map(letter).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thue_morse_words_collide_under_any_odd_multiplier() {
        for multiplier in [31, 37, 131, 1_000_003_u64] {
            let hash = |word: Vec<u8>| {
                let step =
                    |hash: u64, byte: u8| hash.wrapping_mul(multiplier).wrapping_add(byte.into());
                word.into_iter().fold(7, step)
            };
            let [short, long] = THUE_MORSE_BYTES.map(|length| thue_morse(length).map(hash));
            assert_eq!(short[0] as u32, short[1] as u32);
            assert_eq!(long[0], long[1]);
        }
    }
}

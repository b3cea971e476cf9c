//! Words that are equal under one reading of Unicode and differ under another, or whose order depends on the reading.
//!
//! Invariant: every word is valid UTF-8 without a separator or a quote, so a text format stays valid.

use super::items::{distinct_words, is_number, replaced};
use super::probe::Probe;

const LOOKALIKES: [[&str; 3]; 19] = [
    // Composed, decomposed, and without the accent.
    ["caf\u{e9}", "cafe\u{301}", "cafe"],
    ["m\u{fc}ller", "mu\u{308}ller", "mueller"],
    ["ni\u{f1}o", "nin\u{303}o", "NI\u{d1}O"],
    ["\u{c5}se", "A\u{30a}se", "\u{212b}se"],
    ["\u{d55c}", "\u{1112}\u{1161}\u{11ab}", "\u{d558}\u{11ab}"],
    // The order of two marks.
    ["vi\u{1ec7}t", "vie\u{323}\u{302}t", "vie\u{302}\u{323}t"],
    // Case that depends on normalisation, changes the length, or does not round-trip.
    ["\u{c9}cole", "E\u{301}cole", "\u{e9}cole"],
    ["stra\u{df}e", "STRASSE", "STRA\u{1e9e}E"],
    ["\u{130}zmir", "\u{131}zmir", "izmir"],
    ["\u{39f}\u{3a3}", "\u{3bf}\u{3c2}", "\u{3bf}\u{3c3}"],
    // Compatibility forms and invisible characters.
    ["\u{fb01}n", "fin", "\u{ff46}in"],
    ["ab\u{a0}", "ab\u{200b}", "ab"],
    ["\u{2764}\u{fe0f}", "\u{2764}", "\u{2764}\u{200d}\u{1f525}"],
    ["\u{1f600}", "\\ud83d\\ude00", "\\uD83D\\uDE00"],
    // Bytes, UTF-16 units, signed characters and collation each order these differently.
    ["\u{ff5e}", "\u{1f600}", "\u{fb01}"],
    ["\u{e4}b", "ac", "Zb"],
    // Equal in the low byte or the first UTF-16 unit.
    ["\u{141}a", "Aa", "\u{441}a"],
    ["\u{1f600}", "\u{1f601}", "\u{f600}"],
    // The longest in bytes, in UTF-16 units and in characters.
    [
        "\u{20ac}\u{20ac}\u{20ac}\u{20ac}",
        "\u{1f600}\u{1f600}ab",
        "abcde",
    ],
];
/// Characters of a long word: more than 255 bytes.
const LONG_WORD_CHARS: usize = 100;

/// Copies of a value that differ in one word.
pub fn probes(value: &[u8]) -> impl Iterator<Item = Probe> {
    // One of these has a character across any offset at which a resolver may cut.
    let long = ["", "a", "aa"].map(|start| start.to_owned() + &"\u{20ac}".repeat(LONG_WORD_CHARS));
    let groups = LOOKALIKES
        .map(|group| group.map(String::from))
        .into_iter()
        .chain([long]);
    let places = distinct_words(value, |word| !is_number(word));
    places.into_iter().flat_map(move |place| {
        groups.clone().map(move |group| {
            Probe::from(group.map(|word| replaced(value, &place, word.as_bytes())))
        })
    })
}

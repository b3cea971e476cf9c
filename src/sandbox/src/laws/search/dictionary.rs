//! The numbers and words that a plugin is likely to treat specially, taken from its own code, data and samples.
//!
//! Constants in code that a case has reached are drawn more often than the rest, which is mostly the language's library.
//!
//! Invariant: the contents depend only on the plugin and on the cases so far.

use super::syntax::tokens;
use crate::instrument::{CodeMap, ConstantUse};
use crate::laws::case::Case;
use crate::laws::rng::SplitMix64;
use rejoin_core::causality::version::Version;
use std::collections::BTreeSet;
use std::ops::Range;

const WORD_BYTES_MAX: usize = 40;
/// Entries of each list.
const ENTRIES_MAX: usize = 4_096;
/// For plugins whose constants cannot be read, such as those that an interpreter runs.
const COMMON_WORDS: &str =
    "deleted removed gone null none true false done cancelled admin tmp session cache lock test";

/// What the generators draw from.
#[derive(Default)]
pub struct Dictionary {
    reached_numbers: Vec<i64>,
    reached_words: WordList,
    /// Those of them that are string literals and no messages: few, and the most telling.
    literals: WordList,
    sample_words: WordList,
    data_words: WordList,
    common_words: WordList,
}

impl Dictionary {
    pub fn new(code: &CodeMap, samples: &[Case]) -> Self {
        let mut dictionary = Self::default();
        for word in COMMON_WORDS.split(' ') {
            dictionary.common_words.insert(word.as_bytes());
        }
        let values = samples
            .iter()
            .flat_map(|case| &case.siblings)
            .filter_map(Version::bytes);
        for value in values.chain(samples.iter().flat_map(|case| [&case.params, &case.key])) {
            for token in tokens(value) {
                dictionary.sample_words.insert(&value[token]);
            }
        }
        // From the end: an interpreter's heap, with the script's strings, follows its own tables.
        for segment in code.data.values().rev() {
            for text in [segment, &narrowed(segment)] {
                for run in text
                    .rsplit(|byte| !byte.is_ascii_graphic())
                    .filter(|run| run.len() > 1)
                {
                    dictionary.data_words.insert(run);
                }
            }
        }
        dictionary
    }

    /// A case has reached the constant at this index of the code's constants.
    pub fn on_reached(&mut self, code: &CodeMap, index: usize) {
        let following = &code.constants[index..];
        let value = following[0].value;
        if following[0].usage != ConstantUse::Other {
            let number = value.saturating_abs();
            if self.reached_numbers.len() < ENTRIES_MAX
                && let Err(at) = self.reached_numbers.binary_search(&number)
            {
                self.reached_numbers.insert(at, number);
            }
            // A short string is compared in pieces of up to eight bytes.
            let compared = following
                .iter()
                .take(WORD_BYTES_MAX)
                .filter(|constant| constant.usage != ConstantUse::Other && constant.value >= 32);
            let pieces: Vec<_> = compared
                .map_while(|constant| as_text(constant.value))
                .collect();
            for count in [1, 2, pieces.len()] {
                self.on_reached_word(&pieces[..count.min(pieces.len())].concat());
            }
        }
        let lengths = following
            .iter()
            .skip(1)
            .take(1)
            .chain(code.constants[..index].last());
        for word in strings_at(code, value, lengths.map(|constant| constant.value)) {
            self.on_reached_word(&word);
        }
    }

    fn on_reached_word(&mut self, word: &[u8]) {
        self.reached_words.insert(word);
        if word.len() > 2 && !word.contains(&b' ') {
            self.literals.insert(word);
        }
    }

    /// The resolver has merged this value: the plugin's words in it are as good as those of a sample.
    pub fn on_merged(&mut self, value: &[u8]) {
        for token in tokens(value) {
            let word = &value[token];
            if word.len() > 2
                && (self.reached_words.known.contains(word) || self.data_words.known.contains(word))
            {
                self.sample_words.insert(word);
            }
        }
    }

    /// A reached constant within a range, or one of `usual`.
    pub fn number(&self, rng: &mut SplitMix64, range: Range<i64>, usual: &[i64]) -> i64 {
        let [start, end] = [range.start, range.end].map(|bound| {
            self.reached_numbers
                .partition_point(|number| *number < bound)
        });
        match rng.choose(&self.reached_numbers[start..end]) {
            Some(number) if !rng.one_in(3) => *number,
            _ => rng.pick(usual),
        }
    }

    /// Three words that stand near each other in the plugin, as the cases of an enum or a name and its value do.
    pub fn words(&self, rng: &mut SplitMix64) -> [Vec<u8>; 3] {
        let list = match rng.below(15) {
            0..5 => &self.reached_words,
            5..7 => &self.data_words,
            7..9 => &self.sample_words,
            9 => &self.common_words,
            _ => &self.literals,
        };
        let mut lists = [list, &self.data_words].into_iter();
        let words = &lists
            .find(|list| !list.known.is_empty())
            .unwrap_or(&self.common_words)
            .in_order;
        let mut index = rng.below(words.len());
        let mut chosen = [(); 3].map(|()| {
            index += 1 + rng.small(2);
            words[index % words.len()].clone()
        });
        rng.shuffle(&mut chosen);
        chosen
    }
}

/// The strings that a constant may point to: as C, Rust and AssemblyScript lay them out, or through a table of slices.
fn strings_at(code: &CodeMap, constant: i64, lengths: impl Iterator<Item = i64>) -> Vec<Vec<u8>> {
    let slice = |packed: i64| printable(data_at(code, packed & 0xffff_ffff), packed >> 32);
    let data = data_at(code, constant);
    let mut strings = vec![
        printable(data, i64::MAX),
        printable(&narrowed(data), i64::MAX),
        slice(constant),
    ];
    // A comparison of suffixes starts at the end of the string.
    let earlier =
        (1..=WORD_BYTES_MAX as i64).map(|back| data_at(code, constant.saturating_sub(back)));
    let start = earlier
        .take_while(|rest| rest.first().is_some_and(u8::is_ascii_graphic))
        .last();
    strings.extend(start.map(|start| printable(start, i64::MAX)));
    strings.extend(lengths.map(|length| printable(data, length)));
    // A loop over a table may start at the length of its first entry.
    for table in [data, data_at(code, constant.saturating_sub(4))] {
        let entries = table
            .as_chunks()
            .0
            .iter()
            .map(|entry| slice(i64::from_le_bytes(*entry)));
        strings.extend(entries.take_while(|string| !string.is_empty()));
    }
    strings
}

fn data_at(code: &CodeMap, address: i64) -> &[u8] {
    let segment = code.data.range(..=address).next_back();
    let rest = segment
        .and_then(|(start, bytes)| bytes.get(address.abs_diff(*start) as usize..))
        .unwrap_or_default();
    &rest[..rest.len().min(2 * WORD_BYTES_MAX)]
}

fn printable(bytes: &[u8], length_max: i64) -> Vec<u8> {
    let text = bytes.iter().take_while(|byte| (b' '..=b'~').contains(byte));
    text.take(length_max.max(0) as usize).copied().collect()
}

/// UTF-16 as Latin-1, with 0 for other characters.
fn narrowed(bytes: &[u8]) -> Vec<u8> {
    bytes
        .as_chunks()
        .0
        .iter()
        .map(|[low, high]| if *high == 0 { *low } else { 0 })
        .collect()
}

fn as_text(constant: i64) -> Option<Vec<u8>> {
    let bytes = constant.to_le_bytes();
    let text = printable(&bytes, 8);
    bytes[text.len()..]
        .iter()
        .all(|byte| *byte == 0)
        .then_some(text)
}

/// Distinct words, in the order in which they were found.
#[derive(Default)]
struct WordList {
    in_order: Vec<Vec<u8>>,
    known: BTreeSet<Vec<u8>>,
}

impl WordList {
    fn insert(&mut self, word: &[u8]) {
        if (1..=WORD_BYTES_MAX).contains(&word.len())
            && self.known.len() < ENTRIES_MAX
            && self.known.insert(word.to_vec())
        {
            self.in_order.push(word.to_vec());
        }
    }
}

//! Makes a new case from an earlier one. Each generator aims at one kind of mistake.
//!
//! Most mistakes need the same field of several siblings to be related: equal, one step apart, or spelled differently. So an edit
//! usually changes one place in all siblings at once.
//!
//! Invariant: a generated case is one that clients could have written, and depends only on its parent, the dictionary and the random generator.

use super::dictionary::Dictionary;
use super::spelling;
use super::syntax::ItemList;
use super::syntax::{
    is_binary, label, lists, protobuf_fields, read_varint, replace, tokens, varint,
};
use crate::laws::case::{Case, CaseOrigin};
use crate::laws::rng::SplitMix64;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use std::ops::Range;

/// Bytes of all values of a case: three values of just over 64 KiB.
const CASE_BYTES_MAX: usize = 200 * 1024;
/// Write times stay below this, which is beyond the year 10,000.
const TIME_MS_MAX: i64 = 1 << 48;

/// Shapes of keys that code recognizes without naming a word.
const COMMON_KEYS: [&str; 6] = [
    "123e4567-e89b-12d3-a456-426614174000",
    "anna@example.org",
    "/a/b/c/d/e.txt",
    "10.0.0.1",
    "2026-01-31",
    "1234567890",
];

/// A family of edits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Generator {
    /// Other keys: the plugin's words as the whole, the prefix or the suffix.
    Key,
    /// Many siblings.
    Count,
    /// Lists and values that grow to the plugin's constants.
    Size,
    /// Numbers at the limits of their types, and at the plugin's constants.
    Magnitude,
    /// Chains of write times.
    Time,
    /// Content types and metadata.
    Attributes,
    /// The plugin's words, and tokens of another type.
    Text,
    /// Equal siblings and blank values.
    Blank,
    /// Small and inexact numbers, which make ties and cycles.
    Tie,
    /// Items that are dropped, reordered, or taken from another sibling.
    Crossing,
    /// Earlier results as siblings.
    Feedback,
    /// The same meaning in other bytes.
    Spelling,
    /// Bits, fixed-width numbers and varints.
    Binary,
    /// The constants that the parent case was compared with.
    Operands,
}

impl Generator {
    pub const ALL: [Self; 14] = [
        Self::Key,
        Self::Count,
        Self::Size,
        Self::Magnitude,
        Self::Time,
        Self::Attributes,
        Self::Text,
        Self::Blank,
        Self::Tie,
        Self::Crossing,
        Self::Feedback,
        Self::Spelling,
        Self::Binary,
        Self::Operands,
    ];
}

/// A value that a call compared with a constant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Operands {
    pub seen: i64,
    pub constant: i64,
}

/// What edits are made of.
pub struct Material<'a> {
    pub dictionary: &'a Dictionary,
    /// Another case.
    pub donor: &'a Case,
    /// What the parent merged to.
    pub result: Option<&'a Version>,
    pub operands: &'a [Operands],
}

/// A case that is being edited. It has at least three siblings, and one value for each.
pub struct CaseEditor<'a> {
    case: Case,
    values: Vec<Vec<u8>>,
    material: Material<'a>,
    rng: &'a mut SplitMix64,
}

impl<'a> CaseEditor<'a> {
    pub fn new(parent: &Case, material: Material<'a>, rng: &'a mut SplitMix64) -> Self {
        let mut editor = Self {
            case: parent.clone(),
            values: parent.siblings.iter().map(value_of).collect(),
            material,
            rng,
        };
        while editor.values.len() < 3 {
            let sibling = editor.donated();
            editor.push(sibling);
        }
        // In samples, the latest sibling is often the greatest too.
        if editor.rng.one_in(4) {
            editor.rng.shuffle(&mut editor.values);
        }
        editor
    }

    pub fn apply(&mut self, generator: Generator) {
        match generator {
            _ if self.is_too_large() => {}
            Generator::Key => self.key(),
            Generator::Count => self.count(),
            Generator::Size if self.values[0].ends_with(b"}") && self.rng.one_in(4) => self.nest(),
            Generator::Size if self.rng.one_in(2) => self.grow_lists(),
            Generator::Size => self.grow_bytes(),
            Generator::Magnitude if self.rng.one_in(4) => self.circle(),
            Generator::Magnitude if self.rng.one_in(4) => self.redraw_numbers(),
            Generator::Magnitude => (0..=self.rng.small(4)).for_each(|_| self.magnitude()),
            Generator::Attributes => self.attributes(),
            Generator::Time => self.times(),
            Generator::Text => self.text(),
            Generator::Blank => self.blank(),
            Generator::Tie if self.rng.one_in(8) => self.carry(),
            Generator::Tie => self.tie(),
            Generator::Crossing => (0..=self.rng.below(3)).for_each(|_| self.cross()),
            Generator::Feedback => self.feedback(),
            Generator::Spelling if self.rng.one_in(6) => self.convert_units(),
            Generator::Spelling => self.respell(),
            Generator::Binary => self.binary(),
            Generator::Operands => self.match_operand(),
        }
    }

    /// `None` if the case has outgrown its bounds, or a node would refuse it.
    pub fn finish(mut self) -> Option<Case> {
        if self.is_too_large() || !(1..=KEY_BYTES_MAX).contains(&self.case.key.len()) {
            return None;
        }
        for (sibling, value) in self.case.siblings.iter_mut().zip(self.values) {
            sibling.content = Content::Value(value.into());
            sibling.check(VALUE_BYTES_MAX).ok()?;
        }
        self.case.origin = CaseOrigin::Generated;
        Some(self.case)
    }

    fn is_too_large(&self) -> bool {
        self.values.iter().map(Vec::len).sum::<usize>() > CASE_BYTES_MAX
    }

    fn any(&mut self) -> usize {
        self.rng.below(self.values.len())
    }

    /// One, two or all of the siblings.
    fn some(&mut self) -> Vec<usize> {
        let mut all: Vec<usize> = (0..self.values.len()).collect();
        self.rng.shuffle(&mut all);
        all.truncate(self.rng.pick(&[1, 2, usize::MAX, usize::MAX]));
        all
    }

    fn donated(&mut self) -> Version {
        self.rng.pick(&self.material.donor.siblings)
    }

    fn push(&mut self, sibling: Version) {
        self.values.push(value_of(&sibling));
        self.case.siblings.push(sibling);
    }

    fn word(&mut self) -> Vec<u8> {
        let [word, ..] = self.material.dictionary.words(self.rng);
        word
    }

    fn constant(&mut self, range: Range<i64>, usual: &[i64]) -> i64 {
        self.material.dictionary.number(self.rng, range, usual)
    }

    /// Chooses a token that starts with a wanted byte, and writes a variant of it at the same place of some siblings.
    fn vary(
        &mut self,
        is_wanted: fn(&u8) -> bool,
        mut variant: impl FnMut(&[u8], &mut SplitMix64) -> Vec<u8>,
    ) {
        let wanted = |value: &[u8]| -> Vec<_> {
            tokens(value)
                .into_iter()
                .filter(|token| is_wanted(&value[token.start]))
                .collect()
        };
        let base = self.rng.pick(&self.values);
        let candidates = wanted(&base);
        let Some(token) = choose_token(&base, &candidates, self.rng) else {
            return;
        };
        let rank = candidates.partition_point(|other| other.start < token.start);
        let (copies, by_label) = (self.rng.one_in(3), !self.rng.one_in(4));
        for index in self.some() {
            let value = &mut self.values[index];
            let own = wanted(value);
            let is_alike = |other: &&Range<usize>| {
                by_label && label(value, other.start) == label(&base, token.start)
            };
            let place = own
                .get(rank)
                .filter(is_alike)
                .or_else(|| own.iter().find(is_alike))
                .or(own.get(rank))
                .or(own.last());
            let place = place.filter(|_| !copies).unwrap_or_else(|| {
                value.clone_from(&base);
                &token
            });
            replace(
                value,
                place.clone(),
                &variant(&base[token.clone()], self.rng),
            );
        }
    }

    fn key(&mut self) {
        let (word, key) = (self.word(), self.case.key.clone());
        let mark = self
            .rng
            .pick(&["", "", "", ":", "/", ".", "-", "_"])
            .as_bytes();
        let cut = self.rng.below(key.len() + 1);
        let key = match self.rng.below(17) {
            0 => word,
            1 => [&word, mark, &key].concat(),
            2..6 => [&word, mark, &key, mark, &self.word()].concat(),
            6 => [&key[..cut], &word, &key[cut..]].concat(),
            7 => (0..=cut).map(|_| self.rng.number() as u8).collect(),
            8 => key
                .iter()
                .copied()
                .cycle()
                .take(self.constant(1..1_024, &[32, 64, 255]) as usize + self.rng.below(3))
                .collect(),
            9 => spelling::token(&key, self.rng),
            10..13 => {
                // One segment becomes a word of the plugin, or a token that the values have too.
                let value = self.rng.pick(&self.values);
                let shared =
                    choose_token(&value, &tokens(&value), self.rng).filter(|_| self.rng.one_in(4));
                let segment = self.rng.choose(&tokens(&key)).cloned().unwrap_or_default();
                [
                    &key[..segment.start],
                    shared.map_or(&word[..], |token| &value[token]),
                    &key[segment.end..],
                ]
                .concat()
            }
            13 | 14 => {
                let mark = self.constant(33..48, &b"#@?|~".map(i64::from)) as u8;
                [&key[..], &[mark], self.rng.pick(&[&word[..], b"3"])].concat()
            }
            15 => self.rng.pick(&COMMON_KEYS).into(),
            _ => renamed(&key, self.rng.below(8), self.rng),
        };
        self.case.key = key.into();
    }

    fn count(&mut self) {
        // Code may look at the key only when there are many siblings.
        if self.rng.one_in(3) {
            self.key();
        }
        let most = self.rng.pick(&[4, 8, 8, 16, 32, 32, 64]);
        let count =
            self.constant(most / 2..most + 2, &[most]) as usize + self.rng.pick(&[0, 1, 1, 2]);
        let (rank, is_equal) = (self.rng.below(8), self.rng.one_in(3));
        if is_equal {
            // All but one, which may then be overlooked.
            let common = self.rng.pick(&self.values);
            self.rng.shuffle(&mut self.values);
            self.values[1..].fill(common);
        }
        while self.values.len() < count && !self.is_too_large() {
            let index = if is_equal { 1 } else { self.any() };
            let mut sibling = self.case.siblings[index].clone();
            sibling.written_at_ms = sibling
                .written_at_ms
                .saturating_add(self.rng.below(100) as u64);
            self.case.siblings.push(sibling);
            let value = &self.values[index];
            self.values.push(if is_equal {
                value.clone()
            } else {
                renamed(value, rank, self.rng)
            });
        }
    }

    /// Grows lists so that one of them, or only their union, passes a limit.
    fn grow_lists(&mut self) {
        let most = self.rng.pick(&[20, 70, 130, 300, 1_030]);
        let limit = self.constant(most / 6..most, &[most / 2, most]) as usize;
        let (list, rank) = (self.rng.small(6), self.rng.small(6));
        // Rows and vectors merge only if all have one length.
        let is_table = self.rng.one_in(5);
        for index in if is_table { vec![0, 1, 2] } else { self.some() }
            .into_iter()
            .take(3)
        {
            let counts = [
                limit / 8,
                limit * 2 / 5 + 1,
                limit * 3 / 5 + 1,
                limit - 1,
                limit,
                limit + 1,
            ];
            let count = if is_table {
                limit + 2
            } else {
                self.rng.pick(&counts)
            };
            grow(&mut self.values[index], list, self.rng, |items, rng| {
                (items.len() < count).then(|| renamed(&rng.pick(items), rank, rng))
            });
        }
    }

    /// Puts JSON objects deep inside others.
    fn nest(&mut self) {
        let depth = self.constant(2..130, &[4, 8, 16, 32, 64]) as usize + 1;
        for index in self.some() {
            let value = &mut self.values[index];
            *value = [br#"{"a":"#.repeat(depth), value.clone(), b"}".repeat(depth)].concat();
        }
    }

    /// Grows a token, or a whole value, to a number of bytes.
    fn grow_bytes(&mut self) {
        let most = self
            .rng
            .pick(&[64, 256, 256, 1_024, 1_024, 4_096, 8_192, 65_536]);
        let limit = self.constant(most / 8..most + 2, &[most]) as usize;
        let lengths = [limit / 2 + 1, limit - 1, limit, limit + 1, limit + 2];
        let index = self.any();
        let value = &mut self.values[index];
        if is_binary(value)
            && let Some(fields) = protobuf_fields(value)
            && let Some(field) = self.rng.choose(&fields)
            && value[field.start] & 0x87 == 2
            && self.rng.one_in(2)
        {
            // A string of protobuf grows together with its length.
            let length = self.rng.pick(&lengths);
            return replace(
                value,
                field.start + 1..field.end,
                &[varint(length as u64), letters(length, self.rng)].concat(),
            );
        }
        if self.rng.one_in(3) {
            return self.vary(u8::is_ascii_alphabetic, |token, rng| {
                let mut long = token.to_vec();
                long.resize(rng.pick(&lengths) - 1, b'x');
                [long, letters(1, rng)].concat()
            });
        }
        let (list, rank, by_items) = (self.rng.small(6), self.rng.small(6), self.rng.one_in(2));
        for index in self.some().into_iter().take(3) {
            let (value, length) = (&mut self.values[index], self.rng.pick(&lengths));
            let mut size = value.len();
            grow(value, list, self.rng, |items, rng| {
                let item = renamed(&rng.pick(items), rank, rng);
                size += item.len() + 1;
                (by_items && items.len() < 1_000 && size <= length + item.len()).then_some(item)
            });
            let mut words = tokens(value);
            words.retain(|token| value[token.start].is_ascii_alphabetic());
            let end = choose_token(value, &words, self.rng).map_or(value.len(), |token| token.end);
            let padding = letters(1, self.rng).repeat(length.saturating_sub(value.len()));
            replace(value, end..end, &padding);
        }
    }

    /// Numbers around a limit: its neighbours, or its fractions and multiples.
    fn limits(&mut self) -> Vec<i128> {
        let limit = match self.rng.below(5) {
            0 | 1 => {
                1 << self
                    .rng
                    .pick(&[7, 8, 15, 16, 24, 31, 31, 32, 32, 53, 53, 63, 64])
            }
            2 => 10_i128.pow(1 + self.rng.below(19) as u32),
            _ => {
                let least = self.rng.pick(&[2, 128]);
                self.constant(least..i64::MAX, &[12, 60, 100, 1_000]).into()
            }
        };
        match self.rng.below(8) {
            // One number at each of several thresholds.
            6 => (0..3)
                .map(|_| {
                    i128::from(self.constant(2..i64::MAX, &[1, 100, 1_000_000]))
                        - self.rng.below(2) as i128
                })
                .collect(),
            5 => (0..5)
                .map(|_| i128::from(self.rng.number()) % (4 * limit))
                .collect(),
            0 | 1 => vec![limit - 2, limit - 1, limit, limit + 1, limit + 2],
            2 => vec![0, limit * 2 / 3, limit * 4 / 3],
            3 => vec![1, limit / 2, limit - 1, limit + 1, limit * 2],
            // Neighbours are within a relative tolerance of 1 / limit, and the outer two are not.
            7 => vec![3 * limit, 3 * limit + 2, 3 * limit + 4],
            _ => vec![1 - limit, -limit * 2 / 3, -1, 0, limit * 2 / 3, limit - 1],
        }
    }

    fn magnitude(&mut self) {
        let (mut numbers, is_relative) = (self.limits(), self.rng.one_in(4));
        self.rng.shuffle(&mut numbers);
        self.vary(u8::is_ascii_digit, |token, _| {
            numbers.rotate_left(1);
            let base = integer(token).filter(|_| is_relative).unwrap_or(0);
            (i128::from(base) + numbers[0]).to_string().into_bytes()
        });
    }

    /// The start, the middle and the end of a range that may wrap around: a calendar's, or that of a counter with about these digits.
    fn circle(&mut self) {
        let cycle = self.rng.one_in(2).then(|| {
            self.rng
                .pick(&[6, 12, 12, 23, 31, 52, 59, 255, 359, 65_535])
        });
        let (more_digits, mut step) = (self.rng.small(4), self.rng.below(3));
        self.vary(u8::is_ascii_digit, |token, rng| {
            let digits = token.len().min(15);
            let last = cycle.unwrap_or(10_u64.pow((digits + more_digits) as u32) - 1);
            let width = if token[0] == b'0' || digits == 2 {
                digits
            } else {
                0
            };
            step += 1;
            format!(
                "{:0width$}",
                [rng.pick(&[0, 1, 1]), last / 2, last][step % 3]
            )
            .into_bytes()
        });
    }

    /// Two numbers that are equal if one of them has a larger unit.
    fn convert_units(&mut self) {
        let factor = self
            .rng
            .pick(&["7", "24", "60", "60", "100", "1000", "1000", "1024"]);
        let unit = |value: &[u8]| label(value, value.len()).to_vec();
        let smaller = unit(&self.rng.pick(&self.values));
        for value in &mut self.values {
            if let Some(number) = tokens(value)
                .into_iter()
                .rfind(|token| value[token.start].is_ascii_digit())
            {
                let number_text = if unit(value) == smaller { factor } else { "1" };
                replace(value, number, number_text.as_bytes());
            }
        }
    }

    /// Two values on either side of a carry between adjacent numbers, as in a date, a time or a version.
    fn carry(&mut self) {
        let base = self.rng.pick(&self.values);
        let mut numbers = tokens(&base);
        numbers.retain(|token| base[token.start].is_ascii_digit());
        let Some([high, low]) =
            numbers[self.rng.below(numbers.len().saturating_sub(1))..].first_chunk()
        else {
            return;
        };
        let (radix, rest) = (
            self.rng
                .pick(&[10, 12, 24, 30, 60, 100, 256, 1_000, 65_536]),
            self.rng.below(2) as i64,
        );
        let before = integer(&base[high.clone()]).unwrap_or(0);
        for (value, (upper, lower)) in self.values.iter_mut().zip([
            (before, radix + rest),
            (before.saturating_add(1), rest),
            (before, rest),
        ]) {
            value.clone_from(&base);
            for (token, number) in [(low, lower), (high, upper)] {
                replace(
                    value,
                    token.clone(),
                    format!("{number:0width$}", width = token.len().min(20)).as_bytes(),
                );
            }
        }
    }

    /// Replaces the first numbers of all siblings with random ones of one magnitude, for sums, products and roundings.
    fn redraw_numbers(&mut self) {
        let bound = 1 << self.rng.pick(&[2, 4, 7, 9, 12, 17, 31, 34, 40, 54, 59, 63]);
        for value in &mut self.values {
            for token in tokens(value).into_iter().take(16).rev() {
                let old = &value[token.clone()];
                if old[0].is_ascii_digit() {
                    let mut new = self.rng.below(bound).to_string().into_bytes();
                    let fraction = old.iter().skip_while(|byte| **byte != b'.');
                    new.extend(fraction.map(|byte| {
                        if *byte == b'.' {
                            b'.'
                        } else {
                            self.rng.pick(b"0123456789")
                        }
                    }));
                    replace(value, token, &new);
                }
            }
        }
    }

    fn times(&mut self) {
        let unit = self.rng.pick(&[1, 1, 1, 1_000]);
        let least = self.rng.pick(&[1, 256, 256]);
        let window = unit
            * self.constant(
                least..1 << 42,
                &[
                    1,
                    2,
                    100,
                    1_000,
                    5_000,
                    60_000,
                    300_000,
                    3_600_000,
                    86_400_000,
                    1 << 31,
                    1 << 32,
                ],
            );
        let step = self.rng.pick(&[
            0,
            1,
            window / 3,
            window * 2 / 3,
            window * 2 / 3,
            window - 1,
            window,
            window + 1,
        ]);
        let first = self.case.siblings[0].written_at_ms.min(TIME_MS_MAX as u64) as i64;
        let start = self
            .rng
            .pick(&[first, first, first - first % window - 1, window - 1, 0]);
        let mut ranks: Vec<i64> = (0..self.values.len() as i64).collect();
        ranks[0] = self.rng.pick(&[0, 0, 0, 1, 2]);
        self.rng.shuffle(&mut ranks);
        for (sibling, rank) in self.case.siblings.iter_mut().zip(ranks) {
            sibling.written_at_ms = (start + rank * step).clamp(0, TIME_MS_MAX) as u64;
        }
    }

    fn attributes(&mut self) {
        let text = |word: Vec<u8>| String::from_utf8_lossy(&word).into_owned();
        let [name, word, other] = self.material.dictionary.words(self.rng).map(text);
        if self.rng.one_in(2) {
            self.rng.shuffle(&mut self.values);
        }
        let mut names: Vec<String> = self
            .case
            .siblings
            .iter()
            .flat_map(|sibling| sibling.metadata.keys())
            .cloned()
            .collect();
        names.push(name);
        let (name, kind) = (self.rng.pick(&names), self.rng.pick(&[0, 1, 1, 1, 2, 3]));
        for index in self.some() {
            let word = self.rng.pick(&[&word, &word, &other]).clone();
            let sibling = &mut self.case.siblings[index];
            match kind {
                0 => sibling.content_type = word,
                // Either word may be the name that the plugin looks for.
                1 => sibling
                    .metadata
                    .extend([(word.clone(), name.clone()), (name.clone(), word)]),
                2 => drop(
                    sibling
                        .metadata
                        .insert(name.clone(), self.rng.below(3).to_string()),
                ),
                _ => drop(sibling.metadata.remove(&name)),
            }
        }
    }

    fn text(&mut self) {
        let mut words = self.material.dictionary.words(self.rng);
        let word = words[0].clone();
        let mut next = || {
            words.rotate_left(1);
            words[0].clone()
        };
        match self.rng.below(8) {
            0 => self
                .some()
                .into_iter()
                .for_each(|index| self.values[index] = next()),
            1 | 2 => self.vary(|_| true, |_, _| next()),
            3 => self.vary(
                |_| true,
                |token, rng| [rng.pick(&[&word[..], &word, b"", b"-"]), token].concat(),
            ),
            4 => self.vary(
                |_| true,
                |token, rng| {
                    let length = rng.below(2);
                    [token, &word, &letters(length, rng)].concat()
                },
            ),
            5 => self.vary(
                |_| true,
                |_, rng| {
                    rng.pick(&["9", "10", "1a", "2", "100", "5x", "a", "B", "\"5\"", "null"])
                        .into()
                },
            ),
            6 => self.vary(
                |_| true,
                |token, rng| {
                    [
                        token,
                        rng.pick(&[
                            &b"\xff"[..],
                            b"\xfe",
                            b"\xc3",
                            b"\xc3\xa9",
                            b"\0a",
                            b"\0b",
                            b"",
                            b"a",
                        ]),
                    ]
                    .concat()
                },
            ),
            _ => self.vary(
                |_| true,
                |token, rng| {
                    [
                        token,
                        rng.pick(&[
                            ",",
                            "=",
                            ":",
                            "\\\"",
                            "\\\\",
                            "\\n",
                            "%2525",
                            "&amp;amp;",
                            " a",
                            "",
                        ])
                        .as_bytes(),
                    ]
                    .concat()
                },
            ),
        }
    }

    fn blank(&mut self) {
        let blanks = [
            "", "\n", " ", "{}", "[]", "null", "0", "\"\"", "\r\n", "false",
        ];
        let same = [
            self.rng.pick(&self.values),
            self.word(),
            self.rng.pick(&blanks).into(),
        ];
        let (kind, list, item) = (self.rng.below(8), self.rng.small(6), self.rng.below(8));
        for index in self.some() {
            let value = &mut self.values[index];
            match kind {
                0..3 => value.clone_from(&same[kind]),
                3 => *value = self.rng.pick(&blanks).into(),
                4 => nth_list(value, list).write(value, &[]),
                _ => {
                    let items = nth_list(value, list).items;
                    if let Some(item) = items.get(item % items.len().max(1)) {
                        let start = item.start + name_length(&value[item.clone()]);
                        replace(value, start..item.end, self.rng.pick(&blanks).as_bytes());
                    }
                }
            }
        }
    }

    fn tie(&mut self) {
        let has_decimals = self.values[0].contains(&b'.');
        let kind = if has_decimals && self.rng.one_in(3) {
            0
        } else {
            self.rng.below(9)
        };
        let scale = self.rng.pick(&[1, 1, 2, 7, 40]);
        let zeros = "0".repeat(self.rng.small(10));
        let number = |token: &[u8], rng: &mut SplitMix64| match kind {
            0 => format!("{}.{:02}", rng.small(12), rng.below(100)).into_bytes(),
            1 => format!("{}.{zeros}{}", rng.small(3), 1 + rng.below(9)).into_bytes(),
            2 => format!(
                "{}.{:03}",
                integer(token).unwrap_or(1),
                rng.below(3) * scale
            )
            .into_bytes(),
            3 => rng.below(4).to_string().into_bytes(),
            4 => token.to_vec(),
            8 => {
                // Around zero, with as many decimals as before.
                let fraction = token
                    .iter()
                    .position(|byte| *byte == b'.')
                    .map_or(&[][..], |at| &token[at..]);
                [rng.pick(&["-1", "-0", "0"]).as_bytes(), fraction].concat()
            }
            _ => {
                let near = integer(token)
                    .unwrap_or(1)
                    .saturating_add((rng.below(3) * scale) as i64);
                format!("{near:0width$}", width = token.len().min(20)).into_bytes()
            }
        };
        for _ in 0..=self.rng.below(3) {
            match self.rng.below(6) {
                0 => self.vary(u8::is_ascii_alphabetic, |token, _| token.to_vec()),
                1 => self.vary(u8::is_ascii_alphabetic, |token, rng| {
                    [&token[..token.len() - 1], &letters(1, rng)].concat()
                }),
                _ => self.vary(u8::is_ascii_digit, number),
            }
        }
    }

    fn cross(&mut self) {
        let donor = match self.rng.one_in(3) {
            true => value_of(&self.donated()),
            false => self.rng.pick(&self.values),
        };
        let (index, rank, word) = (self.any(), self.rng.small(6), self.word());
        let theirs = nth_list(&donor, rank).read(&donor);
        let Some(mut item) = self.rng.choose(&theirs).cloned() else {
            return;
        };
        let list = nth_list(&self.values[index], rank);
        let mut items = list.read(&self.values[index]);
        let (at, name) = (
            self.rng.below(items.len()),
            item[..name_length(&item)].to_vec(),
        );
        match self.rng.below(10) {
            0 | 1 if !items.is_empty() => drop(items.remove(at)),
            2 => self.rng.shuffle(&mut items),
            3 => items.insert(at, item),
            4 => items.push(renamed(&item, self.rng.small(4), self.rng)),
            5 | 6 => {
                let first = tokens(&item).into_iter().next().unwrap_or_default();
                replace(&mut item, first, &word);
                if !name.is_empty() && self.rng.one_in(2) {
                    // An optional field that no sample has is often a flag or a state.
                    let state = [b"\"", &self.word()[..], b"\""].concat();
                    item.truncate(name_length(&item));
                    item.extend(self.rng.pick(&[
                        &b"true"[..],
                        b"true",
                        b"1",
                        &state,
                        &state[1..state.len() - 1],
                    ]));
                }
                items.push(item);
            }
            7 if !items.is_empty() => {
                // The field gets a value of another field, or the whole donor: another type, or deeper nesting.
                let own = name_length(&items[at]);
                items[at].truncate(own);
                items[at].extend(self.rng.pick(&[&item[name.len()..], &donor]));
            }
            _ => match items
                .iter_mut()
                .find(|own| !name.is_empty() && own.starts_with(&name))
            {
                Some(own) => *own = item,
                None => items.push(item),
            },
        }
        list.write(&mut self.values[index], &items);
    }

    fn feedback(&mut self) {
        let index = self.any();
        let sibling = match self.material.result {
            Some(result) if !self.rng.one_in(3) => result.clone(),
            _ => self.donated(),
        };
        self.values[index] = value_of(&sibling);
        self.case.siblings[index] = sibling;
        let other = self.any();
        self.values[other] = renamed(&self.values[other], self.rng.small(8), self.rng);
    }

    fn respell(&mut self) {
        if !self.rng.one_in(3) {
            return self.vary(|_| true, spelling::token);
        }
        let base = self.rng.pick(&self.values);
        self.rng.shuffle(&mut self.values);
        let equal = 2 + self.rng.below(2);
        self.values[..equal].fill(base);
        for value in &mut self.values[..=self.rng.small(2)] {
            spelling::document(value, self.rng);
        }
    }

    fn binary(&mut self) {
        let base = self.rng.pick(&self.values);
        let width = self.rng.pick(&[1, 2, 4, 8]);
        let fields = protobuf_fields(&base).unwrap_or_default();
        let (start, kind) = match self.rng.choose(&fields) {
            Some(field) if !self.rng.one_in(3) => {
                (field.start + self.rng.pick(&[0, 1, 1]), self.rng.below(3))
            }
            _ => (
                self.rng.below(base.len()) / width * width,
                self.rng.below(9),
            ),
        };
        let (numbers, copies) = (self.limits(), self.rng.one_in(2));
        for index in self.some() {
            let value = &mut self.values[index];
            if copies || start >= value.len() {
                value.clone_from(&base);
            }
            let (number, byte) = (
                self.rng.pick(&numbers) as u64,
                value.get(start).copied().unwrap_or(0),
            );
            let float = self
                .rng
                .pick(&[0.1, 0.2, 0.3, 0.0, -0.0, 1e16, f64::NAN, f64::INFINITY]);
            let end = read_varint(value, start).map_or(start, |(_, end)| end);
            let (span, bytes) = match kind {
                0 => (start..end, varint(number)),
                1 if end > start => (end - 1..end, vec![value[end - 1] | 0x80, 0]), // The same varint, padded.
                3 => (start..start + width, number.to_le_bytes()[..width].to_vec()),
                4 => (
                    start..start + width,
                    number.to_be_bytes()[8 - width..].to_vec(),
                ),
                5 if width == 8 => (start..start + 8, float.to_le_bytes().to_vec()),
                5 => (start..start + 4, (float as f32).to_le_bytes().to_vec()),
                6 => (start..value.len(), Vec::new()),
                7 => (
                    value.len()..value.len(),
                    vec![self.rng.pick(&[0, byte]); width],
                ),
                _ => (start..start + 1, vec![byte ^ 1 << self.rng.below(8)]),
            };
            let span = span.start..span.end.min(value.len());
            replace(value, span, &bytes);
        }
    }

    /// Finds a compared value in the case, as a decimal or as bytes, and puts the constant in its place.
    fn match_operand(&mut self) {
        for _ in 0..16 {
            let Some(&Operands { seen, constant }) = self.rng.choose(self.material.operands) else {
                return;
            };
            let width = (8 - (seen | constant).leading_zeros() as usize / 8).max(1);
            let near = constant.saturating_add(self.rng.pick(&[0, 0, 1, -1]));
            let (from, to) = match self.rng.one_in(3) {
                true => (seen.to_string().into_bytes(), near.to_string().into_bytes()),
                false => (
                    seen.to_le_bytes()[..width].to_vec(),
                    constant.to_le_bytes()[..width].to_vec(),
                ),
            };
            let mut key = self.case.key.to_vec();
            if self.rng.one_in(2) && substitute(&mut key, &from, &to, self.rng) {
                self.case.key = key.into();
                return;
            }
            if self
                .some()
                .into_iter()
                .filter(|index| substitute(&mut self.values[*index], &from, &to, self.rng))
                .count()
                > 0
            {
                return;
            }
        }
    }
}

fn value_of(version: &Version) -> Vec<u8> {
    version
        .bytes()
        .map(|bytes| bytes.to_vec())
        .unwrap_or_default()
}

fn integer(token: &[u8]) -> Option<i64> {
    str::from_utf8(token).ok()?.split('.').next()?.parse().ok()
}

/// Letters that are hexadecimal digits too.
fn letters(count: usize, rng: &mut SplitMix64) -> Vec<u8> {
    (0..count).map(|_| rng.pick(b"abcdef")).collect()
}

/// Prefers tokens that are not the name of a JSON field: a resolver rarely merges a document with other names.
fn choose_token(
    value: &[u8],
    tokens: &[Range<usize>],
    rng: &mut SplitMix64,
) -> Option<Range<usize>> {
    let draws = (0..3).filter_map(|_| rng.choose(tokens));
    draws
        .min_by_key(|token| value[token.end..].starts_with(b"\":"))
        .cloned()
}

/// The length of an item's `name:` or `name=`; 0 if it has none.
fn name_length(item: &[u8]) -> usize {
    let mut head = item.iter().take_while(|byte| !b"{[".contains(byte));
    head.position(|byte| b":=".contains(byte))
        .map_or(0, |at| at + 1)
}

fn nth_list(value: &[u8], rank: usize) -> ItemList {
    let mut lists = lists(value);
    lists.swap_remove(rank % lists.len())
}

/// An item of the same shape in which one token, and some numbers, are new.
fn renamed(item: &[u8], rank: usize, rng: &mut SplitMix64) -> Vec<u8> {
    let (mut new, tokens) = (item.to_vec(), tokens(item));
    if is_binary(item) {
        new[item.len() - 1 - rank % item.len()] = rng.below(128) as u8;
        return new;
    }
    for (index, token) in tokens.iter().enumerate().take(8).rev() {
        let is_chosen = index == rank % tokens.len();
        let fresh = match integer(&item[token.clone()]) {
            Some(number) if is_chosen => number
                .saturating_add(rng.below(3_000) as i64)
                .to_string()
                .into_bytes(),
            Some(_) if rng.one_in(2) => {
                [&item[token.start..token.end - 1], &[rng.pick(b"123456789")]].concat()
            }
            None if is_chosen => [vec![b'a' + rng.below(26) as u8], letters(4, rng)].concat(),
            _ => continue,
        };
        replace(&mut new, token.clone(), &fresh);
    }
    new
}

/// Appends items to a list that has some, for as long as `next` makes one. Some resolvers take sorted lists only.
fn grow(
    value: &mut Vec<u8>,
    rank: usize,
    rng: &mut SplitMix64,
    mut next: impl FnMut(&[Vec<u8>], &mut SplitMix64) -> Option<Vec<u8>>,
) {
    let list = nth_list(value, rank);
    let (mut items, mut size) = (list.read(value), value.len());
    let stays_sorted = items.is_sorted() && rng.one_in(2);
    while !items.is_empty()
        && size < CASE_BYTES_MAX
        && let Some(item) = next(&items, rng)
    {
        size += item.len() + 1;
        items.push(item);
    }
    if stays_sorted {
        items.sort();
    }
    list.write(value, &items);
}

fn substitute(value: &mut Vec<u8>, from: &[u8], to: &[u8], rng: &mut SplitMix64) -> bool {
    let places: Vec<usize> = (0..value.len().min(1_024))
        .filter(|at| value[*at..].starts_with(from))
        .collect();
    rng.choose(&places)
        .inspect(|&&at| replace(value, at..at + from.len(), to))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instrument::{CodeConstant, CodeMap, ConstantUse};
    use bytes::Bytes;
    use proptest::prelude::*;

    proptest! {
        /// Samples and constants come from the plugin, so they are bytes from outside.
        #[test]
        fn no_sample_and_no_constant_makes_a_generator_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..6),
            text in r#"[\[\]{}",:=a-cé0-9.\n ]{0,24}"#,
            constant in prop_oneof![any::<i64>(), -2..70_i64, Just(i64::MIN), Just(i64::MAX)],
            seed: u64,
        ) {
            let siblings = vec![Version::value(bytes.clone(), seed), Version::value(text, u64::MAX)];
            let case = Case::new(CaseOrigin::Sample(0), bytes.into(), Bytes::new(), siblings).unwrap();
            let mut code = CodeMap::default();
            code.constants.push(CodeConstant { value: constant, usage: ConstantUse::Arithmetic, block: 0 });
            let mut dictionary = Dictionary::new(&code, std::slice::from_ref(&case));
            dictionary.on_reached(&code, 0);
            let (mut rng, operands) = (SplitMix64::new(seed), [Operands { seen: 1, constant }]);
            for generator in Generator::ALL {
                let second = rng.pick(&Generator::ALL);
                let material = Material { dictionary: &dictionary, donor: &case, result: None, operands: &operands };
                let mut editor = CaseEditor::new(&case, material, &mut rng);
                editor.apply(generator);
                editor.apply(second);
                prop_assert!(editor.finish().is_none_or(|case| case.siblings.len() >= 3));
            }
        }
    }
}

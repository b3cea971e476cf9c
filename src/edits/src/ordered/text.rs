//! The rule `text`: a three-way merge by words.
//!
//! Invariant: the result has each word that a side has added, and lacks each that a side has removed.

use imara_diff::{Algorithm, Diff, InternedInput};
use std::ops::Range;

/// A longer stretch between a side's first and last change counts as one change.
const COMPARED_WORDS_MAX: usize = 50_000;

/// Some words of `from`, and those that take their place.
type Replacement<'w> = (Range<usize>, &'w [&'w str]);

/// None if both sides have changed the same words in different ways.
pub fn merge(texts: [&str; 3]) -> Option<String> {
    let padded = texts.map(pad);
    let [stored, from, to] = padded.each_ref().map(|text| words(text));
    let mut all = replacements(&from, &stored);
    all.extend(replacements(&from, &to));
    all.sort_by_key(|(range, _)| (range.start, range.end));
    all.dedup();
    let mut merged = Vec::<&str>::new();
    let mut next = 0;
    for (range, words) in all {
        merged.extend(from.get(next..range.start)?);
        merged.extend(words);
        next = range.end;
    }
    merged.extend(&from[next..]);
    let merged = merged.concat();
    let lines = merged.split_inclusive('\n');
    Some(lines.map(|it| it.strip_prefix(' ').unwrap_or(it)).collect())
}

/// Begins each line with a space, so that a word stays the same when another is put before it.
fn pad(text: &str) -> String {
    (text.split_inclusive('\n').flat_map(|line| [" ", line])).collect()
}

/// A word has the spaces before it. A line break, and punctuation after a word, stand alone.
fn words(text: &str) -> Vec<&str> {
    let is_wide_mark = |it: char| "。，、；：！？".contains(it);
    let mut words = Vec::new();
    let (mut start, mut last) = (0, ' ');
    let mut chars = text.char_indices().peekable();
    while let Some((index, this)) = chars.next() {
        let ends_word = chars.peek().is_none_or(|(_, next)| next.is_whitespace());
        let is_mark = is_wide_mark(this) || (ends_word && ".,;:!?".contains(this));
        let follows_word = !last.is_whitespace() && (this.is_whitespace() || is_mark);
        if follows_word || last == '\n' || is_wide_mark(last) {
            words.push(&text[start..index]);
            start = index;
        }
        last = this;
    }
    words.extend((start < text.len()).then(|| &text[start..]));
    words
}

fn replacements<'w>(old: &[&'w str], new: &'w [&'w str]) -> Vec<Replacement<'w>> {
    let is_same = |(old, new): &(&&str, &&str)| old == new;
    let head = old.iter().zip(new).take_while(is_same).count();
    let backwards = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = backwards.take_while(is_same).count();
    let (old, new) = (&old[head..old.len() - tail], &new[head..new.len() - tail]);
    if old.len().max(new.len()) > COMPARED_WORDS_MAX {
        return vec![(head..head + old.len(), new)];
    }
    let mut input = InternedInput::default();
    input.update_before(old.iter().copied());
    input.update_after(new.iter().copied());
    let mut diff = Diff::compute(Algorithm::Myers, &input);
    diff.postprocess_no_heuristic(&input);
    let hunks = diff.hunks().map(|hunk| {
        let before = head + hunk.before.start as usize..head + hunk.before.end as usize;
        (
            before,
            &new[hunk.after.start as usize..hunk.after.end as usize],
        )
    });
    hunks.collect()
}

//! The rule `text`: a three-way merge by lines, and by words within a line that both sides have edited.
//!
//! Words alone would match across lines: in a checklist, a tick would land on a new item above the one that was meant.
//!
//! Invariant: where a change could be meant for another place, or would double a moved part, there is no result.

use imara_diff::{Algorithm, Diff, InternedInput};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A longer stretch between a side's first and last change counts as one change.
const COMPARED_PARTS_MAX: usize = 50_000;
/// A longer run of changed lines is not searched for the edited ones.
const PAIRED_LINES_MAX: usize = 64;

/// Some lines or words of `from`, and those that take their place.
#[derive(Debug, Clone, PartialEq)]
struct Replacement<'p> {
    old: Range<usize>,
    new: &'p [&'p str],
    /// It is one line, and the new one is an edit of it.
    is_edit: bool,
}

/// The texts are the stored one, `from` and `to`. None if both sides have changed the same words in different ways.
pub fn merge(texts: [&str; 3]) -> Option<String> {
    let lines = texts.map(|text| Vec::from_iter(text.split('\n').filter(|_| !text.is_empty())));
    let [stored, from, to] = &lines;
    let changes = [stored, to].map(|side| {
        let all = replacements(from, side).into_iter();
        all.flat_map(|it| with_edits_apart(it, from)).collect()
    });
    Some(combine(&lines, changes)?.join("\n"))
}

fn merge_line(lines: [&str; 3]) -> Option<String> {
    // So the first word stays the same when another is put before it.
    let padded = lines.map(|line| format!(" {line}"));
    let parts = padded.each_ref().map(|line| words(line));
    let [stored, from, to] = &parts;
    let [one, other] = [stored, to].map(|it| replacements(from, it));
    if one != other && (could_misplace(&one, &other, from) || could_misplace(&other, &one, from)) {
        return None;
    }
    let merged = combine(&parts, [one, other])?.concat();
    Some(merged.strip_prefix(' ').unwrap_or(&merged).to_owned())
}

/// Whether one of the `other` side's changes of a line would end up beside words that its writer has not meant.
fn could_misplace(own: &[Replacement], other: &[Replacement], from: &[&str]) -> bool {
    let reordered = reordered_sentences(own, from);
    other.iter().any(|change| {
        let next = own.partition_point(|it| it.old.end < change.old.start);
        let mut near = own[next..].iter().take(2);
        !near.clone().any(|it| it == change)
            && (reordered.contains(&change.old.start) || near.any(|it| qualifies(change, it, from)))
    })
}

/// An inserted word, such as "not", may belong to the changed word after it, or to a removed word on either side.
fn qualifies(insertion: &Replacement, change: &Replacement, from: &[&str]) -> bool {
    let place = insertion.old.start;
    let is_sentence = begins_sentence(from, place) && insertion.new.last().is_some_and(is_stop);
    let is_removal = change.new.is_empty();
    insertion.old.is_empty()
        && !is_sentence
        && from[change.old.clone()].iter().any(is_word)
        && (place == change.old.start
            || is_removal && (highest_place(change, from, place)..=change.old.end).contains(&place))
}

/// Where a word has taken the place of another. Two similar sentences that were swapped look like that, and keep their common words.
fn reordered_sentences(changes: &[Replacement], from: &[&str]) -> Range<usize> {
    let mut places = BTreeMap::new();
    for (place, word) in from.iter().enumerate().filter(|(_, word)| is_word(word)) {
        (places.entry(*word).and_modify(|once| *once = None)).or_insert(Some(place));
    }
    let mut involved = Vec::new();
    for arrival in changes {
        for place in arrival.new.iter().filter_map(|word| *places.get(word)?) {
            let source = changes.get(changes.partition_point(|it| it.old.end <= place));
            if let Some(source) = source.filter(|it| it.old.contains(&place))
                && source.old != arrival.old
                && !(source.new.is_empty() && arrival.old.is_empty())
            {
                involved.extend([place, arrival.old.start]);
            }
        }
    }
    let Some((first, last)) = involved.iter().min().zip(involved.iter().max()) else {
        return 0..0;
    };
    let start = (0..=*first).rfind(|place| begins_sentence(from, *place));
    let end = (last + 1..=from.len()).find(|place| begins_sentence(from, *place));
    start.unwrap_or(0)..end.unwrap_or(from.len() + 1)
}

fn begins_sentence(words: &[&str], place: usize) -> bool {
    words[..place].last().is_none_or(is_stop)
}

fn is_stop(word: &&str) -> bool {
    word.ends_with(['.', '!', '?', '。', '！', '？'])
}

fn is_word(part: &&str) -> bool {
    part.contains(char::is_alphanumeric)
}

fn combine<'p>(
    sides: &'p [Vec<&'p str>; 3],
    changes: [Vec<Replacement<'p>>; 2],
) -> Option<Vec<Cow<'p, str>>> {
    let from = &sides[1];
    let mut all = changes.concat();
    all.sort_by_key(|it| (it.old.start, it.old.end));
    let borrowed = |parts: &'p [&'p str]| parts.iter().map(|part| Cow::Borrowed(*part));
    let (mut merged, mut next) = (Vec::new(), 0);
    let mut changed_until = 0;
    for group in all.chunk_by(|one, other| one.old == other.old) {
        let first = &group[0];
        let last = &group[group.len() - 1];
        let is_shared = group.len() > 1 && first.new == last.new;
        if !is_shared
            && group
                .iter()
                .any(|it| highest_place(it, from, changed_until) < changed_until)
        {
            return None;
        }
        merged.extend(borrowed(from.get(next..first.old.start)?));
        let holds = |one: &Replacement, part: &Replacement| {
            one.new.starts_with(part.new) || one.new.ends_with(part.new)
        };
        match first.old.len() {
            _ if first.new == last.new => merged.extend(borrowed(first.new)),
            0 if holds(first, last) => merged.extend(borrowed(first.new)),
            0 if holds(last, first) => merged.extend(borrowed(last.new)),
            0 => merged.extend(borrowed(first.new).chain(borrowed(last.new))),
            _ if first.is_edit && last.is_edit => {
                merged.push(merge_line([first.new[0], from[first.old.start], last.new[0]])?.into());
            }
            _ => return None,
        }
        next = first.old.end;
        if !first.old.is_empty() {
            changed_until = next;
        }
    }
    merged.extend(borrowed(&from[next..]));
    (!repeats_moved_part(sides, &merged)).then_some(merged)
}

/// Among repeated parts, an insertion or a removal could as well begin further up. This looks no further than just beyond `limit`.
fn highest_place(change: &Replacement, from: &[&str], limit: usize) -> usize {
    let parts = match (&from[change.old.clone()], change.new) {
        ([], parts) | (parts, []) => parts,
        _ => return change.old.start,
    };
    let above = from[limit.saturating_sub(1).min(change.old.start)..change.old.start]
        .iter()
        .rev();
    let slides = above.zip(parts.iter().rev().cycle());
    change.old.start - slides.take_while(|(above, own)| above == own).count()
}

/// A move is a removal and an insertion. If the other side has moved or removed that part too, the insertion is one too many.
fn repeats_moved_part(sides: &[Vec<&str>; 3], merged: &[Cow<str>]) -> bool {
    let mut counts = BTreeMap::from_iter(sides[1].iter().map(|part| (*part, [0_usize; 4])));
    let texts = sides.iter().enumerate();
    let parts = texts.flat_map(|(side, parts)| parts.iter().map(move |part| (side, *part)));
    for (side, part) in parts.chain(merged.iter().map(|part| (3, &part[..]))) {
        counts.entry(part).and_modify(|counts| counts[side] += 1);
    }
    counts.iter().any(|(part, [stored, from, to, merged])| {
        *from == 1 && *merged > (stored + to).saturating_sub(1) && is_word(part)
    })
}

/// A word has the spaces before it. Punctuation after a word stands alone.
fn words(line: &str) -> Vec<&str> {
    let is_wide_mark = |it: char| "。，、；：！？".contains(it);
    let mut words = Vec::new();
    let (mut start, mut last) = (0, ' ');
    let mut chars = line.char_indices().peekable();
    while let Some((index, this)) = chars.next() {
        let ends_word = chars.peek().is_none_or(|(_, next)| next.is_whitespace());
        let is_mark = is_wide_mark(this) || (ends_word && ".,;:!?".contains(this));
        if is_wide_mark(last) || (!last.is_whitespace() && (this.is_whitespace() || is_mark)) {
            words.push(&line[start..index]);
            start = index;
        }
        last = this;
    }
    words.push(&line[start..]);
    words
}

/// Each begins as far down as it can.
fn replacements<'p>(old: &[&'p str], new: &'p [&'p str]) -> Vec<Replacement<'p>> {
    let is_same = |(old, new): &(&&str, &&str)| old == new;
    let head = old.iter().zip(new).take_while(is_same).count();
    let backwards = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = backwards.take_while(is_same).count();
    let old = &old[head..old.len() - tail];
    let new = &new[head..new.len() - tail];
    let replacement = |before: Range<usize>, after: Range<usize>| Replacement {
        old: head + before.start..head + before.end,
        new: &new[after],
        is_edit: false,
    };
    if old.len().max(new.len()) > COMPARED_PARTS_MAX {
        return vec![replacement(0..old.len(), 0..new.len())];
    }
    let mut input = InternedInput::default();
    input.update_before(old.iter().copied());
    input.update_after(new.iter().copied());
    let mut diff = Diff::compute(Algorithm::Myers, &input);
    diff.postprocess_no_heuristic(&input);
    let indices = |range: Range<u32>| range.start as usize..range.end as usize;
    (diff
        .hunks()
        .map(|it| replacement(indices(it.before), indices(it.after))))
    .collect()
}

/// Splits a run of changed lines at those that resemble exactly one line of the other text. A text of one line needs no likeness.
fn with_edits_apart<'p>(change: Replacement<'p>, from: &[&str]) -> Vec<Replacement<'p>> {
    let old = &from[change.old.clone()];
    let new = change.new;
    if old.is_empty() || old.len().max(new.len()) > PAIRED_LINES_MAX {
        return vec![change];
    }
    let [old_words, new_words] =
        [old, new].map(|lines| Vec::from_iter(lines.iter().map(|line| vocabulary(line))));
    let resembles = |old: &BTreeSet<&str>, new: &BTreeSet<&str>| {
        (from.len() == 1 && change.new.len() == 1)
            || 2 * old.intersection(new).count() >= old.len().min(new.len()).max(1)
    };
    let likes =
        Vec::from_iter(old_words.iter().map(|old| {
            Vec::from_iter((0..new.len()).filter(|it| resembles(old, &new_words[*it])))
        }));
    let mut parts = Vec::new();
    let mut push = |before: Range<usize>, after: Range<usize>, is_edit| {
        parts.extend(
            (!before.is_empty() || !after.is_empty()).then(|| Replacement {
                old: change.old.start + before.start..change.old.start + before.end,
                new: &new[after],
                is_edit,
            }),
        );
    };
    let mut next = (0, 0);
    for (line, own) in likes.iter().enumerate() {
        if let [edited] = own[..]
            && edited >= next.1
            && likes.iter().filter(|it| it.contains(&edited)).count() == 1
        {
            push(next.0..line, next.1..edited, false);
            push(line..line + 1, edited..edited + 1, true);
            next = (line + 1, edited + 1);
        }
    }
    push(next.0..old.len(), next.1..new.len(), false);
    parts
}

fn vocabulary(line: &str) -> BTreeSet<&str> {
    (line
        .split(|it: char| !it.is_alphanumeric())
        .filter(|it| !it.is_empty()))
    .collect()
}

//! A small library with every optional export, correct and faulty. The params name the variant; without any it is correct.
//!
//! A value is a list of words, as in Yjs: `2.1=ab` is the first item of actor 2, and `-2.1` removes it. A merge keeps the words
//! in the order in which it meets them, so equal sets have different bytes, and it traps on anything else.
//!
//! Invariant: a variant differs from the correct one only where its name is tested.
#![no_std]

extern crate alloc;

use alloc::{boxed::Box, format};
use author::{Description, Sibling, String, Variant, Vec, answer, describe, set_of, slice};
use core::hint::black_box;

/// Merging this word takes more than the default fuel and memory.
const EXPENSIVE: &str = "9.1=expensive";
const LIMITS: &str = r#"{"fuel": 90000000, "memory_bytes": 100663296}"#;

#[derive(Clone, Copy)]
struct Word<'a> {
    text: &'a str,
    id: (u32, u32),
    is_removal: bool,
}

fn words(value: &[u8]) -> Option<Vec<Word<'_>>> {
    let word = |text| {
        let removed = str::strip_prefix(text, '-');
        let id = removed.or_else(|| Some(text.split_once('=')?.0))?;
        let (actor, number) = id.split_once('.')?;
        Some(Word {
            text,
            id: (actor.parse().ok()?, number.parse().ok()?),
            is_removal: removed.is_some(),
        })
    };
    let text = core::str::from_utf8(value).ok()?;
    text.split_terminator(' ').map(word).collect()
}

fn written(words: &[Word]) -> String {
    Vec::from_iter(words.iter().map(|word| word.text)).join(" ")
}

fn merge(variant: &str, siblings: &[Sibling]) -> String {
    if siblings
        .iter()
        .all(|sibling| sibling.text() == Some(EXPENSIVE))
    {
        black_box(Vec::<u8>::with_capacity(80 << 20));
        (0..5_000_000).for_each(|round: u32| _ = black_box(round));
    }
    let mut all: Vec<Word> = Vec::new();
    for sibling in siblings {
        let mut words = words(sibling.bytes()).unwrap();
        let is_known = |word: &Word| {
            all.iter().any(|known| match variant {
                "first-wins" => (known.id, known.is_removal) == (word.id, word.is_removal),
                _ => known.text == word.text,
            })
        };
        // It takes a run of one actor for known if its beginning is.
        if variant == "loses-overlap"
            && let [first, second, ..] = words[..]
            && second.id == (first.id.0, first.id.1.wrapping_add(1))
            && is_known(&first)
            && is_known(&second)
        {
            words.retain(|word| word.is_removal || word.id.0 != first.id.0);
        }
        words.retain(|word| variant == "doubles" || !is_known(word));
        all.extend(words);
    }
    if variant == "loses-gaps" {
        let ids = Vec::from_iter(all.iter().map(|word| word.id));
        let follows =
            |(actor, number): (u32, u32)| number <= 2 || ids.contains(&(actor, number - 1));
        all.retain(|word| word.is_removal || follows(word.id));
    }
    written(&all)
}

fn fingerprint(variant: &str, value: &[u8]) -> String {
    let mut words = words(value).unwrap();
    words.retain(|word| variant != "ignores-removals" || !word.is_removal);
    let texts = set_of(words.iter().map(|word| word.text));
    match variant {
        "constant" => String::new(),
        "count" => format!("{}", texts.len()),
        _ => texts.join(" "),
    }
}

fn edit(state: &[u8], actor: u32, kind: u32, seed: u64) -> Option<String> {
    const ADD: u32 = 0;
    const REMOVE: u32 = 1;
    let words = words(state).unwrap();
    let own = words.iter().filter(|word| word.id.0 == actor);
    let number = own.map(|word| word.id.1).max().unwrap_or(0) + 1;
    let addition = format!("{actor}.{number}={:x}", seed % 256);
    if kind == ADD {
        return Some(addition);
    }
    let is_live = |word: &&Word| {
        !words
            .iter()
            .any(|other| other.is_removal && other.id == word.id)
    };
    let live = Vec::from_iter(words.iter().filter(is_live));
    let (owner, number) = live[(seed as usize).checked_rem(live.len())?].id;
    Some(match kind {
        REMOVE => format!("-{owner}.{number}"),
        _ => format!("{addition} -{owner}.{number}"),
    })
}

/// The start of a `list<u8>` of the arguments.
type Address = *const u8;

fn bytes(start: Address, length: usize) -> &'static [u8] {
    // SAFETY: the host has placed the list, and nothing is freed.
    unsafe { slice(start, length) }
}

fn variant(params: Address, length: usize) -> &'static str {
    core::str::from_utf8(bytes(params, length)).unwrap()
}

/// A result in memory, as words. A tag is the first byte of its word.
type Fields = &'static [usize; 5];

fn fields(tag: usize, first: &'static [u8], second: &'static [u8]) -> Fields {
    let [first, second] = [first, second].map(|list| [list.as_ptr() as usize, list.len()]);
    Box::leak(Box::new([tag, first[0], first[1], second[0], second[1]]))
}

/// The result of `apply` and `view`, which both return their argument.
fn unchanged(value: &'static [u8]) -> Fields {
    match words(value) {
        // As `needs-latest`, the first byte of the address 256 is false. As a content type, it is empty.
        Some(_) => Box::leak(Box::new([0, value.as_ptr() as usize, value.len(), 256, 0])),
        None => fields(1, b"bad-words", b"give words like 1.1=a"),
    }
}

#[unsafe(export_name = "cm32p2|rejoin:plugin/about@1|describe")]
extern "C" fn export_describe() -> *const Description {
    let samples: [(&str, &[&str]); 2] =
        [("a", &["1.1=a", "2.1=b", "3.1=c"]), ("b", &[EXPENSIVE; 2])];
    let mut description = Box::new([0; size_of::<Description>() / 4]);
    // SAFETY: a description is made of words, the last two of which are its list of extras.
    *description = unsafe { *core::ptr::from_ref(describe("edit-log", &samples)).cast() };
    let [.., extras, count] = &mut *description;
    *extras = fields(0, b"limits", LIMITS.as_bytes())[1..].as_ptr() as usize;
    *count = 1;
    Box::leak(description).as_ptr().cast()
}

#[unsafe(export_name = "cm32p2|rejoin:plugin/about@1|check-params")]
extern "C" fn check_params(_params: u32, _length: u32) -> Fields {
    fields(0, b"", b"")
}

#[unsafe(export_name = "cm32p2|rejoin:plugin/resolver@1|resolve")]
unsafe extern "C" fn resolve(
    _key: u32,
    _key_length: u32,
    siblings: *const Sibling,
    count: usize,
    _extras: u32,
    _extras_length: u32,
    params: Address,
    params_length: usize,
) -> &'static Variant {
    let variant = variant(params, params_length);
    // SAFETY: the host has placed the list.
    let siblings = unsafe { slice(siblings, count) };
    let declines = variant.ends_with("declines")
        && siblings
            .iter()
            .any(|sibling| words(sibling.bytes()).is_none());
    answer((!declines).then(|| merge(variant, siblings)))
}

#[unsafe(export_name = "cm32p2|rejoin:library/equality@1|fingerprint")]
extern "C" fn export_fingerprint(
    _key: u32,
    _key_length: u32,
    value: Address,
    length: usize,
    params: Address,
    params_length: usize,
) -> *const usize {
    let variant = variant(params, params_length).trim_end_matches("-declines");
    let made = fingerprint(variant, bytes(value, length));
    fields(0, made.leak().as_bytes(), b"")[1..].as_ptr()
}

#[unsafe(export_name = "cm32p2|rejoin:library/editor@1|parse")]
extern "C" fn parse(
    _key: u32,
    _key_length: u32,
    value: Address,
    length: usize,
    params: Address,
    params_length: usize,
) -> Fields {
    let value = bytes(value, length);
    assert!(value != b"trap");
    let is_valid = words(value).is_some_and(|words| match variant(params, params_length) {
        "refuses-removals" => words.iter().all(|word| !word.is_removal),
        name => name != "other-format" && !value.contains(&b'!'),
    });
    fields(usize::from(!is_valid), b"give words like 1.1=a", b"")
}

#[unsafe(export_name = "cm32p2|rejoin:library/editor@1|edit")]
extern "C" fn export_edit(
    _key: u32,
    _key_length: u32,
    has_state: u32,
    state: Address,
    length: usize,
    actor: u32,
    kind: u32,
    seed: u64,
    params: Address,
    params_length: usize,
) -> Fields {
    let state = if has_state == 0 {
        &[]
    } else {
        bytes(state, length)
    };
    match edit(state, actor, kind, seed).filter(|_| variant(params, params_length) != "never-edits")
    {
        Some(update) => fields(1, update.leak().as_bytes(), b""),
        None => fields(0, b"", b""),
    }
}

#[unsafe(export_name = "cm32p2|rejoin:updater/updater@1|apply")]
extern "C" fn apply(
    _key: u32,
    _key_length: u32,
    _has_state: u32,
    _state: u32,
    _state_length: u32,
    operation: Address,
    length: usize,
    _actor: u32,
    _actor_length: u32,
    _counter: u64,
    _now_ms: u64,
    params: Address,
    params_length: usize,
) -> Fields {
    let is_ignored = variant(params, params_length) == "applies-nothing";
    unchanged(bytes(operation, if is_ignored { 0 } else { length }))
}

#[unsafe(export_name = "cm32p2|rejoin:updater/updater@1|view")]
extern "C" fn view(
    _key: u32,
    _key_length: u32,
    state: Address,
    length: usize,
    _params: u32,
    _params_length: u32,
) -> Fields {
    unchanged(bytes(state, length))
}

#[unsafe(export_name = "cm32p2|rejoin:updater/updater@1|operations")]
extern "C" fn operations(_params: u32, _length: u32) -> &'static [usize; 2] {
    &[0; 2]
}

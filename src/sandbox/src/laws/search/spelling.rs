//! Other ways to write the same number, word, date or document.
//!
//! A resolver that compares by meaning has to choose among spellings, and must choose the same one in every order.

use super::syntax::replace;
use crate::laws::rng::SplitMix64;

/// A token as another writer might spell it.
pub fn token(token: &[u8], rng: &mut SplitMix64) -> Vec<u8> {
    let text = String::from_utf8_lossy(token);
    let Some(first) = text.chars().next() else {
        return Vec::new();
    };
    let (rest, code) = (&text[first.len_utf8()..], u32::from(first));
    let respelled = match (first.is_ascii_digit(), rng.below(12)) {
        (_, 0..2) => text.to_string(),
        (_, 2) => format!("{text}{}", rng.pick(&[" ", " ", "\r", "\t", "/", "."])),
        (_, 3) => format!(" {text}"),
        (true, 4..7) => format!("{}{text}", rng.pick(&["0", "0", "00", "+", "-"])),
        (true, 7..9) if text.contains('.') => format!("{text}0"),
        (true, 7..10) => format!(
            "{text}{}",
            rng.pick(&[".0", ".0", ".00", ".000", "e0", "0e-1"])
        ),
        (true, 10) => format!("\"{text}\""),
        (true, _) => text.trim_start_matches('0').to_owned(),
        (false, 4..6) => text.to_uppercase(),
        (false, 6) => text.to_lowercase(),
        (false, 7) => format!("{}{rest}", first.to_uppercase()),
        (false, 8) => format!("\\u{code:04x}{rest}"),
        (false, 9) => format!("%{code:02X}{rest}"),
        (false, 10) => format!("\"{text}\""),
        (false, _) => format!(
            "{text}{}",
            rng.pick(&["\u{e9}", "e\u{301}", "\u{c9}", "\u{1f600}", "\u{ff5e}"])
        ),
    };
    respelled.into_bytes()
}

/// Changes the punctuation, the padding or the case of a whole value.
pub fn document(value: &mut Vec<u8>, rng: &mut SplitMix64) {
    const EQUIVALENTS: [(&str, &str); 17] = [
        ("Z", "-11:00"),
        ("Z", "+00:00"),
        ("Z", ".000Z"),
        ("+00:00", "Z"),
        ("T", " "),
        ("\n", "\r\n"),
        ("\n", "\n\n"),
        (",", ", "),
        (":", ": "),
        ("=", " = "),
        ("=", ""),
        ("-", ""),
        ("/", "\\/"),
        ("/", "//"),
        (" ", "  "),
        (" ", "%20"),
        ("true", "1"),
    ];
    let Ok(text) = str::from_utf8(value) else {
        return;
    };
    let present: Vec<_> = EQUIVALENTS
        .iter()
        .filter(|(from, _)| text.contains(from))
        .collect();
    match (rng.below(10), rng.choose(&present)) {
        (0..5, Some((from, to))) => *value = text.replacen(from, to, rng.pick(&[1, 64])).into(),
        (5, _) => value.make_ascii_uppercase(),
        (6, _) => value.make_ascii_lowercase(),
        (7, _) => replace(
            value,
            0..0,
            rng.pick(&[" ", "\u{feff}", "v", "0x"]).as_bytes(),
        ),
        _ => value.extend(rng.pick(&["\n", " ", "=", "\0", "+1", "-rc1"]).bytes()),
    }
}

//! Nests the values of a sample deeply, by repeating the text that leads from one level to the next.
//!
//! Knows brackets, XML elements and paths.
//!
//! Invariant: the three values differ at the bottom as the sample's values do, so a merge has to go all the way down.

use super::probe::{Probe, Values};
use crate::laws::search::syntax::is_binary;
use std::ops::Range;

/// Each passes some usual limits. The third stays within the 128 levels that many parsers accept.
const DEPTHS: [usize; 5] = [12, 40, 120, 270, 1_030];
const LEVELS_MAX: usize = 4;
const LEVEL_BYTES_MAX: usize = 128;

/// The shallowest first.
pub fn probes(values: &Values) -> impl Iterator<Item = Probe> {
    let mut levels = Vec::new();
    for level in values.iter().flat_map(|value| levels_of(value)) {
        if level.before.len() + level.after.len() <= LEVEL_BYTES_MAX && !levels.contains(&level) {
            levels.push(level);
        }
    }
    levels.truncate(LEVELS_MAX);
    DEPTHS.into_iter().flat_map(move |depth| {
        levels.clone().into_iter().map(move |level| Probe {
            values: values.each_ref().map(|value| level.wrap(value, depth)),
            depth,
        })
    })
}

/// The text around a container that makes it one level deeper.
#[derive(Clone, PartialEq, Eq)]
struct Level {
    mark: u8,
    before: Vec<u8>,
    after: Vec<u8>,
}

impl Level {
    fn wrap(&self, value: &[u8], depth: usize) -> Vec<u8> {
        let mut containers = containers(value).into_iter();
        let Some(Container { span, .. }) = containers.find(|found| found.mark == self.mark) else {
            return value.to_vec();
        };
        [
            &value[..span.start],
            &self.before.repeat(depth),
            &value[span.clone()],
            &self.after.repeat(depth),
            &value[span.end..],
        ]
        .concat()
    }
}

/// An object, an array, an element, or the empty span after a path's separator.
struct Container {
    /// Its opening bracket, or the separator.
    mark: u8,
    span: Range<usize>,
}

/// For the first container of each kind: the way to one of its kind inside it, and the plainest wrapper.
fn levels_of(value: &[u8]) -> Vec<Level> {
    let containers = containers(value);
    let mut levels = Vec::new();
    for mark in *b"{[(</." {
        let mut spans = containers
            .iter()
            .filter(|found| found.mark == mark)
            .map(|found| &found.span);
        let Some(outer) = spans.next() else {
            continue;
        };
        let mut add = |before: &[u8], after: &[u8]| {
            levels.push(Level {
                mark,
                before: before.to_vec(),
                after: after.to_vec(),
            });
        };
        if let Some(inner) = spans.rfind(|inner| inner.end < outer.end) {
            add(
                &value[outer.start..inner.start],
                &value[inner.end..outer.end],
            );
        }
        match mark {
            b'{' => add(br#"{"a":"#, b"}"),
            b'[' => add(b"[", b"]"),
            b'(' => add(b"(", b")"),
            b'<' => add(b"<a>", b"</a>"),
            _ => add(&[b'a', mark], b""),
        }
    }
    levels
}

/// In the order of their starts.
fn containers(value: &[u8]) -> Vec<Container> {
    if is_binary(value) {
        return Vec::new();
    }
    let mut containers = Vec::new();
    let mut open = Vec::new();
    let mut is_quoted = false;
    for (at, &byte) in value.iter().enumerate() {
        let previous = value[..at].last();
        let is_before_letter = value.get(at + 1).is_some_and(u8::is_ascii_alphabetic);
        let end = match byte {
            b'"' if previous != Some(&b'\\') => {
                is_quoted = !is_quoted;
                continue;
            }
            b'/' | b'.' if is_before_letter && previous != Some(&b'<') => {
                containers.push(Container {
                    mark: byte,
                    span: at + 1..at + 1,
                });
                continue;
            }
            _ if is_quoted => continue,
            b'{' | b'[' | b'(' | b'<' if byte != b'<' || is_before_letter => {
                open.push(at);
                continue;
            }
            b'}' | b']' | b')' => at + 1,
            b'>' if previous == Some(&b'/') => at + 1,
            b'/' if previous == Some(&b'<') => {
                let name = value[at..].iter().position(|byte| *byte == b'>');
                name.map_or(value.len(), |length| at + length + 1)
            }
            _ => continue,
        };
        containers.extend(open.pop().map(|start| Container {
            mark: value[start],
            span: start..end,
        }));
    }
    containers.sort_by_key(|found| found.span.start);
    containers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_of_the_sample_is_repeated() {
        let twice = |value: &str| {
            let level = &levels_of(value.as_bytes())[0];
            String::from_utf8(level.wrap(value.as_bytes(), 2)).unwrap()
        };
        assert_eq!(twice(r#"{"c":[{}]}"#), r#"{"c":[{"c":[{"c":[{}]}]}]}"#);
        assert_eq!(twice("<p><b/></p>"), "<p><p><p><b/></p></p></p>");
        assert_eq!(twice("src/main"), "src/a/a/main");
    }
}

//! Guesses the structure of a value: its words and numbers, and its lists of items.
//!
//! One guess serves JSON, lines, CSV, protobuf and fixed-width records. It returns byte ranges instead of a tree, so that an edit
//! keeps the spelling of everything else. A wrong guess costs one case that the resolver does not merge.
//!
//! Invariant: every range lies within the value.

use std::ops::Range;

/// A sequence of items within a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ItemList {
    pub span: Range<usize>,
    pub items: Vec<Range<usize>>,
    pub separator: Option<u8>,
}

impl ItemList {
    pub fn read(&self, value: &[u8]) -> Vec<Vec<u8>> {
        self.items
            .iter()
            .map(|item| value[item.clone()].to_vec())
            .collect()
    }

    /// Replaces the list in the value that it was found in.
    pub fn write(&self, value: &mut Vec<u8>, items: &[Vec<u8>]) {
        replace(
            value,
            self.span.clone(),
            &items.join(self.separator.as_slice()),
        );
    }

    fn split(value: &[u8], span: Range<usize>, separator: u8) -> Self {
        let cuts = span.clone().filter(|at| value[*at] == separator);
        Self::cut(span, cuts, separator)
    }

    fn cut(span: Range<usize>, cuts: impl IntoIterator<Item = usize>, separator: u8) -> Self {
        let mut start = span.start;
        let items = cuts
            .into_iter()
            .chain([span.end])
            .map(|end| std::mem::replace(&mut start, end + 1)..end);
        Self {
            items: items.filter(|_| !span.is_empty()).collect(),
            span,
            separator: Some(separator),
        }
    }
}

pub fn replace(value: &mut Vec<u8>, span: Range<usize>, bytes: &[u8]) {
    *value = [&value[..span.start], bytes, &value[span.end..]].concat();
}

pub fn is_binary(value: &[u8]) -> bool {
    value
        .iter()
        .take(64)
        .any(|byte| *byte < b' ' && !byte.is_ascii_whitespace())
        || str::from_utf8(value).is_err()
}

/// The runs of letters, and the unsigned decimal numbers.
pub fn tokens(value: &[u8]) -> Vec<Range<usize>> {
    let is_letter = |byte: &u8| byte.is_ascii_alphabetic() || !byte.is_ascii();
    let is_numeric = |byte: &u8| byte.is_ascii_digit() || *byte == b'.';
    let (mut tokens, mut start) = (Vec::new(), 0);
    for run in
        value.chunk_by(|a, b| (is_letter(a) && is_letter(b)) || (is_numeric(a) && is_numeric(b)))
    {
        let span = start..start + run.len();
        start = span.end;
        if is_letter(&run[0]) {
            tokens.push(span);
        } else if is_numeric(&run[0]) {
            // One dot makes a decimal; more make a version, a date or an address.
            let parts = ItemList::split(value, span.clone(), b'.').items;
            match &parts[..] {
                [whole, fraction] if !whole.is_empty() && !fraction.is_empty() => tokens.push(span),
                _ => tokens.extend(parts.into_iter().filter(|part| !part.is_empty())),
            }
        }
    }
    tokens
}

/// The last word before a position: the name of the field, in most formats.
pub fn label(value: &[u8], position: usize) -> &[u8] {
    let mut words =
        value[position.saturating_sub(32)..position].rsplit(|byte| !byte.is_ascii_alphabetic());
    words.find(|word| !word.is_empty()).unwrap_or_default()
}

/// The lists of a value, outermost first. There is at least one.
pub fn lists(value: &[u8]) -> Vec<ItemList> {
    if is_binary(value) {
        let widths = [8, 4, 2, 1]
            .into_iter()
            .filter(|width| value.len().is_multiple_of(*width));
        let records = widths.map(|width| {
            (0..value.len())
                .step_by(width)
                .map(|at| at..at + width)
                .collect()
        });
        let all = protobuf_fields(value).into_iter().chain(records);
        return all
            .map(|items| ItemList {
                span: 0..value.len(),
                items,
                separator: None,
            })
            .collect();
    }
    let mut lists = bracketed(value);
    if lists
        .first()
        .is_some_and(|list| list.span.len() + 2 == value.trim_ascii().len())
    {
        return lists;
    }
    let lines = ItemList::split(value, 0..value.trim_ascii_end().len(), b'\n');
    for line in lines.items.iter().take(3) {
        let splits = b",;&| \t".map(|separator| ItemList::split(value, line.clone(), separator));
        lists.extend(splits.into_iter().filter(|list| list.items.len() > 1));
    }
    lists.insert(0, lines);
    lists
}

/// Objects and arrays, as in JSON.
fn bracketed(value: &[u8]) -> Vec<ItemList> {
    let (mut lists, mut open) = (Vec::new(), Vec::<(usize, Vec<usize>)>::new());
    let (mut bytes, mut is_quoted) = (value.iter().enumerate(), false);
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'{' | b'[' => open.push((at + 1, Vec::new())),
            b',' => open
                .last_mut()
                .into_iter()
                .for_each(|(_, commas)| commas.push(at)),
            b'}' | b']' => lists.extend(
                open.pop()
                    .map(|(start, commas)| ItemList::cut(start..at, commas, b',')),
            ),
            _ => {}
        }
    }
    lists.sort_by_key(|list| list.span.start);
    lists
}

pub fn protobuf_fields(value: &[u8]) -> Option<Vec<Range<usize>>> {
    let (mut fields, mut start) = (Vec::new(), 0);
    while start < value.len() {
        let (tag, body) = read_varint(value, start).filter(|(tag, _)| *tag >= 8)?;
        let end = match tag & 7 {
            0 => read_varint(value, body)?.1,
            1 => body + 8,
            2 => {
                read_varint(value, body).and_then(|(length, at)| at.checked_add(length as usize))?
            }
            5 => body + 4,
            _ => return None,
        };
        fields.push(std::mem::replace(&mut start, end)..end);
    }
    (start == value.len()).then_some(fields)
}

/// The number, and the position after it.
pub fn read_varint(value: &[u8], start: usize) -> Option<(u64, usize)> {
    let end = start
        + 1
        + value
            .get(start..)?
            .iter()
            .take(10)
            .position(|byte| *byte < 0x80)?;
    let number = value[start..end]
        .iter()
        .rfold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f));
    Some((number, end))
}

pub fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    wasm_encoder::Encode::encode(&number, &mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn json_lines_and_protobuf_are_cut_into_their_items() {
        let items = |value: &[u8], index: usize| lists(value)[index].read(value).join(&b'|');
        assert_eq!(items(br#"{"a,":[1,2],"b":3}"#, 0), br#""a,":[1,2]|"b":3"#);
        assert_eq!(items(br#"{"a,":[1,2],"b":3}"#, 1), b"1|2");
        assert_eq!(items(b"a;b\nc\n", 0), b"a;b|c");
        assert_eq!(
            items(b"\x08\x96\x01\x12\x01a", 0),
            b"\x08\x96\x01|\x12\x01a"
        );
        assert_eq!(tokens(b"x=1.5 1.2.3"), [0..1, 2..5, 6..7, 8..9, 10..11]);
    }

    proptest! {
        #[test]
        fn writing_back_what_was_read_changes_nothing(text in r#"[\[\]{}",\\a1.\n \x08]{0,24}"#) {
            for list in lists(text.as_bytes()) {
                let mut value = text.clone().into_bytes();
                list.write(&mut value, &list.read(text.as_bytes()));
                prop_assert_eq!(value, text.as_bytes());
            }
        }
    }
}

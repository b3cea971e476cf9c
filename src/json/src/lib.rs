//! JSON that keeps the text of its numbers and strings, and the order of its fields.
//!
//! `serde_json` decides what is well-formed. Its own tree would round numbers and hide repeated names, and the features that change
//! that would change every other use of it in the binary.
//!
//! Invariant: two values are equal exactly if they differ only in white space, escapes, the order of fields or the notation of numbers.

mod decimal;
mod fingerprint;
mod kinds;
mod parser;
mod tree;

pub use parser::unquote;
pub use tree::{DEPTH_MAX, Json, JsonError};

use decimal::Decimal;
use kinds::Kinds;
use std::collections::BTreeMap;

impl<'a> Json<'a> {
    /// A byte order mark is ignored.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, JsonError> {
        parser::parse(bytes)
    }

    /// Appends the value without white space.
    pub fn write(&self, out: &mut String) {
        match self {
            Self::Scalar(text) => out.push_str(text),
            Self::Array(items) => write_list(out, ['[', ']'], items, Self::write),
            Self::Object(fields) => write_list(out, ['{', '}'], fields, |(name, value), out| {
                write_string(name, out);
                out.push(':');
                value.write(out);
            }),
        }
    }

    pub fn compact(&self) -> String {
        let mut out = String::new();
        self.write(&mut out);
        out
    }

    /// One text for all values that are equal to this one.
    pub fn canonical(&self) -> String {
        let mut out = String::new();
        self.write_canonical(&mut out);
        out
    }

    /// The first number with a fraction or an exponent that would have another value after a trip through a double.
    pub fn rounded_number(&self) -> Option<&'a str> {
        match self {
            Self::Scalar(text) => (is_number(text) && decimal::is_rounded(text)).then_some(text),
            Self::Array(items) => items.iter().find_map(Self::rounded_number),
            Self::Object(fields) => fields.iter().find_map(|(_, value)| value.rounded_number()),
        }
    }

    /// Undoes what a plugin's own JSON has done to the parts that it took over from `original`.
    pub fn restore_form(&mut self, original: &Self) {
        self.restore_order(original);
        self.restore_digits(original);
    }

    /// New fields come last. An item follows the one that was at its index, or else the last.
    fn restore_order(&mut self, original: &Self) {
        match (self, original) {
            (Self::Array(items), Self::Array(old)) => {
                let old = old.iter().chain(old.last().into_iter().cycle());
                (items.iter_mut().zip(old)).for_each(|(item, old)| item.restore_order(old));
            }
            (Self::Object(fields), Self::Object(old)) => {
                let mut names = Vec::from_iter(old.iter().map(|(name, _)| &name[..]).zip(0..));
                names.sort_unstable();
                let index_of = |name: &str| {
                    let found = names.binary_search_by_key(&name, |(name, _)| name);
                    found.map_or(old.len(), |found| names[found].1)
                };
                fields.sort_by_key(|(name, _)| index_of(name));
                for (name, field) in fields
                    .iter_mut()
                    .filter(|it| !matches!(it.1, Self::Scalar(_)))
                {
                    old.get(index_of(name))
                        .inspect(|(_, old)| field.restore_order(old));
                }
            }
            _ => {}
        }
    }

    /// Gives each number that has only been rounded to a double the digits that it had.
    fn restore_digits(&mut self, original: &Self) {
        if original.rounded_number().is_none() {
            return;
        }
        let double = |text: &str| text.parse::<f64>().ok().map(f64::to_bits);
        let mut digits = BTreeMap::new();
        original.clone().visit_numbers(&mut |text| {
            // Two numbers with one double cannot be told apart.
            let known = digits.entry(double(text)).or_insert(Some(*text));
            known.take_if(|known| known != text);
        });
        self.visit_numbers(&mut |text| {
            if let Some(Some(exact)) = digits.get(&double(text))
                && decimal::is_rounded(exact)
                && !decimal::is_rounded(text)
            {
                *text = exact;
            }
        });
    }

    fn visit_numbers(&mut self, visit: &mut impl FnMut(&mut &'a str)) {
        match self {
            Self::Scalar(text) if is_number(text) => visit(text),
            Self::Scalar(_) => {}
            Self::Array(items) => items.iter_mut().for_each(|it| it.visit_numbers(visit)),
            Self::Object(fields) => fields.iter_mut().for_each(|it| it.1.visit_numbers(visit)),
        }
    }

    /// Its text, if it is a number.
    pub fn number(&self) -> Option<&'a str> {
        match self {
            Self::Scalar(text) if is_number(text) => Some(text),
            _ => None,
        }
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Self::Scalar("null"))
    }

    /// How many arrays and objects lie around its innermost value.
    pub fn depth(&self) -> usize {
        match self {
            Self::Scalar(_) => 0,
            Self::Array(items) => 1 + items.iter().map(Self::depth).max().unwrap_or(0),
            Self::Object(fields) => 1 + fields.iter().map(|it| it.1.depth()).max().unwrap_or(0),
        }
    }

    /// Whether some field, or the items of some array, has a kind of value that it lacks in `before`, such as a string for a number.
    pub fn changes_kind_of(&self, before: &Self) -> bool {
        Kinds::new(self).exceeds(&Kinds::new(before))
    }

    /// Whether an integer of `before` is now written as a float, such as `10` as `10.0` or `1e1`, which typed readers refuse.
    pub fn respells_integer_of(&self, before: &Self) -> bool {
        Kinds::new(self).respells_integer(&Kinds::new(before))
    }

    fn write_canonical(&self, out: &mut String) {
        match self {
            Self::Scalar(text) if is_number(text) => match Decimal::parse(text) {
                Some(number) => out.push_str(&number.to_string()),
                None => out.push_str(text),
            },
            Self::Scalar(text) if text.contains('\\') => {
                write_string(&parser::unquote(text).unwrap_or_default(), out);
            }
            Self::Scalar(text) => out.push_str(text),
            Self::Array(items) => write_list(out, ['[', ']'], items, Self::write_canonical),
            Self::Object(fields) => {
                let mut sorted = Vec::from_iter(fields);
                sorted.sort_unstable_by_key(|(name, _)| name);
                write_list(out, ['{', '}'], sorted, |(name, value), out| {
                    write_string(name, out);
                    out.push(':');
                    value.write_canonical(out);
                });
            }
        }
    }

    /// Whether they differ in white space at most. It is quicker than `==` where they differ.
    pub fn is_identical(&self, other: &Json) -> bool {
        match (self, other) {
            (Self::Scalar(a), Json::Scalar(b)) => a == b,
            (Self::Array(a), Json::Array(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.is_identical(b))
            }
            (Self::Object(a), Json::Object(b)) => {
                a.len() == b.len()
                    && a.iter()
                        .zip(b)
                        .all(|(a, b)| a.0 == b.0 && a.1.is_identical(&b.1))
            }
            _ => false,
        }
    }
}

impl PartialEq for Json<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.is_identical(other) || self.canonical() == other.canonical()
    }
}

/// Whether two texts have the same bytes, or are equal as JSON.
pub fn read_alike(one: &[u8], other: &[u8]) -> bool {
    one == other || Json::parse(one).is_ok_and(|one| Json::parse(other) == Ok(one))
}

/// Appends a string with its quotes.
pub fn write_string(text: &str, out: &mut String) {
    if text
        .bytes()
        .any(|byte| matches!(byte, b'"' | b'\\' | 0..b' '))
    {
        out.push_str(&serde_json::Value::from(text).to_string());
    } else {
        out.extend(["\"", text, "\""]);
    }
}

fn write_list<T>(
    out: &mut String,
    [open, close]: [char; 2],
    items: impl IntoIterator<Item = T>,
    write: impl Fn(T, &mut String),
) {
    out.push(open);
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        write(item, out);
    }
    out.push(close);
}

fn is_number(scalar: &str) -> bool {
    scalar.starts_with(|first: char| first == '-' || first.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: &str) -> Json<'_> {
        Json::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn numbers_strings_and_order_survive() {
        let text = "\u{feff} {\"z\\\"\" : [ 1.10 , 9007199254740993,{ },[ ] ],\r\n \"a\": \" \\u00e9\\\\\" } ";
        assert_eq!(
            json(text).compact(),
            r#"{"z\"":[1.10,9007199254740993,{},[]],"a":" \u00e9\\"}"#
        );
    }

    #[test]
    fn only_the_spelling_is_ignored() {
        assert_eq!(
            json(r#"{"b":[50,-0.0,0.015],"\u0061":"\/"}"#),
            json(r#"{"a":"/","b":[5.0E+1,0,15e-3]}"#)
        );
        for (one, other) in [
            ("9007199254740993", "9007199254740992"),
            ("1", "-1"),
            ("10", "1"),
            ("1", "\"1\""),
            ("[1,2]", "[2,1]"),
            ("{}", "[]"),
        ] {
            assert_ne!(json(one), json(other));
        }
    }

    #[test]
    fn numbers_that_a_double_would_change_are_found() {
        assert_eq!(
            json("[0.1, 1.50, 1e21, -0.0, 9007199254740993, true]").rounded_number(),
            None
        );
        for number in [
            "1000.00000000000005",
            "1e400",
            "1e-400",
            "9007199254740993.0",
            "1e99999999999999999999",
        ] {
            assert_eq!(
                json(&format!("{{\"a\":[{number}]}}")).rounded_number(),
                Some(number)
            );
        }
    }

    #[test]
    fn rounded_numbers_get_their_digits_back_unless_two_share_a_double() {
        let original = json("[0.10000000000000000001, 2.00000000000000000001, 2, 3.50]");
        let mut result = json(r#"{"a":[0.1,0.2],"b":2,"c":3.5}"#);
        result.restore_form(&original);
        assert_eq!(
            result.compact(),
            r#"{"a":[0.10000000000000000001,0.2],"b":2,"c":3.5}"#
        );
    }

    #[test]
    fn sorted_fields_get_their_order_back() {
        let mut result = json(r#"{"a":[{"x":1,"y":2},{"x":3,"y":4}],"b":0,"c":5}"#);
        result.restore_form(&json(r#"{"c":5,"a":[{"y":2,"x":1}]}"#));
        assert_eq!(
            result.compact(),
            r#"{"c":5,"a":[{"y":2,"x":1},{"y":4,"x":3}],"b":0}"#
        );
    }

    #[test]
    fn integer_that_becomes_a_float_is_found() {
        let before = json(r#"{"n":10,"zero":0,"price":19.90,"items":[{"n":2},{"n":3.0}]}"#);
        for after in [
            r#"{"n":10.0}"#,
            r#"{"n":1e1}"#,
            r#"{"zero":-0}"#,
            r#"{"items":[{"n":3},{"n":20E-1}]}"#,
        ] {
            assert!(json(after).respells_integer_of(&before), "{after}");
        }
        for after in [
            r#"{"n":10,"zero":0,"price":19.9,"items":[{"n":2},{"n":3}]}"#,
            r#"{"n":10.5,"other":10.0}"#,
            r#"{"items":[{"n":2},{"n":3.0},{"n":2.0}]}"#,
        ] {
            assert!(!json(after).respells_integer_of(&before), "{after}");
        }
    }

    #[test]
    fn text_with_several_readings_is_refused() {
        let error = |text: &str| Json::parse(text.as_bytes()).unwrap_err();
        assert_eq!(
            error(r#"[{"a":1,"b":2,"\u0061":3}]"#),
            JsonError::RepeatedName("a".to_owned())
        );
        assert_eq!(error(r#"["\ud800"]"#), JsonError::LoneSurrogate);
        assert_eq!(
            error(&("[".repeat(100_000) + &"]".repeat(100_000))),
            JsonError::TooDeep
        );
        for text in ["", "1 2", "{\"a\":", "[1,]", "NaN"] {
            assert!(matches!(error(text), JsonError::Malformed(_)), "{text}");
        }
    }
}

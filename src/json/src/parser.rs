//! Builds the tree of a text that `serde_json` has found well-formed.

use crate::tree::{DEPTH_MAX, Json, JsonError};
use serde::de::IgnoredAny;
use std::borrow::Cow;

/// How much of a name an error repeats.
const SHOWN_CHARS_MAX: usize = 64;

pub fn parse(bytes: &[u8]) -> Result<Json<'_>, JsonError> {
    let text = str::from_utf8(bytes).map_err(|error| JsonError::Malformed(error.to_string()))?;
    let rest = text.strip_prefix('\u{feff}').unwrap_or(text);
    serde_json::from_str::<IgnoredAny>(rest)
        .map_err(|error| JsonError::Malformed(error.to_string()))?;
    let mut tokens = Tokens { rest };
    let first = tokens.next();
    tokens.value(first, 0)
}

/// The content of a string token.
pub fn unquote(token: &str) -> Result<Cow<'_, str>, JsonError> {
    if token.contains('\\') {
        serde_json::from_str(token)
            .map(Cow::Owned)
            .map_err(|_| JsonError::LoneSurrogate)
    } else {
        Ok(Cow::Borrowed(token.trim_matches('"')))
    }
}

struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    /// The next bracket or scalar. In a well-formed text, commas and colons say nothing.
    fn next(&mut self) -> &'a str {
        let bytes = self.rest.as_bytes();
        let mut start = 0;
        while matches!(bytes[start], 0..=b' ' | b',' | b':') {
            start += 1;
        }
        let mut end = start + 1;
        match bytes[start] {
            b'[' | b']' | b'{' | b'}' => {}
            b'"' => {
                while bytes[end] != b'"' {
                    end += 1 + usize::from(bytes[end] == b'\\');
                }
                end += 1;
            }
            _ => {
                while !matches!(bytes.get(end), None | Some(0..=b' ' | b',' | b']' | b'}')) {
                    end += 1;
                }
            }
        }
        let token = &self.rest[start..end];
        self.rest = &self.rest[end..];
        token
    }

    fn next_before(&mut self, end: &str) -> Option<&'a str> {
        Some(self.next()).filter(|token| *token != end)
    }

    fn value(&mut self, first: &'a str, depth: usize) -> Result<Json<'a>, JsonError> {
        match first {
            "[" | "{" if depth == DEPTH_MAX => Err(JsonError::TooDeep),
            "[" => {
                let mut items = Vec::new();
                while let Some(token) = self.next_before("]") {
                    items.push(self.value(token, depth + 1)?);
                }
                Ok(Json::Array(items))
            }
            "{" => self.object(depth),
            scalar => unquote(scalar).map(|_| Json::Scalar(scalar)),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json<'a>, JsonError> {
        let mut fields = Vec::new();
        while let Some(name) = self.next_before("}") {
            let first = self.next();
            fields.push((unquote(name)?, self.value(first, depth + 1)?));
        }
        let mut names = Vec::from_iter(fields.iter().map(|(name, _)| &name[..]));
        names.sort_unstable();
        match names.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(JsonError::RepeatedName(
                pair[0].chars().take(SHOWN_CHARS_MAX).collect(),
            )),
            None => Ok(Json::Object(fields)),
        }
    }
}

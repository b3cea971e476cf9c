//! A parsed value, and why a text may not give one.

use std::borrow::Cow;

/// Walking a value recurses once for each level.
pub const DEPTH_MAX: usize = 128;

/// A value that borrows from its text.
#[derive(Debug, Clone)]
pub enum Json<'a> {
    /// A string with its quotes, a number, `true`, `false` or `null`, as it was written.
    Scalar(&'a str),
    Array(Vec<Json<'a>>),
    /// No name occurs twice.
    Object(Vec<(Cow<'a, str>, Json<'a>)>),
}

/// Why a text has no single meaning.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    #[error("is not JSON: {0}")]
    Malformed(String),
    #[error("is nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    #[error("has the field {0:?} twice in one object")]
    RepeatedName(String),
    #[error("has an escape for half of a surrogate pair, which is no character")]
    LoneSurrogate,
}

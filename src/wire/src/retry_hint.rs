//! The metadata `retry` of an error: whether the same request can succeed.

/// It says nothing of whether a repeat is safe. For a write, the outcome decides that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryHint {
    /// This node cannot serve it, and will probably fail the next request too. Another node may do better.
    Elsewhere,
    /// The cause passes by itself.
    Later,
    /// The request is at fault.
    No,
}

impl RetryHint {
    pub const METADATA: &str = "retry";

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Elsewhere => "elsewhere",
            Self::Later => "later",
            Self::No => "no",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        [Self::Elsewhere, Self::Later, Self::No]
            .into_iter()
            .find(|hint| hint.as_str() == text)
    }
}

//! The data types that Rejoin ships: `counter`, `set`, `map`, `lww-map`, `cart`, `max` and `min`.
//!
//! Each implements [`DataType`], which knows nothing of plugins; `plugin` answers the contract with it. Operations and views are
//! JSON. States are binary, and begin with a byte that no JSON text has, so a view is never a state.
//!
//! Invariant: equal states have equal bytes, and bytes that are not exactly those of a state are refused.

#[cfg(target_family = "wasm")]
pub mod allocator;
pub mod cart;
mod codec;
pub mod counter;
mod entries;
pub mod extreme;
mod fields;
pub mod map;
mod operation;
pub mod plugin;
pub mod set;

/// A type of value with operations and a view.
pub trait DataType {
    /// The name of its plugin.
    const NAME: &'static str;
    /// The valid operations, for the message of a refusal.
    const USAGE: &'static str;
    /// Typical operations, for the law check.
    const OPERATIONS: &'static [&'static str];
    /// Every delta is the whole new state, so a node need not merge it.
    const IS_DELTA_WHOLE: bool = false;

    /// Must be commutative, associative and idempotent.
    fn join(one: &[u8], other: &[u8]) -> Result<Vec<u8>, Refusal>;

    fn apply(state: Option<&[u8]>, operation: &[u8], by: Writer) -> Result<Delta, Refusal>;

    /// The JSON that a reader sees.
    fn view(state: &[u8]) -> Result<Vec<u8>, Refusal>;
}

/// A type that can show a part of its view without making all of it.
pub trait Queried: DataType {
    /// The valid queries, for the message of a refusal.
    const QUERY_USAGE: &'static str;
    /// Typical queries, for the law check.
    const QUERIES: &'static [&'static str];

    /// The answer is JSON, and follows from the view.
    fn query(state: &[u8], query: &[u8]) -> Result<Vec<u8>, Refusal>;
}

/// Names one operation for ever. The counters of one actor only grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dot<'a> {
    pub actor: &'a [u8],
    pub counter: u64,
}

impl Dot<'_> {
    /// Whether a retry may apply the operation again at another replica. Each operation of an `exact` bucket is its actor's first.
    fn is_repeatable(self) -> bool {
        self.counter == 1
    }
}

/// Who applies an operation, and when.
#[derive(Debug, Clone, Copy)]
pub struct Writer<'a> {
    pub dot: Dot<'a>,
    /// Only ever chooses among concurrent values.
    pub now_ms: u64,
}

/// A state that holds at least the effect of an operation.
#[derive(Debug, PartialEq, Eq)]
pub struct Delta {
    pub state: Vec<u8>,
    /// Whether the operation removes or replaces something, and so should see all earlier operations.
    pub needs_latest: bool,
}

/// Why an operation or a state is not accepted.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The operation has this member, which the type does not know.
    Unknown(String),
    Malformed(String),
    /// The field holds a value that the operation does not apply to.
    WrongType(String),
    /// A number would leave the range of 64-bit integers.
    Overflow,
    /// A name, a nesting or the result is beyond a limit.
    TooLarge(&'static str),
    InvalidState,
}

impl Refusal {
    /// Stable, for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Unknown(_) => "unknown-operation",
            Self::Malformed(_) => "malformed-operation",
            Self::WrongType(_) => "wrong-type",
            Self::Overflow => "overflow",
            Self::TooLarge(_) => "too-large",
            Self::InvalidState => "invalid-state",
        }
    }

    /// For people.
    pub fn message<T: DataType>(&self) -> String {
        let parts: &[&str] = match self {
            Self::Unknown(name) => &[name, " is not an operation; valid operations: ", T::USAGE],
            Self::Malformed(why) => &[why, "; valid operations: ", T::USAGE],
            Self::WrongType(why) => &[why, "; remove or replace the field first"],
            Self::Overflow => {
                &["the result would be outside -9223372036854775808 to 9223372036854775807"]
            }
            Self::TooLarge(why) => &[why],
            Self::InvalidState => &[
                "these bytes are not a state of this type, such as a raw get returns; to change the value, apply an operation: ",
                T::USAGE,
            ],
        };
        parts.concat()
    }

    /// The code and the message if a query is refused.
    pub fn for_query<T: Queried>(&self) -> (&'static str, String) {
        let (code, why, ending) = match self {
            Self::Unknown(name) => ("unknown-query", name, " is not a query; valid queries: "),
            Self::Malformed(why) => ("malformed-query", why, "; valid queries: "),
            _ => return (self.code(), self.message::<T>()),
        };
        (code, [why, ending, T::QUERY_USAGE].concat())
    }
}

//! Makes the exports of a resolver from the crate's type `Value`, which implements [`Library`].

// Native linkers refuse the names that the contract exports, so off Wasm nothing is exported.
#![cfg_attr(not(target_family = "wasm"), allow(dead_code))]

use crate::Value;
use exports::rejoin::library::{editor, equality};
use exports::rejoin::plugin::about::{self, Description, Laws, Sample};
use exports::rejoin::plugin::resolver::{self, Extra, Resolution, Sibling};

pub use editor::Change;

wit_bindgen::generate!({ path: "wit", world: "rejoin:plugin/library-plugin", generate_all });

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// A value of the library. The default is that of a new key.
pub trait Library: Default {
    /// What a call on a small value needs, if the defaults are too low: `{"fuel": 400000000, "memory_bytes": 134217728}`.
    const LIMITS: Option<&str> = None;

    /// Runs before each put. After an error or a panic, the put is refused.
    fn decode(bytes: &[u8]) -> Result<Self>;

    fn encode(&self) -> Result<Vec<u8>>;

    fn merge(&mut self, other: Self) -> Result<()>;

    /// Equal for two values exactly if they mean the same: now, and after any further merge.
    fn fingerprint(&self) -> Result<Vec<u8>> {
        self.encode()
    }

    /// Makes one edit as the client `actor`, and returns what it would put: an update, or the whole value. `seed` stands
    /// for every other choice. Returns `None` if no such edit would change the content.
    fn edit(self, actor: u32, kind: Change, seed: u64) -> Option<Self>;
}

struct Plugin;

#[cfg(target_family = "wasm")]
export!(Plugin);

// The functions of a library's own type may have the same names, so these calls name the trait.
fn decode(bytes: &[u8]) -> Result<Value> {
    Library::decode(bytes)
}

fn merge(siblings: &[Sibling]) -> Result<Vec<u8>> {
    let (first, others) = siblings.split_first().ok_or("there are no siblings")?;
    let mut merged = decode(&first.value)?;
    for sibling in others {
        Library::merge(&mut merged, decode(&sibling.value)?)?;
    }
    Library::encode(&merged)
}

fn edit(state: Value, actor: u32, kind: Change, seed: u64) -> Option<Vec<u8>> {
    let edited = Library::edit(state, actor, kind, seed)?;
    Some(Library::encode(&edited).expect("an edited value can be encoded"))
}

impl resolver::Guest for Plugin {
    fn resolve(_: Vec<u8>, siblings: Vec<Sibling>, _: Vec<Extra>, _: Vec<u8>) -> Resolution {
        match merge(&siblings) {
            Ok(merged) => Resolution::Merged(merged),
            Err(error) => Resolution::KeepSiblings(error.to_string()),
        }
    }
}

impl equality::Guest for Plugin {
    fn fingerprint(_: Vec<u8>, value: Vec<u8>, _: Vec<u8>) -> Vec<u8> {
        // A value that the library refuses is equal only to itself.
        match decode(&value).and_then(|value| Library::fingerprint(&value)) {
            Ok(fingerprint) => [b"+", &fingerprint[..]].concat(),
            Err(_) => [b"-", &value[..]].concat(),
        }
    }
}

impl editor::Guest for Plugin {
    fn parse(_: Vec<u8>, value: Vec<u8>, _: Vec<u8>) -> std::result::Result<(), String> {
        decode(&value).map(drop).map_err(|error| error.to_string())
    }

    fn edit(
        _: Vec<u8>,
        state: Option<Vec<u8>>,
        actor: u32,
        kind: Change,
        seed: u64,
        _: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let state = state.map(|state| decode(&state).expect("a merged value can be decoded"));
        edit(state.unwrap_or_default(), actor, kind, seed)
    }
}

impl about::Guest for Plugin {
    fn describe() -> Description {
        let first_edits = (1..=3)
            .filter_map(|actor| edit(Value::default(), actor, Change::Add, actor.into()))
            .map(|value| Sibling {
                value,
                content_type: String::new(),
                metadata: Vec::new(),
                written_at_ms: 0,
                extras: Vec::new(),
            });
        let limits = <Value as Library>::LIMITS.map(|limits| Extra {
            name: "limits".into(),
            value: limits.into(),
        });
        Description {
            name: env!("CARGO_PKG_NAME").into(),
            version: env!("CARGO_PKG_VERSION").into(),
            laws: Laws::COMMUTATIVE | Laws::ASSOCIATIVE | Laws::IDEMPOTENT,
            samples: vec![Sample {
                key: b"key".to_vec(),
                siblings: first_edits.collect(),
                params: Vec::new(),
            }],
            extras: limits.into_iter().collect(),
        }
    }

    fn check_params(params: Vec<u8>) -> std::result::Result<(), String> {
        if params.is_empty() {
            Ok(())
        } else {
            Err("stock-count takes no params; bind the bucket with empty params".into())
        }
    }
}

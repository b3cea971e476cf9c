//! Makes the exports of a validator from the plugin's function `validate`. Holds no policy.

// A rule need not read every field, and off Wasm nothing is exported.
#![allow(dead_code)]

use exports::rejoin::plugin::about::{self, Description, Laws};
use exports::rejoin::plugin::validator::{self, Extra, Sibling};
use std::collections::BTreeMap;

pub use validator::Refusal;

wit_bindgen::generate!({ path: "wit", world: "validator-plugin" });

#[derive(Debug)]
pub struct Write {
    pub key: Vec<u8>,
    pub action: Action,
    /// The client's name. Empty without authentication, and for a merge or a check.
    pub caller: String,
    /// What a get will return after the write. Absent for a delete.
    pub next: Option<Value>,
    /// What a get returns now. Absent for a new key, a merge or a check.
    pub previous: Option<Value>,
    /// The operation on a data type. Empty for the other actions.
    pub operation: Vec<u8>,
    /// The time of the write, in milliseconds since 1970.
    pub now_ms: u64,
    /// Whether the values and the operation are binary documents, such as those of Yjs.
    pub is_document: bool,
    pub params: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Put,
    Delete,
    Apply,
    Merge,
    Check,
}

#[derive(Debug)]
pub struct Value {
    pub data: Vec<u8>,
    pub content_type: String,
    pub metadata: BTreeMap<String, String>,
    /// `None` if the value never expires.
    pub expires_at_ms: Option<u64>,
}

/// The code is for programs, and the message for people.
pub fn refuse(code: &str, message: &str) -> Result<(), Refusal> {
    Err(Refusal {
        code: code.into(),
        message: message.into(),
    })
}

struct Extras(Vec<Extra>);

impl Extras {
    fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        let extra = self.0.iter().find(|extra| extra.name == name)?;
        Some(extra.value.clone())
    }

    fn text(&self, name: &str) -> Option<String> {
        Some(String::from_utf8(self.bytes(name)?).expect("the node sends UTF-8"))
    }

    fn number(&self, name: &str) -> Option<u64> {
        Some(self.text(name)?.parse().expect("the node sends a number"))
    }

    fn value(&self, prefix: &str, data: Vec<u8>) -> Value {
        Value {
            data,
            content_type: self
                .text(&format!("{prefix}content-type"))
                .unwrap_or_default(),
            metadata: self
                .bytes(&format!("{prefix}metadata"))
                .map(|json| serde_json::from_slice(&json).expect("the node sends JSON"))
                .unwrap_or_default(),
            expires_at_ms: self.number(&format!("{prefix}expires-at-ms")),
        }
    }
}

struct Plugin;

impl validator::Guest for Plugin {
    fn validate(
        key: Vec<u8>,
        incoming: Sibling,
        extras: Vec<Extra>,
        params: Vec<u8>,
    ) -> Result<(), Refusal> {
        let extras = Extras(extras);
        let action = match extras.text("action").as_deref() {
            Some("put") | None => Action::Put,
            Some("delete") => Action::Delete,
            Some("apply") => Action::Apply,
            Some("merge") => Action::Merge,
            Some("check") => Action::Check,
            Some(other) => return refuse("unknown-action", other),
        };
        crate::validate(&Write {
            key,
            action,
            caller: extras.text("caller").unwrap_or_default(),
            next: (action != Action::Delete).then(|| extras.value("", incoming.value)),
            previous: extras
                .bytes("previous")
                .map(|data| extras.value("previous-", data)),
            operation: extras.bytes("operation").unwrap_or_default(),
            now_ms: extras.number("now-ms").unwrap_or_default(),
            is_document: extras.bytes("document").is_some(),
            params,
        })
    }
}

impl about::Guest for Plugin {
    fn describe() -> Description {
        Description {
            name: env!("CARGO_PKG_NAME").into(),
            version: env!("CARGO_PKG_VERSION").into(),
            laws: Laws::empty(),
            samples: Vec::new(),
            extras: vec![Extra {
                name: "validates".into(),
                value: crate::VALIDATES.into(),
            }],
        }
    }

    fn check_params(params: Vec<u8>) -> Result<(), String> {
        crate::check_params(&params)
    }
}

// Native linkers refuse the names that the contract exports.
#[cfg(target_family = "wasm")]
export!(Plugin);

//! The data type `vote-count`: a poll. The operation is `{"vote": "tea"}`, and the view is `{"tea":2}`.
//!
//! Invariant: only one actor changes each entry of the state, so merging keeps the newer of two entries.

// Native linkers refuse the names that the contract exports, so off Wasm only the tests exist.
#![cfg(any(test, target_family = "wasm"))]

use exports::rejoin::plugin::about::{self, Description, Laws};
use exports::rejoin::plugin::resolver::{self, Extra, Resolution, Sibling};
use exports::rejoin::updater::updater::{self, Applied, Refusal, Shown, Writer};
use std::collections::BTreeMap;

wit_bindgen::generate!({ path: "wit", world: "type-plugin", generate_all });

struct Plugin;

/// For each choice and actor: the counter of the actor's last vote, and the number of its votes.
type State = BTreeMap<String, BTreeMap<String, (u64, u64)>>;

impl updater::Guest for Plugin {
    fn apply(
        _key: Vec<u8>,
        state: Option<Vec<u8>>,
        operation: Vec<u8>,
        by: Writer,
        _params: Vec<u8>,
    ) -> Result<Applied, Refusal> {
        let choice = choice(&operation)?;
        let state = state
            .as_deref()
            .map(decode)
            .transpose()?
            .unwrap_or_default();
        let entry = state.get(&choice).and_then(|actors| actors.get(&by.actor));
        let (counter, votes) = entry.copied().unwrap_or_default();
        // A retry of an operation that the state already holds must change nothing.
        let entry = if by.counter > counter {
            (by.counter, votes.saturating_add(1))
        } else {
            (counter, votes)
        };
        Ok(Applied {
            delta: encode(&State::from([(choice, [(by.actor, entry)].into())])),
            // A vote does not depend on other actors' votes. An operation that removes them would.
            needs_latest: false,
        })
    }

    fn view(_key: Vec<u8>, state: Vec<u8>, _params: Vec<u8>) -> Result<Shown, Refusal> {
        let mut totals = serde_json::Map::new();
        for (choice, actors) in decode(&state)? {
            let votes = actors.into_values().map(|(_, votes)| votes);
            totals.insert(choice, votes.fold(0, u64::saturating_add).into());
        }
        Ok(Shown {
            value: serde_json::Value::Object(totals).to_string().into_bytes(),
            content_type: "application/json".into(),
        })
    }

    fn operations(_params: Vec<u8>) -> Vec<Vec<u8>> {
        vec![
            br#"{"vote":"tea"}"#.to_vec(),
            br#"{"vote":"coffee"}"#.to_vec(),
        ]
    }
}

impl resolver::Guest for Plugin {
    fn resolve(_: Vec<u8>, siblings: Vec<Sibling>, _: Vec<Extra>, _: Vec<u8>) -> Resolution {
        let mut merged = State::new();
        for sibling in siblings {
            let state = match decode(&sibling.value) {
                Ok(state) => state,
                Err(refusal) => return Resolution::KeepSiblings(refusal.message),
            };
            for (choice, actors) in state {
                let known = merged.entry(choice).or_default();
                for (actor, entry) in actors {
                    let newest = known.entry(actor).or_default();
                    *newest = entry.max(*newest);
                }
            }
        }
        Resolution::Merged(encode(&merged))
    }
}

impl about::Guest for Plugin {
    fn describe() -> Description {
        Description {
            name: env!("CARGO_PKG_NAME").into(),
            version: env!("CARGO_PKG_VERSION").into(),
            laws: Laws::COMMUTATIVE | Laws::ASSOCIATIVE | Laws::IDEMPOTENT,
            // The law check makes its states from `operations`.
            samples: Vec::new(),
            extras: Vec::new(),
        }
    }

    fn check_params(params: Vec<u8>) -> Result<(), String> {
        if params.is_empty() {
            Ok(())
        } else {
            Err("vote-count takes no params; bind the bucket with empty params".into())
        }
    }
}

fn choice(operation: &[u8]) -> Result<String, Refusal> {
    let mut fields: BTreeMap<String, String> =
        serde_json::from_slice(operation).unwrap_or_default();
    let choice = fields.remove("vote").filter(|_| fields.is_empty());
    choice.ok_or_else(|| Refusal {
        code: "unknown-operation".into(),
        message: r#"the only operation is {"vote": "CHOICE"}"#.into(),
    })
}

fn decode(state: &[u8]) -> Result<State, Refusal> {
    serde_json::from_slice(state).map_err(|error| Refusal {
        code: "invalid-state".into(),
        message: format!("this is not the state of a poll: {error}"),
    })
}

fn encode(state: &State) -> Vec<u8> {
    serde_json::to_vec(state).expect("maps with string keys are JSON")
}

export!(Plugin);

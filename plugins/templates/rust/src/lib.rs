//! The resolver `stock-count`, for a bucket with edits. Its documents look like this:
//!
//! ```json
//! {"items": [{"id": "tea", "qty": 2}, {"id": "jam", "qty": 1}], "minimum": 5, "total": 3}
//! ```
//!
//! The node merges concurrent saves by the layout, asks `resolve` about `minimum`, and lets `finish` compute the total.
//!
//! Invariant: `finish` leaves a finished document unchanged, and the order of the siblings never matters to `resolve`.

// Native linkers refuse the names that the contract exports, so off Wasm only the tests exist.
#![cfg(any(test, target_family = "wasm"))]

use exports::rejoin::finisher::finisher;
use exports::rejoin::plugin::about::{self, Description, Laws, Sample};
use exports::rejoin::plugin::resolver::{self, Extra, Resolution, Sibling};
use serde_json::{Value, json};

wit_bindgen::generate!({ path: "wit", world: "edits-plugin", generate_all });

/// Items are matched by `id`, and changes of a `qty` add up. Under `latest` and `whole`, the later save wins.
const LAYOUT: &str = r#"{
  "fields": {
    "items": {"by": "id", "items": {"fields": {"qty": "sum"}, "others": "latest"}},
    "minimum": "single",
    "total": "whole"
  },
  "others": "latest"
}"#;

struct Plugin;

impl finisher::Guest for Plugin {
    /// Returns the document to store, or the reason for refusing the save.
    fn finish(
        _key: Vec<u8>,
        merged: Vec<u8>,
        _stored: Vec<u8>,
        _base: Vec<u8>,
        _to: Vec<u8>,
        _params: Vec<u8>,
    ) -> Result<Vec<u8>, String> {
        let mut document: Value =
            serde_json::from_slice(&merged).map_err(|error| error.to_string())?;
        let mut total = 0;
        for item in document["items"].as_array().into_iter().flatten() {
            let qty = quantity(&item["qty"]);
            total += qty.ok_or("each item needs a qty, a whole number from 0 to 9999")?;
        }
        document["total"] = total.into();
        Ok(document.to_string().into_bytes())
    }
}

impl resolver::Guest for Plugin {
    /// If two writers change `minimum`, the higher one wins. The node asks only about conflicts that the layout
    /// leaves open, and takes only those fields from the answer.
    fn resolve(
        _key: Vec<u8>,
        siblings: Vec<Sibling>,
        _extras: Vec<Extra>,
        _params: Vec<u8>,
    ) -> Resolution {
        let mut highest = 0;
        for sibling in &siblings {
            let document: Value = serde_json::from_slice(&sibling.value).unwrap_or_default();
            let Some(minimum) = quantity(&document["minimum"]) else {
                let reason = "stock-count merges only a minimum from 0 to 9999";
                return Resolution::KeepSiblings(reason.into());
            };
            highest = highest.max(minimum);
        }
        Resolution::Merged(json!({ "minimum": highest }).to_string().into_bytes())
    }
}

fn quantity(value: &Value) -> Option<u64> {
    value.as_u64().filter(|number| *number <= 9999)
}

impl about::Guest for Plugin {
    fn describe() -> Description {
        Description {
            name: env!("CARGO_PKG_NAME").into(),
            version: env!("CARGO_PKG_VERSION").into(),
            laws: Laws::COMMUTATIVE | Laws::ASSOCIATIVE | Laws::IDEMPOTENT,
            // The law check starts from these siblings.
            samples: vec![sample(&[r#"{"minimum":12}"#, r#"{"minimum":5}"#])],
            extras: vec![Extra {
                name: "fields".into(),
                value: LAYOUT.into(),
            }],
        }
    }

    fn check_params(params: Vec<u8>) -> Result<(), String> {
        if params.is_empty() {
            Ok(())
        } else {
            Err("stock-count takes no params; bind the bucket with empty params".into())
        }
    }
}

fn sample(values: &[&str]) -> Sample {
    let siblings = values.iter().map(|value| Sibling {
        value: value.as_bytes().to_vec(),
        content_type: "application/json".into(),
        metadata: Vec::new(),
        written_at_ms: 1_700_000_000_000,
        extras: Vec::new(),
    });
    Sample {
        key: b"shop".to_vec(),
        siblings: siblings.collect(),
        params: Vec::new(),
    }
}

export!(Plugin);

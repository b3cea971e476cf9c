//! The plugin `json-schema`: accepts the values that are valid under the JSON Schema in the bucket's params.
//!
//! The `jsonschema` crate decides what is valid. `schema` compiles the params, `dialect` finds what the crate would ignore in
//! them, and `refusal` words the answers.
//!
//! Invariant: a value is accepted only if the whole schema was applied to it.

mod dialect;
mod json;
mod refusal;
mod schema;

use exports::rejoin::plugin::about::{self, Description, Laws};
use exports::rejoin::plugin::validator::{self, Extra, Refusal, Sibling};
use schema::Schema;

wit_bindgen::generate!({ path: "../../../wit/v1", world: "validator-plugin" });

/// Each call compiles the schema, whose cost does not depend on the size of the value. A value of 1 MiB that consists of tiny
/// objects takes about 90 MiB once it is parsed.
const LIMITS: &str = r#"{"fuel": 400000000, "memory_bytes": 201326592}"#;

struct JsonSchema;

impl about::Guest for JsonSchema {
    fn describe() -> Description {
        Description {
            name: "json-schema".into(),
            version: env!("CARGO_PKG_VERSION").into(),
            laws: Laws::empty(),
            samples: Vec::new(),
            extras: vec![
                Extra {
                    name: "limits".into(),
                    value: LIMITS.into(),
                },
                Extra {
                    name: "validates".into(),
                    value: "views".into(),
                },
            ],
        }
    }

    fn check_params(params: Vec<u8>) -> Result<(), String> {
        log_panics();
        Schema::parse(&params)?.check()
    }
}

impl validator::Guest for JsonSchema {
    fn validate(
        _key: Vec<u8>,
        incoming: Sibling,
        _extras: Vec<Extra>,
        params: Vec<u8>,
    ) -> Result<(), Refusal> {
        log_panics();
        let schema = Schema::parse(&params).map_err(refusal::bad_params)?;
        let value = json::parse(&incoming.value).map_err(|error| refusal::not_json(&error))?;
        schema.validate(value)
    }
}

export!(JsonSchema);

/// Sends the text of a panic to the plugin's log. The trap alone would only say `unreachable`.
fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        rejoin::plugin::log::emit(rejoin::plugin::log::Level::Error, &panic.to_string());
    }));
}

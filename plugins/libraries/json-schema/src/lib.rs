//! The plugin `json-schema`: accepts the values that are valid under the JSON Schema in the bucket's params.
//!
//! The `jsonschema` crate decides what is valid. `schema` compiles the params, `dialect` finds what the crate would ignore in
//! them, `formats` does the same for `format`, and `refusal` words the answers.
//!
//! Invariant: a value is accepted only if the whole schema was applied to it, but for the formats that binding warned of.

mod dialect;
mod formats;
mod json;
mod refusal;
mod schema;

use exports::rejoin::plugin::about::{self, Description, Laws};
use exports::rejoin::plugin::validator::{self, Extra, Refusal, Sibling};
use rejoin::plugin::log::{self, Level};
use schema::Schema;

wit_bindgen::generate!({ path: "../../../wit/v1", world: "validator-plugin" });

/// Each call compiles the schema, whose cost does not depend on the size of the value. A value of 1 MiB that consists of tiny
/// objects takes about 90 MiB once it is parsed.
const LIMITS: &str = r#"{"fuel": 400000000, "memory_bytes": 201326592}"#;
/// A call may log 16 lines, and one more line counts the remaining formats.
const FORMAT_WARNINGS_MAX: usize = 12;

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
        let schema = Schema::parse(&params)?;
        schema.check()?;
        warn_of_unchecked_formats(&schema);
        Ok(())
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

/// The node shows these lines to whoever binds the schema.
fn warn_of_unchecked_formats(schema: &Schema) {
    let names = schema.unchecked_formats();
    for name in names.iter().take(FORMAT_WARNINGS_MAX) {
        let name = refusal::shortened(name);
        let warning = format!(
            "the format {name:?} is unknown and will not be checked; use `pattern` to enforce it"
        );
        log::emit(Level::Warn, &warning);
    }
    let rest = names.len().saturating_sub(FORMAT_WARNINGS_MAX);
    if rest > 0 {
        log::emit(Level::Warn, &format!("further unknown formats: {rest}"));
    }
}

/// Sends the text of a panic to the plugin's log. The trap alone would only say `unreachable`.
fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        log::emit(Level::Error, &panic.to_string());
    }));
}

//! A bucket's schema: the full check when it is bound, and the cheap compilation for each value.
//!
//! Invariant: only `check` compiles a meta-schema, unless the schema itself refers to one.

use crate::exports::rejoin::plugin::validator::Refusal;
use crate::{dialect, json, refusal};
use jsonschema::{ReferencingError, Registry, ValidationError, error::ValidationErrorKind};
use serde_json::{Map, Value, json};
use std::mem::ManuallyDrop;

/// What a relative reference in a schema without `$id` is resolved against.
const BASE_URI: &str = "json-schema:///";
const SCHEMA_URI: &str = "json-schema:///params";
const ENVELOPE_URI: &str = "urn:rejoin:envelope";
const DEFAULT_DIALECT: &str = "https://json-schema.org/draft/2020-12/schema";

pub struct Schema {
    document: Value,
}

impl Schema {
    pub fn parse(params: &[u8]) -> Result<Self, String> {
        if params.trim_ascii().is_empty() {
            return Err("the params are empty; give a JSON Schema as the params".to_owned());
        }
        let document = json::parse_file(params)
            .map_err(|error| format!("the schema cannot be read as JSON: {error}"))?;
        Ok(Self { document })
    }

    /// Checks that the schema is well-formed, and that all of it can be enforced.
    pub fn check(&self) -> Result<(), String> {
        dialect::check(&self.document)?;
        jsonschema::options()
            .with_base_uri(SCHEMA_URI)
            .should_ignore_unknown_formats(false)
            .build(&self.document)
            .map_err(|error| describe(&error))?;
        // Values take another way through the crate, which has to work too.
        match self.validate(Value::Null) {
            Err(refusal) if refusal.code == refusal::BAD_PARAMS => Err(refusal.message),
            _ => Ok(()),
        }
    }

    /// Validates a value under a schema that has passed [`Self::check`].
    ///
    /// The crate's builder first compiles the draft's meta-schema and checks the schema with it, and a guest keeps nothing from
    /// one call to the next. The crate skips that step for a custom meta-schema. So the value goes into an envelope whose
    /// `$schema` applies the bucket's schema to it.
    pub fn validate(&self, value: Value) -> Result<(), Refusal> {
        let registry = self
            .registry()
            .map_err(|error| refusal::bad_params(error.to_string()))?;
        let mut envelope = Map::new();
        envelope.insert("$schema".to_owned(), ENVELOPE_URI.into());
        envelope.insert("value".to_owned(), value);
        // The instance ends with this call, so freeing the value would only cost fuel.
        let envelope = ManuallyDrop::new(Value::Object(envelope));
        let options = jsonschema::meta::options().with_registry(&registry);
        options.validate(&envelope).map_err(|error| {
            if error.instance_path().as_str().starts_with("/value") {
                refusal::invalid(&error, "/value")
            } else if let ValidationErrorKind::BacktrackLimitExceeded { .. } = error.kind() {
                refusal::undecided(&error)
            } else {
                refusal::bad_params(describe(&error))
            }
        })
    }

    fn registry(&self) -> Result<Registry<'_>, ReferencingError> {
        let envelope = json!({
            "$schema": self.document["$schema"].as_str().unwrap_or(DEFAULT_DIALECT),
            "properties": {"value": {"$ref": SCHEMA_URI}},
        });
        Registry::new()
            .add(SCHEMA_URI, &self.document)?
            .add(ENVELOPE_URI, envelope)?
            .prepare()
    }
}

/// Why a schema does not compile.
fn describe(error: &ValidationError<'_>) -> String {
    match error.kind() {
        ValidationErrorKind::Referencing(ReferencingError::Unretrievable { uri, .. }) => format!(
            "the schema refers to {:?}, and a validator cannot fetch anything; put that schema under `$defs`, with its `$id`",
            uri.strip_prefix(BASE_URI).unwrap_or(uri)
        ),
        ValidationErrorKind::Referencing(error) => {
            format!("a reference of the schema cannot be resolved: {error}")
        }
        ValidationErrorKind::Format { format } if format == "regex" => format!(
            "the pattern at #{} is malformed, or too large to compile: {}",
            error.instance_path(),
            error.instance()
        ),
        // The crate's own text advises a setting that a bucket does not have.
        ValidationErrorKind::Custom { message, .. } if message.starts_with("Unknown format") => {
            format!(
                "the format at #{} is unknown, so it cannot be checked: {}; use `pattern` instead",
                error.instance_path(),
                error.instance()
            )
        }
        _ => format!(
            "the schema cannot be used, at #{}: {error}",
            error.instance_path()
        ),
    }
}

//! A bucket's schema: the full check when it is bound, and the cheap compilation for each value.
//!
//! Invariant: only `check` compiles a meta-schema, unless the schema refers to one, or needs `uuid` in drafts 4 to 7.

use crate::exports::rejoin::plugin::validator::Refusal;
use crate::{dialect, formats, json, refusal};
use jsonschema::{ReferencingError, Registry, ValidationError, error::ValidationErrorKind};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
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

    /// Checks that the schema is well-formed, and that all of it but unknown formats can be enforced.
    pub fn check(&self) -> Result<(), String> {
        dialect::check(&self.document)?;
        jsonschema::options()
            .with_base_uri(SCHEMA_URI)
            .build(&self.document)
            .map_err(|error| describe(&error))?;
        // Values take another way through the crate, which has to work too.
        match self.validate(Value::Null) {
            Err(refusal) if refusal.code == refusal::BAD_PARAMS => Err(refusal.message),
            _ => Ok(()),
        }
    }

    pub fn unchecked_formats(&self) -> BTreeSet<&str> {
        formats::unchecked(&self.document)
    }

    /// Validates a value under a schema that has passed [`Self::check`].
    ///
    /// The crate's builder first compiles the draft's meta-schema and checks the schema with it, and a guest keeps nothing from
    /// one call to the next. The crate skips that step for a custom meta-schema. So the value goes into an envelope whose
    /// `$schema` applies the bucket's schema to it. Only the builder takes a format of our own, so such a schema pays for that step.
    pub fn validate(&self, value: Value) -> Result<(), Refusal> {
        let registry = self
            .registry()
            .map_err(|error| refusal::bad_params(error.to_string()))?;
        let mut envelope = Map::new();
        envelope.insert("$schema".to_owned(), ENVELOPE_URI.into());
        envelope.insert("value".to_owned(), value);
        // The instance ends with this call, so freeing the value would only cost fuel.
        let envelope = ManuallyDrop::new(Value::Object(envelope));
        let verdict = if formats::needs_uuid(&self.document) {
            jsonschema::options()
                .with_registry(&registry)
                .with_base_uri(ENVELOPE_URI)
                .with_format(formats::UUID, formats::is_uuid)
                .build(&self.envelope_schema())
                .and_then(|validator| validator.validate(&envelope))
        } else {
            jsonschema::meta::options()
                .with_registry(&registry)
                .validate(&envelope)
        };
        verdict.map_err(|error| {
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
        Registry::new()
            .add(SCHEMA_URI, &self.document)?
            .add(ENVELOPE_URI, self.envelope_schema())?
            .prepare()
    }

    fn envelope_schema(&self) -> Value {
        json!({
            "$schema": self.document["$schema"].as_str().unwrap_or(DEFAULT_DIALECT),
            "properties": {"value": {"$ref": SCHEMA_URI}},
        })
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
        _ => format!(
            "the schema cannot be used, at #{}: {error}",
            error.instance_path()
        ),
    }
}

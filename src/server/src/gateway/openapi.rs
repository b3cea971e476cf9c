//! The OpenAPI 3.1 document of the HTTP API, made from the routes' own descriptions and from the protos with their comments.
//!
//! Invariant: the document is built from what is served, so it lists no other operation and lacks none.

use super::admin::PLUGIN_PROPERTIES;
use super::json::JSON;
use super::metadata::TIMEOUT;
use super::problem::{PROBLEM_JSON, Problem};
use super::rpc;
use super::streams::{EVENT_STREAM, JSON_LINES};
use axum::response::IntoResponse;
use http::header;
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use serde_json::{Map, Value, json};
use std::sync::LazyLock;
use utoipa::PartialSchema as _;

static DOCUMENT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document()));

pub async fn serve() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, JSON)], DOCUMENT.as_str())
}

fn document() -> Value {
    let described = json!(super::routes::api().into_openapi());
    let entries = |value: &Value| value.as_object().cloned().unwrap_or_default();
    let mut schemas = Schemas(entries(&described["components"]["schemas"]));
    schemas.0.insert("Problem".into(), json!(Problem::schema()));
    schemas.message(&rpc::descriptor("PushResponse"));
    schemas.add_new_bucket();
    schemas.let_variants_overlap("LineOutcome");
    schemas.let_variants_overlap("PageItemJson");
    let mut paths = entries(&described["paths"]);
    for (name, method) in rpc::methods() {
        let operation = schemas.operation(&name, &method);
        paths.insert(rpc::PREFIX.to_owned() + &name, json!({ "post": operation }));
    }
    let paths = paths.into_iter().map(|(path, item)| completed(&path, item));
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Rejoin",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The HTTP API of a node. Any node takes any request.",
            "license": { "name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE") },
        },
        "security": [{}, { "token": [] }],
        "paths": Map::from_iter(paths),
        "components": {
            "schemas": schemas.0,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

/// Adds what all operations share: the parameters of their path, the deadline, and the problem.
fn completed(route: &str, mut item: Value) -> (String, Value) {
    let path = route.replace("{*key}", "{key}");
    let operations = item.as_object_mut().into_iter().flat_map(Map::values_mut);
    for operation in operations {
        let content = json!({ PROBLEM_JSON: { "schema": reference("Problem") } });
        let pause = json!({ "description": "With 429 and 503: seconds to wait", "schema": { "type": "integer" } });
        operation["responses"]["default"] = json!({ "description": "A failure", "headers": { "Retry-After": pause }, "content": content });
        // A batch in which every request failed keeps its lines.
        if let Some(lines) = operation["responses"].get("207") {
            let lines = lines["content"][JSON_LINES].clone();
            operation["responses"]["default"]["content"][JSON_LINES] = lines;
        }
    }
    let bucket = json!({ "type": "string", "pattern": "^[a-z0-9._-]{1,64}$" });
    let in_path = [
        ("bucket", "The name of the bucket", bucket),
        (
            "key",
            "1 to 4096 bytes, percent-encoded",
            json!({ "type": "string", "minLength": 1 }),
        ),
    ];
    let in_path = in_path.into_iter();
    let in_path = in_path.filter(|(name, ..)| path.contains(&format!("{{{name}}}")));
    let parameters = in_path.map(|(name, description, schema)| {
        json!({ "name": name, "in": "path", "required": true, "description": description, "schema": schema })
    });
    let schema = json!({ "type": "string", "pattern": "^[1-9][0-9]{0,3}(ms|s)$" });
    let description = "The deadline, as in `2s`; for a get or put 5 s by default and 10 s at most";
    let timeout =
        json!({ "name": TIMEOUT, "in": "header", "description": description, "schema": schema });
    item["parameters"] = parameters.chain([timeout]).collect();
    (path, item)
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// The named schemas of the document.
struct Schemas(Map<String, Value>);

impl Schemas {
    fn operation(&mut self, name: &str, method: &MethodDescriptor) -> Value {
        let request = json!({ "schema": self.message(&method.input()) });
        let answer = json!({ "schema": self.message(&method.output()) });
        let (description, content) = match method.is_server_streaming() {
            true => (
                "A stream of messages",
                json!({ JSON_LINES: answer, EVENT_STREAM: {} }),
            ),
            false => ("The answer", json!({ JSON: answer })),
        };
        json!({
            "operationId": name.replace('/', "_"),
            "tags": ["rpc"],
            "description": comment(&method.parent_file(), method.path()),
            "requestBody": { "content": { JSON: request } },
            "responses": { "200": { "description": description, "content": content } },
        })
    }

    /// An untagged enum is described with `oneOf`, which forbids a value that has the required fields of two variants.
    fn let_variants_overlap(&mut self, name: &str) {
        if let Some(schema) = self.0.get_mut(name).and_then(Value::as_object_mut)
            && let Some(variants) = schema.remove("oneOf")
        {
            schema.insert("anyOf".into(), variants);
        }
    }

    /// The properties of a bucket, in which a plugin may be given by name.
    fn add_new_bucket(&mut self) {
        let binding = self.message(&rpc::descriptor("Binding"));
        self.message(&rpc::descriptor("Properties"));
        let mut schema = self.0["Properties"].clone();
        let named = json!({ "type": "string", "description": "NAME, NAME@VERSION or a digest" });
        for name in PLUGIN_PROPERTIES {
            schema["properties"][name] = json!({ "oneOf": [named, binding] });
        }
        if let Some(names) = schema["properties"]["quorum"]["enum"].as_array_mut() {
            names.extend([json!("global"), json!("local")]);
        }
        schema["properties"]["changes"] =
            json!({ "type": "string", "description": "`changes_ms` as a duration, such as `7d`" });
        self.0.insert("NewBucket".into(), schema);
    }

    /// A reference to the schema of a message, which is added with all that it refers to.
    fn message(&mut self, message: &MessageDescriptor) -> Value {
        if message.full_name() == "google.protobuf.FieldMask" {
            return json!({ "type": "string", "description": "Paths in camelCase, with commas" });
        }
        let name = message.full_name().trim_start_matches("rejoin.v1.");
        if !self.0.contains_key(name) {
            self.0.insert(name.to_owned(), Value::Null); // A message may contain itself.
            let fields = message.fields();
            let fields = fields.map(|field| (field.name().to_owned(), self.field(&field)));
            let schema = json!({
                "type": "object",
                "description": comment(&message.parent_file(), message.path()),
                "properties": Map::from_iter(fields),
                "additionalProperties": false,
            });
            self.0.insert(name.to_owned(), schema);
        }
        reference(name)
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        let mut schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let values = self.kind(entry.map_entry_value_field().kind());
                json!({ "type": "object", "additionalProperties": values })
            }
            kind if field.is_list() => json!({ "type": "array", "items": self.kind(kind) }),
            kind => self.kind(kind),
        };
        let comment = comment(&field.parent_file(), field.path());
        if !comment.is_empty() {
            schema["description"] = comment.into();
        }
        schema
    }

    fn kind(&mut self, kind: Kind) -> Value {
        match kind {
            Kind::Message(message) => self.message(&message),
            Kind::Enum(names) => {
                let names: Vec<String> = names.values().map(|one| one.name().into()).collect();
                json!({ "type": "string", "enum": names })
            }
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::String => json!({ "type": "string" }),
            Kind::Bytes => json!({ "type": "string", "format": "byte" }),
            // The mapping writes NaN and the infinities as text.
            Kind::Double | Kind::Float => json!({ "type": ["number", "string"] }),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                json!({ "type": "integer", "format": "int32" })
            }
            Kind::Uint32 | Kind::Fixed32 => {
                json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX })
            }
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                json!({ "type": ["string", "integer"], "pattern": "^-?[0-9]+$" })
            }
            Kind::Uint64 | Kind::Fixed64 => {
                json!({ "type": ["string", "integer"], "pattern": "^[0-9]+$", "minimum": 0 })
            }
        }
    }
}

/// The comment above a declaration of a proto file, as one line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let mut locations = source.flat_map(|source| &source.location);
    let location = locations.find(|location| location.path == path);
    let text = location.map_or("", |location| location.leading_comments());
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

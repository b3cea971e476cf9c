//! The shipped validator `json-schema`. `tests/json_schema/suite` runs the official tests against it.
//!
//! One test with one node, because compiling the plugin costs far more than all the cases.

use crate::harness::{Harness, Node, bound, error_info, most_time, putting, until};
use bytes::Bytes;
use rejoin_core::limits::{PARAMS_BYTES_MAX, VALUE_BYTES_MAX};
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use tonic::Status;

const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";

#[tokio::test]
#[ignore = "long"]
async fn schema_is_enforced_whole_or_refused() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    first_use_waits_for_the_compiler(&harness).await;
    refusals_name_the_place_and_the_rule(&node).await;
    schemas_that_cannot_be_enforced_are_refused_by_name(&node).await;
    schema_may_be_saved_by_any_editor(&node).await;
    format_follows_the_draft(&node).await;
    uuid_is_checked_in_drafts_4_to_7(&node).await;
    unknown_format_is_accepted_with_a_warning(&node).await;
    white_space_does_not_count_against_the_size_limit(&node).await;
    largest_and_deepest_values_get_a_verdict(&node).await;
    costly_patterns_are_bounded(&node).await;
    small_put_compiles_no_meta_schema(&node).await;
    document_type_cannot_have_it(&node).await;
    harness.end().await;
}

fn validated(schema: impl Into<Bytes>) -> proto::Properties {
    proto::Properties {
        n: Some(1),
        validator: Some(proto::Binding {
            params: schema.into(),
            ..bound("json-schema")
        }),
        validator_limits: most_time(),
        ..proto::Properties::default()
    }
}

async fn create(node: &Node, bucket: &str, schema: &Value) {
    node.create(bucket, validated(schema.to_string())).await;
}

async fn refused_bucket(node: &Node, properties: proto::Properties) -> Status {
    let request = proto::CreateBucketRequest {
        bucket: "refused".to_owned(),
        properties: Some(properties),
        allow_unlawful: false,
    };
    node.try_create(request).await.expect_err("it is refused")
}

/// Under a new key each time, and again if a busy machine has run out of time.
async fn put(node: &Node, bucket: &str, value: &str) -> Result<proto::PutResponse, Status> {
    let mut outcome = Err(Status::unknown("it was not sent"));
    until("the validator answers or runs out of fuel", async || {
        let key = rand::random::<u64>().to_string();
        outcome = node.try_put(putting(bucket, &key, value)).await;
        outcome.as_ref().err().is_none_or(|status| {
            status.message().contains("validator refused") || status.message().contains("R002")
        })
    })
    .await;
    outcome
}

async fn accepts(node: &Node, bucket: &str, value: &str) {
    let stored = put(node, bucket, value).await;
    assert!(stored.is_ok(), "{value:.80}: {stored:?}");
}

async fn refuses(node: &Node, bucket: &str, value: &str, text: &str) {
    let status = put(node, bucket, value).await.expect_err(text);
    assert_eq!(error_info(&status).0, "REFUSED_BY_VALIDATOR", "{status}");
    assert!(status.message().contains(text), "{text}: {status}");
}

/// A dry run has the shortest deadline of the requests that may be the first to need the plugin.
async fn first_use_waits_for_the_compiler(harness: &Harness) {
    harness.edit("bucket create old --n 1").await;
    harness.edit(r#"put old k {"age":-1}"#).await;
    let file = harness.folder().join("schema.json");
    std::fs::write(&file, r#"{"properties": {"age": {"minimum": 0}}}"#).expect("the file");
    let line = format!(
        "bucket validate old --plugin json-schema --params {}",
        file.display()
    );
    let output = harness.command(0, &line).output().await.expect("it runs");
    let report: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {output:?}"));
    assert_eq!(report["keys_judged"], 1, "{report}");
}

async fn refusals_name_the_place_and_the_rule(node: &Node) {
    let schema = json!({
        "$id": "https://example.com/order",
        "required": ["lines"],
        "properties": {
            "lines": {"items": {"$ref": "#/$defs/line"}},
            "gift": {"anyOf": [{"type": "null"}, {"$ref": "#/$defs/line"}]},
        },
        "unevaluatedProperties": false,
        "$defs": {"line": {"type": "object", "properties": {"größe": {"maximum": 9, "multipleOf": 0.01}}}},
    });
    create(node, "orders", &schema).await;
    let good = "\u{feff}{\"lines\": [{\"größe\": 4.35}]}\r\n";
    accepts(node, "orders", good).await;
    for (value, text) in [
        (
            r#"{"lines": [{}, {"größe": 10}]}"#,
            "maximum: at /lines/1/größe: value is greater than the maximum of 9 (rule #/$defs/line/properties/größe/maximum)",
        ),
        ("{}", r#"required: at the top level: "lines""#),
        (r#"{"lines": [], "extra": 1}"#, "'extra'"),
        (
            r#"{"lines": [], "gift": {"größe": 10}}"#,
            "in the closest alternative, at /gift/größe",
        ),
        (
            r#"{"lines": [7], "lines": []}"#,
            r#"repeats the name "lines""#,
        ),
        (r#"{"lines": []} {}"#, "not-json"),
        ("", "not-json"),
    ] {
        refuses(node, "orders", value, text).await;
    }
}

async fn schemas_that_cannot_be_enforced_are_refused_by_name(node: &Node) {
    let remote = "https://example.com/address.json";
    let schemas = [
        (json!({"$ref": remote}), remote),
        (json!({"$dynamicRef": remote}), remote),
        (json!({"$defs": {"unused": {"$ref": remote}}}), remote),
        (json!({"items": {"$ref": "line.json"}}), "\"line.json\""),
        (json!({"$ref": "#/$defs/missing"}), "/$defs/missing"),
        (json!({"$schema": remote}), remote),
        (json!({"items": {"$id": "a", "$schema": remote}}), remote),
        (json!({"$vocabulary": {remote: true}}), remote),
        (json!({"items": {"pattern": "(open"}}), "(open"),
        (json!({"patternProperties": {"[z-a]": true}}), "[z-a]"),
        (json!({"items": {"minimum": "1"}}), "#/items/minimum"),
        (
            json!({"$schema": DRAFT_7, "$ref": "#/$defs/a", "$defs": {"a": {"prefixItems": [false]}}}),
            "`prefixItems` would be ignored in draft 7",
        ),
    ];
    let texts = [
        ("", "empty"),
        ("type: object", "line 1"),
        (r#"{"maximum": 1, "maximum": 2}"#, "repeats the name"),
    ];
    let schemas = schemas.map(|(schema, name)| (schema.to_string(), name));
    let texts = texts.map(|(text, name)| (text.to_owned(), name));
    for (schema, name) in schemas.into_iter().chain(texts) {
        let status = refused_bucket(node, validated(schema.clone())).await;
        assert_eq!(error_info(&status).0, "BAD_PARAMS", "{schema}: {status}");
        assert!(status.message().contains(name), "{schema}: {status}");
    }
}

async fn schema_may_be_saved_by_any_editor(node: &Node) {
    let text = "\u{feff}{\r\n\t\"const\": \"é😀\"\r\n}\r\n";
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let files: [(&str, Vec<u8>); 3] = [
        ("utf-8", text.into()),
        ("utf-16le", utf16(u16::to_le_bytes)),
        ("utf-16be", utf16(u16::to_be_bytes)),
    ];
    for (bucket, file) in files {
        node.create(bucket, validated(file)).await;
        accepts(node, bucket, "\"é😀\"").await;
        refuses(node, bucket, "\"e\"", "const").await;
    }
}

async fn format_follows_the_draft(node: &Node) {
    create(node, "annotated", &json!({"format": "date"})).await;
    accepts(node, "annotated", r#""2023-02-29""#).await;
    let schema = json!({"$schema": DRAFT_7, "format": "date"});
    create(node, "asserted", &schema).await;
    accepts(node, "asserted", r#""2024-02-29""#).await;
    refuses(node, "asserted", r#""2023-02-29""#, "format").await;
}

async fn uuid_is_checked_in_drafts_4_to_7(node: &Node) {
    for draft in [4, 6, 7] {
        let bucket = format!("uuid-{draft}");
        let schema = json!({
            "$schema": format!("http://json-schema.org/draft-0{draft}/schema#"),
            "properties": {"id": {"$ref": "#/definitions/id"}},
            "definitions": {"id": {"format": "uuid"}},
        });
        create(node, &bucket, &schema).await;
        let order = |id: &str| json!({"id": id}).to_string();
        let good = "2EB8AA08-aa98-11ea-b4aa-73b441d16380";
        accepts(node, &bucket, &order(good)).await;
        let text = r#"format: at /id: value is not a "uuid" (rule #/definitions/id/format)"#;
        for bad in [&good[1..], &good.replace('-', ""), &good.replace('E', "G")] {
            refuses(node, &bucket, &order(bad), text).await;
        }
    }
}

async fn unknown_format_is_accepted_with_a_warning(node: &Node) {
    let schema = |format| json!({"$schema": DRAFT_7, "items": {"format": format, "maxLength": 4}});
    let request = proto::CreateBucketRequest {
        bucket: "accounts".to_owned(),
        properties: Some(validated(schema("iban").to_string())),
        allow_unlawful: false,
    };
    let created = node.try_create(request).await.expect("it is accepted");
    let [warning] = created.warnings.as_slice() else {
        panic!("{:?}", created.warnings);
    };
    assert!(warning.contains(r#""iban" is unknown"#), "{warning}");
    accepts(node, "accounts", r#"["none"]"#).await;
    refuses(node, "accounts", r#"["too long"]"#, "maxLength").await;

    for (format, is_unknown) in [("int32", true), ("uuid", false), ("date", false)] {
        let properties = validated(schema(format).to_string());
        let updated = node.update("accounts", properties, &["validator"]).await;
        let warnings = updated.expect("it is accepted").warnings;
        let unknown = format!("{format:?} is unknown");
        let is_named = warnings.iter().any(|warning| warning.contains(&unknown));
        assert_eq!(is_named, is_unknown, "{warnings:?}");
    }
}

async fn white_space_does_not_count_against_the_size_limit(node: &Node) {
    let spaces = " ".repeat(PARAMS_BYTES_MAX);
    let schema = format!(r#"{{"const":{spaces}"a b"}}"#);
    node.create("indented", validated(schema)).await;
    accepts(node, "indented", r#""a b""#).await;
    refuses(node, "indented", r#""ab""#, "const").await;
    let status = refused_bucket(node, validated(json!({"const": spaces}).to_string())).await;
    assert!(status.message().contains("the limit is"), "{status}");
}

async fn largest_and_deepest_values_get_a_verdict(node: &Node) {
    let tree = json!({"anyOf": [
        {"type": "integer"},
        {"type": "array", "items": {"$ref": "#"}},
        {"type": "object", "additionalProperties": {"$ref": "#"}},
    ]});
    create(node, "trees", &tree).await;
    // Of all values, tiny objects take the most memory.
    let item = r#"{"":{"":{"":0}}},"#;
    let count = (VALUE_BYTES_MAX - "[null]".len()) / item.len();
    let items = item.repeat(count);
    accepts(node, "trees", &format!("[{items}0]")).await;
    let item = r#"{"größe":1},"#;
    let count = (VALUE_BYTES_MAX - 30) / item.len();
    let order = format!(r#"{{"lines":[{}null]}}"#, item.repeat(count));
    refuses(node, "orders", &order, &format!("at /lines/{count}:")).await;

    let nested = |depth, leaf| format!("{}{leaf}{}", "[".repeat(depth), "]".repeat(depth));
    accepts(node, "trees", &nested(100, "0")).await;
    refuses(node, "trees", &nested(100, "null"), "anyOf").await;
    for depth in [101, 500_000] {
        refuses(node, "trees", &nested(depth, "0"), "100 levels").await;
    }
}

async fn costly_patterns_are_bounded(node: &Node) {
    let schema = json!({"properties": {
        "nested": {"pattern": "^(a+)+$"},
        "ahead": {"pattern": "^(?=.*\\d)\\p{L}"},
        "back": {"not": {"pattern": "^(a|aa)+\\1$"}},
    }});
    create(node, "patterns", &schema).await;
    let long = json!({"nested": "a".repeat(500_000) + "!"}).to_string();
    refuses(node, "patterns", &long, "at /nested").await;
    accepts(node, "patterns", r#"{"ahead": "é1"}"#).await;
    refuses(node, "patterns", r#"{"ahead": "é"}"#, "at /ahead").await;
    // A match that is given up must not count as a mismatch, which `not` would accept.
    let undecided = json!({"back": "a".repeat(80) + "!"}).to_string();
    let status = put(node, "patterns", &undecided).await;
    let status = status.expect_err("the validator runs out of fuel");
    assert!(status.message().contains("R002"), "{status}");
    accepts(node, "patterns", r#"{"back": "b"}"#).await;
}

async fn small_put_compiles_no_meta_schema(node: &Node) {
    create(node, "small", &json!({"required": ["name"]})).await;
    accepts(node, "small", r#"{"name": "Anna"}"#).await;
    let request = node
        .connection
        .request(proto::PluginStatsRequest::default());
    let stats = node.connection.plugins().stats(request).await;
    let stats = stats.expect("the statistics").into_inner().stats;
    let small = stats.iter().find(|stats| stats.bucket == "small");
    let fuel = small.expect("the bucket's calls").fuel_p99;
    // Compiling the meta-schema alone takes 5 million.
    assert!((1..1_000_000).contains(&fuel), "{fuel}");
}

async fn document_type_cannot_have_it(node: &Node) {
    let typed = |properties| proto::Properties {
        n: Some(1),
        r#type: "yjs".to_owned(),
        ..properties
    };
    let created = refused_bucket(node, typed(validated("true"))).await;
    node.create("notes", typed(proto::Properties::default()))
        .await;
    let updated = node
        .update("notes", validated("true"), &["validator"])
        .await;
    for status in [created, updated.expect_err("it is refused")] {
        assert!(status.message().contains("binary"), "{status}");
    }
}

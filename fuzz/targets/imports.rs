//! Files for `rejoin import`: their layouts, the lines of an export, plain records, and content for a type.

use rejoin_cli::lines::reader::{InputOptions, RecordReader};
use rejoin_cli::lines::record::Unit;
use rejoin_cli::records::content::{PlainContent, ViewShape};
use rejoin_cli::records::line::{self, ImportRecord, PlainFields};
use rejoin_wire::proto::v1 as proto;
use serde::de::IgnoredAny;
use std::io::Cursor;
use std::path::Path;

const RECORD_BYTES_MAX: usize = 4096;
/// A small compressed file may hold very many.
const RECORDS_MAX: usize = 64;

pub fn run(bytes: &[u8]) {
    let options = InputOptions {
        record_bytes_max: RECORD_BYTES_MAX,
        encoding: None,
        columns: vec!["id".to_owned()],
    };
    let source = Box::new(Cursor::new(bytes.to_vec()));
    let Ok(mut reader) = RecordReader::new(source, Path::new("-"), &options) else {
        return;
    };
    let records = std::iter::from_fn(|| reader.read().ok().flatten());
    for record in records.take(RECORDS_MAX) {
        let Ok(text) = record.text else { continue };
        match record.place.unit {
            Unit::Row => assert!(is_json(&text), "a row becomes JSON"),
            Unit::Line | Unit::Record => assert!(text.len() <= RECORD_BYTES_MAX),
        }
        exported(&text);
        plain(&text);
    }
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

fn exported(text: &str) {
    let Ok(record) = ImportRecord::parse(text) else {
        return;
    };
    let values = record.values.iter().map(|value| proto::Value {
        value: value.bytes.clone(),
        content_type: value.content_type.clone(),
        metadata: value.metadata.clone(),
        ..proto::Value::default()
    });
    let item = proto::ScanItem {
        key: record.key,
        values: values.collect(),
        ..proto::ScanItem::default()
    };
    let again = ImportRecord::parse(&line::write(&item, "", None)).expect("an export's line");
    assert_eq!(again.key, item.key);
    for value in &item.values {
        assert!(again.values.iter().any(|read| read.matches(value)));
    }
}

fn plain(text: &str) {
    let fields = PlainFields {
        key: &["id".to_owned(), "a.b".to_owned()],
        separator: "/",
        value: Some("v"),
    };
    let Ok(record) = ImportRecord::parse_plain(text, &fields) else {
        return;
    };
    assert!(record.key.contains(&b'/'));
    let value = String::from_utf8_lossy(&record.values[0].bytes);
    for name in ["counter", "set", "map", "cart", "max"] {
        let shape = ViewShape::of_shipped(name).expect("a shipped type");
        let Ok(content) = PlainContent::new(shape, &value) else {
            continue;
        };
        assert!(is_json(&content.creation()));
        assert!(content.replacement().is_none_or(|it| is_json(&it)));
        let is_shown = content.is_shown_by(value.as_bytes());
        assert!(is_shown || shape != ViewShape::Map || !value.starts_with('{'));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let files = [
        r#"{"key":"a","value":"1","content_type":"text/plain","metadata":{"m":"n"},"ttl_ms":5}"#,
        r#"{"key_base64":"/w","type":"set","siblings":[{"state_base64":"/3MB"},{"value":[1]}]}"#,
        r#"[{"id": {"$oid": "5f"}, "a": {"b": 1}, "v": {"items": {"x": 1.50e1}}}, 7, "]"]"#,
        "{\n  \"id\": {\"N\": \"1\"}, \"a.b\": \"c\", \"v\": [\"\\u00e9\", {}]\n}\n",
        "\u{feff}sep=;\r\nid;a.b;v;\r\n007;\"x\n\"\"y\";-12;\r\n;;;\r\n",
    ];
    let wide = files[4].encode_utf16().flat_map(u16::to_le_bytes).collect();
    files.map(Vec::from).into_iter().chain([wide]).collect()
}

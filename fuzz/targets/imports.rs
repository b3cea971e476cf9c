//! Files for `rejoin import`: their layouts, the lines of an export, plain records, and content for a type.

use rejoin_cli::lines::fields::{JsonFields, Scalar};
use rejoin_cli::lines::options::InputOptions;
use rejoin_cli::lines::reader::read_records;
use rejoin_cli::lines::record::{RecordOrigin, Unit};
use rejoin_cli::records::column::{NumberStyle, ValueColumn};
use rejoin_cli::records::content::{PlainContent, ViewShape};
use rejoin_cli::records::expiry;
use rejoin_cli::records::key::{KeyMaker, KeyRecipe};
use rejoin_cli::records::line::{self, ImportRecord};
use rejoin_wire::proto::v1 as proto;
use serde::de::IgnoredAny;
use std::io::{Cursor, ErrorKind};
use std::path::Path;

const RECORD_BYTES_MAX: usize = 4096;
/// A small compressed file may hold very many.
const RECORDS_MAX: usize = 64;

pub fn run(bytes: &[u8]) {
    for records in [None, Some("."), Some("a.rows")] {
        read(bytes, records);
    }
}

fn read(bytes: &[u8], records: Option<&str>) {
    let options = InputOptions {
        record_bytes_max: RECORD_BYTES_MAX,
        records: records.map(str::to_owned),
        columns: vec!["id".to_owned()],
        has_escapes: bytes.len().is_multiple_of(2),
        ..InputOptions::default()
    };
    let source = Box::new(Cursor::new(bytes.to_vec()));
    let mut records = Vec::new();
    let _ = read_records(source, Path::new("-"), &options, &mut |record, _| {
        if records.len() == RECORDS_MAX {
            return Err(ErrorKind::QuotaExceeded.into());
        }
        records.push(record);
        Ok(())
    });
    for record in records {
        let Ok(text) = record.text else { continue };
        match record.place.unit {
            Unit::Row => assert!(is_json(&text), "a row becomes JSON"),
            Unit::Line | Unit::Record => assert!(text.len() <= RECORD_BYTES_MAX),
        }
        exported(&text);
        plain(&text, &record.origin);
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

fn plain(text: &str, origin: &RecordOrigin) {
    let Ok(fields) = JsonFields::parse(text) else {
        return;
    };
    let paths = ["id".to_owned(), "a.b".to_owned()];
    for digits in [None, Some(5)] {
        let mut keys = KeyMaker::new(KeyRecipe {
            paths: &paths,
            separator: "/",
            digits,
            ..KeyRecipe::default()
        });
        assert!(
            keys.key(&fields, origin, &|_| {})
                .ok()
                .is_none_or(|key| key.contains('/'))
        );
    }
    expiry::likely_field(&fields, 0);
    let Ok(value) = fields.require("v") else {
        return;
    };
    expiry::parse(value, &|_| {});
    expiry::parse_lifetime(value, 1000, &|_| {});
    if let Some(scalar) = Scalar::parse(value) {
        for style in [NumberStyle::Unknown, NumberStyle::DecimalMark(',')] {
            let mut column = ValueColumn::new(style);
            column.observe(&scalar);
            let read = [
                column.count(&scalar, origin, &|_| {}),
                column.offer(&scalar, origin, &|_| {}),
            ];
            assert!(read.iter().flatten().all(|json| is_json(json)));
        }
    }
    for name in ["counter", "set", "map", "cart", "max"] {
        let shape = ViewShape::of_shipped(name).expect("a shipped type");
        let Ok(content) = PlainContent::new(shape, value) else {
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
        "A title\nid, a.b, v\n--,--,--\n1, 2.5, \"(1.200,5)\"\n(1 row)\nV\tID\n\"a\t1\nb\"\t2\n",
        r#"{"a":{"rows":[{"id":{"$binary":"AA==","$type":"4"},"a.b":1E+2,"v":{"NS":["1"]}}]}}"#,
        r#"{"x":{"id":1,"v":"2030-01-31T12:00:00+01:00"},"y":{"id":2,"ttl":1,"v":1900000000.5}}"#,
    ];
    let wide = files[4].encode_utf16().flat_map(u16::to_le_bytes).collect();
    files.map(Vec::from).into_iter().chain([wide]).collect()
}

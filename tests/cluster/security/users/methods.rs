//! Every method and every field of the service definitions, as a user.

use super::site::{Site, token};
use crate::security::access::raw;
use bytes::Bytes;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, Value};
use rejoin_wire::proto::DESCRIPTORS;
use tonic::Code;

/// Each method, the fields that it needs besides its bucket, and those that it may have.
const ALLOWED: [(&str, &[&str], &[&str]); 4] = [
    ("rejoin.v1.Kv.Get", &["key"], &[]),
    (
        "rejoin.v1.Kv.Apply",
        &["key", "request_id"],
        &["operation", "context", "omit_value"],
    ),
    ("rejoin.v1.Kv.Delete", &["key", "context"], &[]),
    (
        "rejoin.v1.Kv.Changes",
        &["collection"],
        &["cursor", "wait_ms", "page_size"],
    ),
];

fn sample(field: &FieldDescriptor) -> Value {
    match (field.name(), field.kind()) {
        ("bucket", _) => Value::String("lists".to_owned()),
        ("key", Kind::Bytes) => Value::Bytes("user:ann/k".into()),
        ("collection", _) => Value::Bytes("user:ann".into()),
        (_, Kind::Bytes) => Value::Bytes("x".into()),
        (_, Kind::Bool) => Value::Bool(true),
        (_, Kind::Uint32) => Value::U32(1),
        (_, Kind::Uint64) => Value::U64(1),
        (_, Kind::Enum(_)) => Value::EnumNumber(1),
        (name, kind) => panic!("{name} needs a sample of {kind:?}"),
    }
}

#[tokio::test]
async fn every_other_method_and_option_is_refused() {
    let site = Site::open(10_000).await;
    let mut pool = DescriptorPool::decode(DESCRIPTORS).unwrap();
    for set in [
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ] {
        pool.decode_file_descriptor_set(set).unwrap();
    }
    let mut tried = 0;
    for service in pool.services() {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            let is_refused = async |names: &[&str]| {
                let mut message = DynamicMessage::new(method.input());
                for field in (method.input().fields()).filter(|it| names.contains(&it.name())) {
                    message.set_field(&field, sample(&field));
                }
                let bearer = Some(format!("Bearer {}", token("ann")));
                let asked = Bytes::from(message.encode_to_vec());
                raw::call(&site.node.url(), &path, asked, bearer).await == Code::PermissionDenied
            };
            tried += 1;
            let Some((_, needed, optional)) = ALLOWED.iter().find(|it| it.0 == method.full_name())
            else {
                assert!(is_refused(&["bucket"]).await, "{path}");
                continue;
            };
            let needed = [&["bucket"], *needed].concat();
            assert!(!is_refused(&needed).await, "{path}");
            for field in method.input().fields() {
                let name = field.name();
                let mut names = Vec::from_iter(needed.iter().copied().filter(|it| *it != name));
                names.extend((!needed.contains(&name)).then_some(name));
                assert_eq!(
                    is_refused(&names).await,
                    !optional.contains(&name),
                    "{path} {name}"
                );
            }
        }
    }
    assert!(tried > 50, "{tried}");
    site.node.end().await;
}

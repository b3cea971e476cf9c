//! Requests for a bucket that a node does not know: only a node that can know says that there is none.
//!
//! Walks the descriptors of the services, so that a request that is added later is asked as well.

use crate::harness::{Harness, getting, until};
use crate::security::access::raw::refusal;
use bytes::{Bytes, BytesMut};
use prost::Message as _;
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::DESCRIPTORS;
use tonic::Code;

/// Requests that name a bucket and need none.
const NEED_NONE: [&str; 4] = [
    // They make the bucket.
    "/rejoin.v1.Buckets/ApplyPlan",
    "/rejoin.v1.Buckets/Create",
    // It shows what the disk of this node has under a key.
    "/rejoin.v1.Cluster/LocalRecord",
    // The bucket chooses among what this node has counted.
    "/rejoin.v1.Plugins/Stats",
];

/// Every request that needs a bucket, and a message that names one that does not exist.
fn requests() -> Vec<(String, Bytes)> {
    let files = FileDescriptorSet::decode(DESCRIPTORS)
        .expect("descriptors")
        .file;
    let of_clients = || files.iter().filter(|file| file.package() == "rejoin.v1");
    let messages = || of_clients().flat_map(|file| &file.message_type);
    let mut requests = Vec::new();
    for service in of_clients().flat_map(|file| &file.service) {
        for method in &service.method {
            let path = format!("/rejoin.v1.{}/{}", service.name(), method.name());
            let name = method.input_type().trim_start_matches(".rejoin.v1.");
            let message = messages().find(|message| message.name() == name);
            let message = message.unwrap_or_else(|| panic!("{path} takes {name}"));
            let has_bucket = message.field.iter().any(|field| field.name() == "bucket");
            if has_bucket && !NEED_NONE.contains(&path.as_str()) {
                requests.push((path, naming(message)));
            }
        }
    }
    requests
}

/// A message whose texts and keys all say `nowhere`.
fn naming(message: &DescriptorProto) -> Bytes {
    let mut bytes = BytesMut::new();
    for field in &message.field {
        let number = field.number() as u32;
        let is_named = field.r#type() == Type::String || field.name() == "key";
        if is_named {
            prost::encoding::string::encode(number, &"nowhere".to_owned(), &mut bytes);
        }
    }
    bytes.freeze()
}

/// What the node at `place` says to each of the requests.
async fn said(harness: &Harness, place: usize) -> Vec<(String, Code, String)> {
    let url = harness.cluster.url(place);
    let mut said = Vec::new();
    for (path, asked) in requests() {
        let refused = refusal(&url, &path, asked).await;
        let (code, reason) = refused.unwrap_or_else(|| panic!("{path} was done at node {place}"));
        said.push((path, code, reason));
    }
    said
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn only_a_node_that_has_heard_from_another_says_that_there_is_no_such_bucket() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    let member = harness.node(0).await;
    until("the member has heard from another", async || {
        let got = member.try_get(getting("nowhere", "key")).await;
        got.is_err_and(|status| status.code() == Code::NotFound)
    })
    .await;
    let by_member = said(&harness, 0).await;
    assert!(by_member.len() > 15, "{by_member:?}");
    for (path, code, reason) in by_member {
        let found = (code, reason.as_str());
        assert_eq!(found, (Code::NotFound, "NO_SUCH_BUCKET"), "{path}");
    }
    for place in 0..3 {
        harness.kill(place).await;
    }
    harness.restart(3).await;
    for (path, code, reason) in said(&harness, 3).await {
        assert_eq!(reason, "NO_CLUSTER", "{path}");
        assert_ne!(code, Code::NotFound, "{path}");
    }
    harness.kill(3).await;
    std::fs::remove_dir_all(harness.cluster.folder(1)).expect("the folder was there");
    // The wiped node does not know which versions the others speak either.
    for place in [2, 1] {
        harness.restart(place).await;
        for (path, code, reason) in said(&harness, place).await {
            let found = (code, reason.as_str());
            assert_eq!(found, (Code::Unavailable, "NO_NEWS"), "{path} at {place}");
        }
        harness.kill(place).await;
    }
    harness.end().await;
}

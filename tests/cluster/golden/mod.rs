//! Data folders of past releases: this one finds everything in them, and goes on with them.
//!
//! `tests/golden/RELEASE/ENGINE` holds what the three nodes of a cluster of that release left behind, stopped in the
//! middle of things: siblings, a delete, a merge on put with what it replaced, hints for a node that was down, buckets of
//! every policy, a removed one, and a plugin. Folders are never changed; a release adds its own with
//! `REJOIN_GOLDEN=COMMIT cargo test-long golden::`, which does nothing where the folder is there. The folders of `0.4.0` were
//! written before that release was finished.
//!
//! Invariant: no test but the one that was asked to writes into `tests/golden`.

mod packing;
#[cfg(not(feature = "rocksdb"))]
mod without_rocksdb;
mod zones;

use crate::harness::{Node, bound, putting, rejoin_binary, texts, until};
use packing::{pack, unpack};
use rejoin_server::config::StorageEngine;
use rejoin_testkit::local::{ClusterPlan, LocalCluster, Wiring};
use rejoin_wire::proto::v1 as proto;
use std::path::{Path, PathBuf};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden");
const ENGINES: [(StorageEngine, &str); 2] =
    [(StorageEngine::Sled, "sled"), (StorageEngine::Redb, "redb")];
const NODES: usize = 3;
/// Longer than what is stored in one piece by either engine.
const LARGE_BYTES: usize = 200 * 1024;
/// Ten years, the most that a put may ask for.
const TTL_MS: u64 = 315_360_000_000;

/// A cluster in a folder of its own, on whatever is there already.
struct Reopened {
    cluster: LocalCluster,
    folder: tempfile::TempDir,
}

impl Reopened {
    fn folder() -> tempfile::TempDir {
        let folder = tempfile::Builder::new().prefix("rejoin-golden-").tempdir();
        folder.expect("a temporary folder")
    }

    async fn start(folder: tempfile::TempDir, storage: StorageEngine) -> Self {
        let settings = [
            ("REJOIN_FOREGROUND_P99", "3s".to_owned()),
            ("REJOIN_HINT_RETRY", "500ms".to_owned()),
            // Old as they are, kept merges go with the next walk; no walk is to begin.
            ("REJOIN_REAP_INTERVAL", "0".to_owned()),
        ];
        let plan = ClusterPlan {
            binary: rejoin_binary(),
            folder: folder.path().to_owned(),
            nodes: NODES,
            spares: 0,
            wiring: Wiring::Links,
            storage,
            shards: [1, 2],
            settings: settings.into(),
            certificates: Vec::new(),
        };
        let cluster = LocalCluster::start(plan).await.expect("the nodes start");
        let reopened = Self { cluster, folder };
        reopened.all_ready().await;
        reopened
    }

    /// Waits until the nodes reach each other and have compiled their plugins, without which nothing is merged.
    async fn all_ready(&self) {
        for node in self.nodes().await {
            node.reaches(NODES - 1).await;
            until("its plugins are ready", async || {
                node.plugins().await.iter().all(|plugin| plugin.is_ready)
            })
            .await;
        }
    }

    async fn nodes(&self) -> Vec<Node> {
        let mut nodes = Vec::new();
        for place in 0..NODES {
            nodes.push(Node::at(&self.cluster.url(place)).await);
        }
        nodes
    }

    async fn restart(&mut self) {
        for place in 0..NODES {
            let stopped = self.cluster.stop_node(place).await;
            assert!(stopped.expect("it can be stopped"), "it stops well");
        }
        for place in 0..NODES {
            self.cluster.start_node(place).await.expect("it starts");
        }
        self.all_ready().await;
    }
}

fn merging(plugin: &str) -> proto::Properties {
    proto::Properties {
        resolver: Some(bound(plugin)),
        merge_on_put: Some(true),
        ..proto::Properties::default()
    }
}

/// What a release leaves behind. The last of it happens while the third node is down.
async fn write_all(reopened: &mut Reopened) {
    let nodes = reopened.nodes().await;
    let digest = nodes[0].push_file("max.wasm").await;
    for (bucket, properties) in [
        ("notes", proto::Properties::default()),
        ("highest", merging(&digest)),
        (
            "latest",
            proto::Properties {
                policy: proto::Policy::LastWriteWins.into(),
                ..proto::Properties::default()
            },
        ),
        ("removed", proto::Properties::default()),
    ] {
        nodes[0].create(bucket, properties).await;
    }
    for node in &nodes {
        until("all know the buckets", async || {
            node.knows_bucket("removed").await
        })
        .await;
    }
    nodes[0].put("notes", "one", "milk").await;
    nodes[0].put("notes", "two", "left").await;
    nodes[1].put("notes", "two", "right").await;
    let written = nodes[0].put("notes", "gone", "for a while").await;
    nodes[0].delete("notes", "gone", &written.context).await;
    let large = "\0".repeat(LARGE_BYTES);
    nodes[0].put("notes", "large", &large).await;
    let lasting = proto::PutRequest {
        content_type: "text/plain".to_owned(),
        metadata: [("colour".to_owned(), "red".to_owned())].into(),
        ttl_ms: Some(TTL_MS),
        w: Some(3),
        ..putting("notes", "lasting", "ten years")
    };
    nodes[0].try_put(lasting).await.expect("the put");
    for value in ["3", "20", "7"] {
        nodes[0].put("highest", "score", value).await;
    }
    nodes[0].put("latest", "word", "first").await;
    nodes[0].put("latest", "word", "last").await;
    let asked = proto::RemoveBucketRequest {
        bucket: "removed".to_owned(),
        force: true,
    };
    let asked = nodes[0].connection.request(asked);
    let removed = nodes[0].connection.buckets().remove(asked).await;
    removed.expect("the bucket is removed");
    reopened.cluster.kill(2).await.expect("it can be killed");
    until("the two others take a write", async || {
        let asked = putting("notes", "missed", "hinted");
        nodes[0].try_put(asked).await.is_ok()
    })
    .await;
    until("somebody keeps it for the third", async || {
        hints(&nodes[0]).await + hints(&nodes[1]).await > 0
    })
    .await;
    for place in 0..2 {
        let stopped = reopened.cluster.stop_node(place).await;
        assert!(stopped.expect("it can be stopped"));
    }
}

async fn hints(node: &Node) -> u64 {
    let asked = node.connection.request(proto::HintsRequest {});
    let hints = node.connection.cluster().hints(asked).await;
    let homes = hints.expect("the hints").into_inner().homes;
    homes.iter().map(|home| home.count).sum()
}

/// Everything is as it was left, at every node.
async fn find_all(nodes: &[Node]) {
    // What was kept for the third node arrives, and first of all it has to be there.
    until("what the third node had missed is there", async || {
        !nodes[2].record("notes", "missed").await.siblings.is_empty()
    })
    .await;
    for node in nodes {
        assert_eq!(node.members().await.nodes.len(), NODES);
        let plugins = node.plugins().await;
        assert_eq!(plugins.len(), 1, "{plugins:?}");
        for bucket in ["notes", "highest", "latest"] {
            assert!(node.properties(bucket).await.is_some(), "{bucket}");
        }
        assert_eq!(node.properties("removed").await, None);
        let highest = node.properties("highest").await.expect("it is there");
        assert_eq!(highest.policy(), proto::Policy::Resolver);
        assert_eq!(highest.merge_on_put, Some(true));
        let read = async |bucket: &str, key: &str| texts(&node.get(bucket, key).await);
        assert_eq!(read("notes", "one").await, ["milk"]);
        assert_eq!(read("notes", "two").await, ["left", "right"]);
        assert_eq!(read("notes", "gone").await, [""; 0]);
        assert_eq!(read("notes", "large").await, ["\0".repeat(LARGE_BYTES)]);
        assert_eq!(read("notes", "missed").await, ["hinted"]);
        assert_eq!(read("highest", "score").await, ["20"]);
        assert_eq!(read("latest", "word").await, ["last"]);
        let gone = node.record("notes", "gone").await.siblings;
        assert!(gone.iter().all(|sibling| sibling.tombstone) && gone.len() == 1);
        // Of its record: to readers it is hidden when its ten years are over.
        let lasting = node.record("notes", "lasting").await.siblings;
        let lasting: Vec<_> = lasting.into_iter().filter_map(|s| s.value).collect();
        assert_eq!(lasting[0].content_type, "text/plain");
        assert_eq!(lasting[0].metadata["colour"], "red");
        let (written, expires) = (lasting[0].written_at_ms, lasting[0].expires_at_ms);
        assert_eq!(expires, Some(written + TTL_MS));
        let score = node.record("highest", "score").await;
        assert!(!score.retained.is_empty(), "what a merge replaced is kept");
        assert_eq!(score.retained[0].inputs.len(), 2);
    }
}

/// The first node, which has one shard, reads no partition, and still knows how many keys it has.
async fn starts_from_checkpoints(reopened: &Reopened) {
    let log = || std::fs::read_to_string(reopened.cluster.log_file(0)).unwrap_or_default();
    until("its shard is ready", async || {
        log().contains("trees and counts are ready")
    })
    .await;
    assert!(log().contains("after scanning 0 partitions"), "{}", log());
    let node = Node::at(&reopened.cluster.url(0)).await;
    until("it has counted its keys", async || {
        let usage = node.status().await.usage;
        let keys = |bucket| usage.get(bucket).map(|usage| usage.keys);
        ["notes", "highest", "latest"].map(keys) == [5, 1, 1].map(Some)
    })
    .await;
}

/// It is a cluster like any other: it takes writes, resolves, and keeps them over a restart.
async fn goes_on(nodes: &[Node]) {
    let two = nodes[2].get("notes", "two").await;
    nodes[2]
        .put_after("notes", "two", "both", &two.context)
        .await;
    let gone = nodes[1].get("notes", "gone").await;
    nodes[1]
        .put_after("notes", "gone", "back", &gone.context)
        .await;
    nodes[0].put("highest", "score", "100").await;
    nodes[1].put("notes", "new", "value").await;
}

async fn has_gone_on(nodes: &[Node]) {
    for node in nodes {
        let read = async |bucket: &str, key: &str| texts(&node.get(bucket, key).await);
        assert_eq!(read("notes", "two").await, ["both"]);
        assert_eq!(read("notes", "gone").await, ["back"]);
        assert_eq!(read("highest", "score").await, ["100"]);
        assert_eq!(read("notes", "new").await, ["value"]);
    }
}

/// Every folder of this engine.
fn golden(engine: &str) -> Vec<PathBuf> {
    let releases = std::fs::read_dir(GOLDEN)
        .expect("the golden folders")
        .flatten();
    let folders = releases.map(|release| release.path().join(engine));
    let mut folders: Vec<PathBuf> = folders.filter(|folder| folder.is_dir()).collect();
    folders.sort();
    folders
}

async fn check_engine(storage: StorageEngine, engine: &str) {
    let folders = golden(engine);
    assert!(!folders.is_empty(), "no release left a folder of {engine}");
    for kept in folders {
        check_folder(&kept, storage).await;
    }
}

async fn check_folder(kept: &Path, storage: StorageEngine) {
    println!("{}", kept.display());
    let folder = Reopened::folder();
    for place in 1..=NODES {
        let packed = std::fs::read(kept.join(format!("n{place}.folder")));
        unpack(
            &packed.expect("a node"),
            &folder.path().join(format!("n{place}")),
        );
    }
    let mut reopened = Reopened::start(folder, storage).await;
    find_all(&reopened.nodes().await).await;
    if storage == StorageEngine::Rocksdb && !kept.ends_with("0.4.0/rocksdb") {
        starts_from_checkpoints(&reopened).await;
    }
    goes_on(&reopened.nodes().await).await;
    reopened.restart().await;
    has_gone_on(&reopened.nodes().await).await;
}

#[tokio::test]
async fn everything_in_the_sled_folders_of_past_releases_is_found_and_gone_on_with() {
    check_engine(StorageEngine::Sled, "sled").await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn everything_in_the_redb_folders_of_past_releases_is_found_and_gone_on_with() {
    check_engine(StorageEngine::Redb, "redb").await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn everything_in_the_rocksdb_folders_of_past_releases_is_found_and_gone_on_with() {
    check_engine(StorageEngine::Rocksdb, "rocksdb").await;
}

/// With `REJOIN_GOLDEN=COMMIT` they become this release's golden folders, unless it has some.
#[tokio::test]
#[ignore = "long"]
async fn folders_of_this_release_pass_the_checks_of_golden_ones() {
    check_this_release(&ENGINES).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
#[ignore = "long"]
async fn rocksdb_folders_of_this_release_pass_the_checks_of_golden_ones() {
    check_this_release(&[(StorageEngine::Rocksdb, "rocksdb")]).await;
}

async fn check_this_release(engines: &[(StorageEngine, &str)]) {
    let scratch = Reopened::folder();
    let root = match std::env::var("REJOIN_GOLDEN") {
        Ok(commit) => Path::new(GOLDEN).join(commit),
        Err(_) => scratch.path().to_owned(),
    };
    for &(storage, engine) in engines {
        let kept = root.join(engine);
        if !kept.exists() {
            write_folder(&kept, storage).await;
        }
        check_folder(&kept, storage).await;
    }
}

async fn write_folder(kept: &Path, storage: StorageEngine) {
    let mut reopened = Reopened::start(Reopened::folder(), storage).await;
    write_all(&mut reopened).await;
    std::fs::create_dir_all(kept).expect("a folder");
    for place in 1..=NODES {
        let packed = pack(&reopened.folder.path().join(format!("n{place}")));
        std::fs::write(kept.join(format!("n{place}.folder")), packed).expect("written");
    }
}

#[test]
fn what_was_packed_is_unpacked_as_it_was() {
    let (from, to) = (Reopened::folder(), Reopened::folder());
    let whole = [
        b"begin".to_vec(),
        vec![0; 70_000],
        b"end".to_vec(),
        vec![0; 9],
    ]
    .concat();
    std::fs::create_dir(from.path().join("inner")).expect("a folder");
    std::fs::write(from.path().join("inner/file"), &whole).expect("written");
    std::fs::write(from.path().join("empty"), "").expect("written");
    let packed = pack(from.path());
    assert!(
        packed.len() < 200,
        "runs of zeros take no room: {}",
        packed.len()
    );
    unpack(&packed, to.path());
    let read = |file: &str| std::fs::read(to.path().join(file)).expect("it is there");
    assert_eq!(read("inner/file"), whole);
    assert_eq!(read("empty"), b"");
}

//! Disks that run full under real nodes: the others take what a full node leaves to them, nothing is written where there is
//! no room, and a node whose disk had no byte left is back by itself, in the same process, when there is.
//!
//! The folders of full nodes are small file systems in memory, which takes root to mount; without it these tests fail.
//!
//! Invariant: the file systems are gone when a test is over, also when it fails.
#![cfg(target_os = "linux")]

mod engines;
mod moves;

use crate::harness::{
    ENGINES, Node, converged, engine_name, error_info, getting, putting, rejoin_binary, texts,
    until,
};
use crate::node::metrics::ask;
use rand::distr::{Alphanumeric, SampleString as _};
use rejoin_server::config::StorageEngine;
use rejoin_storage::space::{CRITICAL_BYTES, FULL_BYTES, Space};
use rejoin_testkit::local::{ClusterPlan, LocalCluster, Wiring};
use rejoin_wire::proto::v1 as proto;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tonic::Code;

const DISK_MIB: u64 = 160;
/// Too little for values, enough for all else that these tests do.
pub const SCARCE_BYTES: u64 = (FULL_BYTES + CRITICAL_BYTES) / 2;
/// Too little for anything.
pub const SPENT_BYTES: u64 = CRITICAL_BYTES / 2;
const WAITS: &str = "this node will restart automatically";
const STARTS_OVER: &str = ": restarting";

/// A file system in memory.
pub struct Disk(PathBuf);

impl Disk {
    pub fn mount(folder: &Path) -> Self {
        std::fs::create_dir_all(folder).expect("a folder");
        let size = format!("size={DISK_MIB}m,mode=700");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &size, "rejoin-test"]);
        let mounted = mount.arg(folder).output().expect("`mount` is installed");
        assert!(
            mounted.status.success(),
            "mounting a small file system needs root: {}",
            String::from_utf8_lossy(&mounted.stderr)
        );
        Self(folder.to_owned())
    }

    fn ballast(&self) -> PathBuf {
        self.0.join("ballast")
    }

    fn free(&self) -> u64 {
        Space::of(&self.0).expect("it is mounted").free
    }

    /// Leaves so many bytes at once, as far as there are more.
    pub fn leave(&self, left: u64) {
        let mut options = OpenOptions::new();
        let mut file = options
            .append(true)
            .create(true)
            .open(self.ballast())
            .expect("a file");
        let length = file.metadata().expect("a file").len();
        let taken = self.free().saturating_sub(left);
        if taken > 0 {
            // The node may have been faster.
            let _ = fallocate(&file, FallocateFlags::empty(), length, taken);
        }
        while left == 0 && file.write(&[1; 4096]).is_ok() {}
    }

    pub fn empty(&self) {
        let _ = std::fs::remove_file(self.ballast());
        self.resize(DISK_MIB << 20);
    }

    /// Takes the last byte in one step. A busy machine fills a disk so slowly that the node sees it coming.
    fn use_up(&self) {
        self.resize((DISK_MIB << 20) - self.free() + (256 << 10));
        self.leave(0);
    }

    /// Does nothing if the files do not fit.
    fn resize(&self, bytes: u64) {
        let mut mount = Command::new("mount");
        mount.args(["-o", &format!("remount,size={bytes}")]);
        mount.arg(&self.0).output().expect("it has run before");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

/// Three nodes, the first of which have small disks.
struct Scene {
    cluster: LocalCluster,
    nodes: Vec<Node>,
    disks: Vec<Disk>,
    processes: Vec<Option<u32>>,
    _folder: tempfile::TempDir,
}

impl Scene {
    async fn of(storage: StorageEngine, small: usize) -> Self {
        let folder = tempfile::Builder::new().prefix("rejoin-full-").tempdir();
        let folder = folder.expect("a temporary folder");
        let mount = |place: usize| Disk::mount(&folder.path().join(format!("n{}", place + 1)));
        let disks: Vec<Disk> = (0..small).map(mount).collect();
        let settings = [
            ("REJOIN_FOREGROUND_P99", "3s"),
            ("REJOIN_HINT_RETRY", "300ms"),
            ("REJOIN_METRICS", "127.0.0.1:0"),
            ("REJOIN_PROBE", "250ms"),
            ("REJOIN_TOMBSTONE_HORIZON", "30s"),
        ];
        let plan = ClusterPlan {
            binary: rejoin_binary(),
            folder: folder.path().to_owned(),
            nodes: 3,
            spares: 0,
            wiring: Wiring::Links,
            storage,
            shards: [1, 2],
            settings: settings
                .map(|(name, value)| (name, value.to_owned()))
                .to_vec(),
            certificates: Vec::new(),
        };
        let cluster = LocalCluster::start(plan).await.expect("the nodes start");
        let mut nodes = Vec::new();
        for place in 0..3 {
            nodes.push(Node::at(&cluster.url(place)).await);
        }
        for node in &nodes {
            node.reaches(2).await;
        }
        nodes[0].create("notes", proto::Properties::default()).await;
        for node in &nodes {
            until("the bucket is known", async || {
                node.knows_bucket("notes").await
            })
            .await;
        }
        Self {
            processes: (0..3).map(|place| cluster.process(place)).collect(),
            cluster,
            nodes,
            disks,
            _folder: folder,
        }
    }

    fn log(&self, place: usize) -> String {
        std::fs::read_to_string(self.cluster.log_file(place)).unwrap_or_default()
    }

    /// Leaves so many bytes, and waits until the nodes say that they have seen it.
    async fn leave(&self, left: u64, seen: &str) {
        for (place, disk) in self.disks.iter().enumerate() {
            let before = self.log(place).matches(seen).count();
            disk.leave(left);
            let has_seen = async || self.log(place).matches(seen).count() > before;
            until(&format!("the node sees: {seen}"), has_seen).await;
        }
    }

    /// Takes the last byte while the first node writes: it looks at its disk often, so more than one try may be needed.
    async fn use_up(&self) {
        until("a write meets a disk without a byte", async || {
            self.disks[0].empty();
            tokio::time::sleep(Duration::from_millis(1_300)).await;
            // The try before may have succeeded too late to be seen: then the node starts over now.
            until("it takes values", async || {
                let stored = put(&self.nodes[0], "probe").await;
                stored.is_ok_and(|stored| stored.coordinator == "n1")
            })
            .await;
            let before = self.log(0).matches(WAITS).count();
            self.disks[0].use_up();
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.log(0).matches(WAITS).count() > before
        })
        .await;
        self.disks[0].leave(0);
    }

    /// Makes room everywhere, and waits until copies of these keys are equal and nothing is kept for anybody.
    async fn make_room(&self, keys: &[String]) {
        self.disks.iter().for_each(Disk::empty);
        for node in &self.nodes {
            until("no hint is left", async || {
                node.counter("hints_pending").await == 0
            })
            .await;
        }
        for key in keys {
            converged(&self.nodes, "notes", key).await;
        }
    }

    /// Nobody has ended, or been started again.
    fn check_processes(&self) {
        let now: Vec<Option<u32>> = (0..3).map(|place| self.cluster.process(place)).collect();
        assert_eq!(now, self.processes);
    }
}

async fn put(node: &Node, key: &str) -> Result<proto::PutResponse, tonic::Status> {
    node.try_put(putting("notes", key, "value")).await
}

pub async fn try_delete(node: &Node, key: &str) -> Result<(), tonic::Status> {
    let asked = proto::DeleteRequest {
        bucket: "notes".to_owned(),
        key: key.to_owned().into(),
        ..proto::DeleteRequest::default()
    };
    let asked = node.connection.request(asked);
    node.connection.kv().delete(asked).await.map(drop)
}

/// Puts at one node only; the keys.
async fn put_some(node: &Node, name: &str, full: &str) -> Vec<String> {
    let keys: Vec<String> = (0..40).map(|turn| format!("{name}-{turn}")).collect();
    for key in &keys {
        let stored = put(node, key).await.expect("the others store it");
        assert_eq!(stored.siblings, 1, "one put, one dot");
        assert_ne!(stored.coordinator, full);
    }
    keys
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn clients_that_ask_only_a_full_node_keep_getting_their_puts_stored_and_all_of_it_comes_home()
{
    for &storage in ENGINES {
        let scene = Scene::of(storage, 1).await;
        let node = &scene.nodes[0];
        let before = node.put("notes", "before", "value").await;

        scene.leave(SCARCE_BYTES, "watermark=Full").await;
        until("the others show that n1 takes no new values", async || {
            let members = scene.nodes[1].members().await;
            let full = members.nodes.iter().filter(|node| node.is_read_only);
            let full: Vec<&str> = full.map(|node| node.node.as_str()).collect();
            full == ["n1"]
        })
        .await;
        let mut keys = put_some(node, "scarce", "n1").await;
        for key in &keys {
            assert_eq!(texts(&node.get("notes", key).await), ["value"]);
            assert_eq!(node.record("notes", key).await.siblings, []);
        }
        node.delete("notes", "before", &before.context).await;
        assert_eq!(node.get("notes", "before").await.values, []);

        scene.leave(SPENT_BYTES, "watermark=Critical").await;
        let spent = put_some(node, "spent", "n1").await;
        for key in &spent {
            let found = node.try_get(getting("notes", key)).await.expect("a read");
            assert_eq!(texts(&found), ["value"]);
            assert_eq!(node.record("notes", key).await.siblings, []);
        }
        keys.extend(spent);
        scene.make_room(&keys).await;
        until("it coordinates again", async || {
            let stored = put(node, "after").await;
            stored.is_ok_and(|stored| stored.coordinator == "n1")
        })
        .await;
        for key in &keys {
            assert_eq!(node.record("notes", key).await.siblings.len(), 1, "{key}");
        }
        scene.check_processes();
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn where_all_three_disks_are_full_values_are_refused_with_the_reason_and_taken_again_later() {
    for &storage in ENGINES {
        let scene = Scene::of(storage, 3).await;
        for node in &scene.nodes {
            node.put("notes", "before", "value").await;
        }
        scene.leave(SCARCE_BYTES, "watermark=Full").await;
        for node in &scene.nodes {
            let refused = put(node, "full").await.expect_err("all are full");
            assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
            let (reason, metadata) = error_info(&refused);
            assert_eq!(reason, "DISK_FULL");
            assert_eq!(metadata["outcome"], "not-stored");
            let found = node.get("notes", "before").await;
            assert_eq!(found.values.len(), 3, "it reads on");
            assert_eq!(node.record("notes", "full").await.siblings, []);
        }
        let probes = scene.cluster.metrics(0).expect("it has the listener");
        until("only the plain probe fails", async || {
            let plain = ask(probes, "GET", "/readyz").await;
            let lenient = ask(probes, "GET", "/readyz?allow=read-only").await;
            plain.status == 503 && plain.body.starts_with("read-only") && lenient.status == 200
        })
        .await;
        // A delete makes room, and is taken.
        try_delete(&scene.nodes[0], "before")
            .await
            .expect("a delete");
        scene.leave(SPENT_BYTES, "watermark=Critical").await;
        for node in &scene.nodes {
            let refused = try_delete(node, "full").await.expect_err("not even that");
            assert_eq!(error_info(&refused).0, "DISK_FULL");
        }
        scene.disks.iter().for_each(Disk::empty);
        for (place, node) in scene.nodes.iter().enumerate() {
            let key = format!("after-{place}");
            until("values are taken again", async || {
                put(node, &key).await.is_ok()
            })
            .await;
        }
        scene
            .make_room(&["after-0".to_owned(), "after-2".to_owned()])
            .await;
        scene.check_processes();
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn below_the_critical_mark_a_node_writes_nothing_whatever_the_others_repair() {
    for &storage in ENGINES {
        let scene = Scene::of(storage, 1).await;
        let keys: Vec<String> = (0..40).map(|turn| format!("key-{turn}")).collect();
        for key in &keys {
            scene.nodes[1].put("notes", key, "value").await;
        }
        scene.leave(SPENT_BYTES, "watermark=Critical").await;
        // What it had taken before is written first.
        let mut before = (0, 0);
        until("it has come to rest", async || {
            let writes = scene.nodes[0].counter("storage_writes").await;
            let now = (scene.disks[0].free(), writes);
            tokio::time::sleep(Duration::from_millis(200)).await;
            std::mem::replace(&mut before, now) == now
        })
        .await;
        for round in 0..3 {
            for (turn, key) in keys.iter().enumerate() {
                let other = &scene.nodes[1 + turn % 2];
                let value = noise(20_000);
                let asked = putting("notes", key, &value);
                other.try_put(asked).await.expect("two disks are enough");
                let delete = format!("gone-{round}-{turn}");
                try_delete(other, &delete).await.expect("two are enough");
            }
            for node in &scene.nodes {
                let asked = proto::AntiEntropyRequest { now: true };
                let asked = node.connection.request(asked);
                let begun = node.connection.cluster().anti_entropy(asked).await;
                begun.expect("it is asked");
                let asked = node.connection.request(proto::ReapRequest { now: true });
                node.connection
                    .cluster()
                    .reap(asked)
                    .await
                    .expect("it is asked");
            }
        }
        let writes = scene.nodes[0].counter("storage_writes").await;
        assert_eq!(
            (scene.disks[0].free(), writes),
            before,
            "nothing is written"
        );
        until("another node keeps hints for it", async || {
            scene.nodes[1].counter("hints_pending").await > 0
        })
        .await;
        scene.make_room(&keys).await;
        scene.check_processes();
    }
}

/// Text that compression shrinks by only a quarter.
pub fn noise(bytes: usize) -> String {
    Alphanumeric.sample_string(&mut rand::rng(), bytes)
}

/// Writes to all three nodes until the first is full; the keys that it has stored.
async fn fill(node: &Node, bucket: &str) -> Vec<String> {
    let mut keys = Vec::new();
    let value = noise(250_000);
    for turn in 0..2_000 {
        let key = format!("key-{turn}");
        let stored = node
            .try_put(proto::PutRequest {
                w: Some(3),
                ..putting(bucket, &key, &value)
            })
            .await;
        match stored {
            Ok(_) => keys.push(key),
            Err(status) if error_info(&status).0 == "DISK_FULL" => return keys,
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
    panic!("the disk does not fill up");
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn deleting_data_makes_a_full_node_writable_without_a_restart() {
    for &storage in ENGINES {
        let scene = Scene::of(storage, 1).await;
        // The reserve is 5 % of the disk: 128 MiB.
        scene.disks[0].resize(2_560 << 20);
        scene.disks[0].leave(328 << 20);
        let node = &scene.nodes[0];
        let is_writable = async || {
            put(node, "probe")
                .await
                .is_ok_and(|stored| stored.coordinator == "n1")
        };
        node.create("old", proto::Properties::default()).await;
        let capacity = fill(node, "old").await.len();
        node.remove("old").await;
        until("the bucket is cleared", async || {
            node.counter("records_cleared").await >= capacity as u64
        })
        .await;
        until("removing a bucket makes room", is_writable).await;
        let keys = fill(node, "notes").await;
        assert!(
            keys.len() > capacity / 2,
            "{storage:?}: {} of {capacity}",
            keys.len()
        );
        for key in &keys {
            try_delete(node, key).await.expect("a delete");
        }
        until("deleting keys makes room", is_writable).await;
        assert!(!scene.log(0).contains(STARTS_OVER));
        scene.check_processes();
    }
}

/// Puts durably until told to stop; the keys that were acknowledged.
async fn put_on(
    nodes: Vec<Node>,
    name: String,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for turn in 0.. {
        if stop.load(Ordering::SeqCst) {
            break;
        }
        let key = format!("{name}-{turn}");
        let asked = proto::PutRequest {
            ack: proto::Ack::Durable.into(),
            ..putting("notes", &key, &noise(5_000))
        };
        match nodes[turn % nodes.len()].try_put(asked).await {
            Ok(_) => {
                acknowledged.push(key);
                count.fetch_add(1, Ordering::SeqCst);
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
    acknowledged
}

/// Four clients that have put some keys and go on; what ends them, and what they return.
async fn begin_writing(nodes: &[Node]) -> (Arc<AtomicBool>, Vec<JoinHandle<Vec<String>>>) {
    let stop = Arc::new(AtomicBool::new(false));
    let count = Arc::new(AtomicUsize::new(0));
    let writers = (0..4).map(|n| {
        let (nodes, stop) = (nodes.to_vec(), Arc::clone(&stop));
        tokio::spawn(put_on(
            nodes,
            format!("writer-{n}"),
            stop,
            Arc::clone(&count),
        ))
    });
    let writers = writers.collect();
    until("some puts are acknowledged", async || {
        count.load(Ordering::SeqCst) > 20
    })
    .await;
    (stop, writers)
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn a_node_whose_disk_has_no_byte_left_is_back_by_itself_in_the_same_process_and_nothing_acknowledged_is_lost()
 {
    for &storage in ENGINES {
        let mut scene = Scene::of(storage, 1).await;
        let (stop, writers) = begin_writing(&scene.nodes).await;
        scene.use_up().await;
        // It reads on, and the others write on.
        put(&scene.nodes[1], "meanwhile")
            .await
            .expect("two disks are enough");
        let found = scene.nodes[0].try_get(getting("notes", "meanwhile")).await;
        assert_eq!(texts(&found.expect("a read")), ["value"]);
        stop.store(true, Ordering::SeqCst);
        let mut keys = vec!["meanwhile".to_owned()];
        for writer in writers {
            keys.extend(writer.await.expect("a writer"));
        }
        assert!(keys.len() > 20, "{keys:?}");

        let starts = scene.log(0).matches(STARTS_OVER).count();
        scene.disks[0].empty();
        until("it has started over", async || {
            scene.log(0).matches(STARTS_OVER).count() > starts
        })
        .await;
        let url = scene.cluster.url(0);
        until("it takes values again, where it was", async || {
            let Ok(connection) = tonic::transport::Endpoint::from_shared(url.clone()) else {
                return false;
            };
            if connection.connect().await.is_err() {
                return false;
            }
            let stored = put(&Node::at(&url).await, "after").await;
            stored.is_ok_and(|stored| stored.coordinator == "n1")
        })
        .await;
        scene.check_processes();
        let (existing, lost) = ("an existing database", "the database is lost");
        until("it tells what it has opened", async || {
            let log = scene.log(0);
            let latest = log.rsplit(STARTS_OVER).next().unwrap_or_default();
            [existing, lost, "a new database"]
                .iter()
                .any(|told| latest.contains(told))
        })
        .await;
        let log = scene.log(0);
        assert!(log.contains(existing), "{log}");
        assert!(!log.contains(lost), "{log}");
        scene.nodes[0] = Node::at(&url).await;
        scene.make_room(&[]).await;
        for node in &scene.nodes {
            let asked = node
                .connection
                .request(proto::AntiEntropyRequest { now: true });
            node.connection
                .cluster()
                .anti_entropy(asked)
                .await
                .expect("it is asked");
        }
        for key in &keys {
            let record = converged(&scene.nodes, "notes", key).await;
            assert_eq!(record.siblings.len(), 1, "{key}: one put, one dot");
        }
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn a_node_that_reads_on_without_a_byte_ends_cleanly_when_it_is_told_to_and_has_what_it_acknowledged()
 {
    for &storage in ENGINES {
        let mut scene = Scene::of(storage, 1).await;
        let (stop, writers) = begin_writing(&scene.nodes).await;
        scene.use_up().await;
        let is_clean = scene.cluster.stop_node(0).await.expect("it ends");
        assert!(is_clean, "{}", scene.log(0));
        stop.store(true, Ordering::SeqCst);
        let mut keys = Vec::new();
        for writer in writers {
            keys.extend(writer.await.expect("a writer"));
        }
        scene.disks[0].empty();
        scene.cluster.start_node(0).await.expect("it starts");
        scene.nodes[0] = Node::at(&scene.cluster.url(0)).await;
        scene.nodes[0].reaches(2).await;
        for key in &keys {
            let found = scene.nodes[0].get("notes", key).await;
            assert_eq!(found.values.len(), 1, "{key}");
        }
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn node_without_room_for_a_new_bucket_waits_for_room_and_does_not_end() {
    for &storage in ENGINES {
        let scene = Scene::of(storage, 1).await;
        let waits = || scene.log(0).matches(WAITS).count();
        let mut buckets = 0;
        // Another write may meet the full disk first. The node then recovers, and the disk is filled again.
        while !scene.log(0).contains("the metadata cannot be stored") {
            let before = waits();
            scene.disks[0].use_up();
            while waits() == before {
                buckets += 1;
                assert!(buckets < 500, "{storage:?}: {}", scene.log(0));
                let name = format!("bucket-{buckets}");
                scene.nodes[1]
                    .create(&name, proto::Properties::default())
                    .await;
            }
            scene.disks[0].empty();
            until("it takes values", async || {
                assert!(!scene.log(0).contains("stopped itself"), "{}", scene.log(0));
                let stored = put(&scene.nodes[0], "probe").await;
                stored.is_ok_and(|stored| stored.coordinator == "n1")
            })
            .await;
        }
        scene.check_processes();
    }
}

/// A node of its own, started as an operator would.
fn serve(config: &Path, folder: &Path) -> std::process::Child {
    let log = File::create(folder.join("log")).expect("a file");
    let said = File::create(folder.join("said")).expect("a file");
    let mut command = Command::new(rejoin_binary());
    command
        .args(["--json", "serve", "--with-parent", "--config"])
        .arg(config);
    let command = command.stdin(Stdio::null()).stdout(said).stderr(log);
    command.spawn().expect("the binary runs")
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn a_node_that_is_started_on_a_full_disk_waits_for_room_and_ends_cleanly_if_it_is_told_to() {
    for &storage in ENGINES {
        let folder = tempfile::Builder::new().prefix("rejoin-full-").tempdir();
        let folder = folder.expect("a temporary folder");
        let disk = Disk::mount(&folder.path().join("n1"));
        let engine = engine_name(storage);
        let config = folder.path().join("n1.toml");
        let text = format!(
            "node = \"n1\"\ndata = \"{}\"\nstorage = \"{engine}\"\nclient = \"127.0.0.1:0\"\n\
             peer = \"127.0.0.1:0\"\ninsecure = true\n[[members]]\nnode = \"n1\"\npeer = \"127.0.0.1:1\"\n",
            folder.path().join("n1/data").display()
        );
        std::fs::write(&config, text).expect("a file");
        let read =
            |file: &str| std::fs::read_to_string(folder.path().join(file)).unwrap_or_default();
        disk.leave(0);
        for is_stopped in [true, false] {
            let mut node = serve(&config, folder.path());
            until("it waits", async || read("log").contains(WAITS)).await;
            assert!(read("log").contains("needed_bytes"), "{}", read("log"));
            if is_stopped {
                let pid = Pid::from_child(&node);
                kill_process(pid, Signal::TERM).expect("it runs");
                assert!(node.wait().expect("it ends").success());
                continue;
            }
            assert_eq!(read("said"), "");
            disk.empty();
            until("it is ready", async || read("said").contains("\"ready\"")).await;
            assert_eq!(node.try_wait().expect("a child"), None, "the same process");
            kill_process(Pid::from_child(&node), Signal::TERM).expect("it runs");
            assert!(node.wait().expect("it ends").success());
        }
    }
}

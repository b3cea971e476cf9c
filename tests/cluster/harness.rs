//! The harness of the cluster tests: real node processes, and what a test does with them in one word.
//!
//! Asserts only that the harness itself holds: a claim about the cluster stands in the test that makes it.
//!
//! Invariant: no process of a harness outlives it, and `end` also demands that every node stops well.

use bytes::Bytes;
use rejoin_cli::connection::Connection;
use rejoin_cli::plugin::push;
use rejoin_core::limits::GUEST_WALL_MS_MAX;
use rejoin_server::config::StorageEngine;
use rejoin_testkit::local::{ClusterPlan, LocalCluster, Wiring, zones_in_turns};
use rejoin_wire::proto::v1 as proto;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// For what has to happen sooner or later; generous, for busy machines.
pub const WAIT_MAX: Duration = Duration::from_secs(120);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(15);
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The engines of this build that keep files.
pub const ENGINES: &[StorageEngine] = &[
    StorageEngine::Sled,
    StorageEngine::Redb,
    #[cfg(feature = "rocksdb")]
    StorageEngine::Rocksdb,
];

/// A cluster that goes with its test.
pub struct Harness {
    pub cluster: LocalCluster,
    /// Without the spares.
    nodes: usize,
    folder: TempDir,
}

impl Harness {
    /// Starts nodes that keep their data on disk, and waits until they know each other.
    pub async fn of(nodes: usize) -> Self {
        Self::stored_in(StorageEngine::Sled, nodes).await
    }

    /// Nodes that wait for a slow replica, so that no fallback answers in its place or keeps a hint for it.
    pub async fn without_fallbacks(nodes: usize) -> Self {
        let settings = [("REJOIN_FALLBACK_AFTER", "8s")];
        Self::with_settings(StorageEngine::Sled, nodes, 0, &settings).await
    }

    pub async fn stored_in(storage: StorageEngine, nodes: usize) -> Self {
        Self::with_spares(storage, nodes, 0).await
    }

    /// Nodes, and others that are not started yet and can join.
    pub async fn with_spares(storage: StorageEngine, nodes: usize, spares: usize) -> Self {
        Self::with_settings(storage, nodes, spares, &[]).await
    }

    /// The same, with `REJOIN_...` variables beside those of all harnesses.
    pub async fn with_settings(
        storage: StorageEngine,
        nodes: usize,
        spares: usize,
        settings: &[(&'static str, &str)],
    ) -> Self {
        Self::run_by(rejoin_binary(), storage, nodes, spares, settings).await
    }

    /// Nodes that may have so many files open at a time.
    pub async fn with_files(nodes: usize, files: usize) -> Self {
        let (files, binary) = (files.to_string(), rejoin_binary());
        let settings = [
            ("REJOIN_TEST_FILES", files.as_str()),
            ("REJOIN_TEST_BINARY", binary.to_str().expect("a name")),
        ];
        let run = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/few_files.sh");
        Self::run_by(run.into(), StorageEngine::Sled, nodes, 0, &settings).await
    }

    /// Nodes that another program than the built binary runs.
    pub async fn run_by(
        binary: PathBuf,
        storage: StorageEngine,
        nodes: usize,
        spares: usize,
        settings: &[(&'static str, &str)],
    ) -> Self {
        Self::start(binary, storage, nodes, spares, settings, &[]).await
    }

    /// Nodes that are in the zones `z1`, `z2` and so on in turns, and agree on the cluster.
    pub async fn in_zones(
        zones: usize,
        nodes: usize,
        spares: usize,
        settings: &[(&'static str, &str)],
    ) -> Self {
        Self::in_named_zones(&zones_in_turns(nodes + spares, zones), nodes, settings).await
    }

    /// The same with the zone of each node, and then of each spare.
    pub async fn in_named_zones(
        zones: &[String],
        nodes: usize,
        settings: &[(&'static str, &str)],
    ) -> Self {
        let spares = zones.len() - nodes;
        let settings = [&[("REJOIN_PARTITIONS", "16")], settings].concat();
        let harness = Self::start(
            rejoin_binary(),
            StorageEngine::Sled,
            nodes,
            spares,
            &settings,
            zones,
        )
        .await;
        harness.all_agree().await;
        harness
    }

    async fn start(
        binary: PathBuf,
        storage: StorageEngine,
        nodes: usize,
        spares: usize,
        settings: &[(&'static str, &str)],
        zones: &[String],
    ) -> Self {
        let folder = tempfile::Builder::new().prefix("rejoin-test-").tempdir();
        let folder = folder.expect("a temporary folder");
        let plan = ClusterPlan {
            binary,
            folder: folder.path().to_owned(),
            nodes,
            spares,
            wiring: wiring(nodes + spares),
            storage,
            // A node with one request thread has another scheduler than one with several.
            shards: [1, 2],
            // A busy machine must not starve what these tests wait for, hints need not be waited for long, and the
            // horizon is the shortest that is safe.
            settings: [
                ("REJOIN_FOREGROUND_P99", "3s"),
                ("REJOIN_PROBE", "250ms"),
                ("REJOIN_HINT_RETRY", "500ms"),
                ("REJOIN_TOMBSTONE_HORIZON", "30s"),
                ("REJOIN_METRICS", "127.0.0.1:0"),
            ]
            .into_iter()
            .chain(settings.iter().copied())
            .map(|(name, value)| (name, value.to_owned()))
            .collect(),
            certificates: Vec::new(),
        };
        let cluster = LocalCluster::start_in_zones(plan, zones)
            .await
            .expect("the cluster starts");
        let harness = Self {
            cluster,
            nodes,
            folder,
        };
        harness.all_connected().await;
        harness
    }

    /// The folder of all nodes.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A client of the node at `place`.
    pub async fn node(&self, place: usize) -> Node {
        Node::at(&self.cluster.url(place)).await
    }

    /// A client of each node.
    pub async fn nodes(&self) -> Vec<Node> {
        let mut nodes = Vec::new();
        for place in 0..self.nodes {
            nodes.push(self.node(place).await);
        }
        nodes
    }

    pub async fn all_connected(&self) {
        let nodes = self.nodes().await;
        for node in &nodes {
            node.reaches(nodes.len() - 1).await;
        }
    }

    /// Waits until all nodes know the same of ring and metadata.
    pub async fn all_agree(&self) {
        let nodes = self.nodes().await;
        until("all nodes agree", async || {
            let mut hashes = std::collections::BTreeSet::new();
            for node in &nodes {
                let status = node.status().await;
                hashes.insert((status.ring_hash, status.metadata_hash));
            }
            hashes.len() == 1
        })
        .await;
    }

    /// A command line, split at spaces, against the node at `place`.
    pub fn command(&self, place: usize, line: &str) -> tokio::process::Command {
        let mut command = tokio::process::Command::new(rejoin_binary());
        command
            .args([
                "--json",
                "--timeout",
                "10s",
                "--server",
                &self.cluster.url(place),
            ])
            .args(line.split(' '))
            .kill_on_drop(true);
        command
    }

    /// Runs such a command. Returns the lines that it prints, or its complaint.
    pub async fn run(&self, place: usize, line: &str) -> Result<Vec<serde_json::Value>, String> {
        let output = self.command(place, line).output().await.expect("it runs");
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout)
                .lines()
                .map(|line| serde_json::from_str(line).expect("JSON"))
                .collect()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    /// Runs a command that edits the catalog, and waits until all nodes know of it.
    pub async fn edit(&self, line: &str) {
        self.all_agree().await;
        self.run(0, line).await.expect(line);
        self.all_agree().await;
    }

    /// The process of a node that runs.
    pub fn process(&self, place: usize) -> u32 {
        self.cluster.process(place).expect("it runs")
    }

    /// Pauses a node, and waits until it stands still: its other threads run on until one of them has taken the signal.
    pub async fn pause(&self, place: usize) {
        self.cluster.pause(place);
        let threads = format!("/proc/{}/task", self.process(place));
        until("all its threads stand still", async || {
            let threads = std::fs::read_dir(&threads).into_iter().flatten().flatten();
            threads
                .filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok())
                .all(|stat| stat.contains(") T "))
        })
        .await;
    }

    pub async fn kill(&mut self, place: usize) {
        self.cluster.kill(place).await.expect("it can be killed");
    }

    pub async fn restart(&mut self, place: usize) {
        let started = self.cluster.start_node(place).await;
        started.expect("the node starts again");
    }

    /// Ends all nodes.
    pub async fn end(mut self) {
        for place in 0..self.cluster.names().count() {
            let stopped = self.cluster.stop_node(place).await;
            assert!(
                stopped.expect("it can be stopped"),
                "node {place} did not stop well"
            );
        }
    }

    /// What a node has logged so far, in all its lives. A thread of the node writes the log, so a line may come after the
    /// event that it tells of: to assert that a line is there, use [`Self::logs`].
    pub fn log(&self, place: usize) -> String {
        let log = std::fs::read(self.cluster.log_file(place)).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Waits until a node has logged this text, and returns its log.
    pub async fn logs(&self, place: usize, text: &str) -> String {
        until(&format!("node {place} logs {text:?}"), async || {
            self.log(place).contains(text)
        })
        .await;
        self.log(place)
    }

    fn print_logs(&self) {
        for (place, name) in self.cluster.names().enumerate() {
            println!("--- {name} said:\n{}", self.log(place));
        }
    }
}

/// The folder goes with a failed test, what the nodes said must not.
impl Drop for Harness {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
    }
}

/// The binary whose nodes are tested: `REJOIN_BINARY` where it is given, as the release is by `.ci/run`, or the one
/// that was built with these tests.
pub fn rejoin_binary() -> PathBuf {
    match std::env::var_os("REJOIN_BINARY") {
        Some(given) => given.into(),
        None => env!("CARGO_BIN_EXE_rejoin").into(),
    }
}

/// What the configuration calls an engine, and the name of its folder.
pub fn engine_name(storage: StorageEngine) -> String {
    format!("{storage:?}").to_lowercase()
}

/// A plugin of this repository.
pub fn plugin_bytes(file: &str) -> Bytes {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/plugins/bin");
    let read = std::fs::read(PathBuf::from(folder).join(file));
    read.unwrap_or_else(|error| panic!("{file}: {error}"))
        .into()
}

/// One thread cannot relay the links of a large cluster, so its nodes connect directly, and no link can be cut.
fn wiring(nodes: usize) -> Wiring {
    if nodes <= 20 {
        return Wiring::Links;
    }
    let is_free = |port| std::net::TcpListener::bind(("127.0.0.1", port)).is_ok();
    // Below the ports that the system hands out.
    let mut candidates = (0..100).map(|_| rand::random_range(10_000..16_000));
    let first = candidates.find(|&first: &u16| (first..first + 200).all(is_free));
    Wiring::Ports(first.expect("a range of free ports"))
}

/// Asks again and again until the answer is yes.
pub async fn until(claim: &str, holds: impl AsyncFnMut() -> bool) {
    poll(POLL_INTERVAL, claim, holds).await;
}

/// The same for a long wait with a costly question, such as one that runs commands: asked without a pause, it keeps a core busy.
pub async fn until_slowly(claim: &str, holds: impl AsyncFnMut() -> bool) {
    poll(SLOW_POLL_INTERVAL, claim, holds).await;
}

async fn poll(interval: Duration, claim: &str, mut holds: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + WAIT_MAX;
    while !holds().await {
        assert!(
            Instant::now() < end,
            "after {WAIT_MAX:?} still not: {claim}"
        );
        tokio::time::sleep(interval).await;
    }
}

/// A client of one node.
#[derive(Clone)]
pub struct Node {
    pub connection: Connection,
}

/// What a get without conditions asks.
pub fn getting(bucket: &str, key: &str) -> proto::GetRequest {
    proto::GetRequest {
        bucket: bucket.to_owned(),
        key: key.to_owned().into(),
        with_siblings: true,
        ..proto::GetRequest::default()
    }
}

/// What a blind put asks.
pub fn putting(bucket: &str, key: &str, value: &str) -> proto::PutRequest {
    proto::PutRequest {
        bucket: bucket.to_owned(),
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..proto::PutRequest::default()
    }
}

/// The most time that a guest can have: a busy machine must not decide what it answers.
pub fn most_time() -> Option<proto::GuestLimits> {
    Some(proto::GuestLimits {
        wall_ms: Some(GUEST_WALL_MS_MAX),
        ..proto::GuestLimits::default()
    })
}

/// A plugin with its defaults.
pub fn bound(plugin: &str) -> proto::Binding {
    proto::Binding {
        plugin: plugin.to_owned(),
        ..proto::Binding::default()
    }
}

impl Node {
    pub async fn at(url: &str) -> Self {
        let connection = Connection::to(url, REQUEST_TIMEOUT).await;
        Self {
            connection: connection.expect("the node takes connections"),
        }
    }

    pub async fn status(&self) -> proto::StatusResponse {
        let asked = self.connection.request(proto::StatusRequest {});
        let status = self.connection.cluster().status(asked).await;
        status.expect("a status").into_inner()
    }

    pub async fn counter(&self, name: &str) -> u64 {
        self.status().await.counters[name]
    }

    /// Waits until the node is connected to so many peers and no shard of it doubts one of them. A put that comes sooner
    /// may wait for a peer that nobody asks yet.
    pub async fn reaches(&self, peers: usize) {
        until(&format!("{peers} peers are reached"), async || {
            let status = self.status().await;
            let mut connected = status.peers.iter().filter(|p| p.is_connected);
            connected.clone().count() == peers && !connected.any(|p| p.is_suspected)
        })
        .await;
    }

    pub async fn push(&self, bytes: Bytes) -> proto::PushResponse {
        push(bytes, &self.connection).await.expect("the upload")
    }

    /// Uploads a plugin of this repository and returns its digest.
    pub async fn push_file(&self, file: &str) -> String {
        let reply = self.push(plugin_bytes(file)).await;
        reply.plugin.expect("a description").digest
    }

    /// Sets up a bucket with any resolver. `try_create` is for what a node refuses.
    pub async fn create(
        &self,
        bucket: &str,
        properties: proto::Properties,
    ) -> proto::CreateBucketResponse {
        let asked = proto::CreateBucketRequest {
            bucket: bucket.to_owned(),
            properties: Some(proto::Properties {
                edits: Some(properties.edits()),
                ..properties
            }),
            allow_unlawful: true,
        };
        self.try_create(asked).await.expect("the bucket")
    }

    /// A bucket whose name another one had before, which was removed: nothing of that one may be taken for this one's.
    pub async fn create_again(&self, bucket: &str, properties: proto::Properties) {
        self.create(bucket, properties.clone()).await;
        self.remove(bucket).await;
        self.create(bucket, properties).await;
    }

    /// Removes a bucket with all that it holds.
    pub async fn remove(&self, bucket: &str) {
        let asked = self.connection.request(proto::RemoveBucketRequest {
            bucket: bucket.to_owned(),
            force: true,
        });
        let removed = self.connection.buckets().remove(asked).await;
        removed.expect("the bucket is there");
    }

    /// Sets the properties of a bucket that `paths` name.
    pub async fn update(
        &self,
        bucket: &str,
        properties: proto::Properties,
        paths: &[&str],
    ) -> Result<proto::UpdateBucketResponse, Status> {
        let paths = paths.iter().map(ToString::to_string).collect();
        let asked = self.connection.binding_request(proto::UpdateBucketRequest {
            bucket: bucket.to_owned(),
            properties: Some(properties),
            update_mask: Some(prost_types::FieldMask { paths }),
            allow_unlawful: false,
            accept: false,
        });
        let reply = self.connection.buckets().update(asked).await?;
        Ok(reply.into_inner())
    }

    pub async fn try_create(
        &self,
        asked: proto::CreateBucketRequest,
    ) -> Result<proto::CreateBucketResponse, Status> {
        let asked = self.connection.binding_request(asked);
        let reply = self.connection.buckets().create(asked).await?;
        Ok(reply.into_inner())
    }

    /// A bucket whose resolver is asked on reads only.
    pub async fn create_resolved(&self, bucket: &str, plugin: &str) {
        let properties = proto::Properties {
            resolver: Some(bound(plugin)),
            resolver_limits: most_time(),
            merge_on_put: Some(false),
            ..proto::Properties::default()
        };
        self.create(bucket, properties).await;
    }

    async fn try_properties(&self, bucket: &str) -> Result<Option<proto::Properties>, Status> {
        let asked = proto::DescribeBucketRequest {
            bucket: bucket.to_owned(),
        };
        let asked = self.connection.request(asked);
        let reply = self.connection.buckets().describe(asked).await?;
        Ok(reply
            .into_inner()
            .bucket
            .and_then(|bucket| bucket.properties))
    }

    /// For a node that may not have found its cluster yet.
    pub async fn knows_bucket(&self, bucket: &str) -> bool {
        match self.try_properties(bucket).await {
            Err(status) if error_info(&status).0 == "NO_CLUSTER" => false,
            _ => self.properties(bucket).await.is_some(),
        }
    }

    pub async fn properties(&self, bucket: &str) -> Option<proto::Properties> {
        match self.try_properties(bucket).await {
            Ok(properties) => properties,
            Err(status) if status.code() == Code::NotFound => None,
            // It has not heard from the others yet.
            Err(status) if error_info(&status).0 == "NO_NEWS" => None,
            Err(status) => panic!("{status}"),
        }
    }

    pub async fn try_get(&self, asked: proto::GetRequest) -> Result<proto::GetResponse, Status> {
        let asked = self.connection.request(asked);
        Ok(self.connection.kv().get(asked).await?.into_inner())
    }

    /// Asks all three replicas of a bucket with n = 3.
    pub async fn get(&self, bucket: &str, key: &str) -> proto::GetResponse {
        let asked = proto::GetRequest {
            r: Some(3),
            ..getting(bucket, key)
        };
        self.try_get(asked).await.expect("the get")
    }

    pub async fn try_put(&self, asked: proto::PutRequest) -> Result<proto::PutResponse, Status> {
        let asked = self.connection.request(asked);
        Ok(self.connection.kv().put(asked).await?.into_inner())
    }

    /// Stores each value once, as siblings under a new key that this node owns. Each put waits for all three replicas, so that
    /// large objects do not queue up; where a busy machine leaves its outcome unknown, the node's own record decides.
    pub async fn put_siblings(&self, bucket: &str, key: &str, values: &[String]) {
        for (stored, value) in values.iter().enumerate() {
            let put = proto::PutRequest {
                w: Some(3),
                ..putting(bucket, key, value)
            };
            until("the sibling is stored", async || {
                self.try_put(put.clone()).await.is_ok()
                    || self.record(bucket, key).await.siblings.len() > stored
            })
            .await;
        }
    }

    /// A blind put that all three replicas acknowledge.
    pub async fn put(&self, bucket: &str, key: &str, value: &str) -> proto::PutResponse {
        self.put_after(bucket, key, value, &Bytes::new()).await
    }

    /// A put with a context, acknowledged by all three replicas.
    pub async fn put_after(
        &self,
        bucket: &str,
        key: &str,
        value: &str,
        context: &Bytes,
    ) -> proto::PutResponse {
        let asked = proto::PutRequest {
            context: context.clone(),
            w: Some(3),
            ..putting(bucket, key, value)
        };
        self.try_put(asked).await.expect("the put")
    }

    /// A delete that all three replicas acknowledge.
    pub async fn delete(&self, bucket: &str, key: &str, context: &Bytes) -> proto::DeleteResponse {
        let asked = proto::DeleteRequest {
            bucket: bucket.to_owned(),
            key: key.to_owned().into(),
            context: context.clone(),
            w: Some(3),
            ..proto::DeleteRequest::default()
        };
        let asked = self.connection.request(asked);
        let reply = self.connection.kv().delete(asked).await;
        reply.expect("the delete").into_inner()
    }

    /// The node's own record of a key.
    pub async fn record(&self, bucket: &str, key: &str) -> proto::LocalRecordResponse {
        let asked = proto::LocalRecordRequest {
            bucket: bucket.to_owned(),
            key: key.to_owned().into(),
        };
        let asked = self.connection.request(asked);
        let record = self.connection.cluster().local_record(asked).await;
        record.expect("a record").into_inner()
    }

    pub async fn preference(&self, bucket: &str, key: &str) -> proto::PreferenceListResponse {
        let asked = proto::PreferenceListRequest {
            bucket: bucket.to_owned(),
            key: key.to_owned().into(),
        };
        let asked = self.connection.request(asked);
        let reply = self.connection.cluster().preference_list(asked).await;
        reply.expect("a preference list").into_inner()
    }

    pub async fn plugins(&self) -> Vec<proto::PluginStatus> {
        let asked = self.connection.request(proto::ListPluginsRequest {});
        let reply = self.connection.plugins().list(asked).await;
        reply.expect("the plugins").into_inner().plugins
    }
}

/// The values of a reply as text, in order.
pub fn texts(reply: &proto::GetResponse) -> Vec<String> {
    let text = |value: &proto::Value| String::from_utf8_lossy(&value.value).into_owned();
    let mut texts: Vec<String> = reply.values.iter().map(text).collect();
    texts.sort();
    texts
}

/// How a reply says it came about.
pub fn resolved(reply: &Option<proto::Resolved>) -> (proto::Resolution, String) {
    let resolved = reply.clone().expect("it says how it came about");
    (resolved.resolution(), resolved.reason)
}

/// Reason and metadata of the `ErrorInfo` of a status.
pub fn error_info(status: &Status) -> (String, HashMap<String, String>) {
    let info = status.get_error_details().error_info().cloned();
    let info = info.unwrap_or_else(|| panic!("no ErrorInfo in {status}"));
    assert_eq!(info.domain, "rejoin");
    (info.reason, info.metadata)
}

/// Waits until all nodes hold the same record of a key, and returns it.
pub async fn converged(nodes: &[Node], bucket: &str, key: &str) -> proto::LocalRecordResponse {
    let mut first = proto::LocalRecordResponse::default();
    until(
        &format!("all nodes hold the same {bucket}/{key}"),
        async || {
            first = nodes[0].record(bucket, key).await;
            for node in &nodes[1..] {
                if node.record(bucket, key).await.object_hash != first.object_hash {
                    return false;
                }
            }
            !first.siblings.is_empty()
        },
    )
    .await;
    first
}

/// Who is in the cluster, and changing that.
impl Node {
    pub async fn members(&self) -> proto::MembersResponse {
        let asked = self.connection.request(proto::MembersRequest {});
        let members = self.connection.cluster().members(asked).await;
        members.expect("the members").into_inner()
    }

    pub async fn change(
        &self,
        wish: proto::change_request::Wish,
        commit: bool,
    ) -> proto::ChangeResponse {
        let asked = proto::ChangeRequest {
            wish: Some(wish),
            commit,
            ..proto::ChangeRequest::default()
        };
        let asked = self.connection.request(asked);
        let changed = self.connection.cluster().change(asked).await;
        changed.expect("the change").into_inner()
    }

    pub async fn set_policy(&self, asked: proto::SetPolicyRequest) -> proto::MembershipPolicy {
        let asked = self.connection.request(asked);
        let reply = self.connection.cluster().set_policy(asked).await;
        let policy = reply.expect("an answer").into_inner().policy;
        policy.expect("the policy")
    }

    /// Waits until so many members hold all partitions, and nothing moves.
    pub async fn settles_with(&self, members: usize) {
        until(
            &format!("{members} members and nothing moves"),
            async || {
                let reply = self.members().await;
                let roles = reply.nodes.iter().map(|node| node.role());
                let count = roles.filter(|role| *role == proto::Role::Member).count();
                count == members && reply.partitions_moving == 0
            },
        )
        .await;
    }
}

impl Harness {
    /// Kills a node, and deletes its data folder.
    pub async fn wipe(&mut self, place: usize) {
        self.kill(place).await;
        std::fs::remove_dir_all(self.cluster.folder(place)).expect("it can be deleted");
    }

    /// Edits the configuration for a node's next start.
    pub fn configure(&self, place: usize, edit: impl FnOnce(&mut toml::Table)) {
        let file = self.cluster.config_file(place);
        let mut config = std::fs::read_to_string(&file)
            .expect("the cluster wrote it")
            .parse()
            .expect("TOML");
        edit(&mut config);
        std::fs::write(file, config.to_string()).expect("it can be written");
    }

    /// Leaves a founder with a `members` list of itself alone. Returns the list that it had.
    pub fn list_alone(&self, place: usize) -> toml::Value {
        let mut before = None;
        self.configure(place, |config| {
            before = config.insert(
                "members".to_owned(),
                vec![config["members"][place].clone()].into(),
            )
        });
        before.expect("a founder")
    }
}

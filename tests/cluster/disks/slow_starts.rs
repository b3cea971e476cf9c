//! A start on a slow disk goes on and shows its progress. One on a hung disk ends, by itself or by a signal, and loses nothing.

use crate::harness::{Harness, getting, putting, rejoin_binary, texts, until};
use crate::node::metrics::ask;
use crate::node::probes::says;
use crate::support::faulty_disk::{FaultyDisk, Field, HUNG};
use futures_util::future::try_join_all;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::net::UnixDatagram;
use std::process::Stdio;
use std::sync::atomic::{AtomicU8, Ordering};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// Enough for redb to read over a hundred pages when it opens.
const KEYS: u64 = 400;
const FULL_EXTENSION_US: u64 = 15 * 60 * 1_000_000;

/// A node with data that starts again, on a faulty disk and with systemd's socket.
struct SlowStart {
    process: Child,
    probes: SocketAddr,
    systemd: UnixDatagram,
    notifications: String,
    disk: FaultyDisk,
    harness: Harness,
}

impl SlowStart {
    async fn begin(
        engine: StorageEngine,
        fault: Field,
        delay_ms: u64,
        settings: &[(&'static str, &str)],
    ) -> anyhow::Result<Self> {
        let harness = stopped_node(engine).await?;
        let disk = FaultyDisk::build();
        disk.strike(0, fault, delay_ms);
        let socket = harness.folder().join("notify");
        let systemd = UnixDatagram::bind(&socket)?;
        systemd.set_nonblocking(true)?;
        // No ready line will tell the port. Each start has an address of its own, so the port stays free.
        static HOST: AtomicU8 = AtomicU8::new(1);
        let host = Ipv4Addr::new(127, 0, 67, HOST.fetch_add(1, Ordering::Relaxed));
        let probes = TcpListener::bind((host, 0))?.local_addr()?;
        let process = Command::new(rejoin_binary())
            .args(["serve", "--metrics", &probes.to_string(), "--config"])
            .arg(harness.cluster.config_file(0))
            .envs(disk.settings(settings))
            .env("NOTIFY_SOCKET", socket)
            .stdout(Stdio::null())
            .stderr(File::create(harness.cluster.log_file(0))?)
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self {
            process,
            probes,
            systemd,
            notifications: String::new(),
            disk,
            harness,
        })
    }

    async fn systemd_hears(&mut self, text: &str, times: usize) {
        until(&format!("systemd hears {text}"), async || {
            let mut buffer = [0; 512];
            while let Ok(length) = self.systemd.recv(&mut buffer) {
                self.notifications
                    .push_str(&String::from_utf8_lossy(&buffer[..length]));
            }
            self.notifications.matches(text).count() >= times
        })
        .await;
    }

    fn last_extension_us(&self) -> u64 {
        let mut lines = self.notifications.lines().rev();
        let number = lines.find_map(|line| line.strip_prefix("EXTEND_TIMEOUT_USEC="));
        number.expect("an extension").parse().expect("a number")
    }

    fn terminate(&self) -> anyhow::Result<()> {
        let pid = self.process.id().and_then(|id| Pid::from_raw(id as i32));
        Ok(kill_process(pid.expect("it runs"), Signal::TERM)?)
    }

    /// Probes the node until it exits, because answers must not pass for progress. Checks its data, and returns its log.
    async fn exits_with(mut self, code: i32) -> anyhow::Result<String> {
        until("the node exits", async || {
            if let Ok(mut stream) = TcpStream::connect(self.probes).await {
                drop(stream.write_all(b"GET /startupz HTTP/1.0\r\n\r\n").await);
                drop(stream.read_to_end(&mut Vec::new()).await);
            }
            self.process.try_wait().expect("a child").is_some()
        })
        .await;
        let log = fs::read_to_string(self.harness.cluster.log_file(0))?;
        assert_eq!(self.process.wait().await?.code(), Some(code), "{log}");
        self.harness.restart(0).await;
        let node = self.harness.node(0).await;
        for key in [0, KEYS - 1] {
            assert_eq!(
                texts(&node.try_get(getting("notes", &key.to_string())).await?),
                [value(key)]
            );
        }
        self.harness.end().await;
        Ok(log)
    }
}

/// Too random to shrink by much more than half.
fn value(key: u64) -> String {
    (0..100u64)
        .map(|word| xxhash_rust::xxh3::xxh3_64_with_seed(&word.to_le_bytes(), key).to_string())
        .collect()
}

async fn stopped_node(engine: StorageEngine) -> anyhow::Result<Harness> {
    let mut harness = Harness::stored_in(engine, 1).await;
    let node = harness.node(0).await;
    let properties = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ..Default::default()
    };
    node.create("notes", properties).await;
    for first in (0..KEYS).step_by(50) {
        let puts = (first..first + 50)
            .map(|key| node.try_put(putting("notes", &key.to_string(), &value(key))));
        try_join_all(puts).await?;
    }
    assert!(harness.cluster.stop_node(0).await?);
    Ok(harness)
}

#[tokio::test]
async fn a_start_that_makes_progress_outlasts_its_timeout_and_shows_it() -> anyhow::Result<()> {
    let settings = [("REJOIN_START_STALL_TIMEOUT", "8s")];
    let mut start =
        SlowStart::begin(StorageEngine::Redb, Field::ReadDelayMs, 500, &settings).await?;
    // The second report comes after ten seconds.
    start.systemd_hears("STATUS=opening the data: ", 2).await;
    assert!(start.last_extension_us() > FULL_EXTENSION_US - 8_000_000);
    assert!(!start.notifications.contains("READY=1"));
    assert_eq!(ask(start.probes, "GET", "/livez").await.body, "live\n");
    for path in ["/startupz", "/readyz", "/readyz?allow=read-only"] {
        let page = ask(start.probes, "GET", path).await;
        assert_eq!(page.status, 503, "{path}");
        assert!(
            page.body.starts_with("starting: ") && page.body.contains("B read"),
            "{}",
            page.body
        );
    }
    start.disk.heal();
    start.systemd_hears("READY=1", 1).await;
    start.systemd_hears("STATUS=\n", 1).await;
    says(start.probes, "/startupz", "started").await;
    start.terminate()?;
    assert!(start.exits_with(0).await?.contains("opening the data: "));
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_stalled_start_ends_although_it_logs_and_answers_probes() -> anyhow::Result<()> {
    // Longer than the time between two lines of the log.
    let settings = [("REJOIN_START_STALL_TIMEOUT", "7s")];
    let start = SlowStart::begin(StorageEngine::Sled, Field::SyncDelayMs, HUNG, &settings).await?;
    let log = start.exits_with(1).await?;
    assert!(log.contains("has made no progress for 7s"), "{log}");
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_stalled_start_lets_systemds_deadline_approach_and_obeys_its_signal() -> anyhow::Result<()>
{
    let engines = [
        StorageEngine::Sled,
        StorageEngine::Redb,
        #[cfg(feature = "rocksdb")]
        StorageEngine::Rocksdb,
    ];
    try_join_all(engines.map(stop_while_reads_hang)).await?;
    Ok(())
}

async fn stop_while_reads_hang(engine: StorageEngine) -> anyhow::Result<()> {
    let mut start = SlowStart::begin(engine, Field::ReadDelayMs, HUNG, &[]).await?;
    start.systemd_hears("no progress for", 1).await;
    assert!(start.last_extension_us() < FULL_EXTENSION_US);
    start.terminate()?;
    start.exits_with(0).await.map(drop)
}

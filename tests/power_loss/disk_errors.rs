//! A disk that fails a write or a sync, under a real node: it stops acknowledging, does not try again, and ends.
//!
//! The node runs as a process whose system calls are followed; one of them is made to fail with EIO, and all
//! later ones succeed, as a disk does that has dropped the pages: who tried again would be told a lie.
//!
//! Invariant: what was acknowledged before is there after a restart.

use crate::harness::{Node, error_info, getting, putting, rejoin_binary, texts, until};
use crate::tracer::{Call, End, Order, Witness, follow};
use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::sys::ptrace;
use rejoin_wire::proto::v1 as proto;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

const WRITE: u64 = 1;
const PWRITE: u64 = 18;
const PAUSE: u64 = 34;
const FSYNC: u64 = 74;
const FDATASYNC: u64 = 75;

/// Fails one call on the engine's files once it is told to, and counts those that come after.
#[derive(Default)]
struct Fault {
    armed: AtomicBool,
    failed: AtomicBool,
    calls_after: AtomicU64,
    /// The calls never return, instead of failing.
    hangs: bool,
    hung: AtomicBool,
}

struct Saboteur {
    fault: Arc<Fault>,
    files: PathBuf,
    kinds: &'static [u64],
}

impl Witness for Saboteur {
    fn enters(&mut self, call: &Call) -> Result<Order> {
        let kinds = [WRITE, PWRITE, FSYNC, FDATASYNC];
        if !kinds.contains(&call.number) {
            return Ok(Order::Proceed);
        }
        let file = call.file(call.arguments[0] as i32).unwrap_or_default();
        // `LOG` holds RocksDB's messages, and no data.
        if !file.starts_with(&self.files) || file.ends_with("LOG") {
            return Ok(Order::Proceed);
        }
        if self.fault.failed.load(Ordering::SeqCst) {
            self.fault.calls_after.fetch_add(1, Ordering::SeqCst);
            return Ok(Order::Proceed);
        }
        if self.kinds.contains(&call.number) && self.fault.armed.load(Ordering::SeqCst) {
            if self.fault.hangs {
                let mut registers = ptrace::getregs(call.thread)?;
                registers.orig_rax = PAUSE;
                ptrace::setregs(call.thread, registers)?;
                self.fault.hung.store(true, Ordering::SeqCst);
                return Ok(Order::Proceed);
            }
            self.fault.failed.store(true, Ordering::SeqCst);
            return Ok(Order::FailWith(Errno::EIO));
        }
        Ok(Order::Proceed)
    }

    fn leaves(&mut self, _call: &Call, _result: i64) -> Result<()> {
        Ok(())
    }
}

/// A node of its own cluster, followed by a thread.
struct Followed {
    thread: JoinHandle<Result<End>>,
    folder: PathBuf,
    starts: u32,
}

impl Followed {
    fn start(
        folder: &Path,
        engine: &str,
        kinds: &'static [u64],
        fault: &Arc<Fault>,
        starts: u32,
    ) -> Result<Self> {
        let configuration = format!(
            "node = \"n1\"\ndata = \"{}\"\nstorage = \"{engine}\"\nclient = \"127.0.0.1:0\"\n\
             peer = \"127.0.0.1:0\"\ninsecure = true\nsync_timeout = \"5m\"\n[[members]]\nnode = \"n1\"\npeer = \"127.0.0.1:1\"\n",
            folder.join("data").display()
        );
        fs::write(folder.join("n1.toml"), configuration)?;
        let said = File::create(folder.join(format!("said-{starts}")))?;
        let log = File::create(folder.join(format!("log-{starts}")))?;
        let mut command = Command::new(rejoin_binary());
        command.args(["--json", "serve", "--with-parent", "--config"]);
        command.arg(folder.join("n1.toml")).stdout(said).stderr(log);
        let mut saboteur = Saboteur {
            fault: Arc::clone(fault),
            files: folder.join("data").join(engine),
            kinds,
        };
        let thread = std::thread::spawn(move || follow(&mut command, &mut saboteur));
        Ok(Self {
            thread,
            folder: folder.to_owned(),
            starts,
        })
    }

    async fn client(&self) -> Result<Node> {
        let said = self.folder.join(format!("said-{}", self.starts));
        until("the node is ready", async || {
            let said = fs::read_to_string(&said).unwrap_or_default();
            said.contains('\n') || self.thread.is_finished()
        })
        .await;
        let line = fs::read_to_string(&said)?;
        let ready: serde_json::Value =
            serde_json::from_str(line.lines().next().context("it ended")?)?;
        let address = ready["client"]
            .as_str()
            .context("it says where it listens")?;
        Ok(Node::at(&format!("http://{address}")).await)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.join(format!("log-{}", self.starts))).unwrap_or_default()
    }
}

fn durably(number: u32) -> proto::PutRequest {
    proto::PutRequest {
        ack: proto::Ack::Durable.into(),
        ..putting("ledger", &format!("key {number}"), "written")
    }
}

/// Puts until the node ends; the numbers that were acknowledged.
async fn put_until_it_ends(client: &Node, node: &Followed, fault: &Fault) -> Result<Vec<u32>> {
    let mut acknowledged = Vec::new();
    for number in 0.. {
        if number == 5 {
            fault.armed.store(true, Ordering::SeqCst);
        }
        let had_failed = fault.failed.load(Ordering::SeqCst);
        match client.try_put(durably(number)).await {
            Ok(_) => {
                ensure!(
                    !had_failed,
                    "put {number} was acknowledged after the disk had failed"
                );
                acknowledged.push(number);
            }
            Err(_) if node.thread.is_finished() => break,
            Err(_) => {}
        }
        ensure!(
            number < 100_000,
            "the node goes on after its disk has failed"
        );
    }
    Ok(acknowledged)
}

async fn ends_and_keeps_its_word(engine: &str, kinds: &'static [u64]) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().canonicalize()?;
    let fault = Arc::new(Fault::default());
    let node = Followed::start(&path, engine, kinds, &fault, 1)?;
    let client = node.client().await?;
    let properties = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ..proto::Properties::default()
    };
    client.create("ledger", properties).await;
    let acknowledged = put_until_it_ends(&client, &node, &fault).await?;
    let log = node.log();
    let end = node
        .thread
        .join()
        .map_err(|_| anyhow::anyhow!("the follower panicked"))??;
    ensure!(
        matches!(end, End::Exited(code) if code != 0),
        "it ended with {end:?}: {log}"
    );
    ensure!(log.contains("the node stopped itself"), "{log}");
    ensure!(acknowledged.len() >= 5, "{acknowledged:?}");
    let after = fault.calls_after.load(Ordering::SeqCst);
    ensure!(
        after == 0,
        "{after} writes or syncs came after the one that failed"
    );

    let node = Followed::start(&path, engine, kinds, &Arc::default(), 2)?;
    let client = node.client().await?;
    for number in &acknowledged {
        let found = client
            .try_get(getting("ledger", &format!("key {number}")))
            .await?;
        ensure!(texts(&found) == ["written"], "key {number} shows {found:?}");
    }
    ensure!(
        client.try_put(durably(100_000)).await.is_ok(),
        "it works again"
    );
    let found = client.try_get(getting("ledger", "key 100000")).await?;
    ensure!(texts(&found) == ["written"]);
    Ok(()) // The node ends with the thread that follows it, at the latest with this process.
}

#[tokio::test]
async fn a_sled_node_whose_sync_fails_acknowledges_nothing_more_and_ends() -> Result<()> {
    ends_and_keeps_its_word("sled", &[FSYNC, FDATASYNC]).await
}

#[tokio::test]
async fn a_redb_node_whose_sync_fails_acknowledges_nothing_more_and_ends() -> Result<()> {
    ends_and_keeps_its_word("redb", &[FSYNC, FDATASYNC]).await
}

#[tokio::test]
async fn a_sled_node_whose_write_fails_acknowledges_nothing_more_and_ends() -> Result<()> {
    ends_and_keeps_its_word("sled", &[PWRITE]).await
}

#[tokio::test]
async fn a_redb_node_whose_write_fails_acknowledges_nothing_more_and_ends() -> Result<()> {
    ends_and_keeps_its_word("redb", &[PWRITE]).await
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn a_rocksdb_node_whose_sync_fails_acknowledges_nothing_more_and_ends() -> Result<()> {
    ends_and_keeps_its_word("rocksdb", &[FSYNC, FDATASYNC]).await
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn a_rocksdb_node_whose_write_fails_acknowledges_nothing_more_and_ends() -> Result<()> {
    ends_and_keeps_its_word("rocksdb", &[WRITE]).await
}

/// The value of a get, or `None` if the node said in time that it cannot read it.
async fn get_unless_unreadable(client: &Node, key: &str) -> Result<Option<Vec<String>>> {
    match client.try_get(getting("ledger", key)).await {
        Ok(found) => Ok(Some(texts(&found))),
        Err(status) => {
            ensure!(status.code() == tonic::Code::Unavailable, "{key}: {status}");
            Ok(None)
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_sled_node_whose_sync_hangs_goes_on_answering() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let fault = Arc::new(Fault {
        hangs: true,
        ..Fault::default()
    });
    let path = folder.path().canonicalize()?;
    let node = Followed::start(&path, "sled", &[FSYNC, FDATASYNC], &fault, 1)?;
    let client = node.client().await?;
    let properties = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ack: proto::Ack::Buffered.into(),
        ..proto::Properties::default()
    };
    client.create("ledger", properties).await;
    let value = |number: u32| format!("{number:08}").repeat(1_000);
    for number in 0..300 {
        let put = putting("ledger", &format!("old {number}"), &value(number));
        client.try_put(put).await?;
    }
    client.try_put(durably(0)).await?;

    fault.armed.store(true, Ordering::SeqCst);
    let (mut stored, mut read) = (0, 0);
    // Together they exceed the cache, so sled evicts pages that are not synced.
    let large = |number: u32| value(number).repeat(25);
    for number in 0..200 {
        let (key, old) = (format!("new {number}"), number);
        match client
            .try_put(putting("ledger", &key, &large(number)))
            .await
        {
            Ok(_) => {
                let found = get_unless_unreadable(&client, &key).await?;
                ensure!(found == Some(vec![large(number)]), "{key} is not shown");
                stored += u32::from(fault.hung.load(Ordering::SeqCst));
            }
            Err(status) => {
                ensure!(status.code() == tonic::Code::Unavailable, "{key}: {status}");
                ensure!(error_info(&status).1["outcome"] == "not-stored", "{status}");
            }
        }
        if let Some(found) = get_unless_unreadable(&client, &format!("old {old}")).await? {
            ensure!(found == [value(old)], "old {old} has changed");
            read += u32::from(fault.hung.load(Ordering::SeqCst));
        }
    }
    println!("while the sync hung: {stored} puts, {read} gets of older keys");
    ensure!(stored > 0 && read > 0);
    Ok(())
}

//! One cluster of three nodes for the tests that inject no fault. They take turns on it.
//!
//! Its plugins stay, so each is compiled and checked once, which is most of what such a test costs. Counters go on from one
//! test to the next.
//!
//! Invariant: a test finds no bucket, and never gets a cluster on which another test has failed.

use crate::harness::Harness;
use rejoin_wire::proto::v1 as proto;
use std::ops::Deref;
use std::process::{Command, Stdio};
use tokio::sync::{Mutex, MutexGuard, oneshot};

/// Empty while a test has the cluster, and after one has failed.
static IDLE: Mutex<Option<Harness>> = Mutex::const_new(None);

/// The cluster, for one test.
pub struct SharedCluster {
    harness: Harness,
    turn: MutexGuard<'static, Option<Harness>>,
}

/// Waits until the cluster is free, and starts it if there is none.
pub async fn cluster() -> SharedCluster {
    let mut turn = IDLE.lock().await;
    let harness = match turn.take() {
        Some(harness) => harness,
        None => start().await,
    };
    SharedCluster { harness, turn }
}

impl SharedCluster {
    /// Removes the test's buckets, and passes the cluster on.
    pub async fn end(mut self) {
        self.all_agree().await;
        let node = self.node(0).await;
        let request = node.connection.request(proto::ListBucketsRequest {});
        let listed = node.connection.buckets().list(request).await;
        for bucket in listed.expect("the buckets").into_inner().buckets {
            node.remove(&bucket.bucket).await;
        }
        self.all_connected().await;
        self.all_agree().await;
        *self.turn = Some(self.harness);
    }
}

impl Deref for SharedCluster {
    type Target = Harness;

    fn deref(&self) -> &Harness {
        &self.harness
    }
}

/// Nodes end with the thread that started them, so that thread is not a test's.
async fn start() -> Harness {
    let (started, harness) = oneshot::channel();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.expect("a runtime").block_on(async {
            let harness = Harness::of(3).await;
            // A static is never dropped. This removes the folder when its input closes, at the end of this process.
            let _cleaner = Command::new("sh")
                .args(["-c", r#"cat; sleep 5; rm -rf "$0""#])
                .arg(harness.folder())
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn();
            drop(started.send(harness));
            std::future::pending::<()>().await;
        });
    });
    harness.await.expect("the shared cluster starts")
}

//! What a node tells systemd, heard on a real `NOTIFY_SOCKET`.
//!
//! Invariant: that keep-alives have ended is judged by the node's own warnings, never by waiting for some time.

use crate::harness::{Harness, until};
use rejoin_server::config::StorageEngine;
use rejoin_system::supervisor::BREAK_VARIABLE;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use tempfile::TempDir;

const KEEP_ALIVE: &str = "WATCHDOG=1";

/// The socket of systemd, and the messages that have arrived on it.
struct NotifySocket {
    socket: UnixDatagram,
    messages: Vec<String>,
    folder: TempDir,
}

impl NotifySocket {
    fn bind() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let socket = UnixDatagram::bind(folder.path().join("notify")).expect("a socket");
        socket.set_nonblocking(true).expect("an option");
        Self {
            socket,
            messages: Vec::new(),
            folder,
        }
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// Starts a node that reports here, and whose first shard can be made to hang.
    async fn start_node(&self) -> Harness {
        let (socket, order) = (
            self.file("notify"),
            format!("hang shard-0 {}", self.file("hang")),
        );
        let settings = [
            ("NOTIFY_SOCKET", socket.as_str()),
            ("WATCHDOG_USEC", "400000"),
            (BREAK_VARIABLE, order.as_str()),
        ];
        Harness::with_settings(StorageEngine::Sled, 1, 0, &settings).await
    }

    fn read(&mut self) -> &[String] {
        let mut buffer = [0; 256];
        while let Ok(length) = self.socket.recv(&mut buffer) {
            let message = String::from_utf8_lossy(&buffer[..length]);
            self.messages.push(message.trim_end().to_owned());
        }
        &self.messages
    }

    async fn hears_ready_and_keep_alives(&mut self) {
        until("it is ready, and stays alive", async || {
            let since_ready = self.read().iter().skip_while(|said| *said != "READY=1");
            since_ready.filter(|said| *said == KEEP_ALIVE).count() >= 3
        })
        .await;
    }
}

#[tokio::test]
async fn systemd_hears_that_a_node_is_ready_is_alive_and_stops() {
    let mut systemd = NotifySocket::bind();
    let harness = systemd.start_node().await;
    systemd.hears_ready_and_keep_alives().await;
    let stops = until("it stops", async || {
        systemd.read().iter().any(|said| said == "STOPPING=1")
    });
    tokio::join!(harness.end(), stops);
    let states = systemd.read().iter().filter(|said| *said != KEEP_ALIVE);
    // On a busy machine, the start lasts long enough to report its progress.
    let states = states.filter(|said| !said.starts_with("STATUS="));
    assert_eq!(states.collect::<Vec<_>>(), ["READY=1", "STOPPING=1"]);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_whose_shard_hangs_sends_no_keep_alive() {
    let mut systemd = NotifySocket::bind();
    let mut harness = systemd.start_node().await;
    systemd.hears_ready_and_keep_alives().await;
    let order = systemd.file(&format!("hang.{}", harness.process(0)));
    std::fs::write(&order, "").expect("written");
    until("the shard hangs", async || !Path::new(&order).exists()).await;

    let warnings = || harness.log(0).matches("a shard is not responding").count();
    let mut heard_after_warnings = async || {
        let wanted = warnings() + 5;
        until("the node warns", async || {
            systemd.read();
            warnings() >= wanted
        })
        .await;
        systemd.read().len()
    };
    // The first round outlasts a keep-alive that was under way.
    assert_eq!(heard_after_warnings().await, heard_after_warnings().await);
    harness.kill(0).await;
}

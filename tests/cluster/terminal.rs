//! Runs a command on a pseudo-terminal, and collects what it shows there.

use super::harness::{Harness, WAIT_MAX, rejoin_binary};
use nix::pty::{Winsize, openpty};
use std::fs::File;
use std::process::ExitStatus;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;

pub struct Terminal {
    child: Child,
    output: tokio::fs::File,
    shown: Vec<u8>,
}

impl Terminal {
    /// Starts `rejoin` against the first node.
    pub fn run(harness: &Harness, arguments: &[&str], columns: u16) -> Self {
        let size = Winsize {
            ws_row: 40,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let pty = openpty(&size, None).expect("a terminal");
        let stream = || pty.slave.try_clone().expect("the same terminal");
        let child = Command::new(rejoin_binary())
            .args(["--server", &harness.cluster.url(0)])
            .args(arguments)
            .stdin(stream())
            .stdout(stream())
            .stderr(stream())
            .kill_on_drop(true)
            .spawn()
            .expect("it starts");
        Self {
            child,
            output: File::from(pty.master).into(),
            shown: Vec::new(),
        }
    }

    /// Waits for the end of the command. Returns all that it has shown.
    pub async fn end(&mut self) -> (ExitStatus, String) {
        // A terminal that nobody writes to any more ends in an error.
        let read = timeout(WAIT_MAX, self.output.read_to_end(&mut self.shown)).await;
        let _ = read.expect("in time");
        let status = timeout(WAIT_MAX, self.child.wait()).await.expect("in time");
        let shown = String::from_utf8(self.shown.clone()).expect("text");
        (status.expect("waited for"), shown)
    }
}

//! Runs a command on a pseudo-terminal, and collects what it shows there.

use crate::harness::{Harness, WAIT_MAX, rejoin_binary};
use nix::pty::{Winsize, openpty};
use nix::sys::termios::{LocalFlags, tcgetattr};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::io::Write as _;
use std::process::ExitStatus;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout, timeout_at};

pub struct Terminal {
    child: Child,
    keyboard: File,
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
        // A node that another test starts now would inherit the terminal, and keep it from ending.
        for end in [&pty.slave, &pty.master] {
            fcntl_setfd(end, FdFlags::CLOEXEC).expect("it is open");
        }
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
            keyboard: pty.master.try_clone().expect("the same terminal").into(),
            output: File::from(pty.master).into(),
            shown: Vec::new(),
        }
    }

    /// Waits until the command has written this text. Returns all that it has shown.
    pub async fn until_shown(&mut self, text: &str) -> String {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let shown = String::from_utf8_lossy(&self.shown).into_owned();
            if shown.contains(text) {
                return shown;
            }
            let read = timeout_at(deadline, self.output.read_buf(&mut self.shown)).await;
            assert!(matches!(read, Ok(Ok(1..))), "no {text:?} in {shown:?}");
        }
    }

    pub fn press(&mut self, key: u8) {
        self.keyboard
            .write_all(&[key])
            .expect("the terminal is open");
    }

    pub fn signal(&self, signal: Signal) {
        let pid = self.child.id().and_then(|id| Pid::from_raw(id as i32));
        kill_process(pid.expect("it runs"), signal).expect("it runs");
    }

    /// Whether the terminal passes keys on at once, instead of whole lines.
    pub fn is_raw(&self) -> bool {
        let settings = tcgetattr(&self.keyboard).expect("a terminal");
        !settings.local_flags.contains(LocalFlags::ICANON)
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

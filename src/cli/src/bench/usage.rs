//! What the nodes' processes use, if they all run on this machine.
//!
//! Reads `/proc`, and finds a node by the socket on which it listens. Where there is no `/proc`, or the processes are
//! another user's, nothing is found.
//!
//! Invariant: figures are of all members or of none.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{read_dir, read_link, read_to_string};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};

/// `/proc` counts CPU time in hundredths of a second on every Linux.
const TICK_US: u64 = 10_000;
/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// Processes of this machine, by their folders in `/proc`.
pub struct LocalProcesses(BTreeSet<PathBuf>);

/// The counters of some processes, summed.
#[derive(Debug, Default)]
pub struct UsageSample {
    pub processes: usize,
    pub cpu_us: u64,
    /// What they made the kernel write to a disk.
    pub written_bytes: u64,
    pub anonymous_bytes: u64,
    /// By thread, because the count of a thread is lost when it ends.
    switches: BTreeMap<PathBuf, u64>,
}

impl LocalProcesses {
    pub fn own() -> Self {
        Self([PathBuf::from("/proc/self")].into())
    }

    /// The nodes that listen on these addresses.
    pub async fn of_nodes(addresses: &[String]) -> Option<Self> {
        let listeners = listeners();
        let mut processes = BTreeSet::new();
        for address in addresses {
            let resolved = tokio::net::lookup_host(address).await.ok()?;
            let mut local = resolved.filter(|it| UdpSocket::bind((it.ip(), 0)).is_ok());
            processes.insert(local.find_map(|address| node_at(address, &listeners))?);
        }
        Some(Self(processes))
    }

    /// None if one of them has ended, or does not show its counters.
    pub fn sample(&self) -> Option<UsageSample> {
        let mut sample = UsageSample::default();
        for process in &self.0 {
            let read = |file: &str| read_to_string(process.join(file)).ok();
            sample.processes += 1;
            sample.cpu_us += cpu_ticks(&read("stat")?)? * TICK_US;
            sample.written_bytes += field(&read("io")?, "write_bytes:")?;
            sample.anonymous_bytes += field(&read("status")?, "RssAnon:")? * 1024;
            let threads = read_dir(process.join("task")).ok()?.flatten();
            let switches = threads.filter_map(|it| Some((it.path(), switches(&it.path())?)));
            sample.switches.extend(switches);
        }
        Some(sample)
    }
}

impl UsageSample {
    /// What was used since an earlier sample; the memory is that of this one.
    pub fn since(mut self, earlier: &Self) -> Self {
        self.cpu_us = self.cpu_us.saturating_sub(earlier.cpu_us);
        self.written_bytes = self.written_bytes.saturating_sub(earlier.written_bytes);
        for (thread, count) in &mut self.switches {
            *count = count.saturating_sub(*earlier.switches.get(thread).unwrap_or(&0));
        }
        self
    }

    pub fn switches(&self) -> u64 {
        self.switches.values().sum()
    }
}

/// Every listening socket, with the name that a process's descriptor of it links to.
fn listeners() -> Vec<(SocketAddr, PathBuf)> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(read_to_string);
    let lines = tables.iter().flatten().flat_map(|table| table.lines());
    lines.filter_map(listener).collect()
}

fn listener(line: &str) -> Option<(SocketAddr, PathBuf)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = fields[..] else {
        return None;
    };
    let (ip, port) = local.split_once(':')?;
    // The kernel prints each four bytes of an address as a number in the machine's byte order.
    let words = hex::decode(ip).ok()?;
    let words = words.as_chunks::<4>().0.iter();
    let bytes: Vec<u8> = words
        .flat_map(|it| u32::from_be_bytes(*it).to_ne_bytes())
        .collect();
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    let address = SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?);
    Some((address, format!("socket:[{inode}]").into()))
}

/// The process that listens on a local address, unless that is a proxy or anything else but `rejoin serve`.
fn node_at(address: SocketAddr, listeners: &[(SocketAddr, PathBuf)]) -> Option<PathBuf> {
    let (_, socket) = listeners.iter().find(|(bound, _)| {
        *bound == address || (bound.port() == address.port() && bound.ip().is_unspecified())
    })?;
    let mut processes = read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
    processes.find(|process| {
        let command = read_to_string(process.join("cmdline")).unwrap_or_default();
        command.split('\0').any(|word| word == "serve") && has_open(process, socket)
    })
}

fn has_open(process: &Path, socket: &Path) -> bool {
    let mut descriptors = read_dir(process.join("fd")).into_iter().flatten().flatten();
    descriptors.any(|it| read_link(it.path()).is_ok_and(|target| target == socket))
}

/// User and system time, which follow the program's name in `stat`. They include threads that have ended.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
    times.map(|ticks| ticks.parse::<u64>().ok()).sum()
}

fn switches(thread: &Path) -> Option<u64> {
    let status = read_to_string(thread.join("status")).ok()?;
    let names = ["voluntary_ctxt_switches:", "nonvoluntary_ctxt_switches:"];
    names.into_iter().map(|name| field(&status, name)).sum()
}

/// The number in the line that begins with a name.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

//! Which process has the name of another node.
//!
//! Invariant: a name belongs to one process at a time. The first to connect keeps it until its last stream has ended, unless an
//! operator has started another in its place.

use super::handshake::PeerProcess;
use rejoin_core::limits::access::STRANGERS_PER_SECOND_MAX;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::names::NodeId;
use rejoin_security::rate_limit::RateLimit;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// The name of one node. Never locked over an await.
#[derive(Default)]
pub struct NameHolder(Mutex<NameState>);

#[derive(Default)]
struct NameState {
    holder: Option<Holder>,
    /// The process that has held the name last; 0 if none has.
    last_process: u64,
    /// The last process that was refused the name, so that it is logged only once.
    refused: Option<u64>,
    /// Limits log lines about the name's holder: a process with the certificate can connect at any rate.
    lines: Option<RateLimit>,
}

/// The process that has the name of a node.
struct Holder {
    process: u64,
    disk: DiskId,
    takes_over_ms: u64,
    /// The open streams of this process, dialled by either side.
    streams: usize,
    /// Ends those streams.
    displaced: watch::Sender<bool>,
}

/// One stream of the process that has the name of its node; the name is free when the last of them is dropped.
pub struct NameClaim {
    name: Arc<NameHolder>,
    process: u64,
    displaced: watch::Receiver<bool>,
}

/// Why a stream is not served: another process has the name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {node} runs already, as process {holder:016x}; this is process {newcomer:016x}: give each node its own name, or end the other process, or start this one with `rejoin serve --take-over`"
)]
pub struct NameTaken {
    pub node: NodeId,
    pub holder: u64,
    pub newcomer: u64,
}

impl NameHolder {
    /// The id of the process that holds the node's name, if one is connected and has sent its id.
    pub fn process(&self) -> Option<u64> {
        let state = self.lock();
        let process = state.holder.as_ref().map(|holder| holder.process);
        process.filter(|process| *process > 0)
    }

    /// The same, also after its streams have ended.
    pub fn last_process(&self) -> u64 {
        self.lock().last_process
    }

    /// Claims the node's name for a peer process, for as long as it has an open stream. `is_departed` says whether a disk has
    /// left the cluster: the process of such a disk yields the name.
    pub fn claim(
        self: &Arc<Self>,
        peer: &PeerProcess,
        is_departed: impl Fn(DiskId) -> bool,
    ) -> Result<NameClaim, NameTaken> {
        let mut state = self.lock();
        let rival = state
            .holder
            .as_ref()
            .filter(|holder| holder.process != peer.process);
        if let Some(holder) = rival {
            let gives_way = peer.takes_over_ms > holder.takes_over_ms || is_departed(holder.disk);
            if !gives_way {
                let taken = NameTaken {
                    node: peer.node.clone(),
                    holder: holder.process,
                    newcomer: peer.process,
                };
                let is_news = state.refused.replace(peer.process) != Some(peer.process);
                if is_news && let Some(unlisted) = state.take_line() {
                    tracing::warn!(error = %taken, unlisted, "refused a second process with the same node name");
                }
                return Err(taken);
            }
            let displaced = format!("{:016x}", holder.process);
            holder.displaced.send_replace(true);
            state.holder = None;
            if let Some(unlisted) = state.take_line() {
                let process = format!("{:016x}", peer.process);
                tracing::warn!(peer = %peer.node, process, displaced, unlisted, "a new process is taking over from another");
            }
        }
        state.last_process = peer.process;
        let holder = state.holder.get_or_insert_with(|| Holder {
            process: peer.process,
            disk: peer.disk,
            takes_over_ms: peer.takes_over_ms,
            streams: 0,
            displaced: watch::Sender::new(false),
        });
        holder.streams += 1;
        Ok(NameClaim {
            name: Arc::clone(self),
            process: peer.process,
            displaced: holder.displaced.subscribe(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, NameState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NameState {
    /// If a line is allowed now, returns the number of lines suppressed before it.
    fn take_line(&mut self) -> Option<u64> {
        let lines = self
            .lines
            .get_or_insert_with(|| RateLimit::of(STRANGERS_PER_SECOND_MAX));
        lines.take()
    }
}

impl NameClaim {
    /// Resolves when another process has taken the name.
    pub async fn displaced(&mut self) {
        if self.displaced.wait_for(|is| *is).await.is_err() {
            std::future::pending::<()>().await; // The name is free, and this stream ends.
        }
    }
}

impl Drop for NameClaim {
    fn drop(&mut self) {
        let mut state = self.name.lock();
        let mine = state.holder.as_mut();
        if let Some(holder) = mine.filter(|holder| holder.process == self.process) {
            holder.streams -= 1;
            if holder.streams == 0 {
                state.holder = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(process: u64, takes_over_ms: u64) -> PeerProcess {
        PeerProcess {
            origin: None,
            node: NodeId::new("n2").expect("a good name"),
            disk: DiskId(process),
            process,
            takes_over_ms,
            ledger: Arc::default(),
            is_resumed: false,
        }
    }

    #[test]
    fn a_name_belongs_to_the_first_process_until_its_last_stream_ends() {
        let name: Arc<NameHolder> = Arc::default();
        let stays = |_: DiskId| false;
        let dialled = name.claim(&process(1, 0), stays).expect("it is free");
        let accepted = name.claim(&process(1, 0), stays).expect("the same process");
        assert!(name.claim(&process(2, 0), stays).is_err());
        drop(dialled);
        assert!(name.claim(&process(2, 0), stays).is_err());
        drop(accepted);
        let second = name.claim(&process(2, 0), stays).expect("it is free again");
        // The disk of the holder has left the cluster.
        let third = name.claim(&process(3, 0), |disk| disk == DiskId(2));
        let third = third.expect("nobody keeps it");
        drop(second); // Takes nothing away from the third.
        assert!(name.claim(&process(4, 0), stays).is_err());
        drop(third);
    }

    #[tokio::test]
    async fn of_two_processes_that_take_over_the_one_started_later_has_the_name() {
        let name: Arc<NameHolder> = Arc::default();
        let stays = |_: DiskId| false;
        let mut first = name.claim(&process(1, 0), stays).expect("it is free");
        let mut second = name.claim(&process(2, 5), stays).expect("it takes over");
        first.displaced().await;
        let _third = name.claim(&process(3, 6), stays).expect("it takes over");
        second.displaced().await;
        assert!(name.claim(&process(2, 5), stays).is_err());
    }
}

//! Accepts the connections of a listener, gives each a slot, and hands it to the request thread that has the fewest.
//!
//! A connection stays on that thread, where `acceptor` opens it. Reads none of its bytes.
//!
//! Invariant: a connection holds one of the listener's slots before it is handed on, and is charged the time that it waits for its
//! thread.

use super::accept_queue::{AcceptQueue, NewConnection};
use super::pauses::{PauseWatch, unread_bytes};
use super::slots::{ConnectionSlot, ConnectionSlots};
use rejoin_core::limits::PAUSE_MS_MIN;
use rejoin_core::limits::transport::OPENING_TIMEOUT_MS;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The pause before a retry when the process has run out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The accept loop of a listener.
pub struct Distributor {
    queue: AcceptQueue,
    slots: Arc<ConnectionSlots>,
    threads: Vec<(mpsc::Sender<AssignedConnection>, ThreadShare)>,
}

/// A connection on its way to its thread. It belongs to no runtime meanwhile.
pub struct AssignedConnection {
    pub stream: std::net::TcpStream,
    pub remote: SocketAddr,
    pub slot: ConnectionSlot,
    pub share: ThreadShare,
    /// How long its first bytes may have waited before `at`.
    waited_ms: u64,
    at: Instant,
}

/// Counts a connection for its thread until it is dropped.
#[derive(Clone, Default)]
pub struct ThreadShare(Arc<()>);

impl Distributor {
    /// `pauses` watches the thread that will run the loop.
    pub fn new(
        listener: TcpListener,
        slots: Arc<ConnectionSlots>,
        pauses: &Arc<PauseWatch>,
    ) -> Self {
        Self {
            queue: AcceptQueue::new(listener, pauses),
            slots,
            threads: Vec::new(),
        }
    }

    /// Adds a thread, and returns its connections.
    pub fn add_thread(&mut self) -> mpsc::Receiver<AssignedConnection> {
        let (sender, receiver) = mpsc::channel(self.slots.new_max());
        self.threads.push((sender, ThreadShare::default()));
        receiver
    }

    /// `on_full` is told of each connection that is closed because all slots stay busy.
    pub async fn run(mut self, on_full: impl Fn(SocketAddr)) -> ! {
        loop {
            if let Err(error) = self.accept(&on_full).await {
                tracing::warn!(%error, "a connection was not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }

    async fn accept(&mut self, on_full: impl Fn(SocketAddr)) -> io::Result<()> {
        let arrival = self.queue.accept().await?;
        let until = arrival.at + Duration::from_millis(OPENING_TIMEOUT_MS);
        let slot = tokio::time::timeout_at(until, self.slots.take()).await;
        let waited_ms = self.queue.on_placed(&arrival);
        let NewConnection { stream, remote, .. } = arrival;
        let least_busy = self
            .threads
            .iter()
            .min_by_key(|(_, share)| Arc::strong_count(&share.0));
        let (Ok(slot), Some((thread, share))) = (slot, least_busy) else {
            on_full(remote);
            return Ok(());
        };
        let connection = AssignedConnection {
            stream: stream.into_std()?,
            remote,
            slot,
            share: share.clone(),
            waited_ms,
            at: Instant::now(),
        };
        if thread.try_send(connection).is_err() {
            on_full(remote);
        }
        Ok(())
    }
}

impl AssignedConnection {
    /// How long its first bytes may have waited by now.
    pub fn waited_ms(&self) -> u64 {
        let handing_ms = self.at.elapsed().as_millis() as u64;
        if handing_ms > PAUSE_MS_MIN && unread_bytes(&self.stream) > 0 {
            self.waited_ms + handing_ms
        } else {
            self.waited_ms
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::slots::SlotBounds;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpStream;

    /// Runs a test beside the accept loop of a listener with two threads.
    async fn with_threads(
        test: impl AsyncFnOnce(SocketAddr, [mpsc::Receiver<AssignedConnection>; 2]),
    ) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        let slots = ConnectionSlots::new(SlotBounds { known: 1, new: 20 });
        let pauses = PauseWatch::new();
        let mut distributor = Distributor::new(listener, slots, &pauses);
        let threads = [distributor.add_thread(), distributor.add_thread()];
        let test = tokio::time::timeout(Duration::from_secs(120), test(address, threads));
        tokio::select! {
            ended = test => ended.expect("each connection reaches the expected thread"),
            never = distributor.run(|_| panic!("there are enough slots")) => never,
            never = pauses.run() => never,
        }
    }

    #[tokio::test]
    async fn a_connection_goes_to_the_thread_with_the_fewest_open_ones() {
        with_threads(async |address, mut threads| {
            let mut open = Vec::new();
            for (expected, stays) in [(0, true), (1, false), (1, false), (1, true), (0, true)] {
                let client = TcpStream::connect(address).await.expect("accepted");
                let assigned = threads[expected].recv().await.expect("a connection");
                assert_eq!(Some(assigned.remote), client.local_addr().ok());
                open.extend(stays.then_some(assigned));
            }
        })
        .await;
    }

    #[tokio::test]
    async fn bytes_that_wait_for_a_busy_thread_are_charged_that_time() {
        with_threads(async |address, mut threads| {
            let mut client = TcpStream::connect(address).await.expect("accepted");
            let mut assigned = threads[0].recv().await.expect("a connection");
            assigned.at -= Duration::from_secs(5);
            assert_eq!(
                assigned.waited_ms(),
                assigned.waited_ms,
                "nothing has waited"
            );
            client.write_all(b"PUT").await.expect("sent");
            while unread_bytes(&assigned.stream) == 0 {
                tokio::task::yield_now().await;
            }
            assert!(assigned.waited_ms() >= 5_000);
        })
        .await;
    }
}

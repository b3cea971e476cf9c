//! Takes connections from a listening socket, and says how long each may have waited in the kernel's queue.
//!
//! The kernel completes connections and buffers their requests while the node is paused, or while it has no slot for them.
//!
//! Invariant: every connection that was queued during such a time is charged all of it; the charge ends when the queue is empty.

use super::pauses::{PauseWatch, SocketDelay, unread_bytes};
use rejoin_core::limits::PAUSE_MS_MIN;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

/// A listening socket.
pub struct AcceptQueue {
    listener: TcpListener,
    delay: Arc<SocketDelay>,
    /// The longest that the queue was left alone since it was last empty.
    waited_ms: u64,
}

/// A newly accepted connection.
pub struct NewConnection {
    pub stream: TcpStream,
    pub remote: SocketAddr,
    pub at: Instant,
    /// How long it may have been queued before `at`.
    queued_ms: u64,
}

impl AcceptQueue {
    pub fn new(listener: TcpListener, pauses: &Arc<PauseWatch>) -> Self {
        Self {
            listener,
            delay: pauses.watch(0),
            waited_ms: 0,
        }
    }

    /// Cancel-safe.
    pub async fn accept(&mut self) -> io::Result<NewConnection> {
        let (stream, remote) = poll_fn(|cx| self.poll_accept(cx)).await?;
        Ok(NewConnection {
            stream,
            remote,
            at: Instant::now(),
            queued_ms: self.waited_ms,
        })
    }

    /// Call when a connection has its slot, or was refused one. Returns how long its first bytes may have waited.
    pub fn on_placed(&mut self, connection: &NewConnection) -> u64 {
        let placing_ms = connection.at.elapsed().as_millis() as u64;
        if placing_ms > PAUSE_MS_MIN {
            self.waited_ms += placing_ms; // Nothing was accepted meanwhile.
        } else if connection.queued_ms == 0 {
            return 0;
        }
        if unread_bytes(&connection.stream) == 0 {
            return 0;
        }
        connection.queued_ms + placing_ms
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        self.waited_ms = self.waited_ms.max(self.delay.take_pause_ms(cx.waker()));
        if self.waited_ms > 0 {
            match self.accept_now() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.waited_ms = 0,
                accepted => return Poll::Ready(accepted),
            }
        }
        self.listener.poll_accept(cx)
    }

    /// Asks the kernel, because the runtime's idea of readiness is as old as the pause.
    fn accept_now(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let listener = std::net::TcpListener::from(self.listener.as_fd().try_clone_to_owned()?);
        let (stream, remote) = listener.accept()?;
        stream.set_nonblocking(true)?;
        Ok((TcpStream::from_std(stream)?, remote))
    }
}

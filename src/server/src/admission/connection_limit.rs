//! A listener with a small connection limit and a connection timeout.
//!
//! For the metrics and health pages, not for gRPC requests.
//!
//! Invariant: a connection gives its slot back after `METRIC_CONNECTION_MS`, whatever is done on it, and earlier if it is the oldest of
//! too many.

use super::slots::{ConnectionSlot, ConnectionSlots, SlotBounds};
use axum::serve::Listener;
use rejoin_core::limits::{METRIC_CONNECTION_MS, METRIC_CONNECTIONS_MAX};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Sleep;

/// The listener.
pub struct LimitedListener {
    listener: TcpListener,
    slots: Arc<ConnectionSlots>,
}

impl LimitedListener {
    pub fn new(listener: TcpListener) -> Self {
        Self {
            listener,
            slots: ConnectionSlots::new(SlotBounds {
                known: 0,
                new: METRIC_CONNECTIONS_MAX,
            }),
        }
    }
}

impl Listener for LimitedListener {
    type Io = TimedConnection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TimedConnection, SocketAddr) {
        let (stream, from) = Listener::accept(&mut self.listener).await;
        let slot = self.slots.take().await;
        let end = tokio::time::sleep(Duration::from_millis(METRIC_CONNECTION_MS));
        let brief = TimedConnection {
            stream,
            end: Box::pin(end),
            slot,
        };
        (brief, from)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection with a timeout.
pub struct TimedConnection {
    stream: TcpStream,
    end: Pin<Box<Sleep>>,
    slot: ConnectionSlot,
}

impl TimedConnection {
    fn is_over(&mut self, cx: &mut Context<'_>) -> bool {
        self.slot.poll_end(cx).is_ready() || self.end.as_mut().poll(cx).is_ready()
    }
}

fn over<T>() -> Poll<io::Result<T>> {
    Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
}

impl AsyncRead for TimedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.is_over(cx) {
            true => over(),
            false => Pin::new(&mut self.stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for TimedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.is_over(cx) {
            true => over(),
            false => Pin::new(&mut self.stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.is_over(cx) {
            true => over(),
            false => Pin::new(&mut self.stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

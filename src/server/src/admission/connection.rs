//! A connection that is open: plain or TLS, with what is known of its other end.
//!
//! The acceptor has read its first bytes. They are replayed, so that the server sees everything that was sent.
//!
//! Invariant: it holds one of the listener's slots until it is dropped, and ends when another connection needs that slot, or when
//! its other end reads none of the data sent to it.

use super::budget::ConnectionBudget;
use super::budget::stall_timeout::StallTimeout;
use super::coalescing::Coalescing;
use super::distribution::ThreadShare;
use super::pauses::SocketDelay;
use super::read_turn::ReadTurn;
use super::slots::{ConnectionSlot, ConnectionUse};
use rejoin_core::limits::transport::REQUESTS_PER_CONNECTION_MAX;
use rejoin_security::connection::ConnectionInfo;
use rejoin_security::revocation_guard::RevocationGuard;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tonic::transport::server::Connected;

/// What every HTTP/2 connection begins with (RFC 9113, 3.4).
pub const PREFACE: [u8; 24] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Bytes with which every client of HTTP/2 begins: the preface, and the head of the settings that have to follow.
pub const FIRST_WORDS_BYTES: usize = PREFACE.len() + 9;

/// The byte stream of a connection.
pub type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// A connection that could be served.
pub struct OpenedConnection {
    pub stream: Stream,
    pub first_words: Vec<u8>,
    pub info: ConnectionInfo,
    /// Set if a certificate was presented on the connection.
    pub revocation_guard: Option<RevocationGuard>,
}

impl OpenedConnection {
    pub fn holding(
        self,
        slot: ConnectionSlot,
        share: ThreadShare,
        account: Arc<ConnectionBudget>,
        delay: Arc<SocketDelay>,
    ) -> ServedConnection {
        ServedConnection {
            stream: Coalescing::new(self.stream),
            first_words: self.first_words,
            replayed: 0,
            stall_timeout: StallTimeout::with(account, self.info.remote),
            info: self.info,
            revocation_guard: self.revocation_guard,
            places: Arc::new(Semaphore::new(REQUESTS_PER_CONNECTION_MAX)),
            slot,
            _share: share,
            delay,
            turn: ReadTurn::default(),
        }
    }
}

/// A connection that is served, and holds one of the slots.
pub struct ServedConnection {
    stream: Coalescing<Stream>,
    /// The bytes that the acceptor has already read.
    first_words: Vec<u8>,
    /// How many of them were replayed.
    replayed: usize,
    stall_timeout: StallTimeout,
    info: ConnectionInfo,
    revocation_guard: Option<RevocationGuard>,
    /// One permit for each request in flight.
    places: Arc<Semaphore>,
    slot: ConnectionSlot,
    _share: ThreadShare,
    delay: Arc<SocketDelay>,
    turn: ReadTurn,
}

impl ServedConnection {
    fn socket(&self) -> &TcpStream {
        match self.stream.get_ref() {
            Either::Left(plain) => plain,
            Either::Right(tls) => tls.get_ref().0,
        }
    }

    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.slot.poll_end(cx).is_ready() {
            return Err(io::ErrorKind::ConnectionAborted.into()); // Another connection has its slot.
        }
        match self.stall_timeout.is_over(cx) {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => Ok(()),
        }
    }
}

/// What every request of a connection carries until it is counted.
#[derive(Clone)]
pub struct Arrived {
    pub info: ConnectionInfo,
    pub account: Arc<ConnectionBudget>,
    /// Held by its requests until their answers begin.
    pub places: Arc<Semaphore>,
    pub connection: Arc<ConnectionUse>,
    pub delay: Arc<SocketDelay>,
}

impl Arrived {
    /// Every request that has passed the budget layer has it.
    pub fn of<T>(request: &tonic::Request<T>) -> Option<&Self> {
        request.extensions().get()
    }

    pub fn budget_of<T>(request: &tonic::Request<T>) -> Option<Arc<ConnectionBudget>> {
        Self::of(request).map(|arrived| Arc::clone(&arrived.account))
    }

    pub fn use_of<T>(request: &tonic::Request<T>) -> Option<Arc<ConnectionUse>> {
        Self::of(request).map(|arrived| Arc::clone(&arrived.connection))
    }
}

impl Connected for ServedConnection {
    type ConnectInfo = Arrived;

    fn connect_info(&self) -> Arrived {
        Arrived {
            info: self.info.clone(),
            account: Arc::clone(self.stall_timeout.account()),
            places: Arc::clone(&self.places),
            connection: Arc::clone(self.slot.connection()),
            delay: Arc::clone(&self.delay),
        }
    }
}

impl AsyncRead for ServedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let revocation_guard = self.revocation_guard.as_mut();
        if revocation_guard.is_some_and(|revocation_guard| revocation_guard.poll_cut(cx).is_ready())
        {
            // Its certificate is revoked. The server ends the connection and all its open streams.
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        self.check(cx)?;
        self.delay.before_read(cx.waker(), self.socket());
        if self.replayed == self.first_words.len() {
            let filled = buffer.filled().len();
            let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
            let bytes = buffer.filled().len() - filled;
            self.turn.after_read(cx, bytes);
            match bytes {
                0 => self.delay.after_empty_read(self.socket()),
                bytes => self.delay.after_read(bytes, self.socket()),
            }
            return read;
        }
        let rest = &self.first_words[self.replayed..];
        let taken = rest.len().min(buffer.remaining());
        buffer.put_slice(&rest[..taken]);
        self.replayed += taken;
        self.delay.after_read(0, self.socket());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ServedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

//! Joins a small response and its trailers into one write, so that they cost one system call and one packet.
//!
//! HTTP/2 writes a message as a vector of frame header and payload, and flushes it before it looks at the next frame. Such a
//! write is held here, and the flush is put off by one turn of the task, in which the trailers follow.
//!
//! Invariant: bytes leave in the order in which they came, at most `COALESCED_BYTES_MAX` are held, and none are held once a flush
//! or a shutdown has succeeded.

use bytes::{Buf as _, BytesMut};
use rejoin_core::limits::transport::COALESCED_BYTES_MAX;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Room for what follows a message, so that the buffer need not grow for it.
const TRAILERS_BYTES: usize = 64;

/// A stream whose small writes are joined.
pub struct Coalescing<S> {
    stream: S,
    held: BytesMut,
    /// The last write was a message, which something usually follows at once.
    expects_more: bool,
}

impl<S: AsyncWrite + Unpin> Coalescing<S> {
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            held: BytesMut::new(),
            expects_more: false,
        }
    }

    pub fn get_ref(&self) -> &S {
        &self.stream
    }

    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.held.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.held))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.held.advance(written),
            }
        }
        self.held = BytesMut::new(); // An idle connection holds no buffer.
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let is_message = slices.len() > 1;
        if (is_message || !self.held.is_empty()) && self.held.len() + bytes <= COALESCED_BYTES_MAX {
            self.held.reserve(bytes + TRAILERS_BYTES);
            for slice in slices {
                self.held.extend_from_slice(slice);
            }
            self.expects_more = is_message;
            return Poll::Ready(Ok(bytes));
        }
        self.expects_more = false;
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.expects_more) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    #[tokio::test]
    async fn a_message_waits_one_turn_for_its_trailers_and_no_longer() {
        for trailers in ["", "trailers"] {
            let (ours, mut theirs) = duplex(1024);
            let mut ours = Coalescing::new(ours);
            let message = [IoSlice::new(b"head "), IoSlice::new(b"body ")];
            assert_eq!(ours.write_vectored(&message).await.unwrap(), 10);
            assert!(ours.flush().now_or_never().is_none());
            let mut read = [0; 64];
            assert!(theirs.read(&mut read).now_or_never().is_none());
            ours.write_all(trailers.as_bytes()).await.unwrap();
            ours.flush().now_or_never().expect("at once").unwrap();
            let bytes = theirs.read(&mut read).await.unwrap();
            assert_eq!(&read[..bytes], format!("head body {trailers}").as_bytes());
        }
    }

    #[tokio::test]
    async fn writes_of_any_size_arrive_in_order_through_a_narrow_stream_and_few_bytes_are_held() {
        let (ours, mut theirs) = duplex(100);
        let sent: Vec<u8> = (0..400_000).map(|n: u32| (n % 251) as u8).collect();
        let writing = async {
            let (mut ours, mut rest) = (Coalescing::new(ours), &sent[..]);
            let sizes = [
                2,
                700,
                5_000,
                9,
                COALESCED_BYTES_MAX,
                3 * COALESCED_BYTES_MAX,
            ];
            for size in sizes.into_iter().cycle() {
                let (head, body) = rest[..size.min(rest.len())].split_at(1);
                let slices = [IoSlice::new(head), IoSlice::new(body)];
                rest = &rest[ours.write_vectored(&slices).await.unwrap()..];
                assert!(ours.held.len() <= COALESCED_BYTES_MAX);
                if rest.is_empty() {
                    return ours.shutdown().await.unwrap();
                }
            }
        };
        let mut received = Vec::new();
        let ((), read) = tokio::join!(writing, theirs.read_to_end(&mut received));
        assert_eq!(read.unwrap(), sent.len());
        assert!(received == sent);
    }
}

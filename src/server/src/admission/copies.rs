//! Holds back a large reply to a read that its client has also sent to other nodes.
//!
//! A client cannot tell a silent node from a reply that is still on its way over a slow link. If every node sent its copy at once,
//! they would share that link, and none would arrive in time. The client cancels the other copies when it has one.
//!
//! Invariant: no byte changes, and a reply is held for at most three quarters of its deadline.

use super::deadline::header_ms;
use super::rules::only_reads;
use bytes::Bytes;
use http_body::Frame;
use rejoin_core::limits::{DEADLINE_DEFAULT_MS, DEADLINE_MAX_MS};
use rejoin_wire::copies::COPIES_HEADER;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;
use tonic::body::Body;

/// For the first repeat: the time that a byte takes at 4 Mbit/s. It doubles for each further one.
const HOLD_PER_BYTE: Duration = Duration::from_micros(2);
const DOUBLINGS_MAX: u32 = 16;

/// How long the reply to a repeated read is held.
#[derive(Debug, Clone, Copy)]
pub struct CopyHold {
    since: Instant,
    per_byte: Duration,
    longest: Duration,
}

impl CopyHold {
    /// None for a write, and for a read that is not a copy.
    pub fn of(request: &http::Request<Body>) -> Option<Self> {
        let header = request.headers().get(COPIES_HEADER)?;
        let copies: u32 = header.to_str().ok()?.parse().ok()?;
        let doublings = copies.checked_sub(1)?.min(DOUBLINGS_MAX);
        let asked_ms = header_ms(request.headers()).ok()?;
        let deadline_ms = asked_ms.unwrap_or(DEADLINE_DEFAULT_MS).min(DEADLINE_MAX_MS);
        only_reads(request.uri().path()).then(|| Self {
            since: Instant::now(),
            per_byte: HOLD_PER_BYTE * (1 << doublings),
            longest: Duration::from_millis(deadline_ms) * 3 / 4,
        })
    }

    pub fn apply(self, body: Body) -> Body {
        Body::new(HeldBody {
            body,
            hold: self,
            bytes: 0,
            first_message_bytes: None,
            held: None,
        })
    }

    fn release_at(self, bytes: u32) -> Instant {
        self.since + self.per_byte.saturating_mul(bytes).min(self.longest)
    }
}

/// The first message is held as a whole. The others of a stream follow at the same rate.
struct HeldBody {
    body: Body,
    hold: CopyHold,
    bytes: u32,
    first_message_bytes: Option<u32>,
    held: Option<(Bytes, Pin<Box<Sleep>>)>,
}

impl HeldBody {
    fn take(&mut self, data: Bytes) {
        // A gRPC message begins with a flag and its length.
        let length = data.first_chunk().map(|&[_, a, b, c, d]| [a, b, c, d]);
        let announced = length.map_or(0, u32::from_be_bytes);
        let first = *self.first_message_bytes.get_or_insert(announced);
        self.bytes = self.bytes.saturating_add(data.len() as u32);
        let release_at = self.hold.release_at(self.bytes.max(first));
        self.held = Some((data, Box::pin(sleep_until(release_at))));
    }
}

impl http_body::Body for HeldBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some((_, release)) = &mut self.held {
                ready!(release.as_mut().poll(cx));
                return Poll::Ready(self.held.take().map(|(data, _)| Ok(Frame::data(data))));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.take(data),
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end => return Poll::Ready(end),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.held.is_none() && self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::{BodyExt as _, StreamBody};

    fn hold(method: &str, copies: &str) -> Option<CopyHold> {
        let request = http::Request::post(format!("/rejoin.v1.Kv/{method}"))
            .header("grpc-timeout", "4S")
            .header(COPIES_HEADER, copies);
        CopyHold::of(&request.body(Body::empty()).unwrap())
    }

    #[test]
    fn a_copy_is_held_by_its_size_and_number_but_within_its_deadline() {
        let held_ms = |method, copies, bytes| {
            hold(method, copies).map(|hold| (hold.release_at(bytes) - hold.since).as_millis())
        };
        assert_eq!(held_ms("Get", "1", 1_000_000), Some(2_000));
        assert_eq!(held_ms("Scan", "3", 100_000), Some(800));
        assert_eq!(held_ms("ListKeys", "4000000000", u32::MAX), Some(3_000));
        for (method, copies) in [("Put", "1"), ("Get", "0"), ("Get", "many")] {
            assert_eq!(held_ms(method, copies, 1_000_000), None);
        }
    }

    #[tokio::test]
    async fn the_first_chunk_waits_for_the_whole_message_and_no_byte_changes() {
        let message = [&[0][..], &50_000_u32.to_be_bytes(), &vec![7; 50_000]].concat();
        let chunks = [&message[..9], &message[9..]].map(Bytes::copy_from_slice);
        let frames = chunks.map(|chunk| Ok::<_, Status>(Frame::data(chunk)));
        let hold = hold("Get", "1").unwrap();
        let mut body = hold.apply(Body::new(StreamBody::new(futures_util::stream::iter(
            frames,
        ))));
        let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert!(Instant::now() >= hold.release_at(50_000));
        let rest = body.collect().await.unwrap().to_bytes();
        assert_eq!([first, rest].concat(), message);
    }
}

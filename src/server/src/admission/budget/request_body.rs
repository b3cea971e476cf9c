//! An incoming request body, whose bytes count against its connection's budget as they arrive.
//!
//! Decodes no message, only finds where each begins: earlier messages of a stream belong to their consumer. Never waits: a
//! connection that exceeds its budget gets an error before the rest of the request arrives.
//!
//! Invariant: the bytes of a request are released when its response is built or, in a stream, with the next message.

use super::{ConnectionBudget, Reservation, of_arrival};
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

/// The reserved bytes of a request, shared by its body and the code that answers it.
#[derive(Clone, Default)]
pub struct RequestReservation {
    /// Guards the reservation; held only while it is updated.
    reservation: Arc<Mutex<Option<Reservation>>>,
}

/// The body of a request.
pub struct RequestBody {
    body: Body,
    account: Arc<ConnectionBudget>,
    held: RequestReservation,
    cuts: Cuts,
}

impl RequestBody {
    /// Counts the body against the request budget of a connection.
    pub fn of(body: Body, account: Arc<ConnectionBudget>, held: RequestReservation) -> Self {
        Self {
            body,
            account,
            held,
            cuts: Cuts::default(),
        }
    }

    fn count(&mut self, data: &Bytes) -> Result<(), Status> {
        let is_new = self.cuts.pass(data);
        let reservation = &self.held.reservation;
        let mut reservation = reservation.lock().unwrap_or_else(PoisonError::into_inner);
        if is_new {
            *reservation = None;
        }
        let more = self.account.try_reserve(data.len());
        let more = more.map_err(of_arrival)?;
        match reservation.as_mut() {
            Some(reservation) => reservation.add(more),
            None => *reservation = Some(more),
        }
        Ok(())
    }
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let come = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &come
            && let Some(data) = frame.data_ref()
            && let Err(status) = self.count(data)
        {
            return Poll::Ready(Some(Err(status)));
        }
        Poll::Ready(come)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Tracks where gRPC messages begin: each has a header of one flag byte and four length bytes.
#[derive(Default)]
struct Cuts {
    head: [u8; 5],
    /// Header bytes received so far.
    begun: usize,
    /// Message bytes still to come.
    left: usize,
}

impl Cuts {
    /// Consumes some bytes; returns whether a message begins in them.
    fn pass(&mut self, mut data: &[u8]) -> bool {
        let mut is_new = false;
        while !data.is_empty() {
            let here = self.left.min(data.len());
            self.left -= here;
            data = &data[here..];
            if data.is_empty() {
                break;
            }
            is_new |= self.begun == 0;
            let here = (self.head.len() - self.begun).min(data.len());
            self.head[self.begun..self.begun + here].copy_from_slice(&data[..here]);
            self.begun += here;
            data = &data[here..];
            if self.begun == self.head.len() {
                let [_, length @ ..] = self.head;
                (self.begun, self.left) = (0, u32::from_be_bytes(length) as usize);
            }
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::budget::{BudgetBounds, ListenerBudget};
    use http_body::Body as _;
    use std::future::poll_fn;
    use tonic::Code;

    fn message(bytes: usize) -> Vec<u8> {
        let head = (bytes as u32).to_be_bytes();
        [&[0], &head[..], &vec![7; bytes]].concat()
    }

    #[test]
    fn messages_are_told_apart_however_they_are_cut() {
        let stream = [message(300), message(0), message(1), message(70_000)].concat();
        for piece in [1, 2, 5, 7, 305, 311, 1_000, 80_000] {
            let mut cuts = Cuts::default();
            let begins: Vec<usize> = stream
                .chunks(piece)
                .enumerate()
                .filter_map(|(place, data)| cuts.pass(data).then_some(place * piece))
                .collect();
            let mut expected: Vec<usize> =
                [0, 305, 310, 316].map(|start| start / piece * piece).into();
            expected.dedup();
            assert_eq!(begins, expected, "in pieces of {piece}");
            assert_eq!((cuts.begun, cuts.left), (0, 0));
        }
    }

    /// Reads a stream of these chunks to its end; returns the count after each.
    async fn read(
        account: &Arc<ConnectionBudget>,
        pieces: Vec<Vec<u8>>,
    ) -> (Vec<usize>, Option<Status>) {
        let frames = pieces
            .into_iter()
            .map(|piece| Ok::<_, Status>(Bytes::from(piece)));
        let body = Body::new(Frames(frames.collect()));
        let mut arrival = RequestBody::of(body, Arc::clone(account), RequestReservation::default());
        let mut counted = Vec::new();
        while let Some(come) = poll_fn(|cx| Pin::new(&mut arrival).poll_frame(cx)).await {
            match come {
                Ok(_) => counted.push(account.bytes()),
                Err(status) => return (counted, Some(status)),
            }
        }
        (counted, None)
    }

    struct Frames(std::collections::VecDeque<Result<Bytes, Status>>);

    impl http_body::Body for Frames {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.pop_front().map(|data| data.map(Frame::data)))
        }
    }

    #[tokio::test]
    async fn a_stream_counts_for_its_latest_message_and_for_nothing_when_it_is_over() {
        let account = ListenerBudget::new("tests", BudgetBounds::REQUESTS).open();
        let first = message(1_000);
        let pieces = vec![first[..600].to_vec(), first[600..].to_vec(), message(10)];
        let (counted, refused) = read(&account, pieces).await;
        assert_eq!((counted, account.bytes()), (vec![600, 1_005, 15], 0));
        assert!(refused.is_none());
    }

    #[tokio::test]
    async fn a_connection_that_sends_too_much_is_told_before_all_of_it_has_come() {
        let account = ListenerBudget::new("tests", BudgetBounds::REQUESTS).open();
        let others = account.reserve(BudgetBounds::REQUESTS.connection_max);
        let whole = message(100_000);
        let pieces = whole.chunks(10_000).map(<[u8]>::to_vec).collect();
        let (counted, refused) = read(&account, pieces).await;
        let refused = refused.expect("there is no room");
        assert_eq!(
            (counted.len(), refused.code()),
            (0, Code::ResourceExhausted)
        );
        drop(others);
        assert_eq!(account.bytes(), 0);
    }
}

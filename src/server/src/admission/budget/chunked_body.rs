//! An outgoing response body, in chunks that report when they are dropped.
//!
//! HTTP/2 drops a chunk once it is written, or with its stream or its connection. Changes no byte.
//!
//! Invariant: a response stays reserved in full until its last chunk is dropped, since its chunks share one allocation; and a
//! stream is polled for more only when its connection has budget left, or holds nothing but messages queued in its streams.

use super::{ConnectionBudget, Reservation, Waiter};
use crate::admission::slots::OpenRequest;
use bytes::Bytes;
use http_body::Frame;
use rejoin_core::limits::transport::ANSWER_PIECE_BYTES;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

/// A unary response has a data frame and trailers; a response with more frames is a stream.
const FRAMES_OF_ONE_ANSWER: u32 = 2;

type BodyFrame = Result<Frame<Bytes>, Status>;

/// The body of a response.
pub struct ChunkedBody {
    /// Data that waits to be taken.
    rest: Option<(Bytes, Arc<Reservation>)>,
    /// A result that was already polled and is not data.
    made: Option<BodyFrame>,
    body: Body,
    account: Arc<ConnectionBudget>,
    frames: u32,
    waiter: Option<Waiter>,
    /// The request being answered; while it is held, its connection is not idle.
    pub(super) request: Option<OpenRequest>,
}

impl ChunkedBody {
    /// A response whose first data is produced and reserved.
    pub fn of(
        data: Bytes,
        reservation: Reservation,
        body: Body,
        account: &Arc<ConnectionBudget>,
    ) -> Self {
        Self {
            rest: Some((data, Arc::new(reservation))),
            ..Self::after(None, body, account)
        }
    }

    /// A response without data so far.
    pub fn after(made: Option<BodyFrame>, body: Body, account: &Arc<ConnectionBudget>) -> Self {
        Self {
            rest: None,
            made,
            body,
            account: Arc::clone(account),
            frames: 1,
            waiter: None,
            request: None,
        }
    }

    fn next_piece(&mut self) -> Option<Bytes> {
        let (data, reservation) = self.rest.as_mut()?;
        let bytes = data.split_to(data.len().min(ANSWER_PIECE_BYTES));
        let reservation = Arc::clone(reservation);
        if data.is_empty() {
            self.rest = None;
        }
        Some(Bytes::from_owner(Piece { bytes, reservation }))
    }
}

impl http_body::Body for ChunkedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<BodyFrame>> {
        if let Some(piece) = self.next_piece() {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if let Some(made) = self.made.take() {
            return Poll::Ready(Some(made));
        }
        let this = &mut *self;
        if this.frames >= FRAMES_OF_ONE_ANSWER {
            ready!(this.account.poll_room(cx, &mut this.waiter));
        }
        let made = ready!(Pin::new(&mut this.body).poll_frame(cx));
        this.frames = this.frames.saturating_add(1);
        let data = match made {
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) => data,
                Err(frame) => return Poll::Ready(Some(Ok(frame))),
            },
            other => return Poll::Ready(other),
        };
        let reservation = Arc::new(this.account.reserve(data.len()));
        this.rest = Some((data, reservation));
        Poll::Ready(this.next_piece().map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_none() && self.made.is_none() && self.body.is_end_stream()
    }
}

/// One chunk of a response.
struct Piece {
    bytes: Bytes,
    reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.reservation.account().note_move();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::budget::{BudgetBounds, ListenerBudget};
    use http_body::Body as _;
    use std::future::poll_fn;

    #[tokio::test]
    async fn an_answer_is_whole_in_its_pieces_and_reserved_until_the_last_of_them_is_gone() {
        let account = ListenerBudget::new("clients", BudgetBounds::CLIENTS).open();
        let data: Bytes = (0..3 * ANSWER_PIECE_BYTES + 7)
            .map(|place| place as u8)
            .collect();
        let reservation = account.reserve(data.len());
        let mut pieces = ChunkedBody::of(data.clone(), reservation, Body::empty(), &account);
        let mut taken = Vec::new();
        assert!(!pieces.is_end_stream());
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut pieces).poll_frame(cx)).await {
            let piece = frame.expect("no error").into_data().expect("data");
            assert!(piece.len() <= ANSWER_PIECE_BYTES);
            taken.push(piece);
        }
        assert!(pieces.is_end_stream());
        assert_eq!((taken.len(), taken.concat()), (4, data.to_vec()));
        drop(pieces);
        let begun = account.moves();
        for piece in taken {
            assert_eq!(account.bytes(), data.len());
            drop(piece);
        }
        assert_eq!((account.bytes(), account.moves()), (0, begun + 4));
    }
}

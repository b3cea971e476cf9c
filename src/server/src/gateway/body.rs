//! Reads the body of an HTTP request: whole, or line by line.
//!
//! Parses nothing. The call that the body is read for bounds the time.
//!
//! Invariant: buffered bytes are copies, are bounded, and count against the connection's budget for arriving requests.

use crate::admission::budget::{ConnectionBudget, Reservation, of_arrival};
use crate::reason::Reason;
use crate::status;
use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt as _};
use rejoin_core::limits::VALUE_BYTES_MAX;
use std::sync::Arc;
use tonic::Status;

/// Bytes of a JSON request, or of a line of a batch: room for the largest value in base64, and for text with many escapes.
pub const JSON_BYTES_MAX: usize = 3 * VALUE_BYTES_MAX;

/// A body that is being read.
pub struct BodyReader {
    chunks: BodyDataStream,
    account: Arc<ConnectionBudget>,
    buffer: Vec<u8>,
    /// Where the bytes that were not handed out yet begin.
    start: usize,
    reservation: Option<Reservation>,
}

impl BodyReader {
    pub fn new(body: Body, account: Arc<ConnectionBudget>) -> Self {
        Self {
            chunks: body.into_data_stream(),
            account,
            buffer: Vec::new(),
            start: 0,
            reservation: None,
        }
    }

    /// All of the body, if it has at most `bytes_max`.
    pub async fn whole(mut self, bytes_max: usize) -> Result<Bytes, Status> {
        while self.fill().await? {
            if self.buffer.len() > bytes_max {
                return Err(status::body_too_large("the body", bytes_max));
            }
        }
        Ok(self.buffer.into())
    }

    /// The lines that are not blank; an error is the last item.
    pub fn lines(self) -> impl Stream<Item = Result<Vec<u8>, Status>> {
        stream::try_unfold(self, async |mut reader| {
            while let Some(line) = reader.line().await? {
                if !line.trim_ascii().is_empty() {
                    return Ok(Some((line, reader)));
                }
            }
            Ok(None)
        })
    }

    async fn line(&mut self) -> Result<Option<Vec<u8>>, Status> {
        let mut searched = 0;
        loop {
            let rest = &self.buffer[self.start..];
            let end = rest[searched..].iter().position(|byte| *byte == b'\n');
            searched = end.map_or(rest.len(), |end| searched + end);
            if searched > JSON_BYTES_MAX {
                return Err(status::body_too_large("a line", JSON_BYTES_MAX));
            }
            if end.is_some() {
                return Ok(Some(self.take(searched + 1)));
            }
            if !self.fill().await? {
                return Ok((searched > 0).then(|| self.take(searched)));
            }
        }
    }

    fn take(&mut self, bytes: usize) -> Vec<u8> {
        self.start += bytes;
        self.buffer[self.start - bytes..self.start].to_vec()
    }

    /// Appends the next chunk; false at the end of the body.
    async fn fill(&mut self) -> Result<bool, Status> {
        if self.start > 0 {
            self.buffer = self.buffer.split_off(self.start);
            self.start = 0;
            self.reserve()?;
        }
        let Some(chunk) = self.chunks.next().await else {
            return Ok(false);
        };
        self.buffer.extend_from_slice(&chunk.map_err(broken)?);
        self.reserve()?;
        Ok(true)
    }

    fn reserve(&mut self) -> Result<(), Status> {
        self.reservation = None;
        let requests = self.account.requests();
        let reserved = requests.map(|requests| requests.try_reserve(self.buffer.capacity()));
        self.reservation = reserved.transpose().map_err(of_arrival)?;
        Ok(())
    }
}

/// A body that did not arrive whole.
pub fn broken(error: axum::Error) -> Status {
    status::invalid(Reason::BadMessage, format!("the body broke off: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::budget::{BudgetBounds, ListenerBudget};
    use futures_util::TryStreamExt as _;
    use std::convert::Infallible;

    fn reader(chunks: Vec<Vec<u8>>) -> BodyReader {
        let chunks = stream::iter(chunks).map(Ok::<_, Infallible>);
        let account = ListenerBudget::new("tests", BudgetBounds::CLIENTS).open();
        BodyReader::new(Body::from_stream(chunks), account)
    }

    #[tokio::test]
    async fn lines_are_the_same_wherever_the_chunks_end() {
        let text = b"one\n\n \r\ntwo\r\nthree";
        for size in 1..=text.len() {
            let chunks = text.chunks(size).map(<[u8]>::to_vec).collect();
            let lines: Vec<Vec<u8>> = reader(chunks).lines().try_collect().await.expect("lines");
            assert_eq!(lines, [&b"one\n"[..], b"two\r\n", b"three"], "{size}");
        }
    }

    #[tokio::test]
    async fn a_line_without_end_and_a_body_beyond_its_limit_are_refused() {
        let endless = vec![vec![b'x'; VALUE_BYTES_MAX]; 4];
        let lines: Result<Vec<Vec<u8>>, Status> = reader(endless).lines().try_collect().await;
        assert!(lines.is_err());
        assert!(reader(vec![vec![0; 3]; 2]).whole(5).await.is_err());
        assert!(reader(vec![vec![0; 3]; 2]).whole(6).await.is_ok());
    }
}

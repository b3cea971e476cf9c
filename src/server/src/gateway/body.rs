//! Reads the body of an HTTP request: whole, in chunks, or line by line.
//!
//! Parses nothing, and refuses a body whose headers say that its bytes are not the content itself.
//!
//! Invariant: buffered bytes are copies, are bounded, and count against the connection's budget for arriving requests.

use super::metadata::timeout_of;
use super::problem::Problem;
use crate::admission::budget::{ConnectionBudget, Reservation, of_arrival};
use crate::admission::connection::Arrived;
use crate::reason::{Outcome, Reason};
use crate::status;
use axum::body::{Body, BodyDataStream};
use axum::extract::{FromRequest, Request};
use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use futures_util::stream::{self, Stream, StreamExt as _};
use http::header::{self, HeaderMap, HeaderValue};
use rejoin_core::limits::{DEADLINE_DEFAULT_MS, VALUE_BYTES_MAX};
use rejoin_system::running_time;
use rejoin_system::text::TextError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

/// Bytes of a JSON request, or of a line of a batch: room for the largest value in base64, and for text with many escapes.
pub const JSON_BYTES_MAX: usize = 3 * VALUE_BYTES_MAX;
/// The time for a whole body. Less than the listener's own timeout, which cannot know that nothing was stored.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(50);
/// A client that has set no deadline may send slowly, but may not stop for longer than the default one.
const SILENCE_MAX: Duration = Duration::from_millis(DEADLINE_DEFAULT_MS);
/// The longest byte order mark.
const MARK_BYTES_MAX: usize = 3;
/// Headers that name a transformation of the body, each with the values that leave it as it is.
const CODINGS: [(&str, &[&str]); 3] = [
    ("content-encoding", &["identity"]),
    ("transfer-encoding", &["chunked", "identity"]),
    ("content-transfer-encoding", &["binary", "8bit", "7bit"]),
];

/// A body that is being read.
pub struct BodyReader {
    chunks: BodyDataStream,
    account: Arc<ConnectionBudget>,
    length: Option<usize>,
    received: usize,
    expects_continue: bool,
    /// The deadline, if the request has set one.
    until: Option<Instant>,
    buffer: Vec<u8>,
    /// Where the bytes that were not handed out yet begin.
    start: usize,
    reservation: Option<Reservation>,
}

/// A line of a body.
#[derive(Debug, PartialEq)]
pub struct BodyLine {
    /// Counted from 1, blank lines included.
    pub number: usize,
    pub text: String,
}

impl<S: Sync> FromRequest<S> for BodyReader {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        if parts.headers.contains_key(header::CONTENT_RANGE) {
            let error = "Content-Range is not supported; send the whole body in one request";
            return Err(status::invalid(Reason::BadHeader, error).into());
        }
        if let Err(refusal) = check_codings(&parts.headers) {
            let accepted = [(
                header::ACCEPT_ENCODING,
                HeaderValue::from_static("identity"),
            )];
            return Err(Problem::from(refusal).with(HeaderMap::from_iter(accepted)));
        }
        let arrived = parts.extensions.get::<Arrived>();
        let account = Arc::clone(&arrived.ok_or_else(status::uncounted)?.account);
        let expectation = parts.headers.get(header::EXPECT);
        Ok(Self {
            expects_continue: expectation
                .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue")),
            until: timeout_of(&parts.headers)?.map(|timeout| Instant::now() + timeout),
            ..Self::new(body, account)
        })
    }
}

impl BodyReader {
    fn new(body: Body, account: Arc<ConnectionBudget>) -> Self {
        let length = http_body::Body::size_hint(&body).exact();
        Self {
            chunks: body.into_data_stream(),
            account,
            length: length.map(|length| usize::try_from(length).unwrap_or(usize::MAX)),
            received: 0,
            expects_continue: false,
            until: None,
            buffer: Vec::new(),
            start: 0,
            reservation: None,
        }
    }

    /// The `Content-Length`.
    pub fn length(&self) -> Option<usize> {
        self.length
    }

    /// The length of a body that its client holds back until it gets `100 Continue`, which the first read sends.
    pub fn awaiting_continue(&self) -> Option<usize> {
        self.length.filter(|_| self.expects_continue)
    }

    /// All of the body, if it has at most `bytes_max`.
    pub async fn whole(mut self, bytes_max: usize) -> Result<Bytes, Status> {
        // A client that is already sending may miss an early answer, so a body that is only a little too large is still read.
        let tolerated = if self.expects_continue {
            bytes_max
        } else {
            2 * bytes_max
        };
        if self.length.is_some_and(|length| length > tolerated) {
            return Err(status::body_too_large("the body", bytes_max));
        }
        let reading = async {
            while self.fill_unless_silent().await? {
                if self.buffer.len() > bytes_max {
                    return Err(status::body_too_large("the body", bytes_max));
                }
            }
            Ok(())
        };
        timeout(RECEIVE_TIMEOUT, reading)
            .await
            .map_err(|_| too_slow())??;
        Ok(self.buffer.into())
    }

    /// The body as it arrives; an error is the last item.
    pub fn chunks(self) -> impl Stream<Item = Result<Bytes, Status>> {
        stream::try_unfold(self, async |mut reader| {
            let chunk = reader.next_chunk().await?;
            Ok(chunk.map(|chunk| (chunk, reader)))
        })
    }

    /// The lines that are not blank; an error is the last item.
    pub fn lines(self) -> impl Stream<Item = Result<BodyLine, Status>> {
        stream::try_unfold((self, None, 0), async |(mut reader, known, mut number)| {
            let encoding = match known {
                Some(encoding) => encoding,
                None => reader.encoding().await?,
            };
            while let Some(bytes) = reader.line(line_feed(encoding), number + 1).await? {
                number += 1;
                let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes);
                let text = text.ok_or_else(|| {
                    not_text(TextError {
                        line: number,
                        encoding: encoding.name(),
                    })
                })?;
                // Files that were concatenated have a byte order mark at the start of each.
                let text = text
                    .trim_start_matches('\u{feff}')
                    .trim_ascii_end()
                    .to_owned();
                if !text.is_empty() {
                    let line = BodyLine { number, text };
                    return Ok(Some((line, (reader, Some(encoding), number))));
                }
            }
            Ok(None)
        })
    }

    /// Consumes the byte order mark, if there is one.
    async fn encoding(&mut self) -> Result<&'static Encoding, Status> {
        while self.buffer.len() < MARK_BYTES_MAX && self.fill().await? {}
        let (encoding, mark) = Encoding::for_bom(&self.buffer).unwrap_or((UTF_8, 0));
        self.start = mark;
        Ok(encoding)
    }

    async fn line(&mut self, line_feed: &[u8], number: usize) -> Result<Option<Vec<u8>>, Status> {
        let unit = line_feed.len();
        let mut searched = 0;
        loop {
            let rest = &self.buffer[self.start..];
            let end = rest[searched..]
                .chunks_exact(unit)
                .position(|one| one == line_feed);
            searched = end.map_or(rest.len() - rest.len() % unit, |end| searched + end * unit);
            if searched > JSON_BYTES_MAX {
                return Err(status::body_too_large(
                    &format!("line {number}"),
                    JSON_BYTES_MAX,
                ));
            }
            if end.is_some() {
                return Ok(Some(self.take(searched + unit)));
            }
            if !self.fill().await? {
                let left = self.buffer.len() - self.start;
                return Ok((left > 0).then(|| self.take(left)));
            }
        }
    }

    fn take(&mut self, bytes: usize) -> Vec<u8> {
        self.start += bytes;
        self.buffer[self.start - bytes..self.start].to_vec()
    }

    async fn fill_unless_silent(&mut self) -> Result<bool, Status> {
        if self.until.is_some() {
            return self.fill().await;
        }
        running_time::timeout(SILENCE_MAX, self.fill())
            .await
            .map_err(|_| too_slow())?
    }

    /// Appends the next chunk; false at the end of the body.
    async fn fill(&mut self) -> Result<bool, Status> {
        if self.start > 0 {
            self.buffer = self.buffer.split_off(self.start);
            self.start = 0;
            self.reserve()?;
        }
        let Some(chunk) = self.next_chunk().await? else {
            return Ok(false);
        };
        self.buffer.extend_from_slice(&chunk);
        self.reserve()?;
        Ok(true)
    }

    async fn next_chunk(&mut self) -> Result<Option<Bytes>, Status> {
        let chunk = match self.until {
            Some(until) => timeout_at(until, self.chunks.next())
                .await
                .map_err(|_| too_slow())?,
            None => self.chunks.next().await,
        };
        let chunk = chunk.transpose().map_err(cut_off)?;
        self.received += chunk.as_ref().map_or(0, Bytes::len);
        match self.length {
            Some(length) if chunk.is_none() && self.received != length => Err(cut_off(
                format_args!("it has {} of {length} bytes", self.received),
            )),
            _ => Ok(chunk),
        }
    }

    fn reserve(&mut self) -> Result<(), Status> {
        self.reservation = None;
        let requests = self.account.requests();
        let reserved = requests.map(|requests| requests.try_reserve(self.buffer.capacity()));
        self.reservation = reserved.transpose().map_err(of_arrival)?;
        Ok(())
    }
}

/// A body that is neither UTF-8 nor UTF-16.
pub fn not_text(error: TextError) -> Status {
    status::invalid(Reason::BadJson, error)
}

fn cut_off(why: impl std::fmt::Display) -> Status {
    let error = format!("the request body was cut off: {why}");
    status::invalid(Reason::BadMessage, error)
}

fn line_feed(encoding: &Encoding) -> &'static [u8] {
    if encoding == UTF_16LE {
        b"\n\0"
    } else if encoding == UTF_16BE {
        b"\0\n"
    } else {
        b"\n"
    }
}

fn too_slow() -> Status {
    let error = "the deadline passed before the whole body had arrived; send it again, with a longer Rejoin-Timeout if the link is slow";
    status::expired(error, Some(Outcome::NotStored))
}

fn check_codings(headers: &HeaderMap) -> Result<(), Status> {
    for (name, harmless) in CODINGS {
        for value in headers.get_all(name) {
            let codings = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
            let is_harmless = |coding: &str| coding.is_empty() || harmless.contains(&coding);
            if !codings.split(',').map(str::trim).all(is_harmless) {
                let error = format!(
                    "`{name}: {codings}` is not supported; send the body without that coding"
                );
                return Err(status::invalid(Reason::UnsupportedBody, error));
            }
        }
    }
    Ok(())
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
    async fn lines_are_the_same_in_every_encoding_and_wherever_the_chunks_end() {
        // In UTF-16, each of the last two characters has the byte of a line feed.
        let text = "one\n\n \r\ntwo\r\n\u{a05}\u{10a}";
        let expected = [(1, "one"), (4, "two"), (5, "\u{a05}\u{10a}")];
        let expected = expected.map(|(number, text)| BodyLine {
            number,
            text: text.to_owned(),
        });
        let marked = format!("\u{feff}{text}");
        let little = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        let big = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_be_bytes));
        for bytes in [text.as_bytes(), marked.as_bytes(), &little[..], &big[..]] {
            for size in 1..=bytes.len() {
                let chunks = bytes.chunks(size).map(<[u8]>::to_vec).collect();
                let lines: Vec<BodyLine> =
                    reader(chunks).lines().try_collect().await.expect("lines");
                assert_eq!(lines, expected, "{bytes:?} in chunks of {size}");
            }
        }
    }

    #[tokio::test]
    async fn body_that_ends_before_its_announced_length_is_refused_however_it_is_read() {
        let short = || BodyReader {
            length: Some(9),
            ..reader(vec![b"one\ntw".to_vec()])
        };
        assert!(short().whole(100).await.is_err());
        assert!(short().chunks().try_collect::<Vec<_>>().await.is_err());
        let lines = short().lines().map(|line| line.ok().map(|line| line.text));
        assert_eq!(
            lines.collect::<Vec<_>>().await,
            [Some("one".to_owned()), None]
        );
    }

    #[tokio::test]
    async fn a_line_without_end_and_a_body_beyond_its_limit_are_refused() {
        let endless = vec![vec![b'x'; VALUE_BYTES_MAX]; 4];
        let lines: Result<Vec<BodyLine>, Status> = reader(endless).lines().try_collect().await;
        assert!(lines.is_err());
        assert!(reader(vec![vec![0; 3]; 2]).whole(5).await.is_err());
        assert!(reader(vec![vec![0; 3]; 2]).whole(6).await.is_ok());
    }
}

//! A gRPC call of this node's own services, made for an HTTP request and on its connection's account.
//!
//! Knows no method and no JSON.
//!
//! Invariant: a request message is produced only when its service asks for it, which is after the caller was authenticated. So a
//! handler that reads the HTTP body inside that future reads no byte of a stranger.

use super::metadata::{passed_in, passed_out, set_timeout, timeout_of};
use super::problem::Problem;
use crate::admission::connection::Arrived;
use crate::admission::pauses::Arrival;
use crate::reason::{Outcome, Reason};
use crate::status;
use axum::extract::FromRequestParts;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use http::HeaderMap;
use http::request::Parts;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use rejoin_core::limits::{DEADLINE_DEFAULT_MS, GET_BYTES_MAX};
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tonic::body::Body;
use tonic::codec::{DecodeBuf, Decoder};
use tonic::{Code, Status, Streaming};
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

/// The gRPC services with all their admission layers.
pub type Backend = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// What an HTTP request needs to call the services.
pub struct GrpcCall {
    backend: Backend,
    arrived: Arrived,
    arrival: Arrival,
    timeout: Option<Duration>,
    headers: HeaderMap,
}

/// The answer of a method: one message or a stream of them, and the headers for the HTTP response.
pub struct Answered<T> {
    pub headers: HeaderMap,
    pub content: T,
}

impl<T> Answered<T> {
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Answered<U> {
        Answered {
            headers: self.headers,
            content: convert(self.content),
        }
    }
}

/// Encoded messages; an error is the last item.
pub type Messages = BoxStream<'static, Result<Bytes, Status>>;

impl FromRequestParts<Backend> for GrpcCall {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, backend: &Backend) -> Result<Self, Problem> {
        let headers = passed_in(&parts.headers)?;
        let arrived = parts.extensions.get::<Arrived>().cloned();
        let arrived = arrived.ok_or_else(status::uncounted)?;
        Ok(Self {
            backend: backend.clone(),
            arrival: Arc::clone(&arrived.delay).arrival(),
            arrived,
            timeout: timeout_of(&parts.headers)?,
            headers,
        })
    }
}

impl GrpcCall {
    /// Makes a read that prepares a write, and takes the time that has passed from the deadline of that write.
    pub async fn read_before_write<P: Message + Default>(
        &mut self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<P, Status> {
        let answered = self.ask(method, request).await.map_err(not_stored)?;
        let left = match self.timeout {
            Some(timeout) => timeout.saturating_sub(self.arrival.earliest().elapsed()),
            None => {
                Duration::from_millis(DEADLINE_DEFAULT_MS).saturating_sub(self.arrival.paused())
            }
        };
        if left.as_millis() == 0 {
            let error = "the deadline passed before the write began";
            return Err(status::expired(error, Some(Outcome::NotStored)));
        }
        if self.timeout.is_some() {
            set_timeout(&mut self.headers, left);
        }
        Ok(answered.content)
    }

    /// Calls a unary method, named as in `Kv/Get`, with a message that is already there.
    pub async fn ask<P: Message + Default>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<Answered<P>, Status> {
        self.unary(method, ready(Ok(request))).await
    }

    /// Calls a unary method with a message that is still to be read.
    pub async fn unary<P: Message + Default>(
        &self,
        method: &str,
        request: impl Future<Output = Result<impl Message, Status>> + Send + 'static,
    ) -> Result<Answered<P>, Status> {
        let Answered { headers, content } = self.open(method, stream::once(request)).await?;
        let content = decoded(last(content).await?)?;
        Ok(Answered { headers, content })
    }

    /// Calls any method. An error among the requests ends the call with that error.
    pub async fn open(
        &self,
        method: &str,
        requests: impl Stream<Item = Result<impl Message, Status>> + Send + 'static,
    ) -> Result<Answered<Messages>, Status> {
        let frames = requests.map_ok(|message| Frame::data(framed(&message)));
        let request = http::Request::post(format!("/rejoin.v1.{method}"));
        let request = request.body(Body::new(StreamBody::new(frames)));
        let mut request = request.map_err(|_| status::no_such_method())?;
        *request.headers_mut() = self.headers.clone();
        request.extensions_mut().insert(self.arrived.clone());
        let Ok(response) = self.backend.clone().oneshot(request).await;
        let (parts, body) = response.into_parts();
        if let Some(status) = Status::from_header_map(&parts.headers)
            && status.code() != Code::Ok
        {
            return Err(status);
        }
        let messages = Streaming::new_response(Raw, body, parts.status, None, Some(GET_BYTES_MAX));
        Ok(Answered {
            headers: passed_out(&parts.headers),
            content: messages.boxed(),
        })
    }
}

/// The error of a read has no outcome, but the write that waited for it needs one.
fn not_stored(error: Status) -> Status {
    let item = status::of_item(&error);
    match Reason::from_name(&item.reason) {
        Some(reason) if item.outcome != Outcome::NotStored.as_str() => {
            let mut refusal =
                status::new(error.code(), reason, Some(Outcome::NotStored), item.message);
            *refusal.metadata_mut() = error.metadata().clone();
            refusal
        }
        _ => error,
    }
}

/// The last message of an answer, which for a unary method is the only one.
pub async fn last(messages: Messages) -> Result<Bytes, Status> {
    let last = messages.try_fold(None, |_, message| ready(Ok(Some(message))));
    last.await?
        .ok_or_else(|| status::broken("the method ended without an answer"))
}

/// A message of one of this node's services.
pub fn decoded<P: Message + Default>(bytes: Bytes) -> Result<P, Status> {
    P::decode(bytes).map_err(status::broken)
}

/// A message behind gRPC's flag and length.
fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(5 + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    message.encode(&mut frame).expect("the buffer grows");
    frame.freeze()
}

/// Leaves each message encoded.
struct Raw;

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

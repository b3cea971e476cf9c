//! The two forms in which the HTTP API sends a stream: JSON lines, and server-sent events.
//!
//! Invariant: a stream that fails after its status was sent ends with an item that holds the problem.

use super::json::line;
use super::problem::Problem;
use axum::body::Body;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::{Stream, StreamExt as _};
use http::header;
use serde::Serialize;
use std::convert::Infallible;
use tonic::Status;

pub const JSON_LINES: &str = "application/x-ndjson";
pub const EVENT_STREAM: &str = "text/event-stream";
/// Tells nginx, and proxies that follow it, to pass each item on at once instead of filling a buffer.
const UNBUFFERED: [(&str, &str); 1] = [("x-accel-buffering", "no")];

/// The last line of a stream that has failed.
#[derive(Serialize)]
struct FailureJson {
    error: Problem,
}

/// One line for each item.
pub fn lines(
    items: impl Stream<Item = Result<impl Serialize, Status>> + Send + 'static,
) -> Response {
    let lines = items.map(|item| {
        Ok::<_, Infallible>(match item {
            Ok(item) => line(&item),
            Err(status) => line(&FailureJson {
                error: status.into(),
            }),
        })
    });
    let content_type = [(header::CONTENT_TYPE, JSON_LINES)];
    (content_type, UNBUFFERED, Body::from_stream(lines)).into_response()
}

/// The events, with a comment every 15 s: it keeps proxies from closing the stream, and finds out that a client is gone.
pub fn events(events: impl Stream<Item = Result<Event, Status>> + Send + 'static) -> Response {
    let failure = |status| event(&Problem::from(status)).event("error");
    let events = events.map(move |event| Ok::<_, Infallible>(event.unwrap_or_else(failure)));
    (UNBUFFERED, Sse::new(events).keep_alive(KeepAlive::new())).into_response()
}

/// An event whose data is JSON.
pub fn event(data: &impl Serialize) -> Event {
    Event::default().data(line(data).trim_end())
}

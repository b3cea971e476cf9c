//! Ends the open streams of clients when the node stops.
//!
//! An idle request stream would keep its connection open and delay the shutdown. Once the node stops, each request stream that
//! waits for its client ends with `UNAVAILABLE`; requests that have arrived are answered first, so that the client learns their
//! outcome. Long responses that can be resumed are cut off. A stream of pipelined calls closes by itself.
//!
//! Invariant: a body passes on every byte that arrived before its end, and changes none.

use super::rules::PIPELINE;
use crate::reason::Outcome;
use crate::status;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Fuse};
use http_body::{Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;

/// Response streams that last as long as there is data to send. Their clients resume or restart them.
const CUT: [&str; 4] = [
    "/rejoin.v1.Buckets/Plan",
    "/rejoin.v1.Plugins/Upload",
    "/rejoin.v1.Plugins/Unmerge",
    "/rejoin.v1.Backups/Read",
];

/// How the response to a request ends when the node stops.
pub struct ResponseEnd(Option<watch::Receiver<bool>>);

impl ResponseEnd {
    pub fn apply(self, response: http::Response<Body>) -> http::Response<Body> {
        match self.0 {
            Some(stopping) => {
                response.map(|body| ending(body, stopping, Outcome::Unknown, Ends::AtOnce))
            }
            None => response,
        }
    }
}

/// Makes the body of a request end when the node stops.
pub fn end_with_node(
    request: &mut http::Request<Body>,
    stopping: &watch::Receiver<bool>,
) -> ResponseEnd {
    let path = request.uri().path();
    if path == PIPELINE {
        return ResponseEnd(None);
    }
    let outcome = if path.ends_with("/Restore") {
        Outcome::Unknown // Applies to earlier records; a repeated restore finds them done.
    } else {
        Outcome::NotStored
    };
    let response_end = ResponseEnd(CUT.contains(&path).then(|| stopping.clone()));
    let body = std::mem::take(request.body_mut());
    *request.body_mut() = ending(body, stopping.clone(), outcome, Ends::WhenItWaits);
    response_end
}

/// Wraps a body so that it ends with the node.
fn ending(body: Body, stopping: watch::Receiver<bool>, outcome: Outcome, ends: Ends) -> Body {
    Body::new(ClosingBody {
        body,
        outcome,
        ends,
        stopping,
        stopped: None,
    })
}

/// When an open body ends during shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ends {
    WhenItWaits,
    AtOnce,
}

/// A request or response body that ends when the node stops.
struct ClosingBody {
    body: Body,
    outcome: Outcome,
    ends: Ends,
    stopping: watch::Receiver<bool>,
    /// Made when it is first needed, because most bodies never wait.
    stopped: Option<Fuse<BoxFuture<'static, ()>>>,
}

impl ClosingBody {
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let stopped = self.stopped.get_or_insert_with(|| {
            let mut stopping = self.stopping.clone();
            // A dropped sender also means stop.
            async move { drop(stopping.wait_for(|stop| *stop).await) }
                .boxed()
                .fuse()
        });
        stopped
            .poll_unpin(cx)
            .map(|()| Some(Err(status::stopping(self.outcome))))
    }
}

impl http_body::Body for ClosingBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ends == Ends::AtOnce
            && let Poll::Ready(end) = self.poll_end(cx)
        {
            return Poll::Ready(end);
        }
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        self.poll_end(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

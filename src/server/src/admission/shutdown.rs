//! The layer that ends the open streams of clients when the node stops.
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
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

/// Response streams that last as long as there is data to send. Their clients resume or restart them.
const CUT: [&str; 3] = [
    "/rejoin.v1.Plugins/Upload",
    "/rejoin.v1.Plugins/Unmerge",
    "/rejoin.v1.Backups/Read",
];

/// Ends the streams of requests of a listener when the node stops.
#[derive(Clone)]
pub struct ShutdownLayer {
    pub stopping: watch::Receiver<bool>,
}

impl<S> Layer<S> for ShutdownLayer {
    type Service = ClosingServices<S>;

    fn layer(&self, inner: S) -> ClosingServices<S> {
        ClosingServices {
            inner,
            stopping: self.stopping.clone(),
        }
    }
}

/// Services whose streams of requests end with the node.
#[derive(Clone)]
pub struct ClosingServices<S> {
    inner: S,
    stopping: watch::Receiver<bool>,
}

type Answering<E> = Pin<Box<dyn Future<Output = Result<http::Response<Body>, E>> + Send>>;

impl<S> Service<http::Request<Body>> for ClosingServices<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Answering<S::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let path = request.uri().path();
        if path == PIPELINE {
            return Box::pin(self.inner.call(request));
        }
        let outcome = match path.ends_with("/Restore") {
            true => Outcome::Unknown, // Applies to earlier records; a repeated restore finds them done.
            false => Outcome::NotStored,
        };
        let is_cut = CUT.contains(&path);
        let cut = is_cut.then(|| ending(self.stopping.clone(), Outcome::Unknown, Ends::AtOnce));
        let ends = ending(self.stopping.clone(), outcome, Ends::WhenItWaits);
        let answering = self.inner.call(request.map(ends));
        Box::pin(async move {
            let response = answering.await?;
            Ok(match cut {
                Some(ends) => response.map(ends),
                None => response,
            })
        })
    }
}

/// Wraps a body so that it ends with the node.
fn ending(
    mut stopping: watch::Receiver<bool>,
    outcome: Outcome,
    ends: Ends,
) -> impl FnOnce(Body) -> Body {
    move |body| {
        Body::new(ClosingBody {
            body,
            outcome,
            ends,
            // A dropped sender also means stop.
            stopped: async move { drop(stopping.wait_for(|stop| *stop).await) }
                .boxed()
                .fuse(),
        })
    }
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
    stopped: Fuse<BoxFuture<'static, ()>>,
}

impl ClosingBody {
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let stopped = Pin::new(&mut self.stopped).poll(cx);
        stopped.map(|()| Some(Err(status::stopping(self.outcome))))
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

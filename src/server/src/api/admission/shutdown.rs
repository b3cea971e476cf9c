//! The layer that ends what clients hold open when their node stops.
//!
//! A stream of requests that has nothing more to say would keep its connection, and with it the stop, waiting. Once the
//! node stops, each stream of requests that waits for its client ends with `UNAVAILABLE`; what has arrived is taken and
//! answered first, so that whoever is in the middle of something learns what became of it. Long answers that can be asked for again
//! from where they ended are cut. Knows no service but those by name.
//!
//! Invariant: a body passes on every byte that arrived before its end, and changes none.

use crate::api::status;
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

/// Streams of answers that go on for as long as there is something to tell. Their clients go on where they ended, or begin anew.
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
        let outcome = match path.ends_with("/Restore") {
            true => "unknown", // Of what came before; a restore that begins again finds it done.
            false => "not-stored",
        };
        let is_cut = CUT.contains(&path);
        let cut = is_cut.then(|| ending(self.stopping.clone(), "unknown", Ends::AtOnce));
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

/// What makes a body one that ends with the node.
fn ending(
    mut stopping: watch::Receiver<bool>,
    outcome: &'static str,
    ends: Ends,
) -> impl FnOnce(Body) -> Body {
    move |body| {
        Body::new(ClosingBody {
            body,
            outcome,
            ends,
            // Without its sender the node is gone, and it is time to end as well.
            stopped: async move { drop(stopping.wait_for(|stop| *stop).await) }
                .boxed()
                .fuse(),
        })
    }
}

/// When a body ends that is open while the node stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ends {
    WhenItWaits,
    AtOnce,
}

/// What a client sends or is sent, until the node stops.
struct ClosingBody {
    body: Body,
    outcome: &'static str,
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

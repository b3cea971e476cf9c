//! Counts the request and response bytes of all services, for `step` and as the layer of the peer listener.
//!
//! A request is refused before any work is done for it. A read-only request that was admitted along with too many others may also
//! be refused after its response is built; a write always gets its outcome. Decodes no message.
//!
//! Invariant: a request proceeds only with `Arrived` and its `Arrival` in its extensions.

use super::chunked_body::ChunkedBody;
use super::request_body::{RequestBody, RequestReservation};
use super::{ConnectionBudget, Reservation, UnderWay, Unread, of_unread};
use crate::admission::connection::Arrived;
use crate::admission::rules::only_reads;
use crate::admission::slots::OpenRequest;
use crate::status;
use http_body::Body as _;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

/// The layer around the service of the peer listener.
#[derive(Clone, Copy)]
pub struct BudgetLayer;

impl<S> Layer<S> for BudgetLayer {
    type Service = Counted<S>;

    fn layer(&self, inner: S) -> Counted<S> {
        Counted { inner }
    }
}

/// Services whose responses are counted.
#[derive(Clone)]
pub struct Counted<S> {
    inner: S,
}

pub(crate) type HttpResult<E> = Result<http::Response<Body>, E>;

impl<S> Service<http::Request<Body>> for Counted<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = HttpResult<S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let counted = match CountedRequest::begin(&mut request) {
            Ok(counted) => counted,
            Err(refusal) => return Box::pin(async move { Ok(refusal.into_http()) }),
        };
        let answering = self.inner.call(request);
        Box::pin(async move {
            let response = answering.await?;
            Ok(counted.finish(response).await)
        })
    }
}

/// A request that counts against the budget of its connection.
pub struct CountedRequest {
    account: Arc<ConnectionBudget>,
    open: OpenRequest,
    under_way: UnderWay,
    held: RequestReservation,
    only_reads: bool,
}

impl CountedRequest {
    #[allow(clippy::result_large_err)] // Its callers turn it into a response.
    pub fn begin(request: &mut http::Request<Body>) -> Result<Self, Status> {
        let arrived = request.extensions().get::<Arrived>();
        let arrived = arrived.ok_or_else(status::uncounted)?;
        let arrival = Arc::clone(&arrived.delay).arrival();
        let open = arrived.connection.begin();
        let account = Arc::clone(&arrived.account);
        let under_way = account.begin().map_err(of_unread)?;
        request.extensions_mut().insert(arrival);
        let held = RequestReservation::default();
        if let Some(requests) = account.requests().cloned() {
            let body = std::mem::take(request.body_mut());
            *request.body_mut() = Body::new(RequestBody::of(body, requests, held.clone()));
        }
        Ok(Self {
            account,
            open,
            under_way,
            held,
            only_reads: only_reads(request.uri().path()),
        })
    }

    /// Counts the response in place of the request.
    pub async fn finish(self, response: http::Response<Body>) -> http::Response<Body> {
        drop(self.held); // The request is answered, or its stream holds the reservation.
        let response = counted(response, &self.account, self.open, self.only_reads).await;
        drop(self.under_way); // Its response is reserved from here on.
        response
    }
}

fn refusal(why: Unread) -> http::Response<Body> {
    of_unread(why).into_http()
}

/// Counts a response that was made outside this layer, and that has to be sent.
pub(crate) async fn count_response(
    response: http::Response<Body>,
    account: &Arc<ConnectionBudget>,
    open: OpenRequest,
) -> http::Response<Body> {
    counted(response, account, open, false).await
}

/// Produces the start of a response, which is all of it unless it is a stream, and reserves its bytes.
async fn counted(
    response: http::Response<Body>,
    account: &Arc<ConnectionBudget>,
    open: OpenRequest,
    only_reads: bool,
) -> http::Response<Body> {
    let (mut parts, mut body) = response.into_parts();
    // Set for a response whose size was known before it was encoded.
    let reserved = parts.extensions.remove::<Arc<Reservation>>();
    let reserved = reserved.and_then(Arc::into_inner);
    let made = poll_fn(|cx| Poll::Ready(Pin::new(&mut body).poll_frame(cx))).await;
    let mut pieces = match made {
        Poll::Ready(None) => return http::Response::from_parts(parts, Body::empty()),
        Poll::Pending => ChunkedBody::after(None, body, account),
        Poll::Ready(Some(Ok(frame))) => match (frame.into_data(), reserved) {
            (Ok(data), Some(reservation)) => ChunkedBody::of(data, reservation, body, account),
            (Ok(data), None) if only_reads => match account.try_reserve(data.len()) {
                Ok(reservation) => ChunkedBody::of(data, reservation, body, account),
                Err(why) => return refusal(why),
            },
            (Ok(data), None) => {
                let reservation = account.reserve(data.len());
                ChunkedBody::of(data, reservation, body, account)
            }
            (Err(frame), _) => ChunkedBody::after(Some(Ok(frame)), body, account),
        },
        Poll::Ready(Some(Err(status))) => ChunkedBody::after(Some(Err(status)), body, account),
    };
    pieces.request = Some(open);
    http::Response::from_parts(parts, Body::new(pieces))
}

//! The one layer around the services of the client listener: makes every check that needs only a request's headers.
//!
//! Each rule lives in the module that it is named after. How much work the node takes on is decided later, at `shard::gate`.
//!
//! Invariant: no service sees a request that has failed a check, and no byte of its body is read.

use super::authentication::authenticate;
use super::budget::layer::{CountedRequest, HttpResult};
use super::copies::CopyHold;
use super::deadline::header_ms;
use super::permission::BucketLookup;
use super::request_limit::{LimitedRequest, is_grpc, not_grpc};
use super::shutdown::{ResponseEnd, end_with_node};
use crate::status;
use futures_util::future::{BoxFuture, Either, ready};
use rejoin_security::access::Access;
use rejoin_security::users::fetched::KeyNews;
use rejoin_security::users::limits::FETCH_TIMEOUT;
use rejoin_wire::origin::ORIGIN_HEADER;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service, ServiceExt as _};

/// What the checks need. Each thread has its own, because every request clones its service.
pub struct AdmissionChecks {
    pub access: Arc<Access>,
    pub stopping: watch::Receiver<bool>,
    /// How long a request may take until its answer begins; not for uploads, whose handlers bound each of their steps.
    pub stall_timeout: Duration,
    /// Whether an origin is that of this node's cluster.
    pub is_own_origin: Box<dyn Fn(&str) -> bool + Send + Sync>,
    pub find_bucket: BucketLookup,
}

#[derive(Clone)]
pub struct AdmissionLayer(pub Arc<AdmissionChecks>);

/// Services that only admitted requests reach.
#[derive(Clone)]
pub struct AdmittingServices<S> {
    inner: S,
    checks: Arc<AdmissionChecks>,
}

/// What an admitted request holds until its answer begins.
struct AdmittedRequest {
    limited: LimitedRequest,
    counted: CountedRequest,
    response_end: ResponseEnd,
    /// Its caller is not known before these arrive.
    awaited_keys: Option<KeyNews>,
}

impl AdmissionChecks {
    #[allow(clippy::result_large_err)] // Its caller turns it into a response.
    fn admit(&self, request: &mut http::Request<Body>) -> Result<AdmittedRequest, Status> {
        let limited = LimitedRequest::begin(request, self.stall_timeout)?;
        let response_end = end_with_node(request, &self.stopping);
        let counted = CountedRequest::begin(request)?;
        // Before authentication: another cluster knows none of the client's tokens, and a client gives up on that refusal.
        if let Some(origin) = request.headers().get(ORIGIN_HEADER)
            && !origin.to_str().is_ok_and(&self.is_own_origin)
        {
            return Err(status::wrong_cluster());
        }
        let awaited_keys = authenticate(&self.access, &self.find_bucket, request, true)?;
        if request.uri().path().starts_with("/rejoin.") {
            header_ms(request.headers())?;
        }
        Ok(AdmittedRequest {
            limited,
            counted,
            response_end,
            awaited_keys,
        })
    }
}

impl<S> Layer<S> for AdmissionLayer {
    type Service = AdmittingServices<S>;

    fn layer(&self, inner: S) -> AdmittingServices<S> {
        AdmittingServices {
            inner,
            checks: Arc::clone(&self.0),
        }
    }
}

impl<S> AdmittingServices<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
{
    async fn call_after(
        self,
        mut news: KeyNews,
        mut request: http::Request<Body>,
    ) -> HttpResult<S::Error> {
        let _ = tokio::time::timeout(FETCH_TIMEOUT, news.changed()).await;
        let checks = &self.checks;
        if let Err(refusal) = authenticate(&checks.access, &checks.find_bucket, &mut request, false)
        {
            return Ok(refusal.into_http());
        }
        self.inner.oneshot(request).await
    }
}

impl<S> Service<http::Request<Body>> for AdmittingServices<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, HttpResult<S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if !is_grpc(&request) {
            return Box::pin(ready(Ok(not_grpc())));
        }
        let mut admitted = match self.checks.admit(&mut request) {
            Ok(admitted) => admitted,
            Err(refusal) => return Box::pin(ready(Ok(refusal.into_http()))),
        };
        let hold = CopyHold::of(&request);
        let answering = match admitted.awaited_keys.take() {
            None => Either::Left(self.inner.call(request)),
            Some(news) => Either::Right(Box::pin(self.clone().call_after(news, request))),
        };
        Box::pin(async move {
            let response = admitted.limited.answer(answering).await?;
            let mut response = admitted.counted.finish(response).await;
            if let Some(hold) = hold {
                response = response.map(|body| hold.apply(body));
            }
            Ok(admitted.response_end.apply(response))
        })
    }
}

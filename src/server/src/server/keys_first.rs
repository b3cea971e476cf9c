//! Hands the calls of `Kv` to that service at once. tonic's router, which serves all other calls, allocates ten times for each.
//!
//! Invariant: a call reaches the service that the router would have chosen.

use futures_util::future::Either;
use http::Request;
use std::task::{Context, Poll};
use tonic::server::NamedService;
use tower::{Layer, Service};

/// The innermost layer of the client listener. Its service is always ready, as generated ones are.
#[derive(Clone)]
pub struct KeysFirstLayer<K>(pub K);

#[derive(Clone)]
pub struct KeysFirst<K, S> {
    keys: K,
    others: S,
}

impl<K: Clone, S> Layer<S> for KeysFirstLayer<K> {
    type Service = KeysFirst<K, S>;

    fn layer(&self, others: S) -> Self::Service {
        KeysFirst {
            keys: self.0.clone(),
            others,
        }
    }
}

impl<K, S, B> Service<Request<B>> for KeysFirst<K, S>
where
    K: Service<Request<B>> + NamedService,
    S: Service<Request<B>, Response = K::Response, Error = K::Error>,
{
    type Response = K::Response;
    type Error = K::Error;
    type Future = Either<K::Future, S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), K::Error>> {
        self.others.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let path = request.uri().path().strip_prefix('/');
        let method = path.and_then(|path| path.strip_prefix(K::NAME));
        if method.is_some_and(|method| method.starts_with('/')) {
            Either::Left(self.keys.call(request))
        } else {
            Either::Right(self.others.call(request))
        }
    }
}

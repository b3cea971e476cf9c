//! What the URL of a request names: a bucket, a key, and options.
//!
//! Invariant: a key is the percent-decoded bytes of the rest of its path, whether they are text or not.

use super::problem::Problem;
use crate::reason::Reason;
use crate::status;
use axum::extract::{FromRequestParts, Query};
use bytes::Bytes;
use http::request::Parts;
use percent_encoding::percent_decode;
use serde::de::DeserializeOwned;
use std::convert::Infallible;

/// The bucket and the key that a path below `/v1/buckets` names; the key is empty if there is none.
pub struct Addressed {
    pub bucket: String,
    pub key: Bytes,
}

impl<S: Sync> FromRequestParts<S> for Addressed {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        // ["", "v1", "buckets", bucket, "keys", key]
        let segment = |place| parts.uri.path().splitn(6, '/').nth(place);
        let decoded = |place| percent_decode(segment(place).unwrap_or_default().as_bytes());
        Ok(Self {
            bucket: decoded(3).decode_utf8_lossy().into_owned(),
            key: decoded(5).collect(),
        })
    }
}

/// The query string of a request.
pub struct QueryString<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for QueryString<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        // The parser would put U+FFFD in place of such bytes.
        let mut pairs = parts.uri.query().unwrap_or_default().split('&');
        let is_binary = |pair: &&str| percent_decode(pair.as_bytes()).decode_utf8().is_err();
        if let Some(pair) = pairs.find(is_binary) {
            let name = pair.split_once('=').map_or(pair, |(name, _)| name);
            let error = format!(
                "the query parameter `{name}` is not UTF-8; send other bytes in a field whose name ends in `_base64`"
            );
            return Err(status::invalid(Reason::BadQuery, error).into());
        }
        match Query::try_from_uri(&parts.uri) {
            Ok(Query(query)) => Ok(Self(query)),
            Err(error) => Err(status::invalid(Reason::BadQuery, error.body_text()).into()),
        }
    }
}

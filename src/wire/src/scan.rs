//! Scans as clients ask for them, and their page tokens.
//!
//! Invariant: a page token continues the scan that it was given for, or is refused.

use crate::bucket::{PropertiesDecodeError, decode_quorum, number};
use crate::keys::{PageDecodeError, decode_page_size};
use crate::proto::v1 as proto;
use crate::scan_query::decode_order;
use bytes::Bytes;
use rejoin_core::codec::Writer;
use rejoin_core::coordinator::request::ReadOptions;
use rejoin_core::coordinator::scan::ScanRequest;
use rejoin_core::limits::KEY_BYTES_MAX;
use rejoin_core::names::{BucketName, NameError};
use rejoin_core::replica::key_span::ScanSpan;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The tokens of listings have format 1.
const FORMAT: u8 = 2;

/// Why a scan was refused before anything was asked.
#[derive(Debug, thiserror::Error)]
pub enum ScanDecodeError {
    #[error(transparent)]
    Name(#[from] NameError),
    #[error(transparent)]
    Number(#[from] PropertiesDecodeError),
    #[error(transparent)]
    Page(#[from] PageDecodeError),
    #[error("`{name}` has {found} bytes, the limit is {KEY_BYTES_MAX}")]
    Bound { name: &'static str, found: usize },
    #[error(
        "`start` is greater than `end`; `start` is the lower bound and `end` the upper one, also in a descending scan"
    )]
    Reversed,
    #[error(
        "the page token does not belong to this scan; pass the token of the previous page \
         unchanged, with the same bucket, prefix, bounds and direction"
    )]
    Token,
}

/// Makes and checks the page tokens of one scan.
#[derive(Debug, Clone, Copy)]
pub struct ScanTokens {
    /// The hash of the bucket, the range and the direction.
    seed: u64,
}

impl ScanTokens {
    fn new(request: &proto::ScanRequest) -> Self {
        let mut writer = Writer::default();
        writer.bytes(request.bucket.as_bytes());
        writer.bytes(&request.prefix);
        writer.bytes(&request.start);
        writer.bytes(&request.end);
        writer.byte(u8::from(request.descending));
        let seed = xxh3_64(&writer.finish());
        Self { seed }
    }

    /// The token for the page that goes on after this key.
    pub fn encode(self, key: &[u8]) -> Bytes {
        let mut token = [&[FORMAT], key].concat();
        token.extend(xxh3_64_with_seed(&token, self.seed).to_be_bytes());
        token.into()
    }

    fn decode(self, token: &Bytes) -> Option<Bytes> {
        let (body, _checksum) = token.split_last_chunk::<8>()?;
        let key = body.get(1..)?;
        let is_valid = (1..=KEY_BYTES_MAX).contains(&key.len()) && self.encode(key) == *token;
        is_valid.then(|| token.slice_ref(key))
    }
}

/// The page that a client asks for, and how to name the one after it.
pub fn decode_scan(
    request: &proto::ScanRequest,
) -> Result<(ScanRequest, ScanTokens), ScanDecodeError> {
    let bucket = BucketName::new(&request.bucket)?;
    let proto::ScanRequest {
        prefix, start, end, ..
    } = request;
    for (name, bound) in [("prefix", prefix), ("start", start), ("end", end)] {
        if bound.len() > KEY_BYTES_MAX {
            let found = bound.len();
            return Err(ScanDecodeError::Bound { name, found });
        }
    }
    if !end.is_empty() && start > end {
        return Err(ScanDecodeError::Reversed);
    }
    let tokens = ScanTokens::new(request);
    let mut span = ScanSpan::new(prefix, start, end, decode_order(request.descending));
    if !request.page_token.is_empty() {
        let last = tokens.decode(&request.page_token);
        span.skip_through(&last.ok_or(ScanDecodeError::Token)?);
    }
    let request = ScanRequest {
        bucket,
        span,
        items_max: decode_page_size(request.page_size)?,
        options: ReadOptions {
            r: number("r", request.r)?,
            pr: number("pr", request.pr)?,
            quorum: decode_quorum(request.quorum)?,
            allows_partial: request.allow_partial,
        },
    };
    Ok((request, tokens))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn newest() -> proto::ScanRequest {
        proto::ScanRequest {
            bucket: "feed".to_owned(),
            prefix: "anna/".into(),
            descending: true,
            ..proto::ScanRequest::default()
        }
    }

    #[test]
    fn a_token_of_format_2_continues_its_scan_and_no_other() {
        let page_token = Bytes::from_static(b"\x02anna/7\x28\x65\x50\x47\x3c\x36\x0d\xe0");
        assert_eq!(ScanTokens::new(&newest()).encode(b"anna/7"), page_token);
        let next = proto::ScanRequest {
            page_token: page_token.clone(),
            ..newest()
        };
        let (request, _) = decode_scan(&next).expect("its own token");
        assert!(request.span.contains(b"anna/6") && !request.span.contains(b"anna/7"));

        let changes: [fn(&mut proto::ScanRequest); 6] = [
            |other| other.bucket = "food".to_owned(),
            |other| other.prefix = "ann".into(),
            |other| other.start = "a".into(),
            |other| other.end = "z".into(),
            |other| other.descending = false,
            |other| other.page_token.truncate(9),
        ];
        for change in changes {
            let mut other = next.clone();
            change(&mut other);
            assert!(matches!(decode_scan(&other), Err(ScanDecodeError::Token)));
        }
    }
}

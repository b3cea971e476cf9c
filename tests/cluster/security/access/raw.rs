//! Requests by their paths, as bytes: for asking every one that there is.

use crate::harness::{WAIT_MAX, error_info};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use http::uri::PathAndQuery;
use prost::Message as _;
use rejoin_wire::proto::v1 as proto;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status, Streaming};

/// A message that has nothing but its field `bucket`, if it has one.
pub fn naming(field: Option<u32>, bucket: &str) -> Bytes {
    let mut message = BytesMut::new();
    if let Some(number) = field {
        prost::encoding::string::encode(number, &bucket.to_owned(), &mut message);
    }
    message.freeze()
}

/// The code that a request with one message comes to; of a batch, that of its element.
pub async fn call(url: &str, path: &str, asked: Bytes, authorization: Option<String>) -> Code {
    let called = tokio::time::timeout(WAIT_MAX, try_call(url, path, asked, authorization)).await;
    match called.unwrap_or_else(|_| panic!("{path} was not answered")) {
        Ok(Some(item)) => item_error(path, item).map_or(Code::Ok, |error| error.code.into()),
        Ok(None) => Code::Ok,
        Err(status) => status.code(),
    }
}

/// The code and the reason that a request with one message is refused for; of a batch, those of its element.
pub async fn refusal(url: &str, path: &str, asked: Bytes) -> Option<(Code, String)> {
    let called = tokio::time::timeout(WAIT_MAX, try_call(url, path, asked, None)).await;
    let error = match called.unwrap_or_else(|_| panic!("{path} was not answered")) {
        Err(status) => return Some((status.code(), error_info(&status).0)),
        Ok(item) => item_error(path, item?),
    };
    error.map(|error| (error.code.into(), error.reason))
}

/// The error in one reply of a batch.
fn item_error(path: &str, item: Bytes) -> Option<proto::ItemError> {
    if path.ends_with("/BatchGet") {
        let reply = proto::BatchGetResponse::decode(item).expect("a reply");
        match reply.outcome.expect("an outcome") {
            proto::batch_get_response::Outcome::Response(_) => None,
            proto::batch_get_response::Outcome::Error(error) => Some(error),
        }
    } else if path.ends_with("/BatchApply") {
        let reply = proto::BatchApplyResponse::decode(item).expect("a reply");
        match reply.outcome.expect("an outcome") {
            proto::batch_apply_response::Outcome::Response(_) => None,
            proto::batch_apply_response::Outcome::Error(error) => Some(error),
        }
    } else {
        let reply = proto::BatchPutResponse::decode(item).expect("a reply");
        match reply.outcome.expect("an outcome") {
            proto::batch_put_response::Outcome::Response(_) => None,
            proto::batch_put_response::Outcome::Error(error) => Some(error),
        }
    }
}

/// How a request ends whose every answer is read, with these headers of who asks; none: well.
pub async fn end(
    url: &str,
    path: &str,
    asked: Bytes,
    authorization: impl IntoIterator<Item = String>,
) -> Option<Status> {
    let reading = async {
        let mut replies = called(url, path, asked, authorization).await?;
        while replies.message().await?.is_some() {}
        Ok(())
    };
    let ended: Result<Result<(), Status>, _> = tokio::time::timeout(WAIT_MAX, reading).await;
    ended.unwrap_or_else(|_| panic!("{path} goes on")).err()
}

async fn try_call(
    url: &str,
    path: &str,
    asked: Bytes,
    authorization: Option<String>,
) -> Result<Option<Bytes>, Status> {
    let mut replies = called(url, path, asked, authorization).await?;
    match path.contains("/Batch") {
        true => replies.message().await,
        // Whatever comes now, the caller was let in: a watch would not say anything for long.
        false => Ok(None),
    }
}

async fn called(
    url: &str,
    path: &str,
    asked: Bytes,
    authorization: impl IntoIterator<Item = String>,
) -> Result<Streaming<Bytes>, Status> {
    let channel = Endpoint::from_shared(url.to_owned()).expect("an address");
    let channel = channel.connect().await.expect("the node takes connections");
    let mut client = Grpc::new(channel);
    client.ready().await.expect("ready");
    let mut request = Request::new(tokio_stream::once(asked));
    for header in authorization {
        let header = header.parse().expect("ascii");
        request.metadata_mut().append("authorization", header);
    }
    let path: PathAndQuery = path.parse().expect("a path");
    Ok(client.streaming(request, path, Raw).await?.into_inner())
}

/// Bytes as they are.
#[derive(Clone, Copy)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

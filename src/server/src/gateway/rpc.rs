//! Every unary and server-streaming method of the protos as JSON, by reflection: `POST /v1/rpc/Cluster/Status`.
//!
//! Uses the JSON mapping of proto3, with the field names of the protos and with default values. Knows no method by name.
//!
//! Invariant: a method that is added to `proto/rejoin/v1` is served here, and described in the OpenAPI document, without further code.

use super::body::{BodyReader, JSON_BYTES_MAX, not_text};
use super::call::{Answered, GrpcCall, last};
use super::json::{self, JSON};
use super::problem::Problem;
use super::streams::{self, EVENT_STREAM};
use crate::reason::Reason;
use crate::status;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::{HeaderMap, Uri};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use rejoin_wire::proto::DESCRIPTORS;
use serde::{Serialize, Serializer};
use std::sync::LazyLock;
use tonic::Status;

const PACKAGE: &str = "rejoin.v1";
pub const PREFIX: &str = "/v1/rpc/";

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("the build has compiled them"));

/// The methods that are served, each with its name, as in `Cluster/Status`.
pub fn methods() -> impl Iterator<Item = (String, MethodDescriptor)> {
    let services = POOL.services().filter(|one| one.package_name() == PACKAGE);
    let methods = services.flat_map(|service| service.methods().collect::<Vec<_>>());
    let served = methods.filter(|method| !method.is_client_streaming());
    served.map(|one| {
        (
            format!("{}/{}", one.parent_service().name(), one.name()),
            one,
        )
    })
}

/// The description of a message of ours, as in `Properties`.
pub fn descriptor(name: &str) -> MessageDescriptor {
    let found = POOL.get_message_by_name(&format!("{PACKAGE}.{name}"));
    found.expect("a message of the protos")
}

/// A message that serializes as JSON.
pub struct MessageJson(DynamicMessage);

impl MessageJson {
    fn decode(descriptor: MessageDescriptor, bytes: Bytes) -> Result<Self, Status> {
        let message = DynamicMessage::decode(descriptor, bytes);
        message.map(Self).map_err(status::broken)
    }

    /// A generated message; `name` is that of its type.
    pub fn of(name: &str, message: &impl Message) -> Result<Self, Status> {
        Self::decode(descriptor(name), message.encode_to_vec().into())
    }
}

impl Serialize for MessageJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let options = SerializeOptions::new().use_proto_field_name(true);
        self.0
            .serialize_with_options(serializer, &options.skip_default_fields(false))
    }
}

/// Parses a message; an empty body is an empty message.
fn parse(descriptor: MessageDescriptor, body: &[u8]) -> Result<DynamicMessage, Status> {
    let text = rejoin_system::text::decode(body).map_err(not_text)?;
    if text.trim_ascii().is_empty() {
        return Ok(DynamicMessage::new(descriptor));
    }
    let mut reader = serde_json::Deserializer::from_str(&text);
    let message = DynamicMessage::deserialize(descriptor, &mut reader);
    let whole = message.and_then(|message| reader.end().map(|()| message));
    whole.map_err(json::bad_json)
}

pub async fn call(
    call: GrpcCall,
    uri: Uri,
    asked: HeaderMap,
    body: BodyReader,
) -> Result<Response, Problem> {
    let wanted = uri.path().strip_prefix(PREFIX).unwrap_or_default();
    let Some((name, method)) = methods().find(|(name, _)| name == wanted) else {
        let error = "no such method takes one JSON message; /v1/openapi.json lists those that do";
        return Err(status::missing(Reason::NoSuchMethod, error).into());
    };
    let input = method.input();
    let request = stream::once(async { parse(input, &body.whole(JSON_BYTES_MAX).await?) });
    let Answered { headers, content } = call.open(&name, request).await?;
    let output = method.output();
    if !method.is_server_streaming() {
        let answer = MessageJson::decode(output, last(content).await?)?;
        return Ok((headers, json::respond(JSON, &answer)).into_response());
    }
    let messages = content.map(move |bytes| MessageJson::decode(output.clone(), bytes?));
    let stream = match json::accepts(&asked, EVENT_STREAM) {
        true => streams::events(messages.map_ok(|message| streams::event(&message))),
        false => streams::lines(messages),
    };
    Ok((headers, stream).into_response())
}

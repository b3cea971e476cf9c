//! What a first session with curl needs beside keys: buckets, plugins and the status of a node.
//!
//! Answers with the messages of the protos, as `rpc` writes them; `rpc` also serves all other operations.
//!
//! Invariant: a plugin's bytes pass through in chunks, and are never held here.

use super::body::{BodyReader, not_text};
use super::call::{Answered, GrpcCall, decoded, last};
use super::json::{self, JSON, QuorumJson, quorum_number};
use super::problem::Problem;
use super::rpc::{self, MessageJson};
use super::target::{Addressed, QueryString};
use crate::reason::Reason;
use crate::status;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use http::StatusCode;
use prost::Message;
use prost_reflect::DynamicMessage;
use rejoin_system::units::parse_duration;
use rejoin_wire::proto::v1::{self as proto, push_request::Part};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tonic::Status;
use utoipa::IntoParams;

/// The properties that may name a plugin, where the protos have its binding.
pub const PLUGIN_PROPERTIES: [&str; 2] = ["resolver", "validator"];
/// Bytes of a bucket's properties as JSON: room for the params of two plugins in base64.
const PROPERTIES_BYTES_MAX: usize = 256 * 1024;

fn respond(name: &str, answered: Answered<impl Message>) -> Result<Response, Status> {
    let message = MessageJson::of(name, &answered.content)?;
    Ok((answered.headers, json::respond(JSON, &message)).into_response())
}

/// The status of this node
#[utoipa::path(get, path = "/v1/status", tag = "cluster",
    responses((status = 200, description = "The node's view", body = ref("#/components/schemas/StatusResponse"))),
)]
pub async fn status(call: GrpcCall) -> Result<Response, Problem> {
    let asking =
        call.ask::<proto::StatusResponse>("Cluster/Status", proto::StatusRequest::default());
    Ok(respond("StatusResponse", asking.await?)?)
}

/// List the buckets
#[utoipa::path(get, path = "/v1/buckets", tag = "buckets",
    responses((status = 200, description = "Those that concern the caller", body = ref("#/components/schemas/ListBucketsResponse"))),
)]
pub async fn list_buckets(call: GrpcCall) -> Result<Response, Problem> {
    let asking =
        call.ask::<proto::ListBucketsResponse>("Buckets/List", proto::ListBucketsRequest {});
    Ok(respond("ListBucketsResponse", asking.await?)?)
}

/// Describe a bucket
#[utoipa::path(get, path = "/v1/buckets/{bucket}", tag = "buckets",
    responses((status = 200, description = "Its properties", body = ref("#/components/schemas/DescribeBucketResponse"))),
)]
pub async fn describe_bucket(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
) -> Result<Response, Problem> {
    let request = proto::DescribeBucketRequest { bucket };
    let asking = call.ask::<proto::DescribeBucketResponse>("Buckets/Describe", request);
    Ok(respond("DescribeBucketResponse", asking.await?)?)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct CreateQuery {
    /// Bind a resolver although it breaks a law that it claims.
    allow_unlawful: Option<bool>,
}

/// Create a bucket
///
/// Fails with 409 if it exists; `/v1/rpc/Buckets/Update` changes a bucket.
#[utoipa::path(put, path = "/v1/buckets/{bucket}", tag = "buckets", params(CreateQuery),
    request_body(content = ref("#/components/schemas/NewBucket"), content_type = "application/json"),
    responses((status = 201, description = "It was created", body = ref("#/components/schemas/CreateBucketResponse"))),
)]
pub async fn create_bucket(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
    QueryString(query): QueryString<CreateQuery>,
    body: BodyReader,
) -> Result<Response, Problem> {
    let request = async move {
        let text = body.whole(PROPERTIES_BYTES_MAX).await?;
        let properties = Some(properties(&text)?);
        Ok(proto::CreateBucketRequest {
            bucket,
            properties,
            allow_unlawful: query.allow_unlawful.unwrap_or_default(),
        })
    };
    let created = call.unary::<proto::CreateBucketResponse>("Buckets/Create", request);
    let created = respond("CreateBucketResponse", created.await?)?;
    Ok((StatusCode::CREATED, created).into_response())
}

fn properties(body: &[u8]) -> Result<proto::Properties, Status> {
    let text = rejoin_system::text::decode(body).map_err(not_text)?;
    let mut properties: Map<String, Value> = if text.trim_ascii().is_empty() {
        Map::new()
    } else {
        serde_json::from_str(&text).map_err(json::bad_json)?
    };
    for name in PLUGIN_PROPERTIES {
        if let Some(binding) = properties.get_mut(name)
            && binding.is_string()
        {
            *binding = json!({ "plugin": binding.take() });
        }
    }
    if let Some(quorum) = properties.get_mut("quorum")
        && let Ok(short) = QuorumJson::deserialize(&*quorum)
    {
        *quorum = quorum_number(Some(short)).into();
    }
    if let Some(age) = properties.remove("changes") {
        let age = String::deserialize(age).map_err(json::bad_json)?;
        let age = parse_duration(&age).map_err(|error| {
            status::invalid(Reason::BadProperties, format!("`changes`: {error}"))
        })?;
        if properties
            .insert(
                "changes_ms".to_owned(),
                age.as_micros().div_ceil(1_000).to_string().into(),
            )
            .is_some()
        {
            return Err(status::invalid(
                Reason::BadProperties,
                "give `changes` or `changes_ms`, not both",
            ));
        }
    }
    let properties = DynamicMessage::deserialize(rpc::descriptor("Properties"), properties);
    let properties = properties.map_err(json::bad_json)?;
    properties.transcode_to().map_err(status::broken)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RemoveQuery {
    /// Remove the bucket even if it holds keys.
    force: Option<bool>,
}

/// Remove a bucket, permanently
#[utoipa::path(delete, path = "/v1/buckets/{bucket}", tag = "buckets", params(RemoveQuery),
    responses((status = 200, description = "It was removed", body = ref("#/components/schemas/RemoveBucketResponse"))),
)]
pub async fn remove_bucket(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
    QueryString(query): QueryString<RemoveQuery>,
) -> Result<Response, Problem> {
    let force = query.force.unwrap_or_default();
    let request = proto::RemoveBucketRequest { bucket, force };
    let asking = call.ask::<proto::RemoveBucketResponse>("Buckets/Remove", request);
    Ok(respond("RemoveBucketResponse", asking.await?)?)
}

/// List the plugins
#[utoipa::path(get, path = "/v1/plugins", tag = "plugins",
    responses((status = 200, description = "Those that concern the caller", body = ref("#/components/schemas/ListPluginsResponse"))),
)]
pub async fn list_plugins(call: GrpcCall) -> Result<Response, Problem> {
    let asking =
        call.ask::<proto::ListPluginsResponse>("Plugins/List", proto::ListPluginsRequest {});
    Ok(respond("ListPluginsResponse", asking.await?)?)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct PushQuery {
    /// If the body is a script, the name of its file, such as `tags.js`.
    script: Option<String>,
}

/// Upload a plugin
///
/// Answers when the plugin is compiled and checked, which can take a minute. Uploading it again changes nothing.
#[utoipa::path(post, path = "/v1/plugins", tag = "plugins", params(PushQuery),
    request_body(content = String, content_type = "application/wasm", description = "The module or the script, with its `Content-Length`"),
    responses((status = 200, description = "The plugin and its law check", body = ref("#/components/schemas/PushResponse"))),
)]
pub async fn push_plugin(
    call: GrpcCall,
    QueryString(query): QueryString<PushQuery>,
    body: BodyReader,
) -> Result<Response, Problem> {
    let Some(length) = body.length() else {
        let error = "send the plugin with a Content-Length, as `curl --data-binary @FILE` does";
        return Err(status::invalid(Reason::LengthRequired, error).into());
    };
    let start = Part::Start(proto::PushStart {
        size_bytes: length as u64,
        sha256: String::new(),
        script_name: query.script.unwrap_or_default(),
        repack: false,
    });
    let chunks = body.chunks().map(|chunk| chunk.map(Part::Chunk));
    let parts = stream::iter([Ok(start)]).chain(chunks);
    let requests = parts.map(|part| part.map(|part| proto::PushRequest { part: Some(part) }));
    let Answered { headers, content } = call.open("Plugins/Upload", requests).await?;
    let progress: proto::UploadProgress = decoded(last(content).await?)?;
    let content = progress.pushed.unwrap_or_default();
    Ok(respond("PushResponse", Answered { headers, content })?)
}

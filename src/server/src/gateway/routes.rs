//! The routes of the HTTP API.
//!
//! Invariant: the router and the OpenAPI document are made from this one list.

use super::call::Backend;
use super::unused::{refusing, refusing_for};
use super::{admin, apply, batch, changes, keys, listing, rpc, watch, write_token};
use axum::routing::post;
use serde_json::json;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// The routes of the API, each with its description.
pub fn api() -> OpenApiRouter<Backend> {
    let paths = [
        routes!(keys::get, keys::put, apply::apply, keys::delete),
        routes!(write_token::issue),
        routes!(listing::list),
        routes!(batch::get),
        routes!(batch::put),
        routes!(batch::apply),
        routes!(changes::get, changes::post),
        routes!(watch::watch),
        routes!(admin::list_buckets),
        routes!(
            admin::describe_bucket,
            admin::create_bucket,
            admin::remove_bucket
        ),
        routes!(admin::list_plugins, admin::push_plugin),
        routes!(admin::status),
    ];
    let rpc = refusing_for(json!({ "post": { "requestBody": {} } }), post(rpc::call));
    paths
        .into_iter()
        .map(refusing)
        .fold(OpenApiRouter::new(), OpenApiRouter::routes)
        .route("/v1/rpc/{service}/{method}", rpc)
}

//! The routes of the HTTP API.
//!
//! Invariant: the router and the OpenAPI document are made from this one list.

use super::call::Backend;
use super::{admin, batch, keys, rpc, watch};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// The routes of the API, each with its description.
pub fn api() -> OpenApiRouter<Backend> {
    OpenApiRouter::new()
        .routes(routes!(keys::get, keys::put, keys::delete))
        .routes(routes!(keys::list))
        .routes(routes!(batch::get))
        .routes(routes!(batch::put))
        .routes(routes!(watch::watch))
        .routes(routes!(admin::list_buckets))
        .routes(routes!(
            admin::describe_bucket,
            admin::create_bucket,
            admin::remove_bucket
        ))
        .routes(routes!(admin::list_plugins, admin::push_plugin))
        .routes(routes!(admin::status))
        .route("/v1/rpc/{service}/{method}", axum::routing::post(rpc::call))
}

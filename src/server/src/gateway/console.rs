//! Serves the files of the console, which the build has embedded from `src/server/console`.
//!
//! Invariant: the files hold nothing of a cluster, so they need no token; the console gets everything else from the API.

use super::call::Backend;
use super::problem::{self, Problem};
use axum::Router;
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use http::{Uri, header};

/// Each file's path below `/console/`, and its bytes.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console.rs"));

/// Only the console's own code runs. It may connect to any address, since it asks the other members too.
const POLICY: &str = "default-src 'self'; connect-src *; img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'";

pub fn routes() -> Router<Backend> {
    // Relative, so that it also works below the prefix of a proxy.
    let redirect = get(async || Redirect::temporary("console/"));
    Router::new()
        .route("/", redirect.clone())
        .route("/console", redirect)
        .route("/console/", get(serve))
        .route("/console/{*file}", get(serve))
}

async fn serve(uri: Uri) -> Result<Response, Problem> {
    let wanted = match uri.path().strip_prefix("/console/") {
        None | Some("") => "index.html",
        Some(file) => file,
    };
    let found = FILES.iter().find(|(path, _)| *path == wanted);
    let (path, bytes) = found.ok_or_else(problem::no_such_path)?;
    let headers = [
        (header::CONTENT_TYPE, content_type(path)),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    Ok((headers, *bytes).into_response())
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

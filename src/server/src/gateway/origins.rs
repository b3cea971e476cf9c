//! Decides which web pages may use a node: its own, those of the other members, and those of `cors_origins`.
//!
//! CORS alone only hides an answer from a page. A form or a simple request would still be executed, with the browser's client
//! certificate or on a node without tokens.
//!
//! Invariant: a request from any other page is refused before it is routed, unless it only asks for a file of the console.

use super::problem::Problem;
use crate::node::Node;
use crate::reason::Reason;
use crate::status;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::header;
use http::uri::Authority;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use tower_http::cors::{AllowHeaders, AllowMethods, AllowOrigin, Any, CorsLayer};

/// How long a browser may remember a preflight. The request itself is checked each time.
const PREFLIGHT_AGE: Duration = Duration::from_secs(600);

/// The CORS headers for every page that `admit` lets through.
pub fn cors() -> CorsLayer {
    CorsLayer::new()
        .allow_origin(AllowOrigin::mirror_request())
        .allow_methods(AllowMethods::mirror_request())
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(Any)
        .max_age(PREFLIGHT_AGE)
}

pub async fn admit(
    State(node): State<Arc<Node>>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    check(&node, &request)?;
    Ok(next.run(request).await)
}

fn check(node: &Node, request: &Request) -> Result<(), Status> {
    let text = |name| {
        Some(String::from_utf8_lossy(
            request.headers().get(name)?.as_bytes(),
        ))
    };
    let host = request.uri().authority().map(|host| host.as_str().into());
    let host = host.or_else(|| text(header::HOST)).unwrap_or_default();
    let host = host.to_ascii_lowercase();
    // No browser speaks HTTP/2 without TLS.
    let may_be_browser = request.version() < http::Version::HTTP_2;
    if may_be_browser && is_open(node) && !is_known_host(node, &host) {
        let error = format!(
            "this node has no tokens, so it does not answer under the name {host:?}; use its address, or add the origin to `cors_origins`"
        );
        return Err(status::forbidden(Reason::ForeignHost, error));
    }
    if let Some(origin) = text(header::ORIGIN)
        && !is_same_origin(request)
        && !is_console_file(request)
        && !is_allowed(node, &origin, &host)
    {
        let error =
            format!("pages of {origin:?} may not use this node; add the origin to `cors_origins`");
        return Err(status::forbidden(Reason::ForeignOrigin, error));
    }
    Ok(())
}

/// Whether the browser itself says that the page is one of this address, which holds even if a proxy has rewritten `Host`.
///
/// No page can set this header, and browsers send it only to HTTPS and loopback names, which DNS rebinding cannot use.
fn is_same_origin(request: &Request) -> bool {
    let site = request.headers().get("sec-fetch-site");
    site.is_some_and(|site| site == "same-origin")
}

/// These hold nothing of a cluster. Once they have loaded, the console can show why its calls are refused.
fn is_console_file(request: &Request) -> bool {
    request.method() == http::Method::GET && request.uri().path().starts_with("/console/")
}

/// Whether nothing but its address protects the node. A page could then point its own name at that address (DNS rebinding).
fn is_open(node: &Node) -> bool {
    !node.access.is_guarded() && node.transport.clients().is_none()
}

fn is_known_host(node: &Node, host: &str) -> bool {
    let is_listed = |origin: &String| {
        authority_of(origin).is_some_and(|listed| listed.eq_ignore_ascii_case(host))
    };
    host.is_empty() // No browser omits it.
        || is_address(host)
        || is_member(node, host)
        || node.config.cors_origins.iter().any(is_listed)
}

/// Whether no DNS server has a say in what a host is.
pub fn is_address(host: &str) -> bool {
    host.parse::<Authority>().is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        // Browsers resolve every name below `localhost` to loopback (RFC 6761, 6.3).
        name == "localhost" || name.ends_with(".localhost") || name.parse::<IpAddr>().is_ok()
    })
}

fn is_allowed(node: &Node, origin: &str, host: &str) -> bool {
    let is_ours = |authority| authority == host || is_member(node, authority);
    node.config.cors_origins.iter().any(|one| one == origin)
        || authority_of(origin).is_some_and(is_ours)
}

fn is_member(node: &Node, authority: &str) -> bool {
    let numeric = |address: &str| match address.strip_prefix("localhost:") {
        Some(port) => format!("127.0.0.1:{port}"),
        None => address.to_owned(),
    };
    let (snapshot, wanted) = (node.snapshot(), numeric(authority));
    let members = snapshot.placement.nodes();
    let mut facts = members.iter().filter_map(|id| snapshot.catalog.node(id));
    facts.any(|facts| numeric(&facts.client_address).eq_ignore_ascii_case(&wanted))
}

fn authority_of(origin: &str) -> Option<&str> {
    origin.split_once("://").map(|(_, authority)| authority)
}

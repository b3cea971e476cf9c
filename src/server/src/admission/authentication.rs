//! Identifies the caller of a request when only its headers have been read, and keeps the list of callers up to date.
//!
//! `admission::authorization`, which knows the request's bucket, decides what the caller may do.
//!
//! Invariant: a request goes on with a `Permission` in its extensions, or it needs none, or it is refused.

use super::connection::Arrived;
use super::permission::{BucketLookup, KnownCaller, Permission};
use super::request_trace::{request_id, say_name};
use super::rules::rule;
use crate::status;
use rejoin_core::limits::access::ACCESS_LOOK_MS;
use rejoin_security::access::{Access, Look};
use rejoin_security::audit::{AuditEvent, AuditLine};
use rejoin_security::caller::{AccessRefusal, Attempt, Caller};
use rejoin_security::policy::Requirement;
use rejoin_security::users::fetched::KeyNews;
use rejoin_security::users::token::LoginFault;
use rejoin_system::supervisor::blocking;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tonic::Status;

/// A user could otherwise see the nodes' steps, or have them exported.
const TRACING_HEADERS: [&str; 3] = ["rejoin-trace", "traceparent", "tracestate"];

/// Puts the caller's `Permission` into a request that needs one.
///
/// If `may_wait`, and its token needs keys that are being fetched, it returns their news instead, and has to be called again.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn authenticate<B>(
    access: &Arc<Access>,
    find_bucket: &BucketLookup,
    request: &mut http::Request<B>,
    may_wait: bool,
) -> Result<Option<KeyNews>, Status> {
    let rule = rule(request.uri().path());
    if rule.is_some_and(|rule| rule.need == Requirement::Nothing) {
        return Ok(None);
    }
    let id = request_id(request.headers());
    let arrived = request.extensions().get::<Arrived>();
    let arrived = arrived.ok_or_else(status::uncounted)?;
    let refuse = |refusal: AccessRefusal, caller: Option<&Caller>| {
        let attempt = Attempt {
            caller,
            remote: arrived.info.remote,
            rpc: request.uri().path(),
            request: &id,
        };
        access.on_refusal(&refusal, attempt);
        let mut refused = status::of_refusal(&refusal);
        say_name(refused.metadata_mut(), &id);
        refused
    };
    let authorization = request.headers().get_all(http::header::AUTHORIZATION);
    let headers = || authorization.iter().map(|header| header.as_bytes());
    let caller = match access.identify(&arrived.info, headers()) {
        Err(AccessRefusal::Login(LoginFault::UnknownKey | LoginFault::NoKeys))
            if may_wait && let Some(news) = headers().find_map(|it| access.want_keys(it)) =>
        {
            return Ok(Some(news));
        }
        identified => identified.map_err(|refusal| refuse(refusal, None))?,
    };
    let turn = (access.begin_turn(&caller)).map_err(|refusal| refuse(refusal, Some(&caller)))?;
    if let Some(turn) = &turn
        && !rule.is_some_and(|rule| rule.is_for_users)
    {
        turn.on_answer();
        return Err(refuse(AccessRefusal::NotForUsers, Some(&caller)));
    }
    arrived.connection.note_known();
    // The services need the caller's name, not the secret.
    request.headers_mut().remove(http::header::AUTHORIZATION);
    for name in TRACING_HEADERS.into_iter().filter(|_| turn.is_some()) {
        request.headers_mut().remove(name);
    }
    request.extensions_mut().insert(Permission {
        client: Arc::new(KnownCaller {
            access: Arc::clone(access),
            caller,
            user: turn.map(|turn| (turn, Arc::clone(find_bucket))),
        }),
        rule,
        request: id,
    });
    Ok(None)
}

/// Reloads the access file every few seconds, and at once on SIGHUP.
///
/// Runs until the node stops; then records the stop in the audit log, which also syncs all queued lines.
pub(crate) async fn keep_reading(access: Arc<Access>, mut stop: watch::Receiver<bool>) {
    if access.is_guarded() {
        tokio::select! {
            () = look_again_and_again(&access) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    } else {
        // A dropped sender also means stop.
        drop(stop.wait_for(|stop| *stop).await);
    }
    if let Some(audit) = &access.audit
        && let Err(error) = audit.record(&AuditLine::of(AuditEvent::Stopped)).await
    {
        tracing::error!(%error, "cannot write the shutdown to the audit log");
    }
}

async fn look_again_and_again(access: &Arc<Access>) {
    let mut hangups = signal(SignalKind::hangup()).ok();
    loop {
        let hangup = async {
            match &mut hangups {
                Some(hangups) => drop(hangups.recv().await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(ACCESS_LOOK_MS)) => {}
            () = hangup => {}
        }
        let looking = Arc::clone(access);
        match blocking("a look at the access file", move || looking.look()).await {
            Ok(Look::Same) => {}
            Ok(Look::Taken) => tracing::info!("reloaded the access file"),
            Ok(Look::Broken(error)) => {
                tracing::error!(%error, "cannot load the access file; keeping the previous access rules");
            }
            Err(error) => tracing::error!(%error, "cannot check the access file for changes"),
        }
    }
}

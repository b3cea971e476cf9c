//! Reloads the access file every few seconds, and at once on SIGHUP.
//!
//! Decides nothing; `security::access` does.
//!
//! Invariant: disk reads never block the asynchronous workers.

use rejoin_core::limits::access::ACCESS_LOOK_MS;
use rejoin_security::access::{Access, Look};
use rejoin_security::audit::{AuditEvent, AuditLine};
use rejoin_system::supervisor::blocking;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Runs until the node stops; then records the stop in the audit log, which also syncs all queued lines.
pub(super) async fn keep_reading(access: Arc<Access>, mut stop: watch::Receiver<bool>) {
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
        tracing::error!(%error, "the audit log lacks the end of this process");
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
            Ok(Look::Taken) => tracing::info!("the access file was read again and is in force"),
            Ok(Look::Broken(error)) => {
                tracing::error!(%error, "the callers stay as they were");
            }
            Err(error) => tracing::error!(%error, "the access file was not read"),
        }
    }
}

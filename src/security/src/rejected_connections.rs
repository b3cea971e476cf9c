//! Connections that a listener rejected before their first request: written to the log and the audit log, and counted.
//!
//! A scanner can connect at any rate, so lines are rate-limited and the count is not.
//!
//! Invariant: every rejected connection is counted, with or without a line.

use crate::audit::{Audit, AuditEvent, AuditLine};
use crate::authority::Realm;
use crate::rate_limit::RateLimit;
use rejoin_core::limits::access::STRANGERS_PER_SECOND_MAX;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

/// The connections that the listeners of one node rejected.
#[derive(Debug)]
pub struct RejectedConnections {
    pace: RateLimit,
    clients: AtomicU64,
    peers: AtomicU64,
    without_line: AtomicU64,
}

impl Default for RejectedConnections {
    fn default() -> Self {
        Self {
            pace: RateLimit::of(STRANGERS_PER_SECOND_MAX),
            clients: AtomicU64::new(0),
            peers: AtomicU64::new(0),
            without_line: AtomicU64::new(0),
        }
    }
}

impl RejectedConnections {
    /// Records a connection that the client listener rejected.
    pub(super) fn client(&self, remote: Option<SocketAddr>, why: &str, audit: Option<&Audit>) {
        self.clients.fetch_add(1, Ordering::Relaxed);
        self.tell(
            ("client-refused", AuditEvent::ClientRefused),
            remote,
            why,
            audit,
        );
    }

    /// Records a connection to the peer listener that did not come from a node of this cluster.
    pub(super) fn peer(&self, remote: Option<SocketAddr>, why: &str, audit: Option<&Audit>) {
        self.peers.fetch_add(1, Ordering::Relaxed);
        self.tell(
            ("peer-refused", AuditEvent::PeerRefused),
            remote,
            why,
            audit,
        );
    }

    fn tell(
        &self,
        (event, audited): (&str, AuditEvent),
        remote: Option<SocketAddr>,
        why: &str,
        audit: Option<&Audit>,
    ) {
        if let Some(unlisted) = self.paced() {
            tracing::warn!(event, ?remote, why, unlisted);
        }
        if let Some(audit) = audit {
            audit.refused(AuditLine::turned_away(audited, remote, why));
        }
    }

    fn paced(&self) -> Option<u64> {
        let paced = self.pace.take();
        if paced.is_none() {
            self.without_line.fetch_add(1, Ordering::Relaxed);
        }
        paced
    }

    /// The number of rejected connections, by listener.
    pub fn counts(&self) -> [(Realm, u64); 2] {
        [(Realm::Clients, &self.clients), (Realm::Peers, &self.peers)]
            .map(|(listener, count)| (listener, count.load(Ordering::Relaxed)))
    }

    /// The number of rejected connections without a line in the log.
    pub fn without_line(&self) -> u64 {
        self.without_line.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scanner_is_counted_to_the_last_and_fills_neither_log() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("audit.log");
        let audit = Audit::start(
            path.clone(),
            "n1",
            &rejoin_system::supervisor::Supervisor::of_library(),
        )
        .expect("a thread");
        let strangers = RejectedConnections::default();
        let came = u64::from(STRANGERS_PER_SECOND_MAX) * 50;
        for _ in 0..came {
            strangers.client(None, "it speaks plain text", Some(&audit));
            strangers.peer(None, "it speaks plain text", Some(&audit));
        }
        assert_eq!(
            strangers.counts(),
            [(Realm::Clients, came), (Realm::Peers, came)]
        );
        audit
            .record_blocking(&AuditLine::of(AuditEvent::Started))
            .expect("recorded");
        let text = std::fs::read_to_string(path).expect("a log");
        let listed =
            text.matches("\"client-refused\"").count() + text.matches("\"peer-refused\"").count();
        let unlisted = audit.counts.unlisted.load(Ordering::Relaxed);
        assert_eq!(listed as u64 + unlisted, 2 * came);
        // All of it took some seconds at most, however slow this machine is.
        assert!(
            unlisted > came && strangers.without_line() > came,
            "{unlisted}"
        );
    }
}

//! The connections of a client.
//!
//! Knows addresses only.
//!
//! Invariant: each address has one connection for requests, of which it takes a bounded number. Watches and feeds never use
//! that one.

use crate::node_channel::NodeChannel;
use crate::node_health::NodeHealth;
use crate::tls::{AddressError, Tls};
use crate::token::{Bearer, BearerToken};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tokio::sync::OwnedSemaphorePermit;

/// The connections of one client.
#[derive(Debug, Default)]
pub struct Nodes {
    bearer: Bearer,
    pipelining: bool,
    /// Guards the list, and the TLS settings; never held over an await.
    lines: Mutex<Lines>,
}

#[derive(Debug, Default)]
struct Lines {
    tls: Option<Tls>,
    open: BTreeMap<Arc<str>, Arc<NodeChannel>>,
    /// The connections of watches. Each closes with its last watch.
    watching: Vec<(Arc<str>, Weak<NodeChannel>)>,
    /// The connections of feeds, which stay open between pages. An unread watch would use up their flow-control window.
    feeds: Vec<(Arc<str>, Arc<NodeChannel>)>,
}

/// Room for one stream on a connection that carries only watches, or only feeds.
#[derive(Debug)]
pub(crate) struct WatchSlot {
    pub line: Arc<NodeChannel>,
    pub permit: OwnedSemaphorePermit,
}

impl Nodes {
    /// An empty pool whose connections will use these TLS settings and this token.
    pub fn secured(tls: Option<Tls>, token: Option<BearerToken>, pipelining: bool) -> Self {
        Self {
            bearer: Bearer::of(token),
            pipelining,
            lines: Mutex::new(Lines {
                tls,
                ..Lines::default()
            }),
        }
    }

    /// Reloads changed certificate files for new connections. Open connections close once their requests have finished.
    /// Invalid files are ignored. Blocks on file I/O: do not call it on an async thread.
    pub fn look_again(&self) {
        let Some(before) = self.lines().tls.clone() else {
            return;
        };
        match before.read_again() {
            Ok(None) => {}
            Ok(Some(tls)) => {
                let mut lines = self.lines();
                lines.tls = Some(tls);
                lines.open.clear();
                lines.watching.clear();
                lines.feeds.clear();
                tracing::info!("new certificates are used for new connections");
            }
            Err(error) => {
                tracing::warn!(%error, "cannot load the changed certificate files; keeping the previous certificates");
            }
        }
    }

    /// From now on, only nodes of the cluster with this origin serve this client.
    pub fn pin(&self, origin: &str) {
        self.bearer.pin(origin);
    }

    /// Forgets which nodes have failed or were of another cluster.
    pub fn forget_failures(&self) {
        for line in self.lines().open.values() {
            *line.health() = NodeHealth::default();
        }
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The channel to `url`. A missing channel is created, but not yet connected.
    pub fn line(&self, url: &Arc<str>) -> Result<Arc<NodeChannel>, AddressError> {
        let mut lines = self.lines();
        if let Some(line) = lines.open.get(url) {
            return Ok(Arc::clone(line));
        }
        let line = Arc::new(NodeChannel::open(
            url,
            lines.tls.as_ref(),
            &self.bearer,
            self.pipelining,
        )?);
        lines.open.insert(Arc::clone(url), Arc::clone(&line));
        Ok(line)
    }

    /// A node limits the streams of a connection, so watches that shared one with requests could block them.
    pub(crate) fn watch_slot(&self, url: &Arc<str>) -> Result<WatchSlot, AddressError> {
        let since = self.line(url)?.opened_at();
        let mut lines = self.lines();
        lines.watching.retain(|(_, line)| line.strong_count() > 0);
        let shared = lines.watching.iter().filter(|(address, _)| address == url);
        if let Some(slot) = shared
            .filter_map(|(_, line)| line.upgrade())
            .filter(|line| line.opened_at() >= since)
            .find_map(WatchSlot::take)
        {
            return Ok(slot);
        }
        let line = Arc::new(NodeChannel::open(
            url,
            lines.tls.as_ref(),
            &self.bearer,
            false,
        )?);
        lines
            .watching
            .push((Arc::clone(url), Arc::downgrade(&line)));
        Ok(WatchSlot::take(line).expect("a new connection has room"))
    }

    /// Never waits: a request for changes may hold its slot for a long time, so another connection is opened when all are full.
    pub(crate) fn feed_slot(&self, url: &Arc<str>) -> Result<WatchSlot, AddressError> {
        let since = self.line(url)?.opened_at();
        let mut lines = self.lines();
        lines
            .feeds
            .retain(|(address, line)| address != url || line.opened_at() >= since);
        let free = lines
            .feeds
            .iter()
            .filter(|(address, _)| address == url)
            .find_map(|(_, line)| WatchSlot::take(Arc::clone(line)));
        if let Some(slot) = free {
            return Ok(slot);
        }
        let line = NodeChannel::open(url, lines.tls.as_ref(), &self.bearer, false)?;
        let line = Arc::new(line);
        lines.feeds.push((Arc::clone(url), Arc::clone(&line)));
        Ok(WatchSlot::take(line).expect("a new connection has room"))
    }

    /// Whether the node at `url` is tried last.
    pub fn is_doubted(&self, url: &str) -> bool {
        let lines = self.lines();
        lines.open.get(url).is_some_and(|line| line.is_doubted())
    }

    /// Closes the channels to all other addresses, once their requests have finished, and the idle connections of feeds.
    pub fn keep(&self, is_kept: impl Fn(&str) -> bool) {
        let mut lines = self.lines();
        lines.open.retain(|url, _| is_kept(url));
        lines.feeds.retain(|(_, line)| Arc::strong_count(line) > 1);
    }
}

impl WatchSlot {
    fn take(line: Arc<NodeChannel>) -> Option<Self> {
        let permit = Arc::clone(&line.places).try_acquire_owned().ok()?;
        Some(Self { line, permit })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_health::DoubtCause;
    use rejoin_core::limits::CLIENT_REQUESTS_PER_NODE_MAX;

    #[tokio::test]
    async fn a_node_that_failed_is_avoided_until_it_answers() {
        let nodes = Nodes::default();
        let url: Arc<str> = "http://127.0.0.1:1".into();
        assert!(!nodes.is_doubted(&url));
        let line = nodes.line(&url).expect("an address");
        line.doubt(DoubtCause::Failed);
        assert!(nodes.is_doubted(&url));
        assert!(Arc::ptr_eq(&line, &nodes.line(&url).expect("the same")));
        line.on_answer();
        assert!(!nodes.is_doubted(&url));
        nodes.keep(|kept| kept != &*url);
        assert!(!Arc::ptr_eq(&line, &nodes.line(&url).expect("another")));
    }

    #[tokio::test]
    async fn files_that_have_changed_are_used_for_the_next_connection_and_broken_ones_are_not() {
        use crate::tls::TlsFiles;
        use rcgen::generate_simple_self_signed;
        let folder = tempfile::tempdir().expect("a folder");
        let authorities = folder.path().join("ca.crt");
        let write = |text: &str| std::fs::write(&authorities, text).expect("written");
        let made = || generate_simple_self_signed(vec!["localhost".to_owned()]).expect("made");
        write(&made().cert.pem());
        let files = TlsFiles {
            authorities: authorities.clone(),
            shown: None,
        };
        let tls = Tls::from_files(files).expect("one certificate");
        let nodes = Nodes::secured(Some(tls), None, true);
        let url: Arc<str> = "https://127.0.0.1:1".into();
        let line = nodes.line(&url).expect("an address");
        let is_same = || Arc::ptr_eq(&line, &nodes.line(&url).expect("an address"));
        nodes.look_again();
        assert!(is_same(), "nothing has changed");
        write("nothing");
        nodes.look_again();
        assert!(is_same(), "it is broken");
        write(&made().cert.pem());
        nodes.look_again();
        assert!(!is_same());
    }

    #[tokio::test]
    async fn feed_connections_are_filled_reused_and_closed_when_idle() {
        let nodes = Nodes::default();
        let url: Arc<str> = "http://127.0.0.1:1".into();
        let take = || nodes.feed_slot(&url).expect("an address");
        let full = Vec::from_iter((0..CLIENT_REQUESTS_PER_NODE_MAX).map(|_| take()));
        assert_eq!(nodes.lines().feeds.len(), 1);
        for _ in 0..2 {
            assert!(!Arc::ptr_eq(&take().line, &full[0].line));
        }
        assert_eq!(nodes.lines().feeds.len(), 2);
        nodes.keep(|_| true);
        assert_eq!(nodes.lines().feeds.len(), 1);
    }

    #[test]
    fn what_is_no_address_is_refused() {
        let nodes = Nodes::default();
        assert!(nodes.line(&"not an address".into()).is_err());
    }
}

//! The last good keys of each `keys_url`, and when to fetch them again. Fetches nothing.
//!
//! Invariant: whatever tokens arrive, two fetches of one URL begin at least `FETCH_PAUSE` apart.

use super::key_set::KeySet;
use super::limits::{FETCH_INTERVAL, FETCH_PAUSE};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use url::Url;

/// Changes when the keys may have.
pub type KeyNews = watch::Receiver<Option<Arc<KeySet>>>;

#[derive(Debug, Default)]
pub struct FetchedKeys {
    sources: Mutex<BTreeMap<Url, FetchState>>,
    /// A request waits for a fetch.
    pub wanted: Notify,
}

#[derive(Debug, Default)]
struct FetchState {
    keys: watch::Sender<Option<Arc<KeySet>>>,
    begun: Option<Instant>,
    is_under_way: bool,
    /// The last fetch has failed, or a token has named an unknown key since it began.
    is_stale: bool,
}

impl FetchedKeys {
    pub fn get(&self, url: &Url) -> Option<Arc<KeySet>> {
        self.sources().get(url)?.keys.borrow().clone()
    }

    /// Asks for a fetch. None if that is too soon to be waited for.
    pub fn want(&self, url: &Url) -> Option<KeyNews> {
        let mut sources = self.sources();
        let source = sources.entry(url.clone()).or_default();
        source.is_stale = true;
        if !source.is_under_way && !source.has_rested(FETCH_PAUSE) {
            return None;
        }
        self.wanted.notify_one();
        Some(source.keys.subscribe())
    }

    /// Forgets all other URLs, and returns those to fetch now. `end` has to follow for each.
    pub fn begin(&self, mut urls: Vec<Url>) -> Vec<Url> {
        let mut sources = self.sources();
        sources.retain(|url, _| urls.contains(url));
        urls.retain(|url| {
            let source = sources.entry(url.clone()).or_default();
            let is_due = source.has_rested(FETCH_INTERVAL)
                || (source.is_stale && source.has_rested(FETCH_PAUSE));
            if is_due {
                source.begun = Some(Instant::now());
                source.is_under_way = true;
                source.is_stale = false;
            }
            is_due
        });
        urls
    }

    /// Takes keys that were fetched, now or by an earlier process.
    pub fn set(&self, url: &Url, keys: KeySet) {
        if let Some(source) = self.sources().get(url) {
            source.keys.send_replace(Some(keys.into()));
        }
    }

    pub fn end(&self, url: &Url, has_failed: bool) {
        if let Some(source) = self.sources().get_mut(url) {
            source.is_under_way = false;
            source.is_stale |= has_failed;
            source.keys.send_modify(|_| {});
        }
    }

    fn sources(&self) -> MutexGuard<'_, BTreeMap<Url, FetchState>> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FetchState {
    fn has_rested(&self, pause: Duration) -> bool {
        self.begun.is_none_or(|begun| begun.elapsed() >= pause)
    }
}

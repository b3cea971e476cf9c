//! What a shard knows of its disk: the cache, and the windows that were read for waiting work.
//!
//! Invariant: nothing leaves within a step unless a write fails, so work finds what its probe has found.

use super::cache::RecordCache;
use super::clocks::KnownClocks;
use super::jobs::{FinishedJob, JobQueue, WindowId};
use super::recent::RecentRanges;
use super::waiter::{DiskWaiter, ReadClass};
use super::window::{DiskRead, DiskWindow, Stretch};
use crate::limits::reads::{
    LOAD_ROUNDS_MAX, LOADED_BYTES_MAX, LOADED_IDLE_MS, RECENT_ITEMS_MIN, SPAN_JOBS_MAX,
};
use crate::limits::{SLICE_BYTES, SLICE_ITEMS_MAX};
use crate::names::Millis;
use crate::replica::change_journal::read::{FeedItems, FeedRead};
use crate::replica::span_read::{SpanItems, SpanRead};
use crate::replica::storage::{Item, ReadLimit, StorageError};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// This fraction of the cache holds clocks.
const CLOCKS_DIVISOR: usize = 8;

#[derive(Debug, Default)]
pub struct LoadedData {
    pub cache: RecordCache,
    pub clocks: KnownClocks,
    pub jobs: JobQueue,
    windows: BTreeMap<WindowId, HeldWindow>,
    /// Each window is in one of these two.
    named: BTreeMap<Bytes, WindowId>,
    ranges: BTreeSet<WindowId>,
    recent: RecentRanges,
    holds: BTreeMap<DiskWaiter, Hold>,
    probe: Option<Probe>,
    /// Windows that may have no holder any more.
    released: Vec<WindowId>,
    woken: Vec<DiskWaiter>,
    last_id: u64,
    pub now: Millis,
    swept_at: Millis,
}

#[derive(Debug)]
struct HeldWindow {
    window: DiskWindow,
    holders: BTreeSet<DiskWaiter>,
    fate: WindowFate,
}

/// What becomes of a window when nobody holds it any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WindowFate {
    Dropped,
    Cached,
    /// It stays among the recent ranges for a while.
    Recent,
}

/// What one waiter holds.
#[derive(Debug, Default)]
struct Hold {
    windows: Vec<WindowId>,
    /// Those of them whose reads have not ended.
    missing: usize,
    rounds: u32,
    is_idle: bool,
}

#[derive(Debug)]
struct Probe {
    number: u64,
    waiter: DiskWaiter,
    class: ReadClass,
}

impl LoadedData {
    pub fn new(cache_bytes: usize, jobs_max: usize) -> Self {
        let clocks_bytes = cache_bytes / CLOCKS_DIVISOR;
        Self {
            cache: RecordCache::new(cache_bytes - clocks_bytes),
            clocks: KnownClocks::new(clocks_bytes),
            jobs: JobQueue::new(jobs_max),
            ..Self::default()
        }
    }

    /// Until `end_probe`, a miss starts a read for this waiter. False: it has had all the reads that it may.
    pub fn begin_probe(&mut self, waiter: &DiskWaiter, class: ReadClass) -> bool {
        if let Some(hold) = self.holds.get_mut(waiter) {
            hold.rounds += 1;
            hold.is_idle = false;
            if hold.rounds > LOAD_ROUNDS_MAX || self.held_bytes(waiter) > LOADED_BYTES_MAX {
                return false;
            }
        }
        self.probe = Some(Probe {
            number: self.last_id,
            waiter: waiter.clone(),
            class,
        });
        true
    }

    /// Returns whether the waiter can go on.
    pub fn end_probe(&mut self, waiter: &DiskWaiter) -> bool {
        self.probe = None;
        debug_assert!(
            self.is_hold_consistent(waiter),
            "the hold of {waiter:?} agrees with its windows"
        );
        match self.holds.get_mut(waiter) {
            None => {}
            Some(hold) if hold.missing > 0 => return false,
            Some(hold) if waiter.releases_itself() => hold.rounds = 0,
            Some(_) => self.release(waiter),
        }
        true
    }

    /// Whether the waiter is a holder of all its windows that are still open, and counts those that have not been read.
    fn is_hold_consistent(&self, waiter: &DiskWaiter) -> bool {
        self.holds.get(waiter).is_none_or(|hold| {
            let open = || hold.windows.iter().filter_map(|id| self.windows.get(id));
            open().all(|held| held.holders.contains(waiter))
                && open().filter(|held| held.window.found.is_none()).count() == hold.missing
        })
    }

    pub fn is_probing(&self) -> bool {
        self.probe.is_some()
    }

    /// The reads that a waiter still waits for; none if it holds nothing.
    pub fn missing(&self, waiter: &DiskWaiter) -> Option<usize> {
        self.holds.get(waiter).map(|hold| hold.missing)
    }

    pub fn held_bytes(&self, waiter: &DiskWaiter) -> usize {
        let ids = self
            .holds
            .get(waiter)
            .into_iter()
            .flat_map(|hold| &hold.windows);
        ids.filter_map(|id| self.windows.get(id)?.window.content().ok())
            .map(Stretch::bytes)
            .sum()
    }

    pub fn release(&mut self, waiter: &DiskWaiter) {
        for id in self
            .holds
            .remove(waiter)
            .into_iter()
            .flat_map(|hold| hold.windows)
        {
            if let Some(held) = self.windows.get_mut(&id) {
                let was_holder = held.holders.remove(waiter);
                debug_assert!(was_holder, "a window knows who holds it");
                self.released.push(id);
            }
        }
    }

    pub fn take_woken(&mut self) -> Vec<DiskWaiter> {
        std::mem::take(&mut self.woken)
    }

    /// Drops or caches the windows that nobody holds.
    pub fn begin_step(&mut self, now: Millis) {
        debug_assert!(self.probe.is_none(), "a probe ends within its step");
        debug_assert_eq!(
            self.windows.len(),
            self.named.len() + self.ranges.len(),
            "each window has a name or is a range"
        );
        self.now = now;
        if now.since(self.swept_at) >= LOADED_IDLE_MS {
            self.swept_at = now;
            let idle = self.holds.iter_mut().filter_map(|(waiter, hold)| {
                (!waiter.releases_itself()
                    && hold.missing == 0
                    && std::mem::replace(&mut hold.is_idle, true))
                .then(|| waiter.clone())
            });
            Vec::from_iter(idle)
                .iter()
                .for_each(|waiter| self.release(waiter));
        }
        while let Some(id) = self.released.pop() {
            self.retire(id);
        }
        while let Some(id) = self.recent.next_dropped(now) {
            self.drop_when_free(id);
            self.retire(id);
        }
        self.cache.trim();
    }

    /// Does nothing to a window that is held.
    fn retire(&mut self, id: WindowId) {
        let Some(held) = self.windows.get(&id).filter(|held| held.holders.is_empty()) else {
            return;
        };
        match (held.fate, held.window.content()) {
            (WindowFate::Recent, _) if self.recent.contains(id) => {}
            (WindowFate::Recent, Ok(content))
                if content.items_from(&[]).len() >= RECENT_ITEMS_MIN =>
            {
                self.recent.push(id, content.bytes(), self.now);
            }
            (WindowFate::Cached, _) => {
                if let Some(held) = self.close(id)
                    && let (Some(name), Some(Ok(content))) =
                        (held.window.read.name(), held.window.found)
                {
                    self.cache.insert(name.clone(), content);
                }
            }
            _ => drop(self.close(id)),
        }
    }

    fn drop_when_free(&mut self, id: WindowId) {
        if let Some(held) = self.windows.get_mut(&id) {
            held.fate = WindowFate::Dropped;
        }
    }

    pub fn item(&mut self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        // A range passes over damaged hints, so it cannot say that a key is absent.
        let in_range = || {
            self.ranges_with(key)
                .find_map(|(id, window)| Some((id, window.content().ok()?.value(key)?)))
        };
        if self
            .probe
            .as_ref()
            .is_none_or(|probe| probe.class == ReadClass::Bulk)
            && let Some((id, value)) = in_range()
        {
            return self.hold(id).map(|_| Some(value));
        }
        self.look_up(
            key,
            || DiskRead::Item(Bytes::copy_from_slice(key)),
            |content| content.value(key),
        )
    }

    pub fn log(&mut self, range: &Range<Bytes>) -> Result<Vec<Item>, StorageError> {
        self.look_up(
            &range.start,
            || DiskRead::Log(range.clone()),
            |content| content.items_from(&[]).to_vec(),
        )
    }

    /// The first items of a range, from as many windows as it takes.
    pub fn range(
        &mut self,
        mut range: Range<Bytes>,
        mut limit: ReadLimit,
    ) -> Result<Vec<Item>, StorageError> {
        let mut items = Vec::new();
        while !range.is_empty() && !limit.is_reached(0, 0) {
            // A read that has not ended may stop before this range begins.
            let usable = self.ranges_with(&range.start).filter(|(_, window)| {
                window.found.is_some() || matches!(&window.read, DiskRead::Range(other, _) if other.start == range.start)
            });
            let id = match usable.max_by_key(|(_, window)| {
                (window.found.is_some(), window.read.end_from(&range.start))
            }) {
                Some((id, _)) => id,
                None => self.open(DiskRead::Range(range.clone(), self.read_ahead(limit)), None)?,
            };
            let window = self.hold(id)?;
            let within = window
                .content()?
                .items_from(&range.start)
                .iter()
                .take_while(|(key, _)| *key < range.end);
            let taken = limit.take(within.cloned());
            limit = limit.after(&taken);
            items.extend(taken);
            range.start = window
                .read
                .end_from(&range.start)
                .unwrap_or(&range.end)
                .clone();
        }
        Ok(items)
    }

    /// Hints are sent a few at a time, but read by the slice.
    fn read_ahead(&self, limit: ReadLimit) -> ReadLimit {
        match self.probe.as_ref().map(|probe| &probe.waiter) {
            Some(DiskWaiter::Hints(_)) if limit.items > 1 => ReadLimit {
                items: SLICE_ITEMS_MAX,
                bytes: SLICE_BYTES,
            },
            _ => limit,
        }
    }

    /// A probe is given no items.
    pub fn span(&mut self, span: &SpanRead) -> Result<SpanItems, StorageError> {
        let is_part = |id: &WindowId| matches!(&self.windows[id].window.read, DiskRead::Span(part) if part.is_part_of(span));
        // The parts have the same holders, so they are all there or none.
        let mut ids = Vec::from_iter(self.ranges.iter().copied().filter(is_part));
        if ids.is_empty() {
            for part in span.split(if self.jobs.scans_quickly {
                1
            } else {
                SPAN_JOBS_MAX
            }) {
                ids.push(self.open(DiskRead::Span(Box::new(part)), None)?);
            }
        }
        let is_probing = self.is_probing();
        let parts = Vec::from_iter(ids.into_iter().map(|id| match self.hold(id)?.content()? {
            Stretch::Span(found) if !is_probing => Ok(SpanItems::clone(found)),
            _ => Err(StorageError::NotLoaded),
        }));
        Ok(span.join(parts.into_iter().collect::<Result<_, _>>()?))
    }

    /// The same for a change feed. The first probe of a request decides what is read.
    pub fn feed(&mut self, feed: &FeedRead) -> Result<FeedItems, StorageError> {
        let is_part = |id: &WindowId| matches!(&self.windows[id].window.read, DiskRead::Feed(part) if part.request_id == feed.request_id);
        let mut ids = Vec::from_iter(self.ranges.iter().copied().filter(is_part));
        if ids.is_empty() {
            for part in feed.split() {
                ids.push(self.open(DiskRead::Feed(Box::new(part)), None)?);
            }
        }
        let is_probing = self.is_probing();
        let parts = Vec::from_iter(ids.into_iter().map(|id| match self.hold(id)?.content()? {
            Stretch::Feed(found) if !is_probing => Ok(found.clone()),
            _ => Err(StorageError::NotLoaded),
        }));
        Ok(parts
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?
            .into_iter()
            .flatten()
            .collect())
    }

    pub fn on_finished(&mut self, job: FinishedJob) {
        self.jobs.on_finished(&job, self.now);
        for (id, found) in job.found {
            match (self.windows.get_mut(&id), found) {
                (Some(held), Some(found)) => {
                    debug_assert!(held.window.found.is_none(), "a window is read once");
                    held.window.on_read(found);
                    wake(&held.holders, &mut self.holds, &mut self.woken);
                }
                _ => drop(self.close(id)),
            }
        }
    }

    pub fn on_write(&mut self, key: &Bytes, value: Option<&Bytes>) {
        self.clocks.remove(key);
        self.cache.update(DiskRead::name_of(key), |content| {
            content.on_write(key, value)
        });
        for id in self.windows_with(key) {
            if let Some(held) = self.windows.get_mut(&id) {
                held.window.on_write(key, value);
                self.recent
                    .on_write(id, key.len() + value.map_or(0, Bytes::len));
            }
        }
    }

    /// Only the disk knows what a failed write has left.
    pub fn on_doubt(&mut self, key: &[u8]) {
        self.clocks.remove(key);
        self.cache.remove(DiskRead::name_of(key));
        for id in self.windows_with(key) {
            self.close(id);
        }
    }

    /// Memory must not hide the damage from the read that leads to its repair. That read may be under way.
    pub fn on_damage(&mut self, key: &[u8]) {
        self.clocks.remove(key);
        self.cache.remove(DiskRead::name_of(key));
        for id in self.windows_with(key) {
            self.drop_when_free(id);
            self.retire(id);
        }
    }

    fn look_up<T>(
        &mut self,
        name: &[u8],
        read: impl FnOnce() -> DiskRead,
        view: impl FnOnce(&Stretch) -> T,
    ) -> Result<T, StorageError> {
        let probe = self.probe.as_ref();
        let cached = self.cache.get(
            name,
            probe.is_some_and(|probe| probe.class == ReadClass::Client),
        );
        // A put lasts for several steps, between which the cache may evict its record.
        let pins = probe.is_some_and(|probe| matches!(probe.waiter, DiskWaiter::Put(_)));
        let id = match (cached, self.named.get(name)) {
            (Some(content), _) if !pins => return Ok(view(content)),
            (_, Some(id)) => *id,
            (cached, None) => {
                let cached = cached.cloned();
                self.open(read(), cached)?
            }
        };
        self.hold(id)?.content().map(view)
    }

    fn ranges_with(&self, key: &[u8]) -> impl Iterator<Item = (WindowId, &DiskWindow)> {
        self.ranges
            .iter()
            .map(|id| (*id, &self.windows[id].window))
            .filter(move |(_, window)| window.read.end_from(key).is_some())
    }

    fn windows_with(&self, key: &[u8]) -> Vec<WindowId> {
        let named = self.named.get(DiskRead::name_of(key)).copied();
        self.ranges_with(key)
            .map(|(id, _)| id)
            .chain(named)
            .collect()
    }

    /// Only a probe opens windows.
    fn open(&mut self, read: DiskRead, found: Option<Stretch>) -> Result<WindowId, StorageError> {
        let probe = self.probe.as_ref().ok_or(StorageError::NotLoaded)?;
        self.last_id += 1;
        let id = self.last_id;
        if let Some(name) = read.name() {
            self.named.insert(name.clone(), id);
        } else {
            self.ranges.insert(id);
        }
        if found.is_none() {
            self.jobs.push(
                id,
                read.clone(),
                probe.number,
                probe.class == ReadClass::Bulk,
            );
        }
        let fate = match (&read, probe.class) {
            (_, ReadClass::Client) => WindowFate::Cached,
            // A test for emptiness would otherwise stay, with all that is written into its range next.
            (DiskRead::Range(_, limit), ReadClass::Bulk) if limit.items >= RECENT_ITEMS_MIN => {
                WindowFate::Recent
            }
            _ => WindowFate::Dropped,
        };
        let held = HeldWindow {
            window: DiskWindow::new(read, found),
            holders: BTreeSet::new(),
            fate,
        };
        self.windows.insert(id, held);
        Ok(id)
    }

    /// During a probe, its waiter holds the window from now on.
    fn hold(&mut self, id: WindowId) -> Result<&DiskWindow, StorageError> {
        let held = self.windows.get_mut(&id).ok_or(StorageError::NotLoaded)?;
        if let Some(probe) = &self.probe
            && held.holders.insert(probe.waiter.clone())
        {
            let hold = self.holds.entry(probe.waiter.clone()).or_default();
            hold.windows.push(id);
            hold.missing += usize::from(held.window.found.is_none());
        }
        Ok(&held.window)
    }

    fn close(&mut self, id: WindowId) -> Option<HeldWindow> {
        let held = self.windows.remove(&id)?;
        if let Some(name) = held.window.read.name() {
            self.named.remove(name);
        } else {
            self.ranges.remove(&id);
        }
        if held.window.found.is_none() {
            self.jobs.cancel(id);
            wake(&held.holders, &mut self.holds, &mut self.woken);
        }
        Some(held)
    }
}

/// These waiters have one read less to wait for.
fn wake(
    waiters: &BTreeSet<DiskWaiter>,
    holds: &mut BTreeMap<DiskWaiter, Hold>,
    woken: &mut Vec<DiskWaiter>,
) {
    for waiter in waiters {
        debug_assert!(holds.contains_key(waiter), "each holder has a hold");
        if let Some(hold) = holds.get_mut(waiter) {
            hold.missing -= 1;
            woken.extend((hold.missing == 0).then(|| waiter.clone()));
        }
    }
}

//! How long the requests of clients take, by bucket, operation and outcome.
//!
//! Invariant: a request is counted without a lock. A bucket has its own row while it exists, if rows are left; the row of a
//! removed bucket is freed when the page is read.

use super::definitions::REQUEST_DURATION;
use super::histogram::{Histogram, LATENCY, SharedHistogram};
use super::label::{Label, OPERATIONS, OUTCOMES, Operation, RequestOutcome};
use super::page::Page;
use rejoin_core::limits::METRIC_BUCKETS_MAX;
use rejoin_core::names::BucketId;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// The mark of a free row.
const FREE: u64 = 0;

/// The requests of clients since the node was started.
#[derive(Debug)]
pub struct Requests {
    rows: Vec<Row>,
    /// The row for all buckets without their own, and for unknown bucket names.
    others: Row,
    /// The number of free rows.
    free: AtomicUsize,
    /// The bucket of each row. Held while a row is assigned or freed and while all are read; a request waits for it only if it is
    /// the first of its bucket.
    owners: Mutex<Vec<Option<BucketId>>>,
}

/// The requests of one bucket.
#[derive(Debug)]
struct Row {
    /// The hash of the bucket that has it, so that a request finds its row without looking at names.
    mark: AtomicU64,
    /// By operation, then by outcome.
    spreads: [SharedHistogram; OPERATIONS.len() * OUTCOMES.len()],
}

impl Default for Requests {
    fn default() -> Self {
        Self {
            rows: (0..METRIC_BUCKETS_MAX).map(|_| Row::free()).collect(),
            others: Row::free(),
            free: AtomicUsize::new(METRIC_BUCKETS_MAX),
            owners: Mutex::new(vec![None; METRIC_BUCKETS_MAX]),
        }
    }
}

impl Requests {
    /// Records an answered request. `bucket` is `None` if there is no such bucket: clients can send arbitrary names.
    pub fn on_request(
        &self,
        bucket: Option<&BucketId>,
        operation: Operation,
        outcome: RequestOutcome,
        taken: Duration,
    ) {
        let row = bucket.and_then(|bucket| self.row(bucket));
        let place = operation as usize * OUTCOMES.len() + outcome as usize;
        let spread = &row.unwrap_or(&self.others).spreads[place];
        spread.observe(taken.as_micros() as u64);
    }

    /// Appends the measurements of existing buckets.
    pub fn write(&self, page: &mut Page, is_there: impl Fn(&BucketId) -> bool) {
        let mut owners = self.owners();
        for (row, owner) in self.rows.iter().zip(owners.iter_mut()) {
            if owner.as_ref().is_some_and(|bucket| !is_there(bucket)) {
                // A request that ends at this moment may be counted for the next owner; none is counted for two.
                row.mark.store(FREE, Ordering::Release);
                row.spreads.iter().for_each(SharedHistogram::clear);
                *owner = None;
                self.free.fetch_add(1, Ordering::Release);
            }
        }
        let rows = self.rows.iter().zip(owners.iter());
        let owned = rows.filter_map(|(row, owner)| Some((row, Some(owner.as_ref()?))));
        let all = owned.chain([(&self.others, None)]);
        let samples = all.flat_map(|(row, bucket)| {
            let bucket = Label::bucket(bucket.map(BucketId::stored));
            row.read().map(move |(operation, outcome, spread)| {
                let labels = [
                    bucket.clone(),
                    Label::operation(operation),
                    Label::outcome(outcome),
                ];
                (labels, spread)
            })
        });
        page.histograms(&REQUEST_DURATION, samples);
    }

    /// The row of a bucket, assigned now if needed; `None` if no row is free.
    fn row(&self, bucket: &BucketId) -> Option<&Row> {
        let mark = xxh3_64(bucket.stored().as_str().as_bytes()).max(FREE + 1);
        let is_its = |row: &&Row| row.mark.load(Ordering::Acquire) == mark;
        let row = self.rows.iter().find(is_its);
        if row.is_some() || self.free.load(Ordering::Acquire) == 0 {
            return row;
        }
        let mut owners = self.owners();
        if let Some(row) = self.rows.iter().find(is_its) {
            return Some(row); // Another request was faster.
        }
        let place = owners.iter().position(Option::is_none)?;
        owners[place] = Some(bucket.clone());
        self.free.fetch_sub(1, Ordering::Release);
        self.rows[place].mark.store(mark, Ordering::Release);
        Some(&self.rows[place])
    }

    fn owners(&self) -> MutexGuard<'_, Vec<Option<BucketId>>> {
        self.owners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Row {
    fn free() -> Self {
        Self {
            mark: AtomicU64::new(FREE),
            spreads: std::array::from_fn(|_| SharedHistogram::new(&LATENCY)),
        }
    }

    /// The histograms that have observations.
    fn read(&self) -> impl Iterator<Item = (Operation, RequestOutcome, Histogram)> {
        let kinds = OPERATIONS.into_iter();
        let kinds = kinds.flat_map(|operation| OUTCOMES.map(|outcome| (operation, outcome)));
        let spreads = kinds.zip(&self.spreads);
        spreads
            .map(|((operation, outcome), spread)| (operation, outcome, spread.read()))
            .filter(|(_, _, spread)| spread.count() > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::names::BucketName;
    use std::sync::Arc;
    use std::sync::mpsc;

    fn bucket(number: usize) -> BucketId {
        let name = BucketName::new(&format!("bucket-{number:03}")).expect("a name");
        BucketId::new(&name, 0)
    }

    fn got(requests: &Requests, bucket: Option<&BucketId>) {
        let taken = Duration::from_micros(300);
        requests.on_request(bucket, Operation::Get, RequestOutcome::Ok, taken);
    }

    fn counts(requests: &Requests, is_there: impl Fn(&BucketId) -> bool) -> Vec<String> {
        let mut page = Page::default();
        requests.write(&mut page, is_there);
        let text = page.finish().expect("it is written");
        let counts = text.lines().filter_map(|line| {
            let labels = line.strip_prefix("rejoin_request_duration_seconds_count{bucket=\"")?;
            let (bucket, rest) = labels.split_once('"')?;
            let count = rest.strip_prefix(",operation=\"get\",outcome=\"ok\"} ")?;
            Some(format!("{bucket} {count}"))
        });
        counts.collect()
    }

    #[test]
    fn buckets_beyond_the_bound_share_one_row_until_others_are_removed() {
        let requests = Requests::default();
        for number in 0..METRIC_BUCKETS_MAX + 3 {
            got(&requests, Some(&bucket(number)));
            got(&requests, Some(&bucket(number)));
        }
        got(&requests, None);
        let all = counts(&requests, |_| true);
        assert_eq!(all.len(), METRIC_BUCKETS_MAX + 1);
        assert_eq!(all.first().map(String::as_str), Some("bucket-000 2"));
        assert_eq!(all.last().map(String::as_str), Some("(other) 7"));
        let all = counts(&requests, |id| *id != bucket(0));
        assert_eq!(all.len(), METRIC_BUCKETS_MAX);
        let late = bucket(METRIC_BUCKETS_MAX + 1);
        got(&requests, Some(&late));
        let all = counts(&requests, |id| *id != bucket(0));
        assert_eq!(
            all[0],
            format!("{late} 1"),
            "and nothing of whose row it was"
        );
    }

    #[test]
    fn a_request_is_counted_while_somebody_holds_the_page() {
        let requests = Arc::new(Requests::default());
        got(&requests, Some(&bucket(1)));
        let held = requests.owners();
        let (done, is_done) = mpsc::sync_channel(1);
        let counting = Arc::clone(&requests);
        let thread = std::thread::spawn(move || {
            got(&counting, Some(&bucket(1)));
            got(&counting, None);
            done.send(()).expect("somebody waits");
        });
        is_done
            .recv_timeout(Duration::from_secs(60))
            .expect("it waits for nobody");
        drop(held);
        thread.join().expect("no panic");
        assert_eq!(counts(&requests, |_| true), ["bucket-001 2", "(other) 1"]);
    }
}

//! What clients have measured.
//!
//! Invariant: every operation is in exactly one histogram.

use super::workload::BenchOperation;
use bytes::Bytes;
use hdrhistogram::Histogram;
use std::collections::BTreeMap;
use std::time::Duration;

/// Gets with this many values or more are counted together.
pub const VERSIONS_MAX: usize = 10;
/// Different reasons that are told apart; nodes choose their text.
const REASONS_MAX: usize = 32;

/// What a benchmark keeps of a response.
pub struct BenchReply {
    pub context: Bytes,
    /// The values that a get returned, the live versions after a put, or the items of a scan.
    pub versions: usize,
    /// The bucket's policy merged versions.
    pub is_merged: bool,
}

/// A reply, or the reason of an error.
pub type CallOutcome = Result<BenchReply, String>;

/// Latencies are in microseconds.
pub struct BenchTally {
    pub puts: Histogram<u64>,
    pub gets: Histogram<u64>,
    pub increments: Histogram<u64>,
    pub scans: Histogram<u64>,
    /// The items that all scans returned.
    pub scanned_items: u64,
    pub failed: Histogram<u64>,
    /// By reason.
    pub errors: BTreeMap<String, u64>,
    /// Gets by the number of values that they returned.
    pub versions: BTreeMap<usize, u64>,
    /// Gets and puts for which the bucket's policy merged versions.
    pub merged_gets: u64,
    pub merged_puts: u64,
}

impl Default for BenchTally {
    fn default() -> Self {
        let histogram = || Histogram::new(3).expect("three digits are allowed");
        Self {
            puts: histogram(),
            gets: histogram(),
            increments: histogram(),
            scans: histogram(),
            scanned_items: 0,
            failed: histogram(),
            errors: BTreeMap::new(),
            versions: BTreeMap::new(),
            merged_gets: 0,
            merged_puts: 0,
        }
    }
}

impl BenchTally {
    pub fn record(&mut self, operation: &BenchOperation, outcome: &CallOutcome, latency: Duration) {
        match (operation, outcome) {
            (_, Err(reason)) => self.record_failure(reason, latency),
            (BenchOperation::Increment { .. }, Ok(_)) => self.increments += micros(latency),
            (BenchOperation::Scan { .. } | BenchOperation::Range { .. }, Ok(reply)) => {
                self.scans += micros(latency);
                self.scanned_items += reply.versions as u64;
            }
            (BenchOperation::Put { .. }, Ok(reply)) => {
                self.puts += micros(latency);
                self.merged_puts += u64::from(reply.is_merged);
            }
            (BenchOperation::Get { .. } | BenchOperation::Refresh { .. }, Ok(reply)) => {
                self.gets += micros(latency);
                self.merged_gets += u64::from(reply.is_merged);
                *self
                    .versions
                    .entry(reply.versions.min(VERSIONS_MAX))
                    .or_default() += 1;
            }
        }
    }

    pub fn record_failure(&mut self, reason: &str, latency: Duration) {
        self.failed += micros(latency);
        self.count_error(reason, 1);
    }

    pub fn add(&mut self, other: Self) {
        self.puts += other.puts;
        self.gets += other.gets;
        self.increments += other.increments;
        self.scans += other.scans;
        self.scanned_items += other.scanned_items;
        self.failed += other.failed;
        self.merged_gets += other.merged_gets;
        self.merged_puts += other.merged_puts;
        for (reason, count) in other.errors {
            self.count_error(&reason, count);
        }
        for (versions, count) in other.versions {
            *self.versions.entry(versions).or_default() += count;
        }
    }

    pub fn succeeded(&self) -> u64 {
        self.puts.len() + self.gets.len() + self.increments.len() + self.scans.len()
    }

    fn count_error(&mut self, reason: &str, count: u64) {
        let has_room = self.errors.len() < REASONS_MAX || self.errors.contains_key(reason);
        let reason = if has_room { reason } else { "OTHER" };
        *self.errors.entry(reason.to_owned()).or_default() += count;
    }
}

fn micros(latency: Duration) -> u64 {
    latency.as_micros() as u64
}

//! Counts of observations by size.
//!
//! Knows no names and no labels.
//!
//! Invariant: an observation is counted once, in the first bucket that holds it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The greatest number of bounds, so that a histogram is a plain array.
const BOUNDS_MAX: usize = 15;

/// Where the buckets of a histogram end.
#[derive(Debug, PartialEq, Eq)]
pub struct HistogramBounds {
    /// In ascending order.
    values: &'static [u64],
    /// Observed units per displayed unit.
    per_unit: u32,
}

/// Latencies, observed in microseconds and shown in seconds: from a fast get to the longest deadline.
pub static LATENCY: HistogramBounds = HistogramBounds {
    values: &[
        250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
        1_000_000, 2_500_000, 5_000_000, 10_000_000,
    ],
    per_unit: 1_000_000,
};
/// Fuel: from a trivial plugin to the most that a bucket may grant.
pub static FUEL: HistogramBounds = HistogramBounds {
    values: &[
        1_000,
        10_000,
        100_000,
        1_000_000,
        5_000_000,
        10_000_000,
        50_000_000,
        100_000_000,
        1_000_000_000,
        10_000_000_000,
    ],
    per_unit: 1,
};

/// Observations of one kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram {
    bounds: &'static HistogramBounds,
    /// One for each bound, and one for what is beyond the last.
    counts: [u64; BOUNDS_MAX + 1],
    sum: u64,
}

impl Histogram {
    pub fn new(bounds: &'static HistogramBounds) -> Self {
        Self {
            bounds,
            counts: [0; BOUNDS_MAX + 1],
            sum: 0,
        }
    }

    pub fn observe(&mut self, value: u64) {
        self.counts[self.bounds.place(value)] += 1;
        self.sum = self.sum.saturating_add(value);
    }

    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    pub fn sum(&self) -> u64 {
        self.sum
    }

    /// The sum in the unit that is shown.
    pub fn scaled_sum(&self) -> f64 {
        self.bounds.scaled(self.sum)
    }

    /// Each bound in the unit that is shown, with the observations between it and the one before.
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        let bounds = self.bounds.values.iter();
        let bounds = bounds.map(|bound| self.bounds.scaled(*bound));
        bounds.zip(self.counts).collect()
    }
}

/// A histogram that many threads add to without a lock.
#[derive(Debug)]
pub struct SharedHistogram {
    bounds: &'static HistogramBounds,
    counts: [AtomicU64; BOUNDS_MAX + 1],
    sum: AtomicU64,
}

impl SharedHistogram {
    pub fn new(bounds: &'static HistogramBounds) -> Self {
        Self {
            bounds,
            counts: Default::default(),
            sum: AtomicU64::new(0),
        }
    }

    pub fn observe(&self, value: u64) {
        self.counts[self.bounds.place(value)].fetch_add(1, Relaxed);
        self.sum.fetch_add(value, Relaxed);
    }

    /// A snapshot. A concurrent observation may be in the counts and not yet in the sum.
    pub fn read(&self) -> Histogram {
        Histogram {
            bounds: self.bounds,
            counts: std::array::from_fn(|place| self.counts[place].load(Relaxed)),
            sum: self.sum.load(Relaxed),
        }
    }

    /// Forgets everything.
    pub fn clear(&self) {
        for count in &self.counts {
            count.store(0, Relaxed);
        }
        self.sum.store(0, Relaxed);
    }
}

impl HistogramBounds {
    fn place(&self, value: u64) -> usize {
        self.values.partition_point(|bound| *bound < value)
    }

    fn scaled(&self, value: u64) -> f64 {
        value as f64 / f64::from(self.per_unit)
    }
}

const _: () = assert!(LATENCY.values.len() <= BOUNDS_MAX && FUEL.values.len() <= BOUNDS_MAX);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_belongs_to_its_own_bucket_and_what_is_beyond_all_is_counted() {
        static BOUNDS: HistogramBounds = HistogramBounds {
            values: &[10, 20],
            per_unit: 10,
        };
        let mut histogram = Histogram::new(&BOUNDS);
        let shared = SharedHistogram::new(&BOUNDS);
        for value in [0, 10, 11, 20, 21] {
            histogram.observe(value);
            shared.observe(value);
        }
        assert_eq!(shared.read(), histogram);
        assert_eq!(histogram.buckets(), [(1.0, 2), (2.0, 2)]);
        assert_eq!((histogram.count(), histogram.scaled_sum()), (5, 6.2));
    }
}

//! The keys and values of a benchmark, and the choice of each operation.
//!
//! All clients share the context of each key, so a put replaces the key's value unless it is meant to conflict. Sends nothing.
//!
//! Invariant: without `--race`, at most one client at a time writes a key.

use crate::arguments::bench::{CallStyle, Coordination, KeyDistribution, LoadArgs, OperationMix};
use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

const KEYS_DEFAULT: usize = 10_000;
/// What the default number of keys may hold.
const DATA_BYTES_DEFAULT: usize = 256 * 1024 * 1024;
const DEPTH_DEFAULT: u16 = 64;
/// As in YCSB.
const ZIPF_EXPONENT: f64 = 0.99;
/// Different values. Successive puts of a key take them in turn, so a resolver has work to do.
const VALUE_VARIANTS: usize = 16;
/// Draws from the distribution for a key that nobody writes, before any free key is taken.
const DRAWS_MAX: usize = 8;
/// Keys in each collection of the scan workload.
const COLLECTION_KEYS: usize = 100;
pub const COLLECTION_SEPARATOR: &str = "/";
/// The items that a scan of a collection asks for: a page of a feed.
pub const SCAN_ITEMS: u32 = 20;
pub const INCREMENT: &[u8] = br#"{"increment":1}"#;
/// The longest scan of YCSB E, and the share of new keys in D and E.
const RANGE_ITEMS_MAX: u32 = 100;
const INSERTS_PERCENT: u32 = 5;
/// A prime above any number of keys. Multiplying by it spreads the frequent starts of ranges, which would otherwise overlap.
const SCATTER: u64 = 2_654_435_761;

/// One request.
#[derive(Debug)]
pub enum BenchOperation {
    Get {
        key: usize,
    },
    /// A get that fetches the context for a put, after a conflict or a failure.
    Refresh {
        key: usize,
    },
    Put {
        key: usize,
        value: Bytes,
        context: Bytes,
    },
    Increment {
        key: usize,
    },
    /// Reads the newest items of the collection that has this key.
    Scan {
        key: usize,
    },
    /// Reads so many keys in order, from this one on.
    Range {
        key: usize,
        items: u32,
    },
}

impl BenchOperation {
    pub fn key(&self) -> usize {
        let (Self::Get { key }
        | Self::Refresh { key }
        | Self::Put { key, .. }
        | Self::Increment { key }
        | Self::Scan { key }
        | Self::Range { key, .. }) = self;
        *key
    }
}

#[derive(Default)]
struct KeyState {
    /// Covers all versions of the key; none if that is not known.
    context: Option<Bytes>,
    puts: u8,
    is_held: bool,
}

/// The keys that the load adds after those of the fill. Each is written once, so it needs no state.
struct InsertedKeys {
    next: usize,
    in_flight: BTreeSet<usize>,
}

pub struct Workload {
    /// With the defaults filled in.
    pub load: LoadArgs,
    /// Each lock guards one key's state; nothing is awaited under it.
    keys: Vec<Mutex<KeyState>>,
    /// For each key the sum of the weights up to it; empty if all are equal.
    weights: Vec<f64>,
    values: Vec<Bytes>,
    inserted: Mutex<InsertedKeys>,
    has_collections: bool,
}

impl Workload {
    pub fn new(mut load: LoadArgs) -> anyhow::Result<Self> {
        let depth = *load.depth.get_or_insert(match load.calls {
            CallStyle::Unary => 1,
            CallStyle::Batch | CallStyle::Stream | CallStyle::Library => DEPTH_DEFAULT,
        });
        let has_puts = matches!(
            load.workload,
            OperationMix::Put
                | OperationMix::Mixed
                | OperationMix::ReadMostly
                | OperationMix::YcsbA
                | OperationMix::YcsbB
                | OperationMix::YcsbF
        );
        let writers = if has_puts && !load.race {
            u32::from(load.clients) * u32::from(depth)
        } else {
            0
        };
        let fitting = KEYS_DEFAULT.min(DATA_BYTES_DEFAULT / load.value_bytes) as u32;
        let keys = *load.keys.get_or_insert(fitting);
        anyhow::ensure!(
            keys >= writers,
            "{writers} puts may be in flight, each on a key of its own, but there are {keys} keys; raise --keys, lower --clients or --depth, or pass --race"
        );
        let has_collections = load.workload == OperationMix::Scan;
        if load.calls == CallStyle::Library {
            anyhow::ensure!(
                load.coordination == Coordination::Client,
                "the library always sends to replicas; leave out --coordination"
            );
            anyhow::ensure!(
                load.conflicts == 0 && !load.race,
                "the library does not report merged gets; use other --calls with --conflicts and --race"
            );
        }
        let has_scans = has_collections || load.workload == OperationMix::YcsbE;
        anyhow::ensure!(
            !has_scans || matches!(load.calls, CallStyle::Unary | CallStyle::Library),
            "scans have no batch or stream form; leave out --calls"
        );
        anyhow::ensure!(
            !(has_scans || load.workload == OperationMix::Increment)
                || (load.conflicts == 0 && !load.race),
            "--conflicts and --race need a workload of gets and puts"
        );
        let weights = match load.distribution {
            KeyDistribution::Uniform => Vec::new(),
            KeyDistribution::Zipf | KeyDistribution::Latest => zipf_weights(keys),
        };
        let values = (0..VALUE_VARIANTS).map(|variant| cart(variant, load.value_bytes));
        Ok(Self {
            load,
            keys: (0..keys).map(|_| Mutex::default()).collect(),
            weights,
            values: values.collect(),
            inserted: Mutex::new(InsertedKeys {
                next: keys as usize,
                in_flight: BTreeSet::new(),
            }),
            has_collections,
        })
    }

    /// Gets of the keys that this workload fills its bucket with.
    pub fn gets(&self) -> anyhow::Result<Self> {
        let load = LoadArgs {
            workload: OperationMix::Get,
            ..self.load
        };
        Ok(Self {
            has_collections: self.has_collections,
            ..Self::new(load)?
        })
    }

    pub fn key_bytes(&self, key: usize) -> Bytes {
        if self.has_collections {
            let collection = key / COLLECTION_KEYS;
            format!("user-{collection:06}{COLLECTION_SEPARATOR}{key:08}").into()
        } else {
            format!("key-{key:08}").into()
        }
    }

    /// The part of a key that decides where it is stored.
    pub fn placed_bytes(&self, key: usize) -> Bytes {
        if self.has_collections {
            format!("user-{:06}", key / COLLECTION_KEYS).into()
        } else {
            self.key_bytes(key)
        }
    }

    /// What all keys in the collection of a key begin with.
    pub fn collection_prefix(&self, key: usize) -> Bytes {
        [&self.placed_bytes(key)[..], COLLECTION_SEPARATOR.as_bytes()]
            .concat()
            .into()
    }

    /// The write that creates a key.
    pub fn fill(&self, key: usize) -> BenchOperation {
        if self.load.workload == OperationMix::Increment {
            BenchOperation::Increment { key }
        } else {
            self.put(key, Bytes::new())
        }
    }

    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    pub fn depth(&self) -> usize {
        self.load.depth.map_or(1, usize::from)
    }

    /// The next operation of the load.
    pub fn draw(&self, rng: &mut StdRng) -> BenchOperation {
        let gets_percent = match self.load.workload {
            OperationMix::Put => 0,
            OperationMix::Mixed | OperationMix::YcsbA | OperationMix::YcsbF => 50,
            OperationMix::ReadMostly | OperationMix::YcsbB => 95,
            OperationMix::YcsbD | OperationMix::YcsbE if rng.random_ratio(INSERTS_PERCENT, 100) => {
                return self.insert();
            }
            OperationMix::Get | OperationMix::YcsbC | OperationMix::YcsbD => 100,
            OperationMix::YcsbE => return self.draw_range(rng),
            OperationMix::Increment => {
                let key = self.draw_key(rng);
                return BenchOperation::Increment { key };
            }
            OperationMix::Scan => {
                let key = self.draw_key(rng);
                return BenchOperation::Scan { key };
            }
        };
        if rng.random_ratio(gets_percent, 100) {
            let key = self.draw_key(rng);
            return BenchOperation::Get { key };
        }
        let key = self.hold_key(rng);
        if rng.random_ratio(u32::from(self.load.conflicts), 100) {
            return self.put(key, Bytes::new());
        }
        if self.load.workload == OperationMix::YcsbF {
            return BenchOperation::Refresh { key };
        }
        let context = self.state(key).context.clone();
        context.map_or(BenchOperation::Refresh { key }, |it| self.put(key, it))
    }

    pub fn put(&self, key: usize, context: Bytes) -> BenchOperation {
        let mut state = self.state(key);
        state.puts = state.puts.wrapping_add(1);
        let value = self.values[(key + usize::from(state.puts)) % VALUE_VARIANTS].clone();
        BenchOperation::Put {
            key,
            value,
            context,
        }
    }

    /// Lets the next client write a key, with the context if it is known to cover all versions.
    pub fn release(&self, key: usize, context: Option<&[u8]>) {
        if key >= self.keys() {
            self.inserted().in_flight.remove(&key);
            return;
        }
        let mut state = self.state(key);
        // A copy, because the original holds on to a network buffer.
        state.context = context.map(Bytes::copy_from_slice);
        state.is_held = false;
    }

    fn insert(&self) -> BenchOperation {
        let mut inserted = self.inserted();
        let key = inserted.next;
        inserted.next += 1;
        inserted.in_flight.insert(key);
        BenchOperation::Put {
            key,
            value: self.values[key % VALUE_VARIANTS].clone(),
            context: Bytes::new(),
        }
    }

    fn inserted(&self) -> MutexGuard<'_, InsertedKeys> {
        self.inserted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn draw_range(&self, rng: &mut StdRng) -> BenchOperation {
        let mut key = self.draw_key(rng);
        if self.load.distribution == KeyDistribution::Zipf {
            key = (key as u64 * SCATTER % self.keys() as u64) as usize;
        }
        let items = rng.random_range(1..=RANGE_ITEMS_MAX);
        BenchOperation::Range { key, items }
    }

    fn draw_key(&self, rng: &mut StdRng) -> usize {
        let Some(total) = self.weights.last() else {
            return rng.random_range(0..self.keys());
        };
        let point = rng.random_range(0.0..*total);
        let rank = self.weights.partition_point(|sum| *sum < point);
        if self.load.distribution != KeyDistribution::Latest {
            return rank;
        }
        // A key is read only once its put, and those of all earlier keys, have ended.
        let inserted = self.inserted();
        inserted.in_flight.first().unwrap_or(&inserted.next) - 1 - rank
    }

    fn hold_key(&self, rng: &mut StdRng) -> usize {
        let take =
            |key: &usize| self.load.race || !std::mem::replace(&mut self.state(*key).is_held, true);
        if let Some(key) = (0..DRAWS_MAX).map(|_| self.draw_key(rng)).find(take) {
            return key;
        }
        // There are as many keys as puts in flight, so one is free.
        let start = rng.random_range(0..self.keys());
        let mut all = (start..).map(|key| key % self.keys());
        all.find(take).expect("the search is endless")
    }

    fn state(&self, key: usize) -> MutexGuard<'_, KeyState> {
        self.keys[key]
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn zipf_weights(keys: u32) -> Vec<f64> {
    let add = |sum: &mut f64, rank| {
        *sum += f64::from(rank).powf(-ZIPF_EXPONENT);
        Some(*sum)
    };
    (1..=keys).scan(0.0, add).collect()
}

/// A shopping cart of exactly this size. All variants have the same items, so their merge has that size too.
fn cart(variant: usize, bytes: usize) -> Bytes {
    const FRAME_BYTES: usize = r#"{"items":{}}"#.len() - ",".len();
    const ITEM_BYTES: usize = r#""sku-000000":123456789,"#.len();
    let (items, spare) = (
        (bytes - FRAME_BYTES) / ITEM_BYTES,
        (bytes - FRAME_BYTES) % ITEM_BYTES,
    );
    let item = |number: usize| {
        let padding = "x".repeat(if number == 0 { spare } else { 0 });
        let quantity = 100_000_000 + (number + variant) % VALUE_VARIANTS;
        format!(r#""sku-{number:06}{padding}":{quantity}"#)
    };
    let items: Vec<String> = (0..items).map(item).collect();
    format!(r#"{{"items":{{{}}}}}"#, items.join(",")).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::{Arguments, Command};
    use clap::Parser as _;
    use rand::SeedableRng as _;

    fn workload(options: &str) -> Workload {
        let line = format!("rejoin bench {options}");
        let Command::Bench(bench) = Arguments::parse_from(line.split(' ')).command else {
            panic!("another command");
        };
        Workload::new(bench.load).expect("enough keys")
    }

    #[test]
    fn a_value_is_json_of_exactly_the_size_that_was_asked_for() {
        for bytes in (64..200).chain([1024 * 1024]) {
            let value = cart(3, bytes);
            assert_eq!(value.len(), bytes);
            serde_json::from_slice::<serde_json::Value>(&value).expect("JSON");
        }
    }

    #[test]
    fn the_first_of_a_thousand_keys_gets_an_eighth_of_zipf_and_a_thousandth_of_uniform_draws() {
        for (distribution, expected) in [("zipf", 12_400..13_500), ("uniform", 50..150)] {
            let workload = workload(&format!(
                "--workload get --keys 1000 --distribution {distribution}"
            ));
            let mut rng = StdRng::seed_from_u64(1);
            let keys = (0..100_000).map(|_| workload.draw(&mut rng).key());
            let first = keys.filter(|key| *key == 0).count();
            assert!(expected.contains(&first), "{distribution}: {first}");
        }
    }

    #[test]
    fn ycsb_d_reads_the_newest_completed_key_most_often() {
        let workload = workload("--workload ycsb-d --keys 1000");
        let [first, _, third] = [(); 3].map(|()| workload.insert().key());
        workload.release(first, None);
        workload.release(third, None);
        let mut rng = StdRng::seed_from_u64(1);
        let keys: Vec<_> = (0..1_000).map(|_| workload.draw_key(&mut rng)).collect();
        assert_eq!(keys.iter().max(), Some(&first));
        assert!(keys.iter().filter(|key| **key == first).count() > 100);
    }

    #[test]
    fn puts_in_flight_never_share_a_key() {
        let workload = workload("--workload put --keys 64 --clients 64 --distribution zipf");
        let mut rng = StdRng::seed_from_u64(1);
        let mut keys: Vec<_> = (0..64).map(|_| workload.draw(&mut rng).key()).collect();
        keys.sort_unstable();
        assert!(keys.into_iter().eq(0..64));
    }
}

//! The storage engines side by side, and beside a raw append log. The feature `rocksdb` adds that engine.
//!
//! *Durable puts*: one writer, then 64, put 1 KiB each and wait; one committer syncs for all who wait, as a node does. Compare the
//! CPU per put and the ratios: the rates are the disk's. *Churn*: the same keys are overwritten. *Growth*: a process of its own
//! writes `REJOIN_BENCH_KEYS` small keys, a million by default, and is killed; the next two open what it left.

mod group_commit;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use group_commit::{MANY, PUTS, VALUE, cpu_us, measure, raw_log};
use rejoin_core::replica::storage::{Batch, Storage};
use rejoin_storage::durability;
use rejoin_storage::open::EngineOptions;
use rejoin_storage::redb_engine::RedbStorage;
#[cfg(feature = "rocksdb")]
use rejoin_storage::rocksdb_engine::RocksdbStorage;
use rejoin_storage::sled_engine::SledStorage;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

/// The allocator of a node.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const ENGINES: &[&str] = &[
    "sled",
    "redb",
    #[cfg(feature = "rocksdb")]
    "rocksdb",
];
const ROUNDS: u64 = 5;
const CHURN_KEYS: u64 = 100_000;
const CHURN_ROUNDS: u64 = 5;
const KEY_BYTES: u64 = 32;
const SMALL_VALUE_BYTES: usize = 100;
const GETS: u64 = 50_000;
const CACHE_BYTES: u64 = 32 * 1024 * 1024;
const MIB: f64 = 1024.0 * 1024.0;

/// Makes handles of one open database.
type Engine = Box<dyn Fn() -> Box<dyn Storage + Send> + Sync>;

fn open(name: &str, folder: &Path) -> Result<Engine> {
    fn handles(storage: impl Storage + Clone + Send + Sync) -> Engine {
        Box::new(move || Box::new(storage.clone()))
    }
    let options = EngineOptions {
        cache_bytes: CACHE_BYTES,
        ..EngineOptions::default()
    };
    Ok(match name {
        "sled" => handles(SledStorage::open(folder, options)?.storage),
        "redb" => handles(RedbStorage::open(folder, options)?.storage),
        #[cfg(feature = "rocksdb")]
        "rocksdb" => handles(RocksdbStorage::open(folder, options)?.storage),
        _ => bail!("{name} is no engine"),
    })
}

/// Keys come in no order, as they do after hashing.
fn key(number: u64) -> Bytes {
    let hash = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    format!("{hash:016x}{number:016x}").into()
}

fn put(number: u64, value: &[u8]) -> Batch {
    let mut batch = Batch::default();
    batch.put(key(number), Bytes::copy_from_slice(value));
    batch
}

fn durable_puts(folder: &Path) -> Result<()> {
    let opened = ENGINES.iter().map(|name| open(name, &folder.join(name)));
    let engines: Vec<Engine> = opened.collect::<Result<_>>()?;
    for writers in [1, MANY] {
        println!("\n{writers} writers");
        for round in 0..ROUNDS {
            let raw = raw_log(&folder.join("log"), writers)?;
            for (name, engine) in ENGINES.iter().zip(&engines) {
                let first = (writers * ROUNDS + round) * MANY * PUTS;
                let apply = |n| engine().apply(put(first + n, &VALUE)).expect("applies");
                let (mut committer, before) = (engine(), written_bytes()?);
                let rate = measure(name, writers, apply, move || {
                    committer.sync().expect("syncs")
                });
                let payload = writers * PUTS * (KEY_BYTES + VALUE.len() as u64);
                let amplified = (written_bytes()? - before) / payload as f64;
                let share = 100.0 * rate / raw;
                println!("  {share:.0} % of the raw log, writes {amplified:.1} x the payload");
            }
        }
    }
    Ok(())
}

/// Overwrites the same keys, with a sync for every 64.
fn churn(name: &str, folder: &Path) -> Result<()> {
    let mut storage = open(name, folder)?();
    let (before, cpu) = (written_bytes()?, cpu_us());
    let puts = CHURN_ROUNDS * CHURN_KEYS;
    for number in 0..puts {
        // Random, so that no engine can compress it.
        let value: [u8; VALUE.len()] = rand::random();
        storage.apply(put(number % CHURN_KEYS, &value))?;
        if number % 64 == 0 {
            storage.sync()?;
        }
    }
    storage.sync()?;
    let item = (KEY_BYTES + VALUE.len() as u64) as f64;
    println!(
        "{name}: {:.0} us CPU a put, writes {:.1} x the payload, takes {:.1} x the live bytes",
        (cpu_us() - cpu) / puts as f64,
        (written_bytes()? - before) / (puts as f64 * item),
        taken(folder)? as f64 / (CHURN_KEYS as f64 * item),
    );
    Ok(())
}

/// One step of the growth, in a process of its own.
fn grow(step: &str, name: &str, folder: &Path) -> Result<()> {
    let keys = std::env::var("REJOIN_BENCH_KEYS").map_or(Ok(1_000_000), |keys| keys.parse())?;
    let begun = Instant::now();
    let mut storage = open(name, folder)?();
    if step != "fill" {
        println!("{name}: opens in {:.2?} {step}", begun.elapsed());
        let cpu = cpu_us();
        for number in 0..GETS {
            ensure!(
                storage.get(&key(number * 7919 % keys))?.is_some(),
                "a key is lost"
            );
        }
        println!("  {:.1} us CPU a get", (cpu_us() - cpu) / GETS as f64);
        return Ok(());
    }
    for number in 0..keys {
        storage.apply(put(number, &rand::random::<[u8; SMALL_VALUE_BYTES]>()))?;
        if number % 10_000 == 0 {
            storage.sync()?;
        }
    }
    storage.sync()?;
    println!(
        "{name}: {keys} keys in {:.0?}, {:.0} MiB of memory, {} bytes a key on disk",
        begun.elapsed(),
        process_figure("status", "RssAnon:")? * 1024.0 / MIB,
        taken(folder)? / keys,
    );
    std::process::exit(0) // Without closing the database, as after a kill.
}

/// Bytes that this process has sent to the disk.
fn written_bytes() -> Result<f64> {
    process_figure("io", "write_bytes:")
}

fn process_figure(file: &str, label: &str) -> Result<f64> {
    let text = std::fs::read_to_string(Path::new("/proc/self").join(file))?;
    let line = text.lines().find_map(|line| line.strip_prefix(label));
    let figure = line.and_then(|line| line.split_whitespace().next());
    Ok(figure.with_context(|| format!("no {label}"))?.parse()?)
}

/// Bytes that the files of a folder take on the disk.
fn taken(folder: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        // An engine may remove a file meanwhile.
        bytes += match path.metadata() {
            Ok(found) if found.is_dir() => taken(&path)?,
            Ok(found) => std::os::unix::fs::MetadataExt::blocks(&found) * 512,
            Err(_) => 0,
        };
    }
    Ok(bytes)
}

fn main() -> Result<()> {
    durability::install().context("a durable engine needs the filter")?;
    if let [_, step, name, folder] = &Vec::from_iter(std::env::args())[..] {
        return grow(step, name, Path::new(folder));
    }
    let room = || tempfile::tempdir_in(".").context("the working folder must be on a disk");
    durable_puts(room()?.path())?;
    println!("\nchurn");
    for name in ENGINES {
        churn(name, room()?.path())?;
    }
    println!("\ngrowth");
    for name in ENGINES {
        let folder = room()?;
        for step in ["fill", "after a kill", "after a stop"] {
            let mut command = Command::new(std::env::current_exe()?);
            let status = command.args([step, name]).arg(folder.path()).status()?;
            ensure!(status.success(), "{name} failed: {step}");
        }
    }
    Ok(())
}

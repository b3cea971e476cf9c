//! How much of a raw append log's rate of durable puts the engines reach, in the same run.
//!
//! One writer, then 64, put 1 KiB each and wait; one committer syncs for all who wait, as a node does. Prints
//! the rates, the CPU per put, and their ratios, which are the figures to compare: the rates are the disk's.
//! Then the bytes on disk of each engine after the same keys were overwritten some times, over the live ones.

mod group_commit;

use anyhow::{Context, Result};
use bytes::Bytes;
use group_commit::{MANY, PUTS, VALUE, measure, raw_log};
use rejoin_core::replica::storage::{Batch, Storage};
use rejoin_storage::durability;
use rejoin_storage::open::EngineOptions;
use rejoin_storage::redb_engine::RedbStorage;
use rejoin_storage::sled_engine::SledStorage;
use std::path::Path;

const ROUNDS: u64 = 3;
const CHURN_KEYS: u64 = 10_000;
const CHURN_ROUNDS: u64 = 7;

fn batch(round: u64, n: u64) -> Batch {
    let mut batch = Batch::default();
    let key = (round * MANY * PUTS + n).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    batch.put(
        Bytes::from(format!("{key:032x}")),
        Bytes::from_static(&VALUE),
    );
    batch
}

/// Puts a second of an engine.
fn rate<S>(name: &str, writers: u64, round: u64, storage: &S) -> f64
where
    S: Storage + Clone + Send + Sync,
{
    let mut committer = storage.clone();
    measure(
        name,
        writers,
        |n| storage.clone().apply(batch(round, n)).expect("applies"),
        move || committer.sync().expect("syncs"),
    )
}

/// Overwrites the same keys, with a sync for every 64.
fn churn(storage: &mut impl Storage) -> Result<()> {
    for round in 0..CHURN_ROUNDS {
        for n in 0..CHURN_KEYS {
            let mut batch = Batch::default();
            let key = format!("{:032x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            batch.put(Bytes::from(key), Bytes::from(vec![round as u8; 1024]));
            storage.apply(batch)?;
            if n % 64 == 0 {
                storage.sync()?;
            }
        }
    }
    Ok(storage.sync()?)
}

/// Bytes that the files of a folder take on the disk.
fn taken(folder: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        bytes += match path.is_dir() {
            true => taken(&path)?,
            false => std::os::unix::fs::MetadataExt::blocks(&path.metadata()?) * 512,
        };
    }
    Ok(bytes)
}

fn main() -> Result<()> {
    durability::install().context("a durable engine needs the filter")?;
    let folder = tempfile::tempdir_in(".").context("the working folder must be on a disk")?;
    let path = |name: &str| folder.path().join(name);
    let sled = SledStorage::open(&path("sled"), EngineOptions::default())?.storage;
    let redb = RedbStorage::open(&path("redb"), EngineOptions::default())?.storage;
    for writers in [1, MANY] {
        println!("{writers} writers");
        for round in 0..ROUNDS {
            let raw = raw_log(&path("log"), writers)?;
            let sled = rate("sled", writers, round, &sled);
            let redb = rate("redb", writers, round, &redb);
            let of_raw = |rate: f64| 100.0 * rate / raw;
            println!(
                "of the raw log: sled {:.0} %, redb {:.0} %; sled over redb {:.2}",
                of_raw(sled),
                of_raw(redb),
                sled / redb
            );
        }
    }
    let live = (CHURN_KEYS * (1024 + 32)) as f64;
    let mut churned = SledStorage::open(&path("sled-churn"), EngineOptions::default())?.storage;
    churn(&mut churned)?;
    println!(
        "sled takes {:.1} times the live bytes",
        taken(&path("sled-churn"))? as f64 / live
    );
    let mut churned = RedbStorage::open(&path("redb-churn"), EngineOptions::default())?.storage;
    churn(&mut churned)?;
    println!(
        "redb takes {:.1} times the live bytes",
        taken(&path("redb-churn"))? as f64 / live
    );
    Ok(())
}

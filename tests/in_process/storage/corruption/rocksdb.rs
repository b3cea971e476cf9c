//! Damage to each kind of RocksDB's files, as a killed process leaves them.
//!
//! A manifest that lacks its last records is the hard case. RocksDB forgets the tables that they added, but can still replay the
//! newest log, whose sync number satisfies the witness.
//!
//! Invariant: no read gives a wrong value, or takes a stored key for an absent one.

use super::{
    Engine, Outcome, churn, files, flipped_bytes_are_harmless_or_noticed, number_from, options,
    outcome, room,
};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rejoin_core::replica::storage::StorageError;
use rejoin_sim::suite;
use rejoin_storage::open::{EngineOptions, History, OpenError};
use rejoin_storage::rocksdb_engine::RocksdbStorage;
use rejoin_storage::scrub::Scrubbed;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

/// Less than the record that adds a table, so that each of those is cut.
const MANIFEST_STEP_BYTES: usize = 60;
const SECTOR_BYTES: usize = 512;
const LOG_BLOCK_BYTES: usize = 32 * 1024;
/// Those that RocksDB knows, and some that it may add.
const RECORD_TYPES: [Range<u8>; 2] = [0..16, 128..140];
/// A trial takes milliseconds, unless RocksDB hangs.
const TRIAL_LIMIT: Duration = Duration::from_secs(120);

/// The files of a data folder, by their paths within it.
type Image = BTreeMap<PathBuf, Vec<u8>>;

impl Engine for RocksdbStorage {
    const FOLDER: &str = "rocksdb";
    const CHECKS_EVERY_READ: bool = true;

    fn open(folder: &Path) -> Result<(Self, History), OpenError> {
        let opened = Self::open(folder, options())?;
        Ok((opened.storage, opened.history))
    }

    fn scrubbed(&self, range: Range<Bytes>) -> Result<Scrubbed, StorageError> {
        self.scrub(range, usize::MAX)
    }
}

/// The folder of an open database at one moment, although a flush may be under way.
fn snapshot(folder: &Path) -> Image {
    let read = || -> Image {
        let paths = [files(folder), files(&folder.join("rocksdb"))].concat();
        let entry = |path: &PathBuf| {
            let name = path.strip_prefix(folder).expect("it is inside");
            Some((name.to_owned(), fs::read(path).ok()?))
        };
        paths.iter().filter_map(entry).collect()
    };
    loop {
        let image = read();
        if image == read() {
            return image;
        }
    }
}

fn judge(image: &Image, model: &BTreeMap<Bytes, Bytes>) -> Outcome {
    let folder = room();
    fs::create_dir(folder.path().join("rocksdb")).expect("creates");
    for (name, bytes) in image {
        fs::write(folder.path().join(name), bytes).expect("writes");
    }
    let (sender, receiver) = mpsc::channel();
    let path = folder.path().to_owned();
    let model = model.clone();
    thread::spawn(move || sender.send(outcome::<RocksdbStorage>(&path, &model)));
    receiver.recv_timeout(TRIAL_LIMIT).expect("the trial ends")
}

/// Ways to damage a file, each with what it leaves.
fn damages(kind: &str, bytes: &[u8], rng: &mut StdRng) -> Vec<(String, Option<Vec<u8>>)> {
    let mut damages = vec![("removed".to_owned(), None)];
    let step = match kind {
        "MANIFEST" => MANIFEST_STEP_BYTES,
        _ => bytes.len().div_ceil(suite::size(20)),
    };
    for length in (0..bytes.len()).step_by(step) {
        damages.push((format!("cut at {length}"), Some(bytes[..length].to_vec())));
    }
    for _ in 0..number_from("REJOIN_CORRUPTION_TRIALS").unwrap_or(suite::size(40)) {
        let offset = rng.random_range(0..bytes.len());
        let mut flipped = bytes.to_vec();
        flipped[offset] ^= 1 << rng.random_range(0..8);
        damages.push((format!("flipped at {offset}"), Some(flipped)));
    }
    if kind == "MANIFEST" {
        for start in (0..bytes.len()).step_by(SECTOR_BYTES) {
            let mut zeroed = bytes.to_vec();
            zeroed[start..bytes.len().min(start + SECTOR_BYTES)].fill(0);
            damages.push((format!("zeros at {start}"), Some(zeroed)));
        }
    }
    if ["MANIFEST", ".log"].contains(&kind) {
        // The type of the last block's second record. RocksDB acts on it before it has compared the checksum.
        let block = (bytes.len() - 1) / LOG_BLOCK_BYTES * LOG_BLOCK_BYTES;
        let length = u16::from_le_bytes([bytes[block + 4], bytes[block + 5]]);
        let offset = block + 7 + usize::from(length) + 6;
        for record_type in RECORD_TYPES.into_iter().flatten() {
            let mut changed = bytes.to_vec();
            if let Some(byte) = changed.get_mut(offset) {
                *byte = record_type;
                damages.push((format!("type {record_type} at {offset}"), Some(changed)));
            }
        }
    }
    damages
}

fn no_damaged_file_hides_a_loss(sessions: usize, cache_bytes: u64) {
    let seed = number_from("REJOIN_SEED").unwrap_or_else(rand::random);
    println!("REJOIN_SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let folder = room();
    let mut model = BTreeMap::new();
    let mut sound = Image::new();
    for _ in 0..sessions {
        let options = EngineOptions {
            cache_bytes,
            ..options()
        };
        let mut storage = RocksdbStorage::open(folder.path(), options)
            .expect("opens")
            .storage;
        model.append(&mut churn(&mut storage, 100_000, 5_000, &mut rng));
        sound = snapshot(folder.path());
    }
    assert_eq!(judge(&sound, &model), Outcome::Harmless);
    let mut bad = Vec::new();
    for kind in [".log", ".sst", "MANIFEST", "CURRENT"] {
        let mut counts: BTreeMap<Outcome, u64> = BTreeMap::new();
        for (name, bytes) in &sound {
            if bytes.is_empty() || !name.to_string_lossy().contains(kind) {
                continue;
            }
            for (what, left) in damages(kind, bytes, &mut rng) {
                let mut image = sound.clone();
                image.remove(name);
                image.extend(left.map(|left| (name.clone(), left)));
                let outcome = judge(&image, &model);
                *counts.entry(outcome).or_default() += 1;
                if outcome >= Outcome::Refused {
                    bad.push(format!("{outcome:?}: {} {what}", name.display()));
                }
            }
        }
        println!("{kind}: {counts:?}");
        assert!(!counts.is_empty(), "there is no {kind} file");
    }
    assert!(bad.is_empty(), "{bad:#?}");
}

#[test]
fn rocksdb_loses_no_synced_write_silently_after_a_flush() {
    no_damaged_file_hides_a_loss(1, 256 * 1024);
}

#[test]
fn rocksdb_loses_no_synced_write_silently_after_a_restart() {
    no_damaged_file_hides_a_loss(2, options().cache_bytes);
}

#[test]
fn rocksdb_takes_a_record_of_any_type_behind_its_log_for_a_torn_write() {
    let folder = room();
    let (mut storage, _) = <RocksdbStorage as Engine>::open(folder.path()).expect("opens");
    let model = churn(&mut storage, 50_000, 100, &mut StdRng::seed_from_u64(1));
    let sound = snapshot(folder.path());
    let is_log = |name: &&PathBuf| name.extension().is_some_and(|end| end == "log");
    let log = sound.keys().rfind(is_log).expect("there is a log");
    for record_type in RECORD_TYPES.into_iter().flatten() {
        let mut image = sound.clone();
        let torn = [9, 9, 9, 9, 1, 0, record_type, 9, 9, 9, 9, 9];
        image.get_mut(log).expect("it was found").extend(torn);
        assert_eq!(judge(&image, &model), Outcome::Harmless, "{record_type}");
    }
}

#[test]
fn rocksdb_loses_nothing_to_a_torn_write_behind_its_manifest() {
    let folder = room();
    let (mut storage, _) = <RocksdbStorage as Engine>::open(folder.path()).expect("opens");
    let model = churn(&mut storage, 50_000, 100, &mut StdRng::seed_from_u64(1));
    let sound = snapshot(folder.path());
    let is_manifest = |name: &&PathBuf| name.to_string_lossy().contains("MANIFEST");
    let manifest = sound.keys().rfind(is_manifest).expect("there is one");
    let synced = sound[manifest].len();
    // A record of three sectors' length touches four. None stands for damage that no power failure leaves.
    for lost in [Some(0), Some(1), Some(2), Some(3), None] {
        let mut image = sound.clone();
        let bytes = image.get_mut(manifest).expect("it was found");
        bytes.extend([9, 9, 9, 9, 0, 6, 1]);
        bytes.extend([9; 3 * SECTOR_BYTES]);
        if let Some(lost) = lost {
            let start = (synced / SECTOR_BYTES + lost) * SECTOR_BYTES;
            let end = bytes.len().min(start + SECTOR_BYTES);
            bytes[start.max(synced)..end].fill(0);
        }
        let outcome = judge(&image, &model);
        assert_eq!(
            outcome == Outcome::Harmless,
            lost.is_some(),
            "{lost:?}: {outcome:?}"
        );
    }
}

#[test]
fn flipped_bytes_in_rocksdb_are_harmless_or_noticed() {
    flipped_bytes_are_harmless_or_noticed::<RocksdbStorage>();
}

//! Flipped bytes in data files: what was not written is never served, and what is missing is known to be.
//!
//! Each trial copies a database, damages its files, opens it as a node does and reads all keys. Damage is
//! *harmless* if every key is as it was, and *detected* if the open quarantines, a read fails, or a scrub
//! finds it. Anything else is *silent*, and there must be none.
//!
//! `REJOIN_SEED` repeats a run, `REJOIN_CORRUPTION_TRIALS` sets the trials of each engine. The marker has its
//! own tests, beside it.

#[cfg(feature = "rocksdb")]
mod rocksdb;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt, SeedableRng};
use rejoin_core::replica::storage::{Batch, Storage, StorageError};
use rejoin_sim::suite;
use rejoin_storage::open::{Durability, EngineOptions, History, OpenError};
use rejoin_storage::redb_engine::RedbStorage;
use rejoin_storage::scrub::Scrubbed;
use rejoin_storage::sled_engine::SledStorage;
use rejoin_testkit::scratch;
use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tempfile::TempDir;

const KEYS: u32 = 600;
const TRIALS: u64 = 1_000;

/// What this test needs of an engine.
trait Engine: Storage + Sized {
    const FOLDER: &str;
    /// Damage fails the read that meets it: no scan skips it, and none is left for a scrub to find.
    const CHECKS_EVERY_READ: bool = false;
    fn open(folder: &Path) -> Result<(Self, History), OpenError>;
    fn scrubbed(&self, range: Range<Bytes>) -> Result<Scrubbed, StorageError>;
}

impl Engine for SledStorage {
    const FOLDER: &str = "sled";

    fn open(folder: &Path) -> Result<(Self, History), OpenError> {
        let opened = Self::open(folder, options())?;
        Ok((opened.storage, opened.history))
    }

    fn scrubbed(&self, range: Range<Bytes>) -> Result<Scrubbed, StorageError> {
        self.scrub(range, usize::MAX)
    }
}

impl Engine for RedbStorage {
    const FOLDER: &str = "redb";

    fn open(folder: &Path) -> Result<(Self, History), OpenError> {
        let opened = Self::open(folder, options())?;
        Ok((opened.storage, opened.history))
    }

    fn scrubbed(&self, range: Range<Bytes>) -> Result<Scrubbed, StorageError> {
        self.scrub(range, usize::MAX)
    }
}

fn options() -> EngineOptions {
    EngineOptions {
        durability: Durability::Forgone,
        ..EngineOptions::default()
    }
}

fn number_from(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn room() -> TempDir {
    tempfile::tempdir_in(scratch::parent()).expect("a temporary folder")
}

fn everything() -> Range<Bytes> {
    Bytes::new()..Bytes::from_static(&[255])
}

/// Values of all sizes, written, overwritten and deleted; what stands in the end.
fn fill(storage: &mut impl Storage, rng: &mut StdRng) -> BTreeMap<Bytes, Bytes> {
    let mut model = BTreeMap::new();
    for round in 0..3 {
        for number in 0..KEYS {
            let mut batch = Batch::default();
            let key = Bytes::from(format!(
                "{:0width$}",
                number,
                width = 4 + number as usize % 60
            ));
            if round > 0 && rng.random_bool(0.2) {
                model.remove(&key);
                batch.delete(key);
            } else {
                let length = match rng.random_range(0..40) {
                    0 => rng.random_range(8_000..40_000),
                    _ => rng.random_range(0..1_500),
                };
                let mut value = vec![0; length];
                rng.fill_bytes(&mut value);
                let value = Bytes::from(value);
                model.insert(key.clone(), value.clone());
                batch.put(key, value);
            }
            storage.apply(batch).expect("applies");
        }
        storage.sync().expect("syncs");
    }
    model
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("the folder is there");
    let paths = entries.map(|entry| entry.expect("readable").path());
    paths.filter(|path| path.is_file()).collect()
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("creates");
    for entry in fs::read_dir(from).expect("the folder is there") {
        let path = entry.expect("readable").path();
        let target = to.join(path.file_name().expect("an entry has a name"));
        match path.is_dir() {
            true => copy(&path, &target),
            false => fs::copy(&path, &target).map(drop).expect("copies"),
        }
    }
}

/// The place of a byte that is not zero, or of any if those are rare.
fn used(bytes: &[u8], rng: &mut StdRng) -> usize {
    let mut places = (0..1_000).map(|_| rng.random_range(0..bytes.len()));
    places.find(|at| bytes[*at] != 0).unwrap_or(0)
}

/// A byte, some bytes, a sector of zeroes, or two pages swapped: of what is not zero already.
fn damage(folder: &Path, rng: &mut StdRng) -> String {
    let files = files(folder);
    let lengths = files
        .iter()
        .map(|path| fs::metadata(path).expect("is there").len());
    let files: Vec<(PathBuf, u64)> = files
        .iter()
        .cloned()
        .zip(lengths)
        .filter(|(_, n)| *n > 0)
        .collect();
    let chosen = files.choose_weighted(rng, |(_, length)| (*length as f64).sqrt());
    let (path, _) = chosen.expect("a database has files");
    let mut bytes = fs::read(path).expect("reads");
    let at = used(&bytes, rng);
    let what = match rng.random_range(0..4) {
        0 => {
            bytes[at] ^= 1 << rng.random_range(0..8);
            "a bit"
        }
        1 => {
            for _ in 0..rng.random_range(1..64) {
                let at = used(&bytes, rng);
                bytes[at] = rng.random();
            }
            "some bytes"
        }
        2 => {
            let start = at / 512 * 512;
            let end = (start + 512).min(bytes.len());
            bytes[start..end].fill(0);
            "a sector"
        }
        _ => {
            let (one, other) = (at / 4096 * 4096, used(&bytes, rng) / 4096 * 4096);
            let pages = bytes.len() / 4096 * 4096;
            if one != other && one < pages && other < pages {
                let page = bytes[one..one + 4096].to_vec();
                bytes.copy_within(other..other + 4096, one);
                bytes[other..other + 4096].copy_from_slice(&page);
            }
            "two pages"
        }
    };
    fs::write(path, &bytes).expect("writes");
    let name = path.file_name().unwrap_or_default();
    format!("{what} of {} at {at}", name.to_string_lossy())
}

/// What came of one damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Harmless,
    Quarantined,
    ReadError,
    Scrubbed,
    /// The open failed, and nothing was put aside: a person is told what to do.
    Refused,
    /// A key is missing, or an older value is back, and nothing noticed.
    Silent,
    /// A value that nobody wrote under this key.
    Garbage,
}

fn outcome<E: Engine>(folder: &Path, model: &BTreeMap<Bytes, Bytes>) -> Outcome {
    let (storage, history) = match E::open(folder) {
        Err(_) => return Outcome::Refused,
        Ok(opened) => opened,
    };
    if matches!(history, History::Lost { .. }) {
        let empty = storage
            .scan(everything(), 1)
            .expect("an empty database can be scanned");
        assert!(empty.is_empty());
        return Outcome::Quarantined;
    }
    assert_eq!(history, History::Continued);
    let mut worst = Outcome::Harmless;
    for (key, value) in model {
        worst = worst.max(match storage.get(key) {
            Ok(Some(found)) if found == *value => Outcome::Harmless,
            Ok(Some(_)) => Outcome::Garbage, // An older value would be no better.
            Ok(None) => Outcome::Silent,
            Err(_) => Outcome::ReadError,
        });
    }
    match storage.scan(everything(), usize::MAX) {
        Err(_) => worst = worst.max(Outcome::ReadError),
        Ok(items) => {
            if E::CHECKS_EVERY_READ && items.len() < model.len() {
                worst = worst.max(Outcome::Silent);
            }
            for (key, value) in items {
                worst = worst.max(match model.get(&key) {
                    Some(expected) if *expected == value => Outcome::Harmless,
                    _ => Outcome::Garbage,
                });
            }
        }
    }
    if worst == Outcome::Silent && !E::CHECKS_EVERY_READ {
        let scrubbed = storage.scrubbed(everything());
        if scrubbed.map_or(true, |scrubbed| !scrubbed.corrupt.is_empty()) {
            return Outcome::Scrubbed;
        }
    }
    worst
}

fn flipped_bytes_are_harmless_or_noticed<E: Engine>() {
    let seed = number_from("REJOIN_SEED").unwrap_or_else(rand::random);
    let trials = number_from("REJOIN_CORRUPTION_TRIALS").unwrap_or(suite::size(TRIALS));
    let (room, started) = (room(), Instant::now());
    let sound = room.path().join("sound");
    let mut rng = StdRng::seed_from_u64(seed);
    let (mut storage, _) = E::open(&sound).expect("a new folder opens");
    let model = fill(&mut storage, &mut rng);
    drop(storage);
    drop(E::open(&sound).expect("opens again")); // sled makes its snapshot now.
    let mut counts: BTreeMap<Outcome, u64> = BTreeMap::new();
    let mut bad = Vec::new();
    for trial in 0..trials {
        let folder = room.path().join("broken");
        copy(&sound, &folder);
        let what = damage(&folder.join(E::FOLDER), &mut rng);
        let outcome = outcome::<E>(&folder, &model);
        *counts.entry(outcome).or_default() += 1;
        if outcome >= Outcome::Refused {
            bad.push(format!("trial {trial}: {outcome:?} after {what}"));
        }
        fs::remove_dir_all(&folder).expect("removes");
    }
    println!(
        "{} REJOIN_SEED={seed}: {trials} trials, {counts:?}, {:.1?}",
        E::FOLDER,
        started.elapsed()
    );
    let quarantined = counts.get(&Outcome::Quarantined).copied().unwrap_or(0);
    let has_failed_reads = E::CHECKS_EVERY_READ && counts.contains_key(&Outcome::ReadError);
    assert!(
        quarantined > 0 || has_failed_reads || trials < 100,
        "damage that hurts nothing proves nothing"
    );
    assert!(bad.is_empty(), "{bad:#?}");
}

/// The size of a segment of sled's log.
const SEGMENT_BYTES: usize = 8 * 1024 * 1024;

/// Overwrites keys until so many bytes were written, with a sync after every few. Returns what stands in the end.
fn churn(
    storage: &mut impl Storage,
    bytes: usize,
    keys: u32,
    rng: &mut StdRng,
) -> BTreeMap<Bytes, Bytes> {
    let mut model = BTreeMap::new();
    let mut written = 0;
    while written < bytes {
        let key = Bytes::from(format!("{:05}", rng.random_range(0..keys)));
        let mut value = vec![0; rng.random_range(1..bytes / 400)];
        rng.fill_bytes(&mut value);
        written += value.len();
        let value = Bytes::from(value);
        model.insert(key.clone(), value.clone());
        let mut batch = Batch::default();
        batch.put(key, value);
        storage.apply(batch).expect("applies");
        if rng.random_bool(0.3) {
            storage.sync().expect("syncs");
        }
    }
    storage.sync().expect("syncs");
    model
}

/// Damages the file as its last process left it, stopped or killed: the engine has not recovered it yet.
///
/// Every byte of the file is as likely to be flipped or to be its new end. A trial in four flips a bit at the start of a
/// segment instead, where sled has a header.
fn no_synced_write_is_lost_silently<E: Engine>(bytes: usize, keys: u32, trials: u64) {
    let seed = number_from("REJOIN_SEED").unwrap_or_else(rand::random);
    let trials = number_from("REJOIN_CORRUPTION_TRIALS").unwrap_or(trials);
    let (room, mut rng) = (room(), StdRng::seed_from_u64(seed));
    let [stopped, killed, broken] =
        ["stopped", "killed", "broken"].map(|name| room.path().join(name));
    let (mut storage, _) = E::open(&stopped).expect("a new folder opens");
    let model = churn(&mut storage, bytes, keys, &mut rng);
    copy(&stopped, &killed);
    drop(storage);
    let mut counts: BTreeMap<Outcome, u64> = BTreeMap::new();
    let mut bad = Vec::new();
    for sound in [stopped, killed] {
        copy(&sound, &broken);
        assert_eq!(
            outcome::<E>(&broken, &model),
            Outcome::Harmless,
            "REJOIN_SEED={seed}"
        );
        for trial in 0..trials {
            fs::remove_dir_all(&broken).expect("removes");
            copy(&sound, &broken);
            let path = broken.join(E::FOLDER).join("db");
            let file = fs::File::options()
                .read(true)
                .write(true)
                .open(path)
                .expect("opens");
            let length = file.metadata().expect("is there").len();
            let mut offset = rng.random_range(0..length);
            if trial % 4 == 3 {
                offset = (offset - offset % SEGMENT_BYTES as u64 + offset % 32).min(length - 1);
            }
            let what = if trial % 4 == 1 {
                file.set_len(offset).expect("cuts");
                "cut"
            } else {
                let mut byte = [0];
                file.read_exact_at(&mut byte, offset).expect("reads");
                byte[0] ^= 1 << rng.random_range(0..8);
                file.write_all_at(&byte, offset).expect("writes");
                "flipped"
            };
            let outcome = outcome::<E>(&broken, &model);
            *counts.entry(outcome).or_default() += 1;
            if outcome >= Outcome::Refused {
                bad.push(format!(
                    "{outcome:?}: {sound:?} {what} at {offset} of {length}"
                ));
            }
        }
        fs::remove_dir_all(&broken).expect("removes");
    }
    println!(
        "{} of {bytes} bytes, REJOIN_SEED={seed}: {counts:?}",
        E::FOLDER
    );
    assert!(bad.is_empty(), "{bad:#?}");
    assert!(
        counts.contains_key(&Outcome::Quarantined),
        "damage that hurts nothing proves nothing"
    );
}

#[test]
fn sled_loses_no_synced_write_silently_in_one_segment() {
    no_synced_write_is_lost_silently::<SledStorage>(100_000, 300, suite::size(200));
}

#[test]
fn redb_loses_no_synced_write_silently() {
    no_synced_write_is_lost_silently::<RedbStorage>(1_000_000, 300, suite::size(200));
}

/// sled skips the rest of a damaged segment that is not among the last, and goes on with the next.
#[test]
fn sled_loses_no_synced_write_silently_in_a_growing_log() {
    no_synced_write_is_lost_silently::<SledStorage>(SEGMENT_BYTES, 5_000, suite::size(60));
}

#[test]
#[ignore = "long"]
fn sled_loses_no_synced_write_silently_in_a_log_that_reuses_segments() {
    no_synced_write_is_lost_silently::<SledStorage>(4 * SEGMENT_BYTES, 100, 100);
}

/// A power failure can tear a segment that sled has freed and begun to reuse. That is no loss.
#[test]
#[ignore = "long"]
fn damage_in_a_freed_segment_of_sled_is_harmless() {
    let room = room();
    let [sound, broken] = ["sound", "broken"].map(|name| room.path().join(name));
    let mut rng = StdRng::seed_from_u64(1);
    let (mut storage, _) = <SledStorage as Engine>::open(&sound).expect("a new folder opens");
    let mut model = BTreeMap::new();
    for _ in 0..10 {
        model.append(&mut churn(&mut storage, SEGMENT_BYTES, 5, &mut rng));
        copy(&sound, &broken);
        let path = broken.join("sled/db");
        let mut bytes = fs::read(&path).expect("reads");
        // With so few keys, the oldest segment is replaced completely once there are several.
        let position = |offset: &usize| {
            let stored = bytes[offset + 4..offset + 12]
                .try_into()
                .expect("eight bytes");
            i64::from_le_bytes(stored) ^ i64::MAX
        };
        let segments = (0..bytes.len() - 12).step_by(SEGMENT_BYTES);
        let oldest = segments.min_by_key(position).expect("a segment");
        bytes[oldest + 4096..oldest + 8192].fill(7);
        fs::write(path, bytes).expect("writes");
        let outcome = outcome::<SledStorage>(&broken, &model);
        assert!(outcome < Outcome::Refused, "{outcome:?}");
        if outcome == Outcome::Harmless {
            return;
        }
        fs::remove_dir_all(&broken).expect("removes");
    }
    panic!("every damaged segment was taken for a loss");
}

#[test]
fn flipped_bytes_in_sled_are_harmless_or_noticed() {
    flipped_bytes_are_harmless_or_noticed::<SledStorage>();
}

#[test]
fn flipped_bytes_in_redb_are_harmless_or_noticed() {
    flipped_bytes_are_harmless_or_noticed::<RedbStorage>();
}

/// sled warns of a wrong checksum and believes the settings: a flipped digit named another segment size.
#[test]
fn flipped_settings_of_sled_are_quarantined() {
    let room = room();
    let sound = room.path().join("sound");
    drop(<SledStorage as Engine>::open(&sound).expect("a new folder opens"));
    let settings = fs::read(sound.join("sled/conf")).expect("reads");
    for at in 0..settings.len() {
        for bit in 0..8 {
            let folder = room.path().join("broken");
            copy(&sound, &folder);
            let mut flipped = settings.clone();
            flipped[at] ^= 1 << bit;
            fs::write(folder.join("sled/conf"), &flipped).expect("writes");
            let (_, history) = <SledStorage as Engine>::open(&folder).expect("opens empty");
            assert!(
                matches!(history, History::Lost { .. }),
                "bit {bit} of byte {at}"
            );
            fs::remove_dir_all(&folder).expect("removes");
        }
    }
}

#[test]
fn a_scrub_finds_what_is_corrupt_and_goes_on_where_it_stopped() {
    let folder = room();
    let (mut storage, _) = <SledStorage as Engine>::open(folder.path()).expect("opens");
    let mut batch = Batch::default();
    for key in ["a", "b", "c", "d"] {
        batch.put(Bytes::from(key), Bytes::from(vec![7; 20_000]));
    }
    storage.apply(batch).expect("applies");
    storage.sync().expect("syncs");
    drop(storage);
    let config = sled::Config::new().path(folder.path().join("sled"));
    let db = config.segment_size(8 * 1024 * 1024).flush_every_ms(None);
    let db = loop {
        match db.open() {
            Ok(db) => break db,
            Err(error) => assert!(error.to_string().contains("acquire lock"), "{error}"),
        }
    };
    let items = db.open_tree("items").expect("opens");
    let other = items.get("a").expect("reads").expect("is there");
    items.insert("c", other).expect("swaps");
    drop((items, db));
    let (storage, _) = <SledStorage as Engine>::open(folder.path()).expect("opens");
    let first = storage.scrub(everything(), 2).expect("scrubs");
    assert_eq!((first.items, &first.corrupt[..]), (2, &[][..]));
    let rest = first.next.expect("there is more")..everything().end;
    let second = storage.scrub(rest, 2).expect("scrubs");
    assert_eq!(
        (second.items, &second.corrupt[..]),
        (2, &[Bytes::from("c")][..])
    );
    let end = second.next.expect("a full slice may not be the last")..everything().end;
    assert_eq!(storage.scrub(end, 2), Ok(Scrubbed::default()));
}

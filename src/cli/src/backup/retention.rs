//! `--keep`: removes old backups, unless the cluster seems to have lost what they hold.
//!
//! A cluster that has lost its data makes backups that are whole and nearly empty. By their names alone they would soon
//! displace every good one. Which backups are old is left to `index`.
//!
//! Invariant: if one expired backup looks better than the new one, none is removed without `--accept-loss`.

use super::block::Census;
use super::file::{FileReader, TAIL_BYTES, census_in_tail};
use super::location::BackupFolder;
use crate::arguments::backup::Create;
use anyhow::Context as _;
use std::io::Read as _;

/// Removes what `--keep` does not keep, once the folder lists the new backup with its whole chain. Returns the paths.
pub fn apply(
    folder: &BackupFolder,
    cluster: &str,
    created_at_ms: u64,
    census: &Census,
    create: &Create,
) -> anyhow::Result<Vec<String>> {
    let index = folder.index()?;
    let new = index.get(cluster, created_at_ms);
    anyhow::ensure!(
        new.is_some_and(|new| new.chain_length.is_some()),
        "{folder} does not list it with all its bases; make another, and let only one job write there"
    );
    let keep = create.keep.map_or(usize::MAX, usize::from);
    let expired = index.expired(cluster, keep);
    let expired: Vec<String> = expired.iter().map(ToString::to_string).collect();
    if !create.accept_loss {
        for name in &expired {
            check_selection(folder, name, &create.buckets)?;
            check_no_loss(folder, name, census)?;
        }
    }
    let remove = |name: &String| folder.remove(name).map(|()| folder.path_of(name));
    expired.iter().map(remove).collect()
}

/// A job for some buckets must not remove the backups of a job for others. No `buckets` means all.
fn check_selection(folder: &BackupFolder, name: &str, buckets: &[String]) -> anyhow::Result<()> {
    if buckets.is_empty() {
        return Ok(());
    }
    let selected = match FileReader::open(folder.open(name)?) {
        Ok((_, header)) => header.buckets,
        // It cannot be restored, so it protects nothing.
        Err(error) if error.is_damage() => return Ok(()),
        Err(error) => return Err(error).context(format!("reading {}", folder.path_of(name))),
    };
    anyhow::ensure!(
        !selected.is_empty() && selected.iter().all(|it| buckets.contains(it)),
        "no old backup was removed, because {} was made of other buckets than --bucket names; give each job its own folder, or run once with --accept-loss",
        folder.path_of(name)
    );
    Ok(())
}

fn check_no_loss(folder: &BackupFolder, name: &str, now: &Census) -> anyhow::Result<()> {
    let mut tail = Vec::new();
    folder
        .open_tail(name, TAIL_BYTES)?
        .read_to_end(&mut tail)
        .with_context(|| format!("reading {}", folder.path_of(name)))?;
    // A file without a readable end cannot be restored, so it protects nothing.
    match census_in_tail(&tail).and_then(|then| sign_of_loss(&then, now)) {
        Some(sign) => anyhow::bail!(
            "no old backup was removed, because the cluster may have lost data: since {}, {sign}; restore it, or run once with --accept-loss",
            folder.path_of(name)
        ),
        None => Ok(()),
    }
}

fn sign_of_loss(then: &Census, now: &Census) -> Option<String> {
    if now.values.saturating_mul(2) < then.values {
        return Some(format!(
            "its values have dropped from {} to {}",
            then.values, now.values
        ));
    }
    // Clients may have refilled an empty cluster with as many values as it lost.
    let is_comparable = then.values > 0 && !then.disks.is_empty() && !now.disks.is_empty();
    let shares_a_disk = then.disks.iter().any(|disk| now.disks.contains(disk));
    (is_comparable && !shares_a_disk)
        .then(|| "every node has started over with an empty data folder".to_owned())
}

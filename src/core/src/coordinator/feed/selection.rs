//! Makes one list of keys from those that the owners of a partition have named.

use crate::replica::change_journal::read::{NamedKey, PartItems};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The keys of several journals, each once, with the first entry of some journal at the front.
///
/// Times only keep the journals in step, so that the owners' entries for one write fall into one page.
pub fn of_journals(lists: Vec<PartItems>) -> Vec<NamedKey> {
    let mut all = Vec::new();
    let mut cutoff_ms = u64::MAX;
    for list in lists {
        let mut latest_ms = 0;
        for mut named in list.keys {
            latest_ms = latest_ms.max(named.at_ms);
            named.at_ms = latest_ms;
            all.push(named);
        }
        if list.more {
            cutoff_ms = cutoff_ms.min(latest_ms);
        }
    }
    all.retain(|named| named.at_ms <= cutoff_ms);
    all.sort_by_key(|named| named.at_ms);
    distinct(all)
}

/// The stored keys as far as all owners have listed them, and whether these are the last.
pub fn of_scans(lists: Vec<PartItems>) -> (Vec<NamedKey>, bool) {
    let unfinished = lists.iter().filter(|list| list.more);
    let frontier = unfinished
        .map(|list| {
            list.keys
                .last()
                .map(|named| named.key.clone())
                .unwrap_or_default()
        })
        .min();
    let mut all = Vec::from_iter(lists.into_iter().flat_map(|list| list.keys));
    all.retain(|named| {
        frontier
            .as_ref()
            .is_none_or(|frontier| named.key <= *frontier)
    });
    all.sort_by(|a, b| a.key.cmp(&b.key));
    (distinct(all), frontier.is_none())
}

/// The first mention of each key, with the largest of its sizes.
fn distinct(all: Vec<NamedKey>) -> Vec<NamedKey> {
    let mut indexes: BTreeMap<Bytes, usize> = BTreeMap::new();
    let mut keys: Vec<NamedKey> = Vec::new();
    for named in all {
        let index = *indexes.entry(named.key.clone()).or_insert(keys.len());
        match keys.get_mut(index) {
            Some(known) => known.record_bytes = known.record_bytes.max(named.record_bytes),
            None => keys.push(named),
        }
    }
    keys
}

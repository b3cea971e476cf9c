//! The rules that the history of a list must keep.
//!
//! Invariant: only a client's write that may still be standing excuses an item that was removed. That write holds the item itself,
//! or its reply has said that it was merged, or that its outcome is unknown.

use super::history::{Entry, Fate, Lifetime, ListHistory, Numbers, Read, Save};
use std::ops::Range;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    /// A read shows an item that no standing write holds.
    Revived,
    /// A read lacks an item that nobody has removed.
    Lost,
    /// Two reads differ, although no client has written between them.
    Changed,
    /// A valid write has failed on a healthy cluster.
    Refused,
}

pub type Finding = (Anomaly, String);

/// A history up to one of its entries.
struct Past<'a> {
    entries: &'a [Entry],
    skew_ms: u64,
}

impl ListHistory {
    /// Returns the number of acknowledged saves, or the first anomaly.
    pub fn judge(&self) -> Result<usize, Finding> {
        for (index, entry) in self.entries.iter().enumerate() {
            let checked = match entry {
                Entry::Read(read) if read.is_settled => self.before(index).check_read(read),
                Entry::Save(save) if save.is_calm => self.before(index).check_save(save),
                _ => Ok(()),
            };
            checked.map_err(|(anomaly, why)| (anomaly, format!("#{index}: {why}")))?;
        }
        let all = self.before(self.entries.len());
        Ok(all
            .saves()
            .filter(|(_, save)| save.fate.is_acknowledged())
            .count())
    }

    /// A settled read that shows an item whose removal was acknowledged, whoever has written it since. The rule `edited` is meant to
    /// prevent that.
    #[allow(dead_code, reason = "only the simulator looks for it")]
    pub fn undone_removal(&self) -> Option<usize> {
        (0..self.entries.len()).find(|index| match &self.entries[*index] {
            Entry::Read(read) if read.is_settled => self.before(*index).saves().any(|(_, save)| {
                save.list.is_some()
                    && save.fate.is_acknowledged()
                    && !save.removed.is_disjoint(&read.list.items)
            }),
            _ => false,
        })
    }

    fn before(&self, index: usize) -> Past<'_> {
        Past {
            entries: &self.entries[..index],
            skew_ms: self.skew_ms,
        }
    }
}

impl<'a> Past<'a> {
    fn check_read(&self, read: &Read) -> Result<(), Finding> {
        let standing = self.saves().filter(|(index, save)| {
            !self.is_replaced(*index) && !self.has_expired(save, read.time.start)
        });
        let held: Numbers = standing.flat_map(|(index, _)| self.held(index)).collect();
        if let Some(item) = read.list.items.difference(&held).next() {
            return Err((Anomaly::Revived, format!("it shows item {item}")));
        }
        if let Some(item) = self.owed(read.time.end).difference(&read.list.items).next() {
            return Err((Anomaly::Lost, format!("it lacks item {item}")));
        }
        let mut latest_first = (0..self.entries.len()).rev();
        match latest_first.find_map(|at| self.still_true(at, read.time.end)) {
            Some(earlier) if earlier.list != read.list => {
                Err((Anomaly::Changed, format!("it was {:?}", earlier.list)))
            }
            _ => Ok(()),
        }
    }

    fn check_save(&self, save: &Save) -> Result<(), Finding> {
        let is_excused = match (&save.fate, save.if_unchanged_since) {
            (Fate::ConditionFailed, Some(read)) => self.still_true(read, save.time.end).is_none(),
            (fate, _) => fate.is_acknowledged(),
        };
        if is_excused {
            Ok(())
        } else {
            Err((Anomaly::Refused, format!("{:?}", save.fate)))
        }
    }

    /// Those that may have been stored.
    fn saves(&self) -> impl Iterator<Item = (usize, &'a Save)> + use<'a> {
        let entries = self.entries.iter().enumerate();
        entries.filter_map(|(index, entry)| match entry {
            Entry::Save(save) if save.fate.may_be_stored() => Some((index, save)),
            _ => None,
        })
    }

    fn is_replaced(&self, index: usize) -> bool {
        self.saves()
            .any(|(_, save)| save.fate.is_acknowledged() && save.seen.contains(&index))
    }

    /// The items that a save may have stored.
    fn held(&self, index: usize) -> Numbers {
        let Some(Entry::Save(save)) = self.entries.get(index) else {
            return Numbers::new();
        };
        let Some(own) = &save.list else {
            return Numbers::new();
        };
        let mut items = own.items.clone();
        match &save.fate {
            Fate::Merged(merged) => {
                let inputs = self.saves().filter(|(at, _)| merged.saves.contains(at));
                let replaced: Numbers = inputs.flat_map(|(_, it)| &it.seen).copied().collect();
                let inputs = merged
                    .saves
                    .range(..index)
                    .filter(|it| !replaced.contains(it));
                items.extend(inputs.flat_map(|input| self.held(*input)));
            }
            Fate::Unknown => {
                let others = self.saves().filter_map(|(_, other)| other.list.as_ref());
                items.extend(others.flat_map(|list| &list.items));
            }
            _ => {}
        }
        items
    }

    /// The items that must be there at this time.
    fn owed(&self, at_ms: u64) -> Numbers {
        if self.entries.iter().any(|it| matches!(it, Entry::BadRule)) {
            return Numbers::new();
        }
        let may_be_gone = |item: usize| {
            self.saves().any(|(_, save)| {
                let holds = save.list.iter().any(|list| list.items.contains(&item));
                let may_have_expired = self.expiry(save).is_some_and(|it| it.start <= at_ms);
                save.removed.contains(&item) || (holds && may_have_expired)
            })
        };
        let added = self.saves().filter(|(index, save)| {
            save.fate.is_acknowledged() && save.list.iter().any(|it| it.items.contains(index))
        });
        let added = added.map(|(index, _)| index);
        added.filter(|item| !may_be_gone(*item)).collect()
    }

    /// The entry, if it is a settled read that nothing can have outdated by this time.
    fn still_true(&self, index: usize, at_ms: u64) -> Option<&'a Read> {
        let Entry::Read(read) = &self.entries[index] else {
            return None;
        };
        let is_quiet = self.entries[index..].iter().all(|entry| match entry {
            Entry::Save(save) => !save.fate.may_be_stored(),
            Entry::Read(_) => true,
            Entry::BadRule => false,
        });
        let mut expiries = self.saves().filter_map(|(_, save)| self.expiry(save));
        let may_expire = expiries.any(|it| it.start <= at_ms && read.time.start <= it.end);
        (read.is_settled && is_quiet && !may_expire).then_some(read)
    }

    /// A merged value lasts as long as the longest of its inputs.
    fn has_expired(&self, save: &Save, at_ms: u64) -> bool {
        matches!(save.fate, Fate::Alone | Fate::Beside)
            && self.expiry(save).is_some_and(|times| times.end < at_ms)
    }

    /// The times at which some node may take its list to expire.
    fn expiry(&self, save: &Save) -> Option<Range<u64>> {
        let slack_ms = 2 * self.skew_ms;
        let ms = match save.lifetime {
            Lifetime::Endless => return None,
            Lifetime::Ms(ms) => ms,
            Lifetime::Over => 0,
        };
        Some((save.time.start + ms).saturating_sub(slack_ms)..save.time.end + ms + slack_ms)
    }
}

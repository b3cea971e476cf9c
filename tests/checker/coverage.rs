//! Counts the histories in which each pair of features has met. A feature counts only if a request that used it succeeded.

use super::combination::{Feature, Plugin, Quorums};
use super::history::{Attempt, History};
use super::request::{Action, FINAL_CALL, Removal};
use super::rules::compares_copy;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Default)]
pub struct Coverage {
    pub histories: usize,
    pub replies: usize,
    /// Histories with a feed, the copies that were judged on their way, and those compared with a get at their end.
    pub feeds: usize,
    pub copies_judged: usize,
    pub copies_compared: usize,
    faults: BTreeSet<String>,
    pairs: BTreeMap<(String, String), usize>,
}

impl Coverage {
    pub fn add(&mut self, history: &History, faults: &BTreeSet<String>) {
        let combination = &history.combination;
        let answered = history
            .attempts
            .iter()
            .filter(|attempt| attempt.reply().is_some());
        let used = combination
            .features
            .iter()
            .filter(|feature| answered.clone().any(|attempt| uses(attempt, **feature)));
        let names = Vec::from_iter(
            used.map(name)
                .chain([name(combination.plugin), name(combination.quorums)])
                .chain(faults.clone()),
        );
        for one in &names {
            for other in &names {
                *self.pairs.entry((one.clone(), other.clone())).or_default() += 1;
            }
        }
        self.faults.extend(faults.clone());
        if combination.has(Feature::Feed) {
            self.feeds += 1;
            self.copies_judged += answered
                .clone()
                .filter(|attempt| uses(attempt, Feature::Feed))
                .count();
            self.copies_compared += usize::from(compares_copy(history));
        }
        self.histories += 1;
        self.replies += answered.count();
    }

    /// The pairs that can meet, each after its number of histories; the rarest first.
    pub fn counts(&self) -> Vec<(usize, (String, String))> {
        let features = Feature::ALL.map(|(feature, _)| feature);
        let features = [&features[..], &[Feature::Feed, Feature::Unmerge]].concat();
        let mut pairs = Vec::new();
        for (index, feature) in features.iter().copied().enumerate() {
            let plugins = Plugin::ALL
                .into_iter()
                .filter(|plugin| plugin.allows(feature))
                .map(name);
            let others = features[..index]
                .iter()
                .map(name)
                .chain(plugins)
                .chain(Quorums::ALL.map(name))
                .chain(self.faults.clone());
            pairs.extend(others.map(|other| (name(feature), other)));
        }
        for plugin in Plugin::ALL {
            let others = Quorums::ALL
                .map(name)
                .into_iter()
                .chain(self.faults.clone());
            pairs.extend(others.map(|other| (name(plugin), other)));
        }
        let mut counts = Vec::from_iter(
            pairs
                .into_iter()
                .map(|pair| (self.pairs.get(&pair).copied().unwrap_or(0), pair)),
        );
        counts.sort();
        counts
    }
}

/// Lists the rarest pairs, or all of them if `REJOIN_PAIRS` is set.
impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.counts();
        let met = counts.iter().filter(|(count, _)| *count > 0).count();
        writeln!(
            f,
            "{} feeds had {} copies judged, and {} compared with a final get",
            self.feeds, self.copies_judged, self.copies_compared
        )?;
        write!(
            f,
            "{} histories with {} replies exercised {met} of {} pairs of features:",
            self.histories,
            self.replies,
            counts.len()
        )?;
        let listed = if std::env::var_os("REJOIN_PAIRS").is_some() {
            counts.len()
        } else {
            8
        };
        counts
            .iter()
            .take(listed)
            .try_for_each(|(count, (one, other))| write!(f, "\n{count:7} {one} + {other}"))
    }
}

fn name(value: impl fmt::Debug) -> String {
    format!("{value:?}")
}

fn uses(attempt: &Attempt, feature: Feature) -> bool {
    let request = &attempt.request;
    match feature {
        Feature::BucketTtl | Feature::Collections | Feature::Validator | Feature::Unmerge => {
            request.is_update()
        }
        Feature::Exact | Feature::RequestIds => request.has_id,
        Feature::Ttl => request.ttl_ms.is_some(),
        Feature::Conditions => request.condition.is_some(),
        Feature::Deletes => request.is_delete(),
        Feature::Clears => request.change.removes == Some(Removal::All),
        Feature::RawPuts | Feature::KeepExpiry => request.action == Action::Put,
        Feature::Scans => request.action == Action::Scan,
        Feature::Export => request.action == Action::Export,
        Feature::Feed => request.action == Action::Follow && request.call != FINAL_CALL,
    }
}

//! Replays a log for the oracle, and judges the refusals of a healthy cluster.
//!
//! A read may cover a dot that no reply has named. It must belong to an earlier write whose outcome is unknown, and each such write has
//! one dot at most. A log is right if it is right for some such assignment.

use super::log::{Dots, Entry, Fate, Health, Log, View, Write};
use crate::checker::edits::{Fault, History, Saves, Shape};
use crate::checker::request::Condition;
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    Document(Fault),
    /// One request was stored twice, or although it was refused.
    StrayWrite,
    WronglyRefused,
    WronglyAccepted,
    /// A value that nobody has replaced is nowhere.
    SilentLoss,
    /// A get shows what the validator has not accepted.
    Unjudged,
}

type Verdict = Result<usize, (Anomaly, String)>;
type Owners<'l> = BTreeMap<&'l str, &'l Write>;

struct Replay<'l> {
    log: &'l Log,
    owners: &'l Owners<'l>,
    history: History,
    numbers: BTreeMap<&'l str, usize>,
    acknowledged: Saves,
    /// Their values need not be kept: they may have expired.
    excused: Saves,
    expiries: Saves,
}

impl Log {
    /// Returns the number of acknowledged writes. `is_kept` says whether a number is in a stored version or a merge log.
    pub fn judge(&self, is_kept: &dyn Fn(u64) -> bool) -> Verdict {
        let mut owners = Owners::new();
        let mut unknown = Vec::new();
        let mut strays = Vec::new();
        for (index, entry) in self.entries.iter().enumerate() {
            match entry {
                Entry::Write(write, Fate::Stored { dot, .. }, _) => drop(owners.insert(dot, write)),
                Entry::Write(write, Fate::Unknown, _) => unknown.push((index, write)),
                _ => {}
            }
        }
        for (index, entry) in self.entries.iter().enumerate() {
            if let Entry::Read(View { dots, .. })
            | Entry::Settled(View { dots, .. })
            | Entry::Sighted(dots) = entry
            {
                for dot in dots.iter().map(String::as_str) {
                    if !owners.contains_key(dot) && strays.iter().all(|(_, known)| *known != dot) {
                        strays.push((index, dot));
                    }
                }
            }
        }
        self.assign(&strays, &unknown, &mut owners, is_kept)
    }

    /// If no assignment is right, reports on the one that prefers recent writes.
    fn assign<'l>(
        &'l self,
        strays: &[(usize, &'l str)],
        unknown: &[(usize, &'l Write)],
        owners: &mut Owners<'l>,
        is_kept: &dyn Fn(u64) -> bool,
    ) -> Verdict {
        let Some((&(sighted, dot), later)) = strays.split_first() else {
            return Replay::new(self, owners).run(is_kept);
        };
        let mut first = None;
        for choice in (0..unknown.len())
            .rev()
            .filter(|choice| unknown[*choice].0 < sighted)
        {
            let mut others = unknown.to_vec();
            owners.insert(dot, others.remove(choice).1);
            match self.assign(later, &others, owners, is_kept) {
                Ok(writes) => return Ok(writes),
                Err(finding) => first = first.or(Some(finding)),
            }
        }
        Err(first.unwrap_or_else(|| (Anomaly::StrayWrite, format!("#{sighted}: {dot}"))))
    }
}

impl<'l> Replay<'l> {
    fn new(log: &'l Log, owners: &'l Owners<'l>) -> Self {
        let mut history = History::new(log.setting.shape());
        history.unites_twins = log.setting.is_guarded;
        Self {
            log,
            owners,
            history,
            numbers: BTreeMap::new(),
            acknowledged: Saves::new(),
            excused: Saves::new(),
            expiries: Saves::new(),
        }
    }

    fn run(mut self, is_kept: &dyn Fn(u64) -> bool) -> Verdict {
        let mut settled = &View::default();
        for (index, entry) in self.log.entries.iter().enumerate() {
            let result = match entry {
                Entry::Write(write, fate, health) => self
                    .write(write, fate, health, settled)
                    .map_err(|anomaly| (anomaly, String::new())),
                Entry::Read(view) => self.read(view, false),
                Entry::Settled(view) => {
                    settled = view;
                    self.read(view, true)
                }
                Entry::Sighted(dots) => {
                    self.saves(dots);
                    Ok(())
                }
                Entry::Expiry { is_certain } => {
                    self.expire(*is_certain);
                    Ok(())
                }
            };
            result.map_err(|(anomaly, path)| (anomaly, format!("#{index} {path}")))?;
        }
        let numbers = self
            .history
            .unreplaced_numbers(&(&self.acknowledged - &self.excused));
        match numbers.into_iter().find(|number| !is_kept(*number)) {
            Some(number) => Err((Anomaly::SilentLoss, number.to_string())),
            None => Ok(self.acknowledged.len()),
        }
    }

    fn write(
        &mut self,
        write: &'l Write,
        fate: &'l Fate,
        health: &Health,
        settled: &View,
    ) -> Result<(), Anomaly> {
        let from = &write.from;
        let is_new = from.documents.is_empty();
        let compares = write.condition == Some(Condition::Unchanged) || write.is_put && !is_new;
        let is_blind_put = write.is_put && is_new;
        let is_occupied = (write.condition == Some(Condition::Absent) || is_blind_put)
            && !settled.documents.is_empty();
        let is_justified = match fate {
            Fate::Stored { dot, is_replayed } => {
                let save = self.save(dot);
                self.acknowledged.insert(save);
                let is_gone = !is_new && write.to.is_some() && settled.documents.is_empty();
                let has_changed = compares
                    && from.documents != settled.documents
                    && !from.dots.is_superset(&settled.dots);
                if *health == Health::Quiet
                    && !is_replayed
                    && (is_gone || is_occupied || has_changed)
                {
                    return Err(Anomaly::WronglyAccepted);
                }
                true
            }
            _ if *health == Health::Doubtful => true,
            Fate::Invalid => true,
            Fate::Conflict => {
                let setting = self.log.setting;
                let [siblings, from] = [settled, from].map(|view| Vec::from_iter(&view.documents));
                let overlooks = |to| overlooks_sibling(setting.shape(), &siblings, &from, to);
                setting.may_have_siblings()
                    && (setting.is_guarded || write.to.as_ref().is_some_and(overlooks))
            }
            Fate::Gone | Fate::Changed if *health == Health::Busy => true,
            Fate::Gone => {
                let shown = self.saves(&from.dots);
                !is_new
                    && !self
                        .history
                        .has_intact_creation(&(&shown & &self.acknowledged))
            }
            Fate::Changed => is_occupied || compares && from != settled,
            Fate::Unknown | Fate::NotStored(_) => false,
        };
        is_justified.then_some(()).ok_or(Anomaly::WronglyRefused)
    }

    fn read(&mut self, view: &'l View, is_settled: bool) -> Result<(), (Anomaly, String)> {
        let mut applied = &self.saves(&view.dots) | &self.expiries;
        if is_settled && !self.acknowledged.is_subset(&applied) {
            applied.extend(&self.acknowledged);
            // A tombstone may have been collected before any read has covered it.
            for entry in &self.log.entries {
                if let Entry::Write(Write { from, to: None, .. }, Fate::Unknown, _) = entry {
                    let shown = self.saves(&from.dots);
                    self.history.note(&from.documents, None, &shown);
                }
            }
        }
        let rule = self.log.setting.rule();
        let findings = if is_settled || self.history.has_all_causes(&applied) {
            self.history.check(&applied, &view.documents, rule)
        } else {
            self.history.check_side(&applied, &view.documents, rule)
        };
        findings.into_iter().next().map_or(Ok(()), |finding| {
            Err((Anomaly::Document(finding.fault), finding.path))
        })
    }

    /// An expiry is a delete by someone who has seen everything.
    fn expire(&mut self, is_certain: bool) {
        let all = Saves::from_iter(self.numbers.values().copied());
        let delete = self.history.note(&[], None, &all);
        self.expiries.extend(is_certain.then_some(delete));
        self.excused.extend(all);
    }

    fn saves(&mut self, dots: &'l Dots) -> Saves {
        dots.iter().map(|dot| self.save(dot)).collect()
    }

    /// The oracle learns of a write when its dot is first mentioned.
    fn save(&mut self, dot: &'l str) -> usize {
        if let Some(number) = self.numbers.get(dot) {
            return *number;
        }
        let Write { from, to, .. } = self.owners[dot];
        let shown = self.saves(&from.dots);
        let number = self.history.note(&from.documents, to.as_ref(), &shown);
        self.numbers.insert(dot, number);
        number
    }
}

/// Whether a save changes an undecided field, of whose values its `from` lacks one.
fn overlooks_sibling(shape: Shape, siblings: &[&Value], from: &[&Value], to: &Value) -> bool {
    if from.iter().all(|old| *old == to) || siblings.iter().all(|other| *other == siblings[0]) {
        return false;
    }
    let rivals: Option<Vec<_>> = siblings.iter().map(|it| shape.parts(it)).collect();
    let Some((rivals, new)) = rivals.zip(shape.parts(to)) else {
        return siblings.iter().any(|value| !from.contains(value));
    };
    let old = Vec::from_iter(from.iter().filter_map(|it| shape.parts(it)));
    new.into_iter().any(|(name, to)| {
        let [siblings, from] = [&rivals, &old]
            .map(|all| Vec::from_iter(all.iter().filter_map(|parts| parts.get(name).copied())));
        overlooks_sibling(shape.part(name), &siblings, &from, to)
    })
}

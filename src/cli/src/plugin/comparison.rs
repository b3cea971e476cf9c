//! Makes the same calls to two versions of a script, in the roles that a bucket gives it, and collects the results that differ.
//!
//! Fuel and the wording of messages do not count as results.
//!
//! Invariant: every call is counted, and memory does not grow with the number of keys.

use super::stored_keys::StoredKey;
use crate::failure::FailureKind;
use crate::output::{each, lines};
use crate::readable::count;
use bytes::Bytes;
use rejoin_core::bucket::{Binding, Properties, Scaling};
use rejoin_core::causality::version::Version;
use rejoin_core::escape::{escape, one_line, printable_bytes};
use rejoin_core::limits::GUEST_WALL_MS_MAX;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::{Answer, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_core::reconcile::update::UpdateOutcome;
use rejoin_sandbox::fixtures::{host_failure, json_excerpt, updates};
use rejoin_sandbox::laws::report::LawReport;
use rejoin_sandbox::library::{Admitted, Library};
use rejoin_wire::proto::v1 as proto;
use serde::Serialize;
use serde::de::IgnoredAny;
use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};

/// Changes that are shown for stored data. The rest are counted.
const STORED_SHOWN_MAX: usize = 20;
/// The same for samples, whose changes tend to be alike.
const SAMPLES_SHOWN_MAX: usize = 3;
/// What two long results keep of their common beginning.
const CONTEXT_BYTES: usize = 150;
const ACCEPTED: &str = "accepted";

/// A comparison in progress. Its methods block.
pub struct Comparison<'a> {
    library: &'a Library,
    /// The old version, then the new one.
    contenders: [Contender; 2],
    is_typed: bool,
    sample_key: Key,
    /// The typical ones, if the script is the bucket's type.
    operations: Vec<Bytes>,
    /// The previous key's value. Merging it with the next one tries real data in a bucket that has no conflicts.
    neighbour: Option<Version>,
    report: ComparisonReport,
}

/// One version, with its bindings.
pub struct Contender {
    admitted: Admitted,
    resolver: Option<Binding>,
    validator: Option<Binding>,
}

/// What the new version changes.
#[derive(Default, Serialize)]
pub struct ComparisonReport {
    bucket: String,
    name: String,
    from: String,
    /// Changes in how the script is called or graded.
    changes: Vec<String>,
    keys: u64,
    /// Whether the bucket has no more keys than those.
    is_complete: bool,
    stored: Tally,
    samples: Tally,
    /// Why the new version has a lower grade.
    finding: Option<String>,
    #[serde(skip)]
    changes_retained_merges: bool,
}

#[derive(Default, Serialize)]
struct Tally {
    calls: u64,
    different: u64,
    differences: Vec<Difference>,
}

#[derive(Serialize)]
struct Difference {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    call: String,
    old: String,
    new: String,
}

impl Contender {
    /// The version that the bucket has now.
    pub fn bound(admitted: Admitted, bucket: &Properties) -> Self {
        let own = |binding: Option<&Binding>| {
            let mut binding = binding
                .filter(|binding| binding.digest == admitted.digest)?
                .clone();
            binding.scaling = Scaling::FuelAndMemory;
            binding.limits.wall_ms = GUEST_WALL_MS_MAX;
            Some(binding)
        };
        Self {
            resolver: own(bucket.policy.resolver()),
            validator: own(bucket.validator.as_ref()),
            admitted,
        }
    }

    /// Another version in the same roles, with at least this fuel.
    pub fn successor(&self, admitted: Admitted, fuel: u64) -> Self {
        let rebind = |binding: Binding| Binding {
            digest: admitted.digest,
            fuel: binding.fuel.max(fuel),
            ..binding
        };
        Self {
            resolver: self.resolver.clone().map(rebind),
            validator: self.validator.clone().map(rebind),
            admitted,
        }
    }

    /// `None` if the script lacks the role for this call.
    fn result(&self, library: &Library, key: &Key, ask: &Ask) -> anyhow::Result<Option<String>> {
        let binding = if matches!(ask, Ask::Review(_)) {
            &self.validator
        } else {
            &self.resolver
        };
        let Some(binding) = binding.clone() else {
            return Ok(None);
        };
        let ask = match ask {
            Ask::Review(write) if !self.admitted.description.sight.sees_writes() => {
                if write.action == WriteAction::Delete {
                    return Ok(Some(ACCEPTED.to_owned()));
                }
                Ask::Validate(write.next.clone())
            }
            other => other.clone(),
        };
        let answer = library.answer_in_full(&Question {
            key: key.clone(),
            binding,
            ask,
        });
        match host_failure(&answer) {
            Some(failure) => Err(failure.clone().into()),
            None => Ok(Some(result_text(answer))),
        }
    }
}

impl<'a> Comparison<'a> {
    pub fn new(
        library: &'a Library,
        bucket: &BucketName,
        is_typed: bool,
        contenders: [Contender; 2],
    ) -> anyhow::Result<Self> {
        let [old, new] = &contenders;
        let sample_key = Key::new(bucket.clone(), Bytes::from_static(b"key"))?;
        let mut operations = Vec::new();
        if let Some(binding) = old.resolver.clone().filter(|_| is_typed) {
            let question = Question::blank(sample_key.clone(), binding);
            operations = library.operations(&question).result?;
        }
        let report = ComparisonReport {
            bucket: bucket.as_str().to_owned(),
            name: old.admitted.description.name.clone(),
            from: old.admitted.description.version.clone(),
            changes: changed_inputs(old, new),
            ..ComparisonReport::default()
        };
        Ok(Self {
            library,
            contenders,
            is_typed,
            sample_key,
            operations,
            neighbour: None,
            report,
        })
    }

    pub fn add_grades(&mut self, old: Option<&proto::LawCheck>, new: &LawReport) {
        let grade = new.grade().map_or(0, |grade| u32::from(grade.number()));
        if let Some(old) = old.filter(|old| old.grade != grade)
            && self.contenders[0].resolver.is_some()
        {
            self.report
                .changes
                .push(format!("its grade changes from {} to {grade}", old.grade));
            self.report.finding = new.finding().filter(|_| grade < old.grade);
        }
    }

    /// Compares on the samples of both versions.
    pub fn add_samples(&mut self) -> anyhow::Result<()> {
        let sets: BTreeSet<Vec<Version>> = self
            .contenders
            .iter()
            .flat_map(|contender| &contender.admitted.description.samples)
            .map(|sample| canonical(sample.siblings.clone()))
            .collect();
        let values: BTreeSet<Bytes> = sets
            .iter()
            .flatten()
            .filter_map(Version::bytes)
            .cloned()
            .collect();
        for siblings in sets {
            self.merge(None, siblings)?;
        }
        self.operate(None, None)?;
        for value in &values {
            self.operate(None, Some(value))?;
        }
        // The samples of a type are states, and its validator sees views.
        if !self.is_typed || self.operations.is_empty() {
            self.validate(None, &values)?;
        }
        Ok(())
    }

    /// Compares on what the replicas of a key hold.
    pub fn add_key(&mut self, stored: StoredKey) -> anyhow::Result<()> {
        let StoredKey {
            key,
            retained,
            live,
            shown,
        } = stored;
        let key = Some(&key);
        self.report.keys += 1;
        let mut values: BTreeSet<Bytes> =
            shown.iter().filter_map(Version::bytes).cloned().collect();
        if !self.is_typed {
            values.extend(
                retained
                    .keys()
                    .flatten()
                    .chain(&live)
                    .filter_map(Version::bytes)
                    .cloned(),
            );
        }
        for inputs in retained.into_keys() {
            self.report.changes_retained_merges |= self.merge(key, inputs)?;
        }
        for state in &live {
            self.operate(key, state.bytes())?;
        }
        if let Some(value) = live.first()
            && let Some(neighbour) = self.neighbour.replace(value.clone())
        {
            self.merge(None, vec![neighbour, value.clone()])?;
        }
        self.merge(key, live)?;
        self.validate(key, &values)
    }

    pub fn finish(self, is_complete: bool) -> ComparisonReport {
        ComparisonReport {
            is_complete,
            ..self.report
        }
    }

    fn merge(&mut self, key: Option<&Key>, siblings: Vec<Version>) -> anyhow::Result<bool> {
        let Some(asked) = Siblings::new(canonical(siblings.clone())) else {
            return Ok(false);
        };
        let values = each(&siblings, |sibling| {
            json_excerpt(sibling.bytes().map_or(&[], |bytes| bytes))
        });
        self.call(
            key,
            &Ask::Resolve(asked),
            format!("merge {}", values.join(" with ")),
        )
    }

    /// Shows a state, and applies each typical operation to it.
    fn operate(&mut self, key: Option<&Key>, state: Option<&Bytes>) -> anyhow::Result<()> {
        let shown = state.map_or_else(|| "a new key".to_owned(), |state| json_excerpt(state));
        if let Some(state) = state.filter(|_| self.is_typed) {
            self.call(key, &Ask::View(state.clone()), format!("view {shown}"))?;
        }
        for update in updates(self.operations.clone()) {
            let call = format!("apply {} to {shown}", json_excerpt(&update.operation));
            let siblings = Vec::from_iter(state.map(|state| Version::value(state.clone(), 0)));
            self.call(
                key,
                &Ask::Apply {
                    siblings,
                    operations: vec![update],
                },
                call,
            )?;
        }
        Ok(())
    }

    /// Writes each value to a new key. If a version sees whole writes, each also replaces the next value, and is deleted.
    fn validate(&mut self, key: Option<&Key>, values: &BTreeSet<Bytes>) -> anyhow::Result<()> {
        let sees_writes = self
            .contenders
            .iter()
            .any(|contender| contender.admitted.description.sight.sees_writes());
        // The type's plugin is not loaded here. Documents are the only views besides JSON that a script can judge.
        let is_document = self.is_typed
            && values
                .iter()
                .any(|view| serde_json::from_slice::<IgnoredAny>(view).is_err());
        let write = |action, next: &Bytes, previous: Option<&Bytes>| {
            Ask::Review(Box::new(ReviewedWrite {
                caller: Some("".into()),
                previous: previous.map(|value| Version::value(value.clone(), 0)),
                is_document,
                ..ReviewedWrite::new(action, Version::value(next.clone(), 0))
            }))
        };
        for (value, other) in values.iter().zip(values.iter().cycle().skip(1)) {
            let shown = json_excerpt(value);
            self.call(
                key,
                &write(WriteAction::Put, value, None),
                format!("put {shown}"),
            )?;
            if sees_writes {
                self.call(
                    key,
                    &write(WriteAction::Put, value, Some(other)),
                    format!("put {shown} over {}", json_excerpt(other)),
                )?;
                self.call(
                    key,
                    &write(WriteAction::Delete, &Bytes::new(), Some(value)),
                    format!("delete {shown}"),
                )?;
            }
        }
        Ok(())
    }

    /// Returns whether the results differ. A call without a key counts as a sample.
    fn call(&mut self, key: Option<&Key>, ask: &Ask, call: String) -> anyhow::Result<bool> {
        let [old, new] = self
            .contenders
            .each_ref()
            .map(|contender| contender.result(self.library, key.unwrap_or(&self.sample_key), ask));
        let Some((old, new)) = old?.zip(new?) else {
            return Ok(false);
        };
        let (tally, shown_max) = match key {
            Some(_) => (&mut self.report.stored, STORED_SHOWN_MAX),
            None => (&mut self.report.samples, SAMPLES_SHOWN_MAX),
        };
        tally.calls += 1;
        if old == new {
            return Ok(false);
        }
        tally.different += 1;
        if tally.differences.len() < shown_max {
            let [old, new] = excerpts(&old, &new);
            let key = key.map(|key| escape(key.bytes()));
            tally.differences.push(Difference {
                key,
                call,
                old,
                new,
            });
        }
        Ok(true)
    }
}

impl ComparisonReport {
    /// Fails if the new version has a lower grade, with which the bucket would stop merging on put.
    pub fn check_grade(&self) -> anyhow::Result<()> {
        let Self { name, from, .. } = self;
        self.finding.as_ref().map_or(Ok(()), |finding| {
            Err(FailureKind::Refused.error(format!(
                "its grade would fall; get the script with `rejoin plugin inspect {name}@{from} --source`, correct it and push it. Law check: {finding}"
            )))
        })
    }

    pub fn changes_retained_merges(&self) -> bool {
        self.changes_retained_merges
    }
}

impl Display for ComparisonReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            bucket, name, from, ..
        } = self;
        writeln!(
            f,
            "{bucket}: {name}@{from} has an older JavaScript engine. With the current one:"
        )?;
        lines(f, "  ", &self.changes)?;
        let extent = if self.is_complete {
            "the whole bucket"
        } else {
            "raise --keys to compare more"
        };
        write!(
            f,
            "  on {} ({extent}), {}",
            count(self.keys, "key"),
            self.stored
        )?;
        write!(f, "  on samples, {}", self.samples)
    }
}

impl Display for Tally {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} of {} would change",
            self.different,
            count(self.calls, "result")
        )?;
        for Difference {
            key,
            call,
            old,
            new,
        } in &self.differences
        {
            let key = key
                .as_ref()
                .map(|key| format!("{key}: "))
                .unwrap_or_default();
            writeln!(
                f,
                "    {key}{}\n      old: {old}\n      new: {new}",
                one_line(call)
            )?;
        }
        match self.different - self.differences.len() as u64 {
            0 => Ok(()),
            more => writeln!(f, "    and {more} more"),
        }
    }
}

/// What one version is given and the other is not.
fn changed_inputs(old: &Contender, new: &Contender) -> Vec<String> {
    let before = &old.admitted.description;
    let after = &new.admitted.description;
    let mut changes = Vec::new();
    if old.validator.is_some() && before.sight.sees_writes() != after.sight.sees_writes() {
        let [before, after] = [before.sight, after.sight].map(|sight| {
            if sight.sees_writes() {
                "all that is stored (which includes deletes, and needs a majority of the primaries)"
            } else {
                "new values"
            }
        });
        changes.push(format!("`validate` sees {after} instead of {before}"));
    }
    if old.resolver.is_some() && before.is_three_way != after.is_three_way {
        let gets = if after.is_three_way {
            "gets"
        } else {
            "no longer gets"
        };
        changes.push(format!(
            "`merge` {gets} the ancestor, if the bucket retains ancestors"
        ));
    }
    changes
}

/// All that counts of an answer, uncut.
pub fn result_text(answer: Answer) -> String {
    let refused = |code: &str| format!("refused ({code})");
    match answer {
        Answer::Failed(failure) => format!("failed ({})", failure.code()),
        Answer::Resolved { resolution, .. } => match resolution {
            Resolution::Merged(value) => printable_bytes(&value),
            Resolution::Deleted => "deleted".to_owned(),
            Resolution::Pick(index) => format!("sibling {index}"),
            Resolution::KeepSiblings(_) => "the siblings are kept".to_owned(),
        },
        Answer::Judged { judgement, .. } => match judgement {
            Judgement::Accepted => ACCEPTED.to_owned(),
            Judgement::Refused { code, .. } => refused(&code),
        },
        Answer::Viewed { view, .. } => view.map_or_else(
            |refusal| refused(&refusal.code),
            |view| printable_bytes(&view.value),
        ),
        Answer::Applied {
            state,
            view,
            outcomes,
            ..
        } => match (outcomes.first(), state.zip(view)) {
            (Some(UpdateOutcome::Refused(refusal)), _) => refused(&refusal.code),
            (Some(UpdateOutcome::Failed(failure)), _) => format!("failed ({})", failure.code()),
            (_, Some((state, view))) => format!(
                "{}, viewed as {}",
                printable_bytes(&state),
                printable_bytes(&view.value)
            ),
            (_, None) => "no value".to_owned(),
        },
    }
}

/// Shortens two results so that their first difference stays visible.
pub fn excerpts(old: &str, new: &str) -> [String; 2] {
    let common = old
        .bytes()
        .zip(new.bytes())
        .take_while(|(old, new)| old == new)
        .count();
    let start = old.floor_char_boundary(common.saturating_sub(CONTEXT_BYTES));
    let gap = if start > 0 { "…" } else { "" };
    [old, new].map(|text| format!("{gap}{}", json_excerpt(&text.as_bytes()[start..])))
}

//! Tests the new rules of a bucket on this machine: against the bucket's settings, and beside the old rules on its stored keys.
//!
//! Invariant: it changes nothing in the cluster, and its memory does not grow with the number of keys.

use super::plan::{BucketPlan, RESOLVER, ROLES, VALIDATOR, binding};
use super::rules::{NamedRule, RuleBook};
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::plugin::comparison::{excerpts, result_text};
use crate::plugin::stored_keys::{StoredKey, StoredKeys};
use crate::readable::count;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::bucket::{
    Binding, BucketKind, Properties, Scaling, ValidatorLevel, ValidatorMode,
};
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::shown::ShownValues;
use rejoin_core::escape::{escape, one_line, printable_bytes};
use rejoin_core::limits::GUEST_WALL_MS_MAX;
use rejoin_core::names::Key;
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_edits::Layout;
use rejoin_sandbox::fixtures::host_failure;
use rejoin_sandbox::library::{Admitted, Library};
use rejoin_server::plugins::edits_choice::merges_parts;
use rejoin_server::plugins::layout::{check_change, layout_of};
use rejoin_wire::bucket::decode;
use rejoin_wire::proto::v1 as proto;
use serde::de::IgnoredAny;
use tokio::task::block_in_place;

const CALLERS_MAX: usize = 12;

/// A plugin in one role of a bucket.
struct BoundRule {
    admitted: Admitted,
    binding: Binding,
    bucket: Properties,
}

/// Counts the cases of one kind, and keeps the first that differs.
#[derive(Default)]
struct CaseCount {
    tried: u64,
    different: u64,
    first: Option<String>,
}

/// The old and the new rule of each role that changes.
struct RuleTrial<'a> {
    library: &'a Library,
    resolvers: Option<(Option<BoundRule>, BoundRule)>,
    validators: Option<(Option<BoundRule>, BoundRule)>,
    refused: CaseCount,
    /// Keys that both validators refuse to write over themselves, as one that asks for a higher version does.
    unjudged: u64,
    retained: CaseCount,
    shown: CaseCount,
}

/// Returns the findings. Fails for a rule that a node would not bind.
pub async fn run(
    plan: &BucketPlan,
    book: &RuleBook<'_>,
    keys_max: u64,
    connection: &Connection,
) -> anyhow::Result<Vec<String>> {
    let mut findings = Vec::new();
    for (role, rule) in plan.new_rules() {
        check(plan, role, rule, book).await?;
        if let Some(why) = &rule.unlawful
            && role == RESOLVER
            && plan.asked.merge_on_put.is_none()
            && !plan.wanted.merge_on_put()
            && !plan.wanted.edits()
        {
            findings.push(format!(
                "{} fails the law check, so the bucket would not merge on put: {}",
                rule.label,
                one_line(why)
            ));
        }
    }
    if plan.found.is_some() && plan.new_rules().next().is_some() && keys_max > 0 {
        let tried = try_on_keys(plan, book, keys_max, connection).await;
        findings.extend(tried.context("trying the rules on stored keys, which `--keys 0` skips")?);
    }
    Ok(findings)
}

async fn check(
    plan: &BucketPlan,
    role: usize,
    rule: &NamedRule,
    book: &RuleBook<'_>,
) -> anyhow::Result<()> {
    let refused = |why: &dyn std::fmt::Display| {
        FailureKind::Refused.error(format!("the {} {} {why}", ROLES[role], rule.label))
    };
    let params = binding(&plan.wanted, role).map(|it| it.params.clone());
    let params = params.unwrap_or_default();
    if rule.file.is_none() && params.is_empty() && role == RESOLVER {
        return Ok(());
    }
    let Some(admitted) = book.load(rule).await? else {
        return Ok(());
    };
    let library = &book.offline().await?.library;
    block_in_place(|| library.check_params(admitted.digest, &params))
        .map_err(|error| refused(&format!("does not accept its params: {error}")))?;
    if role == VALIDATOR {
        return Ok(());
    }
    let layout = layout_of(&admitted, plan.wanted.edits()).map_err(|why| refused(&why))?;
    let found = plan.found.as_ref().filter(|_| !plan.allows_layout_change);
    if let Some(Ok(kept)) = found.map(|bucket| Layout::parse(bucket.layout.as_bytes())) {
        check_change(&kept, &layout).map_err(|why| refused(&why))?;
    }
    if merges_parts(&admitted) {
        plan.check_edits_line()?;
    }
    let is_exempt = plan.allows_unlawful || plan.wanted.edits() || !plan.wanted.r#type.is_empty();
    let laws = rule
        .laws
        .as_ref()
        .filter(|_| params.is_empty() && !is_exempt);
    if let Some(counterexample) = laws.and_then(|laws| laws.disproof(admitted.description.laws)) {
        return Err(refused(&format!(
            "would show wrong merges; correct it, or bind it anyway with `allow-unlawful = true`. Law check: {counterexample}"
        )));
    }
    if !plan.wanted.r#type.is_empty() {
        if !admitted.is_updater {
            return Err(refused(&"defines no operations, so it cannot be a type"));
        }
        let laws = rule.laws.as_ref().filter(|_| params.is_empty());
        if let Some(why) = laws.and_then(|laws| laws.type_refusal(plan.wanted.exact())) {
            return Err(refused(&format!("cannot be this bucket's type: {why}")));
        }
    }
    Ok(())
}

async fn try_on_keys(
    plan: &BucketPlan,
    book: &RuleBook<'_>,
    keys_max: u64,
    connection: &Connection,
) -> anyhow::Result<Vec<String>> {
    let mut keys = StoredKeys::conflicts_first(&plan.name, keys_max, connection).await?;
    let mut next = keys.next().await?;
    if next.is_none() {
        return Ok(Vec::new());
    }
    let mut findings = Vec::new();
    let mut trial = RuleTrial {
        library: &book.offline().await?.library,
        resolvers: None,
        validators: None,
        refused: CaseCount::default(),
        unjudged: 0,
        retained: CaseCount::default(),
        shown: CaseCount::default(),
    };
    for (role, rule) in plan.new_rules() {
        let Some(new) = book.load(rule).await? else {
            findings.push(format!(
                "{} could not be tried on the stored keys; for that, name its file instead",
                rule.label
            ));
            continue;
        };
        let old = match binding(&plan.current, role) {
            Some(old) => book.load_stored(&old.plugin).await?,
            None => None,
        };
        let old = old.map(|old| BoundRule::new(old, &plan.current, role));
        let (old, new) = (old.transpose()?, BoundRule::new(new, &plan.wanted, role)?);
        if role == RESOLVER {
            trial.resolvers = Some((old, new));
        } else if new.enforces() {
            trial.validators = Some((old.filter(BoundRule::enforces), new));
        }
    }
    while let Some(stored) = next {
        block_in_place(|| trial.add(&stored))?;
        next = keys.next().await?;
    }
    if trial.unjudged > 0 {
        errln!(
            "warning: {}: the new validator refuses to write {} again unchanged, so a further refusal would not show",
            plan.name,
            count(trial.unjudged, "sampled key")
        );
    }
    let shown = match plan.wanted.r#type.is_empty() {
        true => "open conflicts would be resolved differently",
        false => "sampled keys would show another value",
    };
    findings.extend(trial.refused.finding("sampled keys would be refused"));
    findings.extend(trial.retained.finding("retained merges would differ"));
    findings.extend(trial.shown.finding(shown));
    Ok(findings)
}

impl RuleTrial<'_> {
    fn add(&mut self, stored: &StoredKey) -> anyhow::Result<()> {
        self.validate(stored)?;
        self.merge(stored)
    }

    fn validate(&mut self, stored: &StoredKey) -> anyhow::Result<()> {
        let validators = self.validators.as_ref();
        let Some((old, new)) = validators.filter(|_| !stored.shown.is_empty()) else {
            return Ok(());
        };
        let is_shown_states =
            new.bucket.is_typed() && new.admitted.description.sight == ValidatorLevel::Bytes;
        let (mut refusal, mut is_unjudged) = (None, false);
        for value in if is_shown_states {
            &stored.live
        } else {
            &stored.shown
        } {
            // As a new key, and over itself.
            let refusals = |rule: &BoundRule| {
                let of = |previous| rule.refusal(self.library, &stored.key, value, previous);
                anyhow::Ok([of(None)?, of(Some(value))?])
            };
            let now = refusals(new)?;
            is_unjudged |= now[0].is_none() && now[1].is_some();
            let found = match old {
                _ if now == [None, None] => None,
                Some(old) => {
                    let mut writes = now.into_iter().zip(refusals(old)?);
                    writes.find_map(|(now, before)| now.filter(|_| before.is_none()))
                }
                // A rule about the steps between values may rightly refuse one of the two writes.
                None => now[0].clone().filter(|_| now[1].is_some()),
            };
            refusal = refusal.or(found);
        }
        self.unjudged += u64::from(is_unjudged && refusal.is_none());
        self.refused.add(&stored.key, refusal);
        Ok(())
    }

    fn merge(&mut self, stored: &StoredKey) -> anyhow::Result<()> {
        let Some((old, new)) = &self.resolvers else {
            return Ok(());
        };
        let (key, library, bucket) = (&stored.key, self.library, &new.bucket);
        let difference =
            |old: String, new: String| (old != new).then(|| excerpts(&old, &new).join(" -> "));
        let siblings = |versions: &[Version]| {
            let mut siblings = Siblings::new(canonical(versions.to_vec()))?;
            siblings.are_variants = bucket.merges_edits();
            Some(siblings)
        };
        let compare = |inputs: &Siblings| {
            let before = match old {
                Some(old) => old.merge(library, key, inputs)?,
                None => listed(&stored.shown),
            };
            anyhow::Ok(difference(before, new.merge(library, key, inputs)?))
        };
        // The log of a document has the versions that a save has joined, which no resolver sees.
        let retained = stored
            .retained
            .iter()
            .filter(|_| !bucket.merges_edits() && old.is_some());
        for (inputs, merged_by) in retained {
            let is_own = *merged_by == new.binding.digest.to_string()
                && old
                    .as_ref()
                    .is_some_and(|old| old.binding.digest != new.binding.digest);
            let inputs = siblings(inputs).filter(|_| !is_own);
            self.retained
                .add(key, inputs.as_ref().map(compare).transpose()?.flatten());
        }
        let mut found = match siblings(&stored.live) {
            Some(live) => compare(&live)?,
            None if !bucket.is_typed() || stored.live.is_empty() => return Ok(()),
            None => None,
        };
        if let Some(old) = old.as_ref().filter(|_| bucket.is_typed()) {
            for state in stored.live.iter().filter_map(Version::bytes) {
                let view = |rule: &BoundRule| {
                    rule.ask(library, key, Ask::View(state.clone()))
                        .map(result_text)
                };
                found = found.or(difference(view(old)?, view(new)?));
            }
        }
        self.shown.add(key, found);
        Ok(())
    }
}

fn listed(versions: &[Version]) -> String {
    let values = versions.iter().filter_map(Version::bytes);
    match &Vec::from_iter(values.map(|it| printable_bytes(it)))[..] {
        [] => "deleted".to_owned(),
        values => values.join(" beside "),
    }
}

/// Who may write a value, as far as can be guessed: nobody in particular, or somebody whom its key or one of its fields names.
fn likely_callers(key: &Key, value: &Version) -> Vec<String> {
    let json = value
        .bytes()
        .and_then(|bytes| serde_json::from_slice::<serde_json::Value>(bytes).ok());
    let fields = json
        .iter()
        .filter_map(|json| json.as_object())
        .flat_map(|object| object.values());
    let key = String::from_utf8_lossy(key.bytes());
    let names = key
        .split(['/', ':'])
        .take(2)
        .chain(fields.filter_map(|field| field.as_str()));
    let names = std::iter::once("").chain(names).take(CALLERS_MAX);
    names.map(str::to_owned).collect()
}

impl BoundRule {
    fn new(admitted: Admitted, bucket: &proto::Properties, role: usize) -> anyhow::Result<Self> {
        let mut bucket = decode(bucket.clone())?;
        let binding = [bucket.policy.resolver(), bucket.validator.as_ref()][role];
        let mut binding = binding.context("the role has no plugin")?.clone();
        binding.digest = admitted.digest;
        binding.scaling = Scaling::FuelAndMemory;
        binding.limits.wall_ms = GUEST_WALL_MS_MAX;
        if role == RESOLVER && bucket.merges_edits() {
            bucket.kind = BucketKind::Edits(layout_of(&admitted, true).unwrap_or_default().into());
        }
        Ok(Self {
            admitted,
            binding,
            bucket,
        })
    }

    fn enforces(&self) -> bool {
        self.bucket.validator_mode == ValidatorMode::Enforce
    }

    fn ask(&self, library: &Library, key: &Key, ask: Ask) -> anyhow::Result<Answer> {
        let (key, binding) = (key.clone(), self.binding.clone());
        let answer = library.answer_in_full(&Question { key, binding, ask });
        match host_failure(&answer) {
            Some(failure) => Err(failure.clone().into()),
            None => Ok(answer),
        }
    }

    /// What a get would show.
    fn merge(&self, library: &Library, key: &Key, siblings: &Siblings) -> anyhow::Result<String> {
        let answer = self.ask(library, key, Ask::Resolve(siblings.clone()))?;
        if let Answer::Failed(failure) = &answer {
            return Ok(format!("failed ({})", failure.code()));
        }
        let shown = ShownValues::answered(answer, &self.binding, siblings, &self.bucket);
        Ok(listed(&shown.versions))
    }

    /// Why no likely caller may put this value, if none may.
    fn refusal(
        &self,
        library: &Library,
        key: &Key,
        value: &Version,
        previous: Option<&Version>,
    ) -> anyhow::Result<Option<String>> {
        let judge = |ask| {
            anyhow::Ok(match self.ask(library, key, ask)? {
                Answer::Judged { judgement, .. } => match judgement {
                    Judgement::Accepted => None,
                    Judgement::Refused { message, .. } => Some(one_line(&message).into_owned()),
                },
                other => Some(result_text(other)),
            })
        };
        if !self.admitted.description.sight.sees_writes() {
            return judge(Ask::Validate(value.clone()));
        }
        let is_json = |view: &Bytes| serde_json::from_slice::<IgnoredAny>(view).is_ok();
        let mut reasons = Vec::new();
        for caller in likely_callers(key, value) {
            let write = ReviewedWrite {
                caller: Some(caller.as_str().into()),
                previous: previous.cloned(),
                is_document: self.bucket.is_typed() && !value.bytes().is_some_and(is_json),
                ..ReviewedWrite::new(WriteAction::Put, value.clone())
            };
            let Some(reason) = judge(Ask::Review(Box::new(write)))? else {
                return Ok(None);
            };
            reasons.push(reason);
        }
        // A caller who is told something else than a stranger has got further.
        let telling = reasons.iter().find(|reason| **reason != reasons[0]);
        Ok(telling.or(reasons.first()).cloned())
    }
}

impl CaseCount {
    fn add(&mut self, key: &Key, difference: Option<String>) {
        self.tried += 1;
        if let Some(difference) = difference {
            self.different += 1;
            self.first
                .get_or_insert_with(|| format!("{}: {difference}", escape(key.bytes())));
        }
    }

    fn finding(&self, what: &str) -> Option<String> {
        let (different, tried) = (self.different, self.tried);
        let first = self.first.as_ref()?;
        Some(format!("{different} of {tried} {what}: {first}"))
    }
}

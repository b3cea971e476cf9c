//! Tests the new rules of a bucket on this machine: against the bucket's settings, and beside the old rules on its stored keys.
//!
//! Invariant: it changes nothing in the cluster, and its memory does not grow with the number of keys.

use super::plan::{BucketPlan, RESOLVER, ROLES, VALIDATOR, binding};
use super::rules::{NamedRule, RuleBook};
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::plugin::comparison::{excerpts, result_text};
use crate::plugin::stored_keys::{StoredKey, StoredKeys};
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::bucket::{Binding, Properties, Scaling, ValidatorMode, ValidatorSight};
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::shown::ShownValues;
use rejoin_core::escape::{escape, one_line, printable_bytes};
use rejoin_core::limits::GUEST_WALL_MS_MAX;
use rejoin_core::names::Key;
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_sandbox::fixtures::host_failure;
use rejoin_sandbox::library::{Admitted, Library};
use rejoin_server::plugins::layout::layout_of;
use rejoin_wire::bucket::decode;
use rejoin_wire::proto::v1 as proto;
use serde::de::IgnoredAny;
use tokio::task::block_in_place;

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
    resolvers: Option<[BoundRule; 2]>,
    validators: Option<(Option<BoundRule>, BoundRule)>,
    refused: CaseCount,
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
    layout_of(&admitted, plan.wanted.edits()).map_err(|why| refused(&why))?;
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
            trial.resolvers = old.map(|old| [old, new]);
        } else if new.enforces() {
            trial.validators = Some((old.filter(BoundRule::enforces), new));
        }
    }
    while let Some(stored) = next {
        block_in_place(|| trial.add(stored))?;
        next = keys.next().await?;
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
    fn add(&mut self, stored: StoredKey) -> anyhow::Result<()> {
        let (key, library) = (&stored.key, self.library);
        if let Some((old, new)) = self
            .validators
            .as_ref()
            .filter(|_| !stored.shown.is_empty())
        {
            let mut refusal = None;
            for (index, why) in new.refusals(library, &stored)?.into_iter().enumerate() {
                let is_new = match old {
                    _ if why.iter().all(Option::is_none) => continue,
                    Some(old) => {
                        let before = old.refusals(library, &stored)?.into_iter().nth(index);
                        let before = before.unwrap_or_default();
                        (0..2).any(|write| why[write].is_some() && before[write].is_none())
                    }
                    // A rule about the steps between values may rightly refuse one of the two writes.
                    None => why.iter().all(Option::is_some),
                };
                refusal = refusal.or(why.into_iter().flatten().next().filter(|_| is_new));
            }
            self.refused.add(key, refusal);
        }
        let Some(resolvers) = &self.resolvers else {
            return Ok(());
        };
        let difference = |result: &dyn Fn(&BoundRule) -> anyhow::Result<String>| {
            let (old, new) = (result(&resolvers[0])?, result(&resolvers[1])?);
            anyhow::Ok((old != new).then(|| excerpts(&old, &new).join(" -> ")))
        };
        let [bucket, _] = resolvers.each_ref().map(|rule| &rule.bucket);
        let siblings = |versions: &[Version]| {
            let mut siblings = Siblings::new(canonical(versions.to_vec()))?;
            siblings.are_variants = bucket.edits.is_some();
            Some(siblings)
        };
        // The log of a document has the versions that a save has joined, which no resolver sees.
        let retained = stored.retained.iter().filter(|_| bucket.edits.is_none());
        for inputs in retained.filter_map(|inputs| siblings(inputs)) {
            let found = difference(&|rule| rule.merge(library, key, &inputs))?;
            self.retained.add(key, found);
        }
        let mut found = match siblings(&stored.live) {
            Some(live) => difference(&|rule| rule.merge(library, key, &live))?,
            None if bucket.data_type.is_none() || stored.live.is_empty() => return Ok(()),
            None => None,
        };
        let states = stored.live.iter().filter_map(Version::bytes);
        for state in states.filter(|_| bucket.data_type.is_some()) {
            let view = |rule: &BoundRule| rule.ask(library, key, Ask::View(state.clone()));
            found = found.or(difference(&|rule| view(rule).map(result_text))?);
        }
        self.shown.add(key, found);
        Ok(())
    }
}

impl BoundRule {
    fn new(admitted: Admitted, bucket: &proto::Properties, role: usize) -> anyhow::Result<Self> {
        let mut bucket = decode(bucket.clone())?;
        let binding = [bucket.policy.resolver(), bucket.validator.as_ref()][role];
        let mut binding = binding.context("the role has no plugin")?.clone();
        binding.digest = admitted.digest;
        binding.scaling = Scaling::FuelAndMemory;
        binding.limits.wall_ms = GUEST_WALL_MS_MAX;
        if role == RESOLVER && bucket.edits.is_some() {
            bucket.edits = Some(layout_of(&admitted, true).unwrap_or_default().into());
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
        let values = shown.versions.iter().filter_map(Version::bytes);
        Ok(
            match &Vec::from_iter(values.map(|it| printable_bytes(it)))[..] {
                [] => "deleted".to_owned(),
                values => values.join(" beside "),
            },
        )
    }

    /// For each of the key's values: why it would be refused as a new key, and why if it were written over itself.
    fn refusals(
        &self,
        library: &Library,
        stored: &StoredKey,
    ) -> anyhow::Result<Vec<[Option<String>; 2]>> {
        let sight = self.admitted.description.sight;
        let is_typed = self.bucket.data_type.is_some();
        let values = match is_typed && sight == ValidatorSight::Bytes {
            true => &stored.live,
            false => &stored.shown,
        };
        let judge = |value: &Version, previous: Option<&Version>| {
            let is_json = |view: &Bytes| serde_json::from_slice::<IgnoredAny>(view).is_ok();
            let ask = match sight < ValidatorSight::Writes {
                true => Ask::Validate(value.clone()),
                false => Ask::Review(Box::new(ReviewedWrite {
                    caller: Some("".into()),
                    previous: previous.cloned(),
                    is_document: is_typed && !value.bytes().is_some_and(is_json),
                    ..ReviewedWrite::new(WriteAction::Put, value.clone())
                })),
            };
            anyhow::Ok(match self.ask(library, &stored.key, ask)? {
                Answer::Judged { judgement, .. } => match judgement {
                    Judgement::Accepted => None,
                    Judgement::Refused { message, .. } => Some(one_line(&message).into_owned()),
                },
                other => Some(result_text(other)),
            })
        };
        let both = |value| Ok([judge(value, None)?, judge(value, Some(value))?]);
        values.iter().map(both).collect()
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

//! Tries a change of a bucket on its stored keys: what a get shows before and after, and whether that can still be written.
//!
//! `tried_bucket` makes the gets and writes, and `comparison` compares them for one key. This file chooses the keys.
//!
//! Invariant: it changes nothing, tries no key twice, and reports what it could not try as a finding.

mod callers;
mod comparison;
mod tally;
pub mod tried_bucket;

use super::findings::{ChangeFinding, FindingKind};
use crate::kv::listing;
use crate::ops::explain::{self, PrimariesView};
use crate::plugins::binding::BindingChecks;
use crate::plugins::host::PluginHost;
use crate::reason::Reason;
use crate::status;
use bytes::Bytes;
use callers::TrialCallers;
use comparison::Comparison;
use futures_util::{StreamExt as _, stream};
use rejoin_core::bucket::Properties;
use rejoin_core::limits::PAGE_KEYS_MAX;
use rejoin_core::limits::versions::TRIAL_KEYS_DEFAULT;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::replica::key_range::KeyFilter;
use rejoin_sandbox::script::source_of;
use rejoin_wire::keys::decode_page;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tally::{TrialTally, TriedKey};
use tonic::{Code, Status};
use tried_bucket::{StoredKey, TriedBucket};

const KEYS_IN_FLIGHT: usize = 4;
/// Then a trial queues again, so that long ones cannot keep an activation waiting.
const KEYS_PER_TURN: usize = 64;
const PAGE_TIMEOUT_MS: u64 = 10_000;

#[derive(Clone, Copy)]
pub struct TrialTerms {
    pub keys_max: u64,
    pub time_max: Duration,
    /// Also finds the new keys and the deletes that would be refused, which a user's new rule may mean to.
    pub is_strict: bool,
    /// The newer version of a type may have a format that no key uses yet.
    pub is_rollback: bool,
}

pub struct ChangeTrial<'a> {
    host: PluginHost,
    checks: &'a BindingChecks<'a>,
    snapshot: Arc<Snapshot>,
    name: &'a BucketName,
    before: &'a Properties,
    after: &'a Properties,
    terms: TrialTerms,
    /// Some keys were listed or read at fewer replicas than a get needs.
    lacks_quorum: AtomicBool,
}

#[derive(Default)]
pub struct TrialReport {
    pub findings: Vec<ChangeFinding>,
    pub warnings: Vec<String>,
    pub has_tried_all: bool,
}

impl TrialTerms {
    pub fn of_keys(keys_max: u64) -> Self {
        Self {
            keys_max,
            time_max: Duration::MAX,
            is_strict: false,
            is_rollback: false,
        }
    }

    pub fn within(ms: u64) -> Self {
        Self {
            time_max: Duration::from_millis(ms),
            ..Self::of_keys(TRIAL_KEYS_DEFAULT)
        }
    }
}

impl<'a> ChangeTrial<'a> {
    pub fn new(
        host: &PluginHost,
        checks: &'a BindingChecks<'a>,
        name: &'a BucketName,
        [before, after]: [&'a Properties; 2],
        terms: TrialTerms,
    ) -> Self {
        Self {
            host: host.for_trial(),
            checks,
            snapshot: checks.snapshot(),
            name,
            before,
            after,
            terms,
            lacks_quorum: AtomicBool::default(),
        }
    }

    /// `tried` counts the keys meanwhile.
    pub async fn run(self, tried: &AtomicU64) -> TrialReport {
        let mut tally = TrialTally::default();
        let mut report = TrialReport::default();
        let walked = tokio::time::timeout(
            self.terms.time_max,
            self.walk(&mut tally, &mut report, tried),
        );
        let failure = match walked.await {
            Ok(walked) => walked.err().map(|error| error.message().to_owned()),
            Err(_) => (tally.keys == 0).then(|| "the time has run out".to_owned()),
        };
        if let Some(why) = failure {
            let message = format!(
                "the trial had to stop after {} stored keys: {why}",
                tally.keys
            );
            report.findings.push(FindingKind::Untried.finding(message));
        }
        let (findings, warnings) = tally.finish();
        report.findings.extend(findings);
        report.warnings.extend(warnings);
        report
    }

    async fn walk(
        &self,
        tally: &mut TrialTally,
        report: &mut TrialReport,
        tried: &AtomicU64,
    ) -> Result<(), Status> {
        let turn = self.host.guests.trials.acquire().await;
        for digest in Vec::from_iter(self.before.plugins()) {
            match self.checks.stage(digest).await {
                // A plugin that no node can load any more must still be replaceable.
                Err(error) if error.code() == Code::Internal => {
                    let message = format!("the change was not tried: {}", error.message());
                    report
                        .findings
                        .push(FindingKind::Incomplete.finding(message));
                    return Ok(());
                }
                staged => staged?,
            }
        }
        for digest in Vec::from_iter(self.after.plugins()) {
            self.checks.stage(digest).await?;
        }
        let [before, after] = [self.before, self.after]
            .map(|it| TriedBucket::new(&self.host, &self.snapshot, self.name, it));
        let callers = self.callers(&after.properties).await?;
        let sample = self.key(Bytes::from_static(b"sample"))?;
        let comparison = Comparison::new(
            &self.host,
            [before, after],
            callers,
            self.terms.is_strict,
            &sample,
        )
        .await?;
        report
            .findings
            .extend(comparison.unreadable_sample(&self.host, sample).await?);
        drop(turn);
        let keys_max = self.terms.keys_max;
        let mut page = self.page(KeyFilter::Live, keys_max, Bytes::new()).await?;
        // A sample would rarely meet a conflict, so up to half of it are keys that have one.
        let mut conflicts = BTreeSet::new();
        if !page.next_page_token.is_empty() && keys_max < u64::MAX {
            let found = self.page(KeyFilter::InConflict, keys_max.div_ceil(2), Bytes::new());
            conflicts.extend(found.await?.keys);
        }
        let mut keys = Vec::from_iter(conflicts.iter().cloned());
        loop {
            keys.extend(page.keys.into_iter().filter(|key| !conflicts.contains(key)));
            let left = usize::try_from(keys_max - tally.keys).unwrap_or(usize::MAX);
            let is_cut = keys.len() > left;
            keys.truncate(left);
            for keys in std::mem::take(&mut keys).chunks(KEYS_PER_TURN) {
                let _turn = self.host.guests.trials.acquire().await;
                let outcomes =
                    stream::iter(keys.to_vec()).map(|key| self.try_key(&comparison, key));
                let mut outcomes = outcomes.buffered(KEYS_IN_FLIGHT);
                while let Some((key, outcome)) = outcomes.next().await.transpose()? {
                    tally.add(&key, outcome);
                    tried.store(tally.keys, Relaxed);
                    tokio::task::yield_now().await;
                }
            }
            if is_cut || page.next_page_token.is_empty() {
                report.has_tried_all = !is_cut;
                break;
            }
            page = self
                .page(KeyFilter::Live, keys_max, page.next_page_token)
                .await?;
        }
        if self.lacks_quorum.load(Relaxed) {
            report.has_tried_all = false;
            let message = "fewer replicas have answered than a get needs, so the trial may have missed keys or values";
            report
                .findings
                .push(FindingKind::Incomplete.finding(message));
        } else if report.has_tried_all && self.terms.is_rollback {
            report.findings.clear();
        }
        Ok(())
    }

    async fn try_key(
        &self,
        comparison: &Comparison<'_>,
        bytes: Bytes,
    ) -> Result<(Bytes, TriedKey), Status> {
        let node = &self.host.node;
        let key = self.key(bytes.clone())?;
        let PrimariesView {
            object,
            merges,
            answered,
        } = explain::stored(node, &key).await?;
        self.note_answers(answered);
        let stored = StoredKey {
            key,
            object,
            wall_ms: node.clock.now().wall_ms,
        };
        Ok((bytes, comparison.of(&stored, merges).await?))
    }

    fn note_answers(&self, answered: usize) {
        if answered < usize::from(self.before.r).min(self.host.node.nodes_total()) {
            self.lacks_quorum.store(true, Relaxed);
        }
    }

    fn key(&self, bytes: Bytes) -> Result<Key, Status> {
        Key::new(self.name.clone(), bytes).map_err(|error| status::invalid(Reason::BadName, error))
    }

    async fn page(
        &self,
        wanted: KeyFilter,
        keys_max: u64,
        page_token: Bytes,
    ) -> Result<proto::ListKeysResponse, Status> {
        let node = &self.host.node;
        let request = proto::ListKeysRequest {
            bucket: self.name.as_str().to_owned(),
            page_size: Some(keys_max.min(PAGE_KEYS_MAX as u64) as u32),
            page_token,
            ..proto::ListKeysRequest::default()
        };
        let mut asked =
            decode_page(request, self.snapshot.placement.partitions()).map_err(status::of_page)?;
        asked.wanted = wanted;
        if let Ok(page) = listing::page(node, &asked, PAGE_TIMEOUT_MS).await {
            return Ok(page);
        }
        // An operator must be able to change a bucket whose quorum is down, or has yet to join.
        self.note_answers(1);
        asked.options.r = Some(1);
        asked.options.pr = Some(0);
        listing::page(node, &asked, PAGE_TIMEOUT_MS).await
    }

    async fn callers(&self, after: &Properties) -> Result<TrialCallers, Status> {
        let library = self.host.plugins.library();
        let mut source = String::new();
        let mut params = Bytes::new();
        if let Some(validator) = &after.validator {
            params = validator.params.clone();
            if library.is_script(validator.digest) {
                let bytes = library
                    .upload(validator.digest)
                    .await
                    .map_err(status::of_upload)?;
                source = source_of(&bytes).unwrap_or_default().to_owned();
            }
        }
        let sees_callers = after.validator_level.sees_writes();
        Ok(TrialCallers::new(
            &self.host.node,
            self.name,
            sees_callers,
            source,
            &params,
        ))
    }
}

//! The part of `rejoin.v1.Buckets` that reports which stored values a validator would refuse, before it is bound.
//!
//! Reads like any client, and calls the plugin outside the guest threads and their breakers, one key at a time.
//!
//! Invariant: it stores nothing, and one node makes one dry run at a time.

use crate::kv::listing;
use crate::kv::view::Viewer;
use crate::node::lookup;
use crate::plugins::host::PluginHost;
use crate::plugins::params::compact_if_oversized;
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::Bytes;
use rejoin_core::bucket::{Binding, ValidatorLevel};
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::coordinator::request::Resolved;
use rejoin_core::limits::DRY_RUN_SHOWN_MAX;
use rejoin_core::names::Key;
use rejoin_core::reconcile::answer::{Answer, Judgement, shown};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_system::supervisor::blocking;
use rejoin_wire::bucket::decode_unbound;
use rejoin_wire::keys::decode_page;
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OwnedMutexGuard;
use tonic::Status;

/// The lock that allows one dry run per node. A plugin call holds it too, and may outlive the request.
type DryRunLock = Arc<OwnedMutexGuard<()>>;

/// The result for one key.
enum Word {
    Good,
    Bad(proto::DryRunFinding),
}

/// Validates one page of keys. Ends early when most of the time is used; the token says where to continue.
pub async fn page(
    host: &PluginHost,
    asked: proto::DryRunRequest,
    timeout_ms: u64,
) -> Result<proto::DryRunResponse, Status> {
    let node = &host.node;
    lookup::known_bucket(node, &asked.bucket)?;
    let Ok(turn) = Arc::clone(&host.guests.dry_run).try_lock_owned() else {
        let error = "a dry run is already in progress on this node; retry after a pause, \
             or at another node";
        return Err(status::too_many(Reason::DryRun, error));
    };
    let turn = Arc::new(turn);
    let until = Instant::now() + Duration::from_millis(timeout_ms);
    let mut validator = asked.validator.unwrap_or_default();
    host.checks().name_to_digest(Some(&mut validator))?;
    validator.params = compact_if_oversized(&validator.params);
    let is_fuel_open = validator.fuel == 0;
    let validator = decode_unbound("validator", &validator);
    let mut binding = validator.map_err(status::of_properties)?;
    host.checks().provide(binding.digest).await?;
    if is_fuel_open {
        binding.fuel = node.membership.catalog().fuel_for(binding.digest, None);
    }
    node.snapshot().scale(&mut binding);
    let staged = host.plugins.stage(binding.digest).await;
    staged.map_err(|error| status::missing(Reason::NoSuchPlugin, format!("{error:#}")))?;
    if Instant::now() >= until {
        let error = "preparing the plugin took all the time of this page; try again";
        return Err(status::not_now(Reason::Staging, error));
    }
    let partitions = node.snapshot().placement.partitions();
    let listed = proto::ListKeysRequest {
        allow_partial: false,
        bucket: asked.bucket,
        prefix: Bytes::new(),
        page_size: asked.page_size,
        page_token: asked.page_token,
    };
    let listed = decode_page(listed, partitions).map_err(status::of_page)?;
    let page = listing::page(node, &listed, timeout_ms / 4).await?;
    let mut response = proto::DryRunResponse {
        next_page_token: page.next_page_token,
        ..proto::DryRunResponse::default()
    };
    for key in page.keys {
        let key = Key::new(listed.bucket.clone(), key);
        let key = key.map_err(|error| status::invalid(Reason::BadName, error))?;
        let Some(left) = until.checked_duration_since(Instant::now()) else {
            let error =
                "the deadline passed before all keys of the page were validated; ask for fewer";
            return Err(status::expired(error, Some(Outcome::NotStored)));
        };
        let word = judge(host, &binding, key, left, &turn).await?;
        response.keys_judged += 1;
        if let Word::Bad(finding) = word {
            match finding.code.is_empty() {
                true => response.keys_unjudged += 1,
                false => response.keys_refused += 1,
            }
            if response.findings.len() < DRY_RUN_SHOWN_MAX {
                response.findings.push(finding);
            }
        }
    }
    Ok(response)
}

async fn judge(
    host: &PluginHost,
    binding: &Binding,
    key: Key,
    left: Duration,
    turn: &DryRunLock,
) -> Result<Word, Status> {
    let node = &host.node;
    let found = lookup::get(node, &key, left.as_millis().max(1) as u64).await?;
    let versions = found.siblings.into_iter().map(|(_, version)| version);
    let mut versions: Vec<Version> = versions.filter(|version| !version.is_tombstone()).collect();
    let admitted = host.plugins.library().admitted(binding.digest);
    let sight = admitted.map_or(ValidatorLevel::Bytes, |admitted| admitted.description.sight);
    if sight != ValidatorLevel::Bytes
        && let Some(viewer) = Viewer::new(node, key.bucket())
    {
        versions = found.versions;
        let mut resolved = found.resolved;
        let left_ms = left.as_millis() as u64;
        if let Err(status) = viewer
            .show(host, &key, &mut versions, &mut resolved, left_ms)
            .await
        {
            return Ok(Word::Bad(proto::DryRunFinding {
                key: key.bytes().clone(),
                code: String::new(),
                message: status.message().to_owned(),
            }));
        }
    } else if sight.sees_writes() || versions.iter().any(|version| version.stamps.is_some()) {
        versions = found.versions;
        versions.retain(|version| !version.is_tombstone());
    } else if matches!(found.resolved, Resolved::Merged { .. }) {
        versions.extend(found.versions); // A merge can break a rule that each sibling keeps.
    }
    for mut version in versions {
        if sight.sees_writes()
            && let Err((code, message)) = upgrade(host, &key, &mut version, turn).await
        {
            let key = key.bytes().clone();
            return Ok(Word::Bad(proto::DryRunFinding { key, code, message }));
        }
        let ask = if sight.sees_writes() {
            Ask::Review(Box::new(ReviewedWrite {
                is_document: is_document(host, &key),
                ..ReviewedWrite::new(WriteAction::Check, version)
            }))
        } else {
            Ask::Validate(version)
        };
        if let Some((code, message)) = refusal(host, binding, &key, ask, turn).await {
            let key = key.bytes().clone();
            return Ok(Word::Bad(proto::DryRunFinding { key, code, message }));
        }
    }
    Ok(Word::Good)
}

fn is_document(host: &PluginHost, key: &Key) -> bool {
    let catalog = host.node.membership.catalog();
    catalog
        .bucket(key.bucket())
        .is_some_and(|bucket| bucket.is_typed() && catalog.parses_puts(bucket))
}

/// Brings a value into the current format of the bucket's resolver, as a put would. Fails like `refusal`.
async fn upgrade(
    host: &PluginHost,
    key: &Key,
    value: &mut Version,
    turn: &DryRunLock,
) -> Result<(), (String, String)> {
    let snapshot = host.node.snapshot();
    let bucket = snapshot
        .catalog
        .bucket(key.bucket())
        .filter(|bucket| !bucket.is_typed());
    let Some(mut resolver) = bucket.and_then(|bucket| bucket.policy.resolver()).cloned() else {
        return Ok(());
    };
    snapshot.scale(&mut resolver);
    let ask = Ask::Upgrade {
        value: Box::new(value.clone()),
        must_merge: true,
    };
    match answer(host, &resolver, key, ask, turn).await {
        Ok(Answer::Viewed { view, .. }) => {
            let current = view.map_err(|refusal| (refusal.code, refusal.message))?;
            value.content = Content::Value(current.value);
            Ok(())
        }
        Ok(_) => Err((String::new(), "the resolver did not upgrade it".to_owned())),
        Err(failure) => Err((String::new(), failure)),
    }
}

/// The code and message of a value's refusal; no code means that the validator gave no usable answer.
async fn refusal(
    host: &PluginHost,
    binding: &Binding,
    key: &Key,
    ask: Ask,
    turn: &DryRunLock,
) -> Option<(String, String)> {
    match answer(host, binding, key, ask, turn).await {
        Ok(Answer::Judged { judgement, .. }) => match judgement {
            Judgement::Accepted => None,
            Judgement::Refused { code, message } => Some((named(&code), shown(&message))),
        },
        Ok(_) => Some((String::new(), "it did not validate".to_owned())),
        Err(failure) => Some((String::new(), failure)),
    }
}

async fn answer(
    host: &PluginHost,
    binding: &Binding,
    key: &Key,
    ask: Ask,
    turn: &DryRunLock,
) -> Result<Answer, String> {
    let library = Arc::clone(host.plugins.library());
    let question = Question {
        key: key.clone(),
        binding: binding.clone(),
        ask,
    };
    let turn = Arc::clone(turn);
    let asked = blocking("a dry run", move || {
        let _turn = turn;
        library.answer(&question).answer
    });
    match asked.await.map_err(|error| error.to_string())? {
        Answer::Failed(failure) => Err(failure.to_string()),
        answer => Ok(answer),
    }
}

/// A refusal without a code is still a refusal.
fn named(code: &str) -> String {
    match code {
        "" => "(no code)".to_owned(),
        code => shown(code),
    }
}

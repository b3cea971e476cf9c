//! `Buckets.Plan` and `Buckets.ApplyPlan`: the two halves of a change, between which a client shows the findings.
//!
//! A node keeps no plan. It works the change out again, and compares the ids.
//!
//! Invariant: a plan runs no plugin for a caller without the role `plugin`.

use super::members::MemberTest;
use super::{Planner, WantedProperties, concerns_keys};
use crate::admission::authorization::ResponseStream;
use crate::admission::permission::Permission;
use crate::buckets::trial::TrialTerms;
use crate::membership::handle::MembershipError;
use crate::node::{lookup, usage};
use crate::plugins::binding::BindingChecks;
use crate::plugins::host::PluginHost;
use crate::plugins::upload::drafts::{Drafts, RuleFile};
use crate::plugins::upload::rpc::{RECEIVE_TIMEOUT, next_message};
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::BytesMut;
use proto::bucket_plan_request::Part;
use rejoin_core::bucket::{GuestLimits, Properties};
use rejoin_sandbox::script::script_stem;
use rejoin_sandbox::upload_error::UploadError;
use rejoin_security::policy::Requirement;
use rejoin_security::roles::Role;
use rejoin_wire::bucket::encode;
use rejoin_wire::bucket_update::{FIELDS, differs};
use rejoin_wire::guests::encode_limits;
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Code, Status, Streaming};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// A resolver or a type, a validator, and `rules`.
const FILES_MAX: usize = 3;
/// Room for a script in any encoding. A larger file counts as an upload.
const SMALL_FILE_BYTES_MAX: usize = 512 * 1024;

pub type PlanEvents = ResponseStream<proto::BucketPlanProgress>;

/// All that a client has sent.
struct ReceivedPlan {
    start: proto::BucketPlanStart,
    files: Vec<RuleFile>,
    permit: Option<OwnedSemaphorePermit>,
}

#[derive(Default)]
struct KeyCounts {
    tried: AtomicU64,
    expected: AtomicU64,
}

/// The work ends when the client leaves.
pub async fn plan(
    host: Arc<PluginHost>,
    messages: Streaming<proto::BucketPlanRequest>,
    permission: Permission,
) -> Result<PlanEvents, Status> {
    let received =
        tokio::time::timeout(RECEIVE_TIMEOUT, receive(&host, messages, &permission)).await;
    let too_slow = |_| {
        status::expired(
            "the files took too long to arrive",
            Some(Outcome::NotStored),
        )
    };
    let received = received.map_err(too_slow)??;
    let counts = Arc::new(KeyCounts::default());
    let counted = Arc::clone(&counts);
    let work = Box::pin(async move { work_out(&host, received, &permission, &counted).await });
    let events = futures_util::stream::unfold(Some((work, counts)), |state| async move {
        let (mut work, counts) = state?;
        let ended = tokio::time::timeout(PROGRESS_INTERVAL, &mut work)
            .await
            .ok();
        let is_ended = ended.is_some();
        let event = ended.transpose().map(|plan| proto::BucketPlanProgress {
            keys_tried: counts.tried.load(Relaxed),
            keys_expected: counts.expected.load(Relaxed),
            plan,
        });
        Some((event, (!is_ended).then_some((work, counts))))
    });
    Ok(Box::pin(events))
}

pub async fn apply(
    host: &PluginHost,
    request: proto::ApplyPlanRequest,
    permission: &Permission,
) -> Result<proto::ApplyPlanResponse, Status> {
    let no_plan = || status::invalid(Reason::BadProperties, "give `wanted` as the plan has it");
    let asked = request.wanted.ok_or_else(no_plan)?;
    let checks = host.checks().allowing_unlawful(asked.allow_unlawful);
    let planner = planner_of(host, checks, &request.bucket)?;
    let wanted = planner.asked_for(&asked).await?;
    if planner.needs_admin(&wanted) {
        permission.require(Requirement::Admin, &request.bucket)?;
    }
    let plan = planner.plan(wanted).await?;
    if planner.id(&plan) != request.id {
        return Err(MembershipError::Overtaken(planner.name).into());
    }
    planner
        .test_members(&plan, &MemberTest::without(&asked.without)?)
        .await?;
    if request.dry_run {
        return Ok(proto::ApplyPlanResponse::default());
    }
    planner.commit(plan).await
}

async fn receive(
    host: &PluginHost,
    mut messages: Streaming<proto::BucketPlanRequest>,
    permission: &Permission,
) -> Result<ReceivedPlan, Status> {
    let Some(Part::Start(start)) = next_message(&mut messages).await?.and_then(|it| it.part) else {
        return Err(status::invalid(
            Reason::NoStart,
            "the first message must be `start`",
        ));
    };
    permission.require(Requirement::AnyRole, &start.bucket)?;
    let mut files: Vec<(proto::RuleFile, BytesMut)> = Vec::new();
    let mut permit = None;
    while let Some(message) = next_message(&mut messages).await? {
        let Some(Part::File(mut file)) = message.part else {
            return Err(status::invalid(
                Reason::TwoStarts,
                "only files may follow `start`",
            ));
        };
        let chunk = std::mem::take(&mut file.chunk);
        if files.last().is_none_or(|(last, _)| last.name != file.name) {
            files.push((file, BytesMut::new()));
        }
        if files.len() > FILES_MAX {
            let error = format!("a plan takes at most {FILES_MAX} files");
            return Err(status::invalid(Reason::BadProperties, error));
        }
        let (file, bytes) = files.last_mut().expect("there is one");
        let found = bytes.len() + chunk.len();
        let limit = match script_stem(&file.name) {
            Some(_) => SMALL_FILE_BYTES_MAX,
            None => host.node.config.plugin_bytes_max,
        };
        if found > limit {
            return Err(status::of_upload(UploadError::TooLarge { found, limit }));
        }
        if found > SMALL_FILE_BYTES_MAX && permit.is_none() {
            permission.require(Requirement::In(Role::Plugin), &start.bucket)?;
            permit = Some(host.plugins.place()?);
        }
        bytes.extend_from_slice(&chunk);
    }
    let files = files.into_iter().map(|(file, bytes)| RuleFile {
        name: file.name,
        bytes: bytes.freeze(),
        repack: file.repack,
    });
    Ok(ReceivedPlan {
        start,
        files: files.collect(),
        permit,
    })
}

async fn work_out(
    host: &PluginHost,
    received: ReceivedPlan,
    permission: &Permission,
    counts: &KeyCounts,
) -> Result<proto::BucketPlan, Status> {
    let ReceivedPlan {
        start,
        files,
        permit,
    } = received;
    let bucket = start.bucket.as_str();
    let mut asked = start.wanted.unwrap_or_default();
    let drafts = Drafts::new(&host.plugins).await;
    let checks = host.checks().allowing_unlawful(asked.allow_unlawful);
    let planner = planner_of(host, checks.drafting(&drafts), bucket)?;
    let bound = Vec::from_iter(planner.before.iter().flat_map(Properties::plugins));
    let mut reply = proto::BucketPlan::default();
    for file in &files {
        let unusable = |error| {
            status::about(
                &format!("{:.200} cannot be used", file.name),
                &Status::from(error),
            )
        };
        let digest = match drafts.find(file, &bound).await.map_err(unusable)? {
            Some(digest) => digest,
            None => {
                permission.require(Requirement::In(Role::Plugin), bucket)?;
                let digest = drafts.add(file).await.map_err(unusable)?;
                reply
                    .new_files
                    .insert(file.name.clone(), digest.to_string());
                digest
            }
        };
        let properties = asked.properties.get_or_insert_default();
        let bindings = properties
            .resolver
            .iter_mut()
            .chain(&mut properties.validator);
        let labels = bindings.map(|binding| &mut binding.plugin);
        for label in labels.chain([&mut properties.r#type, &mut asked.rules]) {
            if *label == file.name {
                *label = digest.to_string();
            }
        }
    }
    let is_repack = files.iter().any(|file| file.repack);
    drop((files, permit));
    let wanted = planner.asked_for(&asked).await?;
    if planner.runs_plugins(&wanted) {
        permission.require(Requirement::In(Role::Plugin), bucket)?;
    }
    let lacks_rights = planner.needs_admin(&wanted) && !permission.is_admin();
    let mut plan = planner.plan(wanted).await?;
    if lacks_rights {
        plan.warnings
            .push("only an administrator may make this change".to_owned());
    }
    reply.id = planner.id(&plan);
    if !planner.tested_bindings(&plan).is_empty() {
        planner
            .test_binding(&plan, None, &MemberTest::without(&asked.without)?)
            .await?;
    }
    if let Some(before) = planner.before.as_ref().filter(|_| !reply.id.is_empty()) {
        let terms = TrialTerms {
            is_strict: is_repack,
            ..TrialTerms::of_keys(start.keys_max.unwrap_or(u64::MAX))
        };
        let stored = usage::estimate(&host.node)
            .await
            .of_bucket(&before.stored_name(&planner.name));
        counts
            .expected
            .store(stored.keys.min(terms.keys_max), Relaxed);
        if let Some(has_tried_all) = planner.try_on_keys(&mut plan, terms, &counts.tried).await {
            reply.keys_tried = Some(counts.tried.load(Relaxed));
            reply.has_tried_all = has_tried_all;
        }
    }
    let may_read = permission.may(Role::Read, bucket);
    Ok(proto::BucketPlan {
        before: planner.before.as_ref().map(|it| planner.encode(it)),
        after: Some(planner.encode(&plan.after)),
        wanted: Some(asked),
        findings: Vec::from_iter(plan.findings.into_iter().map(|it| it.encode(may_read))),
        warnings: plan.warnings,
        nodes_total: host.node.nodes_total() as u32,
        ..reply
    })
}

fn planner_of<'a>(
    host: &'a PluginHost,
    checks: BindingChecks<'a>,
    bucket: &str,
) -> Result<Planner<'a>, Status> {
    let name = lookup::bucket_name(bucket)?;
    let before = match lookup::properties_of(&host.node, &name) {
        Err(missing) if missing.code() == Code::NotFound => None,
        found => Some(found?),
    };
    Ok(Planner::new(host, checks, name, before))
}

impl Planner<'_> {
    async fn asked_for(&self, asked: &proto::WantedBucket) -> Result<WantedProperties, Status> {
        let given = asked.properties.clone().unwrap_or_default();
        match (&asked.update_mask, &self.before) {
            (None, _) => self.described(given, &asked.rules).await,
            (Some(mask), Some(before)) => self.updated(before, given, &mask.paths).await,
            (Some(_), None) => Err(lookup::unknown(&self.host.node, &self.name)),
        }
    }

    fn runs_plugins(&self, wanted: &WantedProperties) -> bool {
        let after = &wanted.properties;
        let is_tried = |before| concerns_keys(before, &after.clone().after(before));
        self.new_bindings(after) != [None, None]
            || wanted.merging.is_some() && (after.policy.resolver().is_some() || !wanted.is_whole)
            || self.before.as_ref().is_some_and(is_tried)
    }

    /// The role `plugin` suffices for what an activation could do.
    fn needs_admin(&self, wanted: &WantedProperties) -> bool {
        let Some(before) = &self.before else {
            return true;
        };
        let [old, new] = [before, &wanted.properties].map(encode);
        let usual = Some(encode_limits(&GuestLimits::default()));
        let is_activation = |field: &str| match field {
            "policy" | "resolver" | "merge_on_put" => new.resolver.is_some(),
            "validator" => new.validator.is_some(),
            "resolver_limits" => old.resolver.is_none() && new.resolver_limits == usual,
            "validator_limits" => old.validator.is_none() && new.validator_limits == usual,
            _ => false,
        };
        FIELDS
            .iter()
            .any(|field| differs(&old, &new, field) && !is_activation(field))
    }
}

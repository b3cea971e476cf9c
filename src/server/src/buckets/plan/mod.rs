//! The one way by which a bucket gets new properties: checks what a request wants, finds what speaks against it, and edits the row.
//!
//! `wanted` and `whole` turn requests into properties, `plugins::binding` checks their plugins, and `trial` tries them on stored keys.
//!
//! Invariant: the row gets exactly the planned properties, and only if it is still as the plan has found it.

mod checks;
pub mod members;
pub mod rpc;
mod wanted;
mod whole;

use super::findings::{self, ChangeFinding, FindingKind};
use super::protection;
use super::trial::{ChangeTrial, TrialTerms};
use crate::admission::permission::Permission;
use crate::plugins::binding::BindingChecks;
use crate::plugins::binding_warnings::majority_notice;
use crate::plugins::host::PluginHost;
use crate::plugins::merging::{LawVerdict, MergeRequest};
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::Properties;
use rejoin_core::bucket::zones::zone_sizes;
use rejoin_core::codec::Writer;
use rejoin_core::escape::one_line;
use rejoin_core::limits::versions::TRIAL_MS_MAX;
use rejoin_core::names::BucketName;
use rejoin_sandbox::library::digest_of;
use rejoin_security::roles::Role;
use rejoin_wire::activation::encode_bucket_at;
use rejoin_wire::proto::v1 as proto;
use std::sync::atomic::AtomicU64;
use tonic::Status;

/// Plans one change of one bucket.
pub struct Planner<'a> {
    host: &'a PluginHost,
    pub checks: BindingChecks<'a>,
    name: BucketName,
    /// None: it is to be created.
    before: Option<Properties>,
}

/// What a request asks for.
pub struct WantedProperties {
    pub properties: Properties,
    /// None: merge on put stays as the properties have it, without a law check.
    pub merging: Option<MergeRequest>,
    /// What the request says of `edits`.
    pub edits: Option<bool>,
    /// The request describes the whole bucket.
    pub is_whole: bool,
    pub warnings: Vec<String>,
}

/// A change that has passed the checks.
pub struct CheckedChange {
    pub after: Properties,
    pub warnings: Vec<String>,
    pub findings: Vec<ChangeFinding>,
}

impl<'a> Planner<'a> {
    pub fn new(
        host: &'a PluginHost,
        checks: BindingChecks<'a>,
        name: BucketName,
        before: Option<Properties>,
    ) -> Self {
        Self {
            host,
            checks,
            name,
            before,
        }
    }

    /// The plan has the findings that need no stored keys.
    pub async fn plan(&self, wanted: WantedProperties) -> Result<CheckedChange, Status> {
        let WantedProperties {
            properties: mut after,
            merging,
            edits,
            is_whole,
            mut warnings,
        } = wanted;
        let Self { checks, name, .. } = self;
        let before = self.before.as_ref();
        self.check_settings(&after)?;
        warnings.extend(
            self.check_plugins(&after, merging.is_some() && !is_whole)
                .await?,
        );
        checks.adopt_layout(before, &mut after).await?;
        let chooser = before.filter(|_| !is_whole);
        checks
            .check_edits_choice(name, chooser, &after, edits)
            .await?;
        let laws = match merging {
            Some(merging) => checks.check_laws(name, merging, &mut after).await?,
            None => {
                after.merge_off = before.and_then(|before| before.merge_off);
                LawVerdict::NotChecked
            }
        };
        let mut findings = Vec::new();
        if let (LawVerdict::Failed(why), Some(resolver)) = (&laws, after.policy.resolver())
            && merging == Some(MergeRequest::IfLawful)
        {
            findings.push(FindingKind::Unlawful.finding(format!(
                "{} fails the law check, so the bucket would not merge on put: {}",
                checks.label(resolver.digest),
                one_line(why)
            )));
        }
        let Some(before) = before else {
            warnings.extend(checks.warnings(name, None, &after, &laws));
            return Ok(CheckedChange {
                after,
                warnings,
                findings,
            });
        };
        after.generation = before.generation;
        let after = after.after(before);
        if merging.is_some()
            || before.validator != after.validator
            || before.ancestors != after.ancestors
        {
            warnings.extend(checks.warnings(name, Some(before), &after, &laws));
        } else {
            warnings.extend(checks.setting_warnings(name, before, &after));
            warnings.extend(checks.change_warnings(name, before, &after));
        }
        let left = before.left_by_rollback(&after);
        for digest in &left {
            findings.push(FindingKind::RolledBack.finding(format!(
                "a rollback has left {} with these params, and this would bring it back",
                checks.label(*digest)
            )));
        }
        let was_rolled_back = before
            .activation
            .past
            .first()
            .is_some_and(|it| it.is_rolled_back);
        if was_rolled_back
            && left.is_empty()
            && after
                .plugins()
                .any(|new| before.plugins().all(|it| it != new))
        {
            warnings.push("the last change of this bucket's rules was a rollback; make sure that the new rule corrects the fault".to_owned());
        }
        let declared = |bucket: &Properties| bucket.layout().map(|it| (it.lists(), it.has_whole()));
        match layout_finding(before, &after) {
            Some(finding) => findings.push(finding),
            None if declared(before) != declared(&after) => warnings.push(
                "the new rule declares other fields; a writer who has missed a change of such a field may get WRITE_CONFLICT, and then has to get the document again".to_owned(),
            ),
            None => {}
        }
        let notice = majority_notice(Some(before), &after);
        findings.extend(notice.map(|notice| FindingKind::Setting.finding(notice)));
        let zones = zone_sizes(self.host.node.snapshot().placement.members()).len();
        findings.extend(findings::of_settings(before, &after, zones));
        Ok(CheckedChange {
            after,
            warnings,
            findings,
        })
    }

    /// For a rollback, which restores a binding that has passed the checks before.
    pub async fn plan_back(
        &self,
        before: &Properties,
        mut after: Properties,
    ) -> Result<CheckedChange, Status> {
        if after.merges_edits() {
            self.checks.adopt_layout(None, &mut after).await?;
        }
        let mut warnings = self.checks.removal_warnings(before, &after);
        let laws = LawVerdict::NotChecked;
        warnings.extend(
            self.checks
                .warnings(&self.name, Some(before), &after, &laws),
        );
        Ok(CheckedChange {
            findings: Vec::from_iter(layout_finding(before, &after)),
            after,
            warnings,
        })
    }

    /// Adds what a trial finds. Returns whether that has tried all keys, or none if the change concerns no stored key.
    pub async fn try_on_keys(
        &self,
        plan: &mut CheckedChange,
        terms: TrialTerms,
        tried: &AtomicU64,
    ) -> Option<bool> {
        let before = self.before.as_ref()?;
        if terms.keys_max == 0 || !concerns_keys(before, &plan.after) {
            return None;
        }
        let trial = ChangeTrial::new(
            self.host,
            &self.checks,
            &self.name,
            [before, &plan.after],
            terms,
        );
        let report = trial.run(tried).await;
        plan.findings.extend(report.findings);
        plan.findings.sort_by_key(|finding| finding.kind);
        plan.warnings.extend(report.warnings);
        Some(report.has_tried_all)
    }

    /// For a command that has no step in which to show a plan: fails at some findings, and warns of the others.
    pub async fn guard(
        &self,
        plan: &mut CheckedChange,
        accepts: bool,
        permission: &Permission,
    ) -> Result<(), Status> {
        let stops = |kind: FindingKind| !accepts && kind.stops_commands();
        let terms = TrialTerms::within(TRIAL_MS_MAX);
        let stopping = self.objections(plan, terms, stops, Some(permission)).await;
        stopping.map_or(Ok(()), |findings| {
            let error = format!("nothing was changed; if you intend what follows, pass `--accept` (`accept` in a request): {findings}");
            Err(status::not_now(Reason::Findings, error))
        })
    }

    /// Runs the trial, and returns the findings at which the caller stops, in one line. The others become warnings.
    pub async fn objections(
        &self,
        plan: &mut CheckedChange,
        terms: TrialTerms,
        stops: impl Fn(FindingKind) -> bool,
        permission: Option<&Permission>,
    ) -> Option<String> {
        let tried = AtomicU64::default();
        if self.try_on_keys(plan, terms, &tried).await == Some(false) {
            plan.warnings.push(format!(
                "the change was tried on only {} of the stored keys; `rejoin deploy --keys all` tries them all",
                tried.into_inner()
            ));
        }
        let may_read = permission.is_some_and(|it| it.may(Role::Read, self.name.as_str()));
        let mut stopping = Vec::new();
        for finding in std::mem::take(&mut plan.findings) {
            match finding.kind {
                // The command names these changes, and they have warnings of their own.
                FindingKind::Setting | FindingKind::Unlawful => {}
                kind if stops(kind) => stopping.push(finding.line(may_read)),
                _ => plan.warnings.push(finding.line(may_read)),
            }
        }
        (!stopping.is_empty()).then(|| stopping.join("; "))
    }

    /// Empty if the plan changes nothing.
    fn id(&self, plan: &CheckedChange) -> String {
        if self
            .before
            .as_ref()
            .is_some_and(|it| it.is_set_like(&plan.after))
        {
            return String::new();
        }
        let mut writer = Writer::default();
        writer.bytes(self.name.as_str().as_bytes());
        for properties in self.before.iter().chain([&plan.after]) {
            // A transition progresses by itself.
            let settled = Properties {
                transition: None,
                ..properties.clone()
            };
            settled.encode_tagged(&mut writer);
            writer.byte(0);
        }
        digest_of(&writer.finish()).to_string()
    }

    pub async fn commit(&self, plan: CheckedChange) -> Result<proto::ApplyPlanResponse, Status> {
        let CheckedChange {
            after,
            mut warnings,
            ..
        } = plan;
        let node = &self.host.node;
        let (after, nodes_reached) = match &self.before {
            Some(before) => {
                node.membership
                    .edit_bucket(&self.name, before, after)
                    .await?
            }
            None => node.membership.create_bucket(&self.name, after).await?,
        };
        if let Some(before) = &self.before {
            let snapshot = node.snapshot();
            warnings.extend(protection::report(
                &self.name,
                snapshot.placement.members(),
                before,
                &after,
            ));
        }
        Ok(proto::ApplyPlanResponse {
            bucket: Some(self.encode(&after)),
            nodes_reached: nodes_reached as u32,
            nodes_total: node.nodes_total() as u32,
            warnings,
        })
    }

    pub fn encode(&self, properties: &Properties) -> proto::Bucket {
        encode_bucket_at(&self.checks.snapshot(), &self.name, properties)
    }
}

/// Whether a get or a write of a stored key can end differently.
fn concerns_keys(before: &Properties, after: &Properties) -> bool {
    before.policy != after.policy
        || before.validator != after.validator
        || before.validator_mode != after.validator_mode
        || before.ancestors != after.ancestors
        || before.value_bytes_max != after.value_bytes_max
        || before.activation.is_paused != after.activation.is_paused
}

fn layout_finding(before: &Properties, after: &Properties) -> Option<ChangeFinding> {
    let (old, new) = before.layout().zip(after.layout())?;
    let path = old.changed_path(new)?;
    let dropped = Vec::from_iter(old.lists().difference(&new.lists()).cloned()).join(", ");
    Some(FindingKind::Layout.finding(if after.ordered_rule().is_some() {
        format!("the new rule no longer splits `{path:.200}` as before; nothing stored is lost, but unless `upgrade` converts that field, two saves that both change it may conflict")
    } else if dropped.is_empty() {
        format!("the new rule splits `{path:.200}` in another way; nothing stored is lost, but a writer who has missed a change of that field would have to get the document again")
    } else {
        format!("the arrays at {dropped:.400} would be single values again; nothing stored is lost, but a stale save could bring a removed member back")
    }))
}

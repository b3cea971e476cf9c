//! Answers `Ask::Upgrade`, for scripts and compiled resolvers alike.
//!
//! Invariant: a value that an upgrade would only spell differently keeps its bytes.

use super::report::CallReport;
use super::wit_types::{ExtraGiven, ResolutionTaken, ResolveGiven, SiblingGiven};
use super::{Caller, exactness, upgraded_bytes_max};
use bytes::Bytes;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution, shown};
use rejoin_core::reconcile::question::Question;
use rejoin_core::reconcile::update::{StateView, TypeRefusal};

/// The resolver's result, or its reason for having none.
type Attempt<T> = Result<Result<T, String>, GuestFailure>;

impl Caller<'_> {
    pub(super) fn current_format(
        &self,
        question: &Question,
        value: &Version,
        must_merge: bool,
    ) -> CallReport {
        let mut report = CallReport::not_started();
        // Otherwise the code would depend on what the resolver's parser makes of the flaw.
        if must_merge && let Some(flaw) = value.bytes().and_then(|bytes| exactness::flaw(bytes)) {
            let view = Err(TypeRefusal {
                code: "inexact".to_owned(),
                message: shown(&format!("the value {flaw}")),
            });
            report.answer = Answer::Viewed { view, fuel: 0 };
            return report;
        }
        let attempt = match self.upgraded(question, value, &mut report) {
            Ok(Ok(current)) if must_merge => self.merge_with_itself(question, current, &mut report),
            other => other,
        };
        report.answer = attempt.map_or_else(Answer::Failed, |current| Answer::Viewed {
            view: match current {
                Ok(current) => Ok(StateView {
                    value: current.bytes().cloned().unwrap_or_default(),
                    content_type: current.content_type,
                }),
                Err(reason) => Err(TypeRefusal {
                    code: "unmergeable".to_owned(),
                    message: shown(&reason),
                }),
            },
            fuel: report.fuel,
        });
        report
    }

    /// Adds the cost to `report`. A packed script has no export for this: it upgrades a single sibling that comes with an extra.
    pub(super) fn upgraded(
        &self,
        question: &Question,
        value: &Version,
        report: &mut CallReport,
    ) -> Attempt<Version> {
        let script = self
            .plugin
            .resolve
            .as_ref()
            .filter(|_| self.plugin.is_upgrading_script);
        let Some(bytes) = value
            .bytes()
            .filter(|_| script.is_some() || self.plugin.upgrade.is_some())
        else {
            return Ok(Ok(value.clone()));
        };
        let budget = self.granted(question, upgraded_bytes_max(bytes));
        let ran = self.run(&budget, async |store, instance| {
            let Some(function) = script else {
                return Ok(Resolution::Merged(
                    self.upgrade_in(store, instance, question, bytes).await?,
                ));
            };
            let extra = ("upgrade", Bytes::new());
            let given = (
                &question.key.bytes()[..],
                &[SiblingGiven::of(value)][..],
                &[ExtraGiven::new(&extra)][..],
                &question.binding.params[..],
            );
            let resolve = instance
                .get_typed_func::<ResolveGiven, (ResolutionTaken,)>(&mut *store, function)?;
            Ok(resolve.call_async(store, given).await?.0.into())
        });
        Ok(match ran.add_to(report, budget.log_lines)? {
            Resolution::Merged(current) if !rejoin_json::read_alike(bytes, &current) => {
                Ok(Version {
                    content: Content::Value(current),
                    ..value.clone()
                })
            }
            Resolution::KeepSiblings(reason) => Err(reason),
            _ => Ok(value.clone()),
        })
    }

    fn merge_with_itself(
        &self,
        question: &Question,
        value: Version,
        report: &mut CallReport,
    ) -> Attempt<Version> {
        let both = self.plugin.rule_fit.as_ref().zip(value.bytes());
        if both.is_some_and(|(fit, bytes)| fit.passes(bytes)) {
            return Ok(Ok(value));
        }
        let digest = self.plugin.digest;
        let ran = self
            .resolve_then(
                question,
                &[value.clone(), value.clone()],
                async |_, _, taken| Ok(taken),
            )
            .map_err(|role| GuestFailure::WrongRole { digest, role })?;
        Ok(
            match ran
                .add_to(report, question.binding.limits.log_lines)?
                .into()
            {
                Resolution::KeepSiblings(reason) => Err(reason),
                _ => Ok(value),
            },
        )
    }
}

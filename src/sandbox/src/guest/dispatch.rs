//! Chooses the export that answers a question of the core.

use super::library_calls::LibraryCaller;
use super::report::CallReport;
use super::updater::TypeCaller;
use super::wit_types::ExtraGiven;
use super::write_extras::write_extras;
use super::{Caller, exactness};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};

impl Caller<'_> {
    /// Puts a question of the core.
    pub(crate) fn answer(&self, question: &Question) -> CallReport {
        let answered = match &question.ask {
            Ask::Resolve(siblings) => self
                .resolve_conflicts(question, siblings)
                .map_or_else(|| self.resolve(question, siblings), Ok),
            Ask::Fit(value) => self.fit(question, value),
            Ask::Upgrade { value, must_merge } => {
                Ok(self.current_format(question, value, *must_merge))
            }
            Ask::Finish(save) => self.finish(question, save),
            Ask::Validate(incoming) => self.review(
                question,
                &ReviewedWrite::new(WriteAction::Check, incoming.clone()),
            ),
            Ask::Review(write) => self.review(question, write),
            Ask::Parse(value) => LibraryCaller::new(self, question).parse(value),
            Ask::Apply {
                siblings,
                operations,
            } => Ok(
                TypeCaller::new(self, question).map_or_else(CallReport::failed, |caller| {
                    caller.apply_all(siblings, operations)
                }),
            ),
            Ask::View(state) => Ok(TypeCaller::new(self, question)
                .map_or_else(CallReport::failed, |caller| caller.view(state))),
            Ask::Query { state, query } => Ok(TypeCaller::new(self, question)
                .map_or_else(CallReport::failed, |caller| caller.query(state, query))),
        };
        let digest = self.plugin.digest;
        answered.unwrap_or_else(|role| CallReport::failed(GuestFailure::WrongRole { digest, role }))
    }

    /// A packed script has no export for this. Given a single sibling, it checks the shape, and keeps what does not fit.
    /// Its other answers are no merges, so they must not leave this function.
    fn fit(&self, question: &Question, value: &Bytes) -> Result<CallReport, &'static str> {
        let mut report = self.resolve(question, &[Version::value(value.clone(), 0)])?;
        if let Answer::Resolved { resolution, fuel } = report.answer {
            let judgement = match resolution {
                Resolution::KeepSiblings(message) => Judgement::Refused {
                    code: "unfit".to_owned(),
                    message,
                },
                _ => Judgement::Accepted,
            };
            report.answer = Answer::Judged { judgement, fuel };
        }
        Ok(report)
    }

    fn review(
        &self,
        question: &Question,
        write: &ReviewedWrite,
    ) -> Result<CallReport, &'static str> {
        let mut write = write.clone();
        if self.plugin.sight.sees_writes() && write.checks_unseen {
            let mut report = CallReport::not_started();
            if let Some(judgement) = exactness::refusal(&write) {
                report.answer = Answer::Judged { judgement, fuel: 0 };
                return Ok(report);
            }
            if !write.is_document {
                std::iter::once(&mut write.next)
                    .chain(&mut write.previous)
                    .for_each(exactness::drop_byte_order_mark);
            }
            // A fixture has no bucket whose resolver would do this. A script does it itself.
            let upgrades = self.plugin.upgrade.is_some() && self.plugin.updater.is_none();
            let next = (write.action != WriteAction::Delete).then_some(&mut write.next);
            for value in next
                .into_iter()
                .chain(&mut write.previous)
                .filter(|_| upgrades)
            {
                match self.upgraded(question, value, &mut report) {
                    Ok(Ok(current)) => *value = current,
                    // The verdict on the old format would be this node's alone.
                    Err(failure) if !failure.is_deterministic() => {
                        return Ok(CallReport::failed(failure));
                    }
                    Ok(Err(_)) | Err(_) => {}
                }
            }
        }
        let mut extras = write_extras(&write, self.plugin.sight);
        if let Some(fit) = &self.plugin.rule_fit
            && let Some(next) = write
                .next
                .bytes()
                .filter(|_| self.plugin.sight.sees_writes())
        {
            let previous = write.previous.as_ref().and_then(Version::bytes);
            let doubtful = fit.doubtful(next, previous.map(|bytes| &bytes[..]));
            extras.extend(doubtful.map(|parts| ("doubtful", parts.into())));
        }
        let extras = Vec::from_iter(extras.iter().map(ExtraGiven::new));
        self.validate(question, &write.next, &extras)
    }
}

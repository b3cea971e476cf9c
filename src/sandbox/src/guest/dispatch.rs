//! Chooses the export that answers a question of the core.

use super::Caller;
use super::library_calls::LibraryCaller;
use super::report::CallReport;
use super::updater::TypeCaller;
use super::wit_types::ExtraGiven;
use super::write_extras::write_extras;
use rejoin_core::bucket::ValidatorSight;
use rejoin_core::reconcile::answer::GuestFailure;
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};

impl Caller<'_> {
    /// Puts a question of the core.
    pub(crate) fn answer(&self, question: &Question) -> CallReport {
        let answered = match &question.ask {
            Ask::Resolve(siblings) => self.resolve(question, siblings),
            Ask::Validate(incoming) if self.plugin.sight >= ValidatorSight::Writes => self.review(
                question,
                &ReviewedWrite::new(WriteAction::Check, incoming.clone()),
            ),
            Ask::Validate(incoming) => self.validate(question, incoming, &[]),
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

    fn review(
        &self,
        question: &Question,
        write: &ReviewedWrite,
    ) -> Result<CallReport, &'static str> {
        let extras = write_extras(write, self.plugin.sight);
        let extras = Vec::from_iter(extras.iter().map(ExtraGiven::new));
        self.validate(question, &write.next, &extras)
    }
}

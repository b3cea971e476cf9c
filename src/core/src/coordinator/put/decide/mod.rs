//! Decides what a write stores. Every write goes through [`decide`], once its key has been read and it has its turn.
//!
//! A check that needs only the request belongs in [`admit`]. One that depends on what the key holds is a step of `decide`, and one
//! that concerns a single kind of bucket belongs in that kind's module.
//!
//! These functions are futures only so that they can wait for a plugin. `driver` polls them by hand, so there is no runtime, clock
//! or thread here.
//!
//! Invariant: nothing here stores or sends anything, so a decision can be dropped at any point, and made again.

mod admission;
mod conditions;
mod edits;
pub mod guests;
mod operations;
mod review;
mod side_effect;
pub mod turn;
mod unmerge;
pub mod values;
pub mod verdicts;

use super::needs::Method;
use super::step::LocalCopy;
pub use admission::{Admitted, admit, needs_admission};
pub use edits::check_expiry;
use turn::{Decision, Halt, Turn};

pub fn decide(
    mut turn: Turn,
    local: LocalCopy<'_>,
) -> impl Future<Output = Result<Decision, Halt>> + use<> {
    // A repeat is not judged again. Its own first attempt would make its condition fail.
    let found = turn.find_repeats(local);
    async move {
        found?;
        let document = edits::current_document(&turn).await?;
        conditions::check(&mut turn, document.as_ref())?;

        let proposal = match (turn.method, document) {
            (_, Some(document)) => edits::save(&mut turn, document).await?,
            (Method::Operations, _) => operations::apply(&mut turn).await?,
            (Method::Unmerge, _) => unmerge::undo(&mut turn).await?,
            (Method::Value | Method::Save, _) => values::put(&mut turn).await?,
        };

        review::judge(proposal.reviews, &turn.guests).await?;
        Ok(turn.conclude(proposal.store))
    }
}

//! Decides what a write stores. Every write goes through [`decide`], and `docs/architecture.md` says where a new check belongs.
//!
//! These functions are futures only so that they can wait for a plugin. `driver` polls them by hand, so there is no runtime, clock
//! or thread here.
//!
//! Invariant: nothing here stores or sends anything, so a decision can be dropped at any point, and made again.

mod conditions;
mod edits;
pub mod guests;
mod operations;
mod review;
mod side_effect;
pub mod turn;
mod unmerge;
mod value_check;
pub mod values;
pub mod verdicts;

use super::needs::WriteMethod;
use super::step::LocalCopy;
pub use edits::check_expiry;
use turn::{Decision, Halt, WriteTurn};
pub use value_check::{CheckedValue, check_value, needs_value_check};

/// The steps see the key as `turn.object`, which is only as current as [`WriteNeeds`](super::needs::WriteNeeds) has asked for. `local`
/// is none for a put that goes on without its turn; such a put has no request id.
pub fn decide(
    mut turn: WriteTurn,
    local: Option<LocalCopy<'_>>,
) -> impl Future<Output = Result<Decision, Halt>> + use<> {
    // This step comes before the future, which cannot borrow the shard's receipts.
    let marking = local.map_or(Ok(()), |local| turn.mark_repeats(local));
    async move {
        marking?;
        // A repeat takes the further steps only for its reply. Checks spare it by using `refuse_fresh`.
        if let Some(refusal) = turn.checked_value.refusal.take() {
            turn.refuse_fresh(|_| Err(refusal.clone()))?;
        }
        // Only a bucket that merges edits has a document.
        let document = edits::current_document(&turn).await?;
        conditions::check(&mut turn, document.as_ref().map(|shown| &shown.values))?;

        let life = turn.life_step().map(|step| (step, turn.object.clone()));
        let mut proposal = match turn.method {
            WriteMethod::Value => values::put(&mut turn).await?,
            WriteMethod::Save => {
                edits::save(&mut turn, document.expect("a save has read it")).await?
            }
            WriteMethod::Operations => operations::apply(&mut turn).await?,
            WriteMethod::Unmerge => unmerge::undo(&mut turn).await?,
        };

        if let Some(store) = &mut proposal.store {
            store.life = life;
        }
        review::judge(proposal.reviews, &turn.guests).await?;
        Ok(turn.conclude(proposal.store))
    }
}

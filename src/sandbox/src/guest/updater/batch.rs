//! Applies a batch of operations to a key's state, and shows each caller its own result.
//!
//! A batch shares one instance, and each step of it has its own fuel. A trap ends an instance, so the rest of the batch goes on
//! in a new one, from the state before the operation that failed.
//!
//! Invariant: an operation that is refused or fails changes neither the state nor another operation's outcome.

use super::TypeCaller;
use super::spelling::respelled;
use crate::guest::host::Host;
use crate::guest::{CallReport, refuel};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::resolving::{UPDATE_BATCH_BYTES, UPDATE_BATCH_FUEL};
use rejoin_core::limits::{GUEST_INLINE_FUEL, VALUE_BYTES_MAX};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::canonical;
use rejoin_core::reconcile::update::{
    StateView, TypeRefusal, Update, UpdateEffect, UpdateOutcome, WantedView,
};
use wasmtime::Store;
use wasmtime::component::Instance;

/// Removals that do not shorten the view may grow a state to so many times its limit.
const OVERFILL_TIMES_MAX: usize = 4;

/// How far a batch has come. It outlives the instances that work on it.
#[derive(Default)]
struct Batch {
    is_resolved: bool,
    /// Only the last view is left.
    is_applied: bool,
    state: Option<Version>,
    /// Of `state`, once it has been needed.
    view: Option<StateView>,
    parts: Vec<Bytes>,
    outcomes: Vec<UpdateOutcome>,
    effects: Vec<UpdateEffect>,
    shown_bytes: usize,
    /// Fuel of the finished steps in the current instance.
    fuel: u64,
    earlier_fuel: u64,
}

/// A batch in one instance.
struct Steps<'a> {
    guest: &'a TypeCaller<'a>,
    store: &'a mut Store<Host>,
    instance: &'a Instance,
    batch: &'a mut Batch,
    siblings: &'a [Version],
}

impl TypeCaller<'_> {
    /// Answers `Ask::Apply`.
    pub(crate) fn apply_all(mut self, siblings: &[Version], updates: &[Update]) -> CallReport {
        let limit_ms = self.budget.wall_ms;
        let mut batch = Batch::default();
        let mut report = CallReport::not_started();
        let mut spent_us = 0;
        loop {
            batch.earlier_fuel = report.fuel;
            let first = batch.outcomes.len();
            let ran = self.caller.run(&self.budget, async |store, instance| {
                Steps {
                    guest: &self,
                    store,
                    instance,
                    batch: &mut batch,
                    siblings,
                }
                .advance(updates)
                .await
            });
            report.fuel += std::mem::take(&mut batch.fuel);
            spent_us += ran.spent.as_micros() as u64;
            let was_out_of_memory = ran.was_refused_memory;
            let failure = match ran.add_to(&mut report, self.budget.log_lines) {
                Ok(view) => {
                    report.answer = Answer::Applied {
                        state: batch.state.and_then(|state| state.bytes().cloned()),
                        view,
                        parts: batch.parts,
                        effects: batch.effects,
                        outcomes: batch.outcomes,
                        fuel: report.fuel,
                    };
                    return report;
                }
                Err(failure) => failure,
            };
            let can_go_on =
                batch.is_resolved && self.caller.inline.is_none() && failure.is_deterministic();
            // Earlier operations may have used up the memory, so such a step gets a fresh instance before it counts as failed.
            let is_retried = was_out_of_memory && batch.outcomes.len() > first;
            if !can_go_on || (!is_retried && batch.is_applied) {
                report.answer = Answer::Failed(failure);
                return report;
            }
            if !is_retried {
                batch.outcomes.push(UpdateOutcome::Failed(failure));
                batch.effects.push(UpdateEffect::NotShown);
            }
            self.budget.wall_ms = limit_ms.saturating_sub(spent_us / 1_000);
            if self.budget.wall_ms == 0 {
                let digest = self.caller.plugin.digest;
                report.answer = Answer::Failed(GuestFailure::OutOfTime { digest, limit_ms });
                return report;
            }
        }
    }
}

impl Batch {
    fn is_full(&self) -> bool {
        !self.outcomes.is_empty()
            && (self.earlier_fuel + self.fuel >= UPDATE_BATCH_FUEL
                || self.shown_bytes >= UPDATE_BATCH_BYTES)
    }
}

impl Steps<'_> {
    /// Takes the steps that are left, and returns the last view.
    async fn advance(&mut self, updates: &[Update]) -> wasmtime::Result<Option<StateView>> {
        if !self.batch.is_resolved {
            self.batch.state = self.resolve(self.siblings).await?;
            self.batch.is_resolved = true;
        }
        while let Some(update) = updates
            .get(self.batch.outcomes.len())
            .filter(|_| !self.batch.is_full())
        {
            let (outcome, effect) = match respelled(update) {
                // A stored state may hold the first attempt under the writer of its bytes.
                Some(other) if !self.holds(update).await? => self.apply(&other).await?,
                _ => self.apply(update).await?,
            };
            self.batch.outcomes.push(outcome);
            self.batch.effects.push(effect);
        }
        self.batch.is_applied = true;
        if updates.iter().map(|update| update.view).max() == Some(WantedView::None) {
            return Ok(None);
        }
        self.current_view().await
    }

    /// Whether the operation would leave the state as it is.
    async fn holds(&mut self, update: &Update) -> wasmtime::Result<bool> {
        let Some(state) = self.batch.state.clone() else {
            return Ok(false);
        };
        let after = self.state_after(Some(&state), update).await?;
        Ok(after.is_ok_and(|(after, _)| after.content == state.content))
    }

    /// Changes the batch's state only if the operation is accepted.
    async fn apply(&mut self, update: &Update) -> wasmtime::Result<(UpdateOutcome, UpdateEffect)> {
        let before = self.batch.state.clone();
        let (after, needs_latest) = match self.state_after(before.as_ref(), update).await? {
            Ok(applied) => applied,
            Err(refusal) => return Ok((UpdateOutcome::Refused(refusal), UpdateEffect::NotShown)),
        };
        let (bytes, limit) = (
            size(&after),
            self.guest.question.binding.limits.output_bytes,
        );
        let full = (UpdateOutcome::Full { bytes, limit }, UpdateEffect::NotShown);
        let overflows = bytes > limit.max(before.as_ref().map_or(0, size));
        if overflows && !needs_latest {
            return Ok(full);
        }
        let is_same = before.is_some_and(|before| before.content == after.content);
        let (mut view, mut effect) = (None, UpdateEffect::NotShown);
        if is_same && self.is_repeated(&after, update).await? {
            effect = UpdateEffect::Repeated;
        } else if overflows || update.view == WantedView::Own {
            let earlier = self.current_view().await?;
            let later = match &earlier {
                Some(earlier) if is_same => earlier.clone(),
                _ => self.view(&after).await?,
            };
            if overflows
                && !self
                    .is_removal(update, earlier.as_ref(), &later, bytes)
                    .await?
            {
                return Ok(full);
            }
            if update.view == WantedView::Own {
                self.batch.shown_bytes += later.value.len();
                effect = UpdateEffect::Shown {
                    is_changed: earlier.as_ref() != Some(&later),
                    view: later.clone(),
                    earlier: earlier.map(|earlier| earlier.value),
                };
            }
            view = Some(later);
        }
        let Some(parts) = self.parts_of(&after, update).await? else {
            return Ok(full);
        };
        (self.batch.state, self.batch.view, self.batch.parts) = (Some(after), view, parts);
        Ok((UpdateOutcome::Accepted { needs_latest }, effect))
    }

    /// Whether an operation that needs the latest state only takes something out, although it grows the state to `bytes`.
    ///
    /// The length of the view does not show that for the reset of a count of 7. But such an operation changes nothing when it is
    /// applied to a key without a value, and merged in.
    async fn is_removal(
        &mut self,
        update: &Update,
        earlier: Option<&StateView>,
        later: &StateView,
        bytes: usize,
    ) -> wasmtime::Result<bool> {
        let Some((earlier, state)) = earlier.zip(self.batch.state.clone()) else {
            return Ok(false);
        };
        if later.value.len() != earlier.value.len()
            || bytes > OVERFILL_TIMES_MAX * self.guest.question.binding.limits.output_bytes
        {
            return Ok(later.value.len() < earlier.value.len());
        }
        let Ok((alone, _)) = self.state_after(None, &by_another(update)).await? else {
            return Ok(true); // It needs something to remove.
        };
        let merged = self
            .resolve(&canonical(vec![state, alone]))
            .await?
            .expect("there are states");
        Ok(self.view(&merged).await? == *earlier)
    }

    /// For an operation that has changed nothing: whether that is because the state knows its writer.
    async fn is_repeated(&mut self, state: &Version, update: &Update) -> wasmtime::Result<bool> {
        if update.by.counter != 1 {
            return Ok(false);
        }
        let after = self.state_after(Some(state), &by_another(update)).await?;
        Ok(!after.is_ok_and(|(after, _)| after.content == state.content))
    }

    /// Empty if the state fits in one value. Otherwise each sibling gets the operation alone, which is none unless the results
    /// merge to the same state.
    async fn parts_of(
        &mut self,
        state: &Version,
        update: &Update,
    ) -> wasmtime::Result<Option<Vec<Bytes>>> {
        if size(state) <= VALUE_BYTES_MAX {
            return Ok(Some(Vec::new()));
        }
        let mut parts = Vec::new();
        for sibling in self.siblings {
            let sibling = self.resolve(std::slice::from_ref(sibling)).await?;
            let after = self.state_after(sibling.as_ref(), update).await?;
            parts.extend(
                after
                    .ok()
                    .map(|(after, _)| after)
                    .filter(|after| size(after) <= VALUE_BYTES_MAX)
                    .or(sibling),
            );
        }
        let parts = canonical(parts);
        let is_whole = parts.iter().all(|part| size(part) <= VALUE_BYTES_MAX)
            && self
                .resolve(&parts)
                .await?
                .is_some_and(|merged| merged.content == state.content);
        Ok(is_whole.then(|| parts.iter().filter_map(Version::bytes).cloned().collect()))
    }

    /// The state with an operation's delta, and whether the operation needs the latest state.
    async fn state_after(
        &mut self,
        state: Option<&Version>,
        update: &Update,
    ) -> wasmtime::Result<Result<(Version, bool), TypeRefusal>> {
        let made = match self
            .guest
            .delta_in(
                self.store,
                self.instance,
                state.and_then(Version::bytes),
                update,
            )
            .await?
        {
            Ok(made) => made,
            Err(refusal) => return self.end_step().map(|()| Err(refusal)),
        };
        let delta = Version::value(made.delta, update.by.now_ms);
        if self.guest.caller.plugin.is_delta_whole {
            return self.end_step().map(|()| Ok((delta, made.needs_latest)));
        }
        let both = canonical(state.into_iter().cloned().chain([delta]).collect());
        Ok(Ok((
            self.resolve(&both).await?.expect("there is a delta"),
            made.needs_latest,
        )))
    }

    async fn resolve(&mut self, values: &[Version]) -> wasmtime::Result<Option<Version>> {
        let state = self
            .guest
            .resolve_in(self.store, self.instance, values)
            .await?;
        self.end_step().map(|()| state)
    }

    async fn current_view(&mut self) -> wasmtime::Result<Option<StateView>> {
        if let (None, Some(state)) = (&self.batch.view, self.batch.state.clone()) {
            self.batch.view = Some(self.view(&state).await?);
        }
        Ok(self.batch.view.clone())
    }

    async fn view(&mut self, state: &Version) -> wasmtime::Result<StateView> {
        let state = state.bytes().expect("a state is a value");
        match self.guest.view_in(self.store, self.instance, state).await? {
            Ok(view) => self.end_step().map(|()| view),
            Err(refusal) => wasmtime::bail!("`view` refuses the key's state ({refusal})"),
        }
    }

    fn end_step(&mut self) -> wasmtime::Result<()> {
        let fuel = self.guest.budget.fuel;
        self.batch.fuel += fuel.saturating_sub(self.store.get_fuel()?);
        if self.guest.caller.inline.is_some() && self.batch.fuel >= GUEST_INLINE_FUEL {
            wasmtime::bail!("the batch is too long for an inline call");
        }
        refuel(self.store, fuel)
    }
}

/// The same operation under an actor that no state knows, for a trial whose result is dropped.
fn by_another(update: &Update) -> Update {
    let mut other = update.clone();
    other.by.actor = other.by.actor.chars().rev().collect();
    other
}

fn size(state: &Version) -> usize {
    state.bytes().map_or(0, Bytes::len)
}

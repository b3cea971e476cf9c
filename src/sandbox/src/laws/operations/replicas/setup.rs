//! Takes the steps of a history's setup, once for all laws.
//!
//! A series is applied in batches, and is one event in a replica's story. A mistake at some size may heal later, so a run is
//! compared with the same under other actors as it goes.

use super::{Action, EventResult, HistoryRun, ModelReplica, TrialEnd};
use crate::laws::operations::history::{REPLICAS, Series, Step};
use crate::laws::operations::law::OperationLaw;
use crate::laws::operations::views::{is_same, printed};
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::question::canonical;
use rejoin_core::reconcile::update::{Update, UpdateOutcome};
use std::collections::BTreeMap;

/// Operations between two comparisons. It is odd, so that they come at different places of a round.
const BATCH: usize = 7;
/// Actors under which a run is applied for the comparison, at most.
const TWIN_ACTORS: usize = 20;

impl HistoryRun<'_, '_> {
    /// The replicas after the history's setup.
    pub fn set_up(&mut self) -> Result<[ModelReplica; REPLICAS], TrialEnd> {
        if let Some((replicas, actors)) = &self.ready {
            self.actors = *actors;
            return Ok(replicas.clone());
        }
        if self.actors > 0 {
            return Err(TrialEnd::Undecided); // It has met a limit before.
        }
        let history = self.history;
        let mut replicas = ['A', 'B', 'C'].map(|name| ModelReplica {
            counter: history.writers.counters_used + 1,
            ..self.new_replica(name)
        });
        for step in &history.setup {
            match step {
                Step::Apply { replica, operation } => {
                    let update = self.update_at(&mut replicas[*replica], operation, self.tick);
                    self.apply(&mut replicas[*replica], &update)?;
                    if self.earlier.len() < REPLICAS {
                        self.earlier.push(replicas[*replica].clone());
                    }
                }
                Step::Merge { from, into } => {
                    let from = replicas[*from].clone();
                    self.merge(&mut replicas[*into], &from)?;
                }
                Step::Renew { replica } => self.renew(&mut replicas[*replica]),
                Step::Request { replica, operation } => {
                    let mut writer = self.new_replica('D');
                    let update = self.update_at(&mut writer, operation, self.tick);
                    if self.apply(&mut replicas[*replica], &update)?.is_some() {
                        self.requests.push(update);
                    }
                }
                Step::Run { replica, series } => {
                    self.run_series(&mut replicas[*replica], series)?
                }
                Step::Crowd { replica, series } => {
                    self.gather_crowd(&mut replicas[*replica], series)?
                }
                Step::Wait { ms } => self.waited_ms += ms,
            }
            self.tick += 1;
        }
        self.ready = Some((replicas.clone(), self.actors));
        Ok(replicas)
    }

    fn new_replica(&mut self, name: char) -> ModelReplica {
        ModelReplica {
            name,
            state: None,
            view: None,
            actor: self.new_actor(),
            counter: 1,
            events: BTreeMap::new(),
        }
    }

    fn run_series(&mut self, replica: &mut ModelReplica, series: &Series) -> Result<(), TrialEnd> {
        let total = series.rounds * series.round.len();
        let (actor, per_actor) = (replica.actor.clone(), total.div_ceil(TWIN_ACTORS));
        let told = |count| {
            format!(
                "applies {count} operations like {} (actor {actor})",
                sample(series)
            )
        };
        let mut twin = Some(replica.clone());
        let (mut own, mut others) = (Vec::new(), Vec::new());
        for (operation, count) in series.operations().zip(1..) {
            own.push(self.update_at(replica, &operation, self.tick));
            if let Some(twin) = &mut twin {
                if (count - 1) % per_actor == 0 {
                    self.renew(twin);
                }
                others.push(self.update_at(twin, &operation, self.tick));
            }
            self.tick += 1;
            if count % BATCH != 1 && count != total {
                continue;
            }
            let accepted = self.apply_batch(replica, std::mem::take(&mut own), || told(count))?;
            if count == 1 {
                self.earlier.push(replica.clone());
            }
            let Some(other) = &mut twin else { continue };
            if self.apply_batch(other, std::mem::take(&mut others), || {
                format!("{}, but changes its actor", told(count))
            })? != accepted
            {
                twin = None; // One of them has met a limit of the type.
            } else if !is_same(replica.view(), other.view()) {
                self.record(
                    replica,
                    Action::Other(told(count)),
                    EventResult::Shows(replica.view.clone()),
                );
                let problem = format!(
                    "With a new actor after every {per_actor} of them, it shows {}",
                    printed(other.view())
                );
                return Err(self.broken(OperationLaw::Anonymous, replica, problem));
            }
        }
        self.record(
            replica,
            Action::Other(told(total)),
            EventResult::Shows(replica.view.clone()),
        );
        Ok(())
    }

    /// Merges states of equal weight as they come, which passes over each operation only a few times.
    fn gather_crowd(
        &mut self,
        replica: &mut ModelReplica,
        series: &Series,
    ) -> Result<(), TrialEnd> {
        let told = || {
            format!(
                "merges the states of {} other actors, which have each applied operations like {}",
                series.rounds,
                sample(series)
            )
        };
        let mut levels: Vec<Vec<Version>> = vec![Vec::new(); 5];
        for round in 0..series.rounds {
            let mut member = self.new_replica('D');
            let is_kept = [0, series.rounds / 2, series.rounds - 1].contains(&round);
            for operation in &series.round {
                let update =
                    self.update_at(&mut member, &series.varied(operation, round), self.tick);
                self.tick += 1;
                if self.apply(&mut member, &update)?.is_some() && is_kept && update.by.counter == 1
                {
                    self.earlier.push(member.clone());
                    self.requests
                        .extend((series.round.len() == 1).then_some(update));
                }
            }
            levels[0].extend(member.state.take());
            for level in 1..levels.len() {
                if levels[level - 1].len() == BATCH {
                    let mut merged = replica.clone();
                    self.merge_all(&mut merged, std::mem::take(&mut levels[level - 1]), told)?;
                    levels[level].extend(merged.state);
                }
            }
        }
        levels[0].extend(replica.state.clone());
        self.merge_all(replica, levels.concat(), told)?;
        self.record(
            replica,
            Action::Other(told()),
            EventResult::Shows(replica.view.clone()),
        );
        Ok(())
    }

    /// Gives the replica the merge of these states in place of its own.
    fn merge_all(
        &mut self,
        replica: &mut ModelReplica,
        states: Vec<Version>,
        told: impl Fn() -> String,
    ) -> Result<(), TrialEnd> {
        let written_at_ms = states
            .iter()
            .map(|state| state.written_at_ms)
            .max()
            .unwrap_or(0);
        let merged = self
            .ask(canonical(states), Vec::new())?
            .map_err(|failure| self.failed(replica, Action::Other(told()), &failure))?;
        (replica.state, replica.view) = (
            merged
                .state
                .map(|state| Version::value(state, written_at_ms)),
            merged.view,
        );
        Ok(())
    }

    /// Returns which of the operations were accepted.
    fn apply_batch(
        &mut self,
        replica: &mut ModelReplica,
        mut updates: Vec<Update>,
        told: impl Fn() -> String,
    ) -> Result<Vec<bool>, TrialEnd> {
        let mut accepted = Vec::new();
        while !updates.is_empty() {
            let answer = self.ask(Vec::from_iter(replica.state.clone()), updates.clone())?;
            let applied =
                answer.map_err(|failure| self.failed(replica, Action::Other(told()), &failure))?;
            let mut written_at_ms = replica
                .state
                .as_ref()
                .map_or(0, |state| state.written_at_ms);
            for (update, outcome) in updates
                .drain(..applied.outcomes.len())
                .zip(&applied.outcomes)
            {
                match outcome {
                    UpdateOutcome::Accepted { .. } => {
                        written_at_ms = written_at_ms.max(update.by.now_ms)
                    }
                    UpdateOutcome::Refused(_) => {}
                    UpdateOutcome::Full { .. } => return Err(TrialEnd::Undecided),
                    UpdateOutcome::Failed(failure) => {
                        return Err(self.failed(replica, Action::Other(told()), failure));
                    }
                }
                accepted.push(matches!(outcome, UpdateOutcome::Accepted { .. }));
            }
            (replica.state, replica.view) = (
                applied
                    .state
                    .map(|state| Version::value(state, written_at_ms)),
                applied.view,
            );
        }
        Ok(accepted)
    }
}

/// The operations of the last round.
fn sample(series: &Series) -> String {
    let last = series
        .round
        .iter()
        .map(|operation| printed(Some(&series.varied(operation, series.rounds - 1).bytes)));
    Vec::from_iter(last).join(" and ")
}

//! One call of one guest: a fresh store and instance, bounded in everything, thrown away afterwards.
//!
//! Fuel decides whether a call ends, since it is the same on every node; the clock is a backstop. Does
//! not believe the answer: `core::reconcile::verdict` does that.
//!
//! Invariant: the same question to the same plugin gives the same answer and the same fuel, or a failure
//! that says that it is this node's own (law 7).

mod backstop;
pub mod call_types;
mod conflicts;
mod current_format;
mod declared_limits;
mod dispatch;
mod exactness;
mod failure;
mod finishing;
mod host;
pub mod library_calls;
mod pauses;
mod plugin;
mod report;
pub mod updater;
mod wit_types;
mod write_extras;

pub use call_types::Laws;
pub use declared_limits::DeclaredLimits;
pub use host::{GuestLog, LogLine};
pub use report::{CallReport, Description, ParamsError, ReportSource, Sample};
pub use wit_types::Level;

pub(crate) use backstop::CallClock;
pub use plugin::{Admitted, Roles};
pub(crate) use plugin::{Plugin, check_name};

use crate::guest::wit_types::{ExtraGiven, UpgradeGiven};
use bytes::Bytes;
use rejoin_core::bucket::Allowance;
use rejoin_core::causality::ancestry::common_ancestor;
use rejoin_core::names::Digest;
use std::borrow::Cow;
use wasmtime::component::Component;
use wit_types::{
    DescriptionTaken, RefusalTaken, ResolutionTaken, ResolveGiven, SiblingGiven, ValidateGiven,
};

use crate::engine::{GuestEngine, Slot, TICK_MS};
use crate::fit::FitTest;
use crate::instrument::TRACE_FUNCTION;
use crate::upload_error::UploadError;
use backstop::Backstop;
use host::{Budget, Host, Phase};
use pauses::Pauses;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::limits::{
    DEADLINE_DEFAULT_MS, DESCRIPTION_BYTES_MAX, FUEL_DEFAULT, GUEST_HANDLES_MAX, GUEST_INIT_FUEL,
    GUEST_INLINE_FUEL, GUEST_INLINE_MEMORY_BYTES, GUEST_LOG_LINES_MAX, GUEST_MEMORY_BYTES_MAX,
    GUEST_SLICE_FUEL, RESOLVED_SLACK_BYTES, VALUE_BYTES_MAX,
};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution, shown};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::verdict::output_bytes_max;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use wasmtime::Store;
use wasmtime::component::{ComponentExportIndex, Instance};
use wit_types::judgement;

/// Asks one plugin, on this thread.
pub(super) struct Caller<'a> {
    pub(super) engine: &'a GuestEngine,
    pub(super) plugin: &'a Plugin,
    pub(super) wall_ms: u64,
    pub(super) clock: CallClock,
    /// The slot of a call that runs inline: it waits for nothing, and has only the budget of a short call.
    pub(super) inline: Option<Slot<'a>>,
}

/// A guest's result, with the fuel that it took.
struct Ran<R> {
    result: Result<(R, u64), GuestFailure>,
    log: GuestLog,
    wall_us: u64,
    /// On the caller's clock.
    spent: Duration,
    fuel: u64,
    start_fuel: u64,
    memory_bytes: usize,
    was_refused_memory: bool,
    pauses: u32,
}

/// Links a compiled plugin, and asks it what it is.
pub(super) fn introduce(
    engine: &GuestEngine,
    digest: Digest,
    component: &Component,
) -> Result<(Plugin, Description), UploadError> {
    let mut plugin = Plugin::link(engine, digest, component)?;
    // Admission is rare, and a first call has to fault everything in: it gets more time.
    let description = Caller {
        engine,
        plugin: &plugin,
        wall_ms: DEADLINE_DEFAULT_MS,
        clock: CallClock::Cpu,
        inline: None,
    }
    .describe()?;
    plugin.is_three_way = description.is_three_way;
    plugin.is_delta_whole = description.is_delta_whole;
    plugin.limits = description.limits;
    plugin.is_upgrading_script = description.script_upgrades == Some(true);
    plugin.sight = description.sight;
    plugin.rule_fit = description.script_fit.clone().filter(FitTest::has_rule);
    if plugin.rule_fit.is_some() && description.script_engine > 0 {
        plugin.rule_layout = description.layout.clone().and_then(Result::ok);
    }
    Ok((plugin, description))
}

impl Caller<'_> {
    fn resolve(
        &self,
        question: &Question,
        siblings: &[Version],
    ) -> Result<CallReport, &'static str> {
        let ran = self.resolve_then(question, siblings, async |_, _, taken| Ok(taken))?;
        Ok(ran.report(|taken, fuel| Answer::Resolved {
            resolution: taken.into(),
            fuel,
        }))
    }

    /// Has an instrumented copy resolve, and returns its trace.
    pub(super) fn trace(&self, question: &Question) -> Result<Vec<u8>, GuestFailure> {
        let digest = self.plugin.digest;
        let Ask::Resolve(siblings) = &question.ask else {
            return Ok(Vec::new());
        };
        let ran = self.resolve_then(question, siblings, async |store, instance, _| {
            store.set_hostcall_fuel(GUEST_MEMORY_BYTES_MAX);
            let trace = instance.get_typed_func::<(), (Vec<u8>,)>(&mut *store, TRACE_FUNCTION)?;
            Ok(trace.call_async(store, ()).await?.0)
        });
        let ran = ran.map_err(|role| GuestFailure::WrongRole { digest, role })?;
        Ok(ran.result?.0)
    }

    fn resolve_then<R>(
        &self,
        question: &Question,
        siblings: &[Version],
        then: impl AsyncFnOnce(&mut Store<Host>, &Instance, ResolutionTaken) -> wasmtime::Result<R>,
    ) -> Result<Ran<R>, &'static str> {
        let function = self.plugin.resolve.as_ref().ok_or("resolver")?;
        let output_bytes = output_bytes_max(siblings, question.binding.limits.output_bytes);
        let budget = self.granted(question, output_bytes);
        Ok(self.run(&budget, async |store, instance| {
            let taken = self
                .resolve_in(store, instance, function, question, siblings)
                .await?;
            then(store, instance, taken).await
        }))
    }

    async fn resolve_in(
        &self,
        store: &mut Store<Host>,
        instance: &Instance,
        function: &ComponentExportIndex,
        question: &Question,
        siblings: &[Version],
    ) -> wasmtime::Result<ResolutionTaken> {
        let mut ancestor = common_ancestor(siblings)
            .filter(|_| self.plugin.is_three_way)
            .cloned();
        let mut siblings = Cow::Borrowed(siblings);
        if self.plugin.upgrade.is_some() {
            let output_bytes = store.hostcall_fuel();
            let values =
                siblings
                    .to_mut()
                    .iter_mut()
                    .filter_map(|sibling| match &mut sibling.content {
                        Content::Value(value) => Some(value),
                        Content::Tombstone => None,
                    });
            for value in values.chain(&mut ancestor) {
                *value = self.upgrade_in(store, instance, question, value).await?;
            }
            siblings.to_mut().sort();
            store.set_hostcall_fuel(output_bytes);
        }
        let resolve =
            instance.get_typed_func::<ResolveGiven, (ResolutionTaken,)>(&mut *store, function)?;
        let given: Vec<SiblingGiven> = siblings.iter().map(SiblingGiven::of).collect();
        let extra = if question.has_variants() {
            Some(ExtraGiven::EDITS)
        } else {
            ancestor.as_ref().map(ExtraGiven::ancestor)
        };
        let given = (
            &question.key.bytes()[..],
            &given[..],
            extra.as_slice(),
            &question.binding.params[..],
        );
        let (taken,) = resolve.call_async(&mut *store, given).await?;
        // The caller has only the siblings as they were before the upgrade.
        if let (ResolutionTaken::Pick(index), Cow::Owned(upgraded)) = (&taken, &siblings)
            && let Some(value) = upgraded.get(*index as usize).and_then(Version::bytes)
        {
            return Ok(ResolutionTaken::Merged(value.to_vec()));
        }
        Ok(taken)
    }

    /// Upgrades one value, and reports it as a merge.
    pub(super) fn upgrade(&self, question: &Question, value: &Bytes) -> CallReport {
        let budget = self.granted(question, upgraded_bytes_max(value));
        let ran = self.run(&budget, async |store, instance| {
            self.upgrade_in(store, instance, question, value).await
        });
        ran.report(|value, fuel| Answer::Resolved {
            resolution: Resolution::Merged(value),
            fuel,
        })
    }

    async fn upgrade_in(
        &self,
        store: &mut Store<Host>,
        instance: &Instance,
        question: &Question,
        value: &Bytes,
    ) -> wasmtime::Result<Bytes> {
        let Some(function) = &self.plugin.upgrade else {
            return Ok(value.clone());
        };
        store.set_hostcall_fuel(upgraded_bytes_max(value));
        let upgrade = instance.get_typed_func::<UpgradeGiven, (Vec<u8>,)>(&mut *store, function)?;
        let (upgraded,) = upgrade
            .call_async(
                store,
                (question.key.bytes(), value, &question.binding.params),
            )
            .await?;
        Ok(upgraded.into())
    }

    fn validate(
        &self,
        question: &Question,
        incoming: &Version,
        extras: &[ExtraGiven],
    ) -> Result<CallReport, &'static str> {
        let function = self.plugin.validate.as_ref().ok_or("validator")?;
        let params = &question.binding.params;
        let budget = self.granted(question, RESOLVED_SLACK_BYTES);
        let ran = self.run(&budget, async |store, instance| {
            let validate = instance.get_typed_func::<ValidateGiven, (Result<(), RefusalTaken>,)>(
                &mut *store,
                function,
            )?;
            let incoming = SiblingGiven::of(incoming);
            let given = (&question.key.bytes()[..], incoming, extras, &params[..]);
            Ok(validate.call_async(store, given).await?.0)
        });
        Ok(ran.report(|taken, fuel| Answer::Judged {
            judgement: judgement(taken),
            fuel,
        }))
    }

    /// Compares the plugin's functions with the contract, and asks it what it is. Run once per load.
    fn describe(&self) -> Result<Description, UploadError> {
        let plugin = self.plugin;
        let roles = plugin.roles();
        if !roles.resolver && !roles.validator {
            return Err(UploadError::NoRole);
        }
        let budget = self.budget(FUEL_DEFAULT, DESCRIPTION_BYTES_MAX);
        let ran = self.run(&budget, async |store, instance| {
            if let Err(error) = plugin.check_shapes(store, instance) {
                return Ok(Err(error));
            }
            let describe = instance
                .get_typed_func::<(), (DescriptionTaken,)>(&mut *store, &plugin.describe)?;
            Ok(Ok(describe.call_async(store, ()).await?.0))
        });
        let (taken, _) = ran.result.map_err(|failure| match failure {
            // Its fuel lasts for a small part of that time.
            GuestFailure::OutOfTime { limit_ms, .. } => UploadError::Busy { limit_ms },
            failure => UploadError::Describe { failure },
        })?;
        let description = Description::from(taken?);
        plugin::check_name(&description.name)?;
        plugin::check_version(&description.version)?;
        Ok(description)
    }

    /// Asks the plugin whether it can work with these params. Returns what it has logged as warnings.
    pub(super) fn check_params(&self, params: &[u8]) -> Result<Vec<String>, ParamsError> {
        let function = &self.plugin.check_params;
        let declared = self.plugin.limits;
        let budget = Budget {
            memory_bytes: declared.memory_bytes.unwrap_or(GUEST_MEMORY_BYTES_MAX),
            ..self.budget(declared.fuel_or_default(), RESOLVED_SLACK_BYTES)
        };
        let ran = self.run(&budget, async |store, instance| {
            let check = instance
                .get_typed_func::<(&[u8],), (Result<(), String>,)>(&mut *store, function)?;
            Ok(check.call_async(store, (params,)).await?.0)
        });
        let digest = self.plugin.digest;
        let (said, _) = ran.result?;
        said.map_err(|message| {
            let message = shown(&message);
            ParamsError::Refused { digest, message }
        })?;
        let lines = ran.log.lines.into_iter();
        let warnings = lines.filter(|line| line.level == Level::Warn);
        Ok(warnings.map(|line| line.text).collect())
    }

    /// What a bucket grants to one step of a call, on this node's clock.
    fn granted(&self, question: &Question, output_bytes: usize) -> Budget {
        self.granted_for(question, question.allowance(), output_bytes)
    }

    fn granted_for(
        &self,
        question: &Question,
        allowance: Allowance,
        output_bytes: usize,
    ) -> Budget {
        let granted = Budget {
            wall_ms: self.wall_ms.min(allowance.wall_ms),
            memory_bytes: self.plugin.limits.memory_for(&question.binding, &allowance),
            log_lines: question.binding.limits.log_lines,
            ..self.budget(allowance.fuel / question.steps() as u64, output_bytes)
        };
        match self.inline {
            None => granted,
            Some(_) => Budget {
                fuel: granted.fuel.min(GUEST_INLINE_FUEL),
                start_fuel: GUEST_INLINE_FUEL,
                memory_bytes: granted.memory_bytes.min(GUEST_INLINE_MEMORY_BYTES),
                wall_ms: granted.wall_ms.min(TICK_MS),
                ..granted
            },
        }
    }

    fn budget(&self, fuel: u64, output_bytes: usize) -> Budget {
        let wall_ms = self.wall_ms;
        Budget {
            fuel,
            start_fuel: GUEST_INIT_FUEL,
            wall_ms,
            output_bytes,
            memory_bytes: GUEST_MEMORY_BYTES_MAX,
            log_lines: GUEST_LOG_LINES_MAX,
        }
    }

    fn run<R>(
        &self,
        budget: &Budget,
        call: impl AsyncFnOnce(&mut Store<Host>, &Instance) -> wasmtime::Result<R>,
    ) -> Ran<R> {
        let _slot = self.inline.is_none().then(|| self.engine.slot());
        let started = Instant::now();
        let host = Host::new(budget);
        let mut store = Store::new(self.engine.wasmtime(), host);
        store.limiter(|host| host);
        store.set_hostcall_fuel(budget.output_bytes);
        store.set_max_component_handles(GUEST_HANDLES_MAX);
        let backstop = Backstop::start(&mut store, self.clock, budget.wall_ms);
        let (mut phase, mut start_fuel) = (Phase::Start, budget.start_fuel);
        let mut pauses = Pauses::within(budget.wall_ms);
        let result = self
            .start(&mut store, start_fuel, &mut pauses)
            .and_then(|instance| {
                phase = Phase::Call;
                start_fuel -= store.get_fuel()?;
                refuel(&mut store, budget.fuel)?;
                let taken = in_slices(call(&mut store, &instance), &mut pauses)?;
                Ok((taken, budget.fuel.saturating_sub(store.get_fuel()?)))
            });
        let wall_us = started.elapsed().as_micros() as u64;
        let fuel = match phase {
            Phase::Start => 0,
            Phase::Call => budget.fuel.saturating_sub(store.get_fuel().unwrap_or(0)),
        };
        let (host, digest) = (store.data_mut(), self.plugin.digest);
        // A guest can outlive a refusal of memory, and overrun its fuel between two checks. With the whole budget its answer, or
        // the fuel reported, would have been another (law 7).
        let has_met_a_limit =
            host.refused.is_some() || fuel == budget.fuel || start_fuel == budget.start_fuel;
        let result = match result {
            Ok(_) if self.inline.is_some() && has_met_a_limit => Err(GuestFailure::Busy),
            Ok(made) => Ok(made),
            Err(error) => Err(failure::failure(digest, &error, host, phase, budget)),
        };
        Ran {
            result,
            log: std::mem::take(&mut host.log),
            wall_us,
            spent: backstop.spent(),
            fuel,
            start_fuel,
            memory_bytes: host.memory_bytes(),
            was_refused_memory: host.refused.is_some(),
            pauses: pauses.count + host.pauses.count,
        }
    }

    /// Brings an instance up on fuel of its own, so that the call itself has exactly the bucket's.
    fn start(
        &self,
        store: &mut Store<Host>,
        fuel: u64,
        pauses: &mut Pauses,
    ) -> wasmtime::Result<Instance> {
        store.fuel_async_yield_interval(Some(GUEST_SLICE_FUEL))?;
        refuel(store, fuel)?;
        in_slices(self.plugin.pre.instantiate_async(store), pauses)
    }
}

fn refuel(store: &mut Store<Host>, fuel: u64) -> wasmtime::Result<()> {
    store.data_mut().fuel_at_pause = fuel;
    store.set_fuel(fuel)
}

/// Runs a guest to its end on this thread. It pauses after each slice of fuel, and waits for nothing else.
fn in_slices<T>(guest: impl Future<Output = T>, pauses: &mut Pauses) -> T {
    let mut guest = pin!(guest);
    loop {
        match guest.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => return result,
            Poll::Pending => pauses.take(),
        }
    }
}

/// In proportion to the value, because the host holds all upgraded siblings at once.
fn upgraded_bytes_max(value: &Bytes) -> usize {
    (4 * value.len() + 1024).min(VALUE_BYTES_MAX)
}

impl<R> Ran<R> {
    /// Adds this instance's costs and log to those of a call that may need several instances.
    fn add_to(self, report: &mut CallReport, log_lines_max: usize) -> Result<R, GuestFailure> {
        report.log.lines.extend(self.log.lines);
        report.log.dropped +=
            self.log.dropped + report.log.lines.len().saturating_sub(log_lines_max) as u64;
        report.log.lines.truncate(log_lines_max);
        report.wall_us += self.wall_us;
        report.fuel += self.fuel;
        report.start_fuel += self.start_fuel;
        report.memory_bytes = report.memory_bytes.max(self.memory_bytes);
        report.pauses += self.pauses;
        self.result.map(|(result, _)| result)
    }

    fn report(self, answer: impl FnOnce(R, u64) -> Answer) -> CallReport {
        CallReport {
            answer: match self.result {
                Ok((taken, fuel)) => answer(taken, fuel),
                Err(failure) => Answer::Failed(failure),
            },
            log: self.log,
            wall_us: self.wall_us,
            fuel: self.fuel,
            start_fuel: self.start_fuel,
            memory_bytes: self.memory_bytes,
            pauses: self.pauses,
            source: ReportSource::Call,
        }
    }
}

//! The calls of a data type: `apply`, `view` and `operations` of `wit/updater-v1`, and those of `wit/query-v1`.
//!
//! `batch` strings them together.

mod batch;
mod spelling;

use super::call_types::{TypeCall, UpdateDelta};
use super::host::{Budget, GuestLog, Host};
use super::plugin::UpdaterExports;
use super::wit_types::{
    ApplyGiven, ApplyTaken, QueryGiven, ResolutionTaken, ViewGiven, ViewTaken, WriterGiven,
};
use super::{CallReport, Caller, Ran};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::resolving::{
    TYPE_OUTPUT_BYTES_MAX, TYPICAL_OPERATIONS_MAX, TYPICAL_QUERIES_MAX,
};
use rejoin_core::limits::{CONTENT_TYPE_BYTES_MAX, DESCRIPTION_BYTES_MAX};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::Question;
use rejoin_core::reconcile::update::{StateView, TypeRefusal, Update};
use wasmtime::Store;
use wasmtime::component::{ComponentExportIndex, Instance};

impl<R> From<Ran<R>> for TypeCall<R> {
    fn from(ran: Ran<R>) -> Self {
        Self {
            result: ran.result.map(|(result, _)| result),
            fuel: ran.fuel,
            start_fuel: ran.start_fuel,
            memory_bytes: ran.memory_bytes,
        }
    }
}

/// Calls the data type of one plugin, under the key and the binding of one question.
pub(crate) struct TypeCaller<'a> {
    caller: &'a Caller<'a>,
    question: &'a Question,
    resolve: &'a ComponentExportIndex,
    exports: &'a UpdaterExports,
    /// Of one step.
    budget: Budget,
}

impl<'a> TypeCaller<'a> {
    pub(crate) fn new(
        caller: &'a Caller<'a>,
        question: &'a Question,
    ) -> Result<Self, GuestFailure> {
        let plugin = caller.plugin;
        let (Some(resolve), Some(exports)) = (&plugin.resolve, &plugin.updater) else {
            return Err(GuestFailure::WrongRole {
                digest: plugin.digest,
                role: "updater",
            });
        };
        Ok(Self {
            caller,
            question,
            resolve,
            exports,
            budget: caller.granted(question, TYPE_OUTPUT_BYTES_MAX),
        })
    }

    /// Answers `Ask::View`.
    pub(super) fn view(&self, state: &Bytes) -> CallReport {
        let ran = self.caller.run(&self.budget, async |store, instance| {
            let state = self.upgrade_in(store, instance, state).await?;
            self.view_in(store, instance, &state).await
        });
        ran.report(|view, fuel| Answer::Viewed { view, fuel })
    }

    /// Answers `Ask::Query`. A type without queries refuses every one: that is the reader's mistake, not a failure.
    pub(super) fn query(&self, state: &Bytes, query: &Bytes) -> CallReport {
        let ran = self.caller.run(&self.budget, async |store, instance| {
            let Some(exports) = &self.caller.plugin.querier else {
                return Ok(Err(TypeRefusal {
                    code: "no-queries".to_owned(),
                    message: "this type answers no queries".to_owned(),
                }));
            };
            let state = self.upgrade_in(store, instance, state).await?;
            store.set_hostcall_fuel(TYPE_OUTPUT_BYTES_MAX);
            let function =
                instance.get_typed_func::<QueryGiven, ViewTaken>(&mut *store, &exports.query)?;
            let given = (
                &self.question.key.bytes()[..],
                &state[..],
                &query[..],
                &self.question.binding.params[..],
            );
            checked_view(function.call_async(store, given).await?)
        });
        ran.report(|view, fuel| Answer::Viewed { view, fuel })
    }

    /// Calls `apply` alone.
    pub(crate) fn delta(
        &self,
        state: Option<&Bytes>,
        update: &Update,
        on_log: impl FnOnce(GuestLog),
    ) -> TypeCall<Result<UpdateDelta, TypeRefusal>> {
        let mut ran = self.caller.run(&self.budget, async |store, instance| {
            self.delta_in(store, instance, state, update).await
        });
        on_log(std::mem::take(&mut ran.log));
        ran.into()
    }

    /// The first `TYPICAL_OPERATIONS_MAX` operations that the plugin calls typical.
    pub(crate) fn operations(&self) -> TypeCall<Vec<Bytes>> {
        self.typical(&self.exports.operations, TYPICAL_OPERATIONS_MAX)
    }

    /// The same for queries.
    pub(crate) fn queries(&self) -> TypeCall<Vec<Bytes>> {
        match &self.caller.plugin.querier {
            Some(exports) => self.typical(&exports.queries, TYPICAL_QUERIES_MAX),
            None => TypeCall::failed(GuestFailure::WrongRole {
                digest: self.caller.plugin.digest,
                role: "querier",
            }),
        }
    }

    fn typical(&self, export: &ComponentExportIndex, count_max: usize) -> TypeCall<Vec<Bytes>> {
        let ran = self.caller.run(&self.budget, async |store, instance| {
            store.set_hostcall_fuel(DESCRIPTION_BYTES_MAX);
            let function =
                instance.get_typed_func::<(&[u8],), (Vec<Vec<u8>>,)>(&mut *store, export)?;
            let (listed,) = function
                .call_async(store, (&self.question.binding.params[..],))
                .await?;
            Ok(listed
                .into_iter()
                .take(count_max)
                .map(Bytes::from)
                .collect::<Vec<_>>())
        });
        ran.into()
    }

    /// The one state that these values stand for; none if there are none.
    async fn resolve_in(
        &self,
        store: &mut Store<Host>,
        instance: &Instance,
        values: &[Version],
    ) -> wasmtime::Result<Option<Version>> {
        let Some(written_at_ms) = values.iter().map(|value| value.written_at_ms).max() else {
            return Ok(None);
        };
        let taken = match values {
            [_] => ResolutionTaken::Pick(0),
            _ => {
                store.set_hostcall_fuel(TYPE_OUTPUT_BYTES_MAX);
                self.caller
                    .resolve_in(store, instance, self.resolve, self.question, values)
                    .await?
            }
        };
        let state = match taken {
            ResolutionTaken::Merged(state) => Bytes::from(state),
            ResolutionTaken::Pick(index) => {
                let Some(picked) = values.get(index as usize).and_then(Version::bytes) else {
                    wasmtime::bail!("it picked {index} of {} siblings", values.len());
                };
                self.upgrade_in(store, instance, picked).await?
            }
            ResolutionTaken::Deleted => {
                wasmtime::bail!("a data type must merge its states, but it deleted them")
            }
            ResolutionTaken::KeepSiblings(reason) => {
                wasmtime::bail!("a data type must merge its states, but it kept them ({reason})")
            }
        };
        Ok(Some(Version::value(state, written_at_ms)))
    }

    async fn upgrade_in(
        &self,
        store: &mut Store<Host>,
        instance: &Instance,
        state: &Bytes,
    ) -> wasmtime::Result<Bytes> {
        self.caller
            .upgrade_in(store, instance, self.question, state)
            .await
    }

    async fn delta_in(
        &self,
        store: &mut Store<Host>,
        instance: &Instance,
        state: Option<&Bytes>,
        update: &Update,
    ) -> wasmtime::Result<Result<UpdateDelta, TypeRefusal>> {
        store.set_hostcall_fuel(TYPE_OUTPUT_BYTES_MAX);
        let function =
            instance.get_typed_func::<ApplyGiven, ApplyTaken>(&mut *store, &self.exports.apply)?;
        let given = (
            &self.question.key.bytes()[..],
            state.map(|state| &state[..]),
            &update.operation[..],
            WriterGiven::from(&update.by),
            &self.question.binding.params[..],
        );
        let (taken,) = function.call_async(store, given).await?;
        Ok(match taken {
            Ok(applied) => Ok(UpdateDelta {
                delta: applied.delta.into(),
                needs_latest: applied.needs_latest,
            }),
            Err(refusal) => Err(refusal.into()),
        })
    }

    async fn view_in(
        &self,
        store: &mut Store<Host>,
        instance: &Instance,
        state: &Bytes,
    ) -> wasmtime::Result<Result<StateView, TypeRefusal>> {
        store.set_hostcall_fuel(TYPE_OUTPUT_BYTES_MAX);
        let function =
            instance.get_typed_func::<ViewGiven, ViewTaken>(&mut *store, &self.exports.view)?;
        let given = (
            &self.question.key.bytes()[..],
            &state[..],
            &self.question.binding.params[..],
        );
        checked_view(function.call_async(store, given).await?)
    }
}

fn checked_view((taken,): ViewTaken) -> wasmtime::Result<Result<StateView, TypeRefusal>> {
    let shown = match taken {
        Ok(shown) => shown,
        Err(refusal) => return Ok(Err(refusal.into())),
    };
    // The content type becomes an HTTP header.
    let is_printable = shown
        .content_type
        .bytes()
        .all(|byte| (b' '..=b'~').contains(&byte));
    if shown.content_type.len() > CONTENT_TYPE_BYTES_MAX || !is_printable {
        wasmtime::bail!(
            "the content type of a view must be at most {CONTENT_TYPE_BYTES_MAX} bytes of printable ASCII"
        );
    }
    Ok(Ok(StateView {
        value: shown.value.into(),
        content_type: shown.content_type,
    }))
}

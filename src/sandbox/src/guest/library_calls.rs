//! The calls of a wrapped library: `fingerprint`, `parse` and `edit` of `wit/library-v1`.
//!
//! Each sees its value after the plugin's upcaster, as `resolve` does.
//!
//! Invariant: a value on which `parse` fails on every node is refused. It never counts as a failure of the plugin, or garbage
//! from one client would open the key's breaker for all.

use super::call_types::{EditRequest, TypeCall};
use super::wit_types::{EditGiven, ValueGiven};
use super::{CallReport, Caller};
use bytes::Bytes;
use rejoin_core::limits::resolving::TYPE_OUTPUT_BYTES_MAX;
use rejoin_core::limits::{RESOLVED_SLACK_BYTES, VALUE_BYTES_MAX};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Judgement, shown};
use rejoin_core::reconcile::question::Question;

/// Calls `equality` and `editor` of one plugin, under the key and the binding of one question.
pub(crate) struct LibraryCaller<'a> {
    caller: &'a Caller<'a>,
    question: &'a Question,
}

impl<'a> LibraryCaller<'a> {
    pub(crate) fn new(caller: &'a Caller<'a>, question: &'a Question) -> Self {
        Self { caller, question }
    }

    /// Answers `Ask::Parse`. The error is the role that the plugin lacks.
    pub(super) fn parse(&self, value: &Bytes) -> Result<CallReport, &'static str> {
        let Self { caller, question } = *self;
        let exports = caller.plugin.editor.as_ref().ok_or("editor")?;
        let budget = caller.granted(question, RESOLVED_SLACK_BYTES);
        let ran = caller.run(&budget, async |store, instance| {
            let value = caller.upgrade_in(store, instance, question, value).await?;
            store.set_hostcall_fuel(budget.output_bytes);
            let parse = instance
                .get_typed_func::<ValueGiven, (Result<(), String>,)>(&mut *store, &exports.parse)?;
            Ok(parse.call_async(store, self.given(&value)).await?.0)
        });
        let mut report = ran.report(|parsed, fuel| Answer::Judged {
            judgement: parsed.map_or_else(|message| refusal(&message), |()| Judgement::Accepted),
            fuel,
        });
        // An inline call has less than the bucket's budget, so its failure says nothing about the value.
        if let Answer::Failed(failure) = &report.answer
            && failure.is_deterministic()
            && caller.inline.is_none()
        {
            let message = match failure {
                GuestFailure::Trap { message, .. } => format!("`parse` trapped: {message}"),
                other => other.to_string(),
            };
            report.answer = Answer::Judged {
                judgement: refusal(&message),
                fuel: report.fuel,
            };
        }
        Ok(report)
    }

    pub(crate) fn fingerprint(&self, value: &Bytes) -> TypeCall<Bytes> {
        let Self { caller, question } = *self;
        let Some(function) = &caller.plugin.fingerprint else {
            return self.lacks("equality");
        };
        let budget = caller.granted(question, TYPE_OUTPUT_BYTES_MAX);
        let ran = caller.run(&budget, async |store, instance| {
            let value = caller.upgrade_in(store, instance, question, value).await?;
            store.set_hostcall_fuel(budget.output_bytes);
            let fingerprint =
                instance.get_typed_func::<ValueGiven, (Vec<u8>,)>(&mut *store, function)?;
            let (taken,) = fingerprint.call_async(store, self.given(&value)).await?;
            Ok(Bytes::from(taken))
        });
        ran.into()
    }

    pub(crate) fn edit(
        &self,
        state: Option<&Bytes>,
        request: EditRequest,
    ) -> TypeCall<Option<Bytes>> {
        let Self { caller, question } = *self;
        let Some(exports) = &caller.plugin.editor else {
            return self.lacks("editor");
        };
        let budget = caller.granted(question, VALUE_BYTES_MAX);
        let ran = caller.run(&budget, async |store, instance| {
            let state = match state {
                Some(state) => Some(caller.upgrade_in(store, instance, question, state).await?),
                None => None,
            };
            store.set_hostcall_fuel(budget.output_bytes);
            let edit = instance
                .get_typed_func::<EditGiven, (Option<Vec<u8>>,)>(&mut *store, &exports.edit)?;
            let given = (
                &question.key.bytes()[..],
                state.as_deref(),
                request.actor,
                request.kind.into(),
                request.seed,
                &question.binding.params[..],
            );
            let (taken,) = edit.call_async(store, given).await?;
            Ok(taken.map(Bytes::from))
        });
        ran.into()
    }

    fn given<'b>(&'b self, value: &'b [u8]) -> ValueGiven<'b> {
        (
            &self.question.key.bytes()[..],
            value,
            &self.question.binding.params[..],
        )
    }

    fn lacks<R>(&self, role: &'static str) -> TypeCall<R> {
        let digest = self.caller.plugin.digest;
        TypeCall::failed(GuestFailure::WrongRole { digest, role })
    }
}

fn refusal(message: &str) -> Judgement {
    Judgement::Refused {
        code: "unparsable".to_owned(),
        message: shown(message),
    }
}

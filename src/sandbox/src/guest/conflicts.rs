//! Asks a script's rules about the conflicting fields of a document, and shows them no others.
//!
//! Invariant: the answer is the one that whole documents would get with enough fuel.

use super::Caller;
use super::report::CallReport;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::limits::edits::CONFLICTING_VALUE_BYTES;
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_core::reconcile::question::Question;
use rejoin_core::reconcile::verdict::output_bytes_max;
use rejoin_edits::{with_agreed_parts, without_agreed_parts};
use rejoin_json::Json;

impl Caller<'_> {
    /// None unless the siblings are the variants of a document, and `merge` is built from rules.
    pub(super) fn resolve_conflicts(
        &self,
        question: &Question,
        siblings: &[Version],
    ) -> Option<CallReport> {
        let layout = self.plugin.rule_layout.as_ref();
        let layout = layout.filter(|_| question.has_variants())?;
        let function = self.plugin.resolve.as_ref()?;
        let parsed = siblings.iter().map(|it| Json::parse(it.bytes()?).ok());
        let variants = parsed.collect::<Option<Vec<_>>>()?;
        let (parts, values) = without_agreed_parts(&variants, layout);
        let parts = Vec::from_iter(parts.iter().zip(siblings).map(|(part, whole)| Version {
            content: Content::Value(part.compact().into()),
            ..whole.clone()
        }));
        let input_bytes = question.input_bytes() + values * CONFLICTING_VALUE_BYTES;
        let budget = self.granted_for(
            question,
            question.binding.allowance_for(input_bytes, 1),
            output_bytes_max(siblings, question.binding.limits.output_bytes),
        );
        let ran = self.run(&budget, async |store, instance| {
            (self.resolve_in(store, instance, function, question, &parts)).await
        });
        Some(ran.report(|taken, fuel| {
            let mut resolution = taken.into();
            if let Resolution::Merged(bytes) = &resolution
                && let Ok(answer) = Json::parse(bytes)
            {
                let whole = with_agreed_parts(&variants, &answer, layout).compact();
                resolution = Resolution::Merged(whole.into());
            }
            Answer::Resolved { resolution, fuel }
        }))
    }
}

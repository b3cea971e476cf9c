//! Answers `Ask::Finish`, for scripts and compiled resolvers alike.

use super::Caller;
use super::report::CallReport;
use super::wit_types::{
    ExtraGiven, FinishGiven, FinishTaken, ResolutionTaken, ResolveGiven, SiblingGiven,
};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::edits::SAVE_BASE_BYTES_MAX;
use rejoin_core::reconcile::answer::{Answer, Resolution, shown};
use rejoin_core::reconcile::question::{Question, UnfinishedSave};
use rejoin_core::reconcile::update::{StateView, TypeRefusal};

impl Caller<'_> {
    /// A packed script has no export for this: its `resolve` gets the documents as siblings, with an extra.
    pub(super) fn finish(
        &self,
        question: &Question,
        save: &UnfinishedSave,
    ) -> Result<CallReport, &'static str> {
        let resolve = self.plugin.resolve.as_ref().ok_or("resolver")?;
        let key = &question.key.bytes()[..];
        let params = &question.binding.params[..];
        let budget = self.granted(question, SAVE_BASE_BYTES_MAX);
        let ran = self.run(&budget, async |store, instance| {
            if let Some(finish) = &self.plugin.finish {
                let [merged, stored, from, to] = save.documents().map(|it| &it[..]);
                let finish =
                    instance.get_typed_func::<FinishGiven, FinishTaken>(&mut *store, finish)?;
                let given = (key, merged, stored, from, to, params);
                return Ok(finish.call_async(store, given).await?.0.map(Bytes::from));
            }
            let documents = save.documents().map(|it| Version::value(it.clone(), 0));
            let extra = ("finish", Bytes::new());
            let siblings = documents.each_ref().map(SiblingGiven::of);
            let given = (key, &siblings[..], &[ExtraGiven::new(&extra)][..], params);
            let resolve = instance
                .get_typed_func::<ResolveGiven, (ResolutionTaken,)>(&mut *store, resolve)?;
            Ok(match resolve.call_async(store, given).await?.0.into() {
                Resolution::Merged(finished) => Ok(finished),
                Resolution::KeepSiblings(why) => Err(why),
                Resolution::Deleted | Resolution::Pick(_) => Err("it has no `finish`".to_owned()),
            })
        });
        Ok(ran.report(|finished, fuel| {
            let view = match finished {
                Ok(value) => Ok(StateView {
                    value,
                    content_type: String::new(),
                }),
                Err(why) => Err(TypeRefusal {
                    code: "finish".to_owned(),
                    message: shown(&why),
                }),
            };
            Answer::Viewed { view, fuel }
        }))
    }
}

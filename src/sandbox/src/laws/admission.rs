//! What an upload, a binding and `rejoin plugin test` call: the cases, the check, the verdict.
//!
//! One verifier: the same bytes get the same verdict offline and at every node. Keeps nothing.
//!
//! Invariant: a plugin that is refused here has broken determinism, or has failed on a sample of its own author.

use super::bounds::{
    INTERPRETER_BYTES, LIVE_CASES_MAX, REACHED_SEEDS_MAX, SEARCH_FUEL, SEARCH_INTERPRETER_FUEL,
    SEARCH_SCRIPT_FUEL,
};
use super::case::{Case, CaseOrigin};
use super::check::{breaks_a_law, check, confirm, first_violation};
use super::editing::check_edits;
use super::effort::Effort;
use super::examiner::{
    Candidate, CheckAbort, Examiner, Frame, GuestRunner, PluginTraits, call_cost,
};
use super::operations::OperationCheck;
use super::operations::law::OperationLaw;
use super::report::LawReport;
use super::rng::SplitMix64;
use super::script_story::{PLAIN_KEY, ScriptStory};
use super::search::{Search, SearchOptions, SearchResult};
use super::wrapped::{check_fingerprint, check_with_editor};
use super::{generic, mutation};
use crate::guest::call_types::{EditRequest, TypeCall, UpdateDelta};
use crate::guest::{CallReport, ParamsError, Sample};
use crate::laws::report::Counterexample;
use crate::library::{Admitted, Library};
use crate::upload_error::UploadError;
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_core::metadata::grade::Grade;
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::Question;
use rejoin_core::reconcile::update::{TypeRefusal, Update};
use std::collections::BTreeSet;

/// Siblings that stand beside each other in a bucket: a key, and its values.
pub type LiveSet = (Bytes, Vec<Version>);

/// How a bucket is going to use a resolver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms {
    pub resolver: Binding,
    pub value_bytes_max: usize,
    /// The grade in the catalog, if there is one.
    pub grade_at_upload: Option<Grade>,
    /// The resolver is the bucket's type. Its operations are checked too, and `LawReport::type_refusal` has the verdict.
    pub is_typed: bool,
}

impl Terms {
    fn candidate(&self, admitted: &Admitted) -> Candidate {
        Candidate {
            digest: admitted.digest,
            fuel: self.resolver.fuel,
            value_bytes_max: self.value_bytes_max,
            is_resolver: true,
            is_validator: false,
            is_upcaster: admitted.is_upcaster,
            is_typed: self.is_typed && admitted.is_updater,
        }
    }

    fn cases(&self, live: Vec<LiveSet>) -> Vec<Case> {
        let case = |(key, siblings)| {
            Case::new(
                CaseOrigin::Live,
                key,
                self.resolver.params.clone(),
                siblings,
            )
        };
        live.into_iter()
            .take(LIVE_CASES_MAX)
            .filter_map(case)
            .collect()
    }
}

impl GuestRunner for Library {
    fn ask(&self, question: &Question) -> (Answer, u64) {
        self.turns.pass();
        priced(self.answer(question))
    }

    fn upgrade(&self, question: &Question, value: &Bytes) -> (Answer, u64) {
        self.turns.pass();
        priced(self.upgrade_value(question, value))
    }

    fn delta(
        &self,
        question: &Question,
        state: Option<&Bytes>,
        update: &Update,
    ) -> TypeCall<Result<UpdateDelta, TypeRefusal>> {
        self.turns.pass();
        Library::delta(self, question, state, update)
    }

    fn operations(&self, question: &Question) -> TypeCall<Vec<Bytes>> {
        self.turns.pass();
        Library::operations(self, question)
    }

    fn queries(&self, question: &Question) -> TypeCall<Vec<Bytes>> {
        self.turns.pass();
        Library::queries(self, question)
    }

    fn traits(&self, digest: Digest) -> PluginTraits {
        // Without the plugin, the first call ends the check.
        self.admitted(digest)
            .map(|admitted| PluginTraits {
                has_equality: admitted.has_equality,
                is_editor: admitted.is_editor,
                is_script: admitted.description.script.is_some(),
                declares_memory: admitted.description.limits.memory_bytes.is_some(),
            })
            .unwrap_or_default()
    }

    fn fingerprint(&self, question: &Question, value: &Bytes) -> TypeCall<Bytes> {
        self.turns.pass();
        Library::fingerprint(self, question, value)
    }

    fn edit(
        &self,
        question: &Question,
        state: Option<&Bytes>,
        request: EditRequest,
    ) -> TypeCall<Option<Bytes>> {
        self.turns.pass();
        Library::edit(self, question, state, request)
    }

    fn is_stopping(&self) -> bool {
        Library::is_stopping(self)
    }
}

fn priced(report: CallReport) -> (Answer, u64) {
    let cost = call_cost(report.start_fuel + report.fuel, report.memory_bytes);
    (report.answer, cost)
}

/// Grades a plugin that has just been admitted, on its author's samples and on cases of ours.
///
/// Blocks for seconds, and panics if it is called from an asynchronous task.
pub fn examine_upload(library: &Library, admitted: &Admitted) -> Result<LawReport, UploadError> {
    examine_upload_with(library, admitted, &SearchOptions::default())
}

/// The same with only some parts of the search.
pub fn examine_upload_with(
    library: &Library,
    admitted: &Admitted,
    options: &SearchOptions,
) -> Result<LawReport, UploadError> {
    let digest = admitted.digest;
    let samples = &admitted.description.samples;
    for (place, sample) in samples.iter().enumerate() {
        if let Some(message) = refusal(library, digest, &sample.params)? {
            let message = format!("sample {} has params that it refuses: {message}", place + 1);
            return Err(UploadError::Sample { message });
        }
    }
    let own = sampled(samples, |sample| sample.params.clone().into());
    let params = params_for_generic(library, digest, samples)?;
    let candidate = upload_candidate(admitted);
    let checked = check_fixed(
        library,
        admitted,
        &candidate,
        own,
        Vec::new(),
        params.clone(),
    )?;
    let mut all_params = Vec::from_iter(params);
    for sample in samples {
        if all_params.len() < 3 && !all_params.iter().any(|known| *known == sample.params) {
            all_params.push(sample.params.clone().into());
        }
    }
    let report = search(library, admitted, &candidate, &all_params, options, checked)?;
    Ok(with_stories(library, admitted, report))
}

/// The terms under which an upload is graded.
fn upload_candidate(admitted: &Admitted) -> Candidate {
    let fuel = admitted.description.limits.fuel_or_default();
    Candidate {
        digest: admitted.digest,
        fuel,
        value_bytes_max: VALUE_BYTES_MAX,
        is_resolver: admitted.roles.resolver,
        is_validator: admitted.roles.validator,
        is_upcaster: admitted.is_upcaster,
        is_typed: admitted.is_updater,
    }
}

/// Whether the report of a resolver's upload also holds for a bucket: it found nothing under the same terms, and the bucket's
/// siblings break no law. If not, `examine_binding` decides.
///
/// Blocks.
pub fn upload_covers_binding(
    library: &Library,
    upload: &LawReport,
    terms: &Terms,
    live: &[LiveSet],
) -> Result<bool, UploadError> {
    let admitted = library.admitted(terms.resolver.digest);
    let admitted = admitted.map_err(|failure| unchecked(failure.to_string()))?;
    let candidate = terms.candidate(&admitted);
    let tried = Candidate {
        is_validator: false,
        ..upload_candidate(&admitted)
    };
    let samples = &admitted.description.samples;
    if upload.digest != admitted.digest
        || upload.grade() != Some(Grade::Lawful)
        || candidate != tried
        || !terms.resolver.params.is_empty()
        || samples.iter().any(|sample| !sample.params.is_empty())
    {
        return Ok(false);
    }
    let cases = terms.cases(live.to_vec());
    let checked = library.turns.share(|| check(library, &candidate, cases));
    Ok(checked.map_err(aborted)?.failures.is_empty())
}

/// Grades a resolver under the terms of a bucket, also on siblings that stand there.
///
/// Blocks for seconds, and panics if it is called from an asynchronous task.
pub fn examine_binding(
    library: &Library,
    terms: &Terms,
    live: Vec<LiveSet>,
) -> Result<LawReport, UploadError> {
    let digest = terms.resolver.digest;
    let admitted = library.admitted(digest);
    let admitted = admitted.map_err(|failure| unchecked(failure.to_string()))?;
    let checked = check_terms(library, &admitted, terms, live)?;
    let params = terms.resolver.params.clone();
    if params.is_empty() && terms.grade_at_upload == Some(Grade::Lawful) {
        // The upload made this very search, and found nothing.
        return Ok(with_stories(library, &admitted, checked.report));
    }
    let candidate = terms.candidate(&admitted);
    let options = SearchOptions::default();
    let report = search(library, &admitted, &candidate, &[params], &options, checked)?;
    Ok(with_stories(library, &admitted, report))
}

/// Retells each counterexample of a script as calls of its `merge`.
fn with_stories(library: &Library, admitted: &Admitted, mut report: LawReport) -> LawReport {
    let Some(place) = &admitted.description.script else {
        return report;
    };
    for failure in &mut report.failures {
        let mut story = ScriptStory {
            law: failure.law,
            place: place.clone(),
            key: failure.frame.key.clone(),
            calls: None,
            rule: admitted.description.script_rule.clone(),
        };
        // Most faults do not depend on the key, which would only distract.
        for key in [Bytes::from_static(PLAIN_KEY), failure.frame.key.clone()] {
            let examiner = Examiner::new(library, failure.candidate.clone());
            let frame = Frame {
                key,
                ..failure.frame.clone()
            };
            if story.calls.is_none() {
                library
                    .turns
                    .share(|| story.retell(examiner, &frame, &failure.siblings));
                story.key = frame.key;
            }
        }
        failure.story = Some(story);
    }
    // One fault of `merge` can break several laws of a list. The one that decides the grade stays.
    report.failures.sort_by_key(Counterexample::cap);
    let mut named = BTreeSet::new();
    report
        .failures
        .retain(|failure| named.insert(failure.named_law()));
    report
}

/// The same without the search, which takes most of the time. For measuring what the rest finds.
pub fn examine_without_search(
    library: &Library,
    admitted: &Admitted,
    terms: &Terms,
) -> Result<LawReport, UploadError> {
    Ok(check_terms(library, admitted, terms, Vec::new())?.report)
}

/// What is known before the search.
struct FixedCheck {
    report: LawReport,
    /// States that a data type's operations lead to, from which the search starts too.
    seeds: Vec<Case>,
}

fn check_terms(
    library: &Library,
    admitted: &Admitted,
    terms: &Terms,
    live: Vec<LiveSet>,
) -> Result<FixedCheck, UploadError> {
    let params = terms.resolver.params.clone();
    // What its author tried with other params is a case of ours here.
    let mut own = sampled(&admitted.description.samples, |_| params.clone());
    for case in &mut own {
        if let CaseOrigin::Sample(place) = case.origin
            && admitted.description.samples[place].params != params
        {
            case.origin = CaseOrigin::Mutated;
        }
    }
    let candidate = terms.candidate(admitted);
    check_fixed(
        library,
        admitted,
        &candidate,
        own,
        terms.cases(live),
        Some(params),
    )
}

/// Checks editing histories and the operations of a data type, and then the resolver on fixed cases. `params` are for the cases that we make.
fn check_fixed(
    library: &Library,
    admitted: &Admitted,
    candidate: &Candidate,
    own: Vec<Case>,
    mut live: Vec<Case>,
    params: Option<Bytes>,
) -> Result<FixedCheck, UploadError> {
    let mut effort = effort(admitted, params.as_slice());
    let checked = library.turns.share(|| {
        // A counterexample that was found at packing is the first sample.
        if effort.sees_only_values
            && candidate.is_resolver
            && let Some(first) = own.first()
            && breaks_a_law(library, candidate, first)?
        {
            effort.cut_short();
        }
        let mut operations = None;
        let mut seeds = Vec::new();
        let key = own.first().map(|case| case.key.clone()).unwrap_or_default();
        let frame = params
            .clone()
            .filter(|_| admitted.is_editor)
            .map(|params| Frame {
                key: key.clone(),
                params,
                ancestor: None,
            });
        let edits = frame
            .map(|frame| check_edits(library, candidate, frame))
            .transpose()?;
        if candidate.is_typed
            && !edits.as_ref().is_some_and(|edits| edits.takes_updates)
            && let Some(params) = params.clone()
        {
            let laws = claimed_laws(admitted);
            let checked =
                OperationCheck::new(library, candidate, key, params, laws, &effort).run()?;
            seeds.extend(
                checked
                    .reached
                    .iter()
                    .rev()
                    .take(REACHED_SEEDS_MAX)
                    .cloned(),
            );
            live.extend(checked.reached);
            operations = Some((checked.report, checked.fuels));
        }
        let mut report = match edits {
            Some(edits) => check_with_editor(library, candidate, edits, own, live)?,
            None => {
                let real = [&own[..], &live].concat();
                let mut report = check(
                    library,
                    candidate,
                    all_cases(admitted, &effort, own, live, params),
                )?;
                check_fingerprint(library, candidate, &real, &mut report)?;
                report
            }
        };
        report.declared_fuel = admitted.description.limits.fuel;
        report.script_warnings = admitted.description.warnings.clone();
        report.sight = admitted.description.sight;
        if let Some((operations, fuels)) = operations {
            report.operations = Some(operations);
            report.fuels.extend(fuels);
            report.fuels.sort_unstable();
        }
        Ok(FixedCheck { report, seeds })
    });
    checked.map_err(aborted)
}

/// Tries the laws on siblings from live traffic alone, within a small budget. `None` also if this node cannot run the plugin now.
///
/// Blocks.
pub fn examine_live(
    library: &Library,
    terms: &Terms,
    live: Vec<LiveSet>,
) -> Option<Counterexample> {
    let candidate = terms.candidate(&library.admitted(terms.resolver.digest).ok()?);
    library
        .turns
        .share(|| first_violation(library, &candidate, &terms.cases(live)))
        .ok()?
}

fn sampled(samples: &[Sample], params: impl Fn(&Sample) -> Bytes) -> Vec<Case> {
    let case = |(place, sample): (usize, &Sample)| {
        let (key, siblings) = (sample.key.clone().into(), sample.siblings.clone());
        Some(Case {
            ancestor: sample.ancestor.clone(),
            ..Case::new(CaseOrigin::Sample(place), key, params(sample), siblings)?
        })
    };
    samples.iter().enumerate().filter_map(case).collect()
}

/// The author's first, then the operator's, then ours.
fn all_cases(
    admitted: &Admitted,
    effort: &Effort,
    own: Vec<Case>,
    live: Vec<Case>,
    generic_params: Option<Bytes>,
) -> Vec<Case> {
    let mut rng = SplitMix64::of(admitted.digest);
    let mut mutated = mutation::cases(&own, effort.mutated_cases, &mut rng);
    if admitted.description.is_three_way {
        let cases = own.iter().chain(&mutated).enumerate();
        let three_way: Vec<Case> = cases
            .map(|(index, case)| case.descending_from(index))
            .collect();
        mutated.extend(three_way);
    }
    let generic = generic_params.map(|params| generic::cases(&params));
    let mut seen = BTreeSet::new();
    let is_new = |case: &Case| {
        let mut values = Vec::from_iter(case.siblings.iter().filter_map(Version::bytes).cloned());
        values.sort();
        !effort.sees_only_values || seen.insert((case.key.clone(), case.ancestor.clone(), values))
    };
    own.into_iter()
        .chain(live)
        .chain(mutated)
        .chain(generic.unwrap_or_default())
        .filter(is_new)
        .collect()
}

fn effort(admitted: &Admitted, all_params: &[Bytes]) -> Effort {
    let has_params = all_params.iter().any(|params| !params.is_empty());
    Effort::new(admitted.description.script_sizes.as_deref(), has_params)
}

/// None if possible, else those of a sample: a plugin may need some.
fn params_for_generic(
    library: &Library,
    digest: Digest,
    samples: &[Sample],
) -> Result<Option<Bytes>, UploadError> {
    match (refusal(library, digest, b""), samples.first()) {
        (Ok(None), _) => Ok(Some(Bytes::new())),
        (Ok(Some(_)), None) => Ok(None),
        (Ok(Some(_)) | Err(UploadError::CheckParams { .. }), Some(sample)) => {
            Ok(Some(sample.params.clone().into()))
        }
        (Err(error), _) => Err(error),
    }
}

/// Why a plugin does not take these params.
fn refusal(
    library: &Library,
    digest: Digest,
    params: &[u8],
) -> Result<Option<String>, UploadError> {
    match library.check_params(digest, params) {
        Ok(()) => Ok(None),
        Err(ParamsError::Refused { message, .. }) => Ok(Some(message)),
        Err(ParamsError::Failed(failure)) if failure.is_deterministic() => {
            Err(UploadError::CheckParams { failure })
        }
        Err(ParamsError::Failed(failure)) => Err(unchecked(failure.to_string())),
    }
}

/// Searches under each of these params, unless the fixed cases have settled that the resolver is not lawful.
fn search(
    library: &Library,
    admitted: &Admitted,
    candidate: &Candidate,
    all_params: &[Bytes],
    options: &SearchOptions,
    checked: FixedCheck,
) -> Result<LawReport, UploadError> {
    let FixedCheck {
        mut report,
        mut seeds,
    } = checked;
    if !candidate.is_resolver || all_params.is_empty() || report.grade() != Some(Grade::Lawful) {
        return Ok(report);
    }
    // Generated bytes could only give warnings, which is not worth compiling a large library a second time.
    if admitted.is_editor {
        return Ok(report);
    }
    let plugin = library
        .instrumented(candidate.digest)
        .map_err(|error| unchecked(error.to_string()))?;
    let mut fuel = match (&admitted.description.script, admitted.size_bytes) {
        (Some(_), _) => SEARCH_SCRIPT_FUEL / effort(admitted, all_params).search_share,
        (None, ..INTERPRETER_BYTES) => SEARCH_FUEL,
        (None, _) => SEARCH_INTERPRETER_FUEL,
    };
    for params in all_params {
        let mut samples = sampled(&admitted.description.samples, |_| params.clone());
        samples.append(&mut seeds); // They were reached under the first params.
        let search = Search::new(library, &plugin, admitted, options, candidate.is_typed);
        let SearchResult {
            coverage,
            suspects,
            has_excused,
        } = library
            .turns
            .share(|| search.run(samples, generic::cases(params), fuel))
            .map_err(aborted)?;
        report.needs_typed_bucket |= has_excused;
        report.cases_run += coverage.cases;
        report.cases_total += coverage.cases;
        report.coverage.get_or_insert(coverage);
        for suspect in &suspects {
            if let Some(found) = library
                .turns
                .share(|| confirm(library, candidate, suspect))
                .map_err(aborted)?
            {
                report.failures.push(found);
                return Ok(report);
            }
        }
        fuel /= 3; // A bucket that uses further params gets a full search when it is bound.
    }
    Ok(report)
}

fn aborted(abort: CheckAbort) -> UploadError {
    unchecked(match abort {
        CheckAbort::Host(failure) => failure.to_string(),
        CheckAbort::Spent => "the budget was spent".to_owned(),
        CheckAbort::Stopped => "the node is going down".to_owned(),
    })
}

fn unchecked(message: String) -> UploadError {
    UploadError::LawsUnchecked { message }
}

/// The refusal of a plugin without a grade; none for every other.
pub fn refused(report: &LawReport) -> Option<UploadError> {
    if report.grade().is_some() {
        return None;
    }
    let failure = report.decisive()?;
    let message = failure.to_string();
    Some(match super::law::Law::Deterministic == failure.law {
        true => UploadError::Unlawful { message },
        false => UploadError::Sample { message },
    })
}

/// The laws that a type is checked for.
fn claimed_laws(admitted: &Admitted) -> Vec<OperationLaw> {
    let is_claimed = |law: &OperationLaw| match law {
        OperationLaw::WholeState => admitted.description.is_delta_whole,
        OperationLaw::Serial => admitted.description.is_serial,
        OperationLaw::Query => admitted.has_queries,
        _ => true,
    };
    OperationLaw::ALL.into_iter().filter(is_claimed).collect()
}

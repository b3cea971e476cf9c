//! `rejoin plugin test`: what an upload would say, without a server, and the author's own fixtures.
//!
//! Form, compilation, description, samples and laws are checked by the code of the node (`sandbox::laws::admission`).
//!
//! Invariant: exit status 0 means that a node takes the plugin, that it keeps the laws that it claims, that it may be a
//! bucket's type if it has operations, and that every fixture gave what it expects.

use super::fixtures::{self, binding};
use super::list::role_names;
use super::manifest::Manifest;
use super::offline::{OfflineLibrary, script_name};
use super::unit_test::{UnitTest, render};
use super::{build, freshness};
use crate::arguments::TestPlugin;
use crate::input::plugin_input;
use crate::output::{Format, each, lines};
use crate::plugin_names::short;
use crate::progress::ProgressLine;
use crate::readable::{amount, duration, size};
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::bucket::Scaling;
use rejoin_core::limits::{PLUGIN_BYTES_DEFAULT, VALUE_BYTES_MAX};
use rejoin_core::metadata::grade::Grade;
use rejoin_sandbox::fixtures::FixtureResult;
use rejoin_sandbox::guest::Laws;
use rejoin_sandbox::laws::admission::{Terms, examine_binding, examine_upload, refused};
use rejoin_sandbox::laws::editing::report::EditCoverage;
use rejoin_sandbox::laws::equation::Equation;
use rejoin_sandbox::laws::evidence::Evidence;
use rejoin_sandbox::laws::operations::report::{FailedHistory, TypeGrade};
use rejoin_sandbox::laws::report::{Counterexample, LawReport, SearchCoverage};
use rejoin_sandbox::library::{Admitted, Library};
use rejoin_sandbox::upload_error::UploadError;
use rejoin_sandbox::{call_log, cases};
use rejoin_system::supervisor::blocking;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A library with the limits that the arguments name.
pub fn library(test: &TestPlugin) -> anyhow::Result<OfflineLibrary> {
    let bytes_max = test
        .plugin_bytes_max
        .map_or(Ok(PLUGIN_BYTES_DEFAULT), usize::try_from)?;
    OfflineLibrary::open(bytes_max)
}

pub async fn run(
    test: &TestPlugin,
    offline: &OfflineLibrary,
    format: Format,
) -> anyhow::Result<()> {
    let mut own = OwnOutput::default();
    let outcome = check(test, offline, &mut own, format).await;
    // A test that gets as far as its report has moved this into it.
    if !own.log.is_empty() || !own.cases.is_empty() {
        format.print(&own);
    }
    outcome
}

pub fn fixtures_folder(test: &TestPlugin) -> PathBuf {
    match &test.fixtures {
        Some(folder) => folder.clone(),
        None if test.path.is_dir() => test.path.join("fixtures"),
        None => test.path.with_file_name("fixtures"),
    }
}

async fn check(
    test: &TestPlugin,
    offline: &OfflineLibrary,
    own: &mut OwnOutput,
    format: Format,
) -> anyhow::Result<()> {
    let file = locate(&test.path)?;
    let is_script = script_name(&file).is_some();
    if !test.path.is_dir() {
        freshness::warn_if_stale(&file);
    } else if freshness::is_stale(&test.path) {
        errln!("the sources have changed since the last build; building again");
        build::refresh(&test.path, format).await?;
    }
    let mut progress = ProgressLine::new(format);
    let started = Instant::now();
    let admitted = progress
        .counting("compiling", offline.admit_logged(&file, &mut own.log))
        .await?;
    let compiled_in = started.elapsed();
    own.cases = tokio::task::block_in_place(|| cases::run(&offline.library, &admitted))?;
    judge_cases(&own.cases)?;
    let params = match &test.params {
        Some(file) => plugin_input(file)?,
        None => Bytes::new(),
    };
    progress.show("checking the laws");
    let laws = {
        let library = Arc::clone(&offline.library);
        let (admitted, test, params) = (admitted.clone(), test.clone(), params.clone());
        // On another thread, so that a signal can end `--watch` meanwhile.
        blocking("a law check", move || {
            examine(&library, &admitted, &test, &params)
        })
        .await??
    };
    drop(progress);
    let description = &admitted.description;
    if description.samples_ignored > 0 {
        errln!(
            "warning: only the first {} samples are used; {} more are ignored",
            description.samples.len(),
            description.samples_ignored
        );
    }
    let folder = fixtures_folder(test);
    if test.fixtures.is_some() {
        anyhow::ensure!(folder.is_dir(), "there is no folder {}", folder.display());
    }
    let fuel = test.fuel.unwrap_or_else(|| laws.fuel_granted());
    let mut plugin = binding(admitted.digest, params, Some(fuel));
    plugin.scaling = match test.fuel {
        None => Scaling::FuelAndMemory,
        Some(_) => Scaling::Memory,
    };
    let tried = fixtures::files(&folder)?;
    let tried = tried.iter();
    let tried = tried.map(|file| fixtures::try_file(&offline.library, &admitted, &plugin, file));
    let fixtures = tried.collect::<Result<_, _>>()?;
    keep_evidence(&laws, test.evidence.as_deref())?;
    let trials = Trials {
        compiled_in,
        fuel,
        failures: failure_views(&offline.library, &admitted, &laws, &test.path),
        histories: history_views(&offline.library, &laws),
        fixtures,
        own: std::mem::take(own),
    };
    let view = TestView::new(&laws, &admitted, trials);
    format.print(&view);
    let is_brief = is_script && format == Format::Text;
    verdict(&laws, admitted.description.laws, &view.fixtures, is_brief)
}

fn judge_cases(cases: &[FixtureResult]) -> Result<(), UploadError> {
    let failed = cases.iter().filter(|case| case.failure.is_some()).count();
    if failed > 0 {
        let message = format!("{failed} of {} cases failed", cases.len());
        return Err(UploadError::Script { message });
    }
    Ok(())
}

fn failure_views(
    library: &Library,
    admitted: &Admitted,
    laws: &LawReport,
    project: &Path,
) -> Vec<FailureView> {
    // A native test calls `resolve` alone, without the upcaster, and compares bytes.
    let manifest = Manifest::read(project)
        .ok()
        .filter(|_| !admitted.is_upcaster && !admitted.has_equality);
    each(&laws.failures, |failure| {
        let unit_test = manifest.as_ref().and_then(|manifest| {
            let equation = Equation::of(library, failure)?;
            render(manifest.language().ok()?, &manifest.world, &equation)
        });
        FailureView::new(
            failure,
            unit_test,
            call_log::of_counterexample(library, failure),
        )
    })
}

fn history_views(library: &Library, laws: &LawReport) -> Vec<HistoryView> {
    laws.operations
        .iter()
        .flat_map(|report| report.failures.iter().zip(&report.evidence))
        .map(|(failure, evidence)| {
            HistoryView::new(
                failure,
                call_log::of_history(library, laws.digest, evidence),
            )
        })
        .collect()
}

/// As for an upload; with params or fuel of its own, as for a bucket that grants them.
fn examine(
    library: &Library,
    admitted: &Admitted,
    test: &TestPlugin,
    params: &Bytes,
) -> anyhow::Result<LawReport> {
    let report = examine_upload(library, admitted)?;
    let is_plain = test.params.is_none() && test.fuel.is_none();
    if is_plain || !admitted.roles.resolver || refused(&report).is_some() {
        return Ok(report);
    }
    library.check_params(admitted.digest, params)?;
    let terms = Terms {
        resolver: binding(
            admitted.digest,
            params.clone(),
            Some(test.fuel.unwrap_or_else(|| report.fuel_granted())),
        ),
        grade_at_upload: report.grade(),
        is_typed: admitted.is_updater,
        value_bytes_max: VALUE_BYTES_MAX,
    };
    Ok(examine_binding(library, &terms, Vec::new())?)
}

/// The plugin's file.
fn locate(path: &Path) -> anyhow::Result<PathBuf> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let file = path.join("rejoin-plugin.toml");
    let text = rejoin_system::text::read(&file).with_context(|| {
        format!(
            "{} is not a plugin project: reading {}",
            path.display(),
            file.display()
        )
    })?;
    #[derive(Deserialize)]
    struct Project {
        name: String,
    }
    let project: Project = toml::from_str(&text).with_context(|| file.display().to_string())?;
    let built = path.join("build").join(format!("{}.wasm", project.name));
    anyhow::ensure!(
        built.is_file(),
        "there is no {}; build it first with `rejoin plugin build {}`",
        built.display(),
        path.display()
    );
    Ok(built)
}

fn keep_evidence(report: &LawReport, folder: Option<&Path>) -> anyhow::Result<()> {
    let Some(folder) = folder else {
        return Ok(());
    };
    std::fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
    for evidence in Evidence::files(report) {
        let file = folder.join(evidence.name);
        std::fs::write(&file, evidence.json)
            .with_context(|| format!("writing {}", file.display()))?;
        errln!("evidence: {}", file.display());
    }
    Ok(())
}

/// What the command has measured and tried beside the law check.
struct Trials {
    compiled_in: Duration,
    fuel: u64,
    failures: Vec<FailureView>,
    histories: Vec<HistoryView>,
    fixtures: Vec<FixtureResult>,
    own: OwnOutput,
}

/// What is known before the law check, and is shown even if the test ends there.
#[derive(Default, Serialize)]
struct OwnOutput {
    /// Of a script's top level and examples.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    log: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    cases: Vec<FixtureResult>,
}

views! {
    struct TestView from (report: &LawReport, admitted: &Admitted, trials: Trials) {
        digest: String = admitted.digest.to_string(),
        name: String = admitted.description.name.clone(),
        version: String = admitted.description.version.clone(),
        is_resolver: bool = admitted.roles.resolver,
        is_validator: bool = admitted.roles.validator,
        #[serde(skip)]
        roles: Vec<&'static str> = role_names(admitted.roles),
        size_bytes: usize = admitted.size_bytes,
        native_bytes: usize = admitted.native_bytes,
        compiled_in_ms: u128 = trials.compiled_in.as_millis(),
        grade: Option<u8> = grade(report).map(Grade::number),
        refused: Option<String> = refused(report).map(|error| error.to_string()),
        finding: Option<String> = report.finding(),
        cases_run: u64,
        cases_total: u64,
        search: Option<SearchCoverage> = report.coverage,
        fuel_median: u64 = report.fuel_median(),
        fuel_most: u64 = report.fuel_most(),
        fuel_granted: u64 = trials.fuel,
        failures: Vec<FailureView> = trials.failures,
        fixtures: Vec<FixtureResult> = trials.fixtures,
        #[serde(flatten)]
        own: OwnOutput = trials.own,
        #[serde(skip_serializing_if = "Option::is_none")]
        type_grade: Option<&'static str> = report.type_grade().map(TypeGrade::name),
        #[serde(skip_serializing_if = "Vec::is_empty")]
        failed_histories: Vec<HistoryView> = trials.histories,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        remarks: Vec<String> = report.remarks(),
        #[serde(skip_serializing_if = "Option::is_none")]
        edits: Option<EditCoverage> = report.edits,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        mutated_failures: Vec<WarningView> = each(&report.warnings, WarningView::new),
    }

    struct WarningView from (warning: &Counterexample) {
        law: &'static str = warning.law.name(),
        message: String = warning.to_string(),
        evidence: Evidence = Evidence::of_warning(warning),
    }

    struct HistoryView from (failure: &FailedHistory, log: Vec<String>) {
        law: &'static str = failure.law.name(),
        steps: Vec<String>,
        problem: String,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        log: Vec<String> = log,
        #[serde(skip)]
        story: String = format!("{failure:#}"),
    }

    struct FailureView from (failure: &Counterexample, unit_test: Option<UnitTest>, log: Vec<String>) {
        law: &'static str = failure.named_law().name(),
        message: String = failure.to_string(),
        evidence: Evidence = Evidence::of(failure),
        unit_test: Option<UnitTest> = unit_test,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        log: Vec<String> = log,
        #[serde(skip)]
        story: String = format!("{failure:#}"),
    }
}

impl Display for TestView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (digest, roles) = (short(&self.digest), self.roles.join("+"));
        writeln!(
            f,
            "{}@{} ({digest}): {roles}, {}, compiled in {}",
            self.name,
            self.version,
            size(self.size_bytes as u64),
            duration(self.compiled_in_ms as u64)
        )?;
        self.own.fmt(f)?;
        write_results(f, "fixture", &self.fixtures)?;
        for failure in &self.failures {
            writeln!(f, "laws: {}", failure.story)?;
            lines(f, "  log: ", &failure.log)?;
        }
        let mut failures = self.failures.iter();
        if let Some(test) = failures.find_map(|failure| failure.unit_test.as_ref()) {
            writeln!(
                f,
                "laws: to reproduce it, append this to {} and run `{}`:\n\n{}",
                test.file, test.command, test.code
            )?;
        }
        if let Some(grade) = self.grade.and_then(Grade::from_number) {
            let (number, name) = (grade.number(), grade.name());
            let (run, total) = (self.cases_run, self.cases_total);
            writeln!(f, "laws: grade {number} ({name}) on {run} of {total} cases")?;
            if self.failures.is_empty() && grade < Grade::Lawful {
                writeln!(f, "laws: {}", self.finding.as_deref().unwrap_or_default())?;
            }
        }
        for history in &self.failed_histories {
            writeln!(f, "type: {}", history.story)?;
            lines(f, "  log: ", &history.log)?;
        }
        for remark in &self.remarks {
            writeln!(f, "{remark}")?;
        }
        if let Some(coverage) = self.search {
            writeln!(f, "search: {coverage}")?;
        }
        let fuel = [self.fuel_median, self.fuel_most, self.fuel_granted];
        let [median, most, granted] = fuel.map(|fuel| amount(fuel as f64));
        writeln!(
            f,
            "fuel per call: median {median}, at most {most}, limit {granted}"
        )
    }
}

impl Display for OwnOutput {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        lines(f, "log: ", &self.log)?;
        write_results(f, "case", &self.cases)
    }
}

fn write_results(f: &mut Formatter<'_>, kind: &str, results: &[FixtureResult]) -> fmt::Result {
    for FixtureResult {
        name, failure, log, ..
    } in results
    {
        match failure {
            None => writeln!(f, "{kind} {name}: ok")?,
            Some(failure) => writeln!(f, "{kind} {name}: FAILED: {failure}")?,
        }
        lines(f, "  log: ", log)?;
    }
    Ok(())
}

/// With `is_brief`, the error only names a finding that the report has printed.
fn verdict(
    report: &LawReport,
    claims: Laws,
    fixtures: &[FixtureResult],
    is_brief: bool,
) -> anyhow::Result<()> {
    let brief = is_brief.then(|| match report.decisive() {
        Some(failure) => format!("not {}; see above", failure.named_law().name()),
        None => "see above".to_owned(),
    });
    if let Some(mut error) = refused(report) {
        if let (UploadError::Sample { message } | UploadError::Unlawful { message }, Some(brief)) =
            (&mut error, brief)
        {
            *message = brief;
        }
        return Err(error.into());
    }
    let failed = fixtures.iter().filter(|fixture| fixture.failure.is_some());
    let failed = failed.count();
    anyhow::ensure!(
        failed == 0,
        "P053 {failed} of {} fixtures failed; fix the plugin or the fixtures",
        fixtures.len()
    );
    if report.type_grade() == Some(TypeGrade::Unfit) {
        let is_printed = report
            .operations
            .as_ref()
            .is_some_and(|operations| operations.unchecked.is_none());
        let refusal = brief
            .filter(|_| is_printed)
            .or_else(|| report.type_refusal(false))
            .unwrap_or_default();
        anyhow::bail!("P072 the plugin has operations, but may not be a bucket's type: {refusal}");
    }
    let claimed = claimed(claims);
    match grade(report) {
        Some(found) if found < claimed => anyhow::bail!(
            "P072 the plugin claims the laws of grade {} and has grade {}: {}",
            claimed.number(),
            found.number(),
            brief.or_else(|| report.finding()).unwrap_or_default()
        ),
        _ => Ok(()),
    }
}

/// None for a plugin that is no resolver.
fn grade(report: &LawReport) -> Option<Grade> {
    report.grade().filter(|_| report.is_resolver)
}

/// The grade that a plugin's own claims amount to.
fn claimed(laws: Laws) -> Grade {
    match (laws.commutative, laws.associative && laws.idempotent) {
        (true, true) => Grade::Lawful,
        (true, false) => Grade::Commutative,
        (false, _) => Grade::Deterministic,
    }
}

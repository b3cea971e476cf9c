//! What a plugin logs during a few calls, for its author.
//!
//! The law check keeps no logs. Those of a counterexample come from replaying it.
//!
//! Invariant: a log holds at most `LINES_MAX` of the plugin's lines, and says how many more there were.

use crate::guest::GuestLog;
use crate::guest::call_types::{EditRequest, TypeCall, UpdateDelta};
use crate::laws::evidence::Evidence;
use crate::laws::examiner::{GuestRunner, PluginTraits};
use crate::laws::operations::evidence::HistoryEvidence;
use crate::laws::report::Counterexample;
use crate::laws::written::EvidenceFile;
use crate::library::Library;
use bytes::Bytes;
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::Question;
use rejoin_core::reconcile::update::{TypeRefusal, Update};
use std::cell::RefCell;

/// About one screen.
const LINES_MAX: usize = 48;

#[derive(Default)]
pub(crate) struct CallLog {
    lines: Vec<String>,
    dropped: u64,
}

impl CallLog {
    pub fn add(&mut self, log: GuestLog) {
        self.lines
            .extend(log.lines.into_iter().map(|line| line.text));
        self.dropped += log.dropped + self.lines.len().saturating_sub(LINES_MAX) as u64;
        self.lines.truncate(LINES_MAX);
    }

    pub fn into_lines(mut self) -> Vec<String> {
        if self.dropped > 0 {
            self.lines
                .push(format!("({} more not shown)", self.dropped));
        }
        self.lines
    }
}

/// What the calls of a counterexample log. Blocks.
pub fn of_counterexample(library: &Library, found: &Counterexample) -> Vec<String> {
    record(library, |runner| {
        Evidence::of(found).replay(runner, found.candidate.digest)
    })
}

/// The same for the evidence of a data type's failed history.
pub fn of_history(library: &Library, plugin: Digest, evidence: &EvidenceFile) -> Vec<String> {
    match HistoryEvidence::from_json(&evidence.json) {
        Some(Ok(history)) => record(library, |runner| history.replay(runner, plugin)),
        _ => Vec::new(),
    }
}

/// The replay's outcome is dropped, because the check has reported it.
fn record<T>(library: &Library, replay: impl FnOnce(&dyn GuestRunner) -> T) -> Vec<String> {
    let runner = LoggingRunner {
        library,
        log: RefCell::default(),
    };
    replay(&runner);
    runner.log.into_inner().into_lines()
}

struct LoggingRunner<'a> {
    library: &'a Library,
    log: RefCell<CallLog>,
}

impl GuestRunner for LoggingRunner<'_> {
    fn ask(&self, question: &Question) -> (Answer, u64) {
        let report = self.library.answer(question);
        self.log.borrow_mut().add(report.log);
        (report.answer, report.fuel)
    }

    fn upgrade(&self, question: &Question, value: &Bytes) -> (Answer, u64) {
        let report = self.library.upgrade_value(question, value);
        self.log.borrow_mut().add(report.log);
        (report.answer, report.fuel)
    }

    fn delta(
        &self,
        question: &Question,
        state: Option<&Bytes>,
        update: &Update,
    ) -> TypeCall<Result<UpdateDelta, TypeRefusal>> {
        self.library.call_type(question, |caller| {
            caller.delta(state, update, |log| self.log.borrow_mut().add(log))
        })
    }

    fn operations(&self, question: &Question) -> TypeCall<Vec<Bytes>> {
        self.library.operations(question)
    }

    fn queries(&self, question: &Question) -> TypeCall<Vec<Bytes>> {
        self.library.queries(question)
    }

    fn traits(&self, digest: Digest) -> PluginTraits {
        self.library.traits(digest)
    }

    fn fingerprint(&self, question: &Question, value: &Bytes) -> TypeCall<Bytes> {
        self.library.fingerprint(question, value)
    }

    fn edit(
        &self,
        question: &Question,
        state: Option<&Bytes>,
        request: EditRequest,
    ) -> TypeCall<Option<Bytes>> {
        self.library.edit(question, state, request)
    }
}

//! Calls the guests of this node, measures the calls, and keeps their logs.
//!
//! The workers run and isolate guests; this module reports on them.
//!
//! Invariant: the result of every call is counted once, under its bucket and its plugin.

pub mod meter;
pub mod plugin_log;
pub(crate) mod rpc;
pub mod sampler;

use crate::runtime::clock::Clock;
use meter::{Measured, Meter};
use plugin_log::PluginLog;
use rejoin_core::limits::versions::TRIALS_MAX;
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_core::reconcile::question::{Ask, Question, Sender};
use rejoin_sandbox::guest::CallReport;
use rejoin_sandbox::workers::{Tenant, Workers, WorkersStatus};
use sampler::Sampler;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, watch};

const LOST_ANCESTOR: &str = "the bucket no longer has the value that these were made from, so a merge could undo a removal; merge them yourself and put with this context, or use a bucket with `--edits`";

/// The guests of one node.
pub struct Guests {
    workers: Arc<Workers>,
    loaded: watch::Receiver<BTreeSet<Digest>>,
    clock: Clock,
    pub(crate) sampler: Sampler,
    /// Held to add one report or to read all; nothing is awaited meanwhile.
    meter: Mutex<Meter>,
    /// Likewise.
    journal: Mutex<PluginLog>,
    /// Permits for trials and dry runs.
    pub trials: Semaphore,
    /// The lock that allows one replay at a time.
    pub replay: Arc<tokio::sync::Mutex<()>>,
}

impl Guests {
    pub fn new(
        workers: Arc<Workers>,
        loaded: watch::Receiver<BTreeSet<Digest>>,
        clock: Clock,
        sampler: Sampler,
    ) -> Self {
        Self {
            sampler,
            workers,
            loaded,
            clock,
            meter: Mutex::default(),
            journal: Mutex::default(),
            trials: Semaphore::new(TRIALS_MAX),
            replay: Arc::default(),
        }
    }

    /// Calls a guest, with a timeout.
    pub async fn ask(&self, sender: Option<Sender>, question: Question, timeout_ms: u64) -> Answer {
        let deadline = Instant::now() + Duration::from_millis(timeout_ms);
        self.await_plugin(question.binding.digest, timeout_ms).await;
        if let Some(answer) = self.without_ancestor(&question) {
            self.sampler.merges_without_ancestor.fetch_add(1, Relaxed);
            return answer;
        }
        let (tenant, role) = (Tenant::of(&question), role(&question));
        let key = question.key.clone();
        let audited = self.sampler.on_question(&question);
        let report = self.workers.ask_for(sender, question, Some(deadline)).await;
        lock(&self.meter).on_report(&tenant, role, &report);
        self.note(&tenant, &report);
        if let Answer::Failed(failure) = &report.answer {
            tracing::debug!(%key, %failure, "a plugin call failed");
        }
        self.sampler.on_answer(key, audited, &report.answer);
        report.answer
    }

    /// Not in the sandbox, because the audit of another node's merge has to get the plugin's own answer.
    pub(super) fn without_ancestor(&self, question: &Question) -> Option<Answer> {
        let is_lost =
            question.has_lost_ancestor() && self.workers.takes_ancestor(question.binding.digest);
        is_lost.then(|| Answer::Resolved {
            resolution: Resolution::KeepSiblings(LOST_ANCESTOR.to_owned()),
            fuel: 0,
        })
    }

    /// Waits while the plugin is fetched or compiled. The last quarter of the time is left for the call, or for saying why it fails.
    async fn await_plugin(&self, digest: Digest, timeout_ms: u64) {
        if !self.loaded.borrow().contains(&digest) {
            let mut loaded = self.loaded.clone();
            let is_loaded = async { loaded.wait_for(|all| all.contains(&digest)).await.is_ok() };
            let wait = Duration::from_millis(timeout_ms - timeout_ms / 4);
            drop(Box::pin(tokio::time::timeout(wait, is_loaded)).await);
        }
    }

    /// The workers, for calling an unbound plugin; such calls are not counted.
    pub fn workers(&self) -> &Workers {
        &self.workers
    }

    fn note(&self, tenant: &Tenant, report: &CallReport) {
        let now_ms = self.clock.now().wall_ms;
        lock(&self.journal).on_report(now_ms, tenant, report);
    }

    /// The measurements by bucket and plugin. Drops the entries of those that no longer exist.
    pub fn measured(&self, is_there: impl Fn(&Tenant) -> bool) -> Vec<Measured> {
        lock(&self.meter).read(is_there)
    }

    pub fn status(&self) -> WorkersStatus {
        self.workers.status()
    }

    /// What a plugin has logged here, the latest last.
    pub fn log(&self, plugin: Digest, lines_max: usize) -> Vec<plugin_log::PluginLogLine> {
        lock(&self.journal).of(plugin, lines_max)
    }
}

/// In which role a guest is asked.
fn role(question: &Question) -> &'static str {
    match question.ask {
        Ask::Resolve(_) | Ask::Fit(_) | Ask::Upgrade { .. } | Ask::Finish(_) => "resolver",
        Ask::Validate(_) | Ask::Review(_) => "validator",
        Ask::Parse(_) => "editor",
        Ask::Apply { .. } | Ask::View(_) | Ask::Query { .. } => "updater",
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

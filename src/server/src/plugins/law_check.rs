//! The law-check runner: checks plugins on upload, and resolvers before they are bound to a bucket.
//!
//! Runs outside the asynchronous workers, one check at a time, as do sample runs and checks of params; `sandbox::laws` defines
//! the checks.
//!
//! Invariant: every check ends, and at most one uses a core of this node at a time.

use rejoin_sandbox::laws::evidence::Evidence;
use rejoin_sandbox::laws::gate::{LiveSet, Terms, examine_binding, examine_upload, refused};
use rejoin_sandbox::laws::report::LawReport;
use rejoin_sandbox::library::{Admitted, Library};
use rejoin_sandbox::upload_error::UploadError;
use rejoin_system::files;
use rejoin_system::supervisor::blocking;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio::task::JoinError;

/// Checks plugins and stores the findings.
pub struct LawCheckRunner {
    library: Arc<Library>,
    evidence: PathBuf,
    /// One job at a time: each takes a core for seconds. The job holds the lock, not the caller that waits for it.
    turn: Arc<Mutex<()>>,
}

impl LawCheckRunner {
    pub(crate) fn new(library: Arc<Library>, data: &Path) -> Self {
        Self {
            library,
            evidence: data.join("evidence"),
            turn: Arc::default(),
        }
    }

    /// Grades a plugin that was just admitted. Refuses one that is not deterministic, or fails on its own samples.
    pub async fn check_upload(&self, admitted: Admitted) -> Result<LawReport, UploadError> {
        self.check(move |library| examine_upload(library, &admitted))
            .await
    }

    /// Grades a resolver under the terms of a bucket, also on siblings that `live` finds. The plugins have to be ready.
    pub async fn check_binding(
        &self,
        terms: Terms,
        live: impl FnOnce() -> Result<Vec<LiveSet>, UploadError> + Send + 'static,
    ) -> Result<LawReport, UploadError> {
        self.check(move |library| examine_binding(library, &terms, live()?))
            .await
    }

    async fn check(
        &self,
        work: impl FnOnce(&Library) -> Result<LawReport, UploadError> + Send + 'static,
    ) -> Result<LawReport, UploadError> {
        let evidence = self.evidence.clone();
        let checked = self.in_turn(move |library| {
            let report = work(library)?;
            match refused(&report) {
                Some(error) => Err(error),
                None => {
                    keep_evidence(&evidence, &report);
                    Ok(report)
                }
            }
        });
        checked.await.unwrap_or_else(|error| {
            Err(UploadError::LawsUnchecked {
                message: format!("the check ended early: {error}"),
            })
        })
    }

    /// Runs long guest jobs one at a time, outside the asynchronous workers. A started job keeps the lock until it ends, whether
    /// or not its caller still waits.
    pub async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Library) -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let library = Arc::clone(&self.library);
        let done = blocking("a law check", move || {
            let _turn = turn;
            work(&library)
        });
        done.await
    }
}

/// Writes one file for each law that a plugin breaks, replacing an earlier one. A failed write does not change the verdict.
fn keep_evidence(folder: &Path, report: &LawReport) {
    let files: Vec<Evidence> = report.failures.iter().map(Evidence::of).collect();
    if files.is_empty() {
        return;
    }
    let written = files::make_folder(folder).and_then(|()| {
        files.iter().try_for_each(|evidence| {
            files::write(&folder.join(evidence.file_name()), evidence.to_json())
        })
    });
    if let Err(error) = written {
        tracing::warn!(%error, "the evidence of a law check was not kept");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_sandbox::library::LibrarySettings;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn work_keeps_its_turn_when_its_caller_has_gone() {
        let folder = tempfile::tempdir().expect("a folder");
        let settings = LibrarySettings::new("/nowhere".into(), 1, 1024);
        let library = Library::open(folder.path(), settings).expect("a library");
        let gate = Arc::new(LawCheckRunner::new(Arc::new(library), folder.path()));
        let (begins, begun) = oneshot::channel();
        let (goes_on, may_end) = std::sync::mpsc::sync_channel::<()>(1);
        let first = Arc::clone(&gate);
        let caller = tokio::spawn(async move {
            let work = move |_: &Library| {
                begins.send(()).expect("the test waits");
                may_end.recv().expect("the test says when");
            };
            first.in_turn(work).await
        });
        begun.await.expect("it begins");
        caller.abort();
        assert!(caller.await.expect_err("it has gone").is_cancelled());
        assert!(gate.turn.try_lock().is_err(), "the work goes on");
        goes_on.send(()).expect("the work waits");
        gate.in_turn(|_| ())
            .await
            .expect("it is the next one's turn");
    }
}

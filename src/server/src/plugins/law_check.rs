//! The law-check runner: checks plugins on upload, and resolvers before they are bound to a bucket.
//!
//! Runs outside the asynchronous workers, in turns on one core, as do sample runs and checks of params; `sandbox::laws` defines
//! the checks.
//!
//! Invariant: every check ends, and at most one uses a core of this node at a time.

use rejoin_core::limits::resolving::LAW_CHECKS_MAX;
use rejoin_core::names::Digest;
use rejoin_sandbox::laws::admission::{
    LiveSet, Terms, examine_binding, examine_upload, refused, upload_covers_binding,
};
use rejoin_sandbox::laws::evidence::Evidence;
use rejoin_sandbox::laws::report::LawReport;
use rejoin_sandbox::library::{Admitted, Library};
use rejoin_sandbox::upload_error::UploadError;
use rejoin_system::files;
use rejoin_system::supervisor::blocking;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Semaphore;
use tokio::task::JoinError;

/// A plugin is usually bound soon after its push. A report takes up to a few hundred KiB.
const UPLOAD_REPORTS_MAX: usize = 16;

/// Checks plugins and stores the findings.
pub struct LawCheckRunner {
    library: Arc<Library>,
    evidence: PathBuf,
    /// The job holds its permit, not the caller that waits for it.
    permits: Arc<Semaphore>,
    /// The reports of the latest uploads to this node, newest first.
    uploads: Mutex<VecDeque<Arc<LawReport>>>,
}

impl LawCheckRunner {
    pub(crate) fn new(library: Arc<Library>, data: &Path) -> Self {
        Self {
            library,
            evidence: data.join("evidence"),
            permits: Arc::new(Semaphore::new(LAW_CHECKS_MAX)),
            uploads: Mutex::default(),
        }
    }

    /// Grades a plugin that was just admitted. Refuses one that is not deterministic, or fails on its own samples.
    pub async fn check_upload(&self, admitted: Admitted) -> Result<LawReport, UploadError> {
        // A deploy has checked it for its plan.
        if let Some(report) = self.upload_report(admitted.digest) {
            return Ok(Arc::unwrap_or_clone(report));
        }
        let report = self
            .check(move |library| examine_upload(library, &admitted))
            .await?;
        let mut uploads = self.uploads();
        uploads.push_front(Arc::new(report.clone()));
        uploads.truncate(UPLOAD_REPORTS_MAX);
        Ok(report)
    }

    /// Grades a resolver under the terms of a bucket, also on siblings that `live` finds. The plugins have to be ready.
    pub async fn check_binding(
        &self,
        terms: Terms,
        live: impl FnOnce() -> Result<Vec<LiveSet>, UploadError> + Send + 'static,
    ) -> Result<LawReport, UploadError> {
        let upload = self.upload_report(terms.resolver.digest);
        self.check(move |library| {
            let live = live()?;
            match upload {
                Some(upload) if upload_covers_binding(library, &upload, &terms, &live)? => {
                    Ok(Arc::unwrap_or_clone(upload))
                }
                _ => examine_binding(library, &terms, live),
            }
        })
        .await
    }

    fn upload_report(&self, digest: Digest) -> Option<Arc<LawReport>> {
        let uploads = self.uploads();
        uploads.iter().find(|it| it.digest == digest).cloned()
    }

    fn uploads(&self) -> MutexGuard<'_, VecDeque<Arc<LawReport>>> {
        self.uploads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores the evidence of an incident. Returns its path within the data folder.
    pub(crate) async fn keep(&self, plugin: Digest, kind: &str, json: String) -> String {
        let (folder, name) = (
            self.evidence.clone(),
            format!("{}.{kind}.json", &plugin.to_string()[..12]),
        );
        let path = format!("evidence/{name}");
        drop(
            blocking("writing evidence", move || {
                write_evidence(&folder, &name, json)
            })
            .await,
        );
        path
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
                    for file in Evidence::files(&report) {
                        write_evidence(&evidence, &file.name, file.json);
                    }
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

    /// Runs long guest jobs, a few at a time, outside the asynchronous workers. A started job keeps its permit until it ends, whether
    /// or not its caller still waits.
    pub async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Library) -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let library = Arc::clone(&self.library);
        let done = blocking("a law check", move || {
            let _permit = permit;
            work(&library)
        });
        done.await
    }
}

/// Replaces an earlier file of this name. A failed write does not change the verdict.
fn write_evidence(folder: &Path, name: &str, json: String) {
    if let Err(error) =
        files::make_folder(folder).and_then(|()| files::write(&folder.join(name), json))
    {
        tracing::warn!(%error, "could not save the evidence of a law check");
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
        let law_checks = Arc::new(LawCheckRunner::new(Arc::new(library), folder.path()));
        let (begins, begun) = oneshot::channel();
        let (goes_on, may_end) = std::sync::mpsc::sync_channel::<()>(1);
        let first = Arc::clone(&law_checks);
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
        assert_eq!(
            law_checks.permits.available_permits(),
            LAW_CHECKS_MAX - 1,
            "the work goes on"
        );
        goes_on.send(()).expect("the work waits");
        law_checks
            .in_turn(|_| ())
            .await
            .expect("it is the next one's turn");
    }
}

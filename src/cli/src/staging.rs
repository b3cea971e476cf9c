//! Repeats a request while a node still compiles its plugin, which for a large one takes longer than a request may.
//!
//! Invariant: only `STAGING` is repeated, after which nothing has changed.

use rejoin_core::limits::versions::UPLOAD_STAGE_MS_MAX;
use std::time::{Duration, Instant};
use tonic::Status;
use tonic_types::StatusExt as _;

/// As long as the nodes themselves wait for each other after an upload.
const STAGING_TIMEOUT: Duration = Duration::from_millis(UPLOAD_STAGE_MS_MAX);

/// Needs no pause between attempts, because the node waits before it answers. `on_wait` gets the node's explanation.
pub async fn when_staged<T, F: Future<Output = Result<T, Status>>>(
    mut attempt: impl FnMut() -> F,
    mut on_wait: impl FnMut(&str),
) -> Result<T, Status> {
    let begun = Instant::now();
    loop {
        match attempt().await {
            Err(status) if is_staging(&status) && begun.elapsed() <= STAGING_TIMEOUT => {
                on_wait(status.message());
            }
            outcome => return outcome,
        }
    }
}

fn is_staging(status: &Status) -> bool {
    let details = status.get_error_details();
    details
        .error_info()
        .is_some_and(|info| info.reason == "STAGING")
}

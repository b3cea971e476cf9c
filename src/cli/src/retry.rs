//! Repeats a request of a long job, so that a restart or a moment of overload does not end the job.
//!
//! Invariant: with `CommandEffect::Writes`, a request that may have changed something is never repeated.

use crate::failure::{CommandEffect, FailureKind, kind_of_status};
use std::time::Duration;
use tonic::Status;

/// With the pauses below, about nine seconds of waiting in all.
const RETRIES_MAX: usize = 8;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LAST_PAUSE: Duration = Duration::from_secs(2);

/// Repeats `attempt` while it fails for a temporary reason. Pass `Reads` if a repetition is always harmless.
pub async fn retrying<T>(
    effect: CommandEffect,
    mut attempt: impl AsyncFnMut() -> Result<T, Status>,
) -> Result<T, Status> {
    let mut pause = FIRST_PAUSE;
    for _ in 0..RETRIES_MAX {
        match attempt().await {
            Err(status) if kind_of_status(&status, effect) == FailureKind::Unavailable => {}
            outcome => return outcome,
        }
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(LAST_PAUSE);
    }
    attempt().await
}

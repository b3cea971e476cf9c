//! Turns SIGTERM and SIGINT into an error, so that a backup can abort its upload before the process ends.
//!
//! Invariant: until `listen` is called, both signals end the process as usual.

use std::io;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Whether a signal has arrived. It is global because the signals are.
static IS_INTERRUPTED: LazyLock<watch::Sender<bool>> = LazyLock::new(|| watch::Sender::new(false));

#[derive(Debug, thiserror::Error)]
#[error("interrupted by a signal")]
pub struct StopSignal;

/// Catches both signals from now on.
#[expect(clippy::disallowed_methods, reason = "a command has no supervisor")]
pub fn listen() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // A task of its own, because the command's thread blocks while it waits for the object store.
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        IS_INTERRUPTED.send_replace(true);
    });
    Ok(())
}

/// Runs `work`, and drops it if it has not finished `grace` after a signal.
pub async fn unless_interrupted<T>(
    grace: Duration,
    work: impl Future<Output = T>,
) -> Result<T, StopSignal> {
    let mut receiver = IS_INTERRUPTED.subscribe();
    let interrupted = async {
        // The sender is static, so this cannot fail.
        let _ = receiver.wait_for(|is_interrupted| *is_interrupted).await;
        tokio::time::sleep(grace).await;
    };
    tokio::select! {
        biased;
        result = work => Ok(result),
        () = interrupted => Err(StopSignal),
    }
}

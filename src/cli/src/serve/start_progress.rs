//! Shows the progress of a start in the log, the probes and systemd's status, and ends a start that has stalled.
//!
//! Invariant: every deadline counts from the last progress, never from the beginning of the start.

use super::systemd::Systemd;
use rejoin_server::server::monitoring::Monitoring;
use rejoin_system::progress::{POLL_INTERVAL, ProgressMeter};
use rejoin_system::units::format_duration;
use std::time::Duration;

/// A small node has started before its first report to the log and systemd.
const POLLS_PER_REPORT: u64 = 5;
/// How long systemd is asked to wait after the last progress, at least. One sync of a large file shows none for minutes.
const SYSTEMD_STALL_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Resolves only if the start makes no progress for `stall_timeout`; never if that is zero.
pub async fn watch(
    mut meter: ProgressMeter,
    stall_timeout: Duration,
    monitoring: &Monitoring,
    systemd: &Systemd,
) -> anyhow::Error {
    let mut polls: u64 = 0;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if monitoring.has_started() {
            break;
        }
        let progress = meter.poll();
        monitoring.on_progress(progress);
        if !stall_timeout.is_zero() && progress.stalled_for >= stall_timeout {
            return anyhow::anyhow!(
                "the start has made no progress for {}; check the disk of the data folder, or raise `start_stall_timeout`",
                format_duration(stall_timeout)
            );
        }
        polls += 1;
        if polls.is_multiple_of(POLLS_PER_REPORT) {
            let status = format!("opening the data: {progress}");
            tracing::info!("{status}");
            let time_left = SYSTEMD_STALL_TIMEOUT
                .max(stall_timeout)
                .saturating_sub(progress.stalled_for);
            systemd.starting(status, time_left).await;
        }
    }
    if polls >= POLLS_PER_REPORT {
        systemd.clear_status().await;
    }
    std::future::pending().await
}

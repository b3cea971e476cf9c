//! Monitors the node's disk: whether syncs complete, whether the engine works, and how much space is left.
//! It also turns compression on, because that takes a write to the disk which may have to be repeated.
//!
//! Repairs nothing, and decides nothing about requests: it reports the disk space and late syncs to the shards.
//!
//! Invariant: a disk that cannot be synced ends the node; a full disk only stops writes.

use super::commit::Committing;
use crate::config::ValueCompression;
use crate::node::Node;
use crate::runtime::failure::NodeFailure;
use crate::runtime::inbox::Input;
use crate::runtime::store::Store;
use rejoin_core::limits::disk::{DISK_LOOK_MS, DISK_LOOK_NEAR_MS};
use rejoin_core::replica::disk_space::DiskReport;
use rejoin_core::replica::storage::StorageError;
use rejoin_storage::space::{Space, Watermark};
use rejoin_system::running_time::RunningTime;
use rejoin_system::supervisor::blocking;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How long to wait for a disk check, which runs on a blocking thread, before the other checks are repeated.
const LOOK_TIMEOUT_MS: u64 = 1_000;
/// The longest interval between two checks, when the disk answers as late as allowed.
const LOOKED_EVERY: Duration = Duration::from_millis(DISK_LOOK_MS + LOOK_TIMEOUT_MS);
/// How long an increase of free space must last before it counts.
const ROOMIER_FOR: Duration = Duration::from_millis(DISK_LOOK_MS);

/// Spare space is reported in such steps, so that not every write causes a report.
const SPARE_STEP_BYTES: u64 = 1024 * 1024;

/// Detects a sync that hangs because the engine's thread or the disk has died. Time in which the process was suspended does not
/// count.
#[derive(Debug, Default)]
struct SyncWatch {
    seen: Option<(u64, RunningTime)>,
}

impl SyncWatch {
    /// How long the current sync has been running, given a check every `look_every`.
    fn look(&mut self, under_way: Option<u64>, now: Instant, look_every: Duration) -> Duration {
        let known = self
            .seen
            .take()
            .filter(|(sync, _)| under_way == Some(*sync));
        let Some(sync) = under_way else {
            return Duration::ZERO;
        };
        let (_, mut time) = known.unwrap_or((sync, RunningTime::since(now, look_every)));
        let taken = time.look(now);
        self.seen = Some((sync, time));
        taken
    }
}

/// Notices a sync that does not end, an engine that has failed, and a disk that is nearly full.
pub async fn watch_disk(
    node: Arc<Node>,
    committing: Committing,
    failing: watch::Sender<Option<NodeFailure>>,
    mut stop: watch::Receiver<bool>,
) {
    let sync_timeout = node.config.sync_timeout;
    let mut syncs = SyncWatch::default();
    let mut whole_syncs = SyncWatch::default();
    let (mut report, mut reported) = (DiskReport::default(), DiskReport::default());
    let mut roomier_since = None;
    let mut looking: Option<JoinHandle<_>> = None;
    loop {
        tokio::select! {
            () = tokio::time::sleep(look_interval(&node)) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        // Both numbers only grow, so their sum names one step of one sync.
        let under_way = committing
            .sync_under_way()
            .map(|sync| sync + node.store.sync_progress());
        if syncs.look(under_way, Instant::now(), LOOKED_EVERY) >= sync_timeout {
            let ms = sync_timeout.as_millis();
            NodeFailure::Disk(format!("a sync of the disk has taken {ms} ms")).tell(&failing);
        }
        let taken = whole_syncs.look(committing.sync_under_way(), Instant::now(), LOOKED_EVERY);
        report.sync_ms = match taken.as_millis() as u64 {
            taken_ms if taken_ms >= DISK_LOOK_MS => taken_ms,
            taken_ms => taken_ms.max(committing.last_sync_ms()),
        };
        tell(&node, report, &mut reported).await;
        let (store, data) = (node.store.clone(), node.config.data.clone());
        let looked = looking.get_or_insert_with(|| {
            let may_compress = node.config.compression == ValueCompression::Zstd;
            blocking("a look at the disk", move || {
                // Until it succeeds, values are stored as they are.
                if may_compress && let Err(error) = store.start_compressing() {
                    tracing::debug!(%error, "cannot mark the data folder for compression yet");
                }
                let space = Space::of(&data)
                    .ok()
                    .filter(|_| !matches!(store, Store::Memory(_)));
                let spare = space.map(|space| space.spare(store.reusable_bytes()));
                (store.check(), store.watermark(&data), spare)
            })
        });
        // A hanging disk does not answer; the check above then detects the hanging sync.
        let Ok(looked) = tokio::time::timeout(Duration::from_millis(LOOK_TIMEOUT_MS), looked).await
        else {
            continue;
        };
        looking = None;
        let (checked, found, spare) = match looked {
            Ok(looked) => looked,
            Err(error) => (Err(StorageError::Failed(error.to_string())), None, None),
        };
        report.spare_bytes = spare.map(|spare| spare - spare % SPARE_STEP_BYTES);
        // Buffered writes request no sync that could reveal the failure.
        if let Err(error) = checked {
            NodeFailure::of(error).tell(&failing);
        }
        if let Some(found) = found {
            let noted = note_watermark(&node, found, &committing, &mut roomier_since);
            noted.await;
        }
    }
}

/// A shard that is stuck on the disk must not keep this task from finding a sync that hangs.
async fn tell(node: &Node, report: DiskReport, reported: &mut DiskReport) {
    node.peers.tell_health(node.health());
    let telling = node.shards.tell_all(|| Input::Disk(report));
    let patience = Duration::from_millis(DISK_LOOK_NEAR_MS);
    if report != *reported && tokio::time::timeout(patience, telling).await.is_ok() {
        *reported = report;
    }
}

/// A nearly full disk is checked more often, because it may be full soon.
fn look_interval(node: &Node) -> Duration {
    Duration::from_millis(match *node.watermark.borrow() {
        Watermark::Ok => DISK_LOOK_MS,
        Watermark::Warn | Watermark::Reusing | Watermark::Full | Watermark::Critical => {
            DISK_LOOK_NEAR_MS
        }
    })
}

/// Less space counts at once; more space only when it lasts, or a disk near a watermark would cross it at every check.
async fn note_watermark(
    node: &Node,
    found: Watermark,
    committing: &Committing,
    roomier_since: &mut Option<Instant>,
) {
    let before = *node.watermark.borrow();
    if found >= Watermark::Reusing && before < Watermark::Critical {
        committing.sync_soon(); // Buffered data has to be written while there is space for it.
    }
    if found >= before {
        *roomier_since = None;
    } else if roomier_since.get_or_insert_with(Instant::now).elapsed() < ROOMIER_FOR {
        return;
    }
    if before == found {
        return;
    }
    node.watermark.send_replace(found);
    node.peers.tell_health(node.health());
    if before.room() != found.room() {
        node.shards.tell_all(|| Input::Room(found.room())).await;
    }
    tracing::warn!(watermark = ?found, "free disk space crossed a watermark");
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_pause_of_the_process_is_no_time_of_the_disk_and_a_sync_that_hangs_is_found() {
        let mut watch = SyncWatch::default();
        let mut now = Instant::now();
        let mut look = |sync, passed| {
            now += passed;
            watch.look(sync, now, SECOND)
        };
        assert_eq!(
            look(Some(1), SECOND),
            Duration::ZERO,
            "it may have begun just now"
        );
        assert!(
            look(Some(1), 3_600 * SECOND) < 2 * SECOND,
            "the process stood still"
        );
        assert_eq!(look(Some(2), SECOND), Duration::ZERO, "another one");
        assert_eq!(look(None, SECOND), Duration::ZERO);
        for _ in 0..=30 {
            look(Some(3), SECOND);
        }
        assert_eq!(look(Some(3), SECOND), 31 * SECOND);
    }
}

//! Tells systemd how the node is doing: how far its start is, that it is ready, that it is alive, and that it stops (`sd_notify(3)`).
//!
//! Does nothing unless systemd has set `NOTIFY_SOCKET`. Ready means that the listeners take connections, not that other nodes
//! can be reached: the first node of a cluster must be able to finish its start.
//!
//! Invariant: once the node runs, each keep-alive follows an answer from every shard.

use rejoin_core::limits::reads::DISK_HUNG_MS;
use rejoin_server::node::Node;
use rejoin_server::runtime::shard_router::ShardRouter;
use rejoin_system::running_time::timeout;
use rejoin_system::supervisor::blocking;
use sd_notify::NotifyState;
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;

/// Keep-alives per period of the watchdog, so that a late one ends nothing.
const KEEP_ALIVES_PER_PERIOD: u32 = 4;
/// How long a start or a stop waits for a systemd that does not read its socket.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// The service manager of this process, if it has one.
#[derive(Default)]
pub struct Systemd {
    /// Empty until the node has started.
    shards: OnceLock<ShardRouter>,
}

impl Systemd {
    /// Shows the status, and asks systemd to wait for the start for at least `time_left` from now.
    pub async fn starting(&self, status: String, time_left: Duration) {
        let micros = u32::try_from(time_left.as_micros()).unwrap_or(u32::MAX);
        let extension = NotifyState::ExtendTimeoutUsec(micros);
        send(move || sd_notify::notify(&[NotifyState::Status(&status), extension])).await;
    }

    /// systemd would show the last status of the start for as long as the node runs.
    pub async fn clear_status(&self) {
        notify(NotifyState::Status("")).await;
    }

    /// Reports that the node takes connections; from now on its shards must answer.
    pub async fn ready(&self, node: &Node) {
        self.shards.get_or_init(|| node.shards.clone());
        drop(timeout(NOTIFY_TIMEOUT, notify(NotifyState::Ready)).await);
    }

    /// Reports that the process will exit. Not for a restart in place: systemd would end the new program after its timeout.
    pub async fn stopping(&self) {
        drop(timeout(NOTIFY_TIMEOUT, notify(NotifyState::Stopping)).await);
    }

    /// Sends keep-alives while the node is alive. Also before it is ready, because the watchdog keeps running through a restart in
    /// place.
    pub async fn feed_watchdog(&self) -> ! {
        let Some(period) = sd_notify::watchdog_enabled() else {
            std::future::pending::<!>().await
        };
        let interval = (period / KEEP_ALIVES_PER_PERIOD).max(Duration::from_millis(1));
        loop {
            if let Some(shards) = self.shards.get() {
                wait_for_answers(shards, interval).await;
            }
            notify(NotifyState::Watchdog).await;
            tokio::time::sleep(interval).await;
        }
    }
}

/// Resolves when every shard has worked through its queue and no read of the disk hangs, and warns in each interval until then.
async fn wait_for_answers(shards: &ShardRouter, interval: Duration) {
    let mut answers = pin!(async {
        while shards.read_age_ms().await > DISK_HUNG_MS {
            tokio::time::sleep(interval).await;
        }
    });
    while timeout(interval, &mut answers).await.is_err() {
        tracing::warn!(
            "a shard is not responding, so no keep-alive is sent to the systemd watchdog"
        );
    }
}

async fn notify(state: NotifyState<'static>) {
    send(move || sd_notify::notify(&[state])).await;
}

async fn send(message: impl FnOnce() -> std::io::Result<()> + Send + 'static) {
    // The send blocks while the queue of the socket is full.
    let sending = blocking("a message to systemd", message);
    if let Ok(Err(error)) = sending.await {
        tracing::warn!(%error, "systemd could not be notified; check NOTIFY_SOCKET");
    }
}

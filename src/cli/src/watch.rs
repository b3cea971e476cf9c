//! `rejoin watch`.

use crate::arguments::{Server, WatchArgs};
use crate::output::BytesView;
use crate::streams;
use rejoin_client::cluster::{Client, Options};
use rejoin_client::watch::WatchEvent;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// Prints what changes until it is ended, or nobody reads it any more.
pub async fn run(arguments: WatchArgs, server: &Server) -> anyhow::Result<()> {
    server.check_variables()?;
    let options = Options {
        tls: server.trust.load()?,
        token: server.credential.load()?,
        deadline: Duration::from_millis(server.timeout_ms),
        ..Options::default()
    };
    let client = Client::with_options([&server.server], options).await?;
    let prefix = arguments.prefix.unwrap_or_default();
    let mut watch = client.watch_prefix(&arguments.bucket, prefix).await?;
    errln!("watching {}", arguments.bucket);
    for _ in 0..arguments.limit.unwrap_or(u64::MAX) {
        server.format().print(&EventView::new(watch.next().await?));
        if streams::is_closed() {
            return Ok(());
        }
    }
    Ok(())
}

#[derive(Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
enum EventView {
    Resync {
        told_by: String,
    },
    Changed {
        #[serde(flatten)]
        key: BytesView,
        /// Also of a key that is text.
        key_hex: String,
        dots: Vec<String>,
        standing: u32,
        is_live: bool,
        live_until_ms: Option<u64>,
        told_by: String,
    },
}

impl EventView {
    fn new(event: WatchEvent) -> Self {
        match event {
            WatchEvent::Resync { told_by } => Self::Resync { told_by },
            WatchEvent::Changed {
                key,
                dots,
                standing,
                is_live,
                live_until_ms,
                told_by,
            } => Self::Changed {
                key_hex: hex::encode(&key),
                key: BytesView::key(&key),
                dots,
                standing,
                is_live,
                live_until_ms,
                told_by,
            },
        }
    }
}

impl Display for EventView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resync { told_by } => write!(
                f,
                "(changes at {told_by} were missed, or the resolver changed: list the keys)"
            ),
            Self::Changed {
                key,
                dots,
                standing,
                is_live,
                ..
            } => {
                match (is_live, standing) {
                    (false, _) => write!(f, "{key}  deleted")?,
                    (true, 1) => write!(f, "{key}  stored")?,
                    (true, _) => write!(f, "{key}  {standing} versions")?,
                }
                // Only scripts have a use for the dots.
                if streams::is_terminal() {
                    return Ok(());
                }
                write!(f, "  {}", dots.join(" "))
            }
        }
    }
}

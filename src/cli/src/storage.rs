//! `rejoin storage`: work on the data folder of a stopped node.
//!
//! Asks no node. The folder's lock keeps this command and a running node apart.

use crate::arguments::storage::{EngineChoice, StorageCommand};
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable;
use rejoin_storage::accept::{Acceptance, accept_rollback};
use rejoin_storage::compact::{Compaction, compact};
use rejoin_storage::convert::{ConversionProgress, ItemCount, convert};
use rejoin_storage::marker::EngineName;
use rejoin_storage::open::{EngineOptions, History, is_starting_engine};
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// Verified items between two reports of progress.
const REPORT_ITEMS: u64 = 1024;

pub fn run(command: StorageCommand, format: Format) -> anyhow::Result<()> {
    let show_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !is_starting_engine() {
            show_panic(panic);
        }
    }));
    match command {
        StorageCommand::Convert { data, to } => run_convert(&data, to, format),
        StorageCommand::Compact { data } => run_compact(&data, format),
        StorageCommand::AcceptRollback {
            data,
            whole_cluster,
        } => run_accept(&data, whole_cluster, format),
    }
}

fn run_accept(data: &Path, is_whole_cluster: bool, format: Format) -> anyhow::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = now.map_or(0, |since| since.as_millis() as u64);
    let acceptance = accept_rollback(data, &EngineOptions::default(), now_ms, is_whole_cluster)?;
    format.print(&AcceptanceView::new(acceptance));
    Ok(())
}

fn run_convert(data: &Path, to: EngineChoice, format: Format) -> anyhow::Result<()> {
    let engine = match to {
        EngineChoice::Sled => EngineName::Sled,
        EngineChoice::Redb => EngineName::Redb,
        EngineChoice::Rocksdb => EngineName::Rocksdb,
    };
    let count = convert(data, engine, &EngineOptions::default(), reporter(format))?;
    format.print(&ConversionView::new(engine, count));
    Ok(())
}

fn run_compact(data: &Path, format: Format) -> anyhow::Result<()> {
    let sizes = compact(data, &EngineOptions::default(), reporter(format))?;
    format.print(&CompactionView::new(sizes));
    Ok(())
}

fn reporter(format: Format) -> impl FnMut(ConversionProgress) {
    let mut line = ProgressLine::new(format);
    move |progress| match progress {
        ConversionProgress::Copied(count) => line.show(&format!("copied {}", amount(count))),
        ConversionProgress::Verified(count) if count.items.is_multiple_of(REPORT_ITEMS) => {
            line.show(&format!("verified {}", amount(count)));
        }
        ConversionProgress::Verified(_) => {}
    }
}

#[derive(serde::Serialize)]
struct AcceptanceView {
    /// Whether the node keeps its database.
    kept: bool,
    /// What is wrong with the database, as far as the folder itself shows it.
    damage: Option<String>,
    moved_to: Option<String>,
    /// `node`, `only-copies` or `cluster`.
    scope: &'static str,
}

impl AcceptanceView {
    fn new(acceptance: Acceptance) -> Self {
        let (scope, history) = match acceptance {
            Acceptance::Node(history) => ("node", history),
            Acceptance::Cluster(history) => ("cluster", history),
            Acceptance::OnlyCopies(quarantined_to) => {
                let reason = "it is older than a tombstone proof".to_owned();
                (
                    "only-copies",
                    History::Lost {
                        reason,
                        quarantined_to,
                    },
                )
            }
        };
        let (kept, damage, moved_to) = match history {
            History::Fresh | History::Continued => (true, None, None),
            History::RolledBack { reason } => (true, Some(reason), None),
            History::Lost {
                reason,
                quarantined_to,
            } => (false, Some(reason), quarantined_to),
        };
        Self {
            kept,
            damage,
            scope,
            moved_to: moved_to.map(|path| path.display().to_string()),
        }
    }
}

impl Display for AcceptanceView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(damage) = &self.damage {
            writeln!(f, "the database has lost writes: {damage}")?;
        }
        if let Some(path) = &self.moved_to {
            writeln!(f, "it was moved to {path}")?;
        }
        f.write_str(match (self.scope, self.kept) {
 ("cluster", _) => "accepted the folder as it is; start this node before any other restored node\nwarning: this is for the restore of a whole cluster. If the other nodes were not restored, starting this folder can bring deleted keys back; move it aside instead, and let them refill the node",
 ("only-copies", _) => "the node keeps what it has of the buckets with one copy, and will be refilled with the others",
 (_, true) => "accepted the folder as it is; start the node",
 (_, false) => "the node starts with an empty database",
})
    }
}

fn amount(count: ItemCount) -> String {
    let items = readable::count(count.items, "item");
    format!("{items}, {}", readable::size(count.bytes))
}

views! {
    /// The counts are missing if only an interrupted conversion was finished.
    struct ConversionView from (engine: EngineName, count: Option<ItemCount>) {
        engine: &'static str = engine.as_str(),
        items: Option<u64> = count.map(|count| count.items),
        bytes: Option<u64> = count.map(|count| count.bytes),
    }
}

impl Display for ConversionView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.items.zip(self.bytes) {
            Some((items, bytes)) => {
                let amount = amount(ItemCount { items, bytes });
                writeln!(f, "converted and verified {amount}")?;
            }
            None => writeln!(f, "finished the interrupted conversion")?,
        }
        write!(f, "set `storage = \"{}\"`, and start the node", self.engine)
    }
}

views! {
    struct CompactionView from (sizes: Compaction) {
        bytes_before: u64 = sizes.bytes_before,
        bytes_after: u64 = sizes.bytes_after,
    }
}

impl Display for CompactionView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let [before, after] = [self.bytes_before, self.bytes_after].map(readable::size);
        write!(f, "the folder took {before}, and now takes {after}")
    }
}

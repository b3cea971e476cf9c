//! `rejoin storage`: work on the data folder of a stopped node.
//!
//! Asks no node. The folder's lock keeps this command and a running node apart.

use crate::arguments::storage::{EngineChoice, StorageCommand};
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable;
use rejoin_storage::convert::{ConversionProgress, ItemCount, convert};
use rejoin_storage::marker::EngineName;
use rejoin_storage::open::EngineOptions;
use std::fmt::{self, Display, Formatter};

/// Verified items between two reports of progress.
const REPORT_ITEMS: u64 = 1024;

pub fn run(command: StorageCommand, format: Format) -> anyhow::Result<()> {
    let StorageCommand::Convert { data, to } = command;
    let engine = match to {
        EngineChoice::Sled => EngineName::Sled,
        EngineChoice::Redb => EngineName::Redb,
    };
    let mut line = ProgressLine::new(format);
    let report = |progress| match progress {
        ConversionProgress::Copied(count) => line.show(&format!("copied {}", amount(count))),
        ConversionProgress::Verified(count) if count.items.is_multiple_of(REPORT_ITEMS) => {
            line.show(&format!("verified {}", amount(count)));
        }
        ConversionProgress::Verified(_) => {}
    };
    let count = convert(&data, engine, &EngineOptions::default(), report)?;
    drop(line);
    format.print(&ConversionView::new(engine, count));
    Ok(())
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

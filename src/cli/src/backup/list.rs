//! `rejoin backup list`: the backups of a folder, from their names alone.
//!
//! Invariant: an increment of which a base is missing is shown as such.

use super::index::IndexEntry;
use super::location::{BackupFolder, BackupLocation};
use crate::output::Format;
use crate::readable::{ago, size};
use crate::table::Table;

pub fn run(location: &str, format: Format) -> anyhow::Result<()> {
    let BackupLocation::Folder(folder) = BackupLocation::parse(location)? else {
        anyhow::bail!("{location} is not a folder; `rejoin backup verify` describes one backup");
    };
    let index = folder.index()?;
    let views = Vec::from_iter(index.entries().map(|entry| EntryView::new(entry, &folder)));
    format.print_table(&views, table, format_args!("no backups in {folder}"));
    Ok(())
}

views! {
    struct EntryView from (entry: &IndexEntry, folder: &BackupFolder) {
        file: String = folder.path_of(&entry.name.to_string()),
        cluster: String = entry.name.cluster.clone(),
        created_at_ms: u64 = entry.name.created_at_ms,
        bytes: u64,
        incremental: bool = entry.name.base_ms.is_some(),
        base_missing: bool = entry.chain_length.is_none(),
    }
}

fn table(views: &[EntryView]) -> Table {
    let row = |view: &EntryView| {
        let kind = match (view.base_missing, view.incremental) {
            (true, _) => "base missing",
            (false, true) => "incremental",
            (false, false) => "full",
        };
        [
            view.file.clone(),
            kind.to_owned(),
            size(view.bytes),
            ago(view.created_at_ms),
        ]
    };
    Table::new(["BACKUP", "KIND", "SIZE", "MADE"], views.iter().map(row))
}

//! Backups and restores, imports and exports.

pub mod backup_formats;
pub mod backup_jobs;
pub mod backup_journals;
pub mod backup_losses;
pub mod backup_stores;
pub mod backups;
pub mod foreign_files;
pub mod import_export;
pub mod restore_batches;

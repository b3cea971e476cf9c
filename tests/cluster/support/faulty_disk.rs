//! Makes the reads and syncs of one node slow, hang or fail, through the library `benches/slow_disk.c`.
//!
//! Invariant: all nodes preload the library, but only the chosen process is affected.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::process::Command;
use tempfile::TempDir;

/// The delay that lasts until the disk is healed.
pub const HUNG: u64 = u64::MAX;
const CONTROL_BYTES: u64 = 64;

pub struct FaultyDisk {
    control: File,
    control_path: String,
    library_path: String,
    _folder: TempDir,
}

/// The offsets in the library's `struct disk`.
#[derive(Clone, Copy)]
pub enum Field {
    ReadDelayMs = 0,
    Reads = 8,
    WaitingReads = 16,
    SyncDelayMs = 24,
    FailsReads = 32,
    Process = 40,
    Syncs = 48,
    #[cfg(feature = "rocksdb")]
    BadOffset = 56,
}

impl FaultyDisk {
    pub fn build() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let library_path = folder.path().join("slow.so").display().to_string();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/slow_disk.c");
        let compiled = Command::new("cc")
            .args(["-shared", "-fPIC", source, "-o"])
            .arg(&library_path)
            .status();
        assert!(compiled.expect("`cc` is installed").success());
        let control_path = folder.path().join("control").display().to_string();
        let control = File::create_new(&control_path).expect("a new file");
        control.set_len(CONTROL_BYTES).expect("it can be written");
        Self {
            control,
            control_path,
            library_path,
            _folder: folder,
        }
    }

    /// The variables to start the nodes with, followed by `others`.
    pub fn settings<'a>(
        &'a self,
        others: &[(&'static str, &'a str)],
    ) -> Vec<(&'static str, &'a str)> {
        let mut settings = vec![
            ("LD_PRELOAD", self.library_path.as_str()),
            ("SLOW_DISK", self.control_path.as_str()),
        ];
        settings.extend_from_slice(others);
        settings
    }

    /// Starts a fault, and counts the reads and syncs of that process from now on.
    pub fn strike(&self, process: u32, fault: Field, value: u64) {
        self.set(Field::Process, process.into());
        self.set(Field::Reads, 0);
        self.set(Field::Syncs, 0);
        self.set(fault, value);
    }

    pub fn heal(&self) {
        for fault in [Field::ReadDelayMs, Field::SyncDelayMs, Field::FailsReads] {
            self.set(fault, 0);
        }
    }

    pub fn get(&self, field: Field) -> u64 {
        let mut bytes = [0; 8];
        self.control
            .read_exact_at(&mut bytes, field as u64)
            .expect("it can be read");
        u64::from_ne_bytes(bytes)
    }

    fn set(&self, field: Field, value: u64) {
        self.control
            .write_all_at(&value.to_ne_bytes(), field as u64)
            .expect("it can be written");
    }
}

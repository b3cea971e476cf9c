//! Tells a sector that a start cannot read from an error that passes, and from a disk that fails as a whole.
//!
//! Invariant: a failed read counts as damage only if it fails again and again, while another file can be read.

use super::errors::names;
use super::log_blocks::LogBlock;
use super::repair::{FileEdit, Repair};
use crate::fault::Fault;
use rustix::io::Errno;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

const RETRIES: usize = 2;
const PAUSE: Duration = Duration::from_secs(1);
/// How RocksDB and [`LogBlock`] name a read.
const READS: [&str; 3] = ["While pread", "While reading file", "cannot read"];

pub fn is_failed_read(text: &str) -> bool {
    READS.iter().any(|read| text.contains(read)) && names(text, Errno::IO)
}

/// Repeats a call that cannot read a file of the database in `engine`. If that lasts, the database is broken.
pub fn insist<T>(engine: &Path, call: impl Fn() -> Result<T, Fault>) -> Result<T, Fault> {
    let mut retries = 0;
    loop {
        match call() {
            Err(Fault::System(text)) if is_failed_read(&text) && is_disk_readable(engine) => {
                if retries == RETRIES {
                    return Err(Fault::Broken(format!(
                        "the disk cannot read a sector (if you can repair the disk, start again afterwards): {text}"
                    )));
                }
                retries += 1;
                std::thread::sleep(PAUSE);
            }
            outcome => return outcome,
        }
    }
}

/// Ends each log before its first unreadable block, as RocksDB does at a damaged one.
pub fn log_cuts(engine: &Path) -> io::Result<Vec<Repair>> {
    let mut cuts = Vec::new();
    for entry in fs::read_dir(engine)? {
        let file = entry?.file_name().to_string_lossy().into_owned();
        if !file.ends_with(".log") {
            continue;
        }
        let mut end = 0;
        for block in LogBlock::all(&engine.join(&file))? {
            let Ok(block) = block else {
                let change = FileEdit::CutAt(end);
                cuts.push(Repair { file, change });
                break;
            };
            end += block.bytes.len() as u64;
        }
    }
    Ok(cuts)
}

/// `engine` may also be its view.
fn is_disk_readable(engine: &Path) -> bool {
    let mut markers = engine.ancestors().take(3).map(|it| it.join("marker"));
    let marker = markers.find_map(|path| File::open(path).ok());
    marker.is_some_and(|file| file.read_at(&mut [0], 0).is_ok())
}

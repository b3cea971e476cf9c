//! Changes that RocksDB's files need before it can open them, and a view of the folder in which they can be tried.
//!
//! `bad_sectors`, `manifest` and `record_types` say which changes. The view is the subfolder `trial`, with a symbolic link to each file.
//!
//! Invariant: a repair replaces a name and never writes into a file, so another link to that file still has the old bytes.

use rejoin_system::files;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

const VIEW: &str = "trial";
const SCRATCH: &str = "repair.new";

/// A change of one file.
#[derive(Debug, Clone)]
pub struct Repair {
    pub file: String,
    pub change: FileEdit,
}

#[derive(Debug, Clone)]
pub enum FileEdit {
    Replace(String),
    CutAt(u64),
    SetBytes { offsets: Vec<u64>, byte: u8 },
}

impl Repair {
    pub fn apply(&self, folder: &Path) -> io::Result<()> {
        let path = folder.join(&self.file);
        let mut bytes = Vec::new();
        match &self.change {
            FileEdit::Replace(text) => bytes = text.clone().into_bytes(),
            FileEdit::CutAt(offset) => {
                // What follows may be unreadable.
                let mut start = fs::File::open(&path)?.take(*offset);
                start.read_to_end(&mut bytes)?;
            }
            FileEdit::SetBytes { offsets, byte } => {
                bytes = fs::read(&path)?;
                for offset in offsets {
                    if let Some(old) = bytes.get_mut(*offset as usize) {
                        *old = *byte;
                    }
                }
            }
        }
        let new = folder.join(SCRATCH);
        files::write(&new, bytes)?;
        fs::File::open(&new)?.sync_all()?;
        fs::rename(new, path)?;
        fs::File::open(folder)?.sync_all()
    }
}

/// Returns a folder that looks like this one after the repairs. Only the repaired files take space.
pub fn view(folder: &Path, repairs: &[Repair]) -> io::Result<PathBuf> {
    remove_view(folder)?;
    if repairs.is_empty() {
        return Ok(folder.to_owned());
    }
    let view = folder.join(VIEW);
    files::make_folder(&view)?;
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        if name != VIEW && name != SCRATCH {
            std::os::unix::fs::symlink(Path::new("..").join(&name), view.join(&name))?;
        }
    }
    repairs.iter().try_for_each(|repair| repair.apply(&view))?;
    Ok(view)
}

/// Makes a message name the files themselves, because the view is gone when somebody reads it.
pub fn without_view(message: &str) -> String {
    message.replace(&format!("rocksdb/{VIEW}/"), "rocksdb/")
}

pub fn remove_view(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder.join(VIEW)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

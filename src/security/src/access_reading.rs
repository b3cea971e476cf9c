//! Reads an access file, and the key sets that it names.

use crate::access_list::{AccessList, AccessListError};
use crate::users::issuer::KeySource;
use crate::users::key_set::KeySet;
use rejoin_core::limits::access::ACCESS_FILE_BYTES_MAX;
use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Why an access file is not in force.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("the access file {file}: {source}")]
    Read { file: PathBuf, source: io::Error },
    #[error("the access file {file}: it is writable by other users; use `chmod go-w`")]
    Writable { file: PathBuf },
    #[error("the access file {file}: {source}")]
    Wrong {
        file: PathBuf,
        source: AccessListError,
    },
    #[error("the `keys_file` {file}: {why}")]
    Keys { file: PathBuf, why: String },
    #[error("the audit log {file} cannot be written, so all changes are refused: {why}")]
    Audit { file: PathBuf, why: String },
}

/// The files that were read, each with the hash of its bytes or of its error.
#[derive(Debug, Default)]
pub struct AccessSources(Vec<(PathBuf, Vec<u8>)>);

impl AccessSources {
    pub fn have_changed(&self) -> bool {
        self.0.iter().any(|(file, sum)| sum_of(&read(file)) != *sum)
    }

    pub fn load(&mut self, file: &Path) -> Result<AccessList, AccessError> {
        self.0.clear();
        let bytes = self.read(file).map_err(|source| {
            let file = file.to_owned();
            if is_about_mode(&source) {
                AccessError::Writable { file }
            } else {
                AccessError::Read { file, source }
            }
        })?;
        let mut list = AccessList::parse(&bytes).map_err(|source| AccessError::Wrong {
            file: file.to_owned(),
            source,
        })?;
        self.load_keys(&mut list, file)?;
        Ok(list)
    }

    /// Reads each `keys_file`, relative to the access file.
    pub fn load_keys(&mut self, list: &mut AccessList, file: &Path) -> Result<(), AccessError> {
        for issuer in &mut list.issuers {
            if let KeySource::File(name, keys) = &mut issuer.keys {
                let file = file.parent().unwrap_or(file).join(name);
                let set = (self.read(&file).map_err(|error| error.to_string()))
                    .and_then(|bytes| KeySet::parse(&bytes, true));
                *keys = Some(set.map_err(|why| AccessError::Keys { file, why })?.into());
            }
        }
        Ok(())
    }

    fn read(&mut self, file: &Path) -> io::Result<Vec<u8>> {
        let bytes = read(file);
        self.0.push((file.to_owned(), sum_of(&bytes)));
        bytes
    }
}

/// Reads the file, up to one byte over the size limit. Returns a distinct error if other users may write it.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    if file.metadata()?.mode() & 0o022 != 0 {
        let why = "it is writable by other users; use `chmod go-w`";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    }
    let mut bytes = Vec::new();
    file.take(ACCESS_FILE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The kernel gives such an error a number; ours has none.
fn is_about_mode(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied && error.raw_os_error().is_none()
}

fn sum_of(read: &io::Result<Vec<u8>>) -> Vec<u8> {
    match read {
        Ok(bytes) => Sha256::digest(bytes).to_vec(),
        Err(error) => error.to_string().into_bytes(),
    }
}

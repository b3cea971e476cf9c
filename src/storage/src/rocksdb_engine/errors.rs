//! Sorts RocksDB's errors, which name the system's error only in their text.

use super::repair;
use crate::fault::Fault;
use rocksdb::ErrorKind;
use rustix::io::Errno;
use std::io;

pub fn names(text: &str, errno: Errno) -> bool {
    let system = io::Error::from(errno).to_string();
    system
        .split(" (")
        .next()
        .is_some_and(|name| text.contains(name))
}

impl From<rocksdb::Error> for Fault {
    fn from(error: rocksdb::Error) -> Self {
        let text = repair::without_view(&format!("rocksdb: {error}"));
        let names = |errno| names(&text, errno);
        match error.kind() {
            _ if [Errno::NOSPC, Errno::DQUOT, Errno::FBIG]
                .into_iter()
                .any(names) =>
            {
                Self::Full(text)
            }
            // A start calls any table corrupt that it cannot open.
            _ if [Errno::ACCESS, Errno::IO, Errno::MFILE, Errno::NFILE]
                .into_iter()
                .any(names) =>
            {
                Self::System(text)
            }
            ErrorKind::Corruption | ErrorKind::NotFound => Self::Broken(text),
            _ if names(Errno::NOENT) || text.contains("create_if_missing is false") => {
                Self::Broken(text)
            }
            ErrorKind::NotSupported | ErrorKind::InvalidArgument => Self::Unsupported(text),
            _ => Self::System(text),
        }
    }
}

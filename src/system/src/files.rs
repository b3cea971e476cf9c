//! Files and folders that this program makes: only their owner may read them, and no symbolic link leads elsewhere.
//!
//! What a library makes, a database for one, follows the mask of the process, which `keep_private` sets.
//!
//! Invariant: a file of a fixed name that is made or emptied here is opened by `options`, or it replaces the one of that name.

use rustix::fs::{Mode, OFlags};
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

/// What everybody but the owner may do with a file.
const OTHERS: u32 = 0o077;

/// From now on whatever this process and its children make is for their owner alone. Call it before there are threads.
pub fn keep_private() {
    rustix::process::umask(Mode::from_raw_mode(OTHERS));
}

/// How a file of ours is opened: it is made for its owner alone, and a symbolic link in its place is an error.
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    let flags = OFlags::NOFOLLOW.bits() as i32;
    options.mode(0o600).custom_flags(flags);
    options
}

/// Puts the bytes in the place of what the file held.
pub fn write(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    let mut file = options()
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)?;
    file.write_all(bytes.as_ref())
}

/// Makes a folder, and those above it that are not there, for their owner alone. One that is there stays as it is.
pub fn make_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Takes from everybody but the owner what they may do with a file or folder. Changes nothing that is a symbolic link.
pub fn restrict(path: &Path) -> io::Result<()> {
    let facts = fs::symlink_metadata(path)?;
    let mode = facts.permissions().mode() & 0o7777;
    match facts.is_symlink() || mode & OTHERS == 0 {
        true => Ok(()),
        false => fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        let facts = fs::metadata(path).expect("it is there");
        facts.permissions().mode() & 0o777
    }

    #[test]
    fn what_is_made_or_restricted_is_for_its_owner_alone() {
        let folder = tempfile::tempdir().expect("a folder");
        let inner = folder.path().join("a/b");
        make_folder(&inner).expect("made");
        let (new, old) = (inner.join("new"), inner.join("old"));
        write(&new, "text").expect("written");
        assert_eq!((mode(&inner), mode(&new)), (0o700, 0o600));
        fs::write(&old, "text").expect("written");
        for path in [&inner, &old] {
            fs::set_permissions(path, Permissions::from_mode(0o755)).expect("set");
            restrict(path).expect("it is ours");
            assert_eq!(mode(path), 0o700);
        }
    }

    #[test]
    fn a_symbolic_link_is_neither_written_through_nor_restricted() {
        let folder = tempfile::tempdir().expect("a folder");
        let (target, link) = (folder.path().join("target"), folder.path().join("link"));
        fs::write(&target, "precious").expect("written");
        fs::set_permissions(&target, Permissions::from_mode(0o644)).expect("set");
        std::os::unix::fs::symlink(&target, &link).expect("linked");
        write(&link, "").expect_err("it leads elsewhere");
        restrict(&link).expect("nothing is done");
        let kept = fs::read_to_string(&target).expect("it is there");
        assert_eq!((kept.as_str(), mode(&target)), ("precious", 0o644));
    }
}

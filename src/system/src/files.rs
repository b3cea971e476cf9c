//! The files and folders that this program creates: only their owner may read them, and no symbolic link redirects them.
//!
//! Files that a library creates, such as a database, follow the umask of the process, which `keep_private` sets.
//!
//! Invariant: a fixed-name file that is created or truncated here is opened by `options`, or replaces the file of that name.

use rustix::fs::{Mode, OFlags};
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// The permission bits for group and others.
const OTHERS: u32 = 0o077;

/// Makes all new files of this process and its children private to their owner. Call it before starting threads.
pub fn keep_private() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Options that create a file for its owner alone, and fail if the path is a symbolic link.
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    let flags = OFlags::NOFOLLOW.bits() as i32;
    options.mode(0o600).custom_flags(flags);
    options
}

/// Replaces the content of a file.
pub fn write(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    let mut file = options()
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)?;
    file.write_all(bytes.as_ref())
}

/// Creates a folder and its missing parents, for their owner alone. An existing folder is not changed.
pub fn make_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// The folder in which this user's commands and local clusters share native code. `None` for a user without a home.
pub fn native_cache() -> Option<PathBuf> {
    Some(cache()?.join("native"))
}

/// The user's folder for what Rejoin can do without.
pub fn cache() -> Option<PathBuf> {
    let folder = |name| {
        let path = PathBuf::from(std::env::var_os(name)?);
        // Configuration files hold text.
        (path.is_absolute() && path.to_str().is_some()).then_some(path)
    };
    let caches = folder("XDG_CACHE_HOME").or_else(|| Some(folder("HOME")?.join(".cache")))?;
    Some(caches.join("rejoin"))
}

/// Removes the permissions of group and others from a file or folder. Does not change a symbolic link.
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

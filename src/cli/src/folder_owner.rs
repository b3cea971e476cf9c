//! Has a command that root runs in another user's folder create its files as that user.
//!
//! Files are private to their owner, so one that root leaves in a node's folder keeps the node from starting.
//!
//! Invariant: the owner is right from a file's creation on, so an interrupted command leaves none of root's behind.

use crate::arguments::Command;
use crate::arguments::backup::Backup;
use crate::arguments::certificate::Certificate;
use crate::arguments::cluster::ClusterCommand;
use crate::arguments::storage::StorageCommand;
use anyhow::Context as _;
use rejoin_system::platform;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Call it before there are threads: they inherit the user of the thread that starts them.
pub fn adopt(command: &Command) -> anyhow::Result<()> {
    if let Some(folder) = changed_folder(command)
        && let Some((user, group)) = other_than_root(folder)
    {
        platform::create_files_as(user, group).with_context(|| {
            format!(
                "{} belongs to user {user}; run this command as that user",
                folder.display()
            )
        })?;
    }
    Ok(())
}

/// The user and group of a folder, if root runs this process and the folder is somebody else's.
pub fn other_than_root(folder: &Path) -> Option<(u32, u32)> {
    if !rustix::process::geteuid().is_root() || !folder.is_dir() {
        return None;
    }
    // A volume of Kubernetes belongs to root, and only the files in it to the node.
    [folder.to_owned(), folder.join("marker")]
        .iter()
        .filter_map(|path| path.metadata().ok())
        .map(|facts| (facts.uid(), facts.gid()))
        .find(|(user, _)| *user != 0)
}

/// The folder in which a command writes what a node or a later command must read.
fn changed_folder(command: &Command) -> Option<&Path> {
    match command {
        Command::Storage(
            StorageCommand::Compact { data }
            | StorageCommand::Convert { data, .. }
            | StorageCommand::AcceptRollback { data, .. },
        ) => Some(data),
        Command::Cert(Certificate::Authority { out, .. }) => Some(out),
        Command::Cert(Certificate::Node { issue, .. } | Certificate::Client { issue, .. }) => {
            Some(&issue.out)
        }
        Command::Cert(Certificate::Revoke { authority, .. }) => Some(authority),
        Command::Cluster(ClusterCommand::Init(init)) => Some(&init.out),
        Command::Backup(Backup::Create(create)) => Some(Path::new(&create.out)),
        _ => None,
    }
}

//! The journals behind change feeds: for each bucket and partition, the keys whose records have changed on this node, in order.
//!
//! A journal is opened when a consumer or a backup first asks for it, and ends when its last entry is trimmed. The bucket's settings play no
//! part in between, so a node that learns of them late leaves no gap.
//!
//! Invariant: while a journal exists, each change of one of its records is preceded on the disk by an entry. Only reaped tombstones,
//! retired actors and merge logs are exempt; incremental backups rely on that list.

mod append;
pub mod ends;
pub mod entry;
pub mod listeners;
mod load;
pub mod read;
pub mod topic;
pub mod trim;

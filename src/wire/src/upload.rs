//! The header with which an upload says that its plugin comes from a backup.

/// A plugin from a backup was accepted once, so today's rules for new uploads do not apply to it. Counts only if an
/// administrator sends it. Earlier releases ignore it.
pub const RESTORED_HEADER: &str = "rejoin-restored-plugin";

//! The texts of an upload that both the node and the command line know.

/// A plugin from a backup was accepted once, so today's rules for new uploads do not apply to it. Counts only if an
/// administrator sends it.
pub const RESTORED_HEADER: &str = "rejoin-restored-plugin";

/// The remark on a compiled three-way resolver, for which the command line suggests `--ancestors`.
pub const THREE_WAY_REMARK: &str = "resolver: it uses the ancestor, if its bucket retains any";

/// The remark on a resolver whose layout has `latest`, for which the command line suggests `--edits`.
pub const EDITS_REMARK: &str = "resolver: it uses `latest`, which needs a bucket that merges edits";
/// The remark on a resolver that would undo removals without edits, for which the command line suggests them too.
pub const PARTS_REMARK: &str =
    "resolver: it merges the parts of a value, so its bucket must say whether it merges edits";

//! Copies the layout that a resolver declares into its bucket's row, where the bucket merges edits.
//!
//! Invariant: the row has the layout of the bound resolver, so no node has to run a plugin for a save without a conflict.

use super::binding::BindingChecks;
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::{BucketKind, DocumentHooks, Policy, Properties};
use rejoin_core::limits::edits::LAYOUT_BYTES_MAX;
use rejoin_edits::Layout;
use rejoin_sandbox::guest::Admitted;
use tonic::Status;

impl BindingChecks<'_> {
    /// Refuses a resolver that does not suit the bucket.
    pub async fn adopt_layout(
        &self,
        before: Option<&Properties>,
        wanted: &mut Properties,
    ) -> Result<(), Status> {
        let digest = |bucket: &Properties| bucket.policy.resolver().map(|resolver| resolver.digest);
        let refused = |why: String| status::invalid(Reason::BadProperties, why);
        let mut hooks = DocumentHooks::default();
        let layout = match digest(wanted) {
            Some(same) if before.and_then(digest) == Some(same) => {
                if let Some(before) = before.filter(|before| before.merges_edits()) {
                    wanted.kind = before.kind.clone();
                    wanted.hooks = before.hooks;
                }
                return Ok(());
            }
            Some(digest) => {
                self.stage(digest).await?;
                let resolver = self
                    .plugins
                    .library()
                    .admitted(digest)
                    .map_err(|error| status::internal(error.to_string()))?;
                hooks = resolver.hooks();
                layout_of(&resolver, wanted.merges_edits()).map_err(|why| {
                    refused(format!("the resolver {} {why}", resolver.description.name))
                })?
            }
            None if wanted.policy == Policy::LastWriteWins => Layout::Latest,
            None => Layout::Auto,
        };
        let is_new = layout.has_whole().then_some("whole");
        if let BucketKind::Edits(declared) = &mut wanted.kind {
            *declared = layout.into();
            wanted.hooks = hooks;
        }
        if let Some(rule) = is_new.or(wanted.ordered_rule())
            && self.node.snapshot().previous_release().reads_first_stamps()
        {
            return Err(refused(format!(
                "nodes of 0.5.0 do not know the rule `{rule}`; use it when all nodes have been upgraded"
            )));
        }
        (wanted.check_order(wanted.zoning.quorum)).map_err(|error| refused(error.to_string()))
    }
}

/// The layout that a resolver gives a bucket, or why it does not suit one.
pub fn layout_of(resolver: &Admitted, merges_edits: bool) -> Result<Layout, String> {
    let is_script = resolver.description.script.is_some();
    match resolver.description.layout.clone() {
        Some(Ok(layout)) if !merges_edits && let Some(rule) = layout.ordered_rule() => Err(format!("uses the rule `{rule}`, which needs a bucket that was created with `--edits`")),
        Some(Ok(layout)) if !merges_edits && is_script && layout.has_latest() => Err("uses the rule `latest` or `whole`, which needs a bucket that was created with `--edits`".to_owned()),
        _ if !merges_edits && resolver.is_finisher => Err("exports `finish`, which needs a bucket that was created with `--edits`".to_owned()),
        _ if !merges_edits => Ok(Layout::Auto),
        _ if resolver.is_updater || resolver.is_editor => Err("is a data type, or wraps a library, so it cannot merge edits of plain JSON; leave `edits` out".to_owned()),
        None if is_script => Err("was packed without the extra `fields`, which a bucket that merges edits needs; change the script, if only a comment, and push it again".to_owned()),
        None => Ok(Layout::Auto),
        Some(Ok(layout)) if layout.to_string().len() > LAYOUT_BYTES_MAX => Err(format!("declares fields whose layout has more than {LAYOUT_BYTES_MAX} bytes; declare fewer")),
        Some(layout) => layout.map_err(|error| format!("has a malformed extra `fields`: {error}")),
    }
}

//! Makes whoever binds a rule that merges the parts of a value say whether the bucket merges edits.
//!
//! Without edits, such a rule takes a part that one side lacks for the other side's addition, and so undoes removals.
//!
//! Invariant: a bucket that has such a rule already, or comes from a backup, is never asked.

use super::binding::BindingChecks;
use super::layout::layout_of;
use super::shipped::merges_parts;
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::Properties;
use rejoin_core::names::BucketName;
use rejoin_edits::Layout;
use tonic::Status;

impl BindingChecks<'_> {
    /// `stated` is what the request says of `edits`. The resolver of `wanted` has to be ready here.
    /// A request that describes the whole bucket has no `before` whose choice it could keep.
    pub async fn check_edits_choice(
        &self,
        bucket: &BucketName,
        before: Option<&Properties>,
        wanted: &Properties,
        stated: Option<bool>,
    ) -> Result<(), Status> {
        let resolver = wanted
            .policy
            .resolver()
            .and_then(|resolver| self.loaded(resolver.digest));
        let is_settled = stated.is_some() || self.is_restored || wanted.has_one_state();
        let Some(resolver) = resolver.filter(|resolver| !is_settled && merges_parts(resolver))
        else {
            return Ok(());
        };
        if let Some(earlier) = before.and_then(|before| before.policy.resolver()) {
            // One that no node can load any more must still be replaceable.
            let is_ready = self.stage(earlier.digest).await.is_ok();
            if !is_ready
                || self
                    .loaded(earlier.digest)
                    .is_some_and(|it| merges_parts(&it))
            {
                return Ok(());
            }
        }
        let keep = "If clients never remove anything, confirm that with `--edits=false` (`edits = false` in a file or a request)";
        let takes_edits = layout_of(&resolver, true)
            .is_ok_and(|layout| !matches!(layout, Layout::Set | Layout::Keyed(..)));
        let catalog = self.catalog();
        let remedy = match catalog.bucket(bucket) {
            _ if !takes_edits => "Edits would prevent that, but need a rule for JSON objects",
            None => "We recommend `--edits` (`edits = true`), which keeps removals",
            Some(_) => {
                "We recommend a new bucket with `--edits` (`edits = true`), which keeps removals"
            }
        };
        let name = &resolver.description.name;
        let error = format!(
            "say whether the bucket merges edits: without them, {name} brings back what one of two concurrent writers has removed. {remedy}. {keep}"
        );
        Err(status::invalid(Reason::BadProperties, error))
    }

    /// Whether the bucket's resolver is one that needs the choice. False until this node has loaded it.
    pub fn needs_edits_choice(&self, bucket: &Properties) -> bool {
        let resolver = bucket.policy.resolver().filter(|_| !bucket.is_typed());
        resolver
            .and_then(|resolver| self.loaded(resolver.digest))
            .is_some_and(|it| merges_parts(&it))
    }
}

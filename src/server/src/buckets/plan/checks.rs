//! Checks the wanted properties of a bucket against this cluster.
//!
//! Invariant: only what changes is checked. The rest was checked when it was set, and the cluster may have another size now.

use super::Planner;
use crate::buckets::protection;
use crate::node::lookup;
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::{Binding, Properties};
use tonic::Status;

impl Planner<'_> {
    pub(super) fn check_settings(&self, wanted: &Properties) -> Result<(), Status> {
        let node = &self.host.node;
        let snapshot = node.snapshot();
        let refused = |error: &str| Err(status::invalid(Reason::BadProperties, error));
        if let Some(before) = &self.before {
            check_fixed(before, wanted)?;
            protection::check_refills(&snapshot.placement, before, wanted)?;
        }
        if wanted.keep_request_ids_ms.is_some()
            && snapshot.previous_release().reads_no_tagged_rows()
        {
            return refused(
                "nodes of 0.5.0 do not know `keep_request_ids`; set it when all nodes have been upgraded",
            );
        }
        if self.changes(wanted, |it| (it.n, it.r, it.w, it.zoning)) {
            let checked = wanted.check_zones(&snapshot.placement);
            checked.map_err(|error| status::of_properties(error.into()))?;
        }
        // A new bucket may wait for nodes that have yet to join.
        let nodes = node.nodes_total();
        if self.before.as_ref().is_some_and(|it| it.n != wanted.n) && usize::from(wanted.n) > nodes
        {
            return refused(&format!(
                "n is {}, but the cluster has {nodes} nodes; give 1 to {nodes}",
                wanted.n
            ));
        }
        if self.changes(wanted, |it| (it.ack, it.dw)) {
            lookup::check_durability(node, wanted)?;
        }
        Ok(())
    }

    /// Returns the plugins' warnings about their params. With `asks_all`, those of the plugins that stay too.
    pub(super) async fn check_plugins(
        &self,
        wanted: &Properties,
        asks_all: bool,
    ) -> Result<Vec<String>, Status> {
        let mut warnings = Vec::new();
        let [resolver, validator] = self.new_bindings(wanted);
        for (role, new, bound) in [
            ("resolver", resolver, wanted.policy.resolver()),
            ("validator", validator, wanted.validator.as_ref()),
        ] {
            if let Some(binding) = new.or(bound.filter(|_| asks_all)) {
                warnings.extend(self.checks.check_binding(role, binding).await?);
            }
        }
        if resolver.is_some() {
            self.checks.check_type(wanted)?;
            self.checks.check_same_type(wanted)?;
        }
        if validator.is_some() {
            self.checks.check_validator(wanted)?;
        }
        Ok(warnings)
    }

    /// The resolver and the validator, unless they stay as they are.
    pub(super) fn new_bindings<'w>(&self, wanted: &'w Properties) -> [Option<&'w Binding>; 2] {
        let before = self.before.as_ref();
        let resolver = before.and_then(|it| it.policy.resolver());
        let validator = before.and_then(|it| it.validator.as_ref());
        [
            wanted.policy.resolver().filter(|it| Some(*it) != resolver),
            wanted
                .validator
                .as_ref()
                .filter(|it| Some(*it) != validator),
        ]
    }

    fn changes<T: PartialEq>(&self, wanted: &Properties, part: impl Fn(&Properties) -> T) -> bool {
        self.before.as_ref().map(&part) != Some(part(wanted))
    }
}

/// Another separator would move every key, and with other request ids a retry would count again.
fn check_fixed(before: &Properties, wanted: &Properties) -> Result<(), Status> {
    let option = if wanted.collection_separator != before.collection_separator {
        "collection-separator"
    } else if wanted.has_caller_ids != before.has_caller_ids {
        "request-ids"
    } else if wanted.merges_edits() != before.merges_edits() {
        "edits"
    } else if wanted.is_exact() != before.is_exact() {
        "exact"
    } else if wanted.data_type() != before.data_type() {
        "type"
    } else {
        return Ok(());
    };
    Err(fixed(option))
}

pub(super) fn fixed(option: &str) -> Status {
    let error = format!(
        "`{option}` is fixed when a bucket is created; create another bucket, and copy the keys with `rejoin export` and `rejoin import`"
    );
    status::invalid(Reason::BadProperties, error)
}

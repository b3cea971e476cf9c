//! The plugin state of one node, as the methods of this slice and the other slices use it.

use super::binding::BindingChecks;
use super::distribution::Plugins;
use super::guests::Guests;
use super::guests::meter::Measured;
use super::shadow::Shadows;
use super::shadow::replay::Replayer;
use crate::node::Node;
use rejoin_core::limits::GUEST_WALL_MS_MAX;
use rejoin_core::metadata::catalog::plugins::needs;
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::{Question, Sender};
use rejoin_sandbox::workers::{Tenant, WorkersStatus};
use rejoin_system::opaque::Opaque;
use std::sync::Arc;

/// Stores, checks and calls the plugins of a node.
pub struct PluginHost {
    pub node: Arc<Node>,
    pub plugins: Opaque<Arc<Plugins>>,
    pub guests: Opaque<Arc<Guests>>,
    pub shadows: Arc<Shadows>,
    /// Its calls try rules that are not bound: they are not counted, and leave the guest threads and their budgets alone.
    pub is_trial: bool,
}

impl PluginHost {
    /// The checks that a bucket's properties pass before they are stored.
    pub fn checks(&self) -> BindingChecks<'_> {
        BindingChecks {
            is_restored: false,
            allows_unlawful: false,
            drafts: None,
            node: &self.node,
            plugins: &self.plugins,
        }
    }

    pub fn for_trial(&self) -> Self {
        Self {
            node: Arc::clone(&self.node),
            plugins: Opaque::new(Arc::clone(&self.plugins)),
            guests: Opaque::new(Arc::clone(&self.guests)),
            shadows: Arc::clone(&self.shadows),
            is_trial: true,
        }
    }

    /// Calls a guest. A trial's call waits for its turn, however long that takes.
    pub async fn ask(
        &self,
        sender: Option<Sender>,
        mut question: Question,
        timeout_ms: u64,
    ) -> Answer {
        if !self.is_trial {
            return self.guests.ask(sender, question, timeout_ms).await;
        }
        if let Some(answer) = self.guests.without_ancestor(&question) {
            return answer;
        }
        // Fuel decides the result, not the load of this node.
        question.binding.limits.wall_ms = GUEST_WALL_MS_MAX;
        let digest = question.binding.digest;
        let law_checks = self.plugins.law_checks();
        let asked = law_checks.in_turn(move |library| library.answer_in_full(&question));
        let answer = Box::pin(asked).await;
        answer.unwrap_or(Answer::Failed(GuestFailure::Missing { digest }))
    }

    /// The replayer that runs a shadow resolver on the recorded conflicts of its bucket.
    pub fn replayer(&self) -> Replayer {
        Replayer {
            me: self.node.id().clone(),
            store: self.node.store.clone(),
            library: Arc::clone(self.plugins.library()),
            membership: Arc::clone(&self.node.membership),
            turn: Arc::clone(&self.guests.replay),
        }
    }

    /// Guest measurements for existing buckets and the plugins that they need; other rows are dropped.
    pub fn measured_guests(&self) -> Vec<Measured> {
        let catalog = self.node.membership.catalog();
        let is_there = |tenant: &Tenant| {
            let properties = catalog.bucket(&tenant.bucket.name());
            catalog.has_bucket(&tenant.bucket)
                && properties.is_some_and(|properties| needs(properties, tenant.digest))
        };
        self.guests.measured(is_there)
    }

    /// The status of the guest threads, with the breakers of existing buckets.
    pub fn guests_status(&self) -> WorkersStatus {
        let catalog = self.node.membership.catalog();
        let mut status = self.guests.status();
        status
            .breakers
            .retain(|(tenant, _)| catalog.has_bucket(&tenant.bucket));
        status
    }
}

//! Checks whether a bucket may use a resolver with the settings that an operator asks for.
//!
//! Invariant: a resolver is checked with the bucket's params, fuel and validator, and on the bucket's stored values.

use super::server::Node;
use crate::plugins::conflicts::live_siblings;
use crate::plugins::guests::meter::Measured;
use crate::plugins::replay::Replayer;
use rejoin_core::bucket::{Policy, Properties};
use rejoin_core::metadata::catalog::plugins::needs;
use rejoin_core::names::BucketName;
use rejoin_sandbox::laws::gate::Terms;
use rejoin_sandbox::laws::report::LawReport;
use rejoin_sandbox::upload_error::UploadError;
use rejoin_sandbox::workers::{Lane, WorkersStatus};
use std::sync::Arc;

impl Node {
    /// The replayer that runs a shadow resolver on the recorded conflicts of its bucket.
    pub fn replayer(&self) -> Replayer {
        Replayer {
            me: self.id().clone(),
            store: self.store.clone(),
            library: Arc::clone(self.plugins.library()),
            membership: Arc::clone(&self.membership),
            turn: Arc::clone(&self.guests.replay),
        }
    }

    /// Guest measurements for existing buckets and the plugins that they need; other rows are dropped.
    pub fn measured_guests(&self) -> Vec<Measured> {
        let catalog = self.membership.catalog();
        let is_there = |lane: &Lane| {
            let properties = catalog.bucket(&lane.bucket.name());
            catalog.has_bucket(&lane.bucket)
                && properties.is_some_and(|properties| needs(properties, lane.digest))
        };
        self.guests.measured(is_there)
    }

    /// The status of the guest threads, with the breakers of existing buckets.
    pub fn guests_status(&self) -> WorkersStatus {
        let catalog = self.membership.catalog();
        let mut status = self.guests.status();
        status
            .breakers
            .retain(|(lane, _)| catalog.has_bucket(&lane.bucket));
        status
    }

    /// Grades the resolver of a bucket under its terms; none without a resolver. The plugins have to be ready here.
    pub async fn check_resolver(
        &self,
        bucket: &BucketName,
        properties: &Properties,
    ) -> Result<Option<LawReport>, UploadError> {
        let Policy::Resolver(resolver) = properties.policy.clone() else {
            return Ok(None);
        };
        let catalog = self.membership.catalog();
        let graded = catalog
            .plugin(resolver.digest)
            .and_then(|facts| facts.graded.as_ref());
        let terms = Terms {
            grade_at_upload: graded.map(|graded| graded.grade),
            resolver,
            validator: properties.validator.clone(),
            value_bytes_max: properties.value_bytes_max,
        };
        // A bucket that does not exist yet has no siblings, even if a removed bucket of the same name had some.
        let (store, bucket) = (self.store.clone(), catalog.bucket_id(bucket));
        let partitions = self.snapshot().placement.partitions();
        let wall_ms = self.clock.now().wall_ms;
        let live = move || {
            let Some(bucket) = bucket else {
                return Ok(Vec::new());
            };
            let live = live_siblings(&store, partitions, &bucket, wall_ms);
            live.map_err(|error| UploadError::LawsUnchecked {
                message: error.to_string(),
            })
        };
        let checked = self.plugins.gate().check_binding(terms, live).await;
        checked.map(Some)
    }
}

//! Whether a bucket may use a resolver as an operator wants it.
//!
//! Invariant: a resolver is tried with the params, the fuel and the validator of the bucket, and on what stands in it.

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
    /// What asks a resolver that is tried of all that stands in its bucket.
    pub fn replayer(&self) -> Replayer {
        Replayer {
            me: self.id().clone(),
            store: self.store.clone(),
            library: Arc::clone(self.plugins.library()),
            membership: Arc::clone(&self.membership),
            turn: Arc::clone(&self.guests.replay),
        }
    }

    /// What was measured of guests, of the buckets that there are and the plugins that they need: others leave no row.
    pub fn measured_guests(&self) -> Vec<Measured> {
        let catalog = self.membership.catalog();
        let is_there = |lane: &Lane| {
            let properties = catalog.bucket(&lane.bucket.name());
            catalog.has_bucket(&lane.bucket)
                && properties.is_some_and(|properties| needs(properties, lane.digest))
        };
        self.guests.measured(is_there)
    }

    /// How the guest threads are, with the breakers of the buckets that there are.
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
        // A bucket that is not there yet has no siblings, whatever a removed one of its name had.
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

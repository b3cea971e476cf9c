//! Operators who raise and lower N, R and W of buckets while clients write and members come and go.
//!
//! Any membership node may be asked, also one that has not heard of the last edit, on either side of a cut. What is judged is what
//! always is: nothing acknowledged is lost, strict reads miss nothing, and in the end exactly N replicas hold the same.
//!
//! Invariant: where reads are to be strict, they are by every setting.

use super::mutant::Mutant;
use super::world::{Cue, World};
use rand::RngExt;
use rand::seq::IteratorRandom;
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::BucketName;
use rejoin_sim::gossip::GossipShell as _;
use std::sync::Arc;

/// Most replicas of a bucket here.
const REPLICAS_MAX: usize = 5;

impl World {
    /// An operator gives a bucket another N, R and W.
    pub fn requorum(&mut self) {
        let names = self.setup.plan.buckets.keys();
        let bucket = names
            .choose(&mut self.cluster.rng)
            .expect("not empty")
            .clone();
        let most = self.setup.plan.founders.min(REPLICAS_MAX) as u8;
        let n = self.cluster.rng.random_range(1..=most);
        let r = self.cluster.rng.random_range(1..=n);
        let w = match self.setup.plan.is_strict() {
            true => n + 1 - r,
            false => self.cluster.rng.random_range(1..=n),
        };
        if let Some(speaker) = self.speaker() {
            self.set_quorums(speaker, &bucket, (n, r, w));
        }
        let pause_ms = self.cluster.rng.random_range(300..4_000);
        self.cluster.cue(pause_ms, Cue::Requorum);
    }

    fn set_quorums(&mut self, speaker: usize, bucket: &BucketName, (n, r, w): (u8, u8, u8)) {
        let membership = self.cluster.nodes[speaker].membership.as_ref();
        let membership = membership.filter(|membership| membership.check_heard().is_ok()); // Others are refused.
        let catalog = membership.map(|membership| Arc::clone(&membership.snapshot().catalog));
        let known = catalog.and_then(|catalog| catalog.bucket(&bucket.of(0)).cloned());
        let Some(known) = known else {
            return; // It has lost its disk, and heard of nothing yet.
        };
        let is_strict = self.setup.plan.is_strict();
        let mut after = Properties {
            n,
            r,
            w,
            pr: if is_strict { r } else { 0 },
            pw: if is_strict { w } else { 0 },
            dw: None,
            ..known
        };
        self.setup
            .plan
            .choose_zoning(&mut after, is_strict, &mut self.cluster.rng);
        let Properties {
            n, r, w, zoning, ..
        } = after;
        self.cluster
            .trace
            .note(self.cluster.now_ms, &[b'q', speaker as u8], || {
                format!("n{speaker} sets {bucket} to n={n} r={r} w={w} {zoning:?}")
            });
        // Whoever coordinates a put may know any of the settings that there were.
        let plan = &mut self.setup.plan;
        plan.buckets.insert(bucket.clone(), after.clone());
        let least = plan
            .least
            .entry(bucket.clone())
            .or_insert((known.w, known.pw));
        *least = (least.0.min(w), least.1.min(after.pw));
        let least_n = plan.least_n.entry(bucket.clone()).or_insert(n);
        *least_n = n.min(*least_n);
        for pending in self.clients.pending.values() {
            if let Some(attempt) = pending.attempt {
                let meant = &mut self.history.attempts[attempt].meant;
                meant.w = meant.w.min(usize::from(w));
                meant.pw = meant.pw.min(usize::from(after.pw));
                meant.dw = meant.dw.min(usize::from(w));
            }
        }
        let rows = vec![(Subject::Bucket(bucket.of(0)), Fact::Bucket(after))];
        self.with_membership(speaker, |membership, now, effects| {
            membership
                .edit(now, rows, effects)
                .expect("a small catalog");
        });
    }

    /// What the machine is told of the buckets; what the catalog says, unless a mutant says otherwise.
    pub fn shown_buckets(&self, snapshot: &Snapshot) -> Arc<BucketTable> {
        if self.mutant != Mutant::TrustsAddedReplicas {
            return Arc::new(snapshot.catalog.bucket_table());
        }
        let buckets = snapshot.catalog.buckets();
        let settled = buckets.map(|(name, properties)| {
            let settled = Properties {
                transition: None,
                ..properties.clone()
            };
            (name.clone(), settled)
        });
        Arc::new(settled.collect())
    }

    /// The buckets as everybody knows them in the end.
    pub fn take_over_quorums(&mut self) {
        let membership = self.memberships().next();
        let table = membership.map(|membership| membership.snapshot().catalog.bucket_table());
        self.setup.plan.buckets.extend(table.unwrap_or_default());
    }
}

//! One try at applying operations to the local copy of a key: who writes them, and what is stored for the result.
//!
//! It asks no guest, and stores nothing.
//!
//! Invariant: the new version covers exactly the versions that were read, and holds all the live ones.

use crate::bucket::{Binding, Properties};
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::lifetime::Lifetime;
use crate::causality::marks::PluginWriter;
use crate::causality::object::Object;
use crate::causality::trail::{StateCheckpoint, Trail};
use crate::causality::version::Version;
use crate::coordinator::merge::Merge;
use crate::coordinator::request::{PutRequest, Ttl};
use crate::limits::VALUE_BYTES_MAX;
use crate::limits::resolving::UPDATES_PER_CALL_MAX;
use crate::limits::writes::{CHECKPOINT_SPACING_MS_MIN, EXACT_VALUE_PARTS, REMOVAL_RESERVE_BYTES};
use crate::names::{Digest, Key, NodeId};
use crate::reconcile::question::{Ask, Question, canonical_siblings};
use crate::reconcile::update::{StateView, Update, UpdateWriter, WantedView, exact_actor};
use crate::reconcile::verdict::merged_version;
use crate::replica::store::PendingWrite;
use bytes::Bytes;

/// What operations are applied to, and the dot that their result will get.
#[derive(Debug)]
pub struct ApplyAttempt {
    base: Object,
    siblings: Vec<Version>,
    dot: Dot,
    writer: PluginWriter,
    wall_ms: u64,
}

impl ApplyAttempt {
    pub fn new(base: Object, dot: Dot, wall_ms: u64) -> Self {
        Self {
            siblings: canonical_siblings(&base, wall_ms),
            writer: PluginWriter::choose(&base, dot, wall_ms),
            base,
            dot,
            wall_ms,
        }
    }

    /// The live values that were read, in canonical order.
    pub fn siblings(&self) -> &[Version] {
        &self.siblings
    }

    /// Covers the versions that were read.
    pub fn context(&self) -> Context {
        self.base.context()
    }

    pub fn question<'a>(
        &self,
        key: &Key,
        requests: impl Iterator<Item = (&'a PutRequest, WantedView)>,
        binding: &Binding,
        properties: &Properties,
    ) -> Question {
        let is_exact = properties.is_exact();
        let parts = if is_exact { EXACT_VALUE_PARTS } else { 1 };
        let mut binding = binding.clone();
        let limit = &mut binding.limits.output_bytes;
        *limit = properties
            .value_bytes_max
            .min(*limit)
            .div_ceil(parts)
            .min(VALUE_BYTES_MAX - REMOVAL_RESERVE_BYTES);
        let operations = requests.zip(1..).map(|((request, view), number)| Update {
            view,
            ..self.update(request, number, properties)
        });
        Question {
            key: key.clone(),
            binding,
            ask: Ask::Apply {
                siblings: self.siblings.clone(),
                operations: operations.collect(),
            },
        }
    }

    /// The version for a new state. It keeps the siblings' expiry unless an operation names a time to live.
    pub fn version(&self, state: Bytes, ttl: Ttl, properties: &Properties) -> Version {
        let mut version = if self.siblings.is_empty() {
            Version::value(state, self.wall_ms)
        } else {
            merged_version(state, &self.siblings)
        };
        if ttl.is_named() || self.siblings.is_empty() {
            version.expires_at_ms = ttl.expires_at_ms(self.wall_ms, properties.ttl_ms);
        }
        version.written_at_ms = self.wall_ms;
        version.merged_by = properties.policy.resolver().map(|binding| binding.digest);
        version
    }

    /// What a reader sees of such a version.
    pub fn shown(&self, view: StateView, ttl: Ttl, properties: &Properties) -> Version {
        Version {
            content_type: view.content_type,
            ..self.version(view.value, ttl, properties)
        }
    }

    /// The view of the siblings, if nothing new is stored.
    pub fn unchanged(&self, view: StateView) -> Option<Version> {
        let version =
            (!self.siblings.is_empty()).then(|| merged_version(view.value, &self.siblings));
        version.map(|version| Version {
            content_type: view.content_type,
            ..version
        })
    }

    /// What to store for a version from [`Self::version`].
    ///
    /// An entry in the merge log for each operation would cost more than the operation, and a hot key would lose its undo at
    /// once. So the earlier state is logged only as a checkpoint.
    pub fn write(
        &self,
        mut version: Version,
        fuel: u64,
        properties: &Properties,
        me: &NodeId,
    ) -> PendingWrite {
        let epoch = properties.activation.epoch;
        let current = self.current_checkpoint(version.merged_by, properties);
        let is_logged = current.is_none() && !self.siblings.is_empty();
        let since_ms =
            Lifetime::of(self.base.live(self.wall_ms)).map_or(self.wall_ms, |life| life.since_ms);
        let mut trail = Trail {
            checkpoint: current.or(Some(StateCheckpoint {
                entry: is_logged.then_some(self.dot),
                at_ms: self.wall_ms,
                epoch,
            })),
            ..Trail::merged(since_ms, self.base.live(self.wall_ms))
        };
        trail.add_writer(self.writer, self.dot);
        version.trail = trail.shared();
        let merge = is_logged.then(|| {
            let live = self
                .base
                .versions()
                .filter(|(_, version)| version.is_live(self.wall_ms))
                .map(|(dot, version)| (version.clone(), Some(dot)));
            Merge::again(live.collect(), Context::default(), self.wall_ms)
                .at(me, epoch)
                .into_checkpoint(&version, fuel)
        });
        PendingWrite {
            merge,
            reserved: Some(self.dot),
            keeps_expired: true,
            ..PendingWrite::new(self.context(), version)
        }
    }

    /// The checkpoint that can stay. A new one is due for siblings, for a value that a put or another binding made, and when
    /// its share of the bucket's retention has passed.
    fn current_checkpoint(
        &self,
        by: Option<Digest>,
        properties: &Properties,
    ) -> Option<StateCheckpoint> {
        let mut live = self.base.live(self.wall_ms);
        let (Some(only), None) = (live.next(), live.next()) else {
            return None;
        };
        let retention = properties.retention;
        let spacing_ms = retention.age_ms / retention.merges.max(1) as u64;
        only.checkpoint().filter(|checkpoint| {
            only.merged_by == by
                && checkpoint.epoch == properties.activation.epoch
                && self.wall_ms.abs_diff(checkpoint.at_ms)
                    < spacing_ms.max(CHECKPOINT_SPACING_MS_MIN)
        })
    }

    /// The operation with this number in its batch, counted from 1.
    fn update(&self, request: &PutRequest, number: u64, properties: &Properties) -> Update {
        let operation = request.version.bytes().cloned().unwrap_or_default();
        let id = &request.terms.request_id;
        let is_exact = properties.is_exact() && !id.is_empty();
        let by = if is_exact {
            UpdateWriter {
                actor: exact_actor(id, &operation),
                counter: 1,
                now_ms: self.wall_ms,
            }
        } else {
            // Each dot has its own range of counters. They start at 2, which tells a type that no retry has the same writer.
            let earlier = (self.dot.counter - 1) * UPDATES_PER_CALL_MAX as u64;
            UpdateWriter {
                actor: self.writer.name(self.dot.actor),
                counter: earlier + number + 1,
                now_ms: self.wall_ms,
            }
        };
        Update {
            request_id: is_exact.then(|| id.clone()),
            ..Update::new(operation, by)
        }
    }
}

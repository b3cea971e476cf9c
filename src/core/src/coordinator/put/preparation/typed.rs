//! What is special about a put to a typed key: its expiry, its marks, and the room for it.
//!
//! Invariant: a put becomes a sibling of a large state only if the type has shown them together.

use super::{Phase, Preparation};
use crate::causality::lifetime::Lifetime;
use crate::causality::marks::next_put;
use crate::causality::object::Object;
use crate::causality::trail::Trail;
use crate::causality::version::Version;
use crate::coordinator::put::step::PutStep;
use crate::coordinator::put::validation::overfull;
use crate::coordinator::request::Ttl;
use crate::limits::VALUE_BYTES_MAX;
use crate::limits::writes::{PUT_STATE_BYTES_MAX, UNORDERED_STATE_BYTES_MAX};
use crate::reconcile::question::{Ask, Question, canonical};
use crate::replica::store::PendingWrite;
use bytes::Bytes;

impl Preparation {
    /// Whether puts like this one could overfill a typed key if they did not take turns.
    pub(super) fn may_overfill(&self) -> bool {
        self.lifetime().is_some()
            && (self.version().size_bytes() > UNORDERED_STATE_BYTES_MAX
                || self.base().size_bytes() > VALUE_BYTES_MAX)
    }

    /// Stores an unmerged version, if its key has room for it.
    pub(super) fn fit(&mut self, store: PendingWrite) -> PutStep {
        let Some(binding) = self
            .properties
            .policy
            .resolver()
            .filter(|_| self.lifetime().is_some())
        else {
            return self.store(store);
        };
        let states = || {
            self.base()
                .live(self.version().written_at_ms)
                .chain([&store.version])
        };
        let bytes: usize = states().filter_map(Version::bytes).map(Bytes::len).sum();
        if bytes <= PUT_STATE_BYTES_MAX {
            return self.store(store);
        }
        if let Some(reason) = self.properties.paused() {
            return self.fail(overfull(&format!(
                "its siblings would have {bytes} bytes, and are not merged ({reason})"
            )));
        }
        let question = Question {
            key: self.write.request.key.clone(),
            binding: binding.clone(),
            ask: Ask::Apply {
                siblings: canonical(states().cloned().collect()),
                operations: Vec::new(),
            },
        };
        self.phase = Phase::Fitting(Box::new(store));
        PutStep::Ask(Box::new(question))
    }

    /// What a typed key has after a client's put.
    pub(super) fn lifetime(&self) -> Option<Lifetime> {
        self.lifetime_after(self.base.as_ref()?)
    }

    /// A put sets a typed key's expiry if it names one that lies ahead. If it names none, it can only extend it. None for other
    /// writes.
    fn lifetime_after(&self, object: &Object) -> Option<Lifetime> {
        let own = self.version();
        if self.properties.data_type.is_none() || own.is_tombstone() {
            return None;
        }
        let (wall_ms, expires_at_ms) = (own.written_at_ms, own.expires_at_ms);
        Some(match Lifetime::of(object.live(wall_ms)) {
            Some(life) if self.names_expiry && own.is_live(wall_ms) => Lifetime {
                expires_at_ms,
                ..life
            },
            Some(life) if self.renews() => {
                expires_at_ms.map_or(life, |at_ms| life.extended_to(at_ms))
            }
            Some(life) => life,
            None => Lifetime {
                since_ms: wall_ms,
                expires_at_ms,
            },
        })
    }

    /// Whether the bucket's time to live starts again with this put.
    fn renews(&self) -> bool {
        !self.names_expiry && self.write.request.ttl != Ttl::Kept && !self.properties.keeps_expiry
    }

    /// The client's version, as it is stored or merged.
    pub(super) fn own_version(&self) -> Version {
        let mut version = self.version().clone();
        if let Some(life) = self.lifetime() {
            version.expires_at_ms = life.expires_at_ms;
            let put = next_put(self.base(), version.written_at_ms);
            version.trail = Trail::of_put(life.since_ms, put).shared();
        }
        version
    }
}

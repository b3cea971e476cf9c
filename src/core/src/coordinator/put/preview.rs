//! What a put would do to an object, computed by the put's own coordinator up to the point where it would store.
//!
//! Invariant: it has no replica store and sends nothing, so it cannot write.

use super::{OwnersVersion, PutCoordinator, PutOrigin, PutRoute, PutStep};
use crate::bucket::Properties;
use crate::causality::context::Context;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::coordinator::quorum::Needed;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::request::{PutError, PutRequest, Resolved};
use crate::coordinator::warning::Warning;
use crate::names::{ClientId, Millis, NodeId};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::Question;
use crate::replica::layout::ReplicaRole;
use crate::ring::placement::PreferenceList;
use bytes::Bytes;

/// A put that is only tried.
#[derive(Debug)]
pub struct PutPreview {
    put: PutCoordinator,
    object: Object,
}

/// What the caller has to do next.
#[derive(Debug)]
pub enum PreviewStep {
    /// Ask the guest, then call `on_answer`.
    Ask(Box<Question>),
    Done(Box<PreviewReply>),
}

/// The parts of a [`PutReply`](crate::coordinator::request::PutReply) that do not depend on replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviewReply {
    /// The key has a live value that the put's context does not cover.
    pub is_concurrent: bool,
    /// The client's value, or the result of a merge on put.
    pub stored: Version,
    pub resolved: Resolved,
    /// The key's live versions afterwards.
    pub siblings: usize,
    pub warnings: Vec<Warning>,
}

impl PutPreview {
    /// A put at this wall-clock time, on a replica that holds `object`. Quorums play no part.
    pub fn new(
        mut request: PutRequest,
        properties: Properties,
        object: Object,
        me: &NodeId,
        wall_ms: u64,
    ) -> Result<Self, PutError> {
        request.version.check(properties.value_bytes_max)?;
        request.stamp(wall_ms, properties.ttl_ms);
        let alone = PreferenceList {
            primaries: vec![me.clone()],
            ..PreferenceList::default()
        };
        let route = PutRoute {
            properties,
            tracker: QuorumTracker::new(&alone, |_| false, Needed::new(1, 0)),
            owners: OwnersVersion {
                placement_hash: 0,
                n: 1,
            },
            role: ReplicaRole::Home,
        };
        let put = PutCoordinator::start(
            PutOrigin::Client(ClientId(0)),
            request,
            me.clone(),
            route,
            Millis(0),
            Millis(0),
        );
        Ok(Self { put, object })
    }

    /// The first step. An error is the one that the put would get.
    pub fn begin(&mut self) -> Result<PreviewStep, PutError> {
        let step = self.put.begin();
        self.follow(step)
    }

    pub fn on_answer(&mut self, answer: Answer) -> Result<PreviewStep, PutError> {
        let step = self.put.on_answer(answer);
        self.follow(step)
    }

    fn follow(&mut self, step: PutStep) -> Result<PreviewStep, PutError> {
        match step {
            PutStep::Ask(question) => Ok(PreviewStep::Ask(question)),
            PutStep::ReadLocal => {
                let step = self.put.on_local(&self.object);
                self.follow(step)
            }
            PutStep::Store(write) => {
                let siblings =
                    self.uncovered(&write.context) + usize::from(!write.version.is_tombstone());
                let mut warnings = Warning::of(
                    &self.put.properties,
                    write.version.bytes().map_or(0, Bytes::len),
                    siblings,
                );
                warnings.extend(self.put.refused.take());
                Ok(PreviewStep::Done(Box::new(PreviewReply {
                    is_concurrent: self.uncovered(&self.put.request.context) > 0,
                    stored: write.version,
                    resolved: self.put.resolved.clone(),
                    siblings,
                    warnings,
                })))
            }
            PutStep::Fail(error) => Err(error),
            PutStep::Wait | PutStep::Answer(_) | PutStep::Close => {
                unreachable!("these steps follow the store")
            }
        }
    }

    fn uncovered(&self, context: &Context) -> usize {
        let mut object = self.object.clone();
        object.discard(context);
        object.live(self.put.request.version.written_at_ms).count()
    }
}

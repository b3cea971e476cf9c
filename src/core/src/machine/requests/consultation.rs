//! Plans the read by which a write learns what its coordinator has missed (`docs/design.md#consulting-the-replicas`).
//!
//! Invariant: only a guarded write or an unmerge needs more answers than its write needs acknowledgements (invariant 2).

use super::put_plan::PutPlan;
use crate::bucket::zones::QuorumScope;
use crate::causality::object::Object;
use crate::coordinator::guest_deadline::judge_by;
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::put::step::{PrimariesHeard, ReadPurpose};
use crate::coordinator::quorum::Needed;
use crate::coordinator::request::{GetError, GetRequest, PutError, ReadOptions, Rejection};
use crate::limits::writes::{CATCH_UP_MS, CATCH_UP_NEW_KEYS_MS, LATEST_READ_MS};
use crate::machine::context::ShardContext;
use crate::machine::context::peer_state::PeerState;
use crate::names::{Millis, NodeId, RequestId};

/// One read for one write.
#[derive(Debug)]
pub struct Consultation {
    pub write: RequestId,
    purpose: ReadPurpose,
    pub request: GetRequest,
    pub until: Millis,
    /// With so many answers the write goes on although the read has failed. None if it needs them all.
    pub enough: Option<Needed>,
    pub next: Option<Box<Self>>,
    /// The read has ended without an answer from a whole replica.
    pub is_unconfirmed: bool,
    /// How many primaries have answered; until the read fails, those that it asks for.
    answered: usize,
    /// For `ReadPurpose::Missing`.
    census: Option<Census>,
}

/// How many primaries must answer for each degree of `PrimariesHeard`.
#[derive(Debug, Clone, Copy)]
struct Census {
    most: u8,
    all: u8,
}

impl Consultation {
    /// None if the write can do without.
    pub fn plan(
        cx: &mut ShardContext,
        write: RequestId,
        put: &PutCoordinator,
        purpose: ReadPurpose,
    ) -> Option<Self> {
        let request = put.request();
        if purpose == ReadPurpose::Merge {
            let mut uncovered = local_copy(cx, put);
            uncovered.discard(&request.context);
            uncovered.live(cx.now.wall_ms).next()?;
        }
        let scope = PutPlan::new(cx, request).ok()?.into_scope();
        if purpose == ReadPurpose::Vote && scope.remote.is_empty() {
            return None;
        }
        let get = GetRequest {
            key: request.key.clone(),
            options: ReadOptions {
                quorum: request.scope(),
                ..ReadOptions::default()
            },
        };
        let mut own = Self {
            write,
            purpose,
            request: get.clone(),
            until: put.driver.deadline(),
            enough: None,
            next: None,
            is_unconfirmed: false,
            answered: 0,
            census: None,
        };
        let patient = judge_by(cx.now.monotonic, put.driver.deadline());
        let brief = patient.min(cx.now.monotonic.after(LATEST_READ_MS));
        let primaries = &scope.list.primaries;
        let properties = cx.view.properties(&request.key)?;
        let replicas = (primaries.len() as u8).min(
            if properties.zoning.is_per_zone && scope.remote.is_empty() {
                u8::MAX
            } else {
                properties.n
            },
        );
        if purpose == ReadPurpose::Missing {
            let all = || primaries.iter().chain(scope.remote.iter().flatten());
            let count = if scope.remote.is_empty() {
                replicas
            } else {
                all().count() as u8
            };
            let most = (count / 2).max(count.saturating_sub(properties.w)) + 1;
            let up = count_up(cx, all(), count);
            own.census = Some(Census { most, all: count });
            own.answered = up.into();
            own.request.options = ReadOptions {
                r: Some(up),
                pr: Some(up),
                quorum: Some(QuorumScope::Global),
                ..ReadOptions::default()
            };
            own.until = brief;
            own.enough = Some(Needed::new(0, 0));
            return (up >= most).then_some(own);
        }
        if purpose == ReadPurpose::Unmerge {
            (own.request.options.r, own.request.options.pr) = (Some(replicas), Some(replicas));
        } else if purpose == ReadPurpose::Previous {
            let needed = scope.read_quorum(properties, None, None);
            own.request.options.pr = Some(needed.answers.max(needed.primaries));
        } else if purpose != ReadPurpose::Condition {
            let majority = replicas / 2 + 1;
            let needed = put.replication.needed();
            let enough = Needed::new(
                needed.answers.max(needed.primaries).min(majority),
                needed.primaries.min(majority),
            );
            let up = count_up(cx, primaries.iter().chain(&scope.list.fallbacks), replicas);
            let wanted = majority.max(properties.r).min(up).max(enough.answers);
            (own.request.options.r, own.request.options.pr) =
                (Some(wanted), Some(enough.primaries));
            own.until = if wanted > enough.answers {
                brief
            } else {
                patient
            };
            own.enough = Some(enough);
        }
        let own = (purpose != ReadPurpose::Vote).then_some(own);
        if scope.remote.is_empty() || !may_have_missed_zones(cx, put, &scope.remote) {
            return own;
        }
        let everywhere = count_up(
            cx,
            primaries.iter().chain(scope.remote.iter().flatten()),
            u8::MAX,
        );
        Some(Self {
            write,
            purpose,
            request: GetRequest {
                options: ReadOptions {
                    r: Some(everywhere),
                    pr: Some(0),
                    quorum: Some(QuorumScope::Global),
                    ..ReadOptions::default()
                },
                ..get
            },
            until: brief,
            enough: Some(Needed::new(0, 0)),
            next: own.map(Box::new),
            is_unconfirmed: false,
            answered: 0,
            census: None,
        })
    }

    /// Whether the write may take a key that was not found for an absent one. Voters are whole replicas.
    pub fn is_confirmed(&self) -> bool {
        !self.is_unconfirmed || self.purpose == ReadPurpose::Vote
    }

    pub fn heard(&self) -> PrimariesHeard {
        match self.census.filter(|_| !self.is_unconfirmed) {
            Some(census) if self.answered >= census.all.into() => PrimariesHeard::All,
            Some(census) if self.answered >= census.most.into() => PrimariesHeard::Most,
            _ => PrimariesHeard::Few,
        }
    }

    /// Whether the write would go on alone. Its read then waits for a broken connection to a peer that is not down: that is
    /// what a node finds when it wakes from a pause.
    pub fn awaits_reconnection(&self) -> bool {
        self.enough.is_some_and(|enough| enough.answers <= 1)
    }

    /// What the write makes of a failed read, in which so many replicas and primaries have answered with `found`.
    pub fn on_failure(
        &mut self,
        error: GetError,
        (found, replicas, primaries): (&Object, usize, usize),
    ) -> Result<Object, PutError> {
        self.answered = primaries.min(self.answered.saturating_sub(1));
        match (self.enough, error) {
            (Some(enough), _)
                if enough.answers <= 1
                    || (replicas >= enough.answers.into()
                        && primaries >= enough.primaries.into()) =>
            {
                Ok(found.clone())
            }
            (None, error) if self.purpose == ReadPurpose::Unmerge && !matches!(error, GetError::NoSuchBucket(_)) => {
                Err(Rejection::TooFewPrimaries.error(format!(
                    "nothing was stored: an unmerge needs the key from all of its primaries, and {primaries} answered; run it again when all nodes are up"
                )))
            }
            (None, GetError::TooFewPrimaries { answered, needed, .. }) if self.purpose == ReadPurpose::Previous => {
                Err(Rejection::TooFewPrimaries.error(format!(
                    "nothing was stored: the bucket's validator needs the key's value from {needed} primaries, and {answered} answered; retry"
                )))
            }
            (None, error)
            | (_, error @ (GetError::Overloaded { .. } | GetError::NoSuchBucket(_))) => {
                Err(error.into())
            }
            (Some(enough), _) => Err(PutError::NotStored(format!(
                "the write needs the key's state from {} replicas and {} primaries, and got it from {replicas} and {primaries}",
                enough.answers, enough.primaries
            ))),
        }
    }
}

/// A copy that cannot be read counts as empty here; the write meets that error itself.
fn local_copy(cx: &mut ShardContext, put: &PutCoordinator) -> Object {
    let key = &put.request().key;
    cx.store
        .known(cx.view.partition_of(key), key)
        .unwrap_or_default()
}

fn count_up<'a>(cx: &ShardContext, nodes: impl Iterator<Item = &'a NodeId>, at_most: u8) -> u8 {
    nodes
        .filter(|node| cx.peers.state(node) != PeerState::Down)
        .take(at_most.into())
        .count() as u8
}

/// Whether this node is or was lately out of touch, and has no copy from after that. The clocks only decide whether to ask (invariant 3).
fn may_have_missed_zones(
    cx: &mut ShardContext,
    put: &PutCoordinator,
    remote: &[Vec<NodeId>],
) -> bool {
    if remote.iter().flatten().any(|node| {
        matches!(
            cx.peers.state(node),
            PeerState::Connecting | PeerState::Unreachable
        )
    }) {
        return true;
    }
    let since_ms = cx.now.monotonic.since(cx.peers.in_touch_since);
    if since_ms >= CATCH_UP_MS {
        return false;
    }
    match local_copy(cx, put)
        .versions()
        .map(|(_, version)| version.written_at_ms)
        .max()
    {
        Some(at_ms) => at_ms.saturating_add(since_ms) < cx.now.wall_ms,
        None => {
            since_ms < CATCH_UP_NEW_KEYS_MS
                && cx
                    .peers
                    .buckets_then
                    .contains_key(put.request().key.bucket())
        }
    }
}

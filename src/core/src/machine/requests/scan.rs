//! Coordinates scans, one page at a time: executes the steps of `coordinator::scan`.
//!
//! Any shard can coordinate any page. Each round and each question to a resolver has its own request id, so a late answer is never
//! taken for that of a later one.
//!
//! Invariant: a page ends in one reply, and changes nothing on any node.

use super::read_plan::ReadPlan;
use crate::bucket::Properties;
use crate::coordinator::quorum::ReadKind;
use crate::coordinator::request::GetError;
use crate::coordinator::scan::query::{ScanAnswer, ScanQuery};
use crate::coordinator::scan::round::ScanRound;
use crate::coordinator::scan::{RoundPlan, ScanCoordinator, ScanRequest, ScanStep};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::{InFlightKind, QueuedRequest};
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{ClientId, Millis, NodeId, QuestionNumber, RequestId};
use crate::reconcile::answer::Answer;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// The open pages of a shard.
#[derive(Debug, Default)]
pub struct Scans {
    open: BTreeMap<RequestId, Box<OpenScan>>,
}

#[derive(Debug)]
struct OpenScan {
    client: ClientId,
    page: ScanCoordinator,
    /// The memory that it has been granted.
    held_bytes: usize,
}

impl Scans {
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        request: ScanRequest,
        expected_bytes: usize,
        deadline: Millis,
    ) {
        let properties = match admit(cx, &request, deadline) {
            Ok(properties) => properties.clone(),
            Err(error) => {
                let outcome = Err(error);
                return cx.outbox.push(Effect::ReplyScan { client, outcome });
            }
        };
        let mut scan = Box::new(OpenScan {
            client,
            page: ScanCoordinator::new(request, properties, cx.now, deadline),
            held_bytes: expected_bytes,
        });
        let id = cx.in_flight.open(InFlightKind::Scan, deadline);
        let step = scan.page.advance(cx.now.monotonic);
        self.execute(cx, id, scan, step);
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        outcome: Result<Box<ScanAnswer>, ReplicaFailure>,
    ) {
        self.step_round(cx, id, |round| match outcome {
            Ok(answer) => round.on_answer(from, *answer),
            Err(failure) => round.on_failure(from, failure == ReplicaFailure::Overloaded),
        });
    }

    pub fn on_resolved(&mut self, cx: &mut ShardContext, id: RequestId, answer: Answer) {
        if let Some(mut scan) = self.open.remove(&id) {
            scan.page.on_resolved(answer);
            let step = scan.page.advance(cx.now.monotonic);
            self.execute(cx, id, scan, step);
        }
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(mut scan) = self.open.remove(&id) {
            let (step, silent) = scan.page.on_timer(cx.now.monotonic);
            cx.on_silence(&silent);
            self.execute(cx, id, scan, step);
        }
    }

    /// Gives news of a peer to every round in flight.
    pub fn step_rounds(&mut self, cx: &mut ShardContext, input: impl Fn(&mut ScanRound)) {
        for id in self.open.keys().copied().collect::<Vec<_>>() {
            self.step_round(cx, id, &input);
        }
    }

    fn step_round(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        input: impl FnOnce(&mut ScanRound),
    ) {
        let Some(mut scan) = self.open.remove(&id) else {
            return;
        };
        if let Some(round) = scan.page.round() {
            input(round);
        }
        let bytes = scan.page.held_bytes();
        if bytes > 0 && !cx.in_flight.may_hold(id) {
            // It needs memory that other requests hold, and starts again when they are done.
            cx.in_flight.close(id);
            let queued = QueuedRequest::Scan {
                client: scan.client,
                request: Box::new(scan.page.request().clone()),
                expected_bytes: bytes,
            };
            return cx.in_flight.enqueue(queued, scan.page.deadline());
        }
        scan.held_bytes = scan.held_bytes.max(bytes);
        hold(cx, id, &scan);
        let step = scan.page.advance(cx.now.monotonic);
        self.execute(cx, id, scan, step);
    }

    fn execute(
        &mut self,
        cx: &mut ShardContext,
        mut id: RequestId,
        mut scan: Box<OpenScan>,
        mut step: ScanStep,
    ) {
        loop {
            step = match step {
                ScanStep::Wait => break,
                ScanStep::Read(plan) => {
                    id = renew(cx, id, &scan);
                    match open_round(cx, id, &scan.page, plan) {
                        Ok(round) => {
                            scan.page.on_round_opened(round);
                            scan.page.advance(cx.now.monotonic)
                        }
                        Err(error) => scan.page.fail(error),
                    }
                }
                ScanStep::Resolve(question, until) => {
                    id = renew(cx, id, &scan);
                    cx.ask_guest((id, QuestionNumber::default()), *question, None, until);
                    break;
                }
                ScanStep::End(outcome) => {
                    cx.in_flight.close(id);
                    let client = scan.client;
                    return cx.outbox.push(Effect::ReplyScan { client, outcome });
                }
            };
        }
        send_queries(cx, id, &mut scan.page);
        cx.in_flight.set_timer(id, scan.page.wakes_at());
        self.open.insert(id, scan);
    }
}

fn admit<'a>(
    cx: &'a ShardContext,
    request: &ScanRequest,
    deadline: Millis,
) -> Result<&'a Properties, GetError> {
    if let Some(limit) = cx.in_flight.overload() {
        return Err(GetError::Overloaded { limit });
    }
    if cx.now.monotonic >= deadline {
        return Err(GetError::NoAnswer);
    }
    let (properties, _) = quorum(cx, request)?;
    Ok(properties)
}

/// The bucket as it is now, and what each of its partitions has to answer.
fn quorum<'a>(
    cx: &'a ShardContext,
    request: &ScanRequest,
) -> Result<(&'a Properties, ReadPlan<'a>), GetError> {
    let Some(properties) = cx.view.buckets().get(&request.bucket) else {
        return Err(GetError::NoSuchBucket(request.bucket.clone()));
    };
    let read = ReadPlan::new(properties, request.options)?;
    Ok((properties, read))
}

/// Gives a page a new request id, which takes over its memory.
fn renew(cx: &mut ShardContext, id: RequestId, scan: &OpenScan) -> RequestId {
    cx.in_flight.close(id);
    let id = cx.in_flight.open(InFlightKind::Scan, scan.page.deadline());
    hold(cx, id, scan);
    id
}

/// A page that has read nothing yet must not count as holding memory, or it could never be made to wait for some.
fn hold(cx: &mut ShardContext, id: RequestId, scan: &OpenScan) {
    if scan.held_bytes > 0 {
        cx.in_flight.hold(id, scan.held_bytes);
    }
}

fn open_round(
    cx: &ShardContext,
    id: RequestId,
    page: &ScanCoordinator,
    plan: RoundPlan,
) -> Result<ScanRound, GetError> {
    let request = page.request();
    let (_, read) = quorum(cx, request)?;
    let now = cx.now.monotonic;
    // The replicas that are held back need time to answer too.
    let round_ms = cx.view.settings().fallback_after_ms;
    let hedge_until = now.after(round_ms.min(page.deadline().since(now) / 4));
    let mut round = ScanRound::new(
        page.rest(),
        cx.wait_round(),
        hedge_until,
        request.options.allows_partial,
    );
    let partitions = cx.view.placement().partitions();
    let asked = match request.partition(&request.bucket, partitions) {
        Some(partition) => vec![partition],
        None => partitions.all().collect(),
    };
    // Hashed, so that no pattern of requests keeps a range from one of its replicas.
    let turn = xxh3_64(&id.count.to_le_bytes()) as usize;
    for partition in asked {
        let tracker = read.tracker(cx, partition, ReadKind::Range);
        if plan.needs_objects || !read.may_hedge(cx, partition) {
            round.ask_all(partition, tracker);
        } else {
            round.ask_few(partition, tracker, cx.view.me(), turn);
        }
    }
    Ok(round)
}

fn send_queries(cx: &mut ShardContext, request_id: RequestId, page: &mut ScanCoordinator) {
    let unsent = page.round().map(ScanRound::take_unsent);
    for (to, parts) in unsent.unwrap_or_default() {
        let fallbacks = parts.iter().filter(|part| part.hint_for.is_some());
        cx.activity.fallbacks += fallbacks.count() as u64;
        let is_own_shard = parts.iter().all(|part| cx.view.holds(part.partition));
        let partitions = parts.iter().map(|part| part.partition);
        let placement_version = cx.view.placement().precedence_in(partitions);
        let bucket = page.request().bucket.clone();
        let query = Box::new(ScanQuery {
            spread: match bucket.separator() {
                Some(_) => 1,
                None => cx.view.placement().partitions().count(),
            },
            bucket,
            span: page.rest(),
            parts,
            keys: page.plan().keys,
            placement_version,
        });
        cx.outbox
            .send_to_shards(to, Message::Scan { request_id, query }, is_own_shard);
    }
}

//! One client of a benchmark: sends its operations when they are due and there is room, and measures them.
//!
//! Invariant: in an open loop a latency counts from when the operation was due, not from when it could be sent. A node that
//! stalls is charged for every operation that had to wait (no coordinated omission).

use super::calls::{OpenCalls, TimedOperation};
use super::phase::{BenchPhase, PhaseKind};
use super::routes::Routes;
use super::tally::{BenchTally, CallOutcome};
use super::workload::{BenchOperation, Workload};
use crate::arguments::bench::CallStyle;
use crate::connection::Connection;
use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

/// Puts in flight over all clients while the bucket is filled.
const FILL_DEPTH: usize = 64;
/// How late the runtime's timer may fire on an idle machine. That much is not charged to the cluster.
const TIMER_SLACK: Duration = Duration::from_millis(2);
/// In a closed loop, after a failure: a node that is down refuses very fast.
const FAILURE_PAUSE: Duration = Duration::from_millis(20);
/// Between two looks at silent calls and at the end of the phase.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The error of an operation that was still waiting for its turn one timeout after the end.
const NOT_SENT: &str = "NOT_SENT";

pub struct BenchClient {
    pub number: usize,
    pub workload: Arc<Workload>,
    pub routes: Arc<Routes>,
    pub transport: BenchTransport,
    pub timeout: Duration,
    pub rng: StdRng,
}

/// What a client sends its operations through.
pub enum BenchTransport {
    Grpc(Vec<Connection>),
    Library(rejoin_client::Client),
}

impl BenchClient {
    /// Returns when all its operations of the phase are completed.
    pub async fn run(&mut self, phase: &BenchPhase) -> BenchTally {
        let load = self.workload.load;
        let (style, depth) = match (&phase.kind, load.calls) {
            (PhaseKind::Load, _) | (_, CallStyle::Stream) => (load.calls, self.workload.depth()),
            _ => (CallStyle::Unary, FILL_DEPTH.div_ceil(load.clients.into())),
        };
        let run = ClientRun {
            calls: OpenCalls::new(style, depth, self.routes.bucket.as_str().to_owned()),
            next: self.number as u64,
            client: self,
            phase,
            ready: VecDeque::new(),
            woken_at: phase.start,
            paused_until: phase.start,
            tally: BenchTally::default(),
        };
        run.finish().await
    }
}

/// A client during one phase.
struct ClientRun<'a> {
    client: &'a mut BenchClient,
    phase: &'a BenchPhase,
    calls: OpenCalls,
    /// The number of its next operation.
    next: u64,
    /// Puts whose context has been fetched. They hold their keys.
    ready: VecDeque<BenchOperation>,
    /// When the timer last fired for an operation.
    woken_at: Instant,
    paused_until: Instant,
    tally: BenchTally,
}

impl ClientRun<'_> {
    async fn finish(mut self) -> BenchTally {
        let mut check = interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.send_due();
            let due = self.phase.due(self.next, Instant::now());
            if due.is_none() && self.calls.in_flight() == 0 {
                break;
            }
            let wake = due.filter(|_| self.calls.room() > 0);
            let wake = wake.map(|due| due.max(self.paused_until));
            tokio::select! {
                completed = self.calls.completed() => self.complete(completed),
                () = sleep_until(wake.unwrap_or(self.phase.start)), if wake.is_some() => {
                    self.woken_at = Instant::now();
                }
                _ = check.tick() => self.check(),
            }
        }
        for put in self.ready {
            self.client.workload.release(put.key(), None);
        }
        self.tally
    }

    fn send_due(&mut self) {
        let now = Instant::now();
        for _ in 0..self.calls.room() {
            let due = self.phase.due(self.next, now);
            let Some(due) = due.filter(|due| *due <= now && self.paused_until <= now) else {
                break;
            };
            let operation = self.operation();
            let turn = self.client.rng.random::<u32>() as usize;
            let workload = &self.client.workload;
            let since = self.woken_at.clamp(due, due + TIMER_SLACK);
            let timed = TimedOperation { operation, since };
            match &self.client.transport {
                BenchTransport::Grpc(connections) => {
                    let place = self
                        .client
                        .routes
                        .connection_for(&timed.operation, workload, turn);
                    self.calls.send(timed, workload, connections, place);
                }
                BenchTransport::Library(client) => {
                    self.calls.send_through(client, timed, Arc::clone(workload));
                }
            }
            self.advance();
        }
        self.calls.close_batches();
    }

    fn advance(&mut self) {
        self.next += u64::from(self.client.workload.load.clients);
    }

    fn operation(&mut self) -> BenchOperation {
        let (workload, number) = (&self.client.workload, self.next as usize);
        match self.phase.kind {
            PhaseKind::Fill => workload.fill(number),
            PhaseKind::Siblings => {
                let key = number * 100 / usize::from(workload.load.conflicts);
                workload.put(key, Bytes::new())
            }
            PhaseKind::Load => {
                let ready = self.ready.pop_front();
                ready.unwrap_or_else(|| workload.draw(&mut self.client.rng))
            }
        }
    }

    fn complete(&mut self, completed: Vec<(TimedOperation, CallOutcome)>) {
        self.phase.count(completed.len());
        let workload = &self.client.workload;
        for (TimedOperation { operation, since }, outcome) in completed {
            self.tally.record(&operation, &outcome, since.elapsed());
            if outcome.is_err() && self.phase.kind != PhaseKind::Load {
                self.phase.stop();
            }
            if outcome.is_err() && !self.phase.is_open_loop() {
                self.paused_until = Instant::now() + FAILURE_PAUSE;
            }
            match (operation, outcome) {
                (
                    BenchOperation::Get { .. }
                    | BenchOperation::Increment { .. }
                    | BenchOperation::Scan { .. }
                    | BenchOperation::Range { .. },
                    _,
                ) => {}
                (BenchOperation::Refresh { key }, Ok(reply)) => {
                    self.ready.push_back(workload.put(key, reply.context));
                }
                // After a conflict, the context of a put does not cover the other versions.
                (BenchOperation::Put { key, .. }, Ok(it)) if it.versions == 1 && !it.is_merged => {
                    workload.release(key, Some(&it.context));
                }
                (operation, _) => workload.release(operation.key(), None),
            }
        }
    }

    /// Gives up silent calls, and a backlog that outlasts the phase by a timeout.
    fn check(&mut self) {
        let timeout = self.client.timeout;
        // A unary call has its own deadline, whose error says more.
        let expired = self.calls.expired(timeout + CHECK_INTERVAL);
        self.complete(expired);
        let (now, end) = (Instant::now(), self.phase.time_limit());
        if end.is_some_and(|end| now > end + timeout) {
            while let Some(due) = self.phase.due(self.next, now) {
                self.tally.record_failure(NOT_SENT, now - due);
                self.advance();
            }
        }
    }
}

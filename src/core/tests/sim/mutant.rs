//! Defects that are built in on purpose: each checker has to catch the one made for it.
//!
//! A checker that nothing can set off proves nothing.
//!
//! Invariant: a world without a mutant runs none of this.

use super::scanning::distorted;
use super::world::World;
use bytes::Bytes;
use rejoin_core::bucket::Ack;
use rejoin_core::causality::context::Context;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::NodeId;
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_sim::shell::Shell as _;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    None,
    /// A disk that loses one of several siblings.
    DropsSiblings,
    /// A disk that applies nothing from the heal on, and says it did.
    SwallowsWrites,
    /// All disks are wiped when peace is made, and nobody owns up to it.
    LosesDisks,
    /// The lawful resolver answers with nothing of what it was given.
    MergesNothing,
    /// Crashed nodes come back under the incarnation that they had.
    ReusesIncarnation,
    /// Durable acknowledgements leave before the sync.
    AcknowledgesEarly,
    /// A get's context covers one write more of each actor than it showed.
    WidensContexts,
    /// Put replies do not reach the client.
    SwallowsReplies,
    /// Put replies reach the client twice.
    RepeatsReplies,
    /// Nodes are never told that time has passed.
    StopsTimers,
    /// An unknown outcome is told as "not stored".
    DeniesStoring,
    /// Polite clients forget their contexts.
    ForgetsContexts,
    /// A forwarded put is handed to its coordinator twice as if it were two.
    ForwardsTwice,
    /// A repeat has another token than the first attempt.
    RepeatsWithAnotherToken,
    /// A hint that is handed over is deleted before its home has it.
    ConfirmsHintsUnseen,
    /// A write for another zone is confirmed, and never arrives.
    ConfirmsRelaysUnseen,
    /// Machines work by a change as if all of it were over: pending owners are counted, and read.
    CountsPending,
    /// Machines work by a new N, R and W as if every replica were filled.
    TrustsAddedReplicas,
    /// Machines work by views in which every partition has one owner.
    ForgetsPrimaries,
    /// Who gives a partition away drops its copies when it hears of the change.
    LeaversDrop,
    /// membership nodes are not told what has moved.
    HidesProgress,
    /// Shards are not told which disks are being refilled.
    TrustsEmptyDisks,
    /// Every change that an operator asks for is forced.
    ForcesChanges,
    /// membership nodes send each other hashes, and no rows.
    KeepsRowsBack,
    /// Disks keep the records that they are told to delete.
    Hoards,
    /// Nobody tells a node that its disk has no room.
    OverlooksDisks,
    /// At the end something is stored again and again.
    WritesIdly,
    /// Nobody minds that a node has left for good: it is heard, and hands over what it has.
    HearsDeparted,
    /// Everybody attests everything unasked, so that tombstones go by age alone.
    ReapsUnasked,
    /// Nodes forget what has expired by a clock that is a day ahead.
    ForgetsByOneClock,
    /// Comparisons move objects, and not what merges replaced.
    ComparesObjectsAlone,
    /// Nodes keep no ledger, so a restored disk is taken for the current one.
    ForgetsDisks,
    /// The summary of a clean stop is used again after a crash.
    KeepsSummaries,
    /// A checkpoint is restored without its deltas.
    LosesDeltas,
    /// Replicas leave deleted keys out of their answers to scans.
    ScansNoTombstones,
    /// Replicas do not say that they stopped before the end of a scan's range.
    ScansClaimTheEnd,
}

impl World {
    /// What the mutant leaves of an effect. `attempt` is the put that led to it.
    pub fn mutated(
        &mut self,
        node: usize,
        effect: Effect,
        attempt: Option<usize>,
    ) -> Option<Effect> {
        match (self.mutant, effect) {
            (Mutant::AcknowledgesEarly, Effect::SendOnceSynced { to, message }) => {
                Some(Effect::Send { to, message })
            }
            (Mutant::HidesProgress, Effect::Progress { .. }) => None,
            (_, Effect::Send { to, message }) => {
                let message = self.mutated_message(node, &to, message, attempt)?;
                Some(Effect::Send { to, message })
            }
            (_, effect) => Some(effect),
        }
    }

    /// A forwarded put arrives once more, as if it were another.
    pub fn forward_again(&mut self, from: usize, to: usize, message: &Message) {
        let mut message = message.clone();
        if let Message::Forward { request_id, .. } = &mut message {
            request_id.count = !request_id.count;
            let from = self.cluster.nodes[from].id.clone();
            self.step(to, Event::Message { from, message });
        }
    }

    fn mutated_message(
        &mut self,
        node: usize,
        to: &NodeId,
        message: Message,
        attempt: Option<usize>,
    ) -> Option<Message> {
        match message {
            // The write is confirmed, and never arrives.
            Message::Write {
                request_id,
                hint_for: None,
                ack: Ack::Durable,
                passes_on,
                ..
            } if (self.mutant == Mutant::ConfirmsHintsUnseen && attempt.is_none())
                || (self.mutant == Mutant::ConfirmsRelaysUnseen && passes_on) =>
            {
                let confirmation = Message::WriteReply {
                    request_id,
                    outcome: Ok(()),
                };
                self.cluster
                    .inject(0, self.setup.place(to), node, confirmation);
                None
            }
            _ if self.mutant == Mutant::ReapsUnasked && super::reaping::is_vouch(&message) => {
                self.vouch_unasked(node, to, &message);
                None
            }
            _ if self.mutant == Mutant::ComparesObjectsAlone => {
                Some(super::clocks::without_merges(message))
            }
            _ => Some(distorted(message, self.mutant)),
        }
    }
}

/// The same context, one write wider per actor.
pub fn widened(context: &Context) -> Context {
    let mut wide = Context::from_clock(context.clock().map(|(actor, n)| (actor, n + 1)));
    wide.fastest = context.fastest.clone();
    wide
}

/// The answer of a resolver that has thrown everything away.
pub fn emptied(answer: Answer) -> Answer {
    match answer {
        Answer::Resolved { fuel, .. } => Answer::Resolved {
            resolution: Resolution::Merged(Bytes::from_static(b"nothing")),
            fuel,
        },
        other => other,
    }
}

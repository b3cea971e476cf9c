//! What a decision starts from, and what it ends with.
//!
//! Invariant: a write that has been refused is no part of what is stored.

use super::guests::PluginCalls;
use super::review::Review;
use super::value_check::CheckedValue;
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::lives::LifeStep;
use crate::causality::object::Object;
use crate::coordinator::put::answers::FirstAnswer;
use crate::coordinator::put::needs::{WriteMethod, counts_on_id};
use crate::coordinator::put::receipts::check_remembered;
use crate::coordinator::put::step::{ClientWrite, LocalCopy, PrimariesHeard};
use crate::coordinator::request::{PutError, PutReply, PutRequest, Resolved};
use crate::coordinator::unmerge::Unmerged;
use crate::names::NodeId;
use crate::replica::record::MergeLogEntry;
use crate::replica::store::PendingWrite;
use std::sync::Arc;

/// One look at a key, and the writes that are decided on it.
pub struct WriteTurn {
    pub method: WriteMethod,
    /// Only operations come in batches. It is never empty.
    pub writes: Vec<Write>,
    pub guests: PluginCalls,
    pub me: NodeId,
    pub checked_value: CheckedValue,
    /// The local copy, or for a put without its turn what the replicas held.
    pub object: Object,
    /// The put has waited too long for the writes ahead of it, and is to be stored beside them.
    pub is_out_of_turn: bool,
    /// The key's merge log, which is read only for an unmerge.
    pub retained: Vec<MergeLogEntry>,
    pub wall_ms: u64,
    /// The dot that the result will be stored under. Only saves and operations reserve one, because they write it into the result.
    pub dot: Dot,
    /// A replica with the key's whole partition has answered, so what is missing from `object` does not exist.
    pub knows_key: bool,
    /// None until a save has asked all primaries for writes that this node lacks.
    pub heard: Option<PrimariesHeard>,
    pub unmerged: Option<Unmerged>,
}

/// One client's write, and what has been found out about it.
#[derive(Debug)]
pub struct Write {
    pub client: Arc<ClientWrite>,
    /// The dot under which an earlier attempt with the same request id or token was stored.
    pub earlier: Option<Dot>,
    /// What that attempt was told, if it was an operation and this node remembers.
    pub first_answer: Option<Box<FirstAnswer>>,
    /// If it has a condition that holds: a context that covers all of the key.
    pub checked: Option<Context>,
    /// Its condition does not hold. In an exact bucket the cause may be its own first attempt, which only the type can tell.
    pub unmet: Option<PutError>,
    /// What its client will be told. The dot and the counts of acknowledgements are added once it is stored.
    pub reply: Option<Box<PutReply>>,
}

/// What one kind of write wants to store, if the validator agrees.
#[derive(Default)]
pub struct Proposal {
    /// None if there is nothing new, as for a repeat.
    pub store: Option<PendingWrite>,
    pub reviews: Vec<Review>,
}

pub struct Decision {
    pub store: Option<Box<PendingWrite>>,
    /// The writes that it is for. Those of the turn that are neither here nor refused wait for the next turn.
    pub writes: Vec<Write>,
    pub unmerged: Option<Unmerged>,
}

/// Why a turn ends without a decision.
pub enum Halt {
    /// All its writes fail with this error.
    Fail(PutError),
    /// Each write that it has looked at was refused with an error of its own.
    AllRefused,
    /// What it has computed holds a write that was refused afterwards.
    StartAgain,
    /// The plugin has failed, and any operation of the batch may be the cause.
    TryEachAlone,
    /// A save rests on writes that this node lacks.
    AskAllPrimaries,
}

impl From<PutError> for Halt {
    fn from(error: PutError) -> Self {
        Self::Fail(error)
    }
}

impl Write {
    pub fn new(client: Arc<ClientWrite>) -> Self {
        Self {
            client,
            earlier: None,
            first_answer: None,
            checked: None,
            unmet: None,
            reply: None,
        }
    }

    pub fn request(&self) -> &PutRequest {
        &self.client.request
    }

    pub fn is_fresh(&self) -> bool {
        self.earlier.is_none()
    }
}

impl WriteTurn {
    /// The turn's only write, or the first operation of its batch.
    pub fn write(&self) -> &Write {
        &self.writes[0]
    }

    pub fn fresh(&self) -> impl Iterator<Item = &Write> {
        self.writes.iter().filter(|write| write.is_fresh())
    }

    /// None unless the key has a type, and its lives are told apart.
    pub fn life_step(&self) -> Option<LifeStep> {
        let bucket = &self.guests.bucket;
        let is_unmarked = bucket.previous_release.marks_no_lives() && !self.object.has_life_marks();
        if !bucket.is_typed() || is_unmarked {
            None
        } else if self.method == WriteMethod::Value && self.write().request().version.is_tombstone()
        {
            Some(LifeStep::End)
        } else if self.object.live(self.wall_ms).next().is_some() {
            Some(LifeStep::Continue)
        } else {
            Some(LifeStep::Begin)
        }
    }

    /// Notes which writes were stored before, and refuses those that reuse another write's request id or token, or that may have been stored.
    pub fn mark_repeats(&mut self, local: LocalCopy<'_>) -> Result<(), Halt> {
        let bucket = Arc::clone(&self.guests.bucket);
        self.refuse_fresh(|write| {
            write.earlier = local.earlier_dot(write.request())?;
            let answer = |dot| local.first_answer(write.request(), dot);
            write.first_answer = write.earlier.and_then(answer);
            if write.is_fresh() && counts_on_id(write.request(), &bucket) {
                let until_ms = local.now.wall_ms.saturating_sub(local.horizon_ms);
                check_remembered(write.request(), &bucket, local.object, until_ms)?;
            }
            Ok(())
        })
    }

    /// Refuses each write that is no repeat, and for which `check` fails.
    pub fn refuse_fresh(
        &mut self,
        mut check: impl FnMut(&mut Write) -> Result<(), PutError>,
    ) -> Result<(), Halt> {
        self.writes.retain_mut(|write| {
            let error = write.is_fresh().then(|| check(write).err()).flatten();
            let refuse = |error| self.guests.refuse(Arc::clone(&write.client), error);
            error.map(refuse).is_none()
        });
        if self.writes.is_empty() {
            return Err(Halt::AllRefused);
        }
        Ok(())
    }

    /// A reply with this context, for a kind of write to fill in.
    pub fn reply(&self, mut context: Context) -> PutReply {
        context.fastest = Some(self.me.clone());
        PutReply {
            dot: self.dot,
            context,
            siblings: 0,
            resolved: Resolved::Single,
            merged: None,
            view: None,
            changed: None,
            is_replayed: false,
            replicas_answered: 0,
            primaries_answered: 0,
            durable_answered: 0,
            zones: Vec::new(),
            coordinator: self.me.clone(),
            warnings: Vec::new(),
            is_token_stale: false,
        }
    }

    /// Gives the new writes their receipts, and the replies what they have in common.
    pub fn conclude(mut self, store: Option<PendingWrite>) -> Decision {
        let requests = Vec::from_iter(self.fresh().filter_map(|write| write.request().tag()));
        let warning = self.guests.take_warning();
        for write in &mut self.writes {
            if let Some(reply) = &mut write.reply {
                reply.is_replayed |= write.earlier.is_some();
                reply.warnings.extend(warning.clone());
            }
        }
        Decision {
            store: store.map(|store| Box::new(PendingWrite { requests, ..store })),
            writes: self.writes,
            unmerged: self.unmerged,
        }
    }
}

//! The steps of single requests, as their shard sees them, for clients that ask and for sampled spans.
//!
//! Observes the machine's events and effects, and changes none of them. Messages from a shard to its own replica do not leave the
//! machine and are not traced.
//!
//! Invariant: an untraced request costs one lookup in an empty map, and no trace grows beyond its bound.

use rejoin_core::limits::operations::TRACE_STEPS_MAX;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{ClientId, Key, NodeId, RequestId};
use rejoin_core::reconcile::answer::Answer;
use std::collections::HashMap;
use std::fmt::{self, Display};
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

tokio::task_local! {
    static CURRENT: Arc<Trace>;
}

/// What happened to one request, and when.
#[derive(Debug)]
pub struct Trace {
    begun: Instant,
    /// Held to add a step or to read them all; never over an await.
    steps: Mutex<Vec<TraceStep>>,
}

/// One thing that happened to a request.
#[derive(Debug, Clone)]
pub struct TraceStep {
    /// The time since the trace began.
    pub after: Duration,
    pub what: String,
}

impl Display for TraceStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.after.as_secs_f64() * 1000.0;
        write!(f, "{ms:.1} ms: {}", self.what)
    }
}

impl Trace {
    pub fn begin() -> Arc<Self> {
        Arc::new(Self {
            begun: Instant::now(),
            steps: Mutex::default(),
        })
    }

    /// The trace of the request that this task serves, if it has one.
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Serves a request under this trace.
    pub async fn scope<T>(self: Arc<Self>, request: impl Future<Output = T>) -> T {
        CURRENT.scope(self, request).await
    }

    /// In the order in which they happened.
    pub fn steps(&self) -> Vec<TraceStep> {
        let steps = self.steps.lock();
        steps.unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn note(&self, what: impl Display) {
        let after = self.begun.elapsed();
        let mut steps = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        if steps.len() < TRACE_STEPS_MAX {
            let what = what.to_string();
            steps.push(TraceStep { after, what });
        }
    }
}

/// The traced requests of one shard.
#[derive(Debug, Default)]
pub struct Traced {
    clients: HashMap<ClientId, Arc<Trace>>,
    request_ids: HashMap<RequestId, (ClientId, Arc<Trace>)>,
    /// The requests that have had no effect yet, and their keys; a scan has none.
    fresh: Vec<(ClientId, Option<Key>)>,
    /// The one that the current step has started.
    starting: Option<ClientId>,
}

impl Traced {
    /// Starts the trace that a client asked for; call it before the machine gets the request.
    pub fn begin(&mut self, client: ClientId, trace: Option<Arc<Trace>>) {
        if let Some(trace) = trace {
            self.clients.insert(client, trace);
        }
    }

    /// Records an event for the machine.
    pub fn on_event(&mut self, event: &Event) {
        if self.clients.is_empty() {
            return;
        }
        match event {
            Event::Get {
                client, request, ..
            } => self.start(*client, Some(&request.key)),
            Event::Put {
                client, request, ..
            } => self.start(*client, Some(&request.key)),
            Event::Scan { client, .. } => self.start(*client, None),
            Event::Message { from, message } => {
                if let Some((_, trace)) = self.request_ids.get(&message.request_id())
                    && let Some(what) = answered(from, message)
                {
                    trace.note(what);
                }
            }
            Event::Answered {
                request_id, answer, ..
            } => {
                if let Some((_, trace)) = self.request_ids.get(request_id) {
                    trace.note(judged(answer));
                }
            }
            _ => {}
        }
    }

    /// Records the effects of that event.
    pub fn on_effects(&mut self, effects: &[Effect]) {
        if self.clients.is_empty() {
            return;
        }
        let mut started = Vec::new();
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    if message.place().is_some()
                        && !matches!(message, Message::Repair { .. } | Message::List { .. })
                    {
                        started.extend(self.adopt(message.request_id(), message.key()));
                    }
                    self.note(message.request_id(), || sent(to, message));
                }
                Effect::SendOnceSynced { to, message } => {
                    self.note(message.request_id(), || {
                        Some(format!("{to} is answered when this disk is synced"))
                    });
                }
                Effect::Ask {
                    request_id,
                    question,
                    ..
                } => {
                    started.extend(self.adopt(*request_id, Some(&question.key)));
                    let digest = question.binding.digest;
                    self.note(*request_id, || {
                        Some(format!("the plugin {digest} is asked"))
                    });
                }
                Effect::Read(_) => {
                    if let Some(trace) = self
                        .starting
                        .take()
                        .and_then(|client| self.clients.get(&client))
                    {
                        trace.note("this node reads its disk");
                    }
                }
                Effect::ReplyGet { client, .. }
                | Effect::ReplyPut { client, .. }
                | Effect::ReplyScan { client, .. } => {
                    self.end(*client);
                }
                _ => {}
            }
        }
        self.starting = None;
        self.fresh.retain(|(client, _)| !started.contains(client));
    }

    fn start(&mut self, client: ClientId, key: Option<&Key>) {
        if self.clients.contains_key(&client) {
            self.starting = Some(client);
            self.fresh.push((client, key.cloned()));
        }
    }

    /// Adds a request to the trace of the first fresh client request with the same key, and returns that client.
    fn adopt(&mut self, request_id: RequestId, key: Option<&Key>) -> Option<ClientId> {
        // The shard has given the key the stored name of its bucket.
        fn name(key: &Key) -> (&str, &[u8]) {
            (key.bucket().plain(), &key.bytes()[..])
        }
        let (client, _) = self
            .fresh
            .iter()
            .find(|(_, of)| key.map(name) == of.as_ref().map(name))?;
        let named = (*client, Arc::clone(self.clients.get(client)?));
        Some(self.request_ids.entry(request_id).or_insert(named).0)
    }

    fn note(&self, request_id: RequestId, what: impl FnOnce() -> Option<String>) {
        if let Some((_, trace)) = self.request_ids.get(&request_id)
            && let Some(what) = what()
        {
            trace.note(what);
        }
    }

    fn end(&mut self, client: ClientId) {
        if let Some(trace) = self.clients.remove(&client) {
            trace.note("the client is answered");
            self.fresh.retain(|(of, _)| *of != client);
            self.request_ids.retain(|_, (of, _)| *of != client);
        }
    }
}

fn sent(to: &NodeId, message: &Message) -> Option<String> {
    match message {
        Message::Read { hint_for, .. } => Some(match hint_for {
            Some(home) => format!("{to} is asked in the place of {home}"),
            None => format!("{to} is asked"),
        }),
        Message::Write { offer: Some(_), .. } => Some(format!("{to} is offered the write")),
        Message::Write { hint_for, .. } => Some(match hint_for {
            Some(home) => format!("{to} is sent the write, as a hint for {home}"),
            None => format!("{to} is sent the write"),
        }),
        Message::Scan { query, .. } => Some(format!(
            "{to} is asked for {} partitions",
            query.parts.len()
        )),
        Message::Forward { .. } => Some(format!("{to} is passed the put")),
        _ => None,
    }
}

fn answered(from: &NodeId, message: &Message) -> Option<String> {
    match message {
        Message::ReadReply {
            outcome: Ok(object),
            ..
        } => {
            let versions = object.versions().count();
            Some(format!("{from} has {versions} versions"))
        }
        Message::ScanReply { outcome, .. } => Some(match outcome {
            Ok(answer) => format!("{from} has {} keys", answer.found.items.len()),
            Err(failure) => format!("{from} failed: {failure}"),
        }),
        Message::ReadMatch { .. } => Some(format!("{from} has the same versions")),
        Message::ReadReply {
            outcome: Err(failure),
            ..
        }
        | Message::WriteReply {
            outcome: Err(failure),
            ..
        } => Some(format!("{from} failed: {failure}")),
        Message::WriteReply {
            outcome: Ok(()), ..
        } => Some(format!("{from} has the write")),
        Message::OfferReply { refusal, .. } => Some(match refusal {
            None => format!("{from} has accepted the offer"),
            Some(refusal) => format!("{from} has refused the offer: {:?}", refusal.cause),
        }),
        Message::ForwardReply { outcome: Ok(_), .. } => Some(format!("{from} has coordinated it")),
        Message::ForwardReply {
            outcome: Err(error),
            ..
        } => Some(format!("{from} has not coordinated it: {error}")),
        _ => None,
    }
}

fn judged(answer: &Answer) -> String {
    match answer {
        Answer::Resolved { fuel, .. } => format!("the plugin resolved with {fuel} units of fuel"),
        Answer::Judged { fuel, .. } => format!("the plugin judged with {fuel} units of fuel"),
        Answer::Applied { outcomes, fuel, .. } => format!(
            "the plugin applied {} operations with {fuel} units of fuel",
            outcomes.len()
        ),
        Answer::Viewed { fuel, .. } => format!("the plugin made a view with {fuel} units of fuel"),
        Answer::Failed(failure) => format!("the plugin gave no answer: {failure}"),
    }
}

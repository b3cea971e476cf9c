//! Turns the checker's requests into the core's, and its replies into what a client would see.

use crate::checker::combination::Plugin;
use crate::checker::feed_copy::CopiedValues;
use crate::checker::formats::{facts, operation};
use crate::checker::history::{Outcome, Reply, View};
use crate::checker::request::{Action, Condition, Request};
use crate::plugins::Compiled;
use bytes::Bytes;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{
    GetRequest, PutError, PutRequest, ReadOptions, Rejection, Ttl, WriteKind,
};
use rejoin_core::coordinator::scan::ScanRequest;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{ClientId, Key, NodeId};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::update::{Update, UpdateWriter};
use rejoin_core::reconcile::verdict::merged_version;
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::storage::KeyOrder;
use rejoin_sim::clocks::WALL_MS;
use rejoin_sim::service::{self, TIMEOUT_MS, is_unknown};
use std::sync::Arc;

pub struct Clients {
    pub kind: Plugin,
    pub plugin: Arc<Compiled>,
    pub key: Key,
    /// At the start.
    pub primaries: Vec<NodeId>,
}

impl Clients {
    pub fn event(&self, client: ClientId, request: &Request, context: Context) -> Event {
        let (key, timeout_ms) = (self.key.clone(), TIMEOUT_MS);
        let options = ReadOptions::default();
        let version = match request.action {
            Action::Get => {
                return Event::Get {
                    client,
                    request: GetRequest { key, options },
                    timeout_ms,
                };
            }
            // An export scans the whole bucket.
            Action::Scan | Action::Export => {
                let prefix = Bytes::from(if request.action == Action::Scan {
                    "c/"
                } else {
                    ""
                });
                let span =
                    ScanSpan::new(&prefix, &Bytes::new(), &Bytes::new(), KeyOrder::Ascending);
                let request = ScanRequest {
                    bucket: key.bucket().clone(),
                    span,
                    items_max: 10,
                    options,
                };
                return Event::Scan {
                    client,
                    request: Box::new(request),
                    timeout_ms,
                };
            }
            Action::Follow => unreachable!("the consumer has the cursor"),
            Action::Delete | Action::BlindDelete => Version::tombstone(0),
            Action::Put if self.kind != Plugin::Resolver => Version::value(
                self.state_after(operation(self.kind, request.change), request.call),
                0,
            ),
            Action::Put | Action::Apply => Version::value(operation(self.kind, request.change), 0),
        };
        let mut put = PutRequest::new(key, context, version);
        put.ttl = Ttl::of(request.ttl_ms)
            .expect("in bounds")
            .or_kept(request.keeps_expiry);
        put.terms.request_id = request.id().into();
        put.terms.condition = request.condition.map(write_condition);
        if request.action == Action::Apply {
            put.terms.kind = WriteKind::Operation;
            put.terms.omits_view = request.omits_view;
        }
        Event::Put {
            client,
            request: Box::new(put),
            timeout_ms,
        }
    }

    /// The context is there if the client has seen a view.
    pub fn outcome(
        &self,
        request: &Request,
        outcome: service::Outcome,
    ) -> (Outcome, Option<Context>) {
        use service::Outcome::{Got, Put, Scanned};
        let read = |versions, is_from_primary| {
            Outcome::Done(Reply {
                is_from_primary,
                view: Some(self.view(&self.views(versions))),
                ..Reply::default()
            })
        };
        match outcome {
            Got(Ok(reply)) => {
                let is_denied = reply.versions.is_empty();
                (
                    read(reply.versions, reply.primaries_answered > 0 || is_denied),
                    Some(reply.context),
                )
            }
            Scanned(Ok(mut page)) => match page.items.pop() {
                Some(item) => (read(item.shown.versions, true), Some(item.object.context())),
                None if page.resume_after.is_none() => (read(Vec::new(), true), None),
                None => (Outcome::NotStored, None),
            },
            Put(Ok(reply)) => {
                let view = reply
                    .view
                    .as_ref()
                    .map(|view| self.view(std::slice::from_ref(view)));
                let context = view.is_some().then_some(reply.context);
                let reply = Reply {
                    view,
                    changed: reply.changed,
                    is_replayed: reply.is_replayed,
                    is_from_primary: self.primaries.contains(&reply.coordinator),
                    leaves_others: reply.siblings > usize::from(!request.is_delete()),
                };
                (Outcome::Done(reply), context)
            }
            Put(Err(PutError::Condition(_))) => (Outcome::ConditionFailed, None),
            Put(Err(PutError::Rejected {
                kind:
                    Rejection::OperationRefused
                    | Rejection::InvalidState
                    | Rejection::RequestIdReused
                    | Rejection::TypeFailed,
                message,
            })) => panic!("{request:?} is valid: {message}"),
            Put(Err(error)) if is_unknown(&error) => (Outcome::Unknown, None),
            _ => (Outcome::NotStored, None),
        }
    }

    /// A node shows the states of a typed key as one view.
    pub fn views(&self, versions: Vec<Version>) -> Vec<Version> {
        if self.kind == Plugin::Resolver || versions.is_empty() {
            return versions;
        }
        let (_, view) = self.apply(canonical(versions.clone()), Vec::new());
        vec![merged_version(view, &versions)]
    }

    /// The views in a fixed order, with their expiries on the test's clock.
    pub fn values(&self, versions: Vec<Version>) -> CopiedValues {
        let mut values = Vec::from_iter(self.views(versions).iter().map(|view| {
            (
                view.bytes().expect("a value").to_vec(),
                view.expires_at_ms
                    .map(|at_ms| at_ms.saturating_sub(WALL_MS as u64)),
            )
        }));
        values.sort();
        values
    }

    pub fn query(&self, states: Vec<Version>, query: &'static str) -> serde_json::Value {
        let (state, _) = self.apply(canonical(states), Vec::new());
        let question = Question {
            key: self.key.clone(),
            binding: self.plugin.binding.clone(),
            ask: Ask::Query {
                state,
                query: query.into(),
            },
        };
        match self.plugin.answer(&question) {
            Answer::Viewed { view: Ok(view), .. } => {
                serde_json::from_slice(&view.value).expect("JSON")
            }
            other => panic!("{question:?} gives {other:?}"),
        }
    }

    fn view(&self, views: &[Version]) -> View {
        let read = |view: &Version| {
            (
                facts(self.kind, view.bytes().expect("a value")),
                view.expires_at_ms.map(|at_ms| at_ms - WALL_MS as u64),
            )
        };
        View::of(views.iter().map(read).collect())
    }

    /// What a raw get of another key returns after this operation.
    pub fn state_after(&self, operation: Vec<u8>, call: usize) -> Bytes {
        let by = UpdateWriter {
            actor: format!("elsewhere.{call}"),
            counter: 2,
            now_ms: 0,
        };
        self.apply(Vec::new(), vec![Update::new(operation.into(), by)])
            .0
    }

    /// The state and its view.
    pub fn apply(&self, siblings: Vec<Version>, operations: Vec<Update>) -> (Bytes, Bytes) {
        let question = Question {
            key: self.key.clone(),
            binding: self.plugin.binding.clone(),
            ask: Ask::Apply {
                siblings,
                operations,
            },
        };
        match self.plugin.answer(&question) {
            Answer::Applied {
                state: Some(state),
                view: Some(view),
                ..
            } => (state, view.value),
            other => panic!("{question:?} gives {other:?}"),
        }
    }
}

pub fn write_condition(condition: Condition) -> WriteCondition {
    match condition {
        Condition::Absent => WriteCondition::IfAbsent,
        Condition::Present => WriteCondition::IfPresent,
        Condition::Unchanged => WriteCondition::IfContext,
    }
}

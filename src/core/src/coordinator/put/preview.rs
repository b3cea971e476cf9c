//! What a put would do to an object, computed by the put's own coordinator up to the point where it would store.
//!
//! Invariant: it has no replica store and sends nothing, so it cannot write.

use super::backings::Backings;
use super::preparation::Preparation;
use super::receipts::RecentReceipts;
use super::saving::Saving;
use super::step::{ClientWrite, LocalCopy, PrimariesHeard, PutOrigin, PutStep};
use crate::bucket::Properties;
use crate::causality::context::Context;
use crate::causality::dot::{Actor, Dot, Incarnation};
use crate::causality::object::Object;
use crate::coordinator::request::{PreviewReply, PutError, PutRequest};
use crate::names::{ClientId, Millis, NodeId, Now};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Question, Sender};

/// Stamps a save that is never stored. No node counts so many epochs.
const PREVIEW_DOT: Dot = Dot {
    actor: Actor {
        incarnation: Incarnation(u64::MAX),
        epoch: u64::MAX,
    },
    counter: 1,
};

/// A put that is only tried.
#[derive(Debug)]
pub struct PutPreview {
    put: TriedPut,
    object: Object,
    wall_ms: u64,
    is_typed: bool,
}

#[derive(Debug)]
enum TriedPut {
    Value(Box<Preparation>),
    Document(Box<Saving>),
}

/// What the caller has to do next.
#[derive(Debug)]
pub enum PreviewStep {
    /// Ask the guest, then call `on_answer`.
    Ask(Box<Question>),
    Done(Box<PreviewReply>),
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
        request.terms.request_id.clear();
        let write = ClientWrite {
            origin: PutOrigin::Client(ClientId(0)),
            request,
            deadline: Millis(0),
        };
        Ok(Self {
            is_typed: properties.data_type.is_some(),
            object: properties.with_expiry(&object).into_owned(),
            put: if properties.edits.is_some() {
                TriedPut::Document(Box::new(Saving::new(write, properties, me.clone())))
            } else {
                TriedPut::Value(Box::new(Preparation::new(
                    write,
                    properties,
                    me.clone(),
                    wall_ms,
                )))
            },
            wall_ms,
        })
    }

    /// The first step. An error is the one that the put would get.
    pub fn begin(&mut self) -> Result<PreviewStep, PutError> {
        let step = match &mut self.put {
            TriedPut::Value(put) => put.begin(),
            TriedPut::Document(save) => save.begin(),
        };
        self.follow(step)
    }

    pub fn sender(&self) -> Sender {
        match &self.put {
            TriedPut::Value(put) => put.write().request.sender(),
            TriedPut::Document(save) => save.write().request.sender(),
        }
    }

    pub fn on_answer(&mut self, answer: Answer) -> Result<PreviewStep, PutError> {
        let step = match &mut self.put {
            TriedPut::Value(put) => put.on_answer(answer),
            TriedPut::Document(save) => save.on_answer(answer),
        };
        self.follow(step)
    }

    fn follow(&mut self, step: PutStep) -> Result<PreviewStep, PutError> {
        match step {
            PutStep::Ask(question) => Ok(PreviewStep::Ask(question)),
            PutStep::ReadReplicas(_) | PutStep::ReadLocal => {
                let local = LocalCopy {
                    retained: &[],
                    object: &self.object,
                    recent: &RecentReceipts::default(),
                    backings: &Backings::default(),
                    now: Now {
                        monotonic: Millis(0),
                        wall_ms: self.wall_ms,
                    },
                };
                let step = match (&mut self.put, step) {
                    (TriedPut::Value(put), _) => put.on_local(local),
                    (TriedPut::Document(save), PutStep::ReadLocal) => {
                        save.on_local(local, PREVIEW_DOT)
                    }
                    (TriedPut::Document(save), _) => save.on_replicas(PrimariesHeard::All),
                };
                self.follow(step)
            }
            PutStep::Store(write) => {
                let put = match &self.put {
                    TriedPut::Value(put) => put,
                    TriedPut::Document(save) => {
                        return Ok(PreviewStep::Done(Box::new(save.preview())));
                    }
                };
                let is_live = write.version.is_live(self.wall_ms);
                let siblings = self.uncovered(&write.context) + usize::from(is_live);
                let request = &put.write().request;
                let is_concurrent = if self.is_typed {
                    self.uncovered(&Context::default()) > 0
                } else {
                    request.terms.condition.is_none() && self.uncovered(&request.context) > 0
                };
                Ok(PreviewStep::Done(Box::new(PreviewReply {
                    is_concurrent,
                    resolved: put.resolved().clone(),
                    siblings,
                    warnings: put.warnings(&write.version, siblings),
                    stored: write.version,
                })))
            }
            PutStep::Fail(error) => Err(error),
            PutStep::Wait
            | PutStep::StartOver
            | PutStep::Resend(_)
            | PutStep::Answer
            | PutStep::Close => {
                unreachable!("these steps follow the store, or need a request id")
            }
        }
    }

    fn uncovered(&self, context: &Context) -> usize {
        let mut object = self.object.clone();
        object.discard(&object.replaced_by(context));
        object.live(self.wall_ms).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::{Binding, DataType, Policy};
    use crate::causality::version::Version;
    use crate::names::{BucketName, Digest, Key};
    use crate::reconcile::answer::{GuestFailure, Judgement, Resolution};
    use crate::reconcile::question::Ask;
    use crate::reconcile::update::StateView;
    use bytes::Bytes;

    const DIGEST: Digest = Digest([1; 32]);

    fn documents() -> Properties {
        Properties {
            policy: Policy::Resolver(Binding::new(DIGEST)),
            merge_on_put: true,
            parses_puts: true,
            data_type: Some(DataType {
                name: "document".to_owned(),
                is_exact: false,
            }),
            ..Properties::default()
        }
    }

    fn resolved(resolution: Resolution) -> Answer {
        Answer::Resolved {
            resolution,
            fuel: 1,
        }
    }

    fn kept(reason: &str) -> Answer {
        resolved(Resolution::KeepSiblings(reason.to_owned()))
    }

    fn trapped() -> Answer {
        Answer::Failed(GuestFailure::Trap {
            digest: DIGEST,
            message: "one id".to_owned(),
        })
    }

    /// A type that gives `failure` for `y` together with `x`, and for `poison` in any case.
    fn answer(ask: Ask, failure: &Answer) -> Answer {
        match ask {
            Ask::Resolve(siblings) => {
                let has = |text: &str| {
                    siblings
                        .iter()
                        .flat_map(Version::bytes)
                        .any(|it| it == text)
                };
                if has("poison") || (has("x") && has("y")) {
                    failure.clone()
                } else {
                    resolved(Resolution::Merged("merged".into()))
                }
            }
            Ask::Parse(_) => Answer::Judged {
                judgement: Judgement::Accepted,
                fuel: 1,
            },
            _ => Answer::Viewed {
                view: Ok(StateView {
                    value: Bytes::new(),
                    content_type: String::new(),
                }),
                fuel: 1,
            },
        }
    }

    /// Returns the number of siblings afterwards.
    fn put_y(
        properties: Properties,
        stored: &[&'static str],
        failure: &Answer,
    ) -> Result<usize, PutError> {
        let mut object = Object::default();
        for (number, value) in (1..).zip(stored) {
            let actor = Actor {
                incarnation: Incarnation(number),
                epoch: 1,
            };
            object.event(actor, Version::value(*value, 1));
        }
        let key = Key::new(BucketName::new("b").unwrap(), "k".into()).unwrap();
        let request = PutRequest::new(key, Context::default(), Version::value("y", 0));
        let me = NodeId::new("n").unwrap();
        let mut preview = PutPreview::new(request, properties, object, &me, 2)?;
        let mut step = preview.begin()?;
        loop {
            match step {
                PreviewStep::Ask(question) => {
                    step = preview.on_answer(answer(question.ask, failure))?;
                }
                PreviewStep::Done(reply) => return Ok(reply.siblings),
            }
        }
    }

    #[test]
    fn put_that_would_make_a_document_unreadable_is_refused() {
        for failure in [kept("incompatible: one id"), trapped()] {
            for stored in [&["x"][..], &["w", "x"]] {
                let message = put_y(documents(), stored, &failure)
                    .unwrap_err()
                    .to_string();
                assert!(message.contains("cannot be merged with"), "{message}");
                assert!(message.contains("one id"), "{message}");
            }
        }
    }

    #[test]
    fn put_that_would_make_a_key_of_any_other_type_unreadable_is_refused() {
        for failure in [kept("another reason"), trapped()] {
            let without_parser = Properties {
                parses_puts: false,
                ..documents()
            };
            let error = put_y(without_parser, &["x"], &failure).unwrap_err();
            assert!(
                error.to_string().contains("cannot be merged with"),
                "{error}"
            );
        }
    }

    #[test]
    fn document_that_is_unreadable_already_stays_writable() {
        for failure in [kept("incompatible: one id"), trapped()] {
            assert_eq!(put_y(documents(), &["x", "y"], &failure), Ok(3));
            assert_eq!(put_y(documents(), &["poison"], &failure), Ok(2));
        }
    }

    #[test]
    fn other_failed_merges_cost_no_write() {
        assert_eq!(put_y(documents(), &["x"], &kept("another reason")), Ok(2));
        let untyped = Properties {
            data_type: None,
            ..documents()
        };
        assert_eq!(put_y(untyped, &["x"], &trapped()), Ok(2));
    }
}

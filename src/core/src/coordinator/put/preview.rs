//! What a put would do to an object, computed by the put's own coordinator up to the point where it would store.
//!
//! Invariant: it has no replica store and sends nothing, so it cannot write.

use super::driver::WriteDriver;
use super::needs::WriteMethod;
use super::receipts::RecentReceipts;
use super::step::{ClientWrite, LocalCopy, PrimariesHeard, PutOrigin, PutStep};
use super::tokens::backings::Backings;
use crate::bucket::Properties;
use crate::causality::context::Context;
use crate::causality::dot::{Actor, Dot};
use crate::causality::object::Object;
use crate::coordinator::request::{PreviewReply, PutError, PutRequest};
use crate::coordinator::warning::Warning;
use crate::names::{ClientId, Millis, NodeId, Now, QuestionNumber};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Question, Sender};
use crate::replica::store::PendingWrite;
use bytes::Bytes;

/// Its caller keeps the time, so here none passes.
const NOW: Millis = Millis(0);

/// A put that is only tried.
#[derive(Debug)]
pub struct PutPreview {
    driver: WriteDriver,
    object: Object,
    wall_ms: u64,
    number: QuestionNumber,
    dot: Dot,
    /// The write, and the context of its reply.
    decided: Option<(PendingWrite, Context)>,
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
        request.check_version(&properties)?;
        request.terms.request_id.clear();
        let write = ClientWrite {
            origin: PutOrigin::Client(ClientId(0)),
            request,
            deadline: Millis(u64::MAX),
        };
        Ok(Self {
            object: properties.with_expiry(&object).into_owned(),
            driver: WriteDriver::new(write, properties, me.clone(), wall_ms),
            wall_ms,
            number: QuestionNumber::default(),
            dot: Dot::UNASSIGNED,
            decided: None,
        })
    }

    /// Makes it the next write of this actor, so that further previews can start from its `outcome`.
    pub fn by(mut self, actor: Actor) -> Self {
        let counter = self.object.count_of(actor) + 1;
        self.dot = Dot { actor, counter };
        self
    }

    /// Once it is done: the object as the put would leave it, and the context of the reply.
    pub fn outcome(mut self) -> Option<(Object, Context)> {
        let (write, context) = self.decided?;
        self.object.discard(&write.context);
        self.object.event(self.dot.actor, write.version);
        Some((self.object, context))
    }

    /// The first step. An error is the one that the put would get.
    pub fn begin(&mut self) -> Result<PreviewStep, PutError> {
        let step = self.driver.begin(NOW);
        self.follow(step)
    }

    pub fn sender(&self) -> Sender {
        self.driver.first().request.sender()
    }

    pub fn on_answer(&mut self, answer: Answer) -> Result<PreviewStep, PutError> {
        let step = self.driver.on_answer(self.number, answer, NOW);
        self.follow(step)
    }

    fn follow(&mut self, step: PutStep) -> Result<PreviewStep, PutError> {
        let next = match step {
            _ if let Some((_, error)) = self.driver.failures.pop() => return Err(error),
            PutStep::Fail(error) => return Err(error),
            PutStep::Ask {
                number, question, ..
            } => {
                self.number = number;
                return Ok(PreviewStep::Ask(question));
            }
            PutStep::Store(write) => return Ok(PreviewStep::Done(Box::new(self.reply(*write)))),
            PutStep::ReadReplicas(_) => {
                self.driver
                    .on_replicas(&self.object, true, PrimariesHeard::All)
            }
            PutStep::ReadLocal => {
                let local = LocalCopy {
                    horizon_ms: 0,
                    kept: &[],
                    retained: &[],
                    object: &self.object,
                    recent: &RecentReceipts::default(),
                    backings: &Backings::default(),
                    now: Now {
                        monotonic: NOW,
                        wall_ms: self.wall_ms,
                    },
                };
                self.driver.on_local(local, self.dot)
            }
            other => unreachable!("{other:?} follows the store, or needs a request id"),
        };
        self.follow(next)
    }

    fn reply(&mut self, write: PendingWrite) -> PreviewReply {
        let mut reply = self.driver.writes[0].reply.take().expect("it is decided");
        let (request, bucket) = (&self.driver.first().request, self.driver.bucket());
        let mut stored = write.version.clone();
        // A put that has not seen the stored document is refused.
        let mut is_concurrent = false;
        if self.driver.needs().method == WriteMethod::Save {
            stored = reply.merged.unwrap_or_else(|| request.version.clone());
        } else {
            reply.siblings =
                self.uncovered(&write.context) + usize::from(stored.is_live(self.wall_ms));
            let bytes = stored.bytes().map_or(0, Bytes::len);
            reply
                .warnings
                .splice(..0, Warning::of(bucket, bytes, reply.siblings));
            is_concurrent = if bucket.is_typed() {
                self.uncovered(&Context::default()) > 0
            } else {
                request.terms.condition.is_none() && self.uncovered(&request.context) > 0
            };
        }
        self.decided = Some((write, reply.context));
        PreviewReply {
            is_concurrent,
            resolved: reply.resolved,
            siblings: reply.siblings,
            warnings: reply.warnings,
            stored,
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
    use crate::bucket::{Binding, BucketKind, DataType, Policy};
    use crate::causality::dot::Incarnation;
    use crate::causality::version::Version;
    use crate::names::{BucketName, Digest, Key};
    use crate::reconcile::answer::{GuestFailure, Judgement, Resolution};
    use crate::reconcile::question::Ask;
    use crate::reconcile::update::StateView;

    const DIGEST: Digest = Digest([1; 32]);

    fn documents() -> Properties {
        Properties {
            policy: Policy::Resolver(Binding::new(DIGEST)),
            merge_on_put: true,
            parses_puts: true,
            kind: BucketKind::Typed(DataType {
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
            kind: BucketKind::Values,
            ..documents()
        };
        assert_eq!(put_y(untyped, &["x"], &trapped()), Ok(2));
    }
}

//! Plays saves on one key in memory, with the code that a node runs for a bucket that merges edits.
//!
//! Invariant: nothing is stored, and only the resolver is asked.

use crate::library::Admitted;
use bytes::Bytes;
use rejoin_core::bucket::{BucketKind, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::Dot;
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::put::preview::{PreviewStep, PutPreview};
use rejoin_core::coordinator::request::{PutError, PutRequest, WriteKind};
use rejoin_core::coordinator::shown::{PolicyStep, ShownValues};
use rejoin_core::names::NodeId;
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::{Ask, Question, UnfinishedSave};

const FIRST_SAVE_MS: u64 = 1_700_000_000_000;

pub enum PlayedEnd {
    Merged(Bytes),
    Siblings,
    /// The saves count from 1, and 0 is the one that stores `from`.
    Refused {
        number: usize,
        why: String,
    },
    /// A finished document, and what `finish` makes of it again.
    Unsteady([Bytes; 2]),
}

pub struct PlayedKey<'q, A> {
    /// Names the key and the resolver.
    question: &'q Question,
    bucket: Properties,
    object: Object,
    wall_ms: u64,
    ask: A,
}

impl<'q, A: FnMut(&Question) -> Answer> PlayedKey<'q, A> {
    /// Fails if the resolver's layout is malformed.
    pub fn new(question: &'q Question, resolver: &Admitted, ask: A) -> Result<Self, String> {
        let layout = resolver.description.layout.clone().transpose();
        let layout = layout.map_err(|error| error.to_string())?;
        let bucket = Properties {
            policy: Policy::Resolver(question.binding.clone()),
            kind: BucketKind::Edits(layout.unwrap_or_default().into()),
            hooks: resolver.hooks(),
            ..Properties::default()
        };
        Ok(Self {
            question,
            bucket,
            object: Object::default(),
            wall_ms: FIRST_SAVE_MS,
            ask,
        })
    }

    /// Stores `from`, and then makes each save from that.
    pub fn play(&mut self, from: &Bytes, saves: &[Bytes]) -> PlayedEnd {
        let start = match self.save(None, from) {
            Ok(context) => (from.clone(), context),
            Err(error) => {
                return PlayedEnd::Refused {
                    number: 0,
                    why: error.to_string(),
                };
            }
        };
        for (to, number) in saves.iter().zip(1..) {
            if let Err(error) = self.save(Some(&start), to) {
                return PlayedEnd::Refused {
                    number,
                    why: error.to_string(),
                };
            }
        }
        let Ok([merged]) = <[Bytes; 1]>::try_from(self.get()) else {
            return PlayedEnd::Siblings;
        };
        match self.refinished(&merged) {
            None => PlayedEnd::Merged(merged),
            Some(again) => PlayedEnd::Unsteady([merged, again]),
        }
    }

    /// Without `from`, it creates the document. Returns the context of `to`.
    fn save(&mut self, from: Option<&(Bytes, Context)>, to: &Bytes) -> Result<Context, PutError> {
        let (base, context) = from.cloned().unwrap_or_default();
        let version = Version::value(to.clone(), 0);
        let mut request = PutRequest::new(self.question.key.clone(), context, version);
        request.terms.kind = WriteKind::Operation;
        request.terms.base = base;
        request.terms.omits_view = true;
        self.wall_ms += 1_000;
        let me = NodeId::new("fixture").expect("it is a name");
        let (bucket, object) = (self.bucket.clone(), self.object.clone());
        let mut actor = Dot::UNASSIGNED.actor;
        actor.epoch = 1;
        let mut put = PutPreview::new(request, bucket, object, &me, self.wall_ms)?.by(actor);
        let mut step = put.begin()?;
        while let PreviewStep::Ask(question) = step {
            step = put.on_answer((self.ask)(&question))?;
        }
        let (object, context) = put.outcome().expect("it is done");
        self.object = object;
        Ok(context)
    }

    /// The document, or its siblings.
    fn get(&mut self) -> Vec<Bytes> {
        let shown = match PolicyStep::new(&self.object, &self.bucket, self.wall_ms) {
            PolicyStep::Show(shown) => shown,
            PolicyStep::Resolve(binding, siblings) => {
                let answer = (self.ask)(&Question {
                    ask: Ask::Resolve(siblings.clone()),
                    ..self.question.clone()
                });
                ShownValues::answered(answer, binding, &siblings, &self.bucket)
            }
        };
        (shown.versions.iter().filter_map(Version::bytes).cloned()).collect()
    }

    /// What `finish` makes of a finished document, if that is another one.
    fn refinished(&mut self, finished: &Bytes) -> Option<Bytes> {
        self.bucket.hooks.finishes.then_some(())?;
        let [merged, stored, from, to] = [(); 4].map(|()| finished.clone());
        let save = UnfinishedSave {
            merged,
            stored,
            from,
            to,
        };
        let answer = (self.ask)(&Question {
            ask: Ask::Finish(Box::new(save)),
            ..self.question.clone()
        });
        match answer {
            Answer::Viewed {
                view: Ok(again), ..
            } if !rejoin_json::read_alike(finished, &again.value) => Some(again.value),
            _ => None,
        }
    }
}

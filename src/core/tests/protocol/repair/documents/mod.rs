//! Buckets that merge edits, in the situations that random histories are too short for (`docs/design-edits.md`).

mod bounds;
mod choices;
mod contexts;
mod false_starts;
mod old_saves;
mod retirement;

use super::cluster::{Cluster, key, node};
use super::upkeep::{HORIZON_MS, cluster};
use rejoin_core::bucket::{Binding, BucketKind, ValidatorLevel};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::document;
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutError, PutReply, PutRequest, Rejection, WriteKind};
use rejoin_core::limits::ACTORS_RETIRE_FROM;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{ClientId, Digest, Key};
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_edits::Layout;
use rejoin_sim::network::Outage;
use serde_json::{Value, json};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

type Outcome = Result<Box<PutReply>, PutError>;

/// One key in a bucket without a resolver, on three primaries and a fallback.
struct Desk {
    cluster: Cluster,
    key: Key,
    /// The primaries in their order, and then the fallback.
    names: Vec<String>,
    /// The one that gets the requests.
    via: usize,
}

/// A document as a client holds it.
#[derive(Clone, Default)]
struct Held {
    value: Value,
    context: Context,
}

impl Desk {
    fn new(first: Value) -> Self {
        let mut cluster = cluster(&["a", "b", "c", "d"]);
        cluster.edit("notes", |bucket| {
            bucket.kind = BucketKind::Edits(Layout::Auto.into())
        });
        let key = key("notes", "k");
        let primaries = cluster.primaries(&key);
        let mut others = cluster.ids();
        others.retain(|id| !primaries.contains(id));
        let names = primaries
            .iter()
            .chain(&others)
            .map(ToString::to_string)
            .collect();
        let mut desk = Self {
            cluster,
            key,
            names,
            via: 0,
        };
        desk.save(&Held::default(), first).unwrap();
        desk
    }

    /// Binds a validator that accepts everything.
    fn guard(&mut self, sight: ValidatorLevel) {
        self.cluster.guest = Some(|_| Answer::Judged {
            judgement: Judgement::Accepted,
            fuel: 1,
        });
        self.cluster.edit("notes", |bucket| {
            bucket.validator = Some(Binding::new(Digest([1; 32])));
            bucket.validator_level = sight;
        });
    }

    /// A save that sets these fields, and removes those that are null.
    fn request(&self, from: &Held, changes: Value) -> PutRequest {
        let version = Version::value(from.with(changes).to_string(), 0);
        let mut request = PutRequest::new(self.key.clone(), from.context.clone(), version);
        request.terms.kind = WriteKind::Operation;
        if !from.value.is_null() {
            request.terms.base = from.value.to_string().into();
        }
        request
    }

    fn send(&mut self, mut request: PutRequest) -> Outcome {
        if !request.context.is_absent() {
            request.context =
                Context::decode(request.context.encode(&self.key), &self.key).unwrap();
        }
        request.terms.caller = Some("anna".into());
        let put = Event::Put {
            client: ClientId(0),
            request: Box::new(request),
            timeout_ms: 5_000,
        };
        self.cluster.sent.clear();
        self.cluster.run(1);
        self.cluster.step(&node(&self.names[self.via]), put);
        self.cluster.deliver();
        self.cluster
            .run_until(|cluster| cluster.put_outcome.is_some());
        self.cluster.put_outcome.take().unwrap()
    }

    fn save(&mut self, from: &Held, changes: Value) -> Outcome {
        self.send(self.request(from, changes))
    }

    /// The writer goes on from its own document.
    fn save_unseen(&mut self, held: &mut Held, changes: Value) -> Outcome {
        let mut request = self.request(held, changes.clone());
        request.terms.omits_view = true;
        let reply = self.send(request)?;
        *held = Held {
            value: held.with(changes),
            context: reply.context.clone(),
        };
        Ok(reply)
    }

    fn update(&mut self, changes: Value) -> Outcome {
        let held = self.get();
        self.save(&held, changes)
    }

    fn delete(&mut self, context: Context) -> Outcome {
        self.send(PutRequest::new(
            self.key.clone(),
            context,
            Version::tombstone(0),
        ))
    }

    /// Null if there is no document, and of siblings the first.
    fn get(&mut self) -> Held {
        self.cluster.get(&self.names[self.via], &self.key);
        self.cluster.run_until(|cluster| cluster.got.is_some());
        let reply = self.cluster.got.take().unwrap().unwrap();
        let bytes = reply.versions.first().and_then(Version::bytes);
        Held {
            value: bytes.map_or(Value::Null, |bytes| serde_json::from_slice(bytes).unwrap()),
            context: reply.context,
        }
    }

    fn object(&mut self) -> Object {
        self.cluster.object(&node(&self.names[self.via]), &self.key)
    }

    fn deferrals(&mut self) -> usize {
        document::joined(&self.object(), None, 0)
            .unwrap()
            .deferred()
            .len()
    }

    /// The next save has a new actor.
    fn restart(&mut self) {
        self.cluster.start(&self.names[self.via]);
    }

    /// Makes the clock so long that actors are retired.
    fn wear(&mut self) {
        for count in 0..=ACTORS_RETIRE_FROM {
            self.restart();
            self.update(json!({ "count": count })).unwrap();
        }
    }

    fn cut_off(&mut self, index: usize) {
        let nodes = self.cluster.sim.nodes.iter();
        let sides = Vec::from_iter(nodes.map(|it| it.id.as_str() == self.names[index]));
        self.cluster.sim.network.partition(&sides, Outage::Refuses);
    }

    /// Cuts a node off, and returns the document that a writer has saved there.
    fn save_apart(&mut self, index: usize, changes: Value) -> Held {
        let mut held = self.get();
        self.cut_off(index);
        self.via = index;
        self.save_unseen(&mut held, changes).unwrap();
        self.via = 0;
        held
    }

    fn heal(&mut self) {
        self.cluster.sim.network.heal();
        self.cluster.run(120_000);
    }

    fn begin_proof(&mut self) {
        for id in self.cluster.ids() {
            self.cluster.step(&id, Event::ReapNow);
        }
        self.cluster.run(100);
    }

    fn collect(&mut self) {
        self.cluster.run(10_000);
        self.begin_proof();
        self.cluster.run(HORIZON_MS + 1_000);
    }
}

impl Held {
    fn with(&self, changes: Value) -> Value {
        let Value::Object(changes) = changes else {
            panic!("{changes} has no fields");
        };
        let mut fields = self.value.as_object().cloned().unwrap_or_default();
        fields.extend(changes);
        fields.retain(|_, value| !value.is_null());
        fields.into()
    }
}

#[track_caller]
fn rejection(outcome: Outcome) -> Rejection {
    match outcome.map(drop) {
        Err(PutError::Rejected { kind, .. }) => kind,
        other => panic!("{other:?} is no rejection"),
    }
}

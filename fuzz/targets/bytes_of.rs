//! Things of every kind, as the seeds are made of them.

use bytes::Bytes;
use prost::Message as _;
use rejoin_core::bucket::{Ack, Binding, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::{Actor, Dot, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::ordinals::VoteOrder;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::put::tokens::offer::{Offer, RefusalCause};
use rejoin_core::coordinator::put::votes::exchange::{Promise, VoteAnswer, VoteAsk, VoteRequest};
use rejoin_core::coordinator::replica_slot::Standing;
use rejoin_core::coordinator::request::{
    PutError, PutReply, PutRequest, Resolved, Ttl, WriteOptions,
};
use rejoin_core::coordinator::warning::Warning;
use rejoin_core::limits::FUEL_DEFAULT;
use rejoin_core::machine::message::{Message, ReplicaFailure};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::facts::{MembershipPolicy, NodeFacts, Speaks};
use rejoin_core::metadata::grade::Grade;
use rejoin_core::metadata::incident::{Incident, IncidentScope};
use rejoin_core::metadata::row::{Fact, PluginFacts, RemovedPlugin, Subject};
use rejoin_core::names::{BucketName, Digest, Key, NodeId, RequestId};
use rejoin_core::repair::hash_tree::Tree;
use rejoin_core::repair::inquiry::{RecordCopy, TreeAnswer, TreeQuery, TreeRefusal};
use rejoin_core::replica::key_range::{KeyFilter, KeyRange, Listed, ListedKey};
use rejoin_core::replica::record::{MergeLogEntry, Provenance, fingerprint};
use rejoin_core::replica::store::Coordinated;
use rejoin_core::replica::votes::proposal::{BallotNumber, ProposedWrite};
use rejoin_core::ring::change::{ChangeProgress, RingChange};
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::{PartitionId, Partitions};
use rejoin_wire::peer::encode;
use std::sync::Arc;

const REQUEST_ID: RequestId = RequestId { life: 7, count: 9 };

pub fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a good name")
}

pub fn bucket() -> BucketName {
    BucketName::new("carts").expect("a good name")
}

pub fn key(name: &str) -> Key {
    Key::new(bucket(), Bytes::copy_from_slice(name.as_bytes())).expect("a good key")
}

pub fn partitions() -> Partitions {
    Partitions::new(8).expect("a good number")
}

pub fn members() -> Vec<Member> {
    ["a", "b", "c"].map(|name| Member::new(node(name))).into()
}

pub fn actor(incarnation: u64) -> Actor {
    Actor {
        incarnation: Incarnation(incarnation),
        epoch: 1,
    }
}

pub fn version() -> Version {
    Version {
        content_type: "text/plain".to_owned(),
        metadata: [("colour".to_owned(), "red".to_owned())].into(),
        merged_by: Some(Digest([5; 32])),
        expires_at_ms: Some(9_000),
        ..Version::value("milk", 5)
    }
}

/// Siblings of two actors, a tombstone, and an actor of whom nothing stands.
pub fn object() -> Object {
    let mut object = Object::default();
    object.event(actor(1), version());
    object.event(actor(1), Version::value("tea", 6));
    object.event(actor(2), Version::tombstone(7));
    let covered = object.context();
    object.discard(&Context::from_clock(covered.clock().take(1)));
    object.event(actor(3), Version::value("", 8));
    object
}

pub fn replaced() -> MergeLogEntry {
    MergeLogEntry {
        dot: Dot {
            actor: actor(1),
            counter: 2,
        },
        merged_by: Some(Digest([5; 32])),
        merged_at_ms: 12,
        inputs: vec![version(), Version::value("tea", 6)],
        provenance: Some(Provenance {
            dots: vec![
                Some(Dot {
                    actor: actor(1),
                    counter: 1,
                }),
                None,
            ],
            shown: 2,
            epoch: 3,
            fuel: 12_345,
            node: node("a"),
            result: fingerprint(&version()),
        }),
    }
}

/// As releases wrote it that did not note how a merge came about.
pub fn plain_replaced() -> MergeLogEntry {
    MergeLogEntry {
        merged_by: None,
        provenance: None,
        ..replaced()
    }
}

pub fn context() -> Context {
    let mut context = object().context();
    context.fastest = Some(node("a"));
    context
}

pub fn facts() -> NodeFacts {
    NodeFacts {
        peer_address: "127.0.0.1:7401".to_owned(),
        client_address: "127.0.0.1:7400".to_owned(),
        weight: 2,
        zone: "east".to_owned(),
        wants_to_join: true,
        disk: Default::default(),
        speaks: Speaks::default(),
    }
}

/// A row of each kind.
pub fn catalog() -> Catalog {
    let digest = Digest([5; 32]);
    let change = RingChange::first(partitions(), members()).expect("distinct members");
    let progress = ChangeProgress::none(change.id(), partitions());
    let properties = Properties {
        policy: Policy::Resolver(Binding::new(digest)),
        validator: Some(Binding::new(digest)),
        merge_on_put: true,
        ttl_ms: Some(1_000),
        dw: Some(1),
        ..Properties::default()
    };
    let plugin = PluginFacts {
        name: "cart".to_owned(),
        version: "1.0.0".to_owned(),
        size_bytes: 900,
        is_resolver: true,
        is_validator: true,
        laws: vec!["commutative".to_owned()],
        graded: None,
        fuel: FUEL_DEFAULT,
        is_editor: false,
        sight: Default::default(),
    };
    let gone = BucketName::new("gone").expect("a good name");
    let incident = Incident {
        is_open: true,
        grade: Grade::Commutative,
        finding: "not associative".to_owned(),
        node: node("a"),
        evidence: "evidence/a.json".to_owned(),
    };
    let rows = [
        (Subject::Author(digest), Fact::Author(7)),
        (
            Subject::Incident(digest, IncidentScope::Params(7)),
            Fact::Incident(incident),
        ),
        (Subject::Bucket(bucket()), Fact::Bucket(properties)),
        (Subject::Bucket(gone), Fact::Removed { generation: 2 }),
        (Subject::Plugin(digest), Fact::Plugin(plugin.clone())),
        (
            Subject::Plugin(Digest([9; 32])),
            Fact::RemovedPlugin(RemovedPlugin {
                number: 1,
                facts: plugin,
            }),
        ),
        (Subject::Node(node("a")), Fact::Node(facts())),
        (Subject::Node(node("b")), Fact::Node(facts())),
        (Subject::Progress(node("a")), Fact::Progress(progress)),
        (Subject::Change, Fact::Change(Box::new(change))),
        (Subject::Policy, Fact::Policy(MembershipPolicy::default())),
    ];
    let mut catalog = Catalog::default();
    for (subject, fact) in rows {
        catalog.edit(subject, fact, node("a")).expect("in bounds");
    }
    catalog
}

/// One message of each kind, with what it may carry.
pub fn messages() -> Vec<Message> {
    let request_id = REQUEST_ID;
    let (hint_for, placement_version) = (Some(node("b")), 4);
    let request = PutRequest {
        ttl: Ttl::of(Some(1_000)).expect("in bounds"),
        options: WriteOptions {
            w: Some(2),
            pw: Some(1),
            dw: Some(1),
            ack: Some(Ack::Durable),
            ..WriteOptions::default()
        },
        ..PutRequest::new(key("k"), context(), version())
    };
    let vote = |ask| Message::Vote {
        request_id,
        key: key("k"),
        placement_version,
        request: Box::new(VoteRequest {
            ballot: BallotNumber::default(),
            ask,
        }),
    };
    let proposal = Arc::new(ProposedWrite {
        keeps_ids_ms: Some(86_400_000),
        order: VoteOrder::GLOBAL,
        written: Coordinated {
            dot: replaced().dot,
            object: object(),
            replaced: vec![replaced()],
        },
        requests: Vec::new(),
        claims: Bytes::new(),
    });
    let reply = PutReply {
        changed: None,
        view: None,
        is_replayed: false,
        is_token_stale: false,
        dot: replaced().dot,
        context: context(),
        siblings: 1,
        resolved: Resolved::Merged {
            by: Some(Digest([5; 32])),
            fuel: 77,
        },
        merged: Some(version()),
        replicas_answered: 3,
        primaries_answered: 2,
        durable_answered: 1,
        coordinator: node("a"),
        warnings: vec![Warning::ManySiblings { found: 9 }],
        zones: Default::default(),
    };
    let key_range = KeyRange {
        bucket: bucket(),
        partition: PartitionId(3),
        prefix: Bytes::from("p"),
        after: Bytes::from("pa"),
        items_max: 10,
        wanted: KeyFilter::InConflict,
    };
    let listed = Listed {
        keys: vec![ListedKey {
            key: Bytes::from("pb"),
            is_live: true,
        }],
        more: true,
    };
    let mut messages = vec![
        Message::Read {
            request_id,
            key: key("k"),
            hint_for: hint_for.clone(),
            placement_version,
            known: Some(object().clock_hash()),
        },
        Message::ReadMatch { request_id },
        Message::ReadReply {
            request_id,
            outcome: Ok(object()),
            standing: Standing::GaveAway,
        },
        Message::Write {
            request_id,
            key: key("k"),
            object: object(),
            replaced: vec![replaced(), plain_replaced()],
            ack: Ack::Durable,
            hint_for: hint_for.clone(),
            placement_version,
            is_new: true,
            passes_on: false,
            is_from_hint: false,
            offer: Some(Box::new(Offer {
                deciders: [1, 2, 3],
                claims: Vec::new(),
                after: None,
                is_ordered: true,
                reports_early: true,
                round: 1,
            })),
        },
        Message::OfferReply {
            request_id,
            refusal: Some(Box::new(RefusalCause::Outdated.into())),
        },
        vote(VoteAsk::Prepare {
            ids: vec![7],
            known: Some(object().clock_hash()),
            tokens: Vec::new(),
        }),
        vote(VoteAsk::Accept {
            proposal: Arc::clone(&proposal),
            is_new: true,
        }),
        Message::VoteReply {
            request_id,
            outcome: Ok(Box::new(VoteAnswer::Promised(Promise {
                receipts: Vec::from_iter(proposal.kept_receipts()),
                object: object(),
                accepted: Some((BallotNumber::default(), proposal)),
                ..Promise::default()
            }))),
        },
        Message::WriteReply {
            request_id,
            outcome: Err(ReplicaFailure::Storage("it is full".to_owned())),
        },
        Message::Forward {
            request_id,
            request: Box::new(request),
            timeout_ms: 900,
            is_fallback: true,
        },
        Message::ForwardReply {
            request_id,
            outcome: Ok(Box::new(reply)),
        },
        Message::ForwardReply {
            request_id,
            outcome: Err(PutError::Overloaded { limit: 4 }),
        },
        Message::WriteReply {
            request_id,
            outcome: Err(ReplicaFailure::Full),
        },
        Message::ForwardReply {
            request_id,
            outcome: Err(PutError::DiskFull("the disk of n1 is full".to_owned())),
        },
        Message::List {
            request_id,
            key_range,
            hint_for,
            placement_version,
        },
        Message::ListReply {
            request_id,
            outcome: Ok(listed),
            standing: Standing::GaveAway,
        },
        Message::Ping { request_id },
        Message::Pong {
            request_id,
            health: Default::default(),
        },
    ];
    messages.extend(asks().into_iter().map(|ask| Message::Repair {
        request_id,
        partition: PartitionId(3),
        n: 3.into(),
        ask: Box::new(ask),
    }));
    messages.extend(answers().into_iter().map(|answer| Message::Repaired {
        holding: Default::default(),
        request_id,
        answer: Box::new(answer),
    }));
    messages
}

fn asks() -> Vec<TreeQuery> {
    let mut tree = Tree::default();
    tree.replace(&key("a"), 0, 5);
    let keys = vec![(key("a"), 1), (key("b"), u128::MAX)];
    vec![
        TreeQuery::Root,
        TreeQuery::Leaves,
        TreeQuery::Keys {
            leaves: tree.differing(Tree::default().leaves()),
            after: Some(key("a")),
            upto: Some(key("z")),
        },
        TreeQuery::Copy {
            keys: vec![key("k"), key("l")],
        },
        TreeQuery::Give {
            copies: vec![(key("k"), copy()), (key("l"), copy())],
        },
        TreeQuery::Sync,
        TreeQuery::Doubt,
        TreeQuery::Attest {
            change: rejoin_core::ring::change::ChangeId(4),
            proof: rejoin_core::replica::attestations::ProofId(7),
            step: rejoin_core::repair::inquiry::AttestStep::Keys(keys.clone()),
        },
        TreeQuery::Reap { keys },
    ]
}

fn copy() -> RecordCopy {
    RecordCopy {
        object: object(),
        replaced: vec![replaced()],
    }
}

fn answers() -> Vec<TreeAnswer> {
    vec![
        TreeAnswer::Root(u128::MAX - 5),
        TreeAnswer::Building { records: 12 },
        TreeAnswer::Leaves(Box::new(*Tree::default().leaves())),
        TreeAnswer::Keys {
            keys: vec![(key("a"), 1)],
            covered: Some(key("b")),
        },
        TreeAnswer::Copies(vec![copy(), copy()]),
        TreeAnswer::Done { is_changed: true },
        TreeAnswer::Granted(vec![true, false]),
        TreeAnswer::Refused(TreeRefusal::Storage("it is full".to_owned())),
    ]
}

/// The messages as they travel.
pub fn envelopes() -> Vec<Vec<u8>> {
    let encoded = |message: &Message| encode(message).encode_to_vec();
    messages().iter().map(encoded).collect()
}

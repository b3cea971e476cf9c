//! Who may speak to a node: a certificate of the cluster's authority says who somebody is, and membership what is heard of him.
//!
//! Every kind of message and every call between nodes, said by everybody whom there is.

use super::*;
use bytes::Bytes;
use rejoin_core::bucket::Ack;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::{Actor, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::PutRequest;
use rejoin_core::machine::message::{Message, ReplicaFailure};
use rejoin_core::membership::gossip::{Gossip, Reply};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::NodeFacts;
use rejoin_core::metadata::facts::PROTOCOL_MIN;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{BucketName, Key, NodeId, RequestId};
use rejoin_core::repair::inquiry::{TreeAnswer, TreeQuery, TreeRefusal};
use rejoin_core::replica::key_range::{KeyFilter, KeyRange};
use rejoin_core::ring::partition::{PartitionId, Partitions, Token};
use rejoin_wire::peer::{decode, encode};
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

const PARTITIONS: u32 = 256;

/// Somebody who has a node's certificate, and says what he likes.
struct Speaker {
    name: &'static str,
    frames: mpsc::Sender<peer_proto::Frame>,
    heard: tonic::Streaming<peer_proto::Frame>,
    calls: PeerClient<tonic::transport::Channel>,
}

fn node_id(name: &str) -> NodeId {
    NodeId::new(name).expect("a good name")
}

fn bucket(name: &str) -> BucketName {
    BucketName::new(name).expect("a good name")
}

/// What the data folder of a speaker is called: it is no disk that anybody has seen.
const DISK: u64 = 0xd15c;

impl Speaker {
    async fn new(harness: &Secured, address: &str, name: &'static str) -> Self {
        let registry = &harness.registry;
        let authority = Certificate::from_pem(registry.text("authority/peer-ca.crt"));
        let tls = ClientTlsConfig::new()
            .domain_name(PEER_HOST)
            .ca_certificate(authority)
            .identity(registry.identity(&format!("{name}/{name}.peer")));
        let mut calls = dialled(address, Some(tls)).await.expect("a handshake");
        let hello = peer_proto::Hello {
            cluster: "dev".to_owned(),
            node: name.to_owned(),
            partitions: PARTITIONS,
            version_min: PROTOCOL_MIN,
            version_max: PROTOCOL_MIN,
            disk: DISK,
            process: 7,
            ..Default::default()
        };
        let hello = peer_proto::Frame {
            hello: Some(hello),
            ..Default::default()
        };
        let mut link = None;
        // A process that has ended keeps its name until the node has noticed.
        until("the name is free", async || {
            let (frames, queue) = mpsc::channel(64);
            frames.send(hello.clone()).await.expect("room");
            match calls.link(Request::new(ReceiverStream::new(queue))).await {
                Ok(heard) => link = Some((frames, heard.into_inner())),
                Err(status) => assert_eq!(status.code(), Code::AlreadyExists, "{status}"),
            }
            link.is_some()
        })
        .await;
        let (frames, mut heard) = link.expect("a link");
        let hello = heard.message().await.expect("an answer").expect("a frame");
        assert!(hello.hello.is_some());
        Self {
            name,
            frames,
            heard,
            calls,
        }
    }

    async fn say(&self, message: &Message) {
        let frame = peer_proto::Frame {
            envelopes: vec![encode(message)],
            ..Default::default()
        };
        self.frames.send(frame).await.expect("the stream is open");
    }

    async fn gossip(&self, gossip: &Gossip) {
        let frame = peer_proto::Frame {
            gossip: vec![gossip.encode()],
            ..Default::default()
        };
        self.frames.send(frame).await.expect("the stream is open");
    }

    async fn next(&mut self) -> peer_proto::Frame {
        let next = tokio::time::timeout(WAIT_MAX, self.heard.next()).await;
        let next = next.unwrap_or_else(|_| panic!("{} hears nothing", self.name));
        next.expect("the stream is open").expect("a frame")
    }

    /// What is answered to a request.
    async fn answer(&mut self, asked: &Message) -> Message {
        self.say(asked).await;
        loop {
            for envelope in self.next().await.envelopes {
                let message = decode(envelope).expect("it can be read");
                assert!(
                    !matches!(message, Message::Pong { .. }) || self.is_heard(),
                    "{} was told that the node is there",
                    self.name
                );
                if message.request_id() == asked.request_id() {
                    return message;
                }
            }
        }
    }

    /// By what the test is about.
    fn is_heard(&self) -> bool {
        ["n3", "n5"].contains(&self.name)
    }

    /// Resolves when the node has heard all the gossip that was sent before.
    async fn is_done_listening(&mut self) {
        let facts = NodeFacts::default();
        let token = Bytes::from_static(b"wrong").into();
        self.gossip(&Gossip::Knock { facts, token }).await;
        loop {
            for gossip in self.next().await.gossip {
                if let Ok(Gossip::Refused { why }) = Gossip::decode(gossip)
                    && why.contains("join token")
                {
                    return;
                }
            }
        }
    }

    fn key(&self) -> Key {
        Key::new(bucket("notes"), Bytes::from(format!("of-{}", self.name))).expect("a good key")
    }

    fn requests(&self) -> Vec<Message> {
        let request_id = |count| RequestId { life: 1, count };
        let key = self.key();
        let partitions = Partitions::new(PARTITIONS as u16).expect("a good count");
        let partition: PartitionId = partitions.of(Token::of(&key));
        let version = Version::value("forged", 1);
        let mut object = Object::default();
        let actor = Actor {
            incarnation: Incarnation(9),
            epoch: 1,
        };
        object.event(actor, version.clone());
        vec![
            Message::Read {
                request_id: request_id(1),
                key: key.clone(),
                hint_for: None,
                placement_version: 0,
                known: None,
            },
            Message::Write {
                request_id: request_id(2),
                key: key.clone(),
                object,
                replaced: Vec::new(),
                ack: Ack::Buffered,
                hint_for: None,
                placement_version: 0,
                is_new: false,
                passes_on: false,
                is_from_hint: false,
                offer: None,
            },
            Message::Forward {
                request_id: request_id(3),
                request: Box::new(PutRequest::new(key, Context::default(), version)),
                timeout_ms: 5_000,
                is_fallback: true,
            },
            Message::List {
                request_id: request_id(4),
                key_range: KeyRange {
                    bucket: bucket("notes"),
                    partition,
                    prefix: Bytes::new(),
                    after: Bytes::new(),
                    items_max: 10,
                    wanted: KeyFilter::default(),
                },
                hint_for: None,
                placement_version: 0,
            },
            Message::Repair {
                request_id: request_id(5),
                partition,
                n: 3.into(),
                ask: Box::new(TreeQuery::Root),
            },
        ]
    }

    /// Says everything that there is to say, and checks what comes of it.
    async fn says_everything(&mut self, harness: &Secured, plugin: &str) {
        let is_heard = self.is_heard();
        let ping = RequestId { life: 1, count: 9 };
        self.say(&Message::Ping { request_id: ping }).await;
        for asked in self.requests() {
            let answer = self.answer(&asked).await;
            assert_eq!(
                !is_turned_away(&answer),
                is_heard,
                "{}: {answer:?}",
                self.name
            );
        }
        let node = harness.node(0).await;
        let key = format!("of-{}", self.name);
        let found = node.record("notes", &key).await.actors;
        assert_eq!(found > 0, is_heard, "{} has written", self.name);
        self.calls(plugin).await;

        let victim = format!("bucket-of-{}", self.name);
        node.create(&victim, proto::Properties::default()).await;
        let mut rows = Catalog::default();
        for _ in 0..9 {
            let fact = Fact::Removed { generation: 0 };
            let subject = Subject::Bucket(bucket(&victim));
            rows.edit(subject, fact, node_id(self.name)).expect("small");
        }
        let (hash, reply) = (0, Reply::Nothing);
        let rows = rows.encode();
        self.gossip(&Gossip::Rows { rows, hash, reply }).await;
        self.is_done_listening().await;
        let is_there = node.properties(&victim).await.is_some();
        assert_eq!(!is_there, is_heard, "{} has removed a bucket", self.name);
    }

    async fn calls(&mut self, plugin: &str) {
        let digest = Bytes::from(hex::decode(plugin).expect("a digest"));
        let bucket = "notes".to_owned();
        let key = peer_proto::Key {
            bucket: bucket.clone(),
            key: "secret".into(),
        };
        let calls = &mut self.calls;
        let outcomes = [
            (
                "PullPlugin",
                calls
                    .pull_plugin(tokio_stream::once(peer_proto::PullPluginRequest {
                        digest: digest.clone(),
                        chunk_bytes: 1,
                    }))
                    .await
                    .map(drop),
            ),
            (
                "StagePlugin",
                calls
                    .stage_plugin(peer_proto::StagePluginRequest {
                        digest,
                        rehearse: None,
                    })
                    .await
                    .map(drop),
            ),
            (
                "ListOwn",
                calls
                    .list_own(peer_proto::ListOwnRequest {
                        bucket: bucket.clone(),
                        ..Default::default()
                    })
                    .await
                    .map(drop),
            ),
            (
                "Unmerge",
                calls
                    .unmerge(peer_proto::UnmergeRequest {
                        effort: 3,
                        bucket: bucket.clone(),
                        ..Default::default()
                    })
                    .await
                    .map(drop),
            ),
            (
                "ShadowReport",
                calls
                    .shadow_report(peer_proto::ShadowReportRequest {
                        bucket,
                        replay: false,
                    })
                    .await
                    .map(drop),
            ),
            (
                "Inspect",
                calls
                    .inspect(peer_proto::InspectRequest { key: Some(key) })
                    .await
                    .map(drop),
            ),
        ];
        for (call, outcome) in outcomes {
            let code = outcome.map_or_else(|status| status.code(), |()| Code::Ok);
            let expected = match self.is_heard() {
                true => Code::Ok,
                false => Code::PermissionDenied,
            };
            assert_eq!(code, expected, "{call} by {}", self.name);
        }
    }
}

fn is_turned_away(answer: &Message) -> bool {
    let unreachable = ReplicaFailure::Unreachable;
    match answer {
        Message::ReadReply { outcome, .. } => outcome.as_ref().err() == Some(&unreachable),
        Message::WriteReply { outcome, .. } => outcome.as_ref().err() == Some(&unreachable),
        Message::ListReply { outcome, .. } => outcome.as_ref().err() == Some(&unreachable),
        Message::ForwardReply { outcome, .. } => outcome.is_err(),
        Message::Repaired { answer, .. } => {
            matches!(**answer, TreeAnswer::Refused(TreeRefusal::Unreachable))
        }
        other => panic!("no answer: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn membership_decides_who_is_heard_and_not_the_certificate_alone() {
    let mut harness = Secured::of(4, 0).await;
    let node = harness.node(0).await;
    for name in ["n5", "n6", "n9"] {
        harness.registry.node(name, "authority", name).await;
    }
    let pushed = node.push(plugin_bytes("shopping-cart.wasm")).await;
    let plugin = pushed.plugin.expect("a description").digest;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    node.put("notes", "secret", "kept").await;
    let policy = proto::SetPolicyRequest {
        auto_join: Some(false),
        ..proto::SetPolicyRequest::default()
    };
    node.set_policy(policy).await;
    node.change(proto::change_request::Wish::Leave("n4".to_owned()), true)
        .await;
    node.settles_with(3).await;
    until("n4 has left for good", async || {
        let seen = node.members().await;
        let past = seen.nodes.iter().find(|node| node.node == "n4");
        let departed = past.expect("it is remembered").departed.clone();
        departed.contains("leave n4") && !departed.contains("hands over")
    })
    .await;
    harness.cluster.stop_node(3).await.expect("it stops");
    let address = harness.peer_address(0).await;

    let mut never_a_member = Speaker::new(&harness, &address, "n9").await;
    never_a_member.says_everything(&harness, &plugin).await;
    let mut departed = Speaker::new(&harness, &address, "n4").await;
    departed.says_everything(&harness, &plugin).await;

    let token = harness.registry.text("cluster/join-token");
    let knock = || Gossip::Knock {
        facts: NodeFacts {
            peer_address: "127.0.0.1:9".to_owned(),
            weight: 1,
            wants_to_join: true,
            disk: DiskId(DISK),
            ..NodeFacts::default()
        },
        token: Bytes::from(token.trim().to_owned()).into(),
    };
    let mut waiting = Speaker::new(&harness, &address, "n6").await;
    waiting.gossip(&knock()).await;
    waiting.is_done_listening().await;
    waiting.says_everything(&harness, &plugin).await;

    let mut joining = Speaker::new(&harness, &address, "n5").await;
    joining.gossip(&knock()).await;
    joining.is_done_listening().await;
    let join = proto::change_request::Wish::Join(proto::Nodes {
        nodes: vec!["n5".to_owned()],
    });
    node.change(join, true).await;
    joining.says_everything(&harness, &plugin).await;

    assert_eq!(texts(&node.get("notes", "secret").await), ["kept"]);
    harness.cluster.stop_node(2).await.expect("it stops");
    let mut member = Speaker::new(&harness, &address, "n3").await;
    member.says_everything(&harness, &plugin).await;
    // Whoever is called otherwise than his certificate says is not even let in.
    let registry = &harness.registry;
    let authority = Certificate::from_pem(registry.text("authority/peer-ca.crt"));
    let tls = ClientTlsConfig::new()
        .domain_name(PEER_HOST)
        .ca_certificate(authority)
        .identity(registry.identity("n5/n5.peer"));
    let refused = introduced(&address, Some(tls), "n2").await;
    assert_eq!(refused.expect_err("not n2").code(), Code::PermissionDenied);
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn who_is_no_member_does_not_choose_how_much_is_logged() {
    let harness = Secured::of(1, 0).await;
    harness.registry.node("n9", "authority", "n9").await;
    let address = harness.peer_address(0).await;
    let mut stranger = Speaker::new(&harness, &address, "n9").await;
    let before = harness.log(0).len();
    const TIMES: usize = 5_000;
    let began = std::time::Instant::now();
    let mut frame = peer_proto::Frame::default();
    for count in 0..TIMES as u64 {
        let request_id = RequestId { life: 1, count };
        frame.envelopes.push(encode(&Message::Ping { request_id }));
        frame.envelopes.push(peer_proto::Envelope::default()); // Cannot be read.
        frame.gossip.push(Bytes::from_static(b"nonsense"));
        let rows = Gossip::Rows {
            rows: Bytes::from_static(b"nonsense"),
            hash: 0,
            reply: Reply::Nothing,
        };
        frame.gossip.push(rows.encode());
        let (facts, token) = (NodeFacts::default(), Bytes::from_static(b"wrong").into());
        frame.gossip.push(Gossip::Knock { facts, token }.encode());
        let why = "I say so".to_owned();
        frame.gossip.push(Gossip::Refused { why }.encode());
        if frame.envelopes.len() >= 200 {
            let full = std::mem::take(&mut frame);
            stranger.frames.send(full).await.expect("it is open");
        }
    }
    let last = stranger.requests().remove(0);
    until("all of it was heard", async || {
        // What finds its queue full is not answered.
        let answered = tokio::time::timeout(Duration::from_secs(1), stranger.answer(&last));
        answered.await.is_ok()
    })
    .await;
    let lines = harness.log(0)[before..].lines().count();
    let seconds = began.elapsed().as_secs() as usize + 1;
    // Ten lines a second of each of two kinds; all the rest is counted in them.
    assert!(lines <= 20 * (seconds + 1) + 20, "{lines} in {seconds} s");
    harness.end().await;
}

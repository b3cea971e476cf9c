//! A member's side of a proof by itself. Its checks overlap, so each test leaves just one of them in the way.

use super::cluster::{Cluster, key};
use super::upkeep::{cluster, deleted, history, live, outsider, store, write};
use rejoin_core::bucket::Binding;
use rejoin_core::causality::version::Version;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{Digest, Key, NodeId, RequestId};
use rejoin_core::repair::inquiry::{AttestStep, TreeAnswer, TreeQuery, TreeRefusal};
use rejoin_core::replica::attestations::ProofId;
use rejoin_core::replica::fingerprint::fingerprint;
use rejoin_core::ring::partition::PartitionId;
use std::slice;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const REFUSED: TreeAnswer = TreeAnswer::Refused(TreeRefusal::NotKept);

/// One member of a cluster in which no message arrives, except for the test's questions.
struct Member {
    cluster: Cluster,
    id: NodeId,
    collector: NodeId,
    key: Key,
}

impl Member {
    fn owner() -> Self {
        let cluster = cluster(&NAMES);
        let key = key("notes", "k");
        let owners = cluster.primaries(&key);
        Self {
            cluster,
            id: owners[1].clone(),
            collector: owners[0].clone(),
            key,
        }
    }

    fn outsider() -> Self {
        let owner = Self::owner();
        Self {
            id: outsider(&owner.cluster, &owner.key),
            ..owner
        }
    }

    fn with_tombstone() -> Self {
        let mut owner = Self::owner();
        store(&mut owner.cluster, slice::from_ref(&owner.key), &deleted());
        owner
    }

    fn ask(&mut self, query: TreeQuery) -> TreeAnswer {
        let message = Message::Repair {
            request_id: RequestId { life: 0, count: 1 },
            partition: PartitionId(0),
            n: 1.into(),
            ask: Box::new(query),
        };
        self.cluster.sent.clear();
        self.cluster.step(
            &self.id,
            Event::Message {
                from: self.collector.clone(),
                message,
            },
        );
        let answer = self
            .cluster
            .sent
            .drain(..)
            .find_map(|(_, _, message)| match message {
                Message::Repaired { answer, .. } => Some(*answer),
                _ => None,
            });
        answer.expect("it answers")
    }

    fn query(&self, step: AttestStep) -> TreeQuery {
        TreeQuery::Attest {
            change: self.cluster.placement.change(),
            proof: ProofId(1),
            step,
        }
    }

    fn keys(&self) -> Vec<(Key, u128)> {
        vec![(self.key.clone(), fingerprint(&self.key, &deleted()))]
    }

    /// Whether a collector would have this member's consent to remove the tombstone.
    fn consents(&mut self) -> bool {
        self.ask(self.query(AttestStep::Open));
        let TreeAnswer::Attested(closed) = self.ask(self.query(AttestStep::Close)) else {
            panic!("it takes no part");
        };
        !closed.is_holder
            || self.ask(self.query(AttestStep::Keys(self.keys())))
                == TreeAnswer::Granted(vec![true])
    }
}

#[test]
fn owner_consents_only_if_it_has_the_tombstone() {
    assert!(Member::with_tombstone().consents());
    assert!(!Member::owner().consents());
}

#[test]
fn owner_neither_attests_nor_removes_a_later_tombstone() {
    let mut owner = Member::owner();
    let later = history(&[0, 1, 2].map(Version::tombstone));
    store(&mut owner.cluster, slice::from_ref(&owner.key), &later);
    assert!(!owner.consents());
    owner.ask(TreeQuery::Reap { keys: owner.keys() });
    assert!(owner.cluster.has(&owner.id, &owner.key));
}

#[test]
fn hint_or_stray_copy_from_before_the_proof_keeps_its_key() {
    assert!(Member::outsider().consents());
    for is_hint in [true, false] {
        let mut member = Member::outsider();
        let home = is_hint.then(|| member.collector.clone());
        write(&mut member.cluster, &member.id, home, &member.key, &live());
        assert!(!member.consents(), "{is_hint}");
    }
}

#[test]
fn put_that_waits_for_its_validator_keeps_its_key() {
    let mut owner = Member::with_tombstone();
    owner.cluster.edit("notes", |bucket| {
        bucket.validator = Some(Binding::new(Digest([1; 32])))
    });
    owner
        .cluster
        .begin_put(owner.id.as_str(), &owner.key, "eggs");
    assert_eq!(owner.cluster.object(&owner.id, &owner.key), deleted());
    assert!(!owner.consents());
}

#[test]
fn write_that_waits_for_the_disk_keeps_its_key() {
    let mut member = Member::outsider();
    member.cluster.hang_reads(member.id.clone());
    write(
        &mut member.cluster,
        &member.id,
        Some(member.collector.clone()),
        &member.key,
        &live(),
    );
    member.cluster.cure_disks();
    assert_eq!(member.cluster.stored(member.id.as_str()), 0);
    assert!(!member.consents());
}

#[test]
fn member_refuses_a_proof_of_other_or_unsettled_owners() {
    let mut owner = Member::with_tombstone();
    let outdated = owner.query(AttestStep::Open);
    owner.cluster.change(&NAMES, &[]);
    assert!(owner.consents());
    assert_eq!(owner.ask(outdated), REFUSED);

    owner.cluster.is_mute = true;
    let others = Vec::from_iter(NAMES.into_iter().filter(|name| *name != owner.id.as_str()));
    owner.cluster.change(&others, &[]);
    assert_eq!(owner.ask(owner.query(AttestStep::Open)), REFUSED);
}

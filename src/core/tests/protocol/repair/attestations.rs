//! The collector's side of a proof by itself, and the schedule of its visits (law 9).
//!
//! Invariant: time passes only where a test says so.

use super::cluster::{key, node};
use rejoin_core::limits::{ATTESTATION_TIMEOUT_MS, CLOCK_SKEW_MS_MAX, SECOND_ROUNDS_MAX};
use rejoin_core::names::{Key, Millis, NodeId, RequestId};
use rejoin_core::repair::inquiry::{Attestation, TreeAnswer, TreeRefusal};
use rejoin_core::repair::proof::{ProofStep, RemovalProof};
use rejoin_core::repair::tombstone_gc::ReapWalk;
use rejoin_core::ring::partition::PartitionId;

const HORIZON_MS: u64 = 60_000;
const REQUEST: RequestId = RequestId { life: 1, count: 1 };

fn nodes() -> [NodeId; 3] {
    ["a", "b", "c"].map(node)
}

fn batch(names: &[&str]) -> Vec<(Key, u128)> {
    names.iter().map(|name| (key("b", name), 7)).collect()
}

fn said(watched_ms: Option<u64>, expired_by_ms: u64, is_holder: bool) -> TreeAnswer {
    TreeAnswer::Attested(Attestation {
        wall_ms: CLOCK_SKEW_MS_MAX + expired_by_ms,
        watched_ms,
        is_holder,
    })
}

fn watched(ms: u64) -> TreeAnswer {
    said(Some(ms), 0, true)
}

/// Three nodes are asked; those without an answer stay silent.
fn ask(proof: &mut RemovalProof, keys: &[&str], answers: &[TreeAnswer]) {
    proof.on_asked(Millis(0), REQUEST, &nodes(), &batch(keys));
    for (node, answer) in nodes().iter().zip(answers) {
        assert_eq!(proof.advance(Millis(0)), None);
        proof.on_answer(node, answer);
    }
    proof
        .advance(Millis(ATTESTATION_TIMEOUT_MS))
        .expect("the round is over");
}

fn after(step: ProofStep, keys: &[&str], answers: &[TreeAnswer]) -> RemovalProof {
    let mut proof = RemovalProof::new(step, 3, HORIZON_MS);
    ask(&mut proof, keys, answers);
    proof
}

#[test]
fn holders_are_asked_after_two_unanimous_rounds_a_horizon_apart() {
    let opened = after(ProofStep::Open, &[], &[0; 3].map(watched));
    assert!(
        matches!(opened.step, ProofStep::Rest(at) if at.0 > ATTESTATION_TIMEOUT_MS + HORIZON_MS)
    );
    let answers = [(9, true), (5, false), (7, true)]
        .map(|(clock, is_holder)| said(Some(HORIZON_MS), clock, is_holder));
    let closed = after(ProofStep::Close, &[], &answers);
    assert_eq!(closed.step, ProofStep::Attest);
    assert_eq!(
        (closed.holders, closed.expired_by_ms),
        (vec![node("a"), node("c")], 5)
    );
}

#[test]
fn one_no_keeps_the_key_and_no_other() {
    let answers = [[true, true, true], [false, true, true], [true, true, false]]
        .map(|granted| TreeAnswer::Granted(granted.to_vec()));
    assert_eq!(
        after(ProofStep::Attest, &["k", "l", "m"], &answers).step,
        ProofStep::Remove(batch(&["l"]))
    );
}

#[test]
fn a_node_that_is_silent_refuses_or_answers_another_question_keeps_everything() {
    let too_few = TreeAnswer::Granted(Vec::new());
    let too_many = TreeAnswer::Granted(vec![true, true]);
    for last in [
        None,
        Some(TreeAnswer::Refused(TreeRefusal::NotKept)),
        Some(said(None, 0, false)),
        Some(too_few),
        Some(too_many),
    ] {
        for (step, keys, yes) in [
            (ProofStep::Open, &[][..], watched(0)),
            (ProofStep::Close, &[], watched(HORIZON_MS)),
            (ProofStep::Attest, &["k"], TreeAnswer::Granted(vec![true])),
        ] {
            let answers: Vec<_> = [yes.clone(), yes].into_iter().chain(last.clone()).collect();
            assert_eq!(
                after(step, keys, &answers).step,
                ProofStep::Failed,
                "{last:?}"
            );
        }
    }
}

#[test]
fn one_node_that_answers_often_is_not_everybody() {
    let mut proof = RemovalProof::new(ProofStep::Open, 3, HORIZON_MS);
    proof.on_asked(Millis(0), REQUEST, &nodes(), &[]);
    for _ in 0..5 {
        proof.on_answer(&node("a"), &watched(0));
    }
    assert_eq!(proof.advance(Millis(1)), None);
}

#[test]
fn young_watch_is_asked_again_a_bounded_number_of_times() {
    let mut proof = RemovalProof::new(ProofStep::Rest(Millis(0)), 3, HORIZON_MS);
    for _ in 0..SECOND_ROUNDS_MAX {
        assert!(matches!(proof.step, ProofStep::Rest(_)));
        proof.step = ProofStep::Close;
        ask(
            &mut proof,
            &[],
            &[HORIZON_MS, HORIZON_MS - 1, HORIZON_MS].map(watched),
        );
    }
    assert_eq!(proof.step, ProofStep::Failed);
}

#[test]
fn release_takes_the_time_of_a_majority_and_of_at_least_two() {
    for (members, clocks, expected) in [
        (3, &[9, 5][..], Some(5)),
        (3, &[9, 5, 7], Some(7)),
        (5, &[9, 5, 7], Some(5)),
        (4, &[9, 9], None),
        (1, &[9], None),
    ] {
        let mut proof = RemovalProof::new(ProofStep::Clocks, members, HORIZON_MS);
        ask(
            &mut proof,
            &[],
            &Vec::from_iter(clocks.iter().map(|clock| said(None, *clock, false))),
        );
        assert_eq!(
            (proof.step == ProofStep::Release).then_some(proof.expired_by_ms),
            expected
        );
    }
}

#[test]
fn each_partition_is_visited_once_per_interval_and_few_at_a_time() {
    let mut walk = ReapWalk::default();
    walk.set_interval(Millis(0), 1_600, 1);
    let start = walk.next_at().expect("it is armed");
    let mut seen = Vec::new();
    while let Some(at) = walk.next_at().filter(|at| *at < start.after(1_600)) {
        assert_eq!(walk.finished, 0);
        walk.on_time(at, (0..64).map(PartitionId));
        let group: Vec<_> = std::iter::from_fn(|| walk.take_next()).collect();
        assert_eq!(group.len(), 4);
        seen.extend(group);
    }
    seen.sort();
    assert_eq!(
        (seen, walk.finished),
        ((0..64).map(PartitionId).collect(), 1)
    );
}

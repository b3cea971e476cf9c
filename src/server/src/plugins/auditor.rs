//! Audits merges and operations: has another node make a sample of them again, and quarantines a plugin whose bytes or fuel differ (law 7).
//!
//! Runs after the client has its answer. Cannot tell which of the two nodes is wrong.
//!
//! Invariant: only outcomes that every node must find are compared; a peer that is busy or down proves nothing.

use super::distribution::Plugins;
use super::guests::Guests;
use crate::peers::client::client;
use bytes::Bytes;
use rand::seq::SliceRandom as _;
use rejoin_core::causality::ancestry::common_ancestor;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::DEADLINE_DEFAULT_MS;
use rejoin_core::metadata::grade::Grade;
use rejoin_core::metadata::incident::{Incident, IncidentScope};
use rejoin_core::names::{BucketId, BucketName, Key, NodeId};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution, shown};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::{Update, UpdateOutcome};
use rejoin_sandbox::laws::written::{JsonBytes, WrittenSibling};
use rejoin_sandbox::library::digest_of;
use rejoin_sandbox::workers::Workers;
use rejoin_wire::proto::peer as proto;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tonic::transport::Channel;

const AUDIT_TIMEOUT: Duration = Duration::from_millis(DEADLINE_DEFAULT_MS);

/// The auditor of one node.
pub(crate) struct Auditor {
    pub plugins: Arc<Plugins>,
    pub guests: Arc<Guests>,
}

impl Auditor {
    /// Runs until it is dropped.
    pub async fn run(self) {
        loop {
            let (question, answer) = self.guests.sampler.audits.next().await;
            self.audit(question, &answer).await;
        }
    }

    async fn audit(&self, encoded: Bytes, answer: &Answer) -> Option<()> {
        let question = Question::decode(encoded.clone()).ok()?;
        let (digest, bucket) = (question.binding.digest, BucketId::of(&question.key).name());
        let (peer, channel) = self.witness(&bucket, &question.key)?;
        let mut client = client(channel);
        let reply = tokio::time::timeout(
            AUDIT_TIMEOUT,
            client.audit(proto::AuditRequest { question: encoded }),
        );
        let theirs = reply.await.ok()?.ok()?.into_inner();
        let (me, mine) = (self.plugins.peers.me(), outcome(answer)?);
        let is_equal = agree(&mine, &theirs)?;
        self.guests.sampler.merges_audited.fetch_add(1, Relaxed);
        let scope = IncidentScope::Quarantine;
        if is_equal
            || self
                .plugins
                .membership
                .catalog()
                .incident(digest, scope)
                .is_some()
        {
            return Some(());
        }
        let fixture = fixture(
            &question,
            answer,
            &shown(&format!("{me}: {mine:?}; {peer}: {theirs:?}")),
        )?;
        let incident = Incident {
            is_open: true,
            grade: Grade::Deterministic,
            finding: format!("{me} and {peer} got different bytes or fuel from the same merge"),
            node: me.clone(),
            evidence: self
                .plugins
                .law_checks()
                .keep(digest, "audit", fixture)
                .await,
        };
        self.plugins.report(&bucket, digest, scope, incident).await;
        Some(())
    }

    /// Another replica of the key, at random; any other member if no connection to one is open.
    fn witness(&self, bucket: &BucketName, key: &Key) -> Option<(NodeId, Channel)> {
        let snapshot = self.plugins.membership.snapshot();
        let placement = &snapshot.placement;
        let primaries = placement.primaries(
            placement.partition_of(key),
            snapshot.catalog.bucket(bucket)?.replicas(),
        );
        let mut peers = self.plugins.peers.open();

        peers.retain(|(peer, _)| placement.nodes().contains(peer));
        peers.shuffle(&mut rand::rng());
        peers
            .into_iter()
            .max_by_key(|(peer, _)| primaries.contains(peer))
    }
}

/// Makes another node's merge again, unless clients are waiting for the workers.
pub(crate) async fn repeat(workers: &Workers, question: Question) -> Option<proto::AuditResponse> {
    if workers.status().waiting > 0 {
        return None;
    }
    outcome(
        &workers
            .ask(question, Some(Instant::now() + AUDIT_TIMEOUT))
            .await
            .answer,
    )
}

/// What two nodes compare. It is a part of the peer protocol.
fn outcome(answer: &Answer) -> Option<proto::AuditResponse> {
    let (outcome, fuel) = match answer {
        Answer::Resolved { resolution, fuel } => {
            let result = match resolution {
                Resolution::Merged(value) => format!("merged {}", digest_of(value)),
                Resolution::Deleted => "deleted".to_owned(),
                Resolution::Pick(index) => format!("picked {index}"),
                Resolution::KeepSiblings(reason) => {
                    format!("kept {}", digest_of(reason.as_bytes()))
                }
            };
            (result, Some(*fuel))
        }
        Answer::Applied {
            state,
            view,
            outcomes,
            fuel,
            ..
        } => {
            // Whether an operation traps can depend on the processor, as below.
            let letters = outcomes.iter().map(|outcome| match outcome {
                UpdateOutcome::Accepted { .. } => Some('a'),
                UpdateOutcome::Refused(_) => Some('r'),
                UpdateOutcome::Full { .. } => Some('f'),
                UpdateOutcome::Failed(_) => None,
            });
            let letters: String = letters.collect::<Option<_>>()?;
            let state = digest_of(state.as_deref().unwrap_or_default());
            let view = digest_of(view.as_ref().map_or(&[][..], |view| &view.value[..]));
            (format!("applied {letters} {state} {view}"), Some(*fuel))
        }
        Answer::Failed(GuestFailure::OutOfFuel { .. }) => ("out of fuel".to_owned(), None),
        // How deep a guest can recurse depends on the processor.
        Answer::Failed(failure)
            if failure.is_deterministic() && !failure.to_string().contains("stack exhausted") =>
        {
            (failure.code().to_owned(), Some(0))
        }
        _ => return None,
    };
    Some(proto::AuditResponse {
        outcome,
        fuel,
        release: env!("CARGO_PKG_VERSION").to_owned(),
    })
}

/// `None` if the peer's outcome proves nothing.
fn agree(mine: &proto::AuditResponse, theirs: &proto::AuditResponse) -> Option<bool> {
    let is_same_outcome = mine.outcome == theirs.outcome;
    if mine.release == theirs.release {
        return Some(is_same_outcome && mine.fuel == theirs.fuel);
    }
    // Another release may count fuel differently, so running out of it on either side proves nothing.
    mine.fuel.and(theirs.fuel).map(|_| is_same_outcome)
}

/// The evidence, as a fixture of `rejoin plugin test` that expects this node's answer. A third machine can then decide.
fn fixture(question: &Question, answer: &Answer, name: &str) -> Option<String> {
    if let Ask::Apply {
        siblings,
        operations,
    } = &question.ask
    {
        return Some(operations_evidence(question, siblings, operations, name));
    }
    let (Ask::Resolve(siblings), Answer::Resolved { resolution, .. }) = (&question.ask, answer)
    else {
        return None;
    };
    let expect = match resolution {
        Resolution::Merged(value) => json!({ "merged": JsonBytes::of(value) }),
        Resolution::Deleted => json!({ "deleted": true }),
        Resolution::Pick(index) => json!({ "pick": index }),
        Resolution::KeepSiblings(_) => json!({ "keep_siblings": true }),
    };
    let fixture = json!({
        "name": name,
        "key": JsonBytes::of(question.key.bytes()),
        "params": JsonBytes::of(&question.binding.params),
        "ancestor": common_ancestor(siblings).map(|value| JsonBytes::of(value)),
        "siblings": Vec::from_iter(siblings.iter().map(WrittenSibling::of)),
        "expect": expect,
    });
    Some(format!("{fixture:#}\n"))
}

/// The input of a batch of operations; `name` has both nodes' outcomes.
fn operations_evidence(
    question: &Question,
    siblings: &[Version],
    operations: &[Update],
    name: &str,
) -> String {
    let operations = operations.iter().map(|update| {
        json!({
            "operation": JsonBytes::of(&update.operation),
            "actor": update.by.actor,
            "counter": update.by.counter,
            "now_ms": update.by.now_ms,
        })
    });
    let evidence = json!({
        "name": name,
        "key": JsonBytes::of(question.key.bytes()),
        "params": JsonBytes::of(&question.binding.params),
        "siblings": Vec::from_iter(siblings.iter().map(WrittenSibling::of)),
        "operations": Vec::from_iter(operations),
    });
    format!("{evidence:#}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(failure: GuestFailure) -> proto::AuditResponse {
        outcome(&Answer::Failed(failure)).unwrap()
    }

    #[test]
    fn failures_are_compared_by_code_in_every_release() {
        let digest = digest_of(b"plugin");
        let trap = |message: &str| {
            let message = message.to_owned();
            failed(GuestFailure::Trap { digest, message })
        };
        let earlier = |outcome: &str| proto::AuditResponse {
            outcome: outcome.to_owned(),
            fuel: Some(0),
            release: "0.5.0".to_owned(),
        };
        let mine = trap("one wording");
        assert_eq!(agree(&mine, &trap("another wording")), Some(true));
        assert_eq!(agree(&mine, &earlier("R001")), Some(true));
        assert_eq!(agree(&mine, &earlier("R004")), Some(false));
        assert_eq!(agree(&mine, &earlier("picked 0")), Some(false));
        let out_of_fuel = failed(GuestFailure::OutOfFuel { digest, fuel: 1 });
        assert_eq!(agree(&out_of_fuel, &earlier("picked 0")), None);
    }

    #[test]
    fn between_releases_only_the_bytes_are_compared() {
        let picked = |index, fuel| {
            outcome(&Answer::Resolved {
                resolution: Resolution::Pick(index),
                fuel,
            })
            .unwrap()
        };
        let later = |response| proto::AuditResponse {
            release: "later".to_owned(),
            ..response
        };
        let theirs = [
            picked(0, 6),
            later(picked(0, 6)),
            later(picked(1, 5)),
            proto::AuditResponse::default(),
        ];
        assert_eq!(
            theirs.map(|theirs| agree(&picked(0, 5), &theirs)),
            [Some(false), Some(true), Some(false), None]
        );
    }
}

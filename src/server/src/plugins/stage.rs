//! The first phase of an activation: every member compiles the plugin, runs it on its samples, and reports the result.
//!
//! Binds nothing. The second phase is an edit of the bucket's row, like any other.
//!
//! Invariant: an activation proceeds only if all members that have the plugin got the same result, every member that lacks it was
//! excluded by name, and more than half of the members have it.

use super::distribution::Plugins;
use super::host::PluginHost;
use super::transfer::decode_digest;
use crate::peers::client::client;
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::limits::FUEL_MAX;
use rejoin_core::limits::versions::STAGE_TIMEOUT_MS;
use rejoin_core::names::{Digest, NodeId};
use rejoin_sandbox::sample_run::SampleRun;
use rejoin_wire::proto::peer as proto;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use tonic::transport::Channel;

/// The result from one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Staged {
    Ready(SampleRun),
    /// It cannot be reached.
    Down,
    /// It did not answer in time, and is still working.
    Late,
    Failed(String),
}

/// Why an activation does not go on. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StageError {
    #[error("{0} is not a member of the cluster; see `rejoin cluster members`")]
    NoMember(NodeId),
    #[error(
        "{0} cannot be reached, so it cannot test the plugin; wait for it, or skip it with `--without {0}`, and it will return siblings until it has the plugin"
    )]
    Down(NodeId),
    #[error(
        "{0} is still compiling the plugin, or is not responding; try again, or skip it with `--without {0}`"
    )]
    Late(NodeId),
    #[error(
        "{node} could not stage the plugin: {why}; fix that, or skip the node with `--without {node}`"
    )]
    Failed { node: NodeId, why: String },
    #[error(
        "{one} and {other} got different results for the same samples: {left} and {right}; check the hardware and release of both nodes before you activate the plugin"
    )]
    Different {
        one: NodeId,
        other: NodeId,
        left: Digest,
        right: Digest,
    },
    #[error(
        "{ready} of {members} members have the plugin; more than half must have it, so that the two sides of a partition cannot activate different plugins"
    )]
    Minority { ready: usize, members: usize },
}

/// Whether the second phase may begin.
pub fn judge(staged: &[(NodeId, Staged)], without: &BTreeSet<NodeId>) -> Result<(), StageError> {
    let is_member = |node: &&NodeId| staged.iter().any(|(member, _)| member == *node);
    if let Some(stranger) = without.iter().find(|node| !is_member(node)) {
        return Err(StageError::NoMember(stranger.clone()));
    }
    let mut first: Option<(&NodeId, Digest)> = None;
    let mut ready = 0;
    for (node, said) in staged {
        match said {
            Staged::Ready(SampleRun { hash, .. }) => {
                ready += 1;
                let (one, left) = *first.get_or_insert((node, *hash));
                // Applies to an excluded member too: it would later merge wrongly.
                if left != *hash {
                    return Err(StageError::Different {
                        one: one.clone(),
                        other: node.clone(),
                        left,
                        right: *hash,
                    });
                }
            }
            _ if without.contains(node) => {}
            Staged::Down => return Err(StageError::Down(node.clone())),
            Staged::Late => return Err(StageError::Late(node.clone())),
            Staged::Failed(why) => {
                let (node, why) = (node.clone(), why.clone());
                return Err(StageError::Failed { node, why });
            }
        }
    }
    match 2 * ready > staged.len() {
        true => Ok(()),
        false => {
            let members = staged.len();
            Err(StageError::Minority { ready, members })
        }
    }
}

/// Every member's result for a plugin with these params and this fuel, by name. Without one, a member only has to be reachable.
pub async fn stage_everywhere(
    host: &PluginHost,
    binding: Option<&Binding>,
) -> Vec<(NodeId, Staged)> {
    let node = &host.node;
    let snapshot = node.snapshot();
    let members = snapshot.placement.nodes().iter().cloned();
    let staged = members.map(|member| async move {
        let limit = Duration::from_millis(STAGE_TIMEOUT_MS);
        let is_me = member == *node.id();
        let said = match (node.peers.reach(&member).await, binding) {
            (None, _) if !is_me => return (member, Staged::Down),
            (_, None) => Ok(Ok(SampleRun {
                hash: Digest([0; 32]),
                calls: 0,
            })),
            (Some(channel), Some(binding)) if !is_me => {
                tokio::time::timeout(limit, stage_at(channel, binding)).await
            }
            (_, Some(binding)) => {
                tokio::time::timeout(limit, host.plugins.rehearse(binding.clone())).await
            }
        };
        let said = match said {
            Ok(Ok(rehearsal)) => Staged::Ready(rehearsal),
            Ok(Err(error)) => Staged::Failed(error.0),
            Err(_) => Staged::Late,
        };
        (member, said)
    });
    futures_util::future::join_all(staged).await
}

/// Why a sample run failed, as a message for people.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RehearseError(pub String);

impl Plugins {
    /// Makes a plugin ready on this node and tries it on its samples, away from the asynchronous threads.
    pub async fn rehearse(self: &Arc<Self>, binding: Binding) -> Result<SampleRun, RehearseError> {
        let staged = self.stage(binding.digest).await;
        staged.map_err(|error| RehearseError(format!("{error:#}")))?;
        let rehearsed = self
            .law_checks()
            .in_turn(move |library| library.rehearse(&binding));
        match rehearsed.await {
            Ok(rehearsed) => rehearsed.map_err(|failure| RehearseError(failure.to_string())),
            Err(error) => Err(RehearseError(error.to_string())),
        }
    }
}

async fn stage_at(channel: Channel, binding: &Binding) -> Result<SampleRun, RehearseError> {
    let request = proto::StagePluginRequest {
        digest: Bytes::copy_from_slice(&binding.digest.0),
        rehearse: Some(proto::Rehearse {
            params: binding.params.clone(),
            fuel: binding.fuel,
            failures_by_code: true,
        }),
    };
    let failed = |why: &str| Err(RehearseError(why.to_owned()));
    let mut client = client(channel);
    let reply = match client.stage_plugin(request).await {
        Ok(reply) => reply.into_inner(),
        Err(status) => return failed(status.message()),
    };
    if !reply.is_ready {
        return Err(RehearseError(reply.message));
    }
    match <[u8; 32]>::try_from(reply.rehearsal.as_ref()) {
        Ok(hash) => Ok(SampleRun {
            hash: Digest(hash),
            calls: reply.calls,
        }),
        Err(_) => failed("its answer has no hash of the samples"),
    }
}

/// Makes a plugin ready for a peer, and runs its samples if the peer asks.
pub async fn serve_stage(
    plugins: &Arc<Plugins>,
    request: proto::StagePluginRequest,
) -> Result<proto::StagePluginResponse, Status> {
    let proto::StagePluginRequest { digest, rehearse } = request;
    let digest = decode_digest(digest)?;
    let rehearsed = match rehearse {
        None => match plugins.stage(digest).await {
            Ok(()) => Ok(None),
            Err(error) => Err(format!("{error:#}")),
        },
        Some(proto::Rehearse { params, fuel, .. }) => {
            let binding = Binding {
                params,
                fuel: fuel.clamp(1, FUEL_MAX),
                ..Binding::new(digest)
            };
            let rehearsed = plugins.rehearse(binding).await;
            rehearsed.map(Some).map_err(|error| error.to_string())
        }
    };
    let (rehearsed, message) = match rehearsed {
        Ok(rehearsed) => (Some(rehearsed), String::new()),
        Err(why) => (None, why),
    };
    let is_ready = rehearsed.is_some();
    let rehearsed = rehearsed.flatten();
    Ok(proto::StagePluginResponse {
        is_ready,
        message,
        rehearsal: rehearsed
            .map(|found| Bytes::copy_from_slice(&found.hash.0))
            .unwrap_or_default(),
        calls: rehearsed.map_or(0, |found| found.calls),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn ready(hash: u8) -> Staged {
        Staged::Ready(SampleRun {
            hash: Digest([hash; 32]),
            calls: 1,
        })
    }

    fn judged(said: [Staged; 3], without: &[&str]) -> Result<(), StageError> {
        let staged: Vec<_> = ["a", "b", "c"].map(node).into_iter().zip(said).collect();
        judge(&staged, &without.iter().map(|name| node(name)).collect())
    }

    #[test]
    fn all_members_have_to_agree() {
        assert_eq!(judged([ready(1), ready(1), ready(1)], &[]), Ok(()));
        let differs = judged([ready(1), ready(1), ready(2)], &[]);
        assert!(
            matches!(differs, Err(StageError::Different { .. })),
            "{differs:?}"
        );
        let left_out = judged([ready(1), ready(1), ready(2)], &["c"]);
        assert_eq!(
            left_out, differs,
            "who finds something else is not left out"
        );
    }

    #[test]
    fn who_lacks_it_has_to_be_left_out_by_name() {
        let down = || [ready(1), ready(1), Staged::Down];
        assert_eq!(judged(down(), &[]), Err(StageError::Down(node("c"))));
        assert_eq!(judged(down(), &["b"]), Err(StageError::Down(node("c"))));
        assert_eq!(judged(down(), &["c"]), Ok(()));
        assert_eq!(judged(down(), &["d"]), Err(StageError::NoMember(node("d"))));
        let failed = judged([ready(1), Staged::Failed("no room".into()), ready(1)], &[]);
        assert!(
            matches!(failed, Err(StageError::Failed { .. })),
            "{failed:?}"
        );
    }

    #[test]
    fn who_is_late_is_waited_for_unless_it_is_left_out() {
        let late = || [ready(1), Staged::Late, ready(1)];
        assert_eq!(judged(late(), &[]), Err(StageError::Late(node("b"))));
        assert_eq!(judged(late(), &["b"]), Ok(()));
    }

    #[test]
    fn half_of_the_members_or_fewer_activate_nothing() {
        let one = judged([ready(1), Staged::Down, Staged::Down], &["b", "c"]);
        let (ready, members) = (1, 3);
        assert_eq!(one, Err(StageError::Minority { ready, members }));
    }
}

//! The rights that each request needs, in one table.
//!
//! A request that is not listed here is refused. `api::access` finds the bucket of a request.
//!
//! Invariant: the table is sorted by name and has every request of the client listener once.

use crate::audit::shown;
use crate::caller::AccessRefusal;
use crate::roles::{Rights, Role};

/// The rights that a request needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requirement {
    /// Nothing: a load balancer has no token.
    Nothing,
    /// An authenticated caller; the response omits what the caller may not see.
    Known,
    /// Any role in the request's bucket.
    AnyRole,
    /// A role in the request's bucket.
    In(Role),
    /// A role in the bucket of each element of a stream, checked when the element is processed.
    InEach(Role),
    /// A role in any bucket: the request does not belong to a bucket yet.
    Somewhere(Role),
    Admin,
}

impl Requirement {
    /// Checks that these rights allow a request, in `bucket` if it names one.
    pub fn check(self, rights: &Rights, bucket: Option<&str>) -> Result<(), AccessRefusal> {
        let named = || bucket.map(shown);
        let in_bucket = |role: Role| match bucket {
            Some(bucket) if rights.may(role, bucket) => Ok(()),
            _ => Err(AccessRefusal::NoRole {
                role,
                bucket: named(),
            }),
        };
        match (self, bucket) {
            // The elements of the stream name buckets; the stream itself does not.
            (Requirement::Nothing | Requirement::Known, _) | (Requirement::InEach(_), None) => {
                Ok(())
            }
            (Requirement::In(role) | Requirement::InEach(role), _) => in_bucket(role),
            (Requirement::AnyRole, Some(bucket)) if rights.may_see(bucket) => Ok(()),
            (Requirement::AnyRole, _) => Err(AccessRefusal::NoBusiness {
                bucket: named().unwrap_or_default(),
            }),
            (Requirement::Somewhere(role), _) if rights.may_somewhere(role) => Ok(()),
            (Requirement::Somewhere(role), _) => Err(AccessRefusal::NoRole { role, bucket: None }),
            (Requirement::Admin, _) if rights.is_admin => Ok(()),
            (Requirement::Admin, _) => Err(AccessRefusal::NotAdmin),
        }
    }
}

/// Whether the audit log records the start and the end of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditLevel {
    Yes,
    No,
}

/// The access rule of one method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// The HTTP/2 path: `/package.Service/Method`.
    pub path: &'static str,
    pub need: Requirement,
    /// Further roles that it needs in the request's bucket.
    pub also: &'static [Role],
    pub noted: AuditLevel,
}

const fn of(path: &'static str, need: Requirement, noted: AuditLevel) -> Rule {
    Rule {
        path,
        need,
        also: &[],
        noted,
    }
}

impl Rule {
    const fn and(self, also: &'static [Role]) -> Self {
        Self { also, ..self }
    }
}

use AuditLevel::{No, Yes};
use Requirement::{Admin, AnyRole, In, InEach, Known, Nothing, Somewhere};
use Role::{Plugin, Read, Write};

/// The rules of all methods.
pub const POLICY: &[Rule] = &[
    of("/grpc.health.v1.Health/Check", Nothing, No),
    of("/grpc.health.v1.Health/Watch", Nothing, No),
    of(
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        Known,
        No,
    ),
    of(
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        Known,
        No,
    ),
    // Covers all stored data, in every bucket.
    of("/rejoin.v1.Backups/Outline", Admin, Yes),
    of("/rejoin.v1.Backups/Read", Admin, Yes),
    of("/rejoin.v1.Backups/ReadPlugin", Admin, Yes),
    of("/rejoin.v1.Backups/Restore", Admin, Yes),
    // N, R, W and the plugins of a bucket determine the load on the cluster.
    of("/rejoin.v1.Buckets/Create", Admin, Yes),
    of("/rejoin.v1.Buckets/Describe", AnyRole, No),
    // Runs an unbound plugin on every value.
    of("/rejoin.v1.Buckets/DryRun", In(Plugin), Yes),
    of("/rejoin.v1.Buckets/List", Known, No),
    of("/rejoin.v1.Buckets/ListConflicts", In(Read), No),
    of("/rejoin.v1.Buckets/Remove", Admin, Yes),
    of("/rejoin.v1.Buckets/Update", Admin, Yes),
    of("/rejoin.v1.Cluster/AntiEntropy", Admin, Yes),
    of("/rejoin.v1.Cluster/Change", Admin, Yes),
    of("/rejoin.v1.Cluster/Explain", In(Read), No),
    of("/rejoin.v1.Cluster/Hints", Admin, No),
    of("/rejoin.v1.Cluster/LocalRecord", In(Read), No),
    of("/rejoin.v1.Cluster/Members", Known, No),
    // Every client asks it for the N of its bucket.
    of("/rejoin.v1.Cluster/PreferenceList", AnyRole, No),
    of("/rejoin.v1.Cluster/Reap", Admin, Yes),
    of("/rejoin.v1.Cluster/Ring", Known, No),
    of("/rejoin.v1.Cluster/Scrub", Admin, Yes),
    of("/rejoin.v1.Cluster/SetPolicy", Admin, Yes),
    of("/rejoin.v1.Cluster/Status", Known, No),
    of("/rejoin.v1.Cluster/Transfers", Admin, No),
    // The response describes the conflict.
    of("/rejoin.v1.Inbox/Claim", In(Write), No).and(&[Read]),
    of("/rejoin.v1.Inbox/List", In(Read), No),
    // Runs an unbound plugin.
    of("/rejoin.v1.Inbox/Resolve", In(Plugin), Yes).and(&[Read, Write]),
    of("/rejoin.v1.Inbox/Watch", In(Read), No),
    of("/rejoin.v1.Kv/BatchGet", InEach(Read), No),
    of("/rejoin.v1.Kv/BatchPut", InEach(Write), No),
    of("/rejoin.v1.Kv/Delete", In(Write), No),
    of("/rejoin.v1.Kv/Get", In(Read), No),
    of("/rejoin.v1.Kv/ListKeys", In(Read), No),
    // Gives the bucket's plugins a value of its own.
    of("/rejoin.v1.Kv/Preview", In(Read), No).and(&[Write]),
    // A conditional put also needs `read`: its outcome reveals what is stored.
    of("/rejoin.v1.Kv/Put", In(Write), No),
    of("/rejoin.v1.Kv/Watch", In(Read), No),
    of("/rejoin.v1.Plugins/Activate", In(Plugin), Yes),
    of("/rejoin.v1.Plugins/Download", In(Read), No),
    of("/rejoin.v1.Plugins/List", Known, No),
    of("/rejoin.v1.Plugins/Logs", Known, No),
    of("/rejoin.v1.Plugins/Pause", In(Plugin), Yes),
    // A pushed plugin belongs to no bucket until it is activated in one.
    of("/rejoin.v1.Plugins/Push", Somewhere(Plugin), Yes),
    of("/rejoin.v1.Plugins/Release", Admin, Yes),
    // A plugin belongs to the cluster, not to its uploader, and a refusal names the buckets that need it.
    of("/rejoin.v1.Plugins/Remove", Admin, Yes),
    of("/rejoin.v1.Plugins/Rollback", In(Plugin), Yes),
    of("/rejoin.v1.Plugins/Shadow", In(Plugin), Yes),
    of("/rejoin.v1.Plugins/ShadowReport", In(Plugin), No),
    of("/rejoin.v1.Plugins/Stats", Known, No),
    of("/rejoin.v1.Plugins/Unmerge", In(Plugin), Yes),
    of("/rejoin.v1.Plugins/Upload", Somewhere(Plugin), Yes),
];

/// The rule of a request; `None` means that it is always refused.
pub fn rule(path: &str) -> Option<&'static Rule> {
    let found = POLICY.binary_search_by(|rule| rule.path.cmp(path));
    found.ok().map(|place| &POLICY[place])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roles::{Buckets, Grant};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn without_a_grant_nothing_is_allowed_but_what_every_known_caller_may(bucket in ".{0,20}") {
            let other = Grant {
                buckets: Buckets::parse("no-such-bucket").expect("a name"),
                roles: Role::ALL.to_vec(),
            };
            let elsewhere = Rights { is_admin: false, grants: vec![other] };
            for rule in POLICY {
                let is_open = matches!(rule.need, Nothing | Known);
                for bucket in [Some(bucket.as_str()), Some("")] {
                    prop_assert_eq!(rule.need.check(&Rights::default(), bucket).is_ok(), is_open);
                    let is_enough = is_open || matches!(rule.need, Somewhere(_));
                    prop_assert_eq!(rule.need.check(&elsewhere, bucket).is_ok(), is_enough);
                    prop_assert_eq!(rule.need.check(&Rights::of_admin(), bucket), Ok(()));
                }
                // A request whose bucket was not found; a batch has one in each element.
                let is_open = is_open || matches!(rule.need, InEach(_));
                prop_assert_eq!(rule.need.check(&Rights::default(), None).is_ok(), is_open);
            }
        }
    }

    #[test]
    fn every_rule_is_found_and_nothing_else_is() {
        for expected in POLICY {
            assert_eq!(rule(expected.path), Some(expected));
        }
        for unknown in [
            "",
            "/",
            "/rejoin.v1.Kv/get",
            "/rejoin.v1.Kv/Get/",
            "/rejoin.peer.v1.Peer/Exchange",
        ] {
            assert_eq!(rule(unknown), None, "{unknown}");
        }
    }
}

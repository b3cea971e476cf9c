//! The access rule of each method of the client listener, generated from the option `access` in `proto/rejoin/v1`.
//!
//! Invariant: the table is sorted by path and has every method once. A request that is not in it is refused.

use rejoin_security::policy::{AuditLevel, Requirement, Rule};
use rejoin_security::roles::Role;

/// The rules of all methods.
pub const POLICY: &[Rule] = include!(concat!(env!("OUT_DIR"), "/rules.rs"));

/// The stream of pipelined calls. Any known caller may open it, but its calls may write.
pub(crate) const PIPELINE: &str = "/rejoin.v1.Pipeline/Calls";

/// The rule of a request; `None` means that it is always refused.
pub fn rule(path: &str) -> Option<&'static Rule> {
    let found = POLICY.binary_search_by(|rule| rule.path.cmp(path));
    found.ok().map(|place| &POLICY[place])
}

/// The full names of the services that have rules.
pub(crate) fn services() -> Vec<&'static str> {
    let names = POLICY.iter().filter_map(|rule| rule.path.split('/').nth(1));
    let mut names: Vec<&str> = names.collect();
    names.dedup();
    names
}

/// Whether a request can safely be refused after its response is built.
pub(crate) fn only_reads(path: &str) -> bool {
    rule(path).is_some_and(is_read_only)
}

pub(crate) fn is_read_only(rule: &Rule) -> bool {
    let reads = |need| {
        matches!(
            need,
            Requirement::Known
                | Requirement::AnyRole
                | Requirement::In(Role::Read)
                | Requirement::InEach(Role::Read)
        )
    };
    rule.path != PIPELINE && reads(rule.need) && rule.noted == AuditLevel::No
}

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn whoever_writes_is_always_told_what_became_of_it() {
        for path in [
            "Kv/Put",
            "Kv/BatchPut",
            "Kv/Delete",
            "Kv/Apply",
            "Kv/BatchApply",
            "Pipeline/Calls",
            "Buckets/Create",
        ] {
            assert!(!only_reads(&format!("/rejoin.v1.{path}")), "{path}");
        }
        for path in ["Kv/Get", "Kv/BatchGet", "Kv/ListKeys", "Cluster/Explain"] {
            assert!(only_reads(&format!("/rejoin.v1.{path}")), "{path}");
        }
        let noted = POLICY.iter().filter(|rule| rule.noted == AuditLevel::Yes);
        assert!(noted.map(|rule| rule.path).all(|path| !only_reads(path)));
    }
}

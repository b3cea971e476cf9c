//! The rights that a request needs, and their check against the rights of a caller.
//!
//! Lists no requests: each rule stands beside its method in `proto/rejoin/v1`, and the server generates its table from there.
//!
//! Invariant: a request whose bucket is unknown meets no requirement that needs a bucket.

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
    pub is_for_users: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roles::{Buckets, Grant};
    use Requirement::{Admin, AnyRole, In, InEach, Known, Nothing, Somewhere};
    use proptest::prelude::*;

    fn requirements() -> impl Iterator<Item = Requirement> {
        let with_role = Role::ALL.map(|role| [In(role), InEach(role), Somewhere(role)]);
        [Nothing, Known, AnyRole, Admin]
            .into_iter()
            .chain(with_role.into_iter().flatten())
    }

    proptest! {
        #[test]
        fn without_a_grant_nothing_is_allowed_but_what_every_known_caller_may(bucket in ".{0,20}") {
            let other = Grant {
                buckets: Buckets::parse("no-such-bucket").expect("a name"),
                roles: Role::ALL.to_vec(),
            };
            let elsewhere = Rights { is_admin: false, grants: vec![other] };
            for need in requirements() {
                let is_open = matches!(need, Nothing | Known);
                for bucket in [Some(bucket.as_str()), Some("")] {
                    prop_assert_eq!(need.check(&Rights::default(), bucket).is_ok(), is_open);
                    let is_enough = is_open || matches!(need, Somewhere(_));
                    prop_assert_eq!(need.check(&elsewhere, bucket).is_ok(), is_enough);
                    prop_assert_eq!(need.check(&Rights::of_admin(), bucket), Ok(()));
                }
                // A request whose bucket was not found; a batch has one in each element.
                let is_open = is_open || matches!(need, InEach(_));
                prop_assert_eq!(need.check(&Rights::default(), None).is_ok(), is_open);
            }
        }
    }
}

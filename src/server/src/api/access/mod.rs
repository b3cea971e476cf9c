//! Who may send which request: the authentication layer where callers are known, and what they may do.
//!
//! `authentication` finds out who asks, before a byte of the request's body is read. `api::authorization` stands between the router and
//! each service, where the request is decoded and its bucket is known: what it lets through, the services need not
//! ask about. `request_scope` is where the bucket is found, `security::policy` what each request needs.
//!
//! Invariant: no service is served without its guard, a request without a rule is refused, and of what an
//! administrator is about to do the log is on the disk before it is begun.

pub(crate) mod audit_hook;
pub mod authentication;
pub mod metrics;
pub mod permission;
pub mod request_scope;

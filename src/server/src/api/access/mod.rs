//! Access control for requests: the authentication layer, and the permissions of callers.
//!
//! `authentication` identifies the caller before a byte of the request's body is read. `api::authorization` runs between the
//! router and each service, where the request is decoded and its bucket is known, so the services need no further check.
//! `request_scope` finds the bucket, and `rules` lists what each request needs.
//!
//! Invariant: no service is served without authorization, a request without a rule is refused, and the audit line of an
//! administrator's action is on the disk before the action begins.

pub(crate) mod audit_hook;
pub mod authentication;
pub mod metrics;
pub mod permission;
pub mod request_scope;
pub mod rules;

//! The permission of a caller for one request, checked again at each use.
//!
//! Caches no rights: each check uses the current access file, so that a long-lived stream ends when its caller is removed.
//!
//! Invariant: a request without a rule is refused.

use super::request_scope::RequestScope;
use super::request_trace::say_name;
use super::user_request::{UserRequest, check_guarded};
use crate::status;
use rejoin_core::bucket::Properties;
use rejoin_security::access::Access;
use rejoin_security::audit::shown;
use rejoin_security::caller::{AccessRefusal, Attempt, Caller};
use rejoin_security::policy::{Requirement, Rule};
use rejoin_security::roles::{Rights, Role};
use rejoin_security::users::allowance::UserTurn;
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use tonic::{Request, Response, Status};

const DEVELOPMENT_ADMIN: &str = "admin";

/// What a caller may do with one request; the authentication layer puts it into the request's extensions.
#[derive(Clone)]
pub struct Permission {
    pub(crate) client: Arc<KnownCaller>,
    /// `None`: the request is always refused.
    pub(crate) rule: Option<&'static Rule>,
    /// The request id, shared by the client and the logs.
    pub(crate) request: Arc<str>,
}

/// Who has sent a request or opened a stream, and the access file that decides what they may do.
pub(crate) struct KnownCaller {
    pub access: Arc<Access>,
    pub caller: Caller,
    /// Only an end user has one.
    pub user: Option<(UserTurn, BucketLookup)>,
}

/// Finds the properties that are in force for a bucket.
pub type BucketLookup = Arc<dyn Fn(&str) -> Result<Properties, Status> + Send + Sync>;

impl Permission {
    /// The permission of a request; every request that passed the authentication layer has one.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub fn of<Q>(request: &Request<Q>) -> Result<Self, Status> {
        let found = request.extensions().get::<Self>().cloned();
        found.ok_or_else(|| status::internal("the request was not authenticated".to_owned()))
    }

    /// Checks the request against the current access file.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub(crate) fn admit(&self, asked: &impl RequestScope) -> Result<(), Status> {
        if let Some((turn, find_bucket)) = &self.client.user {
            let asked = asked.as_user();
            let asked = asked.ok_or_else(|| self.refuse(&AccessRefusal::NotForUsers))?;
            turn.charge(asked.bytes);
            return self.admit_user(&asked, find_bucket);
        }
        if asked.is_privileged() && !self.is_judged_as_admin(true) {
            return Err(self.refuse(&AccessRefusal::NotAdmin));
        }
        let bucket = match self.rule.map(|rule| rule.need) {
            // The stream itself names no bucket.
            Some(Requirement::InEach(_)) | None => None,
            Some(_) => asked.bucket(),
        };
        self.check(bucket, asked.also())
    }

    fn admit_user(&self, asked: &UserRequest, find_bucket: &BucketLookup) -> Result<(), Status> {
        let UserRequest { role, bucket, .. } = *asked;
        let lacks = |why: String| {
            let bucket = shown(bucket);
            self.refuse(&AccessRefusal::NoCollection { role, bucket, why })
        };
        let permits = |collection| {
            let KnownCaller { access, caller, .. } = &*self.client;
            let is_granted = access.permits_user(caller, role, bucket, collection);
            is_granted.map_err(|refusal| self.refuse(&refusal))
        };
        (asked.options.as_ref()).map_err(|refusal| self.refuse(refusal))?;
        // Before the bucket is looked up, so that a user cannot tell which others exist.
        if !permits(None)? {
            return Err(lacks("the token's issuer has no such grant".to_owned()));
        }
        let properties = find_bucket(bucket)?;
        let separator = (properties.collection_separator)
            .ok_or_else(|| lacks("it has no collection separator".to_owned()))?;
        let collection = asked.collection(separator).ok_or_else(|| {
            lacks(format!(
                "the request names no collection; the bucket's separator is `{separator}`"
            ))
        })?;
        if !permits(Some(collection))? {
            return Err(lacks(format!(
                "no string in the token's claims grants the collection `{}`",
                shown(&String::from_utf8_lossy(collection))
            )));
        }
        if role == Role::Write {
            check_guarded(bucket, &properties)?;
        }
        Ok(())
    }

    pub(crate) fn is_user(&self) -> bool {
        self.client.user.is_some()
    }

    /// Notes that an end user's request has been charged in full.
    pub(crate) fn on_answer(&self) {
        (self.client.user.iter()).for_each(|(turn, _)| turn.on_answer());
    }

    /// Counts bytes against an end user's rate. They are worked out only for such a caller.
    pub(crate) fn charge(&self, bytes: impl FnOnce() -> usize) {
        if let Some((turn, _)) = &self.client.user {
            turn.charge(bytes());
        }
    }

    /// Fails if an end user has too many waiting requests.
    pub(crate) fn begin_wait(&self) -> Result<(), Status> {
        let begun = (self.client.user.as_ref()).map_or(Ok(()), |(turn, _)| turn.begin_wait());
        begun.map_err(|excess| self.refuse(&excess.into()))
    }

    /// Checks one element of a stream.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub(crate) fn admit_element(&self, asked: &impl RequestScope) -> Result<(), Status> {
        if asked.is_privileged() && !self.is_judged_as_admin(true) {
            return Err(self.refuse(&AccessRefusal::NotAdmin));
        }
        // An element without a bucket is checked against the empty name, which no bucket has.
        self.check(Some(asked.bucket().unwrap_or_default()), asked.also())
    }

    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub(crate) fn check(&self, bucket: Option<&str>, also: Option<Role>) -> Result<(), Status> {
        let Some(rule) = self.rule else {
            return Err(status::no_rule());
        };

        let checked = self.client.access.judge(&self.client.caller, |rights| {
            rule.need.check(rights, bucket)?;
            rule.also
                .iter()
                .chain(&also)
                .try_for_each(|role| Requirement::In(*role).check(rights, bucket))
        });
        let checked = checked.and_then(|checked| checked);
        checked.map_err(|refusal| self.refuse(&refusal))
    }

    /// For a request whose needs are known only when it has been worked out.
    pub(crate) fn require(&self, need: Requirement, bucket: &str) -> Result<(), Status> {
        let KnownCaller { access, caller, .. } = &*self.client;
        let checked = access.judge(caller, |rights| need.check(rights, Some(bucket)));
        checked.flatten().map_err(|refusal| self.refuse(&refusal))
    }

    fn refuse(&self, refusal: &AccessRefusal) -> Status {
        let attempt = Attempt {
            caller: Some(&self.client.caller),
            remote: self.client.caller.remote,
            rpc: self.rule.map_or("", |rule| rule.path),
            request: &self.request,
        };
        self.client.access.on_refusal(refusal, attempt);
        status::of_refusal(refusal)
    }

    /// Adds the request id to the outcome, so that an operator can find a refused request in the log.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub(crate) fn named<R>(
        &self,
        outcome: Result<Response<R>, Status>,
    ) -> Result<Response<R>, Status> {
        match outcome {
            Ok(mut response) => {
                say_name(response.metadata_mut(), &self.request);
                Ok(response)
            }
            Err(mut status) => {
                say_name(status.metadata_mut(), &self.request);
                Err(status)
            }
        }
    }

    /// Whether the bucket may be named in an answer to this caller.
    pub(crate) fn shows(&self, bucket: &str) -> bool {
        self.has(|rights| rights.may_see(bucket))
    }

    pub(crate) fn may(&self, role: Role, bucket: &str) -> bool {
        self.has(|rights| rights.may(role, bucket))
    }

    pub(crate) fn may_somewhere(&self, role: Role) -> bool {
        self.has(|rights| rights.may_somewhere(role))
    }

    /// Empty if no authentication was required.
    pub(crate) fn caller_name(&self) -> &str {
        &self.client.caller.name
    }

    /// The same, or none instead of an empty one.
    pub(crate) fn sender_name(&self) -> Option<Arc<str>> {
        Some(&self.client.caller.name)
            .filter(|name| !name.is_empty())
            .cloned()
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.has(|rights| rights.is_admin)
    }

    /// In development everybody has an admin's rights, but a validator judges their writes as it would an application's. A
    /// caller without a name may still do an operator's work there: force a write, or import the states of a type.
    pub(crate) fn is_judged_as_admin(&self, is_operators_work: bool) -> bool {
        if !self.client.access.takes_names_on_trust() {
            return self.is_admin();
        }
        self.caller_name() == DEVELOPMENT_ADMIN
            || (is_operators_work && self.caller_name().is_empty())
    }

    fn has(&self, judge: impl FnOnce(&Rights) -> bool) -> bool {
        self.client
            .access
            .judge(&self.client.caller, judge)
            .unwrap_or(false)
    }

    /// Hides the result of a merge on put from a caller that may write but not read.
    pub(crate) fn veiled(&self, bucket: &str, reply: proto::PutResponse) -> proto::PutResponse {
        match reply.merged.is_none() || self.may(Role::Read, bucket) {
            true => reply,
            false => proto::PutResponse {
                merged: None,
                ..reply
            },
        }
    }
}

//! Authentication and authorization for a node, based on an access file that is reloaded while the node runs.
//!
//! Without an access file every request is allowed; the configuration permits that on loopback and on a declared private network.
//!
//! Invariant: an invalid file changes nothing, and a valid file applies from the next request, also on open connections and
//! streams.

use crate::access_list::{AccessChanges, AccessList};
use crate::access_reading::{AccessError, AccessSources};
use crate::audit::{Audit, AuditError, AuditEvent, AuditLine, shown};
use crate::caller::{AccessRefusal, Attempt, Caller, Proof};
use crate::connection::ConnectionInfo;
use crate::rejected_connections::RejectedConnections;
use crate::rfc3339;
use crate::roles::{Rights, Role};
use crate::tokens::TokenHash;
use crate::users::allowance::{UserAllowances, UserTurn};
use crate::users::fetched::KeyNews;
use crate::users::issuer::{TokenIssuer, user_name};
use crate::users::logins::Logins;
use crate::users::token::{LoginFault, unverified_claim};
use rejoin_core::limits::access::{AUDIT_NAMES_MAX, CREDENTIAL_BYTES_MAX};
use rejoin_system::supervisor::Supervisor;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use url::Url;

/// Begins the names of users in development, as it does in the manual.
const DEVELOPMENT_ISSUER: &str = "app";

/// The result of one check of the access file.
#[derive(Debug)]
pub enum Look {
    Same,
    Taken,
    Broken(AccessError),
}

/// The access control of a node.
#[derive(Debug)]
pub struct Access {
    watched: Option<Watched>,
    pub audit: Option<Audit>,
    pub strangers: RejectedConnections,
    pub is_for_development: bool,
    pub logins: Logins,
    allowances: Arc<UserAllowances>,
    /// Indexed like `AccessRefusal::REASONS`.
    denied: [AtomicU64; AccessRefusal::REASONS.len()],
    looks_failed: AtomicU64,
}

#[derive(Debug)]
struct Watched {
    file: PathBuf,
    /// Guards one pointer; never held over an await or a read of the disk.
    access_list: RwLock<Arc<AccessList>>,
    is_broken: AtomicBool,
    /// Guards the result of the last check; held while the file is read, by one thread that may block.
    seen: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    sources: AccessSources,
    /// Lines to write when the audit log is writable again.
    untold: Vec<AuditLine>,
}

impl Access {
    /// Records a connection to the peer listener that did not come from a node of this cluster.
    pub fn refused_peer(&self, remote: Option<SocketAddr>, why: &str) {
        self.strangers.peer(remote, why, self.audit.as_ref());
    }

    /// Records a connection that the client listener rejected.
    pub fn refused_client(&self, remote: Option<SocketAddr>, why: &str) {
        self.strangers.client(remote, why, self.audit.as_ref());
    }

    /// Reads the access file and starts the audit log.
    pub fn open(
        file: Option<&Path>,
        audit: Option<&Path>,
        node: &str,
        supervisor: &Supervisor,
    ) -> Result<Self, AccessError> {
        let watched = file.map(Watched::read).transpose()?;
        let log = audit.map(|path| begin_log(path, node, supervisor));
        let log = log.transpose()?;
        let access = Self {
            watched,
            audit: log,
            ..Self::for_everybody()
        };
        if let (Some(watched), Some(log), Some(path)) = (&access.watched, &access.audit, audit) {
            let line = watched.line(&watched.access_list().changes_since(&AccessList::default()));
            let recorded = log.record_blocking(&line);
            recorded.map_err(|error| of_audit(path, &error))?;
        }
        Ok(access)
    }

    /// Allows every request and keeps no audit log.
    pub fn for_everybody() -> Self {
        Self {
            watched: None,
            audit: None,
            strangers: RejectedConnections::default(),
            is_for_development: false,
            logins: Logins::default(),
            allowances: Arc::default(),
            denied: Default::default(),
            looks_failed: AtomicU64::new(0),
        }
    }

    /// Whether callers must authenticate.
    pub fn is_guarded(&self) -> bool {
        self.watched.is_some()
    }

    /// Whether the token `as:NAME` names a caller, so that a test can try its validator.
    pub fn takes_names_on_trust(&self) -> bool {
        self.is_for_development && !self.is_guarded()
    }

    /// Identifies the caller by the `authorization` header or the connection's certificate. The header takes precedence: a wrong
    /// token fails even with a valid certificate. Two headers are ambiguous: a proxy may have checked or added either one.
    pub fn identify<'a>(
        &self,
        connection: &ConnectionInfo,
        mut authorization: impl Iterator<Item = &'a [u8]>,
    ) -> Result<Caller, AccessRefusal> {
        let of = |name: Arc<str>, proof| Caller {
            name,
            proof,
            remote: connection.remote,
        };
        let Some(watched) = &self.watched else {
            let header = authorization.next().filter(|_| self.takes_names_on_trust());
            let name = header.and_then(claimed_name).unwrap_or_default();
            let proof = if name.contains('|') {
                Proof::User(None)
            } else {
                Proof::Nothing
            };
            return Ok(of(name, proof));
        };
        let access_list = watched.access_list();
        let (header, another) = (authorization.next(), authorization.next());
        if another.is_some() {
            return Err(AccessRefusal::SeveralTokens);
        }
        match (header, &connection.certificate) {
            (Some(header), _) => {
                let text = token_in(header).ok_or(AccessRefusal::UnknownToken)?;
                let issuers = &access_list.issuers;
                match listed_holder(text, &access_list) {
                    Err(AccessRefusal::UnknownToken)
                        if !issuers.is_empty() && text.contains(&b'.') =>
                    {
                        let token = self.logins.verify(text, issuers)?;
                        let issuer = self.logins.issuer_of(&token, issuers)?;
                        let name = user_name(&issuer.name, token.text("sub"))?;
                        Ok(of(name, Proof::User(Some(token))))
                    }
                    Err(AccessRefusal::UnknownToken)
                        if !issuers.is_empty() && text.starts_with(b"as:") =>
                    {
                        let why = "this node has an access file, and takes no name on trust; send the user's token, as `token` of `openCollection` does";
                        Err(LoginFault::invalid(why).into())
                    }
                    listed => listed.map(|(name, hash)| of(name, Proof::Token(hash))),
                }
            }
            (None, Some(name)) => match access_list.rights(name) {
                Some(_) => Ok(of(name.as_str().into(), Proof::Certificate)),
                None => Err(AccessRefusal::UnknownCertificate),
            },
            (None, None) => Err(AccessRefusal::NoCredential),
        }
    }

    /// Decides with the caller's current rights; fails if the caller is no longer known.
    pub fn judge<T>(
        &self,
        caller: &Caller,
        judge: impl FnOnce(&Rights) -> T,
    ) -> Result<T, AccessRefusal> {
        if let Proof::User(_) = caller.proof {
            return Err(AccessRefusal::NotForUsers);
        }
        let Some(watched) = &self.watched else {
            return Ok(judge(&Rights::of_admin()));
        };
        let access_list = watched.access_list();
        let unknown = match &caller.proof {
            Proof::Nothing | Proof::User(_) => return Err(AccessRefusal::NoCredential),
            Proof::Certificate => AccessRefusal::UnknownCertificate,
            Proof::Token(hash) => match access_list.holder(hash, rfc3339::now_ms())? == caller.name
            {
                true => AccessRefusal::UnknownToken,
                // The token now belongs to another caller.
                false => return Err(AccessRefusal::UnknownToken),
            },
        };
        access_list.rights(&caller.name).map(judge).ok_or(unknown)
    }

    /// Counts a request of an end user. None for any other caller.
    pub fn begin_turn(&self, caller: &Caller) -> Result<Option<UserTurn>, AccessRefusal> {
        let rate = match &caller.proof {
            Proof::User(Some(token)) => self.with_issuers(|issuers| {
                (self.logins.issuer_of(token, issuers)).map(|it| it.requests_per_second)
            })?,
            Proof::User(None) => u32::MAX,
            _ => return Ok(None),
        };
        Ok(Some(self.allowances.begin(&caller.name, rate)?))
    }

    /// Whether an end user now has the role in this collection. Without one: whether the issuer has any such grant for the bucket.
    pub fn permits_user(
        &self,
        caller: &Caller,
        role: Role,
        bucket: &str,
        collection: Option<&[u8]>,
    ) -> Result<bool, AccessRefusal> {
        let Proof::User(Some(token)) = &caller.proof else {
            return Ok(caller.proof == Proof::User(None));
        };
        self.with_issuers(|issuers| {
            let mut grants = self.logins.issuer_of(token, issuers)?.grants.iter();
            Ok(grants.any(|grant| {
                grant.gives(role, bucket) && collection.is_none_or(|it| grant.covers(it, token))
            }))
        })
    }

    /// Asks for the keys that the token in this header needs.
    pub fn want_keys(&self, header: &[u8]) -> Option<KeyNews> {
        self.with_issuers(|issuers| self.logins.want_keys(token_in(header)?, issuers))
    }

    pub fn keys_urls(&self) -> Vec<Url> {
        self.with_issuers(|all| {
            all.iter()
                .filter_map(TokenIssuer::keys_url)
                .cloned()
                .collect()
        })
    }

    fn with_issuers<T>(&self, read: impl FnOnce(&[TokenIssuer]) -> T) -> T {
        let list = self.watched.as_ref().map(Watched::access_list);
        read(list.as_ref().map_or(&[], |list| &list.issuers))
    }

    /// The names of those who may write to a bucket, without the administrators. None if there is no list: it may be anybody, or users.
    pub fn writers_of(&self, bucket: &str) -> Option<BTreeSet<Arc<str>>> {
        let list = self.watched.as_ref()?.access_list();
        let mut grants = list.issuers.iter().flat_map(|issuer| &issuer.grants);
        let has_users = grants.any(|grant| grant.gives(Role::Write, bucket));
        (!has_users).then(|| list.callers_with(|it| !it.is_admin && it.may(Role::Write, bucket)))
    }

    /// Counts and logs a refused request.
    pub fn on_refusal(&self, refusal: &AccessRefusal, attempt: Attempt<'_>) {
        let mut reasons = AccessRefusal::REASONS.iter();
        if let Some(place) = reasons.position(|reason| *reason == refusal.reason()) {
            self.denied[place].fetch_add(1, Ordering::Relaxed);
        }
        // One user who is over the rate would otherwise crowd out the lines about everybody else.
        if let Some(audit) = &self.audit
            && !matches!(refusal, AccessRefusal::Excess(_))
        {
            audit.refused(AuditLine::refused(refusal, attempt));
        }
    }

    /// The number of refused requests, by reason.
    pub fn denied(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = self
            .denied
            .iter()
            .map(|count| count.load(Ordering::Relaxed));
        AccessRefusal::REASONS.into_iter().zip(counts)
    }

    /// The number of known callers, whether the current file was rejected, and how often a file was rejected.
    pub fn file_state(&self) -> Option<(usize, bool, u64)> {
        let watched = self.watched.as_ref()?;
        let is_broken = watched.is_broken.load(Ordering::Relaxed);
        let failed = self.looks_failed.load(Ordering::Relaxed);
        Some((watched.access_list().callers(), is_broken, failed))
    }

    /// Reloads the access file; blocks on the disk. Audit lines that cannot be written are retried at the next check, so that a
    /// full disk does not keep a revoked token valid.
    pub fn look(&self) -> Look {
        let Some(watched) = &self.watched else {
            return Look::Same;
        };
        let mut seen = watched.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let mut look = Look::Same;
        if seen.sources.have_changed() {
            let loaded = seen.sources.load(&watched.file);
            let (taken, line) = watched.take(loaded, &self.looks_failed);
            seen.untold.push(line);
            look = taken;
        }
        match &self.audit {
            Some(audit) => seen
                .untold
                .retain(|line| audit.record_blocking(line).is_err()),
            None => seen.untold.clear(),
        }
        let excess = seen.untold.len().saturating_sub(AUDIT_NAMES_MAX);
        seen.untold.drain(..excess);
        look
    }
}

impl Watched {
    fn read(file: &Path) -> Result<Self, AccessError> {
        let mut seen = Seen::default();
        let access_list = seen.sources.load(file)?;
        Ok(Self {
            file: file.to_owned(),
            access_list: RwLock::new(Arc::new(access_list)),
            is_broken: AtomicBool::new(false),
            seen: Mutex::new(seen),
        })
    }

    fn access_list(&self) -> Arc<AccessList> {
        Arc::clone(
            &self
                .access_list
                .read()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }

    fn take(
        &self,
        loaded: Result<AccessList, AccessError>,
        failed: &AtomicU64,
    ) -> (Look, AuditLine) {
        match loaded {
            Ok(access_list) => {
                let line = self.line(&access_list.changes_since(&self.access_list()));
                *self
                    .access_list
                    .write()
                    .unwrap_or_else(PoisonError::into_inner) = Arc::new(access_list);
                self.is_broken.store(false, Ordering::Relaxed);
                (Look::Taken, line)
            }
            Err(error) => {
                self.is_broken.store(true, Ordering::Relaxed);
                failed.fetch_add(1, Ordering::Relaxed);
                let line = AuditLine {
                    detail: shown(&error.to_string()),
                    outcome: "the callers stay as they were".to_owned(),
                    ..AuditLine::of(AuditEvent::AccessBroken)
                };
                (Look::Broken(error), line)
            }
        }
    }

    fn line(&self, changes: &AccessChanges) -> AuditLine {
        let list = |what: &str, names: &[String]| match names.len() {
            0 => String::new(),
            count => {
                let first: Vec<&str> = names
                    .iter()
                    .take(AUDIT_NAMES_MAX)
                    .map(String::as_str)
                    .collect();
                let rest = match count - first.len() {
                    0 => String::new(),
                    rest => format!(" and {rest} more"),
                };
                format!("{what} {}{rest}; ", first.join(" "))
            }
        };
        let told = [
            list("added", &changes.added),
            list("removed", &changes.removed),
            list("changed", &changes.changed),
        ];
        AuditLine {
            detail: told.concat().trim_end_matches("; ").to_owned(),
            outcome: "OK".to_owned(),
            ..AuditLine::of(AuditEvent::Access)
        }
    }
}

fn begin_log(path: &Path, node: &str, supervisor: &Supervisor) -> Result<Audit, AccessError> {
    let audit = Audit::start(path.to_owned(), node, supervisor);
    let audit = audit.map_err(|error| of_audit(path, &error))?;
    let recorded = audit.record_blocking(&AuditLine::of(AuditEvent::Started));
    recorded.map_err(|error: AuditError| of_audit(path, &error))?;
    Ok(audit)
}

fn of_audit(path: &Path, why: &impl ToString) -> AccessError {
    AccessError::Audit {
        file: path.to_owned(),
        why: why.to_string(),
    }
}

fn listed_holder(text: &[u8], list: &AccessList) -> Result<(Arc<str>, TokenHash), AccessRefusal> {
    if text.len() > CREDENTIAL_BYTES_MAX {
        return Err(AccessRefusal::UnknownToken);
    }
    let hash = TokenHash::of(text);
    Ok((list.holder(&hash, rfc3339::now_ms())?, hash))
}

/// The name in `as:NAME`, or that of the user in a login's token. Any other token may be a secret, and names nobody.
fn claimed_name(header: &[u8]) -> Option<Arc<str>> {
    let text = token_in(header)?;
    match str::from_utf8(text).ok()?.strip_prefix("as:") {
        Some(name) => (text.len() <= CREDENTIAL_BYTES_MAX).then(|| name.into()),
        None => user_name(DEVELOPMENT_ISSUER, &unverified_claim(text, "sub").ok()?).ok(),
    }
}

/// The token in `Bearer <token>`.
fn token_in(header: &[u8]) -> Option<&[u8]> {
    let (scheme, token) = header.split_at_checked("Bearer ".len())?;
    (scheme.eq_ignore_ascii_case(b"Bearer ")).then(|| token.trim_ascii())
}

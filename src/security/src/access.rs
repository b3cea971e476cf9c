//! Authentication and authorization for a node, based on an access file that is reloaded while the node runs.
//!
//! Without an access file every request is allowed; the configuration permits that on loopback and on a declared private network.
//!
//! Invariant: an invalid file changes nothing, and a valid file applies from the next request, also on open connections and
//! streams.

use crate::access_list::{AccessChanges, AccessList, AccessListError};
use crate::audit::{Audit, AuditError, AuditEvent, AuditLine, shown};
use crate::caller::{AccessRefusal, Attempt, Caller, Proof};
use crate::connection::ConnectionInfo;
use crate::rejected_connections::RejectedConnections;
use crate::rfc3339;
use crate::roles::Rights;
use crate::tokens::TokenHash;
use rejoin_core::limits::access::{ACCESS_FILE_BYTES_MAX, AUDIT_NAMES_MAX, CREDENTIAL_BYTES_MAX};
use rejoin_system::supervisor::Supervisor;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

/// Why an access file is not in force.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("the access file {file}: {source}")]
    Read { file: PathBuf, source: io::Error },
    #[error("the access file {file}: it is writable by other users; use `chmod go-w`")]
    Writable { file: PathBuf },
    #[error("the access file {file}: {source}")]
    Wrong {
        file: PathBuf,
        source: AccessListError,
    },
    #[error("the audit log {file} cannot be written, so all changes are refused: {why}")]
    Audit { file: PathBuf, why: String },
}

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
    /// The hash of the file's bytes, or of the error if it could not be read.
    sum: Vec<u8>,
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
            strangers: RejectedConnections::default(),
            is_for_development: false,
            denied: Default::default(),
            looks_failed: AtomicU64::new(0),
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
            return Ok(of(name.into(), Proof::Nothing));
        };
        let access_list = watched.access_list();
        let (header, another) = (authorization.next(), authorization.next());
        if another.is_some() {
            return Err(AccessRefusal::SeveralTokens);
        }
        match (header, &connection.certificate) {
            (Some(header), _) => {
                let hash = bearer(header).ok_or(AccessRefusal::UnknownToken)?;
                let name = access_list.holder(&hash, rfc3339::now_ms())?;
                Ok(of(name, Proof::Token(hash)))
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
        let Some(watched) = &self.watched else {
            return Ok(judge(&Rights::of_admin()));
        };
        let access_list = watched.access_list();
        let unknown = match &caller.proof {
            Proof::Nothing => return Err(AccessRefusal::NoCredential),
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

    /// The names of the callers that have such rights. None without an access file.
    pub fn callers_with(&self, wanted: impl Fn(&Rights) -> bool) -> Option<BTreeSet<Arc<str>>> {
        Some(self.watched.as_ref()?.access_list().callers_with(wanted))
    }

    /// Counts and logs a refused request.
    pub fn on_refusal(&self, refusal: &AccessRefusal, attempt: Attempt<'_>) {
        let mut reasons = AccessRefusal::REASONS.iter();
        if let Some(place) = reasons.position(|reason| *reason == refusal.reason()) {
            self.denied[place].fetch_add(1, Ordering::Relaxed);
        }
        if let Some(audit) = &self.audit {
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
        let read = read(&watched.file);
        let sum = sum_of(&read);
        let look = match sum == seen.sum {
            true => Look::Same,
            false => {
                let (look, line) = watched.take(read, &self.looks_failed);
                seen.untold.push(line);
                look
            }
        };
        seen.sum = sum;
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
        let read = read(file);
        let sum = sum_of(&read);
        let access_list = access_list_of(file, read)?;
        Ok(Self {
            file: file.to_owned(),
            access_list: RwLock::new(Arc::new(access_list)),
            is_broken: AtomicBool::new(false),
            seen: Mutex::new(Seen {
                sum,
                untold: Vec::new(),
            }),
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

    fn take(&self, read: io::Result<Vec<u8>>, failed: &AtomicU64) -> (Look, AuditLine) {
        match access_list_of(&self.file, read) {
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

/// Reads the file, up to one byte over the size limit. Returns a distinct error if other users may write it.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    if file.metadata()?.mode() & 0o022 != 0 {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let mut bytes = Vec::new();
    file.take(ACCESS_FILE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn sum_of(read: &io::Result<Vec<u8>>) -> Vec<u8> {
    match read {
        Ok(bytes) => Sha256::digest(bytes).to_vec(),
        Err(error) => error.to_string().into_bytes(),
    }
}

fn access_list_of(file: &Path, read: io::Result<Vec<u8>>) -> Result<AccessList, AccessError> {
    let file = file.to_owned();
    match read {
        Ok(bytes) => {
            AccessList::parse(&bytes).map_err(|source| AccessError::Wrong { file, source })
        }
        // The kernel gives such an error a number; ours has none.
        Err(source)
            if source.kind() == io::ErrorKind::PermissionDenied
                && source.raw_os_error().is_none() =>
        {
            Err(AccessError::Writable { file })
        }
        Err(source) => Err(AccessError::Read { file, source }),
    }
}

/// The hash of the token in `Bearer <token>`; none if the header is anything else.
fn bearer(header: &[u8]) -> Option<TokenHash> {
    token_in(header).map(TokenHash::of)
}

/// Any other token may be a secret, and names nobody.
fn claimed_name(header: &[u8]) -> Option<&str> {
    str::from_utf8(token_in(header)?).ok()?.strip_prefix("as:")
}

fn token_in(header: &[u8]) -> Option<&[u8]> {
    let (scheme, token) = header.split_at_checked("Bearer ".len())?;
    let is_bearer = header.len() <= CREDENTIAL_BYTES_MAX && scheme.eq_ignore_ascii_case(b"Bearer ");
    is_bearer.then(|| token.trim_ascii())
}

//! The caller of a request, and the reasons to refuse a request.
//!
//! Invariant: outside development, a caller with a name has proven it; a caller without a name may do only what needs no authentication.

use crate::roles::Role;
use crate::tokens::TokenHash;
use crate::users::allowance::UserExcess;
use crate::users::token::{LoginFault, UserToken};
use std::net::SocketAddr;
use std::sync::Arc;

/// How a caller was authenticated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proof {
    /// This node does not authenticate callers.
    Nothing,
    Token(TokenHash),
    Certificate,
    /// An end user. In development, a node without an access file takes the name on trust.
    User(Option<Arc<UserToken>>),
}

impl Proof {
    /// The name used in the audit log.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Token(_) => "token",
            Self::Certificate => "certificate",
            Self::User(_) => "login",
        }
    }
}

/// The sender of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// Empty if no authentication was required.
    pub name: Arc<str>,
    pub proof: Proof,
    pub remote: Option<SocketAddr>,
}

/// The known details of a refused request.
#[derive(Debug, Clone, Copy)]
pub struct Attempt<'a> {
    /// `None`: the sender is unknown.
    pub caller: Option<&'a Caller>,
    pub remote: Option<SocketAddr>,
    pub rpc: &'a str,
    /// The request id, shared by the client and the logs.
    pub request: &'a str,
}

/// Why a request is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessRefusal {
    #[error(
        "this node requires authentication, and the request has neither a token nor a client \
         certificate; send `authorization: Bearer <token>` (with rejoin: --token-file FILE, or \
         REJOIN_TOKEN). `rejoin token new` makes a token; whoever runs the cluster puts its hash \
         into the access file"
    )]
    NoCredential,
    #[error(
        "this node does not know the token; check that all of it was sent, as `authorization: Bearer <token>`. If it was revoked, make another one with `rejoin token new` and ask whoever runs the cluster to put its hash into the access file"
    )]
    UnknownToken,
    #[error(
        "the request has more than one `authorization` header; send one, and check whether a \
         proxy adds another"
    )]
    SeveralTokens,
    #[error(
        "the token has expired; make another one with `rejoin token new` and ask whoever runs the cluster to put its hash into the access file"
    )]
    ExpiredToken,
    #[error(
        "the client certificate is trusted, but its name is not in the access file; ask whoever \
         runs the cluster to add it"
    )]
    UnknownCertificate,
    #[error(
        "this needs the role `{}` {}; ask whoever runs the cluster for it",
        role.name(),
        of_bucket(bucket)
    )]
    NoRole { role: Role, bucket: Option<String> },
    #[error("this needs some role in bucket {bucket}; ask whoever runs the cluster for it")]
    NoBusiness { bucket: String },
    #[error("this needs the role `admin`; ask whoever runs the cluster for it")]
    NotAdmin,
    #[error(transparent)]
    Login(#[from] LoginFault),
    #[error("an end user may only get, save and delete documents, and follow their changes")]
    NotForUsers,
    #[error("an end user's request may carry only {0}")]
    OptionNotForUsers(&'static str),
    #[error("this end user lacks `{}` in the bucket {bucket}: {why}", role.name())]
    NoCollection {
        role: Role,
        bucket: String,
        why: String,
    },
    #[error(transparent)]
    Excess(#[from] UserExcess),
}

fn of_bucket(bucket: &Option<String>) -> String {
    match bucket {
        Some(bucket) => format!("in bucket {bucket}"),
        None => "in some bucket".to_owned(),
    }
}

impl AccessRefusal {
    /// The reason code for programs, metrics and the audit log.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NoCredential => "NO_CREDENTIAL",
            Self::UnknownToken => "UNKNOWN_TOKEN",
            Self::SeveralTokens => "SEVERAL_TOKENS",
            Self::ExpiredToken | Self::Login(LoginFault::Expired) => "EXPIRED_TOKEN",
            Self::UnknownCertificate => "UNKNOWN_CERTIFICATE",
            Self::Login(LoginFault::Invalid(_) | LoginFault::UnknownKey) => "INVALID_TOKEN",
            Self::Login(LoginFault::NoKeys) => "NO_ISSUER_KEYS",
            Self::Excess(_) => "RATE_LIMITED",
            Self::NoRole { .. }
            | Self::NoBusiness { .. }
            | Self::NotAdmin
            | Self::NotForUsers
            | Self::OptionNotForUsers(_)
            | Self::NoCollection { .. } => "NOT_PERMITTED",
        }
    }

    /// Whether the caller is unknown, rather than known and without the role.
    pub fn is_of_identity(&self) -> bool {
        !matches!(self.reason(), "NOT_PERMITTED" | "RATE_LIMITED")
    }

    /// The role that is missing; none where the caller is unknown.
    pub fn role(&self) -> Option<&'static str> {
        match self {
            Self::NoRole { role, .. } | Self::NoCollection { role, .. } => Some(role.name()),
            Self::NoBusiness { .. } => Some("any"),
            Self::NotAdmin => Some("admin"),
            _ => None,
        }
    }

    /// The bucket in which the role is missing.
    pub fn bucket(&self) -> Option<&str> {
        match self {
            Self::NoRole { bucket, .. } => bucket.as_deref(),
            Self::NoBusiness { bucket } | Self::NoCollection { bucket, .. } => Some(bucket),
            _ => None,
        }
    }

    /// All reasons, for counting.
    pub const REASONS: [&'static str; 9] = [
        "NO_CREDENTIAL",
        "UNKNOWN_TOKEN",
        "SEVERAL_TOKENS",
        "EXPIRED_TOKEN",
        "UNKNOWN_CERTIFICATE",
        "NOT_PERMITTED",
        "INVALID_TOKEN",
        "NO_ISSUER_KEYS",
        "RATE_LIMITED",
    ];
}

//! The undoing of bad merges at a peer, in protobuf.
//!
//! Invariant: no more keys, resolvers or epochs than one step has are believed.

use crate::proto::peer as proto;
use bytes::Bytes;
use proto::unmerge_outcome::Kind;
use rejoin_core::bucket::activation::Blame;
use rejoin_core::codec::Reader;
use rejoin_core::coordinator::unmerge::{Effort, UnmergeError, UnmergeRequest, Unmerged};
use rejoin_core::limits::versions::{BINDINGS_REMEMBERED_MAX, UNMERGE_KEYS_MAX};
use rejoin_core::names::{BucketName, Key};

/// Why a peer's request was refused.
#[derive(Debug, thiserror::Error)]
pub enum UnmergeDecodeError {
    #[error(transparent)]
    Name(#[from] rejoin_core::names::NameError),
    #[error("a digest {0}")]
    Digest(#[from] rejoin_core::codec::DecodeError),
    #[error("{keys} keys, {digests} resolvers and {epochs} epochs are too many for one step")]
    TooMany {
        keys: usize,
        digests: usize,
        epochs: usize,
    },
    #[error("{0} is not an effort level that this release knows")]
    Effort(u32),
}

/// What became of one key at a node, as far as others want to know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyOutcome {
    Unchanged,
    Unlogged,
    Rewritten { is_whole: bool },
    NotRetained,
    Elsewhere,
    Failed(String),
}

impl KeyOutcome {
    pub fn of(outcome: Result<Unmerged, UnmergeError>) -> Self {
        match outcome {
            Ok(Unmerged::Unchanged) => Self::Unchanged,
            Ok(Unmerged::Unlogged) => Self::Unlogged,
            Ok(Unmerged::Rewritten { is_whole } | Unmerged::WouldRewrite { is_whole }) => {
                Self::Rewritten { is_whole }
            }
            Ok(Unmerged::NotRetained) => Self::NotRetained,
            Ok(Unmerged::Inexact(doubt)) => Self::Failed(format!("left as it is, because {doubt}")),
            Ok(Unmerged::Elsewhere) => Self::Elsewhere,
            Ok(Unmerged::Later { ms }) => Self::Failed(format!("clients come first for {ms} ms")),
            Err(error) => Self::Failed(error.to_string()),
        }
    }
}

pub fn encode_request(
    bucket: &BucketName,
    keys: &[Bytes],
    blame: &Blame,
    effort: Effort,
) -> proto::UnmergeRequest {
    let digests = blame.digests.iter();
    proto::UnmergeRequest {
        bucket: bucket.as_str().to_owned(),
        keys: keys.to_vec(),
        digests: digests.map(|d| Bytes::copy_from_slice(&d.0)).collect(),
        epochs: blame.epochs.iter().copied().collect(),
        effort: match effort {
            Effort::Look => 3,
            Effort::Whole => 4,
            Effort::Best => 5,
        },
    }
}

pub fn decode_request(
    request: proto::UnmergeRequest,
) -> Result<Vec<UnmergeRequest>, UnmergeDecodeError> {
    let proto::UnmergeRequest {
        bucket,
        keys,
        digests,
        epochs,
        effort,
    } = request;
    let bounds = (UNMERGE_KEYS_MAX, BINDINGS_REMEMBERED_MAX + 1);
    if keys.len() > bounds.0 || digests.len() > bounds.1 || epochs.len() > bounds.1 {
        return Err(UnmergeDecodeError::TooMany {
            keys: keys.len(),
            digests: digests.len(),
            epochs: epochs.len(),
        });
    }
    let bucket = BucketName::new(&bucket)?;
    let digests = digests.into_iter().map(|bytes| Reader::new(bytes).digest());
    let blame = Blame {
        digests: digests.collect::<Result<_, _>>()?,
        epochs: epochs.into_iter().collect(),
    };
    let effort = match effort {
        3 => Effort::Look,
        4 => Effort::Whole,
        5 => Effort::Best,
        unknown => return Err(UnmergeDecodeError::Effort(unknown)),
    };
    let of = |bytes: Bytes| {
        let key = Key::new(bucket.clone(), bytes)?;
        let blame = blame.clone();
        Ok(UnmergeRequest { key, blame, effort })
    };
    keys.into_iter().map(of).collect()
}

pub fn encode_outcome(outcome: KeyOutcome) -> proto::UnmergeOutcome {
    let (kind, reason) = match outcome {
        KeyOutcome::Unchanged => (Kind::Unchanged, String::new()),
        KeyOutcome::Unlogged => (Kind::Absent, String::new()),
        KeyOutcome::Rewritten { is_whole: true } => (Kind::Rewritten, String::new()),
        KeyOutcome::Rewritten { is_whole: false } => (Kind::RewrittenInPart, String::new()),
        KeyOutcome::NotRetained => (Kind::NotRetained, String::new()),
        KeyOutcome::Elsewhere => (Kind::Elsewhere, String::new()),
        KeyOutcome::Failed(reason) => (Kind::Failed, reason),
    };
    let kind = kind.into();
    proto::UnmergeOutcome { kind, reason }
}

pub fn decode_outcome(outcome: proto::UnmergeOutcome) -> KeyOutcome {
    match outcome.kind() {
        Kind::Unchanged => KeyOutcome::Unchanged,
        Kind::Absent => KeyOutcome::Unlogged,
        Kind::Rewritten => KeyOutcome::Rewritten { is_whole: true },
        Kind::RewrittenInPart => KeyOutcome::Rewritten { is_whole: false },
        Kind::NotRetained => KeyOutcome::NotRetained,
        Kind::Elsewhere => KeyOutcome::Elsewhere,
        Kind::Failed => KeyOutcome::Failed(outcome.reason),
        Kind::Unspecified => KeyOutcome::Failed("it answered something unknown".to_owned()),
    }
}

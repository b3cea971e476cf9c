//! The records and variants of `wit/`, as they are handed to a guest and taken from it.
//!
//! Only shapes and translations to and from the core's types; calls nothing.
//!
//! Invariant: field order and names are those of the frozen contract; a test loads every one of them.

use super::call_types::EditKind;
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::answer::{Judgement, Resolution, shown};
use rejoin_core::reconcile::update::{TypeRefusal, UpdateWriter};
use std::collections::BTreeMap;
use wasmtime::component::{ComponentType, Lift, Lower, flags};

#[derive(ComponentType, Lower)]
#[component(record)]
pub(crate) struct ExtraGiven<'a> {
    name: &'a str,
    value: &'a [u8],
}

impl<'a> ExtraGiven<'a> {
    pub(super) const EDITS: Self = Self {
        name: "edits",
        value: &[],
    };

    pub(super) fn ancestor(value: &'a Bytes) -> Self {
        Self {
            name: "ancestor",
            value,
        }
    }

    pub(super) fn new((name, value): &'a (&'static str, Bytes)) -> Self {
        Self { name, value }
    }
}

/// `finisher.finish`: key, merged, stored, base, to, params.
pub(crate) type FinishGiven<'a> = (&'a [u8], &'a [u8], &'a [u8], &'a [u8], &'a [u8], &'a [u8]);
pub(crate) type FinishTaken = (Result<Vec<u8>, String>,);

/// `upcaster.upgrade`: key, value, params.
pub(crate) type UpgradeGiven<'a> = (&'a [u8], &'a [u8], &'a [u8]);

#[derive(ComponentType, Lower)]
#[component(record)]
pub(crate) struct SiblingGiven<'a> {
    value: &'a [u8],
    #[component(name = "content-type")]
    content_type: &'a str,
    metadata: Vec<(&'a str, &'a str)>,
    #[component(name = "written-at-ms")]
    written_at_ms: u64,
    extras: &'a [ExtraGiven<'a>],
}

impl<'a> SiblingGiven<'a> {
    /// The core asks about values only.
    pub(super) fn of(version: &'a Version) -> Self {
        let value = version.bytes();
        assert!(
            value.is_some(),
            "a guest is asked about values, never about deletes"
        );
        let metadata = version.metadata.iter();
        Self {
            value: value.map_or(&[], |bytes| bytes),
            content_type: &version.content_type,
            metadata: metadata.map(|(n, v)| (n.as_str(), v.as_str())).collect(),
            written_at_ms: version.written_at_ms,
            extras: &[],
        }
    }
}

/// `resolver.resolve`: key, siblings, extras, params.
pub(crate) type ResolveGiven<'a> = (
    &'a [u8],
    &'a [SiblingGiven<'a>],
    &'a [ExtraGiven<'a>],
    &'a [u8],
);

/// `validator.validate`: key, incoming, extras, params.
pub(crate) type ValidateGiven<'a> = (&'a [u8], SiblingGiven<'a>, &'a [ExtraGiven<'a>], &'a [u8]);

#[derive(ComponentType, Lift)]
#[component(variant)]
pub(crate) enum ResolutionTaken {
    #[component(name = "merged")]
    Merged(Vec<u8>),
    #[component(name = "deleted")]
    Deleted,
    #[component(name = "pick")]
    Pick(u32),
    #[component(name = "keep-siblings")]
    KeepSiblings(String),
}

impl From<ResolutionTaken> for Resolution {
    fn from(taken: ResolutionTaken) -> Self {
        match taken {
            ResolutionTaken::Merged(bytes) => Self::Merged(bytes.into()),
            ResolutionTaken::Deleted => Self::Deleted,
            ResolutionTaken::Pick(place) => Self::Pick(place),
            ResolutionTaken::KeepSiblings(reason) => Self::KeepSiblings(shown(&reason)),
        }
    }
}

#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct RefusalTaken {
    code: String,
    message: String,
}

impl From<RefusalTaken> for TypeRefusal {
    fn from(taken: RefusalTaken) -> Self {
        Self {
            code: shown(&taken.code),
            message: shown(&taken.message),
        }
    }
}

#[derive(ComponentType, Lower)]
#[component(record)]
pub(crate) struct WriterGiven<'a> {
    actor: &'a str,
    counter: u64,
    #[component(name = "now-ms")]
    now_ms: u64,
}

impl<'a> From<&'a UpdateWriter> for WriterGiven<'a> {
    fn from(writer: &'a UpdateWriter) -> Self {
        Self {
            actor: &writer.actor,
            counter: writer.counter,
            now_ms: writer.now_ms,
        }
    }
}

/// `updater.apply`: key, state, operation, writer, params.
pub(crate) type ApplyGiven<'a> = (
    &'a [u8],
    Option<&'a [u8]>,
    &'a [u8],
    WriterGiven<'a>,
    &'a [u8],
);
pub(crate) type ApplyTaken = (Result<AppliedTaken, RefusalTaken>,);

#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct AppliedTaken {
    pub(super) delta: Vec<u8>,
    #[component(name = "needs-latest")]
    pub(super) needs_latest: bool,
}

/// `updater.view`: key, state, params.
pub(crate) type ViewGiven<'a> = (&'a [u8], &'a [u8], &'a [u8]);
pub(crate) type ViewTaken = (Result<ShownTaken, RefusalTaken>,);
/// The key, the state, the query and the params. The result has the shape of a view's.
pub(crate) type QueryGiven<'a> = (&'a [u8], &'a [u8], &'a [u8], &'a [u8]);

#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct ShownTaken {
    pub(super) value: Vec<u8>,
    #[component(name = "content-type")]
    pub(super) content_type: String,
}

/// `equality.fingerprint` and `editor.parse`: key, value, params.
pub(crate) type ValueGiven<'a> = (&'a [u8], &'a [u8], &'a [u8]);

#[derive(ComponentType, Lower, Clone, Copy)]
#[component(enum)]
#[repr(u8)]
pub(crate) enum EditKindGiven {
    #[component(name = "add")]
    Add,
    #[component(name = "remove")]
    Remove,
    #[component(name = "replace")]
    Replace,
}

impl From<EditKind> for EditKindGiven {
    fn from(kind: EditKind) -> Self {
        match kind {
            EditKind::Add => Self::Add,
            EditKind::Remove => Self::Remove,
            EditKind::Replace => Self::Replace,
        }
    }
}

/// `editor.edit`: key, state, actor, kind, seed, params.
pub(crate) type EditGiven<'a> = (
    &'a [u8],
    Option<&'a [u8]>,
    u32,
    EditKindGiven,
    u64,
    &'a [u8],
);

pub(super) fn judgement(taken: Result<(), RefusalTaken>) -> Judgement {
    match taken {
        Ok(()) => Judgement::Accepted,
        Err(refusal) => Judgement::Refused {
            code: shown(&refusal.code),
            message: shown(&refusal.message),
        },
    }
}

flags! {
    LawsTaken {
        #[component(name = "commutative")]
        const COMMUTATIVE;
        #[component(name = "associative")]
        const ASSOCIATIVE;
        #[component(name = "idempotent")]
        const IDEMPOTENT;
    }
}

#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct ExtraTaken {
    pub(super) name: String,
    pub(super) value: Vec<u8>,
}

#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct SiblingTaken {
    value: Vec<u8>,
    #[component(name = "content-type")]
    content_type: String,
    metadata: Vec<(String, String)>,
    #[component(name = "written-at-ms")]
    written_at_ms: u64,
    #[expect(dead_code, reason = "no extra is known yet")]
    extras: Vec<ExtraTaken>,
}

impl From<SiblingTaken> for Version {
    fn from(taken: SiblingTaken) -> Self {
        Self {
            content_type: taken.content_type,
            metadata: BTreeMap::from_iter(taken.metadata),
            ..Self::value(taken.value, taken.written_at_ms)
        }
    }
}

#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct SampleTaken {
    pub(super) key: Vec<u8>,
    pub(super) siblings: Vec<SiblingTaken>,
    pub(super) params: Vec<u8>,
}

#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct DescriptionTaken {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) laws: LawsTaken,
    pub(super) samples: Vec<SampleTaken>,
    pub(super) extras: Vec<ExtraTaken>,
}

#[derive(ComponentType, Lift, Lower, Debug, Clone, Copy, PartialEq, Eq)]
#[component(enum)]
#[repr(u8)]
pub enum Level {
    #[component(name = "debug")]
    Debug,
    #[component(name = "info")]
    Info,
    #[component(name = "warn")]
    Warn,
    #[component(name = "error")]
    Error,
}

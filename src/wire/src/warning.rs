//! The warnings of a put as nodes pass them on, in protobuf.
//!
//! Invariant: a put has at most one warning of a kind, whatever a peer says.

use crate::proto::peer as proto;
use proto::warning::Kind;
use rejoin_core::coordinator::warning::Warning;
use rejoin_core::reconcile::answer::shown;

/// Kinds of warnings that there are.
const KINDS: usize = 9;

pub fn encode(warning: &Warning) -> proto::Warning {
    let kind = match warning.clone() {
        Warning::LargeValue { found, limit } => {
            Kind::LargeValue(proto::LargeValue { found, limit })
        }
        Warning::ManySiblings { found } => Kind::ManySiblings(found),
        Warning::Refused { code, message } => {
            Kind::Refused(proto::ValidatorRefusal { code, message })
        }
        Warning::MixedOffer { is_string } => Kind::MixedOffer(is_string),
        Warning::Voided { paths } => Kind::Voided(paths),
        Warning::NoAncestor => Kind::NoAncestor(true),
        Warning::Caution { message } => Kind::Caution(message),
        Warning::Unconfirmed => Kind::Unconfirmed(true),
        Warning::Unjudged { reason } => Kind::Unjudged(reason),
    };
    proto::Warning { kind: Some(kind) }
}

/// Those that this release knows.
pub fn decode(warnings: Vec<proto::Warning>) -> Vec<Warning> {
    let known = |warning: proto::Warning| {
        Some(match warning.kind? {
            Kind::LargeValue(proto::LargeValue { found, limit }) => {
                Warning::LargeValue { found, limit }
            }
            Kind::ManySiblings(found) => Warning::ManySiblings { found },
            Kind::Refused(proto::ValidatorRefusal { code, message }) => Warning::Refused {
                code: shown(&code),
                message: shown(&message),
            },
            Kind::MixedOffer(is_string) => Warning::MixedOffer { is_string },
            Kind::Voided(paths) => Warning::Voided {
                paths: shown(&paths),
            },
            Kind::NoAncestor(_) => Warning::NoAncestor,
            Kind::Caution(message) => Warning::Caution {
                message: shown(&message),
            },
            Kind::Unconfirmed(_) => Warning::Unconfirmed,
            Kind::Unjudged(reason) => Warning::Unjudged {
                reason: shown(&reason),
            },
        })
    };
    warnings.into_iter().filter_map(known).take(KINDS).collect()
}

//! The zone settings of buckets and requests, in protobuf.
//!
//! Knows no cluster: whether there are enough zones is checked against the placement.

use crate::bucket::{PropertiesDecodeError, number};
use crate::proto::v1 as proto;
use rejoin_core::bucket::zones::{QuorumScope, Zoning};
use rejoin_core::coordinator::request::ZoneTerms;

/// None: as the bucket says.
pub fn decode_quorum(quorum: i32) -> Result<Option<QuorumScope>, PropertiesDecodeError> {
    match proto::Quorum::try_from(quorum) {
        Ok(proto::Quorum::Unspecified) => Ok(None),
        Ok(proto::Quorum::Global) => Ok(Some(QuorumScope::Global)),
        Ok(proto::Quorum::Local) => Ok(Some(QuorumScope::Local)),
        Err(_) => Err(PropertiesDecodeError::Choice {
            name: "quorum",
            found: quorum,
            fix: "1 (global), 2 (local), or none",
        }),
    }
}

pub fn encode_quorum(quorum: Option<QuorumScope>) -> proto::Quorum {
    match quorum {
        None => proto::Quorum::Unspecified,
        Some(QuorumScope::Global) => proto::Quorum::Global,
        Some(QuorumScope::Local) => proto::Quorum::Local,
    }
}

/// What a write asks for in place of its bucket's settings.
pub fn decode_terms(
    quorum: i32,
    write_zones: Option<u32>,
) -> Result<ZoneTerms, PropertiesDecodeError> {
    Ok(ZoneTerms {
        quorum: decode_quorum(quorum)?,
        write_zones: number("write_zones", write_zones)?,
    })
}

pub(crate) fn decode_zoning(
    properties: &proto::Properties,
) -> Result<Zoning, PropertiesDecodeError> {
    Ok(Zoning {
        is_per_zone: properties.replicas_per_zone() > 0,
        quorum: decode_quorum(properties.quorum)?.unwrap_or(QuorumScope::Global),
        write_zones: number("write_zones", properties.write_zones)?.unwrap_or(0),
    })
}

/// The N of a bucket, which either `n` or `replicas_per_zone` gives.
pub(crate) fn decode_n(
    properties: &proto::Properties,
) -> Result<Option<u8>, PropertiesDecodeError> {
    match (properties.n, properties.replicas_per_zone()) {
        (n, 0) => number("n", n),
        (Some(n), per_zone) if n != per_zone => {
            Err(PropertiesDecodeError::TwoReplicaCounts { n, per_zone })
        }
        (_, per_zone) => number("replicas_per_zone", Some(per_zone)),
    }
}

//! The options that puts, operations and deletes share, as query parameters and as fields of a batch's lines.
//!
//! Invariant: an option has the same name and meaning in every route that writes.

use rejoin_wire::proto::v1 as proto;
use serde::Deserialize;
use utoipa::ToSchema;

/// When a replica acknowledges a write.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum AckJson {
    Buffered,
    Durable,
}

/// The number of an acknowledgement in the protos; none is the bucket's.
pub fn ack_number(ack: Option<AckJson>) -> i32 {
    let ack = match ack {
        None => proto::Ack::Unspecified,
        Some(AckJson::Buffered) => proto::Ack::Buffered,
        Some(AckJson::Durable) => proto::Ack::Durable,
    };
    ack.into()
}

/// Declares a struct with the options of a write beside its own fields, and its method `options`. Attributes that follow the
/// struct go on the options that are enums.
///
/// `#[serde(flatten)]` would not do: it works neither with `deny_unknown_fields` nor with numbers in a query string.
macro_rules! with_write_options {
    ($(#[$($attribute:tt)*])* $visibility:vis struct $name:ident { $($fields:tt)* } $(#[$($choice:tt)*])*) => {
        $(#[$($attribute)*])*
        $visibility struct $name {
            /// Acknowledgements to wait for, in place of the bucket's W.
            w: Option<u32>,
            /// How many of them must come from primaries.
            pw: Option<u32>,
            /// How many of them must be durable.
            dw: Option<u32>,
            $(#[$($choice)*])*
            $visibility quorum: Option<QuorumJson>,
            /// How many zones must acknowledge, in place of the bucket's `write_zones`.
            write_zones: Option<u32>,
            $(#[$($choice)*])*
            ack: Option<AckJson>,
            // Generated clients take query parameters by position, so new options go last.
            $($fields)*
            /// Fail with 503 unless the key's first primary coordinates the write.
            require_first_primary: Option<bool>,
        }

        impl $name {
            $visibility fn options(&self) -> rejoin_wire::write_options::WriteFields {
                rejoin_wire::write_options::WriteFields {
                    w: self.w,
                    pw: self.pw,
                    dw: self.dw,
                    ack: super::write_options::ack_number(self.ack),
                    quorum: super::json::quorum_number(self.quorum),
                    write_zones: self.write_zones,
                    require_first_primary: self.require_first_primary.unwrap_or_default(),
                }
            }
        }
    };
}
pub(super) use with_write_options;

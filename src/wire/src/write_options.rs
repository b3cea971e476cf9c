//! The options that puts, operations and deletes share, as their three requests carry them.
//!
//! The command line, the HTTP gateway and the Rust client fill in a [`WriteFields`]; a node decodes one.
//!
//! Invariant: only this file copies an option to or from a client's request, so no kind of write can drop one.

use crate::bucket::{PropertiesDecodeError, decode_ack, decode_zone_terms, number};
use crate::proto::v1 as proto;
use rejoin_core::coordinator::request::WriteOptions;

/// The request of a put, an operation or a delete.
pub trait WriteMessage {
    fn options(&self) -> WriteFields;

    #[must_use]
    fn with_options(self, options: WriteFields) -> Self;
}

macro_rules! write_fields {
    ($($field:ident: $type:ty,)*) => {
        /// The options of a write, unchecked. See the fields of the same names in [`proto::PutRequest`].
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct WriteFields {
            $(pub $field: $type,)*
        }

        write_fields!(impl PutRequest: $($field)*);
        write_fields!(impl ApplyRequest: $($field)*);
        write_fields!(impl DeleteRequest: $($field)*);
    };
    (impl $request:ident: $($field:ident)*) => {
        impl WriteMessage for proto::$request {
            fn options(&self) -> WriteFields {
                WriteFields { $($field: self.$field,)* }
            }

            fn with_options(self, options: WriteFields) -> Self {
                Self { $($field: options.$field,)* ..self }
            }
        }
    };
}

write_fields! {
    w: Option<u32>,
    pw: Option<u32>,
    dw: Option<u32>,
    ack: i32,
    quorum: i32,
    write_zones: Option<u32>,
    require_first_primary: bool,
}

impl WriteFields {
    pub(crate) fn decode(self) -> Result<WriteOptions, PropertiesDecodeError> {
        Ok(WriteOptions {
            ack: decode_ack(self.ack)?,
            w: number("w", self.w)?,
            pw: number("pw", self.pw)?,
            dw: number("dw", self.dw)?,
            zones: decode_zone_terms(self.quorum, self.write_zones)?,
            require_first_primary: self.require_first_primary,
        })
    }
}

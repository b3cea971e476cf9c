//! The setters of the options that puts, operations, deletes and updates share.
//!
//! They are methods of each builder rather than of a trait, so that callers need no import.
//!
//! Invariant: an option has the same name and meaning on every builder of a write.

/// Declares the setters. `$options` is the builder's field that holds a request, or the `WriteFields` for one.
macro_rules! write_option_setters {
    ($options:ident) => {
        /// Acknowledgements to wait for; overrides the bucket's W.
        pub fn w(mut self, w: u8) -> Self {
            self.$options.w = Some(u32::from(w));
            self
        }

        /// How many of the acknowledgements must come from the key's primaries; overrides the bucket's PW.
        pub fn pw(mut self, pw: u8) -> Self {
            self.$options.pw = Some(u32::from(pw));
            self
        }

        /// How many of the acknowledgements must be durable, whatever [`ack`](Self::ack) says.
        pub fn dw(mut self, dw: u8) -> Self {
            self.$options.dw = Some(u32::from(dw));
            self
        }

        /// When a replica acknowledges the write; overrides the bucket's setting.
        pub fn ack(mut self, ack: rejoin_core::bucket::Ack) -> Self {
            self.$options.ack = rejoin_wire::bucket::encode_ack(ack).into();
            self
        }

        /// Which replicas count towards the quorums; overrides the bucket's `quorum`.
        pub fn quorum(mut self, quorum: rejoin_wire::proto::v1::Quorum) -> Self {
            self.$options.quorum = quorum.into();
            self
        }

        /// How many zones must acknowledge the write; overrides the bucket's `write_zones`. Zero means any.
        pub fn write_zones(mut self, zones: u8) -> Self {
            self.$options.write_zones = Some(u32::from(zones));
            self
        }

        /// Fails with `FIRST_PRIMARY_UNREACHABLE`, and stores nothing, unless the key's first primary coordinates the write.
        pub fn require_first_primary(mut self) -> Self {
            self.$options.require_first_primary = true;
            self
        }
    };
}
pub(crate) use write_option_setters;

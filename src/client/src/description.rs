//! What a client needs to know of a bucket to send its requests. `descriptions` fetches and remembers it.
//!
//! Invariant: the default fits any bucket, at the cost of a forward.

use rejoin_core::collection::Separator;
use rejoin_core::names::Key;
use rejoin_edits::Layout;
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;

/// Some properties of a bucket. The default stands for a bucket that could not be described.
#[derive(Debug, Clone, Default)]
pub(crate) struct Description {
    pub separator: Option<Separator>,
    pub is_typed: bool,
    pub is_exact: bool,
    pub uses_write_tokens: bool,
    pub merges_edits: Option<bool>,
    pub layout: Arc<Layout>,
    pub w: Option<u32>,
    pub quorum: proto::Quorum,
}

impl Description {
    /// A key that the ring places where the bucket places `key`.
    pub fn placed_as(&self, key: &Key) -> Key {
        let Some(separator) = self.separator else {
            return key.clone();
        };
        let placed = key.bytes().slice_ref(separator.placed_part(key.bytes()));
        // A collection without a name is no key. Its requests are forwarded.
        Key::new(key.bucket().clone(), placed).unwrap_or_else(|_| key.clone())
    }
}

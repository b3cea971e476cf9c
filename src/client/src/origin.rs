//! The origin of the cluster that a client belongs to. Every request names it, and a node of another cluster refuses.
//!
//! `membership` decides which origin that is.
//!
//! Invariant: a request that names an origin already, even the empty one, keeps it.

use rejoin_wire::origin::ORIGIN_HEADER;
use std::sync::{Arc, PoisonError, RwLock};
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

/// Shared by all connections of a client. None until a node has named one.
#[derive(Debug, Clone, Default)]
pub struct PinnedOrigin(Arc<RwLock<Option<AsciiMetadataValue>>>);

impl PinnedOrigin {
    /// The empty origin ends the pinning.
    pub fn set(&self, origin: &str) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) =
            origin.parse().ok().filter(|_| !origin.is_empty());
    }

    pub fn add_to(&self, request: &mut Request<()>) {
        if let Some(origin) = &*self.0.read().unwrap_or_else(PoisonError::into_inner)
            && !request.metadata().contains_key(ORIGIN_HEADER)
        {
            request.metadata_mut().insert(ORIGIN_HEADER, origin.clone());
        }
    }
}

/// Has one request name this origin instead of the pinned one. Any node accepts the empty origin.
pub fn name_origin<T>(request: &mut Request<T>, origin: &str) {
    if let Ok(origin) = origin.parse() {
        request.metadata_mut().insert(ORIGIN_HEADER, origin);
    }
}

//! The one implementation of cryptography that certificates and connections use.
//!
//! Invariant: no code uses the default provider of the process, which could be a different one.

use rustls::crypto::{CryptoProvider, ring};
use std::sync::Arc;

/// ring, which builds everywhere with a C compiler.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, as the manual says"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// For libraries that take no provider, such as the client of object stores.
pub fn install_as_default() {
    // It fails only if one is installed already.
    drop(Arc::unwrap_or_clone(provider()).install_default());
}

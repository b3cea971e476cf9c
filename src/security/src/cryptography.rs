//! The one implementation of cryptography that certificates and connections use.
//!
//! Invariant: no code uses the default provider of the process, which could be a different one.

use rustls::crypto::{CryptoProvider, ring};
use std::sync::Arc;

/// ring, which builds everywhere with a C compiler.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

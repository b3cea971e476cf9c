//! Hides the fields of a large type from the compiler's proofs of `Send` and `Sync`.
//!
//! The compiler repeats those proofs for every RPC method, through all types that the method can reach: those inside
//! Wasmtime, the storage engines and TLS. Behind a trait object they are made once, in [`Opaque::new`].

use std::borrow::Borrow;
use std::ops::Deref;

/// A `T` on the heap that is known to be `Send` and `Sync`.
pub struct Opaque<T>(Box<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    pub fn new(value: T) -> Self {
        Self(Box::new(value))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

//! A function of the node that an engine calls. It is set once, after the engine has been opened.

use std::fmt;
use std::sync::OnceLock;

pub struct Callback<F: ?Sized>(pub OnceLock<Box<F>>);

impl<F: ?Sized> Default for Callback<F> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<F: ?Sized> fmt::Debug for Callback<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Callback")
            .field(&self.0.get().is_some())
            .finish()
    }
}

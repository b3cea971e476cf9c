//! The size of a survey in the short suite (`cargo test`) and in the long one (`cargo test-long`).
//!
//! Invariant: both suites run the same code with the same checks; only the number of cases differs.

use std::ops::{Add, Div};

/// The short suite runs one case in this many.
const SHARE: u8 = 10;

/// Whether this is the long suite. The alias in `.cargo/config.toml` sets the variable.
pub fn is_long() -> bool {
    std::env::var_os("REJOIN_SUITE").is_some_and(|suite| suite == "long")
}

/// `full` in the long suite. Otherwise a tenth of it, rounded up.
pub fn size<T>(full: T) -> T
where
    T: From<u8> + Add<Output = T> + Div<Output = T>,
{
    if is_long() {
        full
    } else {
        (full + T::from(SHARE - 1)) / T::from(SHARE)
    }
}

/// All cases in the long suite. Otherwise the first, and every tenth after it.
pub fn sample<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    let step = if is_long() { 1 } else { SHARE.into() };
    cases.into_iter().step_by(step)
}

//! The limits that a plugin declares with the extra `limits` of `describe`.
//!
//! They take the place of the defaults. A limit that a bucket sets wins over them.
//!
//! Invariant: a declared limit is within the maxima of every node, and follows from the plugin's bytes alone (invariant 7).

use rejoin_core::bucket::{Allowance, Binding, Scaling};
use rejoin_core::limits::{
    FUEL_DEFAULT, FUEL_MAX, GUEST_MEMORY_BYTES_MAX, GUEST_MEMORY_BYTES_MIN,
    GUEST_MEMORY_SCALED_BYTES_MAX,
};
use rejoin_core::reconcile::answer::shown;
use rejoin_system::by_name::ByName;
use serde::{Deserialize, Serialize};

/// What a call with a small input needs, by the plugin's author.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredLimits {
    pub fuel: Option<u64>,
    pub memory_bytes: Option<usize>,
}

impl DeclaredLimits {
    /// Reads the JSON of the extra. A number above the maximum counts as the maximum.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        let malformed = |why: &str| {
            format!(
                r#"its extra `limits` is malformed ({}); use JSON like {{"fuel": 400000000, "memory_bytes": 134217728}}"#,
                shown(why)
            )
        };
        let ByName::<Self>(read) =
            serde_json::from_slice(json).map_err(|error| malformed(&error.to_string()))?;
        if read.fuel == Some(0) {
            return Err(malformed("`fuel` is 0"));
        }
        if read
            .memory_bytes
            .is_some_and(|bytes| bytes < GUEST_MEMORY_BYTES_MIN)
        {
            return Err(malformed(&format!(
                "`memory_bytes` is below {GUEST_MEMORY_BYTES_MIN}"
            )));
        }
        Ok(Self {
            fuel: read.fuel.map(|fuel| fuel.min(FUEL_MAX)),
            memory_bytes: read
                .memory_bytes
                .map(|bytes| bytes.min(GUEST_MEMORY_SCALED_BYTES_MAX)),
        })
    }

    pub fn fuel_or_default(self) -> u64 {
        self.fuel.unwrap_or(FUEL_DEFAULT)
    }

    /// The memory of one call. The declared amount grows by the same factor as the default.
    ///
    /// A binding without scaling gets the default.
    pub(super) fn memory_for(self, binding: &Binding, allowance: &Allowance) -> usize {
        let is_default = binding.scaling != Scaling::Off
            && binding.limits.memory_bytes == GUEST_MEMORY_BYTES_MAX;
        match self.memory_bytes {
            Some(declared) if is_default => {
                let grown =
                    declared as u64 * allowance.memory_bytes as u64 / GUEST_MEMORY_BYTES_MAX as u64;
                grown.min(GUEST_MEMORY_SCALED_BYTES_MAX as u64) as usize
            }
            _ => allowance.memory_bytes,
        }
    }
}

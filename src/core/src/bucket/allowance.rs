//! What one call of a plugin may use: the bucket's limits, of which the defaults grow with the input.
//!
//! The catalog decides which limits are defaults.
//!
//! Invariant: fuel and memory follow from the binding and the input alone, so they are the same on every node (law 7). A change
//! of these formulas, or of `Version::size_bytes`, needs a new cluster version.

use super::binding::{Binding, Scaling};
use crate::causality::version::Version;
use crate::limits::{
    FUEL_DEFAULT, FUEL_SCALED_MAX, GUEST_MEMORY_BYTES_MAX, GUEST_MEMORY_PER_INPUT_BYTE,
    GUEST_MEMORY_SCALED_BYTES_MAX, GUEST_SMALL_INPUT_BYTES, GUEST_WALL_MS, GUEST_WALL_MS_MAX,
};

/// The limits of one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allowance {
    pub fuel: u64,
    pub memory_bytes: usize,
    /// A backstop on this node's clock. Where a bucket does not choose one, more fuel comes with more time.
    pub wall_ms: u64,
}

impl Binding {
    /// The limits of a call with these versions as its input.
    pub fn allowance(&self, input: &[Version]) -> Allowance {
        self.allowance_for(input_bytes(input), 1)
    }

    /// The limits of so many steps in one instance, on an input of this size. Each step has an equal share of the fuel.
    pub fn allowance_for(&self, bytes: usize, steps: usize) -> Allowance {
        let mut fuel = self.fuel;
        if self.scaling == Scaling::FuelAndMemory {
            let scaled = fuel.saturating_mul(bytes as u64) / GUEST_SMALL_INPUT_BYTES as u64;
            fuel = fuel.max(scaled.min(FUEL_SCALED_MAX));
        }
        fuel = fuel.saturating_mul(steps as u64);
        let mut memory_bytes = self.limits.memory_bytes;
        if self.scaling != Scaling::Off && memory_bytes == GUEST_MEMORY_BYTES_MAX {
            let scaled = bytes.saturating_mul(GUEST_MEMORY_PER_INPUT_BYTE.max(4 * steps));
            memory_bytes = scaled.clamp(memory_bytes, GUEST_MEMORY_SCALED_BYTES_MAX);
        }
        let mut wall_ms = self.limits.wall_ms;
        if wall_ms == GUEST_WALL_MS {
            let in_proportion = GUEST_WALL_MS.saturating_mul(fuel) / FUEL_DEFAULT;
            wall_ms = in_proportion.clamp(GUEST_WALL_MS, GUEST_WALL_MS_MAX);
        }
        Allowance {
            fuel,
            memory_bytes,
            wall_ms,
        }
    }
}

/// The size of a call's input, ancestors included.
pub fn input_bytes(input: &[Version]) -> usize {
    input.iter().map(Version::size_bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::Digest;

    const MIB: usize = 1024 * 1024;

    fn binding(scaling: Scaling) -> Binding {
        Binding {
            scaling,
            ..Binding::new(Digest([1; 32]))
        }
    }

    /// Fuel, memory and time for two values of this size.
    fn granted(binding: &Binding, bytes: usize) -> (u64, usize, u64) {
        let value = Version::value(vec![0; bytes], 1);
        let allowance = binding.allowance(&[value.clone(), value]);
        (allowance.fuel, allowance.memory_bytes, allowance.wall_ms)
    }

    /// Nodes of different releases must arrive at these very numbers.
    #[test]
    fn defaults_grow_with_the_input_up_to_a_bound() {
        let scaled = binding(Scaling::FuelAndMemory);
        assert_eq!(granted(&scaled, 1_000), (50_000_000, 64 * MIB, 250));
        assert_eq!(granted(&scaled, 8_064), (100_000_000, 64 * MIB, 500));
        let at_the_limit = (12_801_562_500, 128 * MIB + 16 * 1024, 2_000);
        assert_eq!(granted(&scaled, MIB), at_the_limit);
        let beyond = (20_000_000_000, 256 * MIB, 2_000);
        assert_eq!(granted(&scaled, 4 * MIB), beyond);
    }

    #[test]
    fn chosen_limits_do_not_grow() {
        let fixed = (FUEL_DEFAULT, 64 * MIB, GUEST_WALL_MS);
        assert_eq!(granted(&binding(Scaling::Off), MIB), fixed);
        assert_eq!(granted(&binding(Scaling::Memory), MIB).0, FUEL_DEFAULT);
        let mut chosen = binding(Scaling::FuelAndMemory);
        chosen.limits.memory_bytes = 8 * MIB;
        chosen.limits.wall_ms = 100;
        assert_eq!(granted(&chosen, MIB), (12_801_562_500, 8 * MIB, 100));
    }

    #[test]
    fn more_fuel_comes_with_more_time_unless_the_bucket_chooses() {
        let wall_ms = |fuel, wall_ms| {
            let mut binding = binding(Scaling::Off);
            binding.fuel = fuel;
            binding.limits.wall_ms = wall_ms;
            binding.allowance(&[]).wall_ms
        };
        assert_eq!(wall_ms(1, GUEST_WALL_MS), GUEST_WALL_MS);
        assert_eq!(wall_ms(FUEL_DEFAULT, GUEST_WALL_MS), GUEST_WALL_MS);
        assert_eq!(wall_ms(3 * FUEL_DEFAULT, GUEST_WALL_MS), 3 * GUEST_WALL_MS);
        assert_eq!(wall_ms(u64::MAX, GUEST_WALL_MS), GUEST_WALL_MS_MAX);
        assert_eq!(wall_ms(3 * FUEL_DEFAULT, 100), 100);
    }
}

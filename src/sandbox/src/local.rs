//! Runs a bucket's resolver in a client's process, to show what a node will make of siblings.
//!
//! Compiles without a child process, and so without a bound on that work: use it for plugins that a cluster has accepted.
//!
//! Invariant: the engine, the call and the check of the answer are those of a node, so bytes and fuel are the same (law 7).

use crate::engine::{EngineError, GuestEngine};
use crate::guest::introduce;
use crate::guest::{CallClock, Caller, Plugin};
use crate::inspection::StructureLimits;
use crate::inspection::inspect;
use crate::library::digest_of;
use crate::upload_error::UploadError;
use bytes::Bytes;
use rejoin_core::bucket::binding::Binding;
use rejoin_core::bucket::{Properties, Scaling};
use rejoin_core::causality::ancestry::assume_ancestor;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::{FUEL_DEFAULT, FUEL_GRANTED_MAX, GUEST_WALL_MS_MAX};
use rejoin_core::names::Key;
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::canonical;
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_core::reconcile::verdict::Verdict;
use rejoin_core::reconcile::verdict::check_resolution;
use rejoin_system::supervisor::Supervisor;
use wasmtime::component::Component;

/// A compiled resolver with the params and limits of its bucket.
pub struct LocalResolver {
    // Dropped before the engine that it belongs to.
    plugin: Plugin,
    engine: GuestEngine,
    binding: Binding,
    value_bytes_max: usize,
}

/// Why a resolver cannot be run here.
#[derive(Debug, thiserror::Error)]
pub enum LocalResolverError {
    #[error("these bytes are not the bucket's resolver; download it again")]
    OtherPlugin,
    #[error(transparent)]
    Plugin(#[from] UploadError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl LocalResolver {
    /// Checks a downloaded plugin against the digest in the bucket's properties, and compiles it. Blocks.
    pub fn new(bytes: &[u8], bucket: &Properties) -> Result<Self, LocalResolverError> {
        let binding = bucket
            .policy
            .resolver()
            .filter(|binding| binding.digest == digest_of(bytes));
        let mut binding = binding.ok_or(LocalResolverError::OtherPlugin)?.clone();
        let engine = GuestEngine::start(1, &Supervisor::of_library())?;
        let limits = StructureLimits::for_stored();
        let component = Component::from_binary(engine.wasmtime(), &inspect(bytes, &limits)?);
        let component = component.map_err(|error| UploadError::CompileRefused {
            message: format!("{error:#}"),
        })?;
        let (plugin, _) = introduce(&engine, binding.digest, &component)?;
        // The properties do not say whether the bucket chose its fuel. An amount that can be a default is taken for one, so that
        // this merges whatever a node merges.
        binding.scaling = match binding.fuel {
            FUEL_DEFAULT..=FUEL_GRANTED_MAX => Scaling::FuelAndMemory,
            fuel if plugin.limits.fuel == Some(fuel) => Scaling::FuelAndMemory,
            _ => Scaling::Memory,
        };
        Ok(Self {
            plugin,
            engine,
            binding,
            value_bytes_max: bucket.value_bytes_max,
        })
    }

    /// What a get shows for these live siblings, in any order. Blocks for one call.
    pub fn resolve(
        &self,
        key: Key,
        mut siblings: Vec<Version>,
        ancestor: Option<&Bytes>,
    ) -> Verdict {
        siblings.retain(|sibling| !sibling.is_tombstone());
        assume_ancestor(&mut siblings, ancestor);
        let siblings = match Siblings::try_from(canonical(siblings)) {
            Ok(siblings) => siblings,
            Err(only) => {
                let version = only.map_or(Version::tombstone(0), |only| *only);
                return Verdict::One { version, fuel: 0 };
            }
        };
        let question = Question {
            key,
            binding: self.binding.clone(),
            ask: Ask::Resolve(siblings.clone()),
        };
        check_resolution(
            self.answer(&question),
            &self.binding,
            &siblings,
            self.value_bytes_max,
        )
    }

    /// What a node's copy of the plugin answers. Blocks for one call.
    pub fn answer(&self, question: &Question) -> Answer {
        let caller = Caller {
            engine: &self.engine,
            plugin: &self.plugin,
            wall_ms: GUEST_WALL_MS_MAX,
            clock: CallClock::Cpu,
            inline: None,
        };
        caller.answer(question).answer
    }
}

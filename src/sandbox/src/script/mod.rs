//! Packs one JavaScript file into an ordinary plugin (`docs/scripts.md`).
//!
//! The engine of `plugins/script` first analyses the script. A second instance then runs its top level, and its memory becomes the
//! data of the plugin. The result is inspected and graded like any upload; `script_code` saves compiling it.
//!
//! Invariant: a release packs the same file and version into the same bytes on every node.

mod engine;
mod modules;
mod refusal;
mod snapshot;

use crate::artefact;
use crate::engine::tunables;
use crate::guest::check_name;
use crate::upload_error::UploadError;
use bytes::Bytes;
use engine::ScriptEngine;
use refusal::refused;
use serde::Deserialize;
use serde_json::json;
use wasmtime::{Engine, Module};

pub use snapshot::{is_current, source_of};

/// The version of a script's first push, and of one that is only tested.
pub const FIRST_VERSION: &str = "1.0.0";
/// The first generation of the engine without a known wrong result. `analysis/analysis.js` has the current one.
pub(crate) const SOUND_ENGINE_MIN: u32 = 1;
/// Larger programs want packages and a bundler.
const SOURCE_BYTES_MAX: usize = 128 * 1024;
/// The file's name stands in error messages.
const FILE_NAME_BYTES_MAX: usize = 80;
/// Fuel for reading the source, running its top level and trying its examples: about two seconds.
const LOAD_FUEL: u64 = 3_000_000_000;
/// For trying a validator on generated writes: as much as for loading it, and a third more for the probes.
const EXPLORE_FUEL: u64 = 4_000_000_000;
/// The analysis gets this much more for each byte of the source, which it reads in JavaScript.
const SOURCE_BYTE_FUEL: u64 = 100_000;
/// Fuel of the search for a counterexample: about a second, or two thousand small cases.
const SEARCH_FUEL: u64 = 2_400_000_000;

/// A script's source, with its name.
#[derive(Debug, Clone)]
pub struct Script {
    /// Of the plugin.
    pub name: String,
    /// With line feeds, and without a byte order mark.
    pub source: String,
    file: String,
}

/// The compiled engine, from `Library::packer`.
#[derive(Clone)]
pub struct Packer(Module);

/// An answer of `analysis/analysis.js`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Finding {
    problem: Option<String>,
    plan: Option<String>,
    #[serde(default)]
    functions: Vec<String>,
    #[serde(default)]
    is_done: bool,
}

/// The name of a script's file without its extension; none for another file.
pub fn script_stem(file: &str) -> Option<&str> {
    let (stem, extension) = file.rsplit_once('.')?;
    let is_script = ["js", "mjs"]
        .iter()
        .any(|known| extension.eq_ignore_ascii_case(known));
    is_script.then_some(stem)
}

impl Packer {
    /// It has a Wasmtime engine of its own, so that it takes nothing from the pool of the guests.
    pub(crate) fn new(native: &[u8]) -> Result<Self, UploadError> {
        let engine = Engine::new(&tunables()).map_err(|error| format!("{error:#}"));
        let module = engine.and_then(|engine| artefact::load_module(native, &engine));
        module
            .map(Self)
            .map_err(|message| UploadError::CompilerBroken { message })
    }
}

impl Script {
    /// The file's name may lack its extension.
    pub fn new(file: &str, bytes: &[u8]) -> Result<Self, UploadError> {
        let stem = script_stem(file).unwrap_or(file);
        let name = stem.to_ascii_lowercase().replace(['_', ' ', '.'], "-");
        if check_name(&name).is_err() {
            let file = &file[..file.floor_char_boundary(FILE_NAME_BYTES_MAX)];
            return Err(refused(format!(
                "a plugin is named after its file, and {file:?} gives no name; use up to 64 letters, digits and `-`, starting with a letter"
            )));
        }
        if bytes.starts_with(b"\0asm") {
            return Err(refused(format!(
                "{file} is WebAssembly; name it {name}.wasm"
            )));
        }
        let source = rejoin_system::text::decode(bytes)
            .map_err(|error| refused(format!("{file}: {error}")))?;
        let source = source.replace("\r\n", "\n").replace('\r', "\n");
        if source.len() > SOURCE_BYTES_MAX {
            return Err(refused(format!(
                "{file} has {} bytes, and the limit is {SOURCE_BYTES_MAX}; for a larger program, see `rejoin plugin new --lang js`",
                source.len()
            )));
        }
        Ok(Self {
            file: format!("{name}.js"),
            name,
            source,
        })
    }

    /// The plugin, as a core module. Blocks for seconds.
    pub fn pack(&self, packer: &Packer, version: &str) -> Result<Bytes, UploadError> {
        self.pack_logged(packer, version, &mut Vec::new())
    }

    /// The same. `log` gets what the script logs at its top level and on its examples, even if it is refused.
    pub fn pack_logged(
        &self,
        packer: &Packer,
        version: &str,
        log: &mut Vec<String>,
    ) -> Result<Bytes, UploadError> {
        let (plan, functions) = self.analyse(packer, log)?;
        let mut engine = ScriptEngine::start(&packer.0, modules::PLUGIN)?;
        let request = json!({
            "name": self.name,
            "version": version,
            "file": self.file,
            "source": self.source,
            "plan": plan,
        });
        engine.call("install", &request.to_string(), LOAD_FUEL)?;
        snapshot::plugin(engine.settled_memory()?, &functions, &self.source)
    }

    /// Returns the plan for `runtime/plugin.js`, and the functions that the script exports.
    fn analyse(
        &self,
        packer: &Packer,
        log: &mut Vec<String>,
    ) -> Result<(String, Vec<String>), UploadError> {
        let mut engine = ScriptEngine::start(&packer.0, modules::ANALYSIS)?;
        let request = json!({ "file": self.file, "source": self.source });
        let load_fuel = LOAD_FUEL + SOURCE_BYTE_FUEL * self.source.len() as u64;
        let analysed = engine.call("analyze", &request.to_string(), load_fuel);
        log.extend_from_slice(engine.log());
        let functions = Finding::parse(&analysed?)?.functions;
        let first = Finding::parse(&engine.call("complete", "", load_fuel)?)?;
        let mut plan = first.plan.unwrap_or_default();
        if let Ok(answer) = engine.call("explore", "", EXPLORE_FUEL) {
            plan = Finding::parse(&answer)?.plan.unwrap_or(plan);
        } else if !first.is_done {
            // A trap on a generated write is no verdict, but the search needs an intact engine.
            engine = ScriptEngine::start(&packer.0, modules::ANALYSIS)?;
            engine.call("analyze", &request.to_string(), load_fuel)?;
            engine.call("complete", "", load_fuel)?;
        }
        let mut fuel = if first.is_done { 0 } else { SEARCH_FUEL };
        // A trap ends the search, and is no verdict: the case may have been far larger than real values.
        while fuel > 0
            && let Ok(answer) = engine.call("search", "", fuel)
        {
            let finding = Finding::parse(&answer)?;
            plan = finding.plan.unwrap_or(plan);
            fuel = if finding.is_done {
                0
            } else {
                engine.fuel_left()
            };
        }
        Ok((plan, functions))
    }
}

impl Finding {
    fn parse(answer: &str) -> Result<Self, UploadError> {
        let finding: Self = serde_json::from_str(answer).map_err(|error| {
            refused(format!("it has changed `JSON` or another global: {error}"))
        })?;
        match finding.problem {
            Some(problem) => Err(refused(problem)),
            None => Ok(finding),
        }
    }
}

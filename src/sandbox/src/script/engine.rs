//! Runs the JavaScript engine of `plugins/script` in this process, for packing only.
//!
//! A script is only its input.
//!
//! Invariant: every call is bounded by fuel and memory, and its outcome depends on nothing but its arguments.

use super::modules::{RUNTIME, RuntimeModule};
use super::refusal::refused;
use crate::script_code::{MEMORY_IMPORT, SHARED};
use crate::upload_error::UploadError;
use rejoin_core::limits::GUEST_MEMORY_BYTES_MAX;
use wasmtime::{
    Caller, Extern, Instance, Linker, Memory, MemoryType, Module, Store, StoreLimits,
    StoreLimitsBuilder, Trap, WasmParams, WasmResults,
};

const MEMORY: &str = "cm32p2_memory";
/// Fuel of the steps that run none of a script's code.
const OWN_FUEL: u64 = 1_000_000_000;
const LEVEL_ERROR: u32 = 3;
/// Enough for a line or two from each merge of a few examples.
const LOG_LINES_MAX: usize = 64;

/// One instance of the engine.
pub(super) struct ScriptEngine {
    store: Store<EngineHost>,
    instance: Instance,
    memory: Memory,
}

struct EngineHost {
    limits: StoreLimits,
    /// The engine logs an error before it traps.
    last_error: String,
    log: Vec<String>,
}

impl ScriptEngine {
    /// Starts an instance, and evaluates the runtime and these modules in it.
    pub(super) fn start(module: &Module, modules: &[RuntimeModule]) -> Result<Self, UploadError> {
        Self::try_start(module, modules).map_err(|error| UploadError::CompilerBroken {
            message: format!("its JavaScript engine did not start: {error:#}"),
        })
    }

    /// Calls an export of the last module.
    pub(super) fn call(
        &mut self,
        function: &str,
        argument: &str,
        fuel: u64,
    ) -> Result<String, UploadError> {
        self.try_call(function, argument, fuel)
            .map_err(|error| self.failure(&error))
    }

    /// The first lines that the script has logged.
    pub(super) fn log(&self) -> &[String] {
        &self.store.data().log
    }

    /// What the last call has left of its fuel.
    pub(super) fn fuel_left(&self) -> u64 {
        self.store.get_fuel().unwrap_or(0)
    }

    /// The memory, after the garbage has been collected.
    pub(super) fn settled_memory(&mut self) -> Result<&[u8], UploadError> {
        let settled = self
            .store
            .set_fuel(OWN_FUEL)
            .and_then(|()| self.export::<(), ()>("settle", ()));
        settled.map_err(|error| self.failure(&error))?;
        Ok(self.memory.data(&self.store))
    }

    fn try_start(module: &Module, modules: &[RuntimeModule]) -> wasmtime::Result<Self> {
        let host = EngineHost {
            limits: StoreLimitsBuilder::new()
                .memory_size(GUEST_MEMORY_BYTES_MAX)
                .trap_on_grow_failure(true)
                .build(),
            last_error: String::new(),
            log: Vec::new(),
        };
        let mut store = Store::new(module.engine(), host);
        store.limiter(|host| &mut host.limits);
        store.set_fuel(OWN_FUEL)?;
        // No clock raises the epoch of this engine.
        store.set_epoch_deadline(1);
        let mut linker = Linker::new(module.engine());
        linker.func_wrap("cm32p2|rejoin:plugin/log@1", "emit", emit)?;
        let pages = u32::try_from(SHARED.parts.pages)?;
        let memory = Memory::new(&mut store, MemoryType::new(pages, None)?)?;
        for (address, data) in &SHARED.parts.data {
            memory.write(&mut store, *address, data)?;
        }
        linker.define(&store, MEMORY_IMPORT.0, MEMORY_IMPORT.1, memory)?;
        let instance = linker.instantiate(&mut store, module)?;
        let mut engine = Self {
            store,
            instance,
            memory,
        };
        engine.export::<(), ()>("start", ())?;
        for (path, source) in RUNTIME.iter().chain(modules) {
            let arguments = engine.place_pair(path, source)?;
            engine.export::<_, ()>("evaluate", arguments)?;
        }
        Ok(engine)
    }

    fn try_call(&mut self, function: &str, argument: &str, fuel: u64) -> wasmtime::Result<String> {
        self.store.set_fuel(fuel)?;
        let arguments = self.place_pair(function, argument)?;
        let answer: u32 = self.export("call", arguments)?;
        let mut words = [[0; 4]; 2];
        self.memory
            .read(&self.store, answer as usize, words.as_flattened_mut())?;
        let [start, length] = words.map(u32::from_le_bytes);
        Ok(text_at(self.memory.data(&self.store), start, length))
    }

    fn export<P: WasmParams, R: WasmResults>(
        &mut self,
        name: &str,
        arguments: P,
    ) -> wasmtime::Result<R> {
        let function = self.instance.get_typed_func(&mut self.store, name)?;
        function.call(&mut self.store, arguments)
    }

    /// Copies two texts into the engine, and returns the address and the length of each.
    fn place_pair(&mut self, first: &str, second: &str) -> wasmtime::Result<(u32, u32, u32, u32)> {
        Ok((
            self.place(first)?,
            first.len() as u32,
            self.place(second)?,
            second.len() as u32,
        ))
    }

    fn place(&mut self, text: &str) -> wasmtime::Result<u32> {
        let address: u32 = self.export("cm32p2_realloc", (0u32, 0u32, 1u32, text.len() as u32))?;
        self.memory
            .write(&mut self.store, address as usize, text.as_bytes())?;
        Ok(address)
    }

    fn failure(&self, error: &wasmtime::Error) -> UploadError {
        refused(match error.downcast_ref::<Trap>() {
            Some(Trap::OutOfFuel) => "its top level or its examples run too long".to_owned(),
            Some(Trap::StackOverflow) => "it recurses too deeply".to_owned(),
            Some(trap) => format!("{trap}; {}", self.store.data().last_error),
            None => "its top level or its examples need too much memory".to_owned(),
        })
    }
}

fn emit(mut caller: Caller<'_, EngineHost>, level: u32, start: u32, length: u32) {
    let Some(Extern::Memory(memory)) = caller.get_export(MEMORY) else {
        return;
    };
    let length = length.min(rejoin_core::limits::GUEST_LOG_LINE_BYTES_MAX as u32);
    let line = text_at(memory.data(&caller), start, length);
    let host = caller.data_mut();
    if level == LEVEL_ERROR {
        host.last_error.clone_from(&line);
    }
    if host.log.len() < LOG_LINES_MAX {
        host.log.push(line);
    }
}

fn text_at(memory: &[u8], start: u32, length: u32) -> String {
    let bytes = memory.get(start as usize..start as usize + length as usize);
    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
}

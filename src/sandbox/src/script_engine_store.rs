//! The native code that all scripts share: compiled on first use, and kept on disk so that a restart needs no compiler.
//!
//! Invariant: a library runs at most one compilation of it at a time.

use crate::artefact;
use crate::compiler::{CompileBudget, Compiler};
use crate::engine::GuestEngine;
use crate::plugin_store::{PluginStore, apart, disk};
use crate::script_code::SHARED;
use crate::upload_error::UploadError;
use std::sync::Arc;
use tokio::sync::Mutex;

pub(crate) struct ScriptEngineStore {
    files: PluginStore,
    compatibility: u64,
    compiling: Mutex<()>,
}

impl ScriptEngineStore {
    pub fn new(files: PluginStore, compatibility: u64) -> Self {
        Self {
            files,
            compatibility,
            compiling: Mutex::default(),
        }
    }

    /// The native code, which is on disk afterwards.
    pub async fn native(self: &Arc<Self>, compiler: &Compiler) -> Result<Vec<u8>, UploadError> {
        let _compiling = self.compiling.lock().await;
        let store = Arc::clone(self);
        if let Some(native) = apart(move || Ok(store.read())).await? {
            return Ok(native);
        }
        let budget = CompileBudget::for_stored();
        let native = compiler.compile_within(&SHARED.code, &budget).await?;
        let store = Arc::clone(self);
        apart(move || {
            let sealed = artefact::seal(&native, SHARED.digest, store.compatibility);
            store.files.put_script_engine(&sealed).map_err(disk)?;
            Ok(native)
        })
        .await
    }

    /// Lets scripts link against the code on disk. Blocks.
    pub fn load_into(&self, engine: &GuestEngine) -> Result<(), UploadError> {
        if engine.script_engine.get().is_none() {
            let module = self
                .read()
                .ok_or_else(|| "the native code of the script engine is damaged".to_owned())
                .and_then(|native| artefact::load_module(&native, engine.wasmtime()))
                .map_err(|message| UploadError::CompilerBroken { message })?;
            engine.script_engine.get_or_init(|| module);
        }
        Ok(())
    }

    fn read(&self) -> Option<Vec<u8>> {
        let sealed = self.files.script_engine().ok()?;
        artefact::unseal(&sealed, SHARED.digest, self.compatibility).map(<[u8]>::to_vec)
    }
}

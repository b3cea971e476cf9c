//! The plugins of this node: admitted, kept, loaded and asked.
//!
//! Puts the rooms together: `inspection`, `compiler`, `plugin_store`, `artefact`, `plugin`, `guest`. Fetches
//! nothing from peers and knows no buckets; the node does and does.
//!
//! What is `async` here waits for the disk away from the asynchronous workers; the rest is for threads that may block.
//!
//! Invariant: what is listed has passed every check, under the digest of the bytes as uploaded; what was
//! refused has left nothing behind. A plugin that works goes on though its file has rotted.

use crate::artefact;
use crate::compiler::{CompileBudget, Compiler};
use crate::engine::{EngineError, GuestEngine};
use crate::guest::Plugin;
use crate::guest::call_types::{EditRequest, TypeCall, UpdateDelta};
use crate::guest::introduce;
use crate::guest::library_calls::LibraryCaller;
use crate::guest::updater::TypeCaller;
use crate::guest::{CallClock, CallReport, Caller, GuestLog, ParamsError};
use crate::inspection::{StructureLimits, inspect};
use crate::instrument::{CodeMap, instrument};
use crate::plugin_store::{PluginStore, apart, disk};
use crate::script::Packer;
use crate::script::SOUND_ENGINE_MIN;
use crate::script_code::SHARED;
use crate::script_engine_store::ScriptEngineStore;
use crate::turns::Turns;
use crate::upload_error::UploadError;
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::{DESCRIPTION_SAMPLES_MAX, GUEST_WALL_MS_MAX, PLUGINS_STORED_MAX};
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::{TypeRefusal, Update};
use rejoin_edits::DocumentError;
use rejoin_system::supervisor::Supervisor;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Instant;
use tokio::sync::{Mutex, watch};

pub use crate::guest::{Admitted, Roles};

/// What an operator may choose.
#[derive(Debug, Clone)]
pub struct LibrarySettings {
    pub structure: StructureLimits,
    pub compile: CompileBudget,
    /// The `rejoin` binary that compiles; as a rule the running one.
    pub compiler: PathBuf,
    /// Guests that may run at a time.
    pub concurrency: usize,
    /// The time limit of one call, whatever its bucket grants.
    pub guest_wall_ms: u64,
    /// Of the thread that interrupts guests.
    pub supervisor: Supervisor,
    /// A private folder in which the processes of one user share native code.
    pub native_cache: Option<PathBuf>,
}

impl LibrarySettings {
    /// For uploads of up to so many bytes; limits and compile budget follow the size of each.
    pub fn new(compiler: PathBuf, concurrency: usize, plugin_bytes: usize) -> Self {
        Self {
            structure: StructureLimits {
                plugin_bytes,
                ..StructureLimits::default()
            },
            compile: CompileBudget::for_uploads_upto(plugin_bytes),
            compiler,
            concurrency,
            guest_wall_ms: GUEST_WALL_MS_MAX,
            supervisor: Supervisor::of_library(),
            native_cache: None,
        }
    }
}

/// Where the bytes of a plugin come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A new upload, which this node's limits judge.
    Upload,
    /// This node's disk, a peer or a backup. The plugin was accepted once, perhaps by another release or under other settings,
    /// and stays accepted (law 10).
    Stored,
}

/// Why a library could not be opened. Nothing was changed on disk.
#[derive(Debug, thiserror::Error)]
pub enum LibraryError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("the folder {folder} cannot hold plugins: {error}; check its owner and the disk")]
    Folder {
        folder: PathBuf,
        error: std::io::Error,
    },
}

/// The plugins of one node.
pub struct Library {
    // Dropped in this order: compiled code before the engine that it belongs to.
    /// Loaded plugins. No other lock is taken and nothing is awaited while it is held.
    loaded: RwLock<BTreeMap<Digest, Arc<Loaded>>>,
    /// The keys of `loaded`, for those who wait for one.
    ready: watch::Sender<BTreeSet<Digest>>,
    engine: GuestEngine,
    plugin_store: PluginStore,
    compiler: Compiler,
    settings: LibrarySettings,
    /// One admission at a time, so that the count of plugins is believed. Held across compilation.
    admission_lock: Mutex<()>,
    script_engine: Arc<ScriptEngineStore>,
    /// Uploads that are no longer what they were on the disk, or not there. They are to be had again from who has them; until
    /// then the native code is all that there is.
    damaged: watch::Sender<BTreeSet<Digest>>,
    /// The node is going down: long work ends at its next step.
    stopping: AtomicBool,
    /// Law checks and sample runs share one core.
    pub(crate) turns: Turns,
}

struct Loaded {
    plugin: Plugin,
    admitted: Admitted,
    origin: Origin,
}

/// What guides the law check's search through a plugin. Never stored.
pub(crate) struct InstrumentedPlugin {
    pub code: CodeMap,
    copy: Option<Plugin>,
}

impl InstrumentedPlugin {
    pub fn has_copy(&self) -> bool {
        self.copy.is_some()
    }
}

/// The name of a plugin: the SHA-256 of its bytes as uploaded.
pub fn digest_of(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

/// The same away from the asynchronous workers: a large plugin takes a good part of a second.
pub async fn name_of(bytes: &Bytes) -> Result<Digest, UploadError> {
    let bytes = bytes.clone();
    apart(move || Ok(digest_of(&bytes))).await
}

impl Library {
    /// Opens the plugins under a folder. They are loaded when they are first asked for, or by `prepare`.
    pub fn open(folder: &Path, settings: LibrarySettings) -> Result<Self, LibraryError> {
        let plugin_store = PluginStore::open(folder).map_err(|error| LibraryError::Folder {
            folder: folder.to_owned(),
            error,
        })?;
        // Two more than the workers, for admissions and checks of params beside them.
        let engine = GuestEngine::start(settings.concurrency + 2, &settings.supervisor)?;
        let compiler = Compiler::new(settings.compiler.clone(), settings.compile.clone())
            .with_cache(settings.native_cache.clone(), engine.compatibility());
        let script_engine = ScriptEngineStore::new(plugin_store.clone(), engine.compatibility());
        Ok(Self {
            loaded: RwLock::default(),
            ready: watch::Sender::default(),
            engine,
            plugin_store,
            compiler,
            settings,
            admission_lock: Mutex::default(),
            script_engine: Arc::new(script_engine),
            damaged: watch::Sender::default(),
            stopping: AtomicBool::new(false),
            turns: Turns::default(),
        })
    }

    /// Checks, compiles, loads and keeps a plugin. The same bytes again are welcome and change nothing.
    pub async fn admit(self: &Arc<Self>, bytes: Bytes) -> Result<Admitted, UploadError> {
        self.admit_from(bytes, Origin::Upload).await
    }

    /// The same for a plugin of any origin.
    pub async fn admit_from(
        self: &Arc<Self>,
        bytes: Bytes,
        origin: Origin,
    ) -> Result<Admitted, UploadError> {
        let digest = name_of(&bytes).await?;
        let is_whole = !self.is_damaged(digest);
        if let Some(loaded) = self.loaded(digest).filter(|_| is_whole) {
            return Ok(loaded.admitted.clone());
        }
        let _admission_lock = self.admission_lock.lock().await;
        let library = Arc::clone(self);
        let (is_there, count) =
            apart(move || Ok((library.contains(digest), library.list()?.len()))).await?;
        if is_there {
            return self.restore(digest).await;
        }
        if let Some(loaded) = self.loaded(digest) {
            let library = Arc::clone(self);
            apart(move || library.keep_upload(digest, &bytes)).await?;
            return Ok(loaded.admitted.clone());
        }
        if count >= PLUGINS_STORED_MAX && !self.is_damaged(digest) {
            let limit = PLUGINS_STORED_MAX;
            return Err(UploadError::LibraryFull { limit });
        }
        let (loaded, native) = self.build(digest, bytes.clone(), origin).await?;
        let library = Arc::clone(self);
        apart(move || library.keep(digest, &bytes, &native)).await?;
        Ok(self.insert(loaded))
    }

    /// Makes a plugin that is on disk ready for `answer`, compiling it again if need be.
    pub async fn prepare(self: &Arc<Self>, digest: Digest) -> Result<Admitted, UploadError> {
        if let Some(loaded) = self.loaded(digest) {
            return Ok(loaded.admitted.clone());
        }
        let _admission_lock = self.admission_lock.lock().await;
        self.restore(digest).await
    }

    /// What packs scripts. The first call on a machine compiles the script engine, which takes seconds.
    pub async fn packer(self: &Arc<Self>) -> Result<Packer, UploadError> {
        let native = self.script_engine.native(&self.compiler).await?;
        apart(move || Packer::new(&native)).await
    }

    /// Answers a question on this thread. Only the thread's CPU time counts against the limit, so a busy machine gives the
    /// same answer.
    pub fn answer(&self, question: &Question) -> CallReport {
        self.ready(question.binding.digest)
            .map_or_else(CallReport::failed, |loaded| {
                self.caller(&loaded.plugin).answer(question)
            })
    }

    /// The same, with as many calls as its operations need.
    pub fn answer_in_full(&self, question: &Question) -> Answer {
        self.answer_logged(question, drop)
    }

    /// Like [`Self::answer_in_full`], and passes on the log of each call.
    pub(crate) fn answer_logged(
        &self,
        question: &Question,
        mut on_log: impl FnMut(GuestLog),
    ) -> Answer {
        let mut call = |question: &Question| {
            self.turns.pass();
            let report = self.answer(question);
            on_log(report.log);
            report.answer
        };
        let mut answer = call(question);
        while let (
            Ask::Apply { operations, .. },
            Answer::Applied {
                state,
                outcomes,
                effects,
                fuel,
                ..
            },
        ) = (&question.ask, answer.clone())
            && outcomes.len() < operations.len()
        {
            let siblings = Vec::from_iter(state.map(|state| Version::value(state, 0)));
            let ask = Ask::Apply {
                siblings,
                operations: operations[outcomes.len()..].to_vec(),
            };
            answer = call(&Question {
                ask,
                ..question.clone()
            });
            if let Answer::Applied {
                outcomes: later,
                effects: later_effects,
                fuel: more,
                ..
            } = &mut answer
            {
                later.splice(..0, outcomes);
                later_effects.splice(..0, effects);
                *more += fuel;
            }
        }
        answer
    }

    /// The same as `answer`, but by the wall clock, and not beyond a deadline: what is left of it bounds the call like its limit does.
    pub fn answer_by(&self, question: &Question, deadline: Option<Instant>) -> CallReport {
        let loaded = match self.ready(question.binding.digest) {
            Ok(loaded) => loaded,
            Err(failure) => return CallReport::failed(failure),
        };
        let mut caller = self.caller(&loaded.plugin);
        caller.clock = CallClock::Wall;
        if let Some(deadline) = deadline {
            let left = deadline.saturating_duration_since(Instant::now());
            caller.wall_ms = caller.wall_ms.min(left.as_millis() as u64);
        }
        caller.answer(question)
    }

    /// Answers a question within the budget of a short call, without waiting for the disk or a slot. `None` if that gives no
    /// answer; otherwise the answer and the fuel are those of `answer`.
    pub fn answer_inline(&self, question: &Question) -> Option<CallReport> {
        let loaded = self.loaded(question.binding.digest)?;
        let caller = Caller {
            clock: CallClock::Wall,
            inline: Some(self.engine.free_slot()?),
            ..self.caller(&loaded.plugin)
        };
        Some(caller.answer(question)).filter(|report| !matches!(report.answer, Answer::Failed(_)))
    }

    /// Upgrades a value under the key and binding of a question, on this thread.
    pub(crate) fn upgrade_value(&self, question: &Question, value: &Bytes) -> CallReport {
        self.ready(question.binding.digest)
            .map_or_else(CallReport::failed, |loaded| {
                self.caller(&loaded.plugin).upgrade(question, value)
            })
    }

    /// Calls a data type's `apply` alone, under the key and binding of a question, on this thread. For the view, ask `Ask::View`.
    pub fn delta(
        &self,
        question: &Question,
        state: Option<&Bytes>,
        update: &Update,
    ) -> TypeCall<Result<UpdateDelta, TypeRefusal>> {
        self.call_type(question, |caller| caller.delta(state, update, drop))
    }

    /// The typical operations of a data type, under the binding of a question, on this thread.
    pub fn operations(&self, question: &Question) -> TypeCall<Vec<Bytes>> {
        self.call_type(question, |caller| caller.operations())
    }

    /// The same for its typical queries.
    pub fn queries(&self, question: &Question) -> TypeCall<Vec<Bytes>> {
        self.call_type(question, |caller| caller.queries())
    }

    /// The fingerprint of a value, under the key and binding of a question, on this thread.
    pub fn fingerprint(&self, question: &Question, value: &Bytes) -> TypeCall<Bytes> {
        self.call_library(question, |caller| caller.fingerprint(value))
    }

    /// What a client would put after one edit, under the key and binding of a question, on this thread.
    pub fn edit(
        &self,
        question: &Question,
        state: Option<&Bytes>,
        request: EditRequest,
    ) -> TypeCall<Option<Bytes>> {
        self.call_library(question, |caller| caller.edit(state, request))
    }

    fn call_library<R>(
        &self,
        question: &Question,
        call: impl FnOnce(&LibraryCaller) -> TypeCall<R>,
    ) -> TypeCall<R> {
        match self.ready(question.binding.digest) {
            Ok(loaded) => call(&LibraryCaller::new(&self.caller(&loaded.plugin), question)),
            Err(failure) => TypeCall::failed(failure),
        }
    }

    pub(crate) fn call_type<R>(
        &self,
        question: &Question,
        call: impl FnOnce(&TypeCaller) -> TypeCall<R>,
    ) -> TypeCall<R> {
        let called = self.ready(question.binding.digest).and_then(|loaded| {
            let caller = self.caller(&loaded.plugin);
            TypeCaller::new(&caller, question).map(|caller| call(&caller))
        });
        called.unwrap_or_else(TypeCall::failed)
    }

    /// A plugin as the component that is compiled: its bytes, or the wrapping of a core module. Blocks.
    pub fn component(&self, digest: Digest) -> Result<Bytes, UploadError> {
        Ok(
            inspect(&self.bytes(digest)?, &StructureLimits::for_stored())?
                .into_owned()
                .into(),
        )
    }

    /// Instruments a plugin and compiles the copy. Blocks, so it must not be called from an asynchronous task.
    pub(crate) fn instrumented(&self, digest: Digest) -> Result<InstrumentedPlugin, UploadError> {
        let (code, copy) = instrument(&self.component(digest)?);
        let Some(copy) = copy else {
            return Ok(InstrumentedPlugin { code, copy: None });
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| UploadError::CompilerBroken {
            message: error.to_string(),
        })?;
        let origin = self
            .loaded(digest)
            .map_or(Origin::Stored, |loaded| loaded.origin);
        let native = runtime.block_on(self.compile(&copy, origin))?;
        // A plugin that has all the memories that it may have leaves none for the trace, on any node.
        let component = artefact::load(&native, &self.engine).ok();
        let mut copy = component
            .map(|component| Plugin::link(&self.engine, digest, &component))
            .transpose()?;
        if let (Some(copy), Some(plain)) = (&mut copy, self.loaded(digest)) {
            copy.is_three_way = plain.plugin.is_three_way;
            copy.limits = plain.plugin.limits;
        }
        Ok(InstrumentedPlugin { code, copy })
    }

    /// The trace of a call of an instrumented copy; empty if there is no copy.
    pub(crate) fn trace(
        &self,
        plugin: &InstrumentedPlugin,
        question: &Question,
    ) -> Result<Vec<u8>, GuestFailure> {
        let Some(copy) = &plugin.copy else {
            return Ok(Vec::new());
        };
        self.caller(copy).trace(question)
    }

    /// Asks a plugin whether it accepts params, on this thread.
    pub fn check_params(&self, digest: Digest, params: &[u8]) -> Result<(), ParamsError> {
        self.review_params(digest, params).map(drop)
    }

    /// Like [`Self::check_params`], and returns what the plugin has logged as warnings.
    pub fn review_params(&self, digest: Digest, params: &[u8]) -> Result<Vec<String>, ParamsError> {
        let loaded = self.ready(digest)?;
        let reviewed = self
            .turns
            .share(|| self.caller(&loaded.plugin).check_params(params));
        let is_script = || {
            self.admitted(digest)
                .is_ok_and(|admitted| admitted.description.script.is_some())
        };
        match reviewed {
            // A script runs its cases here, and may need more for them than one call gets.
            Err(ParamsError::Failed(failure)) if failure.is_deterministic() && is_script() => {
                let warning = "the script's cases are too expensive to run with these params; check yourself that no param is missing";
                Ok(vec![warning.to_owned()])
            }
            reviewed => reviewed,
        }
    }

    fn caller<'a>(&'a self, plugin: &'a Plugin) -> Caller<'a> {
        Caller {
            engine: &self.engine,
            plugin,
            wall_ms: self.settings.guest_wall_ms,
            clock: CallClock::Cpu,
            inline: None,
        }
    }

    /// Has checks, rehearsals and replays end at their next step.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Whether it is ready in memory; asks no disk.
    pub fn is_loaded(&self, digest: Digest) -> bool {
        self.loaded(digest).is_some()
    }

    /// The plugins that are ready in memory.
    pub fn watch_loaded(&self) -> watch::Receiver<BTreeSet<Digest>> {
        self.ready.subscribe()
    }

    /// False for a plugin that is not loaded.
    pub fn is_script(&self, digest: Digest) -> bool {
        self.loaded(digest)
            .is_some_and(|loaded| loaded.admitted.description.script.is_some())
    }

    /// Whether it is a script whose engine is known to give wrong results. False for a plugin that is not loaded.
    pub fn has_faulty_engine(&self, digest: Digest) -> bool {
        self.loaded(digest).is_some_and(|loaded| {
            let description = &loaded.admitted.description;
            description.script.is_some() && description.script_engine < SOUND_ENGINE_MIN
        })
    }

    /// Whether the plugin is a script that may have a warning for this value. False for a plugin that is not loaded.
    pub fn may_misfit(&self, digest: Digest, value: &[u8]) -> bool {
        self.loaded(digest).is_some_and(|loaded| {
            let description = &loaded.admitted.description;
            description.script.is_some()
                && !(description.script_fit.as_ref()).is_some_and(|test| test.passes(value))
        })
    }

    /// Fails if a loaded script has a rule `byId`, for which the value has an item whose id is null or empty.
    pub fn check_ids(&self, digest: Digest, value: &[u8]) -> Result<(), DocumentError> {
        let loaded = self.loaded(digest);
        let test = loaded
            .as_ref()
            .and_then(|loaded| loaded.admitted.description.script_fit.as_ref());
        test.map_or(Ok(()), |test| test.check_ids(value))
    }

    /// Whether its merges depend on the ancestor. One that is not loaded is assumed to.
    pub fn takes_ancestor(&self, digest: Digest) -> bool {
        self.loaded(digest)
            .is_none_or(|loaded| loaded.admitted.description.is_three_way)
    }

    /// Whether its bytes are on the disk, as far as anybody has looked.
    pub fn contains(&self, digest: Digest) -> bool {
        self.plugin_store.contains(digest) && !self.is_damaged(digest)
    }

    /// The same away from the asynchronous workers.
    pub async fn has(self: &Arc<Self>, digest: Digest) -> Result<bool, UploadError> {
        let library = Arc::clone(self);
        apart(move || Ok(library.contains(digest))).await
    }

    fn is_damaged(&self, digest: Digest) -> bool {
        self.damaged.borrow().contains(&digest)
    }

    /// Plugins whose bytes are to be had again.
    pub fn damaged(&self) -> watch::Receiver<BTreeSet<Digest>> {
        self.damaged.subscribe()
    }

    fn note_damaged(&self, digest: Digest) {
        if self
            .damaged
            .send_if_modified(|damaged| damaged.insert(digest))
        {
            tracing::warn!(%digest, "a plugin file is damaged or missing; another node may have a copy");
        }
    }

    fn note_whole(&self, digest: Digest) {
        self.damaged
            .send_if_modified(|damaged| damaged.remove(&digest));
    }

    /// Digests of all plugins on disk.
    pub fn list(&self) -> Result<Vec<Digest>, UploadError> {
        self.plugin_store.list().map_err(disk)
    }

    /// A plugin's bytes as uploaded. Bytes that have rotted are given to nobody, and the plugin goes on without them.
    pub fn bytes(&self, digest: Digest) -> Result<Bytes, UploadError> {
        let found = match self.plugin_store.wasm(digest) {
            Ok(bytes) => Some(bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(disk(error)),
        };
        let is_known = found.is_some() || self.is_loaded(digest);
        match found.filter(|bytes| digest_of(bytes) == digest) {
            Some(bytes) => Ok(bytes.into()),
            None => {
                if is_known {
                    self.note_damaged(digest);
                }
                Err(UploadError::Missing { digest })
            }
        }
    }

    /// The same away from the asynchronous workers.
    pub async fn upload(self: &Arc<Self>, digest: Digest) -> Result<Bytes, UploadError> {
        let library = Arc::clone(self);
        apart(move || library.bytes(digest)).await
    }

    /// What is known of a plugin; loads it if that needs no compilation.
    pub fn admitted(&self, digest: Digest) -> Result<Admitted, GuestFailure> {
        Ok(self.ready(digest)?.admitted.clone())
    }

    /// Forgets a plugin. Calls that run finish; the caller has made sure that no bucket uses it.
    pub fn remove(&self, digest: Digest) -> Result<(), UploadError> {
        self.plugin_store.remove(digest).map_err(disk)?;
        self.note_whole(digest);
        let mut loaded = self.loaded.write().unwrap_or_else(PoisonError::into_inner);
        loaded.remove(&digest);
        self.ready.send_if_modified(|ready| ready.remove(&digest));
        Ok(())
    }

    /// Forgets a plugin if it is of no use, as the caller sees it while nothing is admitted.
    pub async fn remove_if(
        self: &Arc<Self>,
        digest: Digest,
        is_unused: impl FnOnce() -> bool,
    ) -> Result<(), UploadError> {
        let _admission_lock = self.admission_lock.lock().await;
        if !is_unused() {
            return Ok(());
        }
        let library = Arc::clone(self);
        apart(move || library.remove(digest)).await
    }

    fn loaded(&self, digest: Digest) -> Option<Arc<Loaded>> {
        let loaded = self.loaded.read().unwrap_or_else(PoisonError::into_inner);
        loaded.get(&digest).cloned()
    }

    fn insert(&self, new: Loaded) -> Admitted {
        let admitted = new.admitted.clone();
        let mut loaded = self.loaded.write().unwrap_or_else(PoisonError::into_inner);
        loaded.insert(admitted.digest, Arc::new(new));
        self.ready
            .send_if_modified(|ready| ready.insert(admitted.digest));
        admitted
    }

    /// The loaded plugin; if it only lies on disk, from its native code.
    fn ready(&self, digest: Digest) -> Result<Arc<Loaded>, GuestFailure> {
        if let Some(loaded) = self.loaded(digest) {
            return Ok(loaded);
        }
        if !self.plugin_store.contains(digest) {
            return Err(GuestFailure::Missing { digest });
        }
        if let Some(loaded) = self.load_native(digest) {
            self.insert(loaded);
        }
        self.loaded(digest).ok_or_else(|| GuestFailure::Host {
            digest,
            message: "it has to be compiled again, which is under way".to_owned(),
        })
    }

    /// From disk: the native code if it is sound, else by compiling what was uploaded.
    async fn restore(self: &Arc<Self>, digest: Digest) -> Result<Admitted, UploadError> {
        let library = Arc::clone(self);
        let loaded = apart(move || Ok(library.load_native(digest))).await?;
        if let Some(loaded) = loaded {
            return Ok(self.insert(loaded));
        }
        let bytes = self.upload(digest).await?;
        let (loaded, native) = self.build(digest, bytes, Origin::Stored).await?;
        let library = Arc::clone(self);
        apart(move || library.keep_native(digest, &native).map_err(disk)).await?;
        Ok(self.insert(loaded))
    }

    fn load_native(&self, digest: Digest) -> Option<Loaded> {
        let sealed = self
            .plugin_store
            .native(digest, self.engine.compatibility())
            .ok()?;
        let native = artefact::unseal(&sealed, digest, self.engine.compatibility())?;
        let size_bytes = self.plugin_store.wasm_bytes(digest).ok()?;
        self.load(digest, native, size_bytes, Origin::Stored).ok()
    }

    /// Everything from bytes to a plugin that has introduced itself; touches no disk.
    async fn build(
        self: &Arc<Self>,
        digest: Digest,
        bytes: Bytes,
        origin: Origin,
    ) -> Result<(Loaded, Vec<u8>), UploadError> {
        let size_bytes = bytes.len();
        let limits = match origin {
            Origin::Upload => self.settings.structure.clone(),
            Origin::Stored => StructureLimits::for_stored(),
        };
        let (component, is_script) = apart(move || {
            let component = inspect(&bytes, &limits)?;
            Ok(match SHARED.remainder(&bytes, &component) {
                Some(remainder) => (remainder, true),
                None => (component.into_owned(), false),
            })
        })
        .await?;
        if is_script {
            self.script_engine.native(&self.compiler).await?;
        }
        let native = self.compile(&component, origin).await?;
        let library = Arc::clone(self);
        apart(move || Ok((library.load(digest, &native, size_bytes, origin)?, native))).await
    }

    async fn compile(&self, component: &[u8], origin: Origin) -> Result<Vec<u8>, UploadError> {
        match origin {
            Origin::Upload => self.compiler.compile(component).await,
            Origin::Stored => {
                let budget = CompileBudget::for_stored();
                self.compiler.compile_within(component, &budget).await
            }
        }
    }

    fn load(
        &self,
        digest: Digest,
        native: &[u8],
        size_bytes: usize,
        origin: Origin,
    ) -> Result<Loaded, UploadError> {
        let component = artefact::load(native, &self.engine);
        // Sound native code that does not load wants more instances or tables than the pool has.
        let component = component.map_err(|message| UploadError::CompileRefused { message })?;
        let wanted = component.component_type();
        let wanted = wanted.get_import(self.engine.wasmtime(), &SHARED.import_name);
        if wanted.is_some() {
            self.script_engine.load_into(&self.engine)?;
        }
        let (plugin, description) = introduce(&self.engine, digest, &component)?;
        if let (Some(message), Origin::Upload) = (description.extras_error.clone(), origin) {
            return Err(UploadError::Description { message });
        }
        if description.samples_ignored > 0 {
            let ignored = description.samples_ignored;
            tracing::warn!(%digest, ignored, "only the first {DESCRIPTION_SAMPLES_MAX} samples of a plugin are used");
        }
        let admitted = Admitted {
            digest,
            is_finisher: plugin.finish.is_some() || description.script_finishes,
            description,
            roles: plugin.roles(),
            size_bytes,
            native_bytes: native.len(),
            is_upcaster: plugin.upgrade.is_some(),
            is_updater: plugin.updater.is_some(),
            has_queries: plugin.querier.is_some(),
            has_equality: plugin.fingerprint.is_some(),
            is_editor: plugin.editor.is_some(),
        };
        Ok(Loaded {
            plugin,
            admitted,
            origin,
        })
    }

    /// The upload last: native code without it is never looked at.
    fn keep(&self, digest: Digest, bytes: &[u8], native: &[u8]) -> Result<(), UploadError> {
        let kept = self.keep_native(digest, native).map_err(disk);
        let kept = kept.and_then(|()| self.keep_upload(digest, bytes));
        kept.inspect_err(|_| {
            // Already failing; what stays of the native code is harmless and replaced by a retry.
            let _ = self.plugin_store.remove_native(digest);
        })
    }

    fn keep_native(&self, digest: Digest, native: &[u8]) -> std::io::Result<()> {
        let engine = self.engine.compatibility();
        let sealed = artefact::seal(native, digest, engine);
        self.plugin_store.put_native(digest, engine, &sealed)
    }

    /// In the place of a file that has rotted, if there is one.
    fn keep_upload(&self, digest: Digest, bytes: &[u8]) -> Result<(), UploadError> {
        self.plugin_store.put_wasm(digest, bytes).map_err(disk)?;
        self.note_whole(digest);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_plugin_that_came_into_use_meanwhile_is_not_removed() {
        let folder = tempfile::tempdir().expect("a folder");
        let settings = LibrarySettings::new("/nowhere".into(), 1, 1024);
        let library = Library::open(folder.path(), settings).expect("a library");
        let library = Arc::new(library);
        let digest = digest_of(b"plugin");
        library
            .plugin_store
            .put_wasm(digest, b"plugin")
            .expect("kept");
        let removed = library.remove_if(digest, || false).await;
        removed.expect("nothing is done");
        assert!(library.contains(digest));
        let removed = library.remove_if(digest, || true).await;
        removed.expect("it is there");
        assert!(!library.contains(digest));
    }
}

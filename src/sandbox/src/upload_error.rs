//! Why an upload was refused: the messages that authors of plugins see.
//!
//! Every message starts with its code, says whose fault it is and names the fix. Codes are stable:
//! clients and documentation refer to them.
//!
//! Invariant: a refused upload leaves nothing behind, so it may be sent again after the fix.

use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::GuestFailure;

/// Why a plugin was not admitted. Nothing of it is kept.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UploadError {
    #[error("P001 the upload is empty; send the bytes of a .wasm file")]
    Empty,
    #[error(
        "P002 the plugin has {found} bytes or more, and this node's limit is {limit}; its author can strip it (wasm-opt -Oz, strip = true), or an operator can raise plugin_bytes_max"
    )]
    TooLarge { found: usize, limit: usize },
    #[error(
        "P003 the wrong file was sent: this is text, not WebAssembly; build it with `rejoin plugin build`, convert WAT with `wasm-tools parse`, or name a script NAME.js (over HTTP, add ?script=NAME.js)"
    )]
    Text,
    #[error(
        "P004 this is a native program ({format}), not WebAssembly; build it for the target wasm32-unknown-unknown"
    )]
    Native { format: &'static str },
    #[error(
        "P005 this is native code precompiled by Wasmtime, which nodes do not accept; send the original .wasm file"
    )]
    Precompiled,
    #[error(
        "P006 this is an archive or a compressed file ({format}); unpack it and send the .wasm file itself"
    )]
    Archive { format: &'static str },
    #[error(
        "P007 this file has no WebAssembly header (\\0asm); send the .wasm file from your build"
    )]
    NotWasm,
    #[error(
        "P008 the WebAssembly is not valid: {message}; check that the whole file was sent, and build it again with current tools"
    )]
    Malformed { message: String },
    #[error(
        "P010 the plugin has {found} {what}, and this node's limit is {limit}; its author can simplify the code or build it with optimisation, or an operator can raise plugin_bytes_max, which raises this limit too"
    )]
    Structure {
        what: &'static str,
        found: u64,
        limit: u64,
    },
    #[error(
        "P011 the plugin uses a WebAssembly feature that is disabled here: {message}; build \
         without threads, memory64, relaxed SIMD, exceptions, GC, tail calls and async (Rust: \
         plain wasm32-unknown-unknown)"
    )]
    Feature { message: String },
    #[error(
        "P020 the plugin imports {import}{functions}, but only rejoin:plugin/log is available; its author must build it without that import (Rust: --target wasm32-unknown-unknown; C: no libc; JavaScript: jco with --backend-qjs-stub-wasi; Python: --stub-wasi)"
    )]
    ForeignImport { import: String, functions: String },
    #[error(
        "P021 the plugin uses {what}, which is not supported; build it against the unchanged contract in wit/"
    )]
    ForeignType { what: &'static str },
    #[error(
        "P022 the plugin was built against {found}, but this node supports rejoin:plugin@{ours}; its author must build it against wit/v1, or an operator must upgrade the cluster"
    )]
    ContractVersion { found: String, ours: &'static str },
    #[error(
        "P023 the plugin does not export rejoin:plugin/about@1.0.0; its author must implement `describe` and `check-params` and build for a world of wit/v1"
    )]
    NoAbout,
    #[error(
        "P024 the plugin exports neither rejoin:plugin/resolver nor rejoin:plugin/validator at 1.0.0; its author must implement at least one and build for a world of wit/v1"
    )]
    NoRole,
    #[error(
        "P025 the plugin's {function} does not match wit/v1: {message}; its author must build against the unchanged contract"
    )]
    WrongShape {
        function: &'static str,
        message: String,
    },
    #[error(
        "P030 this is a core module without the contract's exports; its author must build a library for wasm32-unknown-unknown, not a program or for WASI, and send a component (wit-bindgen, jco, componentize-py) or export the canonical-ABI names (cm32p2|rejoin:plugin/about@1|describe, cm32p2_memory, ...)"
    )]
    PlainCore,
    #[error(
        "P031 this core module cannot be wrapped into a component: {message}; its author must fix those exports"
    )]
    Wrapping { message: String },
    #[error(
        "P040 compiling the plugin took more than {budget}; its author can split large functions or build with optimisation, or an operator can raise plugin_bytes_max, which raises this budget too"
    )]
    CompileBudget { budget: String },
    #[error(
        "P041 the plugin cannot be compiled for this node: {message}; its author can simplify it, or report a bug if it is already simple"
    )]
    CompileRefused { message: String },
    #[error(
        "P042 this node cannot compile plugins: {message}; this is not the plugin's fault: retry, or ask an operator to check the node's log"
    )]
    CompilerBroken { message: String },
    #[error(
        "P043 this node is too busy to prepare the plugin: it did not get enough CPU time within {limit_ms} ms; this is not the plugin's fault: retry later or at another node"
    )]
    Busy { limit_ms: u64 },
    #[error("P050 the plugin's `describe` failed: {failure}")]
    Describe { failure: GuestFailure },
    #[error("P051 the plugin's description is invalid: {message}; its author must fix `describe`")]
    Description { message: String },
    #[error("P052 the plugin fails on one of its own samples: {message}")]
    Sample { message: String },
    #[error(
        "P053 the plugin's `check-params`, or the `realloc` before it, failed: {failure}; its author must make it return an error instead"
    )]
    CheckParams { failure: GuestFailure },
    #[error(
        "P060 the limit of {limit} plugins has been reached; find an unused one with `rejoin plugin list`, and remove it with `rejoin plugin remove NAME@VERSION`"
    )]
    LibraryFull { limit: usize },
    #[error(
        "P061 this node cannot store the plugin: {message}; this is not the plugin's fault: retry, or ask an operator to check the node's disk"
    )]
    Disk { message: String },
    #[error("P062 this node does not have the plugin {digest}; upload it, or fetch it from a peer")]
    Missing { digest: Digest },
    #[error("P070 the plugin is {message}")]
    Unlawful { message: String },
    #[error(
        "P071 the law check did not finish on this node: {message}; this is not the plugin's fault, and a retry is safe"
    )]
    LawsUnchecked { message: String },
    #[error("P080 the script was refused: {message}")]
    Script { message: String },
}

impl UploadError {
    /// The stable code that the message starts with.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Empty => "P001",
            Self::TooLarge { .. } => "P002",
            Self::Text => "P003",
            Self::Native { .. } => "P004",
            Self::Precompiled => "P005",
            Self::Archive { .. } => "P006",
            Self::NotWasm => "P007",
            Self::Malformed { .. } => "P008",
            Self::Structure { .. } => "P010",
            Self::Feature { .. } => "P011",
            Self::ForeignImport { .. } => "P020",
            Self::ForeignType { .. } => "P021",
            Self::ContractVersion { .. } => "P022",
            Self::NoAbout => "P023",
            Self::NoRole => "P024",
            Self::WrongShape { .. } => "P025",
            Self::PlainCore => "P030",
            Self::Wrapping { .. } => "P031",
            Self::CompileBudget { .. } => "P040",
            Self::CompileRefused { .. } => "P041",
            Self::CompilerBroken { .. } => "P042",
            Self::Busy { .. } => "P043",
            Self::Describe { .. } => "P050",
            Self::Description { .. } => "P051",
            Self::Sample { .. } => "P052",
            Self::CheckParams { .. } => "P053",
            Self::LibraryFull { .. } => "P060",
            Self::Disk { .. } => "P061",
            Self::Missing { .. } => "P062",
            Self::Unlawful { .. } => "P070",
            Self::LawsUnchecked { .. } => "P071",
            Self::Script { .. } => "P080",
        }
    }

    /// Whether this node is at fault, so that the same bytes may pass later or elsewhere.
    pub fn is_hosts_fault(&self) -> bool {
        match self {
            Self::CompilerBroken { .. } | Self::Disk { .. } | Self::Missing { .. } => true,
            Self::LibraryFull { .. } | Self::LawsUnchecked { .. } | Self::Busy { .. } => true,
            Self::Describe { failure } => !failure.is_deterministic(),
            _ => false,
        }
    }
}

impl From<wasmparser::Error> for UploadError {
    fn from(error: wasmparser::Error) -> Self {
        let message = error.to_string();
        match error.missing_wasm_feature() {
            Some(_) => Self::Feature { message },
            None => Self::Malformed { message },
        }
    }
}

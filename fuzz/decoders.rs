//! The decoders of the sandbox, storage, server and command-line crates, as one small crate.
//!
//! Nothing is copied: these are the files of those crates, without the modules that need Wasmtime, a storage engine or a
//! socket.
#![allow(dead_code, reason = "the targets use only the decoders")]

// The inspection asks Wasmtime one question, below.
extern crate self as wasmtime;
// The command line uses the server's `plugins::params`.
extern crate self as rejoin_server;

#[path = "../src/cli/src/backup"]
pub mod backup {
    pub mod block;
    pub mod file;
    pub mod key_index;
}

#[path = "../src/cli/src/lines"]
pub mod lines {
    mod backslashes;
    mod cells;
    pub mod fields;
    mod header;
    mod json_lines;
    mod json_records;
    mod json_value;
    mod nesting;
    pub mod notes;
    pub mod options;
    pub mod reader;
    pub mod record;
    mod rows;
    mod source;
    mod table;
}

#[path = "../src/cli/src/records"]
pub mod records {
    pub mod column;
    pub mod content;
    pub mod expiry;
    pub mod key;
    pub mod line;
    mod number;
    mod time_form;
}

#[path = "../src/server/src/gateway"]
pub mod gateway {
    pub mod context_text;
}

#[path = "../src/server/src/plugins"]
pub mod plugins {
    pub mod params;
}

#[path = "../src/storage/src/envelope.rs"]
pub mod envelope;

#[path = "../src/sandbox/src"]
mod sandbox {
    pub mod features;
    pub mod inspection;
    pub mod offsets;
    pub mod upload_error;

    pub mod guest {
        pub mod call_types;
    }

    pub mod laws {
        pub mod bounds;
        pub mod case;
        mod convergence;
        pub mod editing;
        mod effort;
        mod equality;
        pub mod evidence;
        pub mod examiner;
        pub mod law;
        pub mod operations;
        pub mod outcome;
        pub mod report;
        mod rng;
        pub mod script_story;
        mod shrinking;
        mod trial;
        pub mod written;
    }
}

pub use sandbox::*;

/// In place of Wasmtime's, which would have to be compiled for it: no native code is told from other native code. Both are
/// refused; `tests/in_process/fuzz_corpus.rs` asks the real one.
pub struct Engine;

impl Engine {
    pub fn detect_precompiled(_: &[u8]) -> Option<()> {
        None
    }
}

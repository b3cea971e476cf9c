//! Tests that start no node: the sandbox, the engines, the asynchronous shell, scripted clusters and the sources.
//!
//! They are one binary because Cargo links and runs test binaries one after another.

mod architecture;
mod dynamo_paper;
mod edit_formats;
mod error_reference;
mod fuzz_corpus;
mod sandbox;
mod scale;
mod scripted;
mod shell;
mod storage;
mod supply_chain;
mod transcripts;

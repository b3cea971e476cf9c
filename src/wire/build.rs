//! Compiles the protobuf files with a compiler written in Rust, so that no `protoc` is needed.

use std::path::PathBuf;

/// A link to the repository's `proto`, so that `cargo package` puts the files into the crate.
const FOLDER: &str = "proto";
const FILES: [&str; 8] = [
    "rejoin/v1/kv.proto",
    "rejoin/v1/buckets.proto",
    "rejoin/v1/plugins.proto",
    "rejoin/v1/cluster.proto",
    "rejoin/v1/backups.proto",
    "rejoin/v1/inbox.proto",
    "rejoin/v1/pipeline.proto",
    "rejoin/peer/v1/peer.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed={FOLDER}");
    let descriptors = protox::compile(FILES, [FOLDER])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let bytes = prost::Message::encode_to_vec(&descriptors);
    std::fs::write(out.join("rejoin.descriptors"), bytes)?;
    let with_services = cfg!(feature = "services");
    tonic_prost_build::configure()
        .build_client(with_services)
        .build_server(with_services)
        .bytes(".")
        .compile_fds(descriptors)?;
    Ok(())
}

//! Where dependencies come from, in every workspace, and how Wasmtime is built.
//!
//! Licences, banned crates, minimum versions and advisories are in `deny.toml`, which `.ci/run` checks with cargo-deny.

use std::fs;
use std::path::Path;

const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";

/// One `[[package]]` of a lock file.
struct Package {
    name: String,
    version: String,
    /// None: it lies in this repository.
    source: Option<String>,
    has_checksum: bool,
}

#[test]
fn every_dependency_comes_from_crates_io() {
    for file in [
        "Cargo.lock",
        "fuzz/Cargo.lock",
        "plugins/Cargo.lock",
        "plugins/libraries/Cargo.lock",
    ] {
        for package in packages(file) {
            let Package { name, version, .. } = &package;
            match &package.source {
                Some(source) => {
                    assert_eq!(
                        source, CRATES_IO,
                        "{file}: {name} {version} is from elsewhere"
                    );
                    assert!(
                        package.has_checksum,
                        "{file}: {name} {version} has no checksum"
                    );
                }
                None => assert!(
                    is_ours(name),
                    "{file}: {name} {version} has no source and is not ours"
                ),
            }
        }
    }
}

/// `gc` stays compiled in while its proposals are off (RUSTSEC-2026-0570); one compiler, because two could
/// give a guest different fuel. `async` lets the host pause a guest, and gives the guest nothing.
#[test]
fn wasmtime_is_built_with_gc_and_without_a_second_compiler_or_text() {
    let manifest = read("Cargo.toml");
    let line = manifest
        .lines()
        .find(|line| line.starts_with("wasmtime = "));
    let line = line.expect("a line that starts with `wasmtime = ` in Cargo.toml");
    assert!(line.contains("default-features = false"), "{line}");
    assert!(
        line.contains("\"gc\""),
        "the feature `gc` is missing: {line}"
    );
    for feature in ["winch", "wat", "component-model-async", "stack-switching"] {
        assert!(
            !line.contains(&format!("\"{feature}\"")),
            "the feature `{feature}`: {line}"
        );
    }
}

fn is_ours(name: &str) -> bool {
    const OURS: [&str; 18] = [
        "rejoin",
        "automerge-document",
        "cart-validator",
        "contract",
        "grow-only-set",
        "json-merge",
        "mergeable",
        "observed-remove-set",
        "pn-counter",
        "shopping-cart",
        "types",
        "wrap",
        "document",
        "automerge-plugin",
        "json-schema-plugin",
        "loro-plugin",
        "native",
        "yjs-plugin",
    ];
    OURS.contains(&name) || name.starts_with("rejoin-")
}

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn packages(file: &str) -> Vec<Package> {
    let text = read(file);
    let found: Vec<Package> = text.split("[[package]]").skip(1).map(package).collect();
    assert!(!found.is_empty(), "{file} lists no packages");
    found
}

fn package(block: &str) -> Package {
    let field = |name: &str| {
        let start = format!("{name} = \"");
        let line = block.lines().find_map(|line| line.strip_prefix(&start))?;
        Some(line.trim_end_matches('"').to_owned())
    };
    Package {
        name: field("name").expect("a package has a name"),
        version: field("version").expect("a package has a version"),
        source: field("source"),
        has_checksum: field("checksum").is_some(),
    }
}

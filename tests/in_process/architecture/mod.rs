//! The order of layers, the absence of import cycles, and the few rules for which Clippy has no lint.
//!
//! Reads the sources and needs nothing but `std`, so `rustc --test` compiles it alone. Knows no macros: a
//! path that a macro puts together is not seen.
//!
//! Invariant: an exception stands in a list in this file, with its reason; one that is no longer needed
//! fails like a broken rule.

mod imports;
mod sources;

use imports::{Graph, circle, imports, longest_known};
use sources::{Source, code_of, files_with, production, sources, without_tests, words};
use std::collections::{BTreeMap, BTreeSet};

/// Crates whose dependencies are a promise, with all that they may depend on. The compiler holds each crate to its manifest.
const DEPENDENCIES: &[(&str, &[&str])] = &[
    // Nothing that knows time, the network, the disk or WebAssembly.
    (
        "core",
        &[
            "bytes",
            "encoding_rs",
            "hex",
            "md-5",
            "rejoin-edits",
            "rejoin-json",
            "smol_str",
            "thiserror",
            "xxhash-rust",
        ],
    ),
    // A user's program must not compile the server.
    (
        "wire",
        &[
            "bytes",
            "prost",
            "prost-types",
            "rejoin-core",
            "thiserror",
            "tonic",
            "tonic-prost",
            "xxhash-rust",
        ],
    ),
    (
        "client",
        &[
            "bytes",
            "futures-util",
            "h2",
            "hyper",
            "prost",
            "rand",
            "rejoin-core",
            "rejoin-edits",
            "rejoin-json",
            "rejoin-wire",
            "rustls",
            "serde",
            "serde_json",
            "thiserror",
            "tokio",
            "tonic",
            "tonic-prost",
            "tonic-types",
            "tracing",
            "zeroize",
        ],
    ),
];

/// The server from the ground up. A module imports from lower floors only, never from its own floor.
///
/// The slices above `node` share two things: all of them call or check plugins, and `buckets` and `conflicts` list keys as `kv` does.
const SERVER: &[&[&str]] = &[
    &["reason"],
    &["config", "status", "telemetry"],
    &["admission", "runtime"],
    &["peers"],
    &["membership"],
    &["node"],
    &["plugins"],
    &["gateway", "kv", "ops", "shard"],
    &["buckets", "conflicts"],
    &["server"],
];

/// The core from the ground up. Membership changes catalogs, so it is above them; shards know nothing of it.
const CORE: &[&[&str]] = &[
    &["limits"],
    &["escape", "collection", "pem", "health", "previous_release"],
    &["owned_bytes"],
    &["names"],
    &["codec"],
    &["causality"],
    &["ring"],
    &["bucket"],
    &["metadata", "reconcile"],
    &["membership", "replica"],
    &["repair"],
    &["coordinator"],
    &["machine"],
];

/// Where errors are only told to people, or logged: the binary and the shell that starts a node.
const ANYHOW: &[(&str, &str)] = &[
    (
        "src/server/src/server/listeners.rs",
        "a listener that ends, ends the process",
    ),
    ("src/cli/", "the only caller is a person"),
    ("src/testkit/", "the only callers are people and tests"),
    (
        "src/server/src/membership/dialer.rs",
        "every error means: log it and dial again",
    ),
    (
        "src/server/src/plugins/distribution.rs",
        "every error of a fetch means: try the next peer",
    ),
    (
        "src/server/src/server/bootstrap.rs",
        "whoever starts a node is a person",
    ),
    (
        "src/server/src/membership/task.rs",
        "a catalog that cannot be read ends the start of the node, before a person",
    ),
    (
        "src/server/src/server/mod.rs",
        "a node that does not start says why to its operator",
    ),
];

/// Names that say nothing of what is inside.
const EMPTY_NAMES: &[&str] = &[
    "common", "helper", "helpers", "manager", "managers", "misc", "util", "utils",
];

// ---- The rules ----

#[test]
fn modules_of_the_server_import_from_lower_floors_only() {
    check_floors("server", SERVER);
}

#[test]
fn modules_of_the_core_import_from_lower_floors_only() {
    check_floors("core", CORE);
}

fn check_floors(name: &str, floors: &[&[&str]]) {
    let mut broken = Vec::new();
    for file in sources(&[&format!("src/{name}/src")]) {
        let Some(own) = file.module.get(1) else {
            continue;
        };
        let floor = floor_of(floors, own);
        if floor.is_none() {
            broken.push(format!("{}: the module `{own}` has no floor", file.path));
        }
        for path in imports(&file) {
            let Some(other) = path.target.get(1).filter(|other| *other != own) else {
                continue;
            };
            if floor_of(floors, other).is_none_or(|below| Some(below) >= floor) {
                broken.push(format!(
                    "{}:{}: `{own}` imports from `{other}`, which is not below it",
                    file.path, path.line
                ));
            }
        }
    }
    none(&broken, "floors, from the ground up", floors);
}

#[test]
fn the_core_and_the_client_depend_on_listed_crates_only() {
    for (name, allowed) in DEPENDENCIES {
        let manifest =
            std::fs::read_to_string(format!("src/{name}/Cargo.toml")).expect("a manifest");
        let found: Vec<&str> = manifest
            .lines()
            .skip_while(|line| *line != "[dependencies]")
            .skip(1)
            .take_while(|line| !line.starts_with('['))
            .filter(|line| line.starts_with(char::is_alphabetic))
            .filter_map(|line| line.split(['.', ' ']).next())
            .collect();
        assert_eq!(found, *allowed, "the dependencies of src/{name}");
    }
}

#[test]
fn the_machine_is_implemented_in_one_file() {
    let found = files_with(sources(&["src/core/src"]), |code| {
        without_tests(code).contains("Machine<")
    });
    let router = ("src/core/src/machine/router.rs", "it only dispatches");
    exactly(
        &found,
        &[router],
        "new work of a shard is a component that owns its state",
    );
}

#[test]
fn no_path_climbs_more_than_one_module() {
    let found = files_with(production(), |code| code.contains("super::super"));
    exactly(
        &found,
        &[],
        "a path that leaves its folder starts at `crate`",
    );
}

#[test]
fn modules_do_not_import_each_other_in_a_circle() {
    let files = production();
    let modules: BTreeSet<&[String]> = files.iter().map(|file| file.module.as_slice()).collect();
    let mut graph = Graph::new();
    for file in files.iter().filter(|file| !file.module.is_empty()) {
        let edges = graph.entry(file.module.join("::")).or_default();
        for path in imports(file) {
            let module = longest_known(&path.target, &modules);
            if !module.is_empty() && module != file.module.as_slice() {
                let place = format!("{}:{}", file.path, path.line);
                edges.entry(module.join("::")).or_insert(place);
            }
        }
    }
    let mut told = String::new();
    while let Some(circle) = circle(&graph) {
        for pair in circle.windows(2) {
            let place = &graph[&pair[0]][&pair[1]];
            told += &format!("\n  {} -> {} at {place}", pair[0], pair[1]);
        }
        told += "\n";
        cut(&mut graph, &circle);
    }
    assert!(
        told.is_empty(),
        "modules import each other in a circle; move what they share below both:{told}"
    );
}

/// Takes a circle's last import out, so that the next circle is found.
fn cut(graph: &mut Graph, circle: &[String]) {
    if let [.., from, to] = circle {
        graph.entry(from.clone()).or_default().remove(to);
    }
}

#[test]
fn a_public_type_name_occurs_once() {
    let mut places = BTreeMap::<String, Vec<String>>::new();
    // The simulator is no part of the binary, and names its nodes and disks after those that they stand for.
    let is_simulated = |file: &Source| file.path.starts_with("src/sim/");
    for file in production().iter().filter(|file| !is_simulated(file)) {
        for line in without_tests(&code_of(&file.text)).lines() {
            if let ["pub", "struct" | "enum" | "trait" | "type", name] =
                words(line).take(3).collect::<Vec<_>>()[..]
            {
                places
                    .entry(name.to_owned())
                    .or_default()
                    .push(file.path.clone());
            }
        }
    }
    assert!(places.contains_key("Object"), "types are found");
    places.retain(|_, files| files.len() > 1);
    assert!(places.is_empty(), "one word names one thing: {places:#?}");
}

#[test]
fn a_type_name_occurs_once_in_the_server() {
    let mut places = BTreeMap::<String, Vec<String>>::new();
    for file in sources(&["src/server/src"]) {
        let code = without_tests(&code_of(&file.text));
        // An indented type belongs to an impl or a function.
        for line in code.lines().filter(|line| !line.starts_with(' ')) {
            let words = words(line).skip_while(|word| ["pub", "crate", "super"].contains(word));
            if let ["struct" | "enum" | "trait" | "type", name] =
                words.take(2).collect::<Vec<_>>()[..]
            {
                places
                    .entry(name.to_owned())
                    .or_default()
                    .push(file.path.clone());
            }
        }
    }
    assert!(places.contains_key("Bootstrap"), "types are found");
    places.retain(|_, files| files.len() > 1);
    assert!(places.is_empty(), "one word names one thing: {places:#?}");
}

#[test]
fn no_crate_includes_a_file_from_outside_its_package() {
    let mut broken = Vec::new();
    for file in sources(&["src"]) {
        let includes = file.text.contains("include_str!") || file.text.contains("include_bytes!");
        if !file.path.ends_with("/build.rs") && (file.module.is_empty() || !includes) {
            continue;
        }
        // The folders between src/CRATE and the file.
        let depth = file.path.matches('/').count() - 2;
        let outside = format!("\"{}", "../".repeat(depth + 1));
        if file.text.contains(&outside) || file.text.contains("\"/../") {
            broken.push(file.path);
        }
    }
    assert!(
        broken.is_empty(),
        "`cargo package` would omit what these include; link to it from the crate's folder: {broken:#?}"
    );
}

#[test]
fn every_file_opens_with_what_it_is() {
    let files = sources(&["src", "tests", "examples", "benches"]);
    let broken: Vec<&str> = files
        .iter()
        .filter(|file| !file.text.starts_with("//! "))
        .map(|file| file.path.as_str())
        .collect();
    assert!(
        broken.is_empty(),
        "files start with `//! ` and a sentence on what they are:\n  {}",
        broken.join("\n  ")
    );
}

#[test]
fn anyhow_is_used_at_the_edges_only() {
    let found = files_with(production(), |code| {
        words(code).any(|word| word == "anyhow")
    });
    exactly(
        &found,
        ANYHOW,
        "rooms with callers that treat errors differently return an enum of their own, not `anyhow`",
    );
}

#[test]
fn what_only_linux_has_stands_in_one_module() {
    let marks = [
        "target_os",
        "os::linux",
        "seccompiler",
        "death_signal",
        "rustix::thread",
        "\"/proc/",
        "\"/sys/",
    ];
    let is_bound = |file: &Source| marks.iter().any(|mark| file.text.contains(mark));
    let found = production().into_iter().filter(is_bound);
    exactly(
        &found.map(|file| file.path).collect(),
        &[
            ("src/system/src/platform/", "it has a fall-back"),
            (
                "src/cli/src/bench/usage.rs",
                "it only reads files of other processes, and reports nothing where they are missing",
            ),
        ],
        "`rejoin dev` must build on other systems: call `rejoin_system::platform`",
    );
}

/// Clippy has no lint against `async`; src/core/clippy.toml has the core's other rules.
#[test]
fn the_core_has_no_async_code() {
    let found = files_with(sources(&["src/core/src"]), |code| {
        words(code).any(|word| word == "async")
    });
    let is_decision = |path: &String| path.starts_with("src/core/src/coordinator/put/d");
    let others = BTreeSet::from_iter(found.into_iter().filter(|path| !is_decision(path)));
    exactly(
        &others,
        &[],
        "the core is a plain state machine, which polls the decision of a write by hand",
    );
}

/// `cargo test-long` runs every ignored test, so `#[ignore]` can only move a test there.
#[test]
fn only_tests_of_the_extended_and_long_suites_are_ignored() {
    let is_switched_off = |file: &Source| {
        let mut lines = file.text.lines().map(str::trim_start);
        // `cargo test-extended` runs only the process tests.
        let is_extended = |line: &str| {
            file.path.starts_with("tests/cluster/")
                && line == r#"#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]"#
        };
        lines.any(|line| {
            (line.starts_with("#[ignore") && !line.starts_with("#[ignore = \"long"))
                || (line.starts_with("#[cfg_attr") && line.contains("ignore") && !is_extended(line))
        })
    };
    let found = sources(&["src", "tests"])
        .into_iter()
        .filter(is_switched_off);
    exactly(
        &found.map(|file| file.path).collect(),
        &[],
        "mark a slow test with `#[ignore = \"long\"]`",
    );
}

#[test]
fn modules_are_named_after_what_they_hold() {
    let broken: Vec<String> = sources(&["src", "tests", "examples", "benches"])
        .into_iter()
        .map(|file| file.path)
        .filter(|path| {
            path.split(['/', '.'])
                .any(|part| EMPTY_NAMES.contains(&part))
        })
        .collect();
    assert!(
        broken.is_empty(),
        "a function lives with the type that it serves, not in:\n  {}",
        broken.join("\n  ")
    );
}

#[test]
fn the_architecture_page_names_files_that_exist() {
    let page = std::fs::read_to_string("docs/architecture.md").expect("it is there");
    let is_path = |code: &&str| {
        (code.starts_with("src/") || code.starts_with("tests/")) && !code.contains('<')
    };
    for path in page.split('`').filter(is_path) {
        assert!(std::path::Path::new(path).exists(), "there is no {path}");
    }
}

#[test]
fn the_reader_of_sources_reads_sources() {
    let code =
        code_of("use a; // unsafe\n/* x /* y */ \" */ let s = \"fs \\\" b\"; r#\"net\"#; '\"'; 'a");
    assert_eq!(
        words(&code).collect::<Vec<_>>(),
        ["use", "a", "let", "s", "a"]
    );
    let tests = "fn a() {}\n#[cfg(test)]\nmod tests { fn b() { {} } }\nfn c() {}";
    assert!(!without_tests(tests).contains("fn b"));
    assert!(without_tests(tests).contains("fn c"));
    let file = Source {
        path: "src/a/src/b.rs".to_owned(),
        module: vec!["a".to_owned(), "b".to_owned()],
        text: "use crate::x::{self, y::{Z, W as V}, q::*};\nfn f() { super::c::d(); }".to_owned(),
    };
    let found: BTreeSet<String> = imports(&file).iter().map(|p| p.target.join("::")).collect();
    let expected = ["a::c::d", "a::x", "a::x::q", "a::x::y::W", "a::x::y::Z"];
    assert_eq!(found, expected.map(str::to_owned).into());
}

// ---- How failures are told ----

fn none(broken: &[String], what: &str, floors: &[&[&str]]) {
    let floors: Vec<String> = floors.iter().map(|floor| floor.join(" | ")).collect();
    assert!(
        broken.is_empty(),
        "{what}: {}\n  {}",
        floors.join(" < "),
        broken.join("\n  ")
    );
}

/// Every file found is excused, and every excuse is needed. An excuse that ends in `/` is for a folder.
fn exactly(found: &BTreeSet<String>, excused: &[(&str, &str)], rule: &str) {
    let covers = |excuse: &str, path: &str| match excuse.ends_with('/') {
        true => path.starts_with(excuse),
        false => path == excuse,
    };
    let broken: Vec<&str> = found
        .iter()
        .map(String::as_str)
        .filter(|path| !excused.iter().any(|(excuse, _)| covers(excuse, path)))
        .collect();
    assert!(broken.is_empty(), "{rule}:\n  {}", broken.join("\n  "));
    for (excuse, reason) in excused {
        assert!(!reason.is_empty(), "{excuse} is excused without a reason");
        assert!(
            found.iter().any(|path| covers(excuse, path)),
            "{excuse} is excused ({reason}) but no longer needs to be; take it off the list"
        );
    }
}

fn floor_of(floors: &[&[&str]], room: &str) -> Option<usize> {
    floors.iter().position(|floor| floor.contains(&room))
}

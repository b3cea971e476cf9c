//! Where the code that we did not write comes from, and how old it may be.
//!
//! Reads the lock files and `cargo metadata` as text and needs nothing but `std`, so it runs where cargo-deny is
//! not installed. Knows no advisories: those are `deny.toml`'s, which needs the network.
//!
//! Invariant: what is pinned here is pinned in `deny.toml` as well.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";

/// Releases before these have holes that a stranger can reach.
const MINIMA: &[(&str, [u64; 3], &str)] = &[
    (
        "h2",
        [0, 4, 16],
        "RUSTSEC-2026-0258: empty frames without end",
    ),
    (
        "tonic",
        [0, 12, 3],
        "RUSTSEC-2024-0376: a failed accept ends the server",
    ),
    (
        "wasmtime",
        [48, 0, 8],
        "the oldest release of this line that the sandbox was tested on",
    ),
];

/// What must not come in, not even through somebody else.
const BANNED: &[(&str, &str)] = &[
    (
        "bincode",
        "unmaintained, RUSTSEC-2025-0141; the formats on disk and wire are our own",
    ),
    (
        "openssl-sys",
        "links a library of the system, which a fresh machine does not have",
    ),
    ("rustls-pemfile", "unmaintained, RUSTSEC-2025-0134"),
    ("wasmtime-wasi", "a guest is given nothing but a log"),
];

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
    for file in ["Cargo.lock", "fuzz/Cargo.lock", "plugins/Cargo.lock"] {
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

#[test]
fn releases_with_known_holes_are_not_used() {
    let packages = packages("Cargo.lock");
    for (name, minimum, hole) in MINIMA {
        let used: Vec<&Package> = packages.iter().filter(|p| p.name == *name).collect();
        assert!(
            !used.is_empty(),
            "{name} is not used any more; take it off the list"
        );
        for package in used {
            let version = numbers(&package.version);
            assert!(
                version >= *minimum,
                "{name} {} is older than {minimum:?}: {hole}; run `cargo update -p {name}`",
                package.version
            );
        }
    }
}

#[test]
fn banned_crates_stay_out() {
    for package in packages("Cargo.lock") {
        if let Some((name, reason)) = BANNED.iter().find(|(name, _)| *name == package.name) {
            panic!("{name} came in: {reason}; `cargo tree -i {name}` says through whom");
        }
    }
}

/// `gc` stays compiled in while its proposals are off (RUSTSEC-2026-0570); one compiler, because two could
/// give a guest different fuel. `async` lets the host pause a guest (decision 0046), and gives the guest nothing.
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

/// cargo-deny also reads the texts of the licences; this trusts what the packages declare.
#[test]
fn every_dependency_has_a_licence_that_is_listed() {
    let deny = read("deny.toml");
    let allowed = listed_licences(&deny);
    let mut used = BTreeSet::new();
    for target in ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu"] {
        for (package, licence) in declared_licences(target) {
            let licence = licence.unwrap_or_else(|| panic!("{package} declares no licence"));
            let found = Expression::of(&licence).accepted(&allowed);
            let found = found
                .unwrap_or_else(|| panic!("{package}: `{licence}` is not listed in deny.toml"));
            used.extend(found);
        }
    }
    for licence in &allowed {
        assert!(
            used.contains(licence),
            "nothing needs `{licence}` any more; take it off deny.toml's list"
        );
    }
}

#[test]
fn an_expression_of_licences_is_read_as_spdx_says() {
    let allowed: BTreeSet<String> = ["MIT", "Zlib", "Apache-2.0 WITH LLVM-exception"]
        .map(str::to_owned)
        .into();
    let accepted = |text: &str| Expression::of(text).accepted(&allowed).is_some();
    for good in [
        "MIT",
        "GPL-3.0 OR MIT",
        "MIT/Apache-2.0",
        "(GPL-3.0 OR MIT) AND Zlib",
        "Apache-2.0 WITH LLVM-exception",
    ] {
        assert!(accepted(good), "{good}");
    }
    for bad in [
        "",
        "GPL-3.0",
        "MIT AND GPL-3.0",
        "Apache-2.0",
        "(MIT OR Zlib) AND GPL-3.0",
        "MIT WITH LLVM-exception",
        "(MIT",
    ] {
        assert!(!accepted(bad), "{bad}");
    }
}

#[test]
fn cargo_deny_is_told_the_same() {
    let deny = read("deny.toml");
    for (name, [major, minor, patch], _) in MINIMA {
        let entry = format!("\"{name}:<{major}.{minor}.{patch}\"");
        assert!(deny.contains(&entry), "deny.toml lacks {entry}");
    }
    for (name, _) in BANNED {
        let entry = format!("crate = \"{name}\"");
        assert!(deny.contains(&entry), "deny.toml lacks {entry}");
    }
}

/// A licence expression, read from the left: `OR` binds loosest, `WITH` belongs to its licence.
struct Expression {
    words: Vec<String>,
    next: usize,
}

impl Expression {
    fn of(text: &str) -> Self {
        let spaced = text
            .replace('(', " ( ")
            .replace(')', " ) ")
            .replace('/', " OR ");
        Self {
            words: spaced.split_whitespace().map(str::to_owned).collect(),
            next: 0,
        }
    }

    /// The listed licences under which the package may be used; none if there is no way, or the text is no expression.
    fn accepted(mut self, allowed: &BTreeSet<String>) -> Option<Vec<String>> {
        let found = self.either(allowed);
        if self.next == self.words.len() {
            found
        } else {
            None
        }
    }

    fn takes(&mut self, word: &str) -> bool {
        let is_next = self.words.get(self.next).is_some_and(|next| next == word);
        self.next += usize::from(is_next);
        is_next
    }

    fn either(&mut self, allowed: &BTreeSet<String>) -> Option<Vec<String>> {
        let mut found = self.both(allowed);
        while self.takes("OR") {
            found = match (found, self.both(allowed)) {
                (Some(one), Some(other)) => Some([one, other].concat()),
                (one, other) => one.or(other),
            };
        }
        found
    }

    fn both(&mut self, allowed: &BTreeSet<String>) -> Option<Vec<String>> {
        let mut found = self.one(allowed);
        while self.takes("AND") {
            found = found
                .zip(self.one(allowed))
                .map(|(one, other)| [one, other].concat());
        }
        found
    }

    fn one(&mut self, allowed: &BTreeSet<String>) -> Option<Vec<String>> {
        if self.takes("(") {
            let found = self.either(allowed);
            return if self.takes(")") { found } else { None };
        }
        let mut licence = self.words.get(self.next)?.clone();
        self.next += 1;
        if self.takes("WITH") {
            licence = format!("{licence} WITH {}", self.words.get(self.next)?);
            self.next += 1;
        }
        allowed.contains(&licence).then(|| vec![licence])
    }
}

/// The entries of `allow` in the section `[licenses]`.
fn listed_licences(deny: &str) -> BTreeSet<String> {
    let section = deny
        .split("[licenses]")
        .nth(1)
        .expect("deny.toml has [licenses]");
    let list = section
        .split("allow = [")
        .nth(1)
        .expect("it has an `allow`");
    let list = list.split("\n]").next().expect("the list ends");
    list.lines()
        .filter_map(|line| line.split('"').nth(1))
        .map(str::to_owned)
        .collect()
}

/// Package id and licence of all that is built for a target. In the output of cargo the licence follows the id.
fn declared_licences(target: &str) -> Vec<(String, Option<String>)> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let listed = Command::new(cargo)
        .args([
            "metadata",
            "--format-version",
            "1",
            "--locked",
            "--filter-platform",
            target,
        ])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo can be started");
    assert!(
        listed.status.success(),
        "{}",
        String::from_utf8_lossy(&listed.stderr)
    );
    let text = String::from_utf8(listed.stdout).expect("cargo writes UTF-8");
    let found: Vec<(String, Option<String>)> = text
        .split(",\"id\":\"")
        .skip(1)
        .filter_map(|rest| {
            let (id, rest) = rest.split_once("\",\"license\":")?;
            let licence = rest
                .strip_prefix('"')
                .and_then(|rest| rest.split('"').next());
            Some((id.to_owned(), licence.map(str::to_owned)))
        })
        .collect();
    assert!(
        found.len() > 100,
        "cargo lists {} packages for {target}",
        found.len()
    );
    found
}

fn is_ours(name: &str) -> bool {
    const OURS: [&str; 11] = [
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
        "wrap",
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

/// Major, minor and patch; what follows a `-` or `+` is left aside.
fn numbers(version: &str) -> [u64; 3] {
    let plain = version.split(['-', '+']).next().unwrap_or_default();
    let mut parts = plain.split('.').map(|part| part.parse().unwrap_or(0));
    [(); 3].map(|()| parts.next().unwrap_or(0))
}

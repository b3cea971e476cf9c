//! What an author or an operator reads when a plugin is wrong: each typical mistake, made as people make it, and the
//! whole text that the command line then prints.
//!
//! `mistakes.txt` is that text. `REJOIN_BLESS=1` writes down what is said now; read the difference before you commit it.
//!
//! Invariant: every text says whose fault it is.

use crate::harness::{Harness, WAIT_MAX, plugin_bytes, rejoin_binary};
use crate::support::written_plugins::{
    LOOP, PICK_TENTH, TRAP, mute, of_contract, resolver, without_role,
};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use tokio::process::Command;
use tokio::time::timeout;

const TABLE: &str = "tests/cluster/mistakes.txt";
/// Where a line of the table ends.
const COLUMNS: usize = 110;
const AT_FAULT: [&str; 4] = ["author", "operator", "wrong file", "not the plugin's fault"];

/// The rest of a row: a folder with plugins, and `rejoin` in it.
struct Workdir {
    folder: tempfile::TempDir,
    table: String,
}

impl Workdir {
    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.folder.path().join(name), bytes).expect("a writable folder");
    }

    async fn rejoin(&self, server: &str, arguments: &[&str]) -> (bool, String) {
        let mut rejoin = Command::new(rejoin_binary());
        rejoin
            .args(arguments)
            .args(["--timeout", "8s", "--server", server])
            .current_dir(self.folder.path())
            .kill_on_drop(true);
        let output = timeout(WAIT_MAX, rejoin.output()).await;
        let output = output.expect("it ends").expect("it starts");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.success(), said)
    }

    async fn done(&self, server: &str, arguments: &[&str]) {
        let (succeeded, said) = self.rejoin(server, arguments).await;
        assert!(succeeded, "{arguments:?}: {said}");
    }

    /// One row: what was done, the command, and the line of standard error that says what is wrong.
    async fn row(&mut self, mistake: &str, server: &str, arguments: &[&str]) {
        let (_, said) = self.rejoin(server, arguments).await;
        // A slow check shows its progress first.
        let progress = [
            "checking the resolver",
            "sending the plugin",
            "the node compiles",
            "the node checks",
        ];
        let mut lines = said
            .lines()
            .filter(|line| !progress.iter().any(|start| line.starts_with(start)));
        let line = lines.next().unwrap_or("nothing was said");
        let line = without_digests(line);
        assert!(
            AT_FAULT.iter().any(|fault| line.contains(fault)),
            "{mistake}: nobody is at fault in {line}"
        );
        let command = without_digests(&arguments.join(" "));
        write!(
            self.table,
            "# {mistake}\n$ rejoin {command}\n{}\n",
            wrapped(&line)
        )
        .expect("a text grows");
    }
}

/// Digests change with the compilers of the plugins.
fn without_digests(text: &str) -> String {
    let mut shown = String::new();
    let mut digits = String::new();
    for letter in text.chars().chain(['\n']) {
        if letter.is_ascii_hexdigit() {
            digits.push(letter);
            continue;
        }
        match digits.len() {
            12 | 64 => shown.push_str("DIGEST"),
            _ => shown.push_str(&digits),
        }
        digits.clear();
        shown.push(letter);
    }
    shown.trim_end().to_owned()
}

fn wrapped(text: &str) -> String {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let last = lines.last_mut().expect("one line at least");
        if !last.is_empty() && last.len() + 1 + word.len() > COLUMNS {
            lines.push(format!("  {word}"));
        } else {
            if !last.is_empty() {
                last.push(' ');
            }
            last.push_str(word);
        }
    }
    lines.join("\n")
}

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

fn read(file: &str) -> String {
    fs::read_to_string(path(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

fn wat(text: &str) -> Vec<u8> {
    wat::parse_str(text).expect("the text is a module")
}

/// What a compiler for WASI leaves of a `main`.
const PROGRAM: &str = r#"(module
  (import "wasi_snapshot_preview1" "fd_write" (func (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (func (export "_start")))"#;
const ADDER: &str = r#"(module (func (export "add") (param i32 i32) (result i32)
  (i32.add (local.get 0) (local.get 1))))"#;
const RANDOM: &str = r#"(component (import "wasi:random/random@0.2.0"
  (instance (export "get-random-bytes" (func)))))"#;

fn write_plugins(workdir: &Workdir) {
    workdir.write("resolver.rs", "pub fn resolve() {}\n");
    workdir.write("program.wasm", wat(PROGRAM));
    workdir.write("adder.wasm", wat(ADDER));
    workdir.write("random.wasm", wat(RANDOM));
    workdir.write("without-resolve.wasm", without_role());
    workdir.write("newer.wasm", of_contract("2"));
    workdir.write("mute.wasm", mute());
    let corpus = |name: &str| plugin_bytes(&format!("../corpus/bin/{name}.wasm"));
    workdir.write("average.wasm", corpus("average"));
    workdir.write("trap-on-sample.wasm", corpus("trap-on-sample"));
    workdir.write("cart-validator.wasm", plugin_bytes("cart-validator.wasm"));
    let large = [&wat("(component)")[..], &vec![0; 32 << 20]].concat();
    workdir.write("large.wasm", large);
    for (name, body) in [("traps", TRAP), ("loops", LOOP), ("tenth", PICK_TENTH)] {
        workdir.write(&format!("{name}.wasm"), resolver(name, body));
    }
}

/// What a node says before it takes a plugin in.
async fn refused_uploads(workdir: &mut Workdir, server: &str) {
    for (mistake, file) in [
        (
            "The source, or WAT, in place of what was built from it",
            "resolver.rs",
        ),
        ("A program for wasm32-wasip1", "program.wasm"),
        ("A core module of another shape", "adder.wasm"),
        (
            "Rust for wasm32-wasip2, C with a libc, JavaScript or Python with WASI",
            "random.wasm",
        ),
        ("No function of a role is exported", "without-resolve.wasm"),
        ("A newer contract than the cluster's", "newer.wasm"),
        (
            "Larger than Python's 18 MB, on nodes with the default limit",
            "large.wasm",
        ),
        ("`describe` traps, as with a clock in Python", "mute.wasm"),
        ("A sample of its own traps", "trap-on-sample.wasm"),
    ] {
        workdir
            .row(mistake, server, &["plugin", "push", file])
            .await;
    }
}

/// What a bucket says that is not to be bound.
async fn refused_bindings(workdir: &mut Workdir, server: &str) {
    for file in ["average.wasm", "cart-validator.wasm"] {
        workdir.done(server, &["plugin", "push", file]).await;
    }
    for (mistake, plugin) in [
        (
            "A resolver that breaks a law is to merge what is stored",
            "average",
        ),
        (
            "A validator is bound where a resolver belongs",
            "cart-validator",
        ),
    ] {
        let create = ["bucket", "create", "prices", "--resolver", plugin];
        let create = [&create[..], &["--merge-on-put", "true"]].concat();
        workdir.row(mistake, server, &create).await;
    }
}

/// What a reader is told who gets the siblings because the resolver failed.
async fn failing_calls(workdir: &mut Workdir, harness: &Harness) {
    let servers = [harness.cluster.url(0), harness.cluster.url(1)];
    for (mistake, plugin, more) in [
        ("It traps", "traps", &[][..]),
        ("It picks a sibling that is not there", "tenth", &[]),
        (
            "Too slow for the bucket's fuel",
            "loops",
            &["--resolver-fuel", "100000"],
        ),
        (
            "Too slow for the bucket's time",
            "loops",
            &[
                "--resolver-fuel",
                "10000000000",
                "--resolver-limit",
                "wall=100ms",
            ],
        ),
    ] {
        if !more.contains(&"--resolver-limit") {
            let file = format!("{plugin}.wasm");
            workdir.done(&servers[0], &["plugin", "push", &file]).await;
        }
        // On a busy machine the clock must not come before the mistake.
        let (verb, time) = match more.contains(&"--resolver-limit") {
            true => ("set", &["--accept"][..]),
            false => ("create", &["--resolver-limit", "wall=2s"][..]),
        };
        let create = ["bucket", verb, plugin, "--resolver", plugin];
        let create = [&create[..], &["--merge-on-put", "false"], time, more].concat();
        workdir.done(&servers[0], &create).await;
        harness.all_agree().await;
        for (server, value) in servers.iter().zip(["apple", "pear"]) {
            workdir
                .done(server, &["put", plugin, "fruit", value, "--w", "3"])
                .await;
        }
        let get = ["get", plugin, "fruit", "--r", "3"];
        workdir.row(mistake, &servers[0], &get).await;
    }
}

/// A node whose plugins are gone, and that can ask nobody.
async fn a_node_without_the_plugin(workdir: &mut Workdir, harness: &mut Harness) {
    harness.kill(2).await;
    let plugins = harness.cluster.folder(2).join("plugins");
    fs::remove_dir_all(plugins).expect("the node had plugins");
    harness.cluster.isolate(2);
    harness.restart(2).await;
    let get = ["get", "traps", "fruit", "--r", "1"];
    let server = harness.cluster.url(2);
    workdir
        .row("The node that is asked does not have it", &server, &get)
        .await;
    harness.cluster.rejoin(2);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn each_mistake_is_told_with_whose_fault_it_is_and_the_fix() {
    let mut harness = Harness::of(3).await;
    let mut workdir = Workdir {
        folder: tempfile::tempdir().expect("a temporary folder"),
        table: String::new(),
    };
    write_plugins(&workdir);
    let server = harness.cluster.url(0);
    refused_uploads(&mut workdir, &server).await;
    refused_bindings(&mut workdir, &server).await;
    failing_calls(&mut workdir, &harness).await;
    a_node_without_the_plugin(&mut workdir, &mut harness).await;
    harness.end().await;
    if std::env::var_os("REJOIN_BLESS").is_some() {
        fs::write(path(TABLE), &workdir.table).expect("writable");
    }
    let wanted = read(TABLE);
    for (wanted, said) in wanted.lines().zip(workdir.table.lines()) {
        assert_eq!(wanted, said, "REJOIN_BLESS=1 writes down what is said now");
    }
    assert_eq!(wanted, workdir.table);
}

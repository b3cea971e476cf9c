//! The author's way from nothing to a plugin: `rejoin plugin new` and `rejoin plugin build`.
//!
//! No toolchain is needed here: what a compiler would leave is committed or written as text. The way with
//! each language's own tools is `.ci/run languages`.
//!
//! Invariant: each test works in a temporary folder, and no variable of the caller's chooses a tool.

use rejoin_core::bucket::Binding;
use rejoin_sandbox::fixtures::PreparedFixture;
use rejoin_sandbox::inspection::Names;
use rejoin_sandbox::library::Library;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use tempfile::TempDir;

const LANGUAGES: [&str; 9] = [
    "rust",
    "c",
    "zig",
    "assemblyscript",
    "js",
    "ts",
    "python",
    "go",
    "wat",
];
/// Those whose components are small enough to be committed.
const COMMITTED: [&str; 5] = ["rust", "c", "zig", "assemblyscript", "wat"];
const WIT: &str = include_str!("../../../wit/v1/plugin.wit");
const TEXT: &str = include_str!("../../../plugins/templates/wat/resolver.wat");

/// A folder in which `rejoin` is called.
struct Workdir {
    folder: TempDir,
}

impl Workdir {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        Self { folder }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).expect("a writable folder");
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    fn text(&self, name: &str) -> String {
        String::from_utf8(self.read(name)).expect("text")
    }

    fn rejoin(&self, arguments: &[&str]) -> Output {
        let mut rejoin = Command::new(env!("CARGO_BIN_EXE_rejoin"));
        rejoin.args(arguments).current_dir(self.folder.path());
        // Nothing but what every machine has: no compiler is found.
        rejoin.env_clear().env("PATH", "/usr/bin:/bin");
        rejoin.output().expect("it starts")
    }

    /// A command that succeeds, as JSON.
    fn done(&self, arguments: &[&str]) -> Value {
        let output = self.rejoin(&[arguments, &["--json"]].concat());
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {errors}");
        serde_json::from_slice(&output.stdout).expect("one line of JSON")
    }

    /// What a command that fails says.
    fn error(&self, arguments: &[&str]) -> String {
        let output = self.rejoin(arguments);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// A project in text that is built by copying what `wasm-tools parse` would make of it.
    fn project(&self, name: &str) {
        self.done(&["plugin", "new", name, "--lang", "wat"]);
        let text = self.read(&format!("{name}/resolver.wat"));
        self.write(
            &format!("{name}/translated.wasm"),
            wat::parse_bytes(&text).expect("the template is well formed"),
        );
        self.add(
            &format!("{name}/rejoin-plugin.toml"),
            "[build]\ncommand = [\"cp\", \"translated.wasm\", \"build/copied.wasm\"]\noutput = \"build/copied.wasm\"\n",
        );
    }

    fn add(&self, file: &str, text: &str) {
        let there = String::from_utf8(self.read(file)).expect("text");
        self.write(file, there + text);
    }
}

#[test]
fn test_builds_a_changed_project_again_and_reads_every_fixture() {
    let workdir = Workdir::new();
    workdir.project("lines");
    workdir.done(&["plugin", "build", "lines"]);
    let json = r#"{"siblings": [{"value": {"a": 1}}, {"value": {"a": 1}}], "expect": {"merged": {"a": 2}}}"#;
    workdir.write("lines/fixtures/WRONG.JSON", json);
    workdir.write("lines/fixtures/other.json.txt", json);
    let error = workdir.error(&["plugin", "test", "lines"]);
    assert!(
        error.contains("P053 1 of") && error.contains("other.json.txt is skipped"),
        "{error}"
    );
    assert!(!error.contains("building again"), "{error}");

    workdir.write("lines/translated.wasm", "broken");
    let warning = workdir
        .rejoin(&["plugin", "test", "lines/build/lines.wasm"])
        .stderr;
    assert!(String::from_utf8_lossy(&warning).contains("the sources have changed"));
    let error = workdir.error(&["plugin", "test", "lines"]);
    assert!(
        error.contains("building again") && error.contains("P003"),
        "{error}"
    );
}

#[test]
fn a_new_project_carries_its_name_the_contract_and_fixtures_in_every_language() {
    let workdir = Workdir::new();
    for lang in LANGUAGES {
        let name = format!("my-{lang}");
        let made = workdir.done(&["plugin", "new", &name, "--lang", lang]);
        let files = made["files"].as_array().expect("a list");
        for file in files {
            let text = workdir.read(&format!("{name}/{}", file.as_str().expect("a path")));
            let text = String::from_utf8(text).expect("text");
            let left = ["stock-count", "{{lang", "{{source}}", "{{needs}}"];
            let left: Vec<_> = left.iter().filter(|word| text.contains(**word)).collect();
            assert!(left.is_empty(), "{lang}: {file} still has {left:?}");
        }
        assert_eq!(
            workdir.read(&format!("{name}/wit/plugin.wit")),
            WIT.as_bytes()
        );
        let manifest = String::from_utf8(workdir.read(&format!("{name}/rejoin-plugin.toml")));
        assert!(
            manifest
                .expect("text")
                .contains(&format!("name = \"{name}\""))
        );
        assert_eq!(
            workdir.text(&format!("{name}/wit/deps/finisher.wit")),
            include_str!("../../../wit/finisher-v1/plugin.wit")
        );
        assert_eq!(
            fs::read_dir(workdir.path(&name).join("fixtures"))
                .expect("it is there")
                .count(),
            fixtures().len()
        );
    }
}

#[test]
fn new_data_type_has_the_updater_contract_or_is_refused_for_its_language() {
    let workdir = Workdir::new();
    for lang in LANGUAGES {
        let name = format!("my-{lang}");
        let new = ["plugin", "new", &name, "--lang", lang, "--type"];
        if !["rust", "js", "ts", "python", "go"].contains(&lang) {
            let error = workdir.error(&new);
            assert!(error.contains("no template for a data type"), "{error}");
            assert!(!workdir.path(&name).exists());
            continue;
        }
        let made = workdir.done(&new);
        let read =
            |file: &str| String::from_utf8(workdir.read(&format!("{name}/{file}"))).expect("text");
        for file in made["files"].as_array().expect("a list") {
            let text = read(file.as_str().expect("a path"));
            for word in [
                "stock-count",
                "vote-count",
                "{{lang",
                "{{world}}",
                "#finish",
            ] {
                assert!(!text.contains(word), "{lang}: {file} still has {word}");
            }
        }
        assert!(read("rejoin-plugin.toml").contains("world = \"type-plugin\""));
        assert_eq!(
            read("wit/deps/updater.wit"),
            include_str!("../../../wit/updater-v1/plugin.wit")
        );
    }
}

#[test]
fn new_library_project_has_the_library_contract_or_is_refused_for_its_language() {
    let workdir = Workdir::new();
    for lang in ["rust", "js"] {
        workdir.done(&["plugin", "new", lang, "--lang", lang, "--library"]);
        let manifest = workdir.text(&format!("{lang}/rejoin-plugin.toml"));
        assert!(
            manifest.contains("world = \"library-plugin\""),
            "{manifest}"
        );
        assert_eq!(
            workdir.text(&format!("{lang}/wit/deps/library.wit")),
            include_str!("../../../wit/library-v1/plugin.wit")
        );
    }
    let error = workdir.error(&["plugin", "new", "c", "--lang", "c", "--library"]);
    assert!(error.contains("use rust or js"), "{error}");
    assert!(!workdir.path("c").exists());
}

#[test]
fn new_validator_declares_its_level_and_has_every_shared_fixture() {
    let workdir = Workdir::new();
    let shared = Path::new(env!("CARGO_MANIFEST_DIR")).join("plugins/templates/shared-validator");
    let count = |folder: &Path| fs::read_dir(folder.join("fixtures")).unwrap().count();
    for lang in LANGUAGES.into_iter().filter(|lang| *lang != "wat") {
        let made = workdir.done(&["plugin", "new", lang, "--lang", lang, "--validator"]);
        let files = made["files"].as_array().expect("a list").iter();
        let text: String = files
            .map(|file| workdir.text(&format!("{lang}/{}", file.as_str().expect("a path"))))
            .collect();
        for word in ["stock-count", "vote-count", "owner-only", "{{source}}"] {
            assert!(!text.contains(word), "{lang} still has {word}");
        }
        assert!(text.contains("world = \"validator-plugin\""), "{lang}");
        assert!(text.contains("\"stored\""), "{lang}");
        assert_eq!(count(&workdir.path(lang)), count(&shared), "{lang}");
    }
}

#[test]
fn new_validator_is_refused_in_wat_and_beside_another_kind() {
    let workdir = Workdir::new();
    let error = workdir.error(&["plugin", "new", "x", "--lang", "wat", "--validator"]);
    assert!(error.contains("no template for a validator"), "{error}");
    for other in ["--type", "--library"] {
        let output = workdir.rejoin(&["plugin", "new", "x", "--lang", "js", "--validator", other]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains("cannot be used with"), "{error}");
    }
    assert!(!workdir.path("x").exists());
}

#[test]
fn build_names_an_export_that_the_world_promises_and_the_plugin_lacks() {
    let workdir = Workdir::new();
    workdir.project("list");
    let manifest = workdir.text("list/rejoin-plugin.toml");
    for (world, export, is_built) in [
        ("validator-plugin", "validator", false),
        ("full-plugin", "validator", false),
        ("type-plugin", "updater", false),
        ("library-plugin", "editor", true),
    ] {
        workdir.write(
            "list/rejoin-plugin.toml",
            manifest.replace("edits-plugin", world),
        );
        let output = workdir.rejoin(&["plugin", "build", "list"]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains(&format!("not export `{export}`")), "{said}");
        assert_eq!(output.status.success(), is_built, "{world}");
        assert_eq!(workdir.path("list/build/list.wasm").exists(), is_built);
    }
}

#[test]
fn project_of_the_plain_resolver_world_builds_without_the_finisher_contract() {
    let workdir = Workdir::new();
    workdir.project("list");
    let manifest = workdir.text("list/rejoin-plugin.toml");
    let finish = r#"(export "cm32p2|rejoin:finisher/finisher@1|finish")"#;
    let source = workdir.text("list/resolver.wat").replace(finish, "");
    workdir.write(
        "list/translated.wasm",
        wat::parse_str(source).expect("it is well formed"),
    );
    let build = || {
        let output = workdir.rejoin(&["plugin", "build", "list"]);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{said}");
        said
    };
    assert!(build().contains("not export `finisher`"));

    workdir.write(
        "list/rejoin-plugin.toml",
        manifest.replace("edits-plugin", "resolver-plugin"),
    );
    fs::remove_file(workdir.path("list/wit/edits.wit")).expect("it is there");
    assert!(!build().contains("not export"));
    assert!(!workdir.path("list/wit/edits.wit").exists());
}

/// `.ci/languages` installs what the page prints, so it tests the versions that the templates pin.
#[test]
fn manual_installs_the_versions_that_the_templates_pin() {
    let page = include_str!("../../../docs/languages.md");
    let workdir = Workdir::new();
    for lang in LANGUAGES {
        workdir.done(&["plugin", "new", lang, "--lang", lang]);
        let manifest: toml::Table = workdir
            .text(&format!("{lang}/rejoin-plugin.toml"))
            .parse()
            .expect("TOML");
        let pins = manifest["tools"].as_table().expect("a table");
        assert_eq!(pins.is_empty(), lang == "wat");
        let row = page
            .lines()
            .find(|line| line.contains(&format!("| `{lang}` |")))
            .expect("a row");
        for version in pins.values() {
            assert!(
                row.contains(version.as_str().expect("text")),
                "{version} is not in {row}"
            );
        }
    }
}

#[test]
fn tool_of_another_version_than_the_pin_builds_with_a_warning() {
    let workdir = Workdir::new();
    workdir.done(&["plugin", "new", "stock-count", "--lang", "assemblyscript"]);
    workdir.write(
        "stock-count/ready.wasm",
        wat::parse_str(TEXT).expect("the template is well formed"),
    );
    workdir.write(
        "asc",
        "if [ \"$1\" = --version ]; then echo Version 0.27.3; else cp ready.wasm build/stock-count.core.wasm; fi",
    );
    let unpinned = "name = \"stock-count\"\nversion = \"0.1.0\"\nlang = \"assemblyscript\"\n";
    let cases = [
        ("", true),
        ("[tools]\nassemblyscript = \"0.2\"\n", true),
        ("[tools]\nassemblyscript = \"0.27\"\n", false),
    ];
    for (pins, warns) in cases {
        workdir.write(
            "stock-count/rejoin-plugin.toml",
            format!("{unpinned}{pins}"),
        );
        let output = Command::new(env!("CARGO_BIN_EXE_rejoin"))
            .args(["plugin", "build"])
            .current_dir(workdir.path("stock-count"))
            .env("REJOIN_ASC", "sh ../asc")
            .output()
            .expect("it starts");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{said}");
        assert_eq!(
            said.contains("warning: assemblyscript is version 0.27.3"),
            warns,
            "{pins}: {said}"
        );
    }
}

#[test]
fn build_takes_a_module_with_imports_of_wasm_bindgen() {
    let workdir = Workdir::new();
    let import =
        r#"(module (import "__wbindgen_placeholder__" "__wbindgen_throw" (func (param i32 i32)))"#;
    let module = wat::parse_str(TEXT.replace("(module", import)).expect("it is well formed");
    workdir.write("core.wasm", module);
    let said = workdir.done(&["plugin", "build", "core.wasm"]);
    assert_eq!(
        said["imports"],
        serde_json::json!(["rejoin:plugin/types@1.0.0"])
    );
}

#[test]
fn what_is_there_is_never_written_over_and_a_bad_name_makes_nothing() {
    let workdir = Workdir::new();
    workdir.done(&["plugin", "new", "cart", "--lang", "c"]);
    workdir.write("cart/resolver.c", "mine");
    let error = workdir.error(&["plugin", "new", "cart", "--lang", "zig"]);
    assert!(error.contains("already exists"), "{error}");
    assert_eq!(workdir.read("cart/resolver.c"), b"mine");
    for bad in ["Cart", "../cart", "a b", "cart-"] {
        let error = workdir.error(&["plugin", "new", bad, "--lang", "c"]);
        assert!(error.contains("is not a valid plugin name"), "{error}");
    }
    assert_eq!(
        fs::read_dir(workdir.folder.path())
            .expect("it is there")
            .count(),
        1
    );
}

#[test]
fn a_missing_tool_is_named_with_the_way_to_get_it_and_its_variable() {
    let workdir = Workdir::new();
    let missing = [
        (
            "assemblyscript",
            "npm install -g assemblyscript",
            "REJOIN_ASC",
        ),
        ("js", "npm install -g @bytecodealliance/jco", "REJOIN_JCO"),
        ("ts", "npm install -g typescript", "REJOIN_TSC"),
        (
            "python",
            "python3 -m pip install componentize-py",
            "REJOIN_COMPONENTIZE_PY",
        ),
        ("go", "https://go.dev/dl", "REJOIN_GO"),
    ];
    for (lang, way, variable) in missing {
        workdir.done(&["plugin", "new", lang, "--lang", lang]);
        let mut rejoin = Command::new(env!("CARGO_BIN_EXE_rejoin"));
        rejoin
            .args(["plugin", "build", lang])
            .current_dir(workdir.folder.path());
        let output = rejoin
            .env_clear()
            .env("PATH", "/nowhere")
            .output()
            .expect("it starts");
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(error.contains(way) && error.contains(variable), "{error}");
        assert!(!workdir.path(&format!("{lang}/build/{lang}.wasm")).exists());
    }
}

#[test]
fn a_build_leaves_a_component_and_says_everything_that_a_node_would() {
    let workdir = Workdir::new();
    workdir.project("list");
    let said = workdir.done(&["plugin", "build", "list"]);
    let component = workdir.read("list/build/list.wasm");
    assert_eq!(said["size_bytes"], component.len());
    assert_eq!(said["name"], "list");
    assert_eq!(
        said["imports"],
        serde_json::json!(["rejoin:plugin/types@1.0.0"])
    );
    assert_eq!(
        said["exports"],
        serde_json::json!([
            "rejoin:plugin/about@1.0.0",
            "rejoin:plugin/resolver@1.0.0",
            "rejoin:finisher/finisher@1.0.0"
        ])
    );
    assert_eq!(said["laws_claimed"].as_array().map(Vec::len), Some(3));
    assert_eq!(said["plugin_bytes_max"], 32 << 20);
    let again = workdir.done(&["plugin", "build", "list", "--out", "elsewhere.wasm"]);
    assert_eq!(
        again["sha256"], said["sha256"],
        "the same source gives the same bytes"
    );
    assert_eq!(workdir.read("elsewhere.wasm"), component);
}

#[test]
fn a_core_module_of_another_build_becomes_a_component() {
    let workdir = Workdir::new();
    workdir.write(
        "core.wasm",
        wat::parse_str(TEXT).expect("the template is well formed"),
    );
    workdir.done(&["plugin", "build", "core.wasm"]);
    let component = workdir.read("core.component.wasm");
    assert!(wasmparser::Parser::is_component(&component));
}

#[test]
fn a_build_refuses_what_a_node_would_refuse_by_the_same_code() {
    let workdir = Workdir::new();
    let foreign =
        r#"(import "wasi_snapshot_preview1" "random_get" (func (param i32 i32) (result i32)))"#;
    let cases = [
        (
            TEXT.replace("(module", &format!("(module {foreign}")),
            "P020",
        ),
        (
            TEXT.replace("resolver@1|resolve", "resolver@2|resolve"),
            "P022",
        ),
        (
            TEXT.replace("\"cm32p2|rejoin:plugin/resolver@1|resolve\"", "\"resolve\""),
            "P024",
        ),
        ("(module)".to_owned(), "P030"),
        (
            TEXT.replace(
                "(i32.const 1024))\n\n  (func (export \"cm32p2|rejoin:plugin/about@1|check",
                "unreachable)\n\n  (func (export \"cm32p2|rejoin:plugin/about@1|check",
            ),
            "P050",
        ),
    ];
    for (text, code) in cases {
        workdir.write(
            "bad.wasm",
            wat::parse_str(&text).unwrap_or_else(|error| panic!("{code}: {error}")),
        );
        let error = workdir.error(&["plugin", "build", "bad.wasm", "--out", "out.wasm"]);
        assert!(error.contains(code), "{code}: {error}");
        assert!(!workdir.path("out.wasm").exists(), "{code}");
    }
    workdir.write("text.wasm", TEXT);
    assert!(
        workdir
            .error(&["plugin", "build", "text.wasm"])
            .contains("P003")
    );
}

#[test]
fn a_manifest_that_says_otherwise_than_the_plugin_is_refused() {
    let workdir = Workdir::new();
    workdir.project("list");
    let manifest = String::from_utf8(workdir.read("list/rejoin-plugin.toml")).expect("text");
    workdir.write(
        "list/rejoin-plugin.toml",
        manifest.replace("0.1.0", "0.2.0"),
    );
    let error = workdir.error(&["plugin", "build", "list"]);
    assert!(
        error.contains("list 0.2.0") && error.contains("list 0.1.0"),
        "{error}"
    );
    let error = workdir.error(&["plugin", "build"]);
    assert!(error.contains("rejoin plugin new"), "{error}");
}

/// A node's library with its default limits.
struct Node {
    library: Arc<Library>,
    _folder: TempDir,
}

impl Node {
    fn open() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let settings = crate::sandbox::plugins::settings();
        let library = Library::open(folder.path(), settings).expect("an empty library opens");
        Self {
            library: Arc::new(library),
            _folder: folder,
        }
    }
}

/// The fixtures that all templates share, as JSON.
fn fixtures() -> Vec<String> {
    let folder = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/plugins/templates/shared/fixtures"
    );
    let files = fs::read_dir(folder).expect("the fixtures are there");
    files
        .map(|file| fs::read_to_string(file.expect("an entry").path()).expect("text"))
        .collect()
}

fn committed(lang: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("plugins/templates/bin");
    fs::read(folder.join(format!("{lang}.wasm"))).unwrap_or_else(|error| panic!("{lang}: {error}"))
}

#[tokio::test]
#[ignore = "long"]
async fn the_template_is_the_same_resolver_in_every_language() {
    let node = Node::open();
    let fixtures = fixtures();
    assert_eq!(fixtures.len(), 6);
    for lang in COMMITTED {
        let component = committed(lang);
        let names = Names::read(&component).expect("a component");
        assert_eq!(names.imports, ["rejoin:plugin/types@1.0.0"], "{lang}");
        let admitted = node.library.admit(component.into()).await;
        let admitted = admitted.unwrap_or_else(|error| panic!("{lang}: {error}"));
        let said = &admitted.description;
        assert_eq!(
            (said.name.as_str(), said.version.as_str()),
            ("stock-count", "0.1.0"),
            "{lang}"
        );
        assert!(
            said.laws.commutative && said.laws.associative && said.laws.idempotent,
            "{lang}"
        );
        assert_eq!(said.samples.len(), 1, "{lang}");
        if lang == "assemblyscript" {
            // Its glue lays the samples out by hand.
            let (key, first) = (&said.samples[0].key, &said.samples[0].siblings[0]);
            assert_eq!(
                (&key[..], first.written_at_ms),
                (&b"shop"[..], 1_700_000_002_000)
            );
            assert_eq!(first.metadata["device"], "phone");
        }
        assert!(
            node.library.check_params(admitted.digest, b"").is_ok(),
            "{lang}"
        );
        let refused = node
            .library
            .check_params(admitted.digest, b"x")
            .expect_err(lang);
        assert!(
            refused.to_string().contains("stock-count takes no params"),
            "{lang}: {refused}"
        );
        let binding = Binding::new(admitted.digest);
        for fixture in &fixtures {
            let result = PreparedFixture::parse(fixture, lang, &binding)
                .and_then(|prepared| prepared.run(&node.library, &admitted))
                .expect("the fixture is well formed");
            assert_eq!(result.failure, None, "{lang}: {fixture}");
        }
    }
}

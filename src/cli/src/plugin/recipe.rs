//! From the source of a plugin to a core module or component, language by language.
//!
//! Calls the language's own tools and nothing else; what they leave is judged by `build`. The flags are
//! those that leave no import but the contract's.
//!
//! Invariant: what is written lies in the folder `build`, in cargo's target folder, or is a missing file of the contract.

use super::manifest::Manifest;
use super::template::{
    JAVASCRIPT_ENTRY, JAVASCRIPT_SUPPORT, RUSTC_WRAPPER, further_wit, world_exports,
};
use super::tool::{
    ASC, COMPONENTIZE_PY, GO, JCO, RUSTC, TSC, ToolCommand, WASM_CARGO, WASM_MERGE, WAT, ZIG,
};
use crate::arguments::author::Language;
use anyhow::{Context as _, ensure};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Builds a project and says where its module or component is.
pub fn follow(folder: &Path, manifest: &Manifest) -> anyhow::Result<PathBuf> {
    std::fs::create_dir_all(folder.join("build")).context("making the folder build")?;
    add_further_wit(folder, &manifest.world)?;
    if let Some(own) = &manifest.build {
        ToolCommand::named(&own.command).run(folder, &[])?;
        return Ok(folder.join(&own.output));
    }
    let core = format!("build/{}.core.wasm", manifest.name);
    let built = match manifest.language()? {
        Language::Rust => return rust(folder, manifest),
        Language::C => c(folder, manifest, &core)?,
        Language::Zig => zig(folder, manifest, &core)?,
        Language::Assemblyscript => assemblyscript(folder, manifest, &core)?,
        Language::JavaScript => javascript(
            folder,
            manifest,
            &format!("{}.js", main_module(folder, "js")),
        )?,
        Language::TypeScript => typescript(folder, manifest)?,
        Language::Python => python(folder, manifest)?,
        Language::Wat => wat(folder, manifest, &core)?,
        Language::Go => go(folder, manifest, &core)?,
    };
    Ok(folder.join(built))
}

/// The name of the source file where the build starts, without its extension. The files decide and not the world,
/// because a project that began as a resolver may have become a validator.
fn main_module(folder: &Path, extension: &str) -> &'static str {
    let exists = |name: &str| folder.join(name).with_extension(extension).exists();
    if exists("validator") && !exists("resolver") {
        "validator"
    } else {
        "resolver"
    }
}

/// A project whose world has changed may lack the contract of a finisher, a data type or a wrapped library.
fn add_further_wit(folder: &Path, world: &str) -> anyhow::Result<()> {
    for (path, text) in further_wit(world) {
        let path = folder.join(path);
        if !path.exists() {
            let made = path.parent().map_or(Ok(()), std::fs::create_dir_all);
            made.and_then(|()| std::fs::write(&path, text))
                .with_context(|| format!("writing {}", path.display()))?;
            errln!("added {}", path.display());
        }
    }
    Ok(())
}

fn rust(folder: &Path, manifest: &Manifest) -> anyhow::Result<PathBuf> {
    let cargo = WASM_CARGO.find(folder, &manifest.tools)?;
    if WASM_CARGO.replaced().is_none() {
        check_rust_target(folder)?;
        RUSTC.find(folder, &manifest.tools)?;
    }
    let target = match std::env::var_os("CARGO_TARGET_DIR") {
        Some(target) => std::path::absolute(target).context("CARGO_TARGET_DIR")?,
        None => folder.join("target"),
    };
    let shown = target.display().to_string();
    let mut arguments = vec!["--release", "--target-dir", &shown];
    let lock = std::fs::read_to_string(folder.join("Cargo.lock")).unwrap_or_default();
    if lock.contains("name = \"getrandom\"") {
        // Cargo does not know that the wrapper changes this crate. With a setting of its own, what a plain `cargo build`
        // left is not reused.
        arguments.extend([
            "--config",
            "profile.release.package.getrandom.codegen-units=2",
        ]);
    }
    let wrapper = write_rustc_wrapper(folder)?;
    let authors_wrapper = std::env::var("RUSTC_WRAPPER").unwrap_or_default();
    let variables = [
        ("RUSTC_WRAPPER", wrapper.as_str()),
        ("REJOIN_RUSTC_WRAPPER", authors_wrapper.as_str()),
    ];
    cargo.run_with(folder, &arguments, &variables)?;
    let crate_name = manifest.name.replace('-', "_");
    let built = target.join(format!("wasm32-unknown-unknown/release/{crate_name}.wasm"));
    ensure!(
        built.is_file(),
        "cargo did not produce {}; the package in Cargo.toml must be called {:?} like the plugin, with crate-type cdylib",
        built.display(),
        manifest.name
    );
    Ok(built)
}

/// The script that makes getrandom ask for the random bytes which `stub_imports` supplies.
fn write_rustc_wrapper(folder: &Path) -> anyhow::Result<String> {
    let path = write_file(folder, "build/rustc-wrapper", RUSTC_WRAPPER)?;
    std::fs::set_permissions(&path, Permissions::from_mode(0o755))
        .with_context(|| format!("making {path} executable"))?;
    Ok(path)
}

/// Without the target cargo fails with a hundred lines about `core`.
fn check_rust_target(folder: &Path) -> anyhow::Result<()> {
    let mut rustc = Command::new("rustc");
    rustc.args([
        "--print",
        "target-libdir",
        "--target",
        "wasm32-unknown-unknown",
    ]);
    let answer = rustc.current_dir(folder).stdin(Stdio::null()).output();
    let answer = answer.context("starting `rustc`; get it from https://rustup.rs")?;
    let libraries = String::from_utf8_lossy(&answer.stdout);
    ensure!(
        Path::new(libraries.trim()).is_dir(),
        "the Rust target wasm32-unknown-unknown is missing; get it with rustup target add wasm32-unknown-unknown, or set your own command in {}",
        WASM_CARGO.variable
    );
    Ok(())
}

/// The stack lies below the data, so that running over its end traps instead of overwriting.
const LINK: &str = "wasm-ld --no-entry --strip-all --stack-first -z stack-size=65536 --export-memory=cm32p2_memory build/resolver.o";
const C: &str = "cc -target wasm32-freestanding -std=c11 -Os -nostdlib -ffreestanding -Wall -Wextra -c -o build/resolver.o";
/// Hash maps and `std.json` need the compiler's routines for 128-bit numbers.
const ZIG_OBJECT: &str = "build-obj -target wasm32-freestanding -O ReleaseSmall -fstrip -fcompiler-rt -femit-bin=build/resolver.o";
/// The stub runtime never frees, which is right for an instance that lives for one call.
const ASSEMBLYSCRIPT: &str =
    "exports.ts -O3 --runtime stub --use abort= --noAssert --transform ./names.js";
/// QuickJS, with all of WASI replaced by functions that trap.
const JAVASCRIPT: &str =
    "--wit wit --backend qjs --backend-qjs-stub-wasi --backend-qjs-disable-async";
const BUNDLE: &str = "--bundle --bundle-config build/bundle.mjs";
/// From this version on, jco can bundle for QuickJS, and a u64 is a BigInt.
const JCO_BUNDLES_SINCE: [u64; 2] = [1, 40];
const GO_MODULE: &str = "build -buildmode=c-shared -trimpath -ldflags=-s -o build/go.wasm .";
/// `wasi.wat` answers with constants what Go's runtime asks; after the merge nothing is imported.
const GO_MERGE: &str = "--enable-bulk-memory --enable-bulk-memory-opt --enable-sign-ext --enable-nontrapping-float-to-int --enable-mutable-globals build/go.wasm go wasi.wat wasi_snapshot_preview1";

/// The words of a command, and those that may hold spaces.
fn words<'a>(fixed: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    fixed.split(' ').chain(more.iter().copied()).collect()
}

fn c(folder: &Path, manifest: &Manifest, core: &str) -> anyhow::Result<String> {
    let zig = ZIG.find(folder, &manifest.tools)?;
    let source = format!("{}.c", main_module(folder, "c"));
    zig.run(folder, &words(C, &[&source]))?;
    zig.run(folder, &words(LINK, &["-o", core]))?;
    Ok(core.to_owned())
}

fn zig(folder: &Path, manifest: &Manifest, core: &str) -> anyhow::Result<String> {
    let zig = ZIG.find(folder, &manifest.tools)?;
    let source = format!("{}.zig", main_module(folder, "zig"));
    zig.run(folder, &words(ZIG_OBJECT, &[&source]))?;
    zig.run(folder, &words(LINK, &["--export-dynamic", "-o", core]))?;
    Ok(core.to_owned())
}

fn assemblyscript(folder: &Path, manifest: &Manifest, core: &str) -> anyhow::Result<String> {
    ASC.find(folder, &manifest.tools)?
        .run(folder, &words(ASSEMBLYSCRIPT, &["-o", core]))?;
    Ok(core.to_owned())
}

fn javascript(folder: &Path, manifest: &Manifest, source: &str) -> anyhow::Result<String> {
    let jco = JCO.find(folder, &manifest.tools)?;
    let component = format!("build/{}.jco.wasm", manifest.name);
    let mut options = words(JAVASCRIPT, &["-n", &manifest.world, "-o", &component]);
    let version = jco.version.as_ref();
    // A source in a folder is only found by its whole path.
    let entry = if version.is_some_and(|version| version.is_before(&JCO_BUNDLES_SINCE)) {
        errln!(
            "warning: with this jco, a plugin has no npm packages, TextEncoder or other globals of a browser"
        );
        folder.join(source).display().to_string()
    } else {
        for (path, text) in JAVASCRIPT_SUPPORT {
            write_file(folder, path, text)?;
        }
        options.extend(words(BUNDLE, &[]));
        let entry = JAVASCRIPT_ENTRY
            .replace("{{source}}", &format!("../{source}"))
            .replace("{{world}}", &manifest.world)
            .replace(
                "{{exports}}",
                &serde_json::to_string(world_exports(&manifest.world))?,
            );
        write_file(folder, "build/entry.js", &entry)?
    };
    jco.run(folder, &[&["componentize", &entry], &options[..]].concat())?;
    Ok(component)
}

/// Returns the file's whole path.
fn write_file(folder: &Path, path: &str, text: &str) -> anyhow::Result<String> {
    let path = folder.join(path);
    std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    Ok(path.display().to_string())
}

fn typescript(folder: &Path, manifest: &Manifest) -> anyhow::Result<String> {
    TSC.find(folder, &manifest.tools)?
        .run(folder, &["-p", "."])?;
    let source = format!("build/{}.js", main_module(folder, "ts"));
    javascript(folder, manifest, &source)
}

/// Stands in for the author's module. A plugin has no files, so importing anything at run time traps, and Python imports a codec
/// only when it is first used: `json.loads` does that for bytes with a byte order mark or a zero.
const PYTHON_ENTRY: &str = "\
from encodings import ascii, latin_1, unicode_escape, utf_8_sig
from encodings import utf_16, utf_16_be, utf_16_le, utf_32, utf_32_be, utf_32_le

import {{module}}


def __getattr__(name):
    return getattr({{module}}, name)
";

fn python(folder: &Path, manifest: &Manifest) -> anyhow::Result<String> {
    let entry = PYTHON_ENTRY.replace("{{module}}", main_module(folder, "py"));
    write_file(folder, "build/rejoin_entry.py", &entry)?;
    let component = format!("build/{}.py.wasm", manifest.name);
    let fixed = "componentize --stub-wasi -p . -p build rejoin_entry -o";
    let arguments = [
        &["-d", "wit", "-w", &manifest.world],
        &words(fixed, &[&component])[..],
    ]
    .concat();
    COMPONENTIZE_PY
        .find(folder, &manifest.tools)?
        .run(folder, &arguments)?;
    Ok(component)
}

fn go(folder: &Path, manifest: &Manifest, core: &str) -> anyhow::Result<String> {
    let go = GO.find(folder, &manifest.tools)?;
    let merge = WASM_MERGE.find(folder, &manifest.tools)?;
    go.run_with(
        folder,
        &words(GO_MODULE, &[]),
        &[("GOOS", "wasip1"), ("GOARCH", "wasm")],
    )?;
    merge.run(folder, &words(GO_MERGE, &["-o", core]))?;
    Ok(core.to_owned())
}

fn wat(folder: &Path, manifest: &Manifest, core: &str) -> anyhow::Result<String> {
    WAT.find(folder, &manifest.tools)?
        .run(folder, &["resolver.wat", "-o", core])?;
    Ok(core.to_owned())
}

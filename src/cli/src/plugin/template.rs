//! The projects that `rejoin plugin new` writes: the resolver `line-union` in each language, and the data type `vote-count`
//! in some.
//!
//! The files are in `plugins/templates`, the contract in `wit`, the C headers in `plugins/abi`; the binary
//! carries them. Writes nothing.
//!
//! Invariant: all projects of one kind pass the same fixtures.

use crate::arguments::author::Language;

/// The world of a resolver, which is the default.
pub const RESOLVER_WORLD: &str = "resolver-plugin";
/// The world of a data type.
pub const TYPE_WORLD: &str = "type-plugin";

/// One file of a project: its path in the folder, and its text.
pub type TemplateFile = (&'static str, &'static str);

/// A project in one language.
pub struct Template {
    /// How the language is called in prose.
    pub language: &'static str,
    /// Where the rule is.
    pub source: &'static str,
    /// What has to be installed, for the README and for messages.
    pub needs: &'static str,
    files: &'static [TemplateFile],
    /// What a data type has instead of the files of the same path, or in addition. Empty if there is no such template.
    type_files: &'static [TemplateFile],
}

/// What a project defines.
pub struct ProjectKind {
    /// In prose, with its article.
    pub what: &'static str,
    /// What the template's example does.
    pub example: &'static str,
    /// The option of `rejoin bucket create` that binds it.
    pub option: &'static str,
    /// The name in the templates, replaced by the author's.
    name: &'static str,
    world: &'static str,
    files: &'static [TemplateFile],
}

/// A file of the repository, through the links in `embedded`, which `cargo package` follows. It would leave out a folder
/// with a `Cargo.toml`, so the templates call theirs `Cargo.toml.in`.
macro_rules! text {
    ($path:literal) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/embedded/", $path))
    };
}

pub const RUSTC_WRAPPER: &str = text!("plugins/templates/support/rustc-wrapper");

const SHARED: &[TemplateFile] = &[
    (".gitignore", text!("plugins/templates/shared/gitignore")),
    (
        "rejoin-plugin.toml",
        text!("plugins/templates/shared/rejoin-plugin.toml"),
    ),
    ("wit/plugin.wit", text!("wit/v1/plugin.wit")),
];

/// What the world `type-plugin` needs beside wit/plugin.wit.
pub const TYPE_WIT: &[TemplateFile] = &[
    (
        "wit/type.wit",
        text!("plugins/templates/shared-type/type.wit"),
    ),
    ("wit/deps/updater.wit", text!("wit/updater-v1/plugin.wit")),
];

pub const RESOLVER: ProjectKind = ProjectKind {
    what: "a resolver",
    example: "the union of lines",
    option: "--resolver",
    name: "line-union",
    world: RESOLVER_WORLD,
    files: &[
        ("README.md", text!("plugins/templates/shared/README.md")),
        (
            "fixtures/two-lists.json",
            text!("plugins/templates/shared/fixtures/two-lists.json"),
        ),
        (
            "fixtures/empty-list.json",
            text!("plugins/templates/shared/fixtures/empty-list.json"),
        ),
        (
            "fixtures/any-bytes.json",
            text!("plugins/templates/shared/fixtures/any-bytes.json"),
        ),
    ],
};

pub const DATA_TYPE: ProjectKind = ProjectKind {
    what: "a data type",
    example: "a poll",
    option: "--type",
    name: "vote-count",
    world: TYPE_WORLD,
    files: &[
        (
            "README.md",
            text!("plugins/templates/shared-type/README.md"),
        ),
        (
            "fixtures/three-votes.json",
            text!("plugins/templates/shared-type/fixtures/three-votes.json"),
        ),
        (
            "fixtures/any-text.json",
            text!("plugins/templates/shared-type/fixtures/any-text.json"),
        ),
        (
            "fixtures/unknown-operation.json",
            text!("plugins/templates/shared-type/fixtures/unknown-operation.json"),
        ),
    ],
};

const RUST: Template = Template {
    language: "Rust",
    source: "src/lib.rs",
    needs: "cargo, its target (`rustup target add wasm32-unknown-unknown`), and once a crates.io registry for wit-bindgen",
    files: &[
        ("Cargo.toml", text!("plugins/templates/rust/Cargo.toml.in")),
        ("Cargo.lock", text!("plugins/templates/rust/Cargo.lock")),
        ("src/lib.rs", text!("plugins/templates/rust/src/lib.rs")),
    ],
    type_files: &[
        (
            "Cargo.toml",
            text!("plugins/templates/rust-type/Cargo.toml.in"),
        ),
        (
            "Cargo.lock",
            text!("plugins/templates/rust-type/Cargo.lock"),
        ),
        (
            "src/lib.rs",
            text!("plugins/templates/rust-type/src/lib.rs"),
        ),
    ],
};

const C: Template = Template {
    language: "C",
    source: "resolver.c",
    needs: "Zig, as C compiler and linker (`python3 -m pip install ziglang`, or https://ziglang.org)",
    files: &[
        ("resolver.c", text!("plugins/templates/c/resolver.c")),
        ("rejoin_plugin.h", text!("plugins/abi/rejoin_plugin.h")),
        ("rejoin_resolver.h", text!("plugins/abi/rejoin_resolver.h")),
    ],
    type_files: &[],
};

const ZIG: Template = Template {
    language: "Zig",
    source: "resolver.zig",
    needs: "Zig 0.17 (`python3 -m pip install ziglang`, or https://ziglang.org)",
    files: &[
        ("resolver.zig", text!("plugins/templates/zig/resolver.zig")),
        ("rejoin.zig", text!("plugins/templates/zig/rejoin.zig")),
    ],
    type_files: &[],
};

const ASSEMBLYSCRIPT: Template = Template {
    language: "AssemblyScript",
    source: "resolver.ts",
    needs: "AssemblyScript (`npm install -g assemblyscript`)",
    files: &[
        (
            "resolver.ts",
            text!("plugins/templates/assemblyscript/resolver.ts"),
        ),
        (
            "rejoin.ts",
            text!("plugins/templates/assemblyscript/rejoin.ts"),
        ),
        (
            "exports.ts",
            text!("plugins/templates/assemblyscript/exports.ts"),
        ),
        (
            "names.js",
            text!("plugins/templates/assemblyscript/names.js"),
        ),
    ],
    type_files: &[],
};

const JAVASCRIPT: Template = Template {
    language: "JavaScript",
    source: "resolver.js",
    needs: "jco (`npm install -g @bytecodealliance/jco`), which puts the engine QuickJS into the plugin",
    files: &[(
        "resolver.js",
        text!("plugins/templates/javascript/resolver.js"),
    )],
    type_files: &[(
        "resolver.js",
        text!("plugins/templates/javascript/data-type.js"),
    )],
};

const TYPESCRIPT: Template = Template {
    language: "TypeScript",
    source: "resolver.ts",
    needs: "tsc and jco (`npm install -g typescript @bytecodealliance/jco`), which puts the engine QuickJS into the plugin",
    files: &[
        (
            "resolver.ts",
            text!("plugins/templates/typescript/resolver.ts"),
        ),
        (
            "rejoin.d.ts",
            text!("plugins/templates/typescript/rejoin.d.ts"),
        ),
        (
            "tsconfig.json",
            text!("plugins/templates/typescript/tsconfig.json"),
        ),
    ],
    type_files: &[(
        "resolver.ts",
        text!("plugins/templates/typescript/data-type.ts"),
    )],
};

const PYTHON: Template = Template {
    language: "Python",
    source: "resolver.py",
    needs: "componentize-py (`python3 -m pip install componentize-py`), which puts CPython into the plugin",
    files: &[("resolver.py", text!("plugins/templates/python/resolver.py"))],
    type_files: &[(
        "resolver.py",
        text!("plugins/templates/python/data_type.py"),
    )],
};

const WAT: Template = Template {
    language: "WebAssembly text",
    source: "resolver.wat",
    needs: "one of wasm-tools (`cargo install wasm-tools`), wat2wasm (the package wabt) and jco (`npm install -g @bytecodealliance/jco`)",
    files: &[("resolver.wat", text!("plugins/templates/wat/resolver.wat"))],
    type_files: &[],
};

const GO: Template = Template {
    language: "Go",
    source: "resolver.go",
    needs: "Go 1.24 (https://go.dev/dl) and wasm-merge (the package binaryen, or `npm install -g binaryen`), which answers Go's questions to an operating system",
    files: &[
        ("resolver.go", text!("plugins/templates/go/resolver.go")),
        ("rejoin.go", text!("plugins/templates/go/rejoin.go")),
        ("go.mod", text!("plugins/templates/go/go.mod")),
        ("wasi.wat", text!("plugins/templates/go/wasi.wat")),
    ],
    type_files: &[
        ("resolver.go", text!("plugins/templates/go/data_type.go")),
        ("updater.go", text!("plugins/templates/go/updater.go")),
    ],
};

impl Template {
    /// The project in a language.
    pub fn of(language: Language) -> &'static Self {
        match language {
            Language::Rust => &RUST,
            Language::C => &C,
            Language::Zig => &ZIG,
            Language::Assemblyscript => &ASSEMBLYSCRIPT,
            Language::JavaScript => &JAVASCRIPT,
            Language::TypeScript => &TYPESCRIPT,
            Language::Python => &PYTHON,
            Language::Wat => &WAT,
            Language::Go => &GO,
        }
    }

    /// The project's files under the author's name. `None` if the language has no template of this kind.
    pub fn files(
        &self,
        kind: &ProjectKind,
        lang: Language,
        name: &str,
    ) -> Option<Vec<(&'static str, String)>> {
        let mut files = [kind.files, SHARED, self.files].concat();
        if kind.world == TYPE_WORLD {
            if self.type_files.is_empty() {
                return None;
            }
            files.retain(|(path, _)| self.type_files.iter().all(|(other, _)| other != path));
            files.extend(TYPE_WIT.iter().chain(self.type_files));
        }
        let fill = |text: &str| {
            text.replace("{{lang}}", lang.word())
                .replace("{{language}}", self.language)
                .replace("{{source}}", self.source)
                .replace("{{needs}}", self.needs)
                .replace("{{world}}", kind.world)
                .replace(RESOLVER.name, kind.name)
                .replace(kind.name, name)
        };
        Some(
            files
                .into_iter()
                .map(|(path, text)| (path, fill(text)))
                .collect(),
        )
    }
}

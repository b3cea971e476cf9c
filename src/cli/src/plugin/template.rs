//! The projects that `rejoin plugin new` writes: the resolver `stock-count` in each language, and the validator
//! `owner-only` in all but one. Some also have the data type `vote-count`, and a resolver that is ready to wrap a library.
//!
//! The files are in `plugins/templates`, the contract in `wit`, the C headers in `plugins/abi`; the binary
//! carries them. Writes nothing.
//!
//! Invariant: all projects of one kind pass the same fixtures.

use super::tool::{self, Tool};
use crate::arguments::author::Language;

/// The world of a resolver, which is the default.
pub const RESOLVER_WORLD: &str = "resolver-plugin";
/// The world of a resolver that also exports `finish`, for a bucket with edits.
pub const EDITS_WORLD: &str = "edits-plugin";
/// The world of a validator.
pub const VALIDATOR_WORLD: &str = "validator-plugin";
/// The world of a plugin with both roles.
pub const FULL_WORLD: &str = "full-plugin";
/// The world of a data type.
pub const TYPE_WORLD: &str = "type-plugin";
/// The world of a resolver with the exports `equality` and `editor`.
pub const LIBRARY_WORLD: &str = "library-plugin";

/// One file of a project: its path in the folder, and its text.
pub type TemplateFile = (&'static str, &'static str);

/// A project in one language.
pub struct Template {
    /// How the language is called in prose.
    pub language: &'static str,
    /// Where a resolver's rule is.
    source: &'static str,
    /// What has to be installed.
    tools: &'static [Tool],
    files: &'static [TemplateFile],
    /// What the resolver needs for the export `finish`, and the other kinds must not have.
    finisher_files: &'static [TemplateFile],
    /// What a data type has instead of the files of the same path, or in addition. Empty if there is no such template.
    type_files: &'static [TemplateFile],
    /// The same for a resolver that wraps a library.
    library_files: &'static [TemplateFile],
    /// What a validator has instead of `files`, beginning with its rule. Empty if there is no such template.
    validator_files: &'static [TemplateFile],
}

/// What a project defines.
pub struct ProjectKind {
    /// In prose, with its article.
    pub what: &'static str,
    /// What the template's example does.
    pub example: &'static str,
    /// The options of `rejoin bucket create` that bind it, up to its name.
    pub option: &'static str,
    /// The values of `--lang` that have this template, in prose.
    pub languages: &'static str,
    /// The name in the templates, replaced by the author's.
    name: &'static str,
    world: &'static str,
    files: &'static [TemplateFile],
}

/// A file of the repository, through the links in `embedded`, which `cargo package` follows. It would leave out a folder
/// with a `Cargo.toml`, so the templates call theirs `Cargo.toml.in`.
macro_rules! text {
    ($path:expr) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/embedded/", $path))
    };
}

/// The README and the fixtures of a kind of project, from its folder in `plugins/templates`.
macro_rules! readme_and_fixtures {
    ($folder:literal, $($name:literal),+) => {
        &[
            ("README.md", text!(concat!("plugins/templates/", $folder, "/README.md"))),
            $((
                concat!("fixtures/", $name, ".json"),
                text!(concat!("plugins/templates/", $folder, "/fixtures/", $name, ".json")),
            )),+
        ]
    };
}

pub const RUSTC_WRAPPER: &str = text!("plugins/templates/support/rustc-wrapper");

/// What jco builds. It loads the author's module.
pub const JAVASCRIPT_ENTRY: &str = text!("plugins/templates/support/entry.js.in");
/// What the entry imports, and how it is bundled.
pub const JAVASCRIPT_SUPPORT: &[TemplateFile] = &[
    (
        "build/globals.js",
        text!("plugins/templates/support/globals.js"),
    ),
    (
        "build/text-encoding.js",
        text!("plugins/templates/support/text-encoding.js"),
    ),
    (
        "build/bundle.mjs",
        text!("plugins/templates/support/bundle.mjs"),
    ),
];

const PACKAGE_JSON: TemplateFile = (
    "package.json",
    text!("plugins/templates/javascript/package.json"),
);

const SHARED: &[TemplateFile] = &[
    (".gitignore", text!("plugins/templates/shared/gitignore")),
    (
        "rejoin-plugin.toml",
        text!("plugins/templates/shared/rejoin-plugin.toml"),
    ),
    ("wit/plugin.wit", text!("wit/v1/plugin.wit")),
];

const EDITS_WIT: &[TemplateFile] = &[
    ("wit/edits.wit", text!("plugins/templates/shared/edits.wit")),
    ("wit/deps/finisher.wit", text!("wit/finisher-v1/plugin.wit")),
];

const TYPE_WIT: &[TemplateFile] = &[
    (
        "wit/type.wit",
        text!("plugins/templates/shared-type/type.wit"),
    ),
    ("wit/deps/updater.wit", text!("wit/updater-v1/plugin.wit")),
];

const LIBRARY_WIT: &[TemplateFile] = &[
    (
        "wit/library.wit",
        text!("plugins/templates/shared-library/library.wit"),
    ),
    ("wit/deps/library.wit", text!("wit/library-v1/plugin.wit")),
];

/// The interfaces that a world exports beside `about`.
pub fn world_exports(world: &str) -> &'static [&'static str] {
    match world {
        EDITS_WORLD => &["resolver", "finisher"],
        VALIDATOR_WORLD => &["validator"],
        FULL_WORLD => &["resolver", "validator"],
        TYPE_WORLD => &["resolver", "updater"],
        LIBRARY_WORLD => &["resolver", "equality", "editor"],
        _ => &["resolver"],
    }
}

/// What a world needs beside wit/plugin.wit.
pub fn further_wit(world: &str) -> &'static [TemplateFile] {
    match world {
        EDITS_WORLD => EDITS_WIT,
        TYPE_WORLD => TYPE_WIT,
        LIBRARY_WORLD => LIBRARY_WIT,
        _ => &[],
    }
}

pub const RESOLVER: ProjectKind = ProjectKind {
    what: "a resolver",
    example: "items in stock, and their total",
    option: "--edits --resolver",
    languages: "any language",
    name: "stock-count",
    world: EDITS_WORLD,
    files: readme_and_fixtures!(
        "shared",
        "counts-add-up",
        "higher-minimum",
        "other-fields",
        "removed-item",
        "sold-twice",
        "undeclared-array"
    ),
};

pub const VALIDATOR: ProjectKind = ProjectKind {
    what: "a validator",
    example: "only a value's owner may change it",
    option: "--validator",
    languages: "rust, c, zig, assemblyscript, js, ts, python or go",
    name: "owner-only",
    world: VALIDATOR_WORLD,
    files: readme_and_fixtures!(
        "shared-validator",
        "check",
        "document",
        "empty-previous",
        "example-all-parts",
        "example-content-type",
        "example-expiry",
        "example-metadata",
        "example-operation",
        "example-params",
        "merge",
        "no-caller",
        "not-json",
        "owner-creates",
        "owner-deletes",
        "stranger-deletes",
        "stranger-forges",
        "stranger-overwrites"
    ),
};

pub const DATA_TYPE: ProjectKind = ProjectKind {
    what: "a data type",
    example: "a poll",
    option: "--type",
    languages: "rust, js, ts, python or go",
    name: "vote-count",
    world: TYPE_WORLD,
    files: readme_and_fixtures!(
        "shared-type",
        "any-text",
        "three-votes",
        "unknown-operation"
    ),
};

pub const LIBRARY: ProjectKind = ProjectKind {
    what: "a resolver for a library",
    example: "a set of lines stands in for yours",
    option: "--resolver",
    languages: "rust or js",
    world: LIBRARY_WORLD,
    files: &[(
        "README.md",
        text!("plugins/templates/shared-library/README.md"),
    )],
    ..RESOLVER
};

const RUST: Template = Template {
    language: "Rust",
    source: "src/lib.rs",
    tools: &[tool::RUSTC],
    files: &[
        ("Cargo.toml", text!("plugins/templates/rust/Cargo.toml.in")),
        ("Cargo.lock", text!("plugins/templates/rust/Cargo.lock")),
        ("src/lib.rs", text!("plugins/templates/rust/src/lib.rs")),
    ],
    finisher_files: &[],
    type_files: &[(
        "src/lib.rs",
        text!("plugins/templates/rust-type/src/lib.rs"),
    )],
    library_files: &[
        (
            "src/lib.rs",
            text!("plugins/templates/rust-library/src/lib.rs"),
        ),
        (
            "src/rejoin.rs",
            text!("plugins/templates/rust-library/src/rejoin.rs"),
        ),
    ],
    validator_files: &[
        (
            "src/lib.rs",
            text!("plugins/templates/rust-validator/src/lib.rs"),
        ),
        (
            "src/rejoin.rs",
            text!("plugins/templates/rust-validator/src/rejoin.rs"),
        ),
        ("Cargo.toml", text!("plugins/templates/rust/Cargo.toml.in")),
        ("Cargo.lock", text!("plugins/templates/rust/Cargo.lock")),
    ],
};

const C: Template = Template {
    language: "C",
    source: "resolver.c",
    tools: &[tool::ZIG],
    files: &[
        ("resolver.c", text!("plugins/templates/c/resolver.c")),
        ("rejoin_plugin.h", text!("plugins/abi/rejoin_plugin.h")),
        ("rejoin_resolver.h", text!("plugins/abi/rejoin_resolver.h")),
        (
            "rejoin_bytes.h",
            text!("plugins/templates/c/rejoin_bytes.h"),
        ),
        ("rejoin_json.h", text!("plugins/templates/c/rejoin_json.h")),
    ],
    finisher_files: &[(
        "rejoin_finisher.h",
        text!("plugins/templates/c/rejoin_finisher.h"),
    )],
    type_files: &[],
    library_files: &[],
    validator_files: &[
        ("validator.c", text!("plugins/templates/c/validator.c")),
        (
            "rejoin_validator.h",
            text!("plugins/templates/c/rejoin_validator.h"),
        ),
        ("rejoin_json.h", text!("plugins/templates/c/rejoin_json.h")),
        (
            "rejoin_bytes.h",
            text!("plugins/templates/c/rejoin_bytes.h"),
        ),
        ("rejoin_plugin.h", text!("plugins/abi/rejoin_plugin.h")),
    ],
};

const ZIG: Template = Template {
    language: "Zig",
    source: "resolver.zig",
    tools: &[tool::ZIG],
    files: &[
        ("resolver.zig", text!("plugins/templates/zig/resolver.zig")),
        ("rejoin.zig", text!("plugins/templates/zig/rejoin.zig")),
    ],
    finisher_files: &[],
    type_files: &[],
    library_files: &[],
    validator_files: &[
        (
            "validator.zig",
            text!("plugins/templates/zig/validator.zig"),
        ),
        (
            "rejoin_validator.zig",
            text!("plugins/templates/zig/rejoin_validator.zig"),
        ),
        ("rejoin.zig", text!("plugins/templates/zig/rejoin.zig")),
    ],
};

const ASSEMBLYSCRIPT: Template = Template {
    language: "AssemblyScript",
    source: "resolver.ts",
    tools: &[tool::ASC],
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
        ("json.ts", text!("plugins/templates/assemblyscript/json.ts")),
    ],
    finisher_files: &[],
    type_files: &[],
    library_files: &[],
    validator_files: &[
        (
            "validator.ts",
            text!("plugins/templates/assemblyscript/validator.ts"),
        ),
        (
            "write.ts",
            text!("plugins/templates/assemblyscript/write.ts"),
        ),
        ("json.ts", text!("plugins/templates/assemblyscript/json.ts")),
        (
            "rejoin.ts",
            text!("plugins/templates/assemblyscript/rejoin.ts"),
        ),
        (
            "exports.ts",
            text!("plugins/templates/assemblyscript/validator-exports.ts"),
        ),
        (
            "names.js",
            text!("plugins/templates/assemblyscript/names.js"),
        ),
    ],
};

const JAVASCRIPT: Template = Template {
    language: "JavaScript",
    source: "resolver.js",
    tools: &[tool::JCO],
    files: &[
        (
            "resolver.js",
            text!("plugins/templates/javascript/resolver.js"),
        ),
        PACKAGE_JSON,
    ],
    finisher_files: &[],
    type_files: &[(
        "resolver.js",
        text!("plugins/templates/javascript/data-type.js"),
    )],
    library_files: &[
        (
            "resolver.js",
            text!("plugins/templates/javascript-library/resolver.js"),
        ),
        (
            "rejoin.js",
            text!("plugins/templates/javascript-library/rejoin.js"),
        ),
    ],
    validator_files: &[
        (
            "validator.js",
            text!("plugins/templates/javascript/validator.js"),
        ),
        (
            "rejoin-validator.js",
            text!("plugins/templates/javascript/rejoin-validator.js"),
        ),
        PACKAGE_JSON,
    ],
};

const TYPESCRIPT: Template = Template {
    language: "TypeScript",
    source: "resolver.ts",
    tools: &[tool::TSC, tool::JCO],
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
        PACKAGE_JSON,
    ],
    finisher_files: &[],
    type_files: &[(
        "resolver.ts",
        text!("plugins/templates/typescript/data-type.ts"),
    )],
    library_files: &[],
    validator_files: &[
        (
            "validator.ts",
            text!("plugins/templates/typescript/validator.ts"),
        ),
        (
            "rejoin-validator.js",
            text!("plugins/templates/javascript/rejoin-validator.js"),
        ),
        (
            "tsconfig.json",
            text!("plugins/templates/typescript/tsconfig.json"),
        ),
        PACKAGE_JSON,
    ],
};

const PYTHON: Template = Template {
    language: "Python",
    source: "resolver.py",
    tools: &[tool::COMPONENTIZE_PY],
    files: &[("resolver.py", text!("plugins/templates/python/resolver.py"))],
    finisher_files: &[],
    type_files: &[(
        "resolver.py",
        text!("plugins/templates/python/data_type.py"),
    )],
    library_files: &[],
    validator_files: &[
        (
            "validator.py",
            text!("plugins/templates/python/validator.py"),
        ),
        (
            "rejoin_validator.py",
            text!("plugins/templates/python/rejoin_validator.py"),
        ),
    ],
};

const WAT: Template = Template {
    language: "WebAssembly text",
    source: "resolver.wat",
    tools: &[tool::WAT],
    files: &[("resolver.wat", text!("plugins/templates/wat/resolver.wat"))],
    finisher_files: &[],
    type_files: &[],
    library_files: &[],
    validator_files: &[],
};

const GO: Template = Template {
    language: "Go",
    source: "resolver.go",
    tools: &[tool::GO, tool::WASM_MERGE],
    files: &[
        ("resolver.go", text!("plugins/templates/go/resolver.go")),
        ("rejoin.go", text!("plugins/templates/go/rejoin.go")),
        ("go.mod", text!("plugins/templates/go/go.mod")),
        ("wasi.wat", text!("plugins/templates/go/wasi.wat")),
        (
            "rejoin_resolver.go",
            text!("plugins/templates/go/rejoin_resolver.go"),
        ),
    ],
    finisher_files: &[(
        "rejoin_finisher.go",
        text!("plugins/templates/go/rejoin_finisher.go"),
    )],
    type_files: &[
        ("resolver.go", text!("plugins/templates/go/data_type.go")),
        ("updater.go", text!("plugins/templates/go/updater.go")),
    ],
    library_files: &[],
    validator_files: &[
        ("validator.go", text!("plugins/templates/go/validator.go")),
        (
            "rejoin_validator.go",
            text!("plugins/templates/go/rejoin_validator.go"),
        ),
        ("rejoin.go", text!("plugins/templates/go/rejoin.go")),
        ("go.mod", text!("plugins/templates/go/go.mod")),
        ("wasi.wat", text!("plugins/templates/go/wasi.wat")),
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

    /// Where the rule is.
    pub fn source(&self, kind: &ProjectKind) -> &'static str {
        match self.validator_files.first() {
            Some((path, _)) if kind.world == VALIDATOR_WORLD => path,
            _ => self.source,
        }
    }

    /// What has to be installed, for the README and for messages.
    pub fn needs(&self) -> String {
        let tools = self
            .tools
            .iter()
            .map(|tool| format!("{} ({})", tool.name, tool.how_to_get(tool.version)));
        tools.collect::<Vec<_>>().join(" and ")
    }

    /// The lines of the manifest's table `[tools]`.
    fn pins(&self) -> String {
        let pin = |tool: &Tool| Some(format!("{} = \"{}\"\n", tool.name, tool.version?));
        self.tools.iter().filter_map(pin).collect()
    }

    /// The project's files under the author's name. `None` if the language has no template of this kind.
    pub fn files(
        &self,
        kind: &ProjectKind,
        lang: Language,
        name: &str,
    ) -> Option<Vec<(&'static str, String)>> {
        let (base, own) = match kind.world {
            TYPE_WORLD => (self.files, self.type_files),
            LIBRARY_WORLD => (self.files, self.library_files),
            VALIDATOR_WORLD => (&[][..], self.validator_files),
            _ => (self.finisher_files, self.files),
        };
        if own.is_empty() {
            return None;
        }
        let mut files = [kind.files, SHARED, base].concat();
        files.retain(|(path, _)| own.iter().all(|(other, _)| other != path));
        files.extend(further_wit(kind.world).iter().chain(own));
        let fill = |text: &str| {
            text.replace("{{lang}}", lang.word())
                .replace("{{language}}", self.language)
                .replace("{{source}}", self.source(kind))
                .replace("{{needs}}", &self.needs())
                .replace("{{tools}}\n", &self.pins())
                .replace("{{world}}", kind.world)
                .replace(RESOLVER.name, kind.name)
                .replace(DATA_TYPE.name, kind.name)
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

//! Arguments of the commands for plugin authors: `rejoin plugin new`, `build` and `test`.
//!
//! Invariant: none of them needs a server.

use super::quantity::bytes;
use clap::{Args, ValueEnum};
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct NewPlugin {
    /// Name of the plugin, and of the folder: lower-case letters, digits and `-`.
    pub name: String,
    /// Language of the plugin.
    #[arg(long, value_enum)]
    pub lang: Language,
    /// Write a data type, with operations and a view, instead of a resolver (rust, js, ts, python and go).
    #[arg(long = "type")]
    pub is_type: bool,
    /// Write a resolver that is ready to wrap a library, with the exports `equality` and `editor` (rust and js).
    #[arg(long, conflicts_with = "is_type")]
    pub library: bool,
    /// Write a validator, which accepts or refuses each write, instead of a resolver (every language but wat).
    #[arg(long, conflicts_with_all = ["is_type", "library"])]
    pub validator: bool,
    /// Where to create the folder [default: the current folder].
    #[arg(long, value_name = "FOLDER")]
    pub into: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = TOOLS)]
pub struct BuildPlugin {
    /// Folder with a rejoin-plugin.toml, or a core module to convert into a component.
    #[arg(default_value = ".")]
    pub path: PathBuf,
    /// Where the component is written [default: build/NAME.wasm in the folder].
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

const TOOLS: &str = "\
Environment:
  Each variable replaces a tool with your own command, split at spaces.
  REJOIN_WASM_CARGO      cargo build --target wasm32-unknown-unknown (yours chooses the target by itself)
  REJOIN_ZIG             zig, or python3 -m ziglang (C and Zig)
  REJOIN_ASC             asc (AssemblyScript)
  REJOIN_JCO             jco (JavaScript, TypeScript)
  REJOIN_TSC             tsc (TypeScript)
  REJOIN_COMPONENTIZE_PY componentize-py (Python)
  REJOIN_GO              go (Go)
  REJOIN_WASM_MERGE      wasm-merge (Go)
  REJOIN_WAT             wasm-tools parse, wat2wasm, or jco parse (WAT); called as COMMAND IN -o OUT
  CARGO_TARGET_DIR is honoured. A [build] table in rejoin-plugin.toml replaces the whole build.";

/// A language that `rejoin plugin new` writes a project in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Language {
    Rust,
    C,
    Zig,
    Assemblyscript,
    #[value(name = "js")]
    JavaScript,
    #[value(name = "ts")]
    TypeScript,
    Python,
    Wat,
    Go,
}

impl Language {
    /// The language's name in `--lang` and in `rejoin-plugin.toml`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Rust => "rust",
            Self::C => "c",
            Self::Zig => "zig",
            Self::Assemblyscript => "assemblyscript",
            Self::JavaScript => "js",
            Self::TypeScript => "ts",
            Self::Python => "python",
            Self::Wat => "wat",
            Self::Go => "go",
        }
    }

    /// The language with this name.
    pub fn of(word: &str) -> Option<Self> {
        let mut all = Self::value_variants().iter().copied();
        all.find(|language| language.word() == word)
    }
}

/// Arguments of `rejoin plugin test`.
#[derive(Debug, Clone, Args)]
pub struct TestPlugin {
    /// A .js or .wasm file, or a folder with `rejoin-plugin.toml`, which is built again if its sources have changed.
    pub path: PathBuf,
    /// Test again whenever the plugin, its params or its fixtures change, until Ctrl-C.
    #[arg(long)]
    pub watch: bool,
    /// Folder of fixtures [default: `fixtures` beside the file].
    #[arg(long, value_name = "FOLDER")]
    pub fixtures: Option<PathBuf>,
    /// File passed to the plugin with every call, as a bucket's params would be.
    #[arg(long, value_name = "FILE")]
    pub params: Option<PathBuf>,
    /// Fuel limit per call [default: as in a bucket, derived from the fuel that the samples use].
    #[arg(long, value_name = "UNITS")]
    pub fuel: Option<u64>,
    /// Folder for counterexamples, one file per broken law.
    #[arg(long, value_name = "FOLDER")]
    pub evidence: Option<PathBuf>,
    /// Upload size limit of the nodes [default: 32MiB].
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub plugin_bytes_max: Option<u64>,
}

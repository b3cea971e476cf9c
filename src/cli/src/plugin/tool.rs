//! The compilers that are not ours: where they are, and what to do where they are not.
//!
//! A tool is a command of the author's, from the environment, or the first candidate that answers. Knows
//! nothing of what is compiled.
//!
//! Invariant: a tool that is missing is named, with the way to get it and the variable that replaces it.

use super::pin::ToolVersion;
use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};

/// A program of some toolchain.
pub struct Tool {
    /// Its key under `[tools]` in the manifest.
    pub name: &'static str,
    /// The version that the templates are tested with, and pin. `None` if any will do.
    pub version: Option<&'static str>,
    /// Environment variable with a command that stands for it.
    pub variable: &'static str,
    /// Commands, the first that answers is taken. One with a `/` is looked for in the project.
    pub candidates: &'static [&'static [&'static str]],
    /// What every candidate answers with exit status 0, and with its version if that is pinned.
    pub probe: &'static str,
    /// `{version}` stands for the pinned version.
    how_to_get: &'static str,
}

pub const ZIG: Tool = Tool {
    name: "zig",
    version: Some("0.17.1"),
    variable: "REJOIN_ZIG",
    candidates: &[&["zig"], &["python3", "-m", "ziglang"]],
    probe: "version",
    how_to_get: "python3 -m pip install ziglang=={version}",
};

pub const ASC: Tool = Tool {
    name: "assemblyscript",
    version: Some("0.28.21"),
    variable: "REJOIN_ASC",
    candidates: &[&["node_modules/.bin/asc"], &["asc"]],
    probe: "--version",
    how_to_get: "npm install -g assemblyscript@{version}",
};

pub const JCO: Tool = Tool {
    name: "jco",
    version: Some("1.43.0"),
    variable: "REJOIN_JCO",
    candidates: &[&["node_modules/.bin/jco"], &["jco"]],
    probe: "--version",
    how_to_get: "npm install -g @bytecodealliance/jco@{version}",
};

pub const TSC: Tool = Tool {
    name: "typescript",
    version: Some("7.1.2"),
    variable: "REJOIN_TSC",
    candidates: &[&["node_modules/.bin/tsc"], &["tsc"]],
    probe: "--version",
    how_to_get: "npm install -g typescript@{version}",
};

pub const COMPONENTIZE_PY: Tool = Tool {
    name: "componentize-py",
    version: Some("0.25.1"),
    variable: "REJOIN_COMPONENTIZE_PY",
    candidates: &[&[".venv/bin/componentize-py"], &["componentize-py"]],
    probe: "--version",
    how_to_get: "python3 -m pip install componentize-py=={version}",
};

pub const GO: Tool = Tool {
    name: "go",
    version: Some("1.27"),
    variable: "REJOIN_GO",
    candidates: &[&["go"]],
    probe: "version",
    how_to_get: "https://go.dev/dl",
};

pub const WASM_MERGE: Tool = Tool {
    name: "binaryen",
    version: Some("132"),
    variable: "REJOIN_WASM_MERGE",
    candidates: &[&["node_modules/.bin/wasm-merge"], &["wasm-merge"]],
    probe: "--version",
    how_to_get: "npm install -g binaryen@{version}",
};

/// Called as `COMMAND IN -o OUT`, which all three understand.
pub const WAT: Tool = Tool {
    name: "wasm-tools",
    version: None,
    variable: "REJOIN_WAT",
    candidates: &[
        &["wasm-tools", "parse"],
        &["wat2wasm"],
        &["node_modules/.bin/jco", "parse"],
        &["jco", "parse"],
    ],
    probe: "--help",
    how_to_get: "cargo install wasm-tools, or the package wabt, or npm install -g @bytecodealliance/jco",
};

/// Chooses the target by itself when the author replaces it.
pub const WASM_CARGO: Tool = Tool {
    name: "cargo",
    version: None,
    variable: "REJOIN_WASM_CARGO",
    candidates: &[&["cargo", "build", "--target", "wasm32-unknown-unknown"]],
    probe: "--help",
    how_to_get: "https://rustup.rs, then rustup target add wasm32-unknown-unknown",
};

/// Cargo calls it. It is only asked for its version.
pub const RUSTC: Tool = Tool {
    name: "rustc",
    version: Some("1.100"),
    variable: "RUSTC",
    candidates: &[&["rustc"]],
    probe: "--version",
    how_to_get: "rustup override set {version} && rustup target add wasm32-unknown-unknown",
};

/// A command, as far as its own words go.
pub struct ToolCommand {
    words: Vec<String>,
    /// `None` if the tool has no pin, or did not say.
    pub version: Option<ToolVersion>,
}

impl Tool {
    /// The command for a project. Warns if it is another version than the project pins, or than the templates do
    /// if the project pins none.
    pub fn find(
        &self,
        project: &Path,
        pins: &BTreeMap<String, String>,
    ) -> anyhow::Result<ToolCommand> {
        let pin = pins.get(self.name).map(String::as_str).or(self.version);
        let install = self.how_to_get(pin);
        let command = self.locate(project, &install)?;
        if let Some((version, pin)) = command.version.as_ref().zip(pin)
            && let Some(warning) = version.warning(self.name, pin, &install)
        {
            errln!("warning: {warning}");
        }
        Ok(command)
    }

    /// How to install this version of the tool.
    pub fn how_to_get(&self, version: Option<&str>) -> String {
        self.how_to_get
            .replace("{version}", version.unwrap_or_default())
    }

    fn locate(&self, project: &Path, install: &str) -> anyhow::Result<ToolCommand> {
        if let Some(mut own) = self.replaced() {
            ensure!(
                !own.words.is_empty(),
                "{} is empty; unset it, or name a command",
                self.variable
            );
            if self.version.is_some() {
                own.version = own
                    .ask(project, self.probe)
                    .and_then(|answer| ToolVersion::find(&answer));
            }
            return Ok(own);
        }
        for candidate in self.candidates {
            let mut words: Vec<String> = candidate.iter().map(|word| (*word).to_owned()).collect();
            if words[0].contains('/') {
                words[0] = project.join(&words[0]).display().to_string();
            }
            let mut found = ToolCommand::named(&words);
            if let Some(answer) = found.ask(project, self.probe) {
                found.version = self.version.and_then(|_| ToolVersion::find(&answer));
                return Ok(found);
            }
        }
        let looked = if self.candidates.iter().any(|words| words[0].contains('/')) {
            "in the project or on the PATH"
        } else {
            "on the PATH"
        };
        bail!(
            "{} was not found {looked}; get it with {install}, or set your own command in {}",
            self.name,
            self.variable
        )
    }

    /// The author's own command.
    pub fn replaced(&self) -> Option<ToolCommand> {
        let text = std::env::var(self.variable).ok()?;
        let words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
        Some(ToolCommand::named(&words))
    }
}

impl ToolCommand {
    /// A command of unknown version. The first word is the program.
    pub fn named(words: &[String]) -> Self {
        Self {
            words: words.to_vec(),
            version: None,
        }
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.words[0]);
        command.args(&self.words[1..]).stdin(Stdio::null());
        command
    }

    /// What it prints for one argument, if it succeeds. The folder can choose a toolchain, as with rustup.
    fn ask(&self, folder: &Path, argument: &str) -> Option<String> {
        let answer = self
            .command()
            .arg(argument)
            .current_dir(folder)
            .output()
            .ok()?;
        let text = String::from_utf8_lossy(&answer.stdout);
        answer.status.success().then(|| text.into_owned())
    }

    /// Runs it in a folder with these arguments. What it prints goes to standard error.
    pub fn run(&self, folder: &Path, arguments: &[&str]) -> anyhow::Result<()> {
        self.run_with(folder, arguments, &[])
    }

    /// The same, with these variables set.
    #[expect(
        clippy::disallowed_methods,
        reason = "hands the stream to a build tool"
    )]
    pub fn run_with(
        &self,
        folder: &Path,
        arguments: &[&str],
        settings: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        let mut command = self.command();
        command.args(arguments).current_dir(folder);
        for (variable, value) in settings {
            command.env(variable, value);
        }
        let shown = self.words.join(" ");
        let status = command
            .stdout(std::io::stderr())
            .status()
            .with_context(|| format!("starting `{shown}`"))?;
        ensure!(
            status.success(),
            "`{shown} {}` failed ({status}); see its output above",
            arguments.join(" ")
        );
        Ok(())
    }
}

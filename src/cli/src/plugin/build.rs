//! `rejoin plugin build`: from a project to a component that a node takes.
//!
//! The tools are the language's own; what they leave is judged by the code that judges uploads, in the same
//! order: inspection, wrapping, compilation in a child process, description. Asks no server.
//!
//! Invariant: what is written would be taken in by a node with the limit that is printed.

use super::list::role_names;
use super::manifest::Manifest;
use super::offline::{OfflineLibrary, read, script_name};
use super::template::world_exports;
use super::{freshness, recipe};
use crate::arguments::author::BuildPlugin;
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable::{duration, size};
use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use rejoin_core::limits::{PLUGIN_BYTES_DEFAULT, PLUGIN_BYTES_MAX};
use rejoin_sandbox::inspection::{Names, StructureLimits, inspect};
use rejoin_sandbox::library::Admitted;
use rejoin_sandbox::stubbing::stub_imports;
use rejoin_sandbox::upload_error::UploadError;
use std::borrow::Cow;
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use std::time::Instant;

pub async fn run(build: &BuildPlugin, format: Format) -> anyhow::Result<()> {
    let view = make(build, format).await?;
    format.print(&view);
    format.note(format_args!("next: rejoin plugin push {}", view.file));
    Ok(())
}

/// Builds a project again, and prints no result.
pub async fn refresh(project: &Path, format: Format) -> anyhow::Result<()> {
    let build = BuildPlugin {
        path: project.to_owned(),
        out: None,
    };
    make(&build, format).await.map(drop)
}

async fn make(build: &BuildPlugin, format: Format) -> anyhow::Result<BuildView> {
    ensure!(
        script_name(&build.path).is_none(),
        "a script needs no build; give it to `rejoin plugin test` or `rejoin plugin push`"
    );
    let is_module = build.path.is_file();
    let (built, default, manifest) = match is_module {
        true => (
            build.path.clone(),
            build.path.with_extension("component.wasm"),
            None,
        ),
        false => {
            let shown = build.path.display();
            let folder = build.path.canonicalize();
            let folder = folder.with_context(|| format!("opening {shown}"))?;
            let manifest = Manifest::read(&folder)?;
            let built = recipe::follow(&folder, &manifest)?;
            let default = build.path.join(format!("build/{}.wasm", manifest.name));
            (built, default, Some(manifest))
        }
    };
    let module = read(&built)?;
    // The check says better what is wrong with a file that cannot be parsed.
    let module = stub_imports(&module).unwrap_or(Cow::Borrowed(&module));
    let component = check_with_progress(&module, format).await?;
    if let Some(manifest) = &manifest {
        compare(manifest, &component.admitted)?;
        check_world(&manifest.world, &component.names)?;
    }
    let out = build.out.clone().unwrap_or(default);
    write(&out, &component.bytes)?;
    if manifest.is_some() && build.out.is_none() {
        freshness::record(&build.path)?;
    }
    Ok(BuildView::new(&component, &component.admitted, &out))
}

fn write(out: &Path, component: &[u8]) -> anyhow::Result<()> {
    let write = || {
        out.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(out, component)
    };
    write().with_context(|| format!("writing {}", out.display()))
}

/// A component, and what a node would say of it.
struct Component {
    bytes: Bytes,
    admitted: Admitted,
    names: Names,
    /// The least `plugin_bytes_max` with which a node takes it.
    plugin_bytes_max: usize,
    /// Inspection, compilation and description, here.
    admission_ms: u128,
}

async fn check_with_progress(bytes: &[u8], format: Format) -> anyhow::Result<Component> {
    let compiling = format!("compiling {} as a node would", size(bytes.len() as u64));
    ProgressLine::new(format)
        .counting(&compiling, check(bytes))
        .await
}

/// Tries the default limit first, and then larger ones as long as a limit is what is wrong.
async fn check(bytes: &[u8]) -> anyhow::Result<Component> {
    let mut limit = PLUGIN_BYTES_DEFAULT;
    loop {
        match check_with(bytes, limit).await {
            Err(error) if is_a_limit(&error) && limit < PLUGIN_BYTES_MAX => {
                limit = (2 * limit).min(PLUGIN_BYTES_MAX);
            }
            result => return result,
        }
    }
}

fn is_a_limit(error: &anyhow::Error) -> bool {
    use UploadError::{CompileBudget, Structure, TooLarge};
    matches!(
        error.downcast_ref(),
        Some(TooLarge { .. } | Structure { .. } | CompileBudget { .. })
    )
}

async fn check_with(bytes: &[u8], plugin_bytes_max: usize) -> anyhow::Result<Component> {
    let limits = StructureLimits {
        plugin_bytes: plugin_bytes_max,
        ..StructureLimits::default()
    };
    let component: Bytes = inspect(bytes, &limits)?.into_owned().into();
    let names = Names::read(&component)?;
    let offline = OfflineLibrary::open(plugin_bytes_max)?;
    let begun = Instant::now();
    let admitted = offline.library.admit(component.clone()).await?;
    Ok(Component {
        bytes: component,
        admitted,
        names,
        plugin_bytes_max,
        admission_ms: begun.elapsed().as_millis(),
    })
}

/// Two places say who the plugin is; one that was forgotten would show on every node.
fn compare(manifest: &Manifest, admitted: &Admitted) -> anyhow::Result<()> {
    let said = &admitted.description;
    ensure!(
        said.name == manifest.name && said.version == manifest.version,
        "rejoin-plugin.toml says {} {}, the plugin's `describe` says {} {}; make them the same",
        manifest.name,
        manifest.version,
        said.name,
        said.version
    );
    Ok(())
}

/// A node takes a plugin's roles from its exports, so only the build can notice that one is missing.
fn check_world(world: &str, names: &Names) -> anyhow::Result<()> {
    for interface in world_exports(world) {
        let infix = format!("/{interface}@");
        if names
            .exports
            .iter()
            .any(|name| name.starts_with("rejoin:") && name.contains(&infix))
        {
            continue;
        }
        let problem = format!(
            "rejoin-plugin.toml names the world {world}, but the plugin does not export `{interface}`"
        );
        match *interface {
            "validator" => bail!(
                "{problem}; start from `rejoin plugin new NAME --lang LANG --validator`, or correct `world`"
            ),
            "updater" => bail!(
                "{problem}; start from `rejoin plugin new NAME --lang LANG --type`, or correct `world`"
            ),
            // Such a plugin can work as intended: a validator under the default world, or a library without an editor.
            _ => errln!("warning: {problem}; add it, or correct `world`"),
        }
    }
    Ok(())
}

views! {
    struct BuildView from (component: &Component, admitted: &Admitted, out: &Path) {
        file: String = out.display().to_string(),
        name: String = admitted.description.name.clone(),
        version: String = admitted.description.version.clone(),
        roles: Vec<&'static str> = role_names(admitted.roles),
        #[serde(skip_serializing_if = "Option::is_none")]
        validator_level: Option<&'static str> = admitted.roles.validator.then(|| admitted.description.sight.name()),
        #[serde(skip)]
        sees_writes: bool = admitted.description.sight.sees_writes(),
        laws_claimed: Vec<String> = admitted.description.laws.names(),
        size_bytes: usize = component.bytes.len(),
        sha256: String = admitted.digest.to_string(),
        imports: Vec<String> = component.names.imports.clone(),
        exports: Vec<String> = component.names.exports.clone(),
        plugin_bytes_max: usize,
        native_bytes: usize = admitted.native_bytes,
        admission_ms: u128,
    }
}

impl Display for BuildView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { name, version, .. } = self;
        let (roles, claims) = (self.roles.join("+"), join_or(&self.laws_claimed, "no laws"));
        writeln!(f, "{}", self.file)?;
        writeln!(f, "  plugin   {name}@{version}, {roles}; claims {claims}")?;
        if let Some(level) = self.validator_level {
            let limit = if self.sees_writes {
                ""
            } else {
                " (sees no caller, previous value or deletes)"
            };
            writeln!(f, "  level    {level}{limit}")?;
        }
        writeln!(f, "  size     {}", size(self.size_bytes as u64))?;
        writeln!(f, "  sha256   {}", self.sha256)?;
        writeln!(f, "  imports  {}", join_or(&self.imports, "none"))?;
        writeln!(f, "  exports  {}", join_or(&self.exports, "none"))?;
        writeln!(
            f,
            "  ready    after {} on this machine",
            duration(self.admission_ms as u64)
        )?;
        if self.plugin_bytes_max > PLUGIN_BYTES_DEFAULT {
            writeln!(
                f,
                "  limits   nodes need plugin_bytes_max = {} (the default is {PLUGIN_BYTES_DEFAULT})",
                self.plugin_bytes_max
            )?;
        }
        Ok(())
    }
}

fn join_or(names: &[String], if_empty: &str) -> String {
    match names.is_empty() {
        true => if_empty.to_owned(),
        false => names.join(", "),
    }
}

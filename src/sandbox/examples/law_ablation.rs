//! Measures what each part of the law check's search finds, by running it without that part.
//!
//! `cargo run --release --example law_ablation -- REJOIN [--ablate] PLUGIN...`, where `REJOIN` is the binary that compiles.
//! Prints for each plugin the number of cases up to the first counterexample, or `-` if none was found.

use rejoin_core::limits::PLUGIN_BYTES_DEFAULT;
use rejoin_sandbox::laws::admission::examine_upload_with;
use rejoin_sandbox::laws::search::{Generator, SearchOptions};
use rejoin_sandbox::library::{Library, LibrarySettings};
use std::io::Write as _;
use std::sync::Arc;
use std::time::Instant;

#[expect(clippy::disallowed_methods, reason = "prints its results")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1).peekable();
    let compiler = arguments
        .next()
        .ok_or("usage: law_ablation REJOIN [--ablate] PLUGIN...")?;
    let mut variants = vec![("all".to_owned(), SearchOptions::default())];
    if arguments.next_if_eq("--ablate").is_some() {
        variants.extend(ablations());
    }
    let folder = tempfile::tempdir()?;
    let settings = LibrarySettings::new(std::fs::canonicalize(compiler)?, 1, PLUGIN_BYTES_DEFAULT);
    let library = Arc::new(Library::open(folder.path(), settings)?);
    let runtime = tokio::runtime::Runtime::new()?;
    for file in arguments {
        let admitted = runtime.block_on(library.admit(std::fs::read(&file)?.into()))?;
        for (variant, options) in &variants {
            let started = Instant::now();
            let report = examine_upload_with(&library, &admitted, options)?;
            let (name, ms) = (&admitted.description.name, started.elapsed().as_millis());
            let found = match report.decisive() {
                Some(found) => format!("{}\t{found}", report.cases_run),
                None => format!("-\t{}", report.coverage.unwrap_or_default()),
            };
            writeln!(std::io::stdout(), "{name}\t{variant}\t{ms} ms\t{found}")?;
        }
    }
    Ok(())
}

fn ablations() -> impl Iterator<Item = (String, SearchOptions)> {
    let without = Generator::ALL.map(|omitted| {
        let mut options = SearchOptions::default();
        options.generators.retain(|generator| *generator != omitted);
        (format!("no {omitted:?}"), options)
    });
    let unguided = SearchOptions {
        is_guided: false,
        ..SearchOptions::default()
    };
    let unstructured = SearchOptions {
        uses_structure: false,
        ..SearchOptions::default()
    };
    without.into_iter().chain([
        ("no guidance".to_owned(), unguided),
        ("no structure".to_owned(), unstructured),
    ])
}

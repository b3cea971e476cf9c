//! Times a library's own load, merge and save, for `tests/documents/run bench`.
//!
//! Prints the seconds of the best run. Freeing the document is not counted.

use automerge::Automerge;
use loro::{ExportMode, LoroDoc};
use std::error::Error;
use std::hint::black_box;
use std::time::{Duration, Instant};
use std::{env, fs};
use yrs::updates::decoder::Decode;
use yrs::{Doc, OffsetKind, Options, ReadTxn, StateVector, Transact, Update};

type Outcome<T> = Result<T, Box<dyn Error>>;

fn main() -> Outcome<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [library, document, update, runs] = arguments.as_slice() else {
        return Err("usage: native yjs|automerge|loro DOCUMENT UPDATE RUNS".into());
    };
    let time = match library.as_str() {
        "yjs" => time_yrs,
        "automerge" => time_automerge,
        "loro" => time_loro,
        other => return Err(format!("no library is called {other}").into()),
    };
    let document = fs::read(document)?;
    let update = fs::read(update)?;
    let mut best = Duration::MAX;
    for _ in 0..runs.parse::<u32>()? {
        best = best.min(time(&document, &update)?);
    }
    println!("{}", best.as_secs_f64());
    Ok(())
}

fn time_yrs(document: &[u8], update: &[u8]) -> Outcome<Duration> {
    let started = Instant::now();
    let doc = Doc::with_options(Options {
        offset_kind: OffsetKind::Utf16,
        ..Options::default()
    });
    for value in [document, update] {
        doc.transact_mut().apply_update(Update::decode_v1(value)?)?;
    }
    let everything = StateVector::default();
    black_box(doc.transact().encode_state_as_update_v1(&everything));
    Ok(started.elapsed())
}

fn time_automerge(document: &[u8], update: &[u8]) -> Outcome<Duration> {
    let started = Instant::now();
    let mut doc = Automerge::load(document)?;
    doc.load_incremental(update)?;
    black_box(doc.save());
    Ok(started.elapsed())
}

fn time_loro(document: &[u8], update: &[u8]) -> Outcome<Duration> {
    let started = Instant::now();
    let doc = LoroDoc::from_snapshot(document)?;
    doc.import(update)?;
    black_box(doc.export(ExportMode::Snapshot)?);
    Ok(started.elapsed())
}

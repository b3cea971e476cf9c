//! Reads what users pass to commands: values, operations, params and contexts.
//!
//! Invariant: a value is stored byte for byte. Only JSON that a plugin must parse loses its byte order mark.

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_core::limits::edits::SAVE_BYTES_MAX;
use rejoin_system::text;
use serde::de::IgnoredAny;
use std::fs::File;
use std::io::Read;
use std::path::Path;

const VALUE_LIMIT: (usize, &str) = (VALUE_BYTES_MAX, "a value");
const SAVE_LIMIT: (usize, &str) = (SAVE_BYTES_MAX, "a request");

/// A file, or standard input for `-`, with its name for messages.
pub fn open(path: &Path) -> anyhow::Result<(String, Box<dyn Read + Send>)> {
    if path == Path::new("-") {
        return Ok(("standard input".to_owned(), Box::new(std::io::stdin())));
    }
    let name = path.display().to_string();
    let file = File::open(path).with_context(|| format!("reading {name}"))?;
    Ok((name, Box::new(file)))
}

/// The bytes of an argument, or of standard input for `-`.
pub fn value(argument: &str) -> anyhow::Result<Bytes> {
    argument_up_to(argument, VALUE_LIMIT)
}

/// The same for a save, or its `to`. The node knows whether the bucket accepts so much.
pub fn save(argument: &str) -> anyhow::Result<Bytes> {
    argument_up_to(argument, SAVE_LIMIT)
}

fn argument_up_to(argument: &str, limit: (usize, &str)) -> anyhow::Result<Bytes> {
    if argument == "-" {
        return read(Path::new("-"), limit);
    }
    Ok(Bytes::copy_from_slice(argument.as_bytes()))
}

/// A file that a plugin parses, such as its params.
pub fn plugin_input(file: &Path) -> anyhow::Result<Bytes> {
    read(file, VALUE_LIMIT).map(normalise_json)
}

/// A file with an operation, which may be a save.
pub fn operation(file: &Path) -> anyhow::Result<Bytes> {
    read(file, SAVE_LIMIT).map(normalise_json)
}

/// Converts JSON with a byte order mark to plain UTF-8. Anything else may be binary, and stays as it is.
pub fn normalise_json(bytes: Bytes) -> Bytes {
    match text::decode(&bytes) {
        Ok(json) if serde_json::from_str::<IgnoredAny>(&json).is_ok() => json.into_owned().into(),
        _ => bytes,
    }
}

/// A context as the commands print it, in hexadecimal, or as the HTTP API gives it, in base64url.
pub fn context(argument: &str) -> anyhow::Result<Bytes> {
    let text = argument.trim();
    let text = text.strip_prefix("W/").unwrap_or(text).trim_matches('"');
    // A context begins with its format, 1 to 3. In base64url that is `AQ`, `Ag` or `Aw`, which is never hexadecimal.
    let bytes = hex::decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')));
    let bytes = bytes
        .ok()
        .filter(|bytes| !bytes.is_empty() || argument.trim().is_empty())
        .context("the context is not hexadecimal or base64url; pass it as it was printed")?;
    Ok(bytes.into())
}

fn read(path: &Path, (bytes_max, of): (usize, &str)) -> anyhow::Result<Bytes> {
    let (name, source) = open(path)?;
    let mut bytes = Vec::new();
    source
        .take(bytes_max as u64 + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("reading {name}"))?;
    anyhow::ensure!(
        bytes.len() <= bytes_max,
        "{name} has more than {bytes_max} bytes, the limit of {of}"
    );
    Ok(bytes.into())
}

//! The data type `automerge`.
//!
//! A value is a sequence of chunks: documents, changes and bundles. The library loads any such sequence that begins with a
//! document, and saves the changes whose predecessors are missing behind the document.
//!
//! Invariant: the result holds every change of every value.

mod editor;

use automerge::{Automerge, Change, ChangeHash};
use document::edit::Choices;
use document::{Library, merged_bytes_max, take_length, take_prefixed};

const MAGIC: [u8; 4] = [0x85, 0x6f, 0x4a, 0x83];
/// The magic bytes, a checksum, and the kind of chunk.
const HEADER_BYTES: usize = 9;
const DOCUMENT_KIND: u8 = 0;

document::export_type!(AutomergeType);

pub struct AutomergeType;

impl Library for AutomergeType {
    const NAME: &'static str = "automerge";
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    const VALUE: &'static str = "an Automerge document or change";
    // A client's document is compressed: a few kilobytes can hold ten thousand changes.
    const FUEL: u64 = 2_000_000_000;
    const MEMORY_BYTES: u64 = 256 << 20;

    /// The result is compressed only if it must be: without that, every merge is faster, and the limits grow with the work.
    fn merge(values: &[&[u8]]) -> Result<Vec<u8>, String> {
        let doc = load_verified(values)?;
        let bytes_max = merged_bytes_max(values);
        let plain = doc.save_nocompress();
        if plain.len() <= bytes_max {
            return Ok(plain);
        }
        let compressed = doc.save();
        if compressed.len() <= bytes_max {
            return Ok(compressed);
        }
        // The library never compresses the changes that wait. As they came, they are small enough.
        let joined = loadable(values)?;
        Ok(std::cmp::min_by_key(compressed, joined, Vec::len))
    }

    /// Saving reads parts of a change that loading does not.
    fn check(value: &[u8]) -> Result<(), String> {
        load_verified(&[value])?.save_nocompress();
        Ok(())
    }

    fn view(state: Vec<u8>) -> Result<Vec<u8>, String> {
        loadable(&[&state])
    }

    /// The heads, which name all changes behind them, and the changes that wait.
    fn fingerprint(value: &[u8]) -> Result<Vec<u8>, String> {
        let doc = load(&[value])?;
        let mut hashes = doc.get_heads();
        for chunk in chunks(&doc.save_nocompress())?.into_iter().skip(1) {
            let change = Change::try_from(chunk).map_err(|error| error.to_string())?;
            hashes.push(change.hash());
        }
        hashes.sort();
        Ok(hashes.iter().flat_map(|hash| hash.0).collect())
    }

    fn edit(state: Option<&[u8]>, actor: u32, choices: Choices) -> Option<Vec<u8>> {
        editor::edit(state, actor, choices)
    }
}

/// `load_incremental` would not do: it skips what it cannot read.
fn load(values: &[&[u8]]) -> Result<Automerge, String> {
    Automerge::load(&loadable(values)?).map_err(|error| error.to_string())
}

/// The library applies any change that it can decode, but saves only its operations. If those do not give the change's hash
/// again, nobody can load what was saved. Loading has verified the first document, so only the other changes are rebuilt.
fn load_verified(values: &[&[u8]]) -> Result<Automerge, String> {
    let joined = loadable(values)?;
    let doc = Automerge::load(&joined).map_err(|error| error.to_string())?;
    let verified = first_heads(&joined).ok_or("it is cut short")?;
    for change in doc.get_changes(&verified) {
        if doc.get_change_meta_by_hash(&change.hash()).is_none() {
            return Err(format!(
                "change {} of actor {} is malformed",
                change.seq(),
                change.actor_id()
            ));
        }
    }
    Ok(doc)
}

/// The heads of the document that a value begins with. They follow its actors.
fn first_heads(value: &[u8]) -> Option<Vec<ChangeHash>> {
    let mut body = take_prefixed(&mut value.get(HEADER_BYTES..)?)?;
    for _ in 0..take_length(&mut body)? {
        take_prefixed(&mut body)?;
    }
    let count = take_length(&mut body)?;
    let hashes = body.as_chunks().0.get(..count)?;
    Some(hashes.iter().copied().map(ChangeHash).collect())
}

/// Joins the values with a document in front. Only that one is loaded without being taken apart, so the longest goes there.
fn loadable(values: &[&[u8]]) -> Result<Vec<u8>, String> {
    for value in values {
        chunks(value)?;
    }
    let is_document = |value: &[u8]| value[HEADER_BYTES - 1] == DOCUMENT_KIND;
    let mut values = values.to_vec();
    values.sort_by_key(|value| !is_document(value));
    let start = match values.first() {
        Some(first) if is_document(first) => Vec::new(),
        _ => Automerge::new().save(),
    };
    values.insert(0, &start);
    Ok(values.concat())
}

/// At least one.
fn chunks(mut value: &[u8]) -> Result<Vec<&[u8]>, String> {
    if value.is_empty() {
        return Err("it is empty".into());
    }
    let mut chunks = Vec::new();
    while !value.is_empty() {
        if !value.starts_with(&MAGIC) {
            return Err("a chunk does not begin with Automerge's magic bytes".into());
        }
        let mut rest = value.get(HEADER_BYTES..).unwrap_or_default();
        take_prefixed(&mut rest).ok_or("it is cut short")?;
        chunks.push(&value[..value.len() - rest.len()]);
        value = rest;
    }
    Ok(chunks)
}

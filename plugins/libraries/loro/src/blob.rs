//! The frame around what Loro exports: magic bytes, a checksum, a mode, and a body. An update's body is a sequence of blocks.
//!
//! The library has no function that joins two updates without applying them. What is inside a block is left to it.

use document::take_prefixed;
use std::ops::Range;
use xxhash_rust::xxh32::xxh32;

const MAGIC: &[u8] = b"loro";
const CHECKSUM: Range<usize> = 16..20;
const CHECKSUM_SEED: u32 = u32::from_le_bytes(*b"LORO");
const MODE: Range<usize> = 20..22;
const UPDATE_MODE: [u8; 2] = [0, 4];

/// The other functions need a blob that has passed this.
pub fn check(blob: &[u8]) -> Result<(), &'static str> {
    if !blob.starts_with(MAGIC) || blob.len() < MODE.end {
        Err("it does not begin with Loro's header")
    } else if blob[CHECKSUM] != checksum(blob) {
        Err("its checksum is wrong: it is damaged, or from a release before 1.0")
    } else {
        Ok(())
    }
}

pub fn is_update(blob: &[u8]) -> bool {
    blob[MODE] == UPDATE_MODE
}

pub fn body(blob: &[u8]) -> &[u8] {
    &blob[MODE.end..]
}

/// Puts the frame around blocks.
pub fn update(body: &[u8]) -> Vec<u8> {
    let mut blob = MAGIC.to_vec();
    blob.resize(MODE.start, 0);
    blob.extend(UPDATE_MODE);
    blob.extend(body);
    let checksum = checksum(&blob);
    blob[CHECKSUM].copy_from_slice(&checksum);
    blob
}

/// Each block of an update as an update of its own.
pub fn blocks(blob: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let mut rest = body(blob);
    std::iter::from_fn(move || {
        let start = rest;
        take_prefixed(&mut rest)?;
        Some(update(&start[..start.len() - rest.len()]))
    })
}

fn checksum(blob: &[u8]) -> [u8; 4] {
    xxh32(&blob[MODE.start..], CHECKSUM_SEED).to_le_bytes()
}

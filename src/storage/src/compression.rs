//! Compresses values with zstd where that pays, and restores them.
//!
//! The engines compress while they sync, so a request never waits for it on its shard. Callers of an engine see only the original
//! bytes, which is why nodes with different settings compare equal.
//!
//! Invariant: `unpack` allocates at most `PACKED_BYTES_MAX`, whatever it is given.

use crate::envelope::Packing;
use bytes::Bytes;
use rejoin_core::limits::OBJECT_BYTES_MAX;
use std::cell::RefCell;
use zstd::bulk::{Compressor, Decompressor};

/// A shorter value has too few repetitions.
const PACKED_BYTES_MIN: usize = 256;
/// A longer value is stored as it is.
const PACKED_BYTES_MAX: usize = OBJECT_BYTES_MAX;
/// Compression must save this fraction of a value, because every later read pays for it.
const SAVED_DIVISOR: usize = 8;
/// Higher levels gain nothing on values of a few KiB.
const LEVEL: i32 = 1;
/// The bytes that `looks_random` examines.
const SAMPLE_BYTES: usize = 128;
/// A random sample has about 101 different bytes, and text at most 70.
const SAMPLE_KINDS_RANDOM: usize = 88;

thread_local! {
    // Making a context costs more than using it on a small value.
    static COMPRESSOR: RefCell<Option<Compressor<'static>>> = RefCell::new(Compressor::new(LEVEL).ok());
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// The value as a zstd frame; `None` if it should be stored as it is.
pub(crate) fn compress(value: &[u8]) -> Option<Vec<u8>> {
    if !(PACKED_BYTES_MIN..=PACKED_BYTES_MAX).contains(&value.len()) || looks_random(value) {
        return None;
    }
    let frame = COMPRESSOR.with_borrow_mut(|zstd| zstd.as_mut()?.compress(value).ok())?;
    (frame.len() <= value.len() - value.len() / SAVED_DIVISOR).then_some(frame)
}

/// The value that this content stands for, or why it is damaged.
pub(crate) fn unpack(packing: Packing, content: Bytes) -> Result<Bytes, String> {
    match packing {
        Packing::Plain => Ok(content),
        Packing::Zstd => DECOMPRESSOR
            .with_borrow_mut(|zstd| zstd.decompress(&content, PACKED_BYTES_MAX))
            .map(Bytes::from)
            .map_err(|error| format!("it cannot be decompressed: {error}")),
    }
}

/// Spares images, archives and encrypted values the attempt.
fn looks_random(value: &[u8]) -> bool {
    let mut is_seen = [false; 256];
    let sample = value.iter().step_by(value.len() / SAMPLE_BYTES);
    for byte in sample.take(SAMPLE_BYTES) {
        is_seen[usize::from(*byte)] = true;
    }
    is_seen.iter().filter(|is_seen| **is_seen).count() >= SAMPLE_KINDS_RANDOM
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    #[test]
    fn only_long_and_repetitive_values_are_compressed() {
        let text = br#"{"sku":"A-1","quantity":2},"#.repeat(40);
        let frame = compress(&text).expect("it is compressed");
        assert!(frame.len() < 100);
        assert_eq!(unpack(Packing::Zstd, frame.into()).unwrap(), text);
        assert_eq!(compress(&text[..PACKED_BYTES_MIN - 1]), None);

        let mut noise = [0; 1_024];
        rand::Rng::fill_bytes(&mut StdRng::seed_from_u64(1), &mut noise);
        assert!(looks_random(&noise));
        let seven_bits = noise.map(|byte| byte & 0x7f);
        assert!(!looks_random(&seven_bits));
        assert_eq!(compress(&seven_bits), None);
    }

    #[test]
    fn the_largest_value_is_restored_and_a_frame_beyond_it_is_refused() {
        let zeros = vec![0; PACKED_BYTES_MAX + 1];
        let largest = compress(&zeros[1..]).expect("it is compressed");
        let restored = unpack(Packing::Zstd, largest.into()).unwrap();
        assert_eq!(restored.len(), PACKED_BYTES_MAX);
        assert_eq!(compress(&zeros), None);
        let with_size = zstd::bulk::compress(&zeros, LEVEL).unwrap();
        let without_size = zstd::encode_all(&zeros[..], LEVEL).unwrap();
        for frame in [with_size, without_size] {
            assert!(unpack(Packing::Zstd, frame.into()).is_err());
        }
    }

    proptest! {
        #[test]
        fn a_damaged_frame_is_an_answer_not_a_panic(text in "[a-f]{300,900}", at: usize, byte: u8) {
            let mut frame = compress(text.as_bytes()).expect("it is compressed");
            let at = at % frame.len();
            prop_assert!(at == 0 || unpack(Packing::Zstd, frame[..at].to_vec().into()).is_err());
            frame[at] = byte;
            let _ = unpack(Packing::Zstd, frame.into());
        }
    }
}

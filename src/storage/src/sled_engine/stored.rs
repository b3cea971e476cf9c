//! What stands under a key in sled: the value itself, or where its run is.
//!
//! Both are wrapped in an envelope, whose packing is that of the value: a long one is compressed before it is cut into chunks.
//! Knows nothing of trees.
//!
//! Invariant: any bytes decode to a value, a run or an error.

use super::extent::{CHUNK_BYTES, Extent};
use crate::envelope::{self, EnvelopeError, Packing};
use bytes::{Buf as _, Bytes};
use rejoin_core::codec::{DecodeError, Reader, Writer};

const INLINE: u8 = 0;
const RUN: u8 = 1;

/// The content of an item as it is stored.
#[derive(Debug, PartialEq, Eq)]
pub enum Stored<'a> {
    Inline(&'a [u8]),
    Run(Extent),
}

/// Why a stored item is not believed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unbelievable {
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    #[error(transparent)]
    Content(#[from] DecodeError),
}

impl<'a> Stored<'a> {
    /// Opens what stands under `key`.
    pub fn open(key: &[u8], stored: &'a [u8]) -> Result<(Self, Packing), Unbelievable> {
        let (packing, content) = envelope::open_packed(key, stored)?;
        match content.split_first() {
            Some((&INLINE, value)) => Ok((Self::Inline(value), packing)),
            Some((&RUN, rest)) => {
                let mut reader = Reader::new(Bytes::copy_from_slice(rest));
                let run = Extent::decode(&mut reader)?;
                reader.finish()?;
                Ok((Self::Run(run), packing))
            }
            _ => Err(DecodeError::Malformed("the kind of a stored item").into()),
        }
    }

    /// The bytes to store under `key`.
    pub fn seal(&self, key: &[u8], packing: Packing) -> Vec<u8> {
        match self {
            Self::Inline(value) => {
                assert!(value.len() <= CHUNK_BYTES, "larger values are runs");
                envelope::seal_packed(key, packing, &[&[INLINE], value])
            }
            Self::Run(run) => {
                let mut writer = Writer::default();
                run.encode(&mut writer);
                envelope::seal_packed(key, packing, &[&[RUN], &writer.finish()])
            }
        }
    }
}

/// The content of an item that is known to be inline and sound. It shares sled's bytes.
pub fn inline_value(stored: sled::IVec) -> Bytes {
    let mut value = Bytes::from_owner(stored);
    value.advance(envelope::OVERHEAD_BYTES + size_of_val(&INLINE));
    value
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn golden_compressed_item_is_read() {
        let golden = "d702101a8e6e4bbb33670028b52ffd60f400650000286d696c6b2c0100ec508b16";
        let stored = hex::decode(golden).unwrap();
        let Ok((Stored::Inline(frame), packing)) = Stored::open(b"cart", &stored) else {
            panic!("it does not open as an inline value");
        };
        let value = crate::compression::unpack(packing, Bytes::copy_from_slice(frame));
        assert_eq!(value.unwrap(), "milk,".repeat(100));
    }

    proptest! {
        #[test]
        fn runs_and_values_survive_the_trip(key: Vec<u8>, value: Vec<u8>, id: u64, bytes: u64) {
            for item in [Stored::Inline(&value), Stored::Run(Extent { id, bytes })] {
                let sealed = item.seal(&key, Packing::Zstd);
                prop_assert_eq!(Stored::open(&key, &sealed), Ok((item, Packing::Zstd)));
            }
        }

        #[test]
        fn any_content_under_a_good_envelope_is_an_answer(key: Vec<u8>, content: Vec<u8>) {
            let _ = Stored::open(&key, &envelope::seal(&key, &[&content]));
        }
    }
}

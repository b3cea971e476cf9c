//! Objects and versions as they leave the frame that they came in.
//!
//! Requests keep them while others answer, and many messages share one frame. Knows nothing of what they are for.
//!
//! Invariant: what leaves here holds no bytes but its own.

use bytes::Bytes;
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::codec::{DecodeError, Reader};
use rejoin_core::owned_bytes::OwnedBytes;
use rejoin_core::replica::record::MergeLogEntry;

pub fn decode_object(bytes: Bytes) -> Result<Object, DecodeError> {
    Object::decode(OwnedBytes::from(bytes).into())
}

/// What a merge on put replaced.
pub fn decode_replaced(bytes: Bytes) -> Result<MergeLogEntry, DecodeError> {
    MergeLogEntry::decode(OwnedBytes::from(bytes).into())
}

pub fn decode_version(bytes: Bytes) -> Result<Version, DecodeError> {
    let mut reader = Reader::new(OwnedBytes::from(bytes).into());
    let version = Version::decode(&mut reader)?;
    reader.finish()?;
    Ok(version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::causality::dot::{Actor, Incarnation};

    #[test]
    fn a_small_object_does_not_keep_the_frame_that_it_came_in() {
        let mut object = Object::default();
        let actor = Actor {
            incarnation: Incarnation(1),
            epoch: 1,
        };
        object.event(actor, Version::value("milk", 7));
        let mut frame = object.encode().to_vec();
        let length = frame.len();
        frame.resize(1024 * 1024, 0);
        let frame = Bytes::from(frame);
        assert_eq!(decode_object(frame.slice(..length)), Ok(object));
        let kept = decode_object(frame.slice(..length)).expect("it is one");
        assert!(frame.is_unique(), "nobody else holds it beside {kept:?}");
    }
}

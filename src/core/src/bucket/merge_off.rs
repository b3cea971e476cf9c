//! Why a bucket with a resolver does not merge on put: its operator's choice is kept apart from the verdict of the law check.
//!
//! The causes end a bucket's row. A stored row may lack them.
//!
//! Invariant: a cause decides only what the next binding gets. Requests follow `merge_on_put` alone.

use super::{MergeOff, Properties};
use crate::codec::{DecodeError, Reader, Writer};
use std::iter::once;

const FORMAT: u8 = 1;

impl Properties {
    /// Whether a cause is recorded for this epoch or an earlier one.
    pub(super) fn has_merge_off(&self) -> bool {
        self.merge_off_by_epoch().any(|cause| cause.is_some())
    }

    pub(super) fn encode_merge_off(&self, writer: &mut Writer) {
        writer.byte(FORMAT);
        for cause in self.merge_off_by_epoch() {
            writer.byte(cause.map_or(0, |cause| cause as u8));
        }
    }

    pub(super) fn decode_merge_off(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        reader.format(FORMAT)?;
        let past = self.activation.past.iter_mut();
        for cause in once(&mut self.merge_off).chain(past.map(|past| &mut past.merge_off)) {
            *cause = match reader.byte()? {
                0 => None,
                1 => Some(MergeOff::Chosen),
                2 => Some(MergeOff::Withheld),
                _ => return Err(DecodeError::Malformed("why merge on put is off")),
            };
        }
        Ok(())
    }

    fn merge_off_by_epoch(&self) -> impl Iterator<Item = Option<MergeOff>> {
        once(self.merge_off).chain(self.activation.past.iter().map(|past| past.merge_off))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::transition::Transition;
    use crate::bucket::{Binding, Policy};
    use crate::names::Digest;

    fn bound(name: u8, merge_off: Option<MergeOff>) -> Properties {
        Properties {
            policy: Policy::Resolver(Binding::new(Digest([name; 32]))),
            merge_on_put: merge_off.is_none(),
            merge_off,
            ..Properties::default()
        }
    }

    fn row(properties: &Properties) -> Reader {
        let mut writer = Writer::default();
        properties.encode(&mut writer);
        properties.encode_more(&mut writer);
        Reader::new(writer.finish())
    }

    #[test]
    fn causes_follow_a_transition_that_earlier_releases_can_read() {
        let first = bound(1, Some(MergeOff::Withheld));
        let mut bucket = bound(3, Some(MergeOff::Chosen)).after(&bound(2, None).after(&first));
        for transition in [None, Some(Box::new(Transition::new(7, 3, 1, 3)))] {
            bucket.transition = transition;
            let mut reader = row(&bucket);
            let mut read = Properties::decode(&mut reader).unwrap();
            read.decode_more(&mut reader).unwrap();
            assert_eq!(read, bucket);

            let mut reader = row(&bucket);
            let mut earlier = Properties::decode(&mut reader).unwrap();
            earlier.transition = Some(Box::new(Transition::decode(&mut reader).unwrap()));
            assert_eq!(earlier.in_force().transition, bucket.transition);
            assert_eq!(reader.rest()[..], [1, 1, 0, 2], "the stored form must stay");
        }
    }

    #[test]
    fn write_tokens_follow_the_causes_that_earlier_releases_can_read() {
        let bucket = Properties {
            write_tokens: Some(true),
            ..Properties::default()
        };
        let mut reader = row(&bucket);
        let mut read = Properties::decode(&mut reader).unwrap();
        read.decode_more(&mut reader).unwrap();
        assert_eq!(read, bucket);

        let mut reader = row(&bucket);
        Properties::decode(&mut reader).unwrap();
        let transition = Transition::decode(&mut reader).unwrap();
        assert_eq!(transition, Transition::placeholder());
        assert_eq!(reader.rest()[..], [1, 0, 1], "the stored form must stay");
    }

    #[test]
    fn rollback_restores_the_cause_unless_the_operator_has_chosen_since() {
        let first = bound(1, Some(MergeOff::Withheld));
        let back = |cause| {
            bound(2, cause)
                .after(&first)
                .rolled_back(None)
                .unwrap()
                .merge_off
        };
        assert_eq!(back(None), Some(MergeOff::Withheld));
        assert_eq!(back(Some(MergeOff::Chosen)), Some(MergeOff::Chosen));
    }
}

//! A prepared case, and the sample that it is made from.
//!
//! Invariant: a prepared case differs from its sample in the values only.

use crate::laws::case::{Case, CaseOrigin};
use crate::laws::search::envelope::Envelope;
use rejoin_core::causality::version::{Content, Version};

/// Bytes of all values of a case: past 512 KiB, and small enough for its evidence to fit a reply.
pub const CASE_BYTES_MAX: usize = 640 * 1024;
/// Longer values of samples are not read.
const SAMPLE_BYTES_MAX: usize = 4 * 1024;

/// The values of three siblings.
pub(super) type Values = [Vec<u8>; 3];

/// A prepared case.
pub(super) struct Probe {
    pub values: Values,
    /// The levels of nesting or the links that a resolver may follow recursively.
    pub depth: usize,
}

impl From<Values> for Probe {
    fn from(values: Values) -> Self {
        Self { values, depth: 0 }
    }
}

/// A sample that cases are made from.
pub(super) struct Pattern<'a> {
    sample: &'a Case,
    /// If set, `values` are the contents of this envelope.
    envelope: Option<&'a Envelope>,
    pub values: Values,
}

impl<'a> Pattern<'a> {
    pub fn new(sample: &'a Case, envelope: Option<&'a Envelope>) -> Option<Self> {
        let value = |index: usize| {
            let sibling = &sample.siblings[index % sample.siblings.len()];
            let opened = envelope.map(|envelope| envelope.open(sibling));
            let value = opened.as_ref().unwrap_or(sibling).bytes()?;
            (value.len() <= SAMPLE_BYTES_MAX).then(|| value.to_vec())
        };
        Some(Self {
            sample,
            envelope,
            values: [value(0)?, value(1)?, value(2)?],
        })
    }

    /// The value that shows most of the format.
    pub fn longest(&self) -> &[u8] {
        let longest = self.values.iter().max_by_key(|value| value.len());
        longest.map_or(&[], Vec::as_slice)
    }

    /// The sample with other values. `None` if they are too large.
    pub fn case(&self, values: Values) -> Option<Case> {
        let siblings = self.sample.siblings.iter().cycle().zip(values);
        let siblings = siblings.map(|(sibling, value)| Version {
            content: Content::Value(value.into()),
            ..sibling.clone()
        });
        let mut case = Case {
            origin: CaseOrigin::Generated,
            siblings: siblings.collect(),
            ..self.sample.clone()
        };
        if let Some(envelope) = self.envelope {
            case = envelope.seal_case(case, self.sample)?;
        }
        (value_bytes(&case) <= CASE_BYTES_MAX).then_some(case)
    }
}

pub fn value_bytes(case: &Case) -> usize {
    let values = case.siblings.iter().filter_map(Version::bytes);
    values.map(|value| value.len()).sum()
}

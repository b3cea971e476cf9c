//! The layers around the contents of a value: checksums, length fields and encodings.
//!
//! A resolver refuses almost every edit of such a value. So the search opens the layers that all samples have, edits the contents,
//! and seals them again. A wrong guess costs cases that the resolver does not merge.
//!
//! Invariant: samples without such layers get no envelope, and so the same cases as if this module did not exist.

mod checksum;
mod encoding;

use super::syntax::replace;
use crate::laws::case::Case;
use checksum::Checksum;
use encoding::EncodedField;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::limits::VALUE_BYTES_MAX;
use std::collections::BTreeSet;

/// Enough for a length, a checksum and two encodings.
const LAYERS_MAX: usize = 4;
/// Detection reads so many distinct values of the samples.
const VALUES_MAX: usize = 8;
/// Longer values are not read: detection tries thousands of checksums on the shortest one.
const VALUE_BYTES_READ_MAX: usize = 1_024;

/// The layers that all samples have, outermost first. There is at least one.
pub struct Envelope {
    layers: Vec<Layer>,
    /// A sealed value, which supplies the bytes around new contents.
    template: Vec<u8>,
}

impl Envelope {
    pub fn detect(samples: &[Case]) -> Option<Self> {
        let values: BTreeSet<&[u8]> = samples
            .iter()
            .flat_map(|case| &case.siblings)
            .filter_map(|sibling| sibling.bytes().map(|bytes| &bytes[..]))
            .filter(|value| value.len() <= VALUE_BYTES_READ_MAX)
            .collect();
        let mut values: Vec<Vec<u8>> = values.into_iter().map(Vec::from).collect();
        values.sort_by_key(Vec::len);
        values.truncate(VALUES_MAX);
        let template = values.first()?.clone();
        let mut layers = Vec::new();
        while layers.len() < LAYERS_MAX
            && let Some(layer) = Layer::detect(&values)
        {
            values = values
                .iter()
                .filter_map(|value| layer.open(value))
                .collect();
            layers.push(layer);
        }
        (!layers.is_empty()).then_some(Self { layers, template })
    }

    /// The case with the contents of its values.
    pub fn open_case(&self, case: &Case) -> Case {
        let siblings = case.siblings.iter().map(|sibling| self.open(sibling));
        Case {
            siblings: siblings.collect(),
            ..case.clone()
        }
    }

    /// A value that does not open stays as it is.
    pub fn open(&self, version: &Version) -> Version {
        let mut opened = version.clone();
        if let Some(value) = version.bytes()
            && let Some(contents) = self
                .layers
                .iter()
                .try_fold(value.to_vec(), |value, layer| layer.open(&value))
        {
            opened.content = Content::Value(contents.into());
        }
        opened
    }

    /// Seals each value like the sibling at the same index of `parent`. `None` if a node would refuse the result.
    pub fn seal_case(&self, mut case: Case, parent: &Case) -> Option<Case> {
        for (sibling, own) in case.siblings.iter_mut().zip(parent.siblings.iter().cycle()) {
            let contents = sibling.bytes()?;
            let sealed = own
                .bytes()
                .and_then(|template| seal(&self.layers, template, contents))
                .or_else(|| seal(&self.layers, &self.template, contents))?;
            sibling.content = Content::Value(sealed.into());
            sibling.check(VALUE_BYTES_MAX).ok()?;
        }
        Some(case)
    }
}

enum Layer {
    /// The contents are what `sum` covers. A frame may also have a length outside of that.
    Checked {
        sum: Checksum,
        length: Option<Checksum>,
    },
    Encoded(EncodedField),
}

impl Layer {
    /// `values` are distinct, and the shortest is first.
    fn detect(values: &[Vec<u8>]) -> Option<Self> {
        match Checksum::detect(values) {
            Some(sum) => Some(Self::Checked {
                length: sum.detect_outer_length(values),
                sum,
            }),
            None => EncodedField::detect(values).map(Self::Encoded),
        }
    }

    fn open(&self, value: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Checked { sum, .. } => Some(value[sum.covered(value)?].to_vec()),
            Self::Encoded(field) => field.decode(value),
        }
    }

    fn seal(&self, template: &[u8], contents: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Checked { sum, length } => {
                let mut value = template.to_vec();
                replace(&mut value, sum.covered(template)?, contents);
                for field in length.iter().chain([sum]) {
                    field.repair(&mut value)?;
                }
                Some(value)
            }
            Self::Encoded(field) => field.encode(template, contents),
        }
    }
}

fn seal(layers: &[Layer], template: &[u8], contents: &[u8]) -> Option<Vec<u8>> {
    let Some((outer, inner)) = layers.split_first() else {
        return Some(contents.to_vec());
    };
    outer.seal(template, &seal(inner, &outer.open(template)?, contents)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::laws::case::CaseOrigin;
    use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
    use bytes::Bytes;
    use proptest::prelude::*;
    use sha2::{Digest as _, Sha256};

    fn case(values: impl IntoIterator<Item = Vec<u8>>) -> Case {
        let siblings = values.into_iter().map(|value| Version::value(value, 1));
        let key = Bytes::from_static(b"key");
        Case::new(CaseOrigin::Sample(0), key, Bytes::new(), siblings.collect()).unwrap()
    }

    #[test]
    fn new_contents_are_sealed_as_the_samples_are() {
        let formats: [fn(&str) -> Vec<u8>; 6] = [
            |text| format!("v1.{}.x", BASE64_URL_SAFE_NO_PAD.encode(text)).into(),
            |text| BASE64_STANDARD.encode(hex::encode(text)).into(),
            |text| format!("{} {text}", hex::encode(Sha256::digest(text))).into(),
            |text| format!("{}:{text},", text.len()).into(),
            |text| format!("${text}*{:02X}\r\n", text.bytes().fold(0, |a, b| a ^ b)).into(),
            |text| {
                let length = (text.len() as u16).to_le_bytes();
                [&length, text.as_bytes(), &Sha256::digest(text)[..]].concat()
            },
        ];
        for (index, format) in formats.into_iter().enumerate() {
            let contents = ["door=open", "window=shut", "garden gate=locked"];
            let sample = case(contents.map(format));
            let envelope = Envelope::detect(std::slice::from_ref(&sample)).unwrap();
            let opened = case(contents.map(Vec::from));
            assert_eq!(envelope.open_case(&sample), opened, "{index}");
            let sealed = envelope.seal_case(case([b"a=1".to_vec()]), &sample);
            assert_eq!(sealed, Some(case([format("a=1")])), "{index}");
        }
    }

    #[test]
    fn plain_samples_have_no_envelope() {
        for values in [
            ["anna\nbert", "carl", "dora"],
            ["1007,1012", "1003", "1012,1040"],
            [r#"{"apples":1}"#, r#"{"pears":12}"#, r#"{"plums":3}"#],
        ] {
            assert!(Envelope::detect(&[case(values.map(Vec::from))]).is_none());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn no_value_makes_an_envelope_panic(other in prop::collection::vec(any::<u8>(), 0..12)) {
            let sample = case(["4:anna,", "5:berta,", "8:caroline,"].map(Vec::from));
            let other = case([other]);
            let envelope = Envelope::detect(std::slice::from_ref(&sample)).unwrap();
            prop_assert!(envelope.seal_case(envelope.open_case(&other), &other).is_some());
            Envelope::detect(&[sample, other]);
        }
    }
}

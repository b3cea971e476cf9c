//! A plugin tried on its own samples, so that nodes can compare what comes of it before it is bound.
//!
//! Judges nothing: two nodes that find the same agree, whatever it is.
//!
//! Invariant: only outcomes that every node has to find go in (law 7); this node's own failures end the rehearsal.

use crate::library::Library;
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::causality::version::Version;
use rejoin_core::codec::Writer;
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::siblings::Siblings;
use sha2::{Digest as _, Sha256};

/// What came of the samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SampleRun {
    /// SHA-256 of every answer, byte for byte, and its fuel.
    pub hash: Digest,
    pub calls: u32,
}

impl Library {
    /// Resolves and validates a plugin's samples, on this thread: each with its own params and with those of the
    /// binding, and two plain values for plugins that have none.
    pub fn rehearse(&self, binding: &Binding) -> Result<SampleRun, GuestFailure> {
        let admitted = self.admitted(binding.digest)?;
        let plain = [Version::value("", 0), Version::value("rejoin", 1)];
        let mut cases = vec![(Bytes::new(), plain.to_vec(), binding.params.clone())];
        for sample in admitted.description.samples {
            let (key, siblings) = (Bytes::from(sample.key), sample.siblings);
            cases.push((key.clone(), siblings.clone(), binding.params.clone()));
            let own = Bytes::from(sample.params);
            if own != binding.params {
                cases.push((key, siblings, own));
            }
        }
        let mut writer = Writer::default();
        let mut calls = 0;
        for (key, siblings, params) in cases {
            for ask in asks(siblings, admitted.roles.resolver, admitted.roles.validator) {
                if self.is_stopping() {
                    return Err(GuestFailure::Host {
                        digest: binding.digest,
                        message: "the node is going down".to_owned(),
                    });
                }
                let question = Question {
                    key: named(key.clone()),
                    binding: Binding {
                        params: params.clone(),
                        ..binding.clone()
                    },
                    ask,
                };
                note(
                    self.turns.share(|| self.answer(&question)).answer,
                    &mut writer,
                )?;
                calls += 1;
            }
        }
        let hash = Digest(Sha256::digest(writer.finish()).into());
        Ok(SampleRun { hash, calls })
    }
}

/// A sample's key may be anything, also nothing.
fn named(key: Bytes) -> Key {
    let bucket = BucketName::new("rehearsal").unwrap_or_else(|_| unreachable!("a good name"));
    let fallback = || Key::new(bucket.clone(), Bytes::from_static(b"sample"));
    Key::new(bucket.clone(), key)
        .or_else(|_| fallback())
        .unwrap_or_else(|_| unreachable!("a good key"))
}

fn asks(siblings: Vec<Version>, resolves: bool, validates: bool) -> Vec<Ask> {
    let siblings = canonical(siblings);
    let mut asks = Vec::new();
    if validates {
        asks.extend(siblings.iter().cloned().map(Ask::Validate));
    }
    if resolves {
        asks.extend(Siblings::new(siblings).map(Ask::Resolve));
    }
    asks
}

fn note(answer: Answer, writer: &mut Writer) -> Result<(), GuestFailure> {
    match answer {
        Answer::Resolved { resolution, fuel } => {
            match resolution {
                Resolution::Merged(bytes) => {
                    writer.byte(b'm');
                    writer.bytes(&bytes);
                }
                Resolution::Deleted => writer.byte(b'd'),
                Resolution::Pick(place) => {
                    writer.byte(b'p');
                    writer.number(u64::from(place));
                }
                Resolution::KeepSiblings(reason) => {
                    writer.byte(b'k');
                    writer.bytes(reason.as_bytes());
                }
            }
            writer.number(fuel);
        }
        Answer::Judged { judgement, fuel } => {
            match judgement {
                Judgement::Accepted => writer.byte(b'a'),
                Judgement::Refused { code, message } => {
                    writer.byte(b'r');
                    writer.bytes(code.as_bytes());
                    writer.bytes(message.as_bytes());
                }
            }
            writer.number(fuel);
        }
        // Samples are only resolved and validated.
        Answer::Applied { fuel, .. } | Answer::Viewed { fuel, .. } => writer.number(fuel),
        Answer::Failed(failure) if failure.is_deterministic() => {
            writer.byte(b'f');
            // Its wording may change between releases.
            writer.bytes(failure.code().as_bytes());
        }
        Answer::Failed(failure) => return Err(failure),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: Digest = Digest([0; 32]);

    fn noted(failure: GuestFailure) -> Bytes {
        let mut writer = Writer::default();
        note(Answer::Failed(failure), &mut writer).unwrap();
        writer.finish()
    }

    fn trap(message: &str) -> GuestFailure {
        GuestFailure::Trap {
            digest: DIGEST,
            message: message.to_owned(),
        }
    }

    fn out_of_fuel() -> GuestFailure {
        GuestFailure::OutOfFuel {
            digest: DIGEST,
            fuel: 7,
        }
    }

    #[test]
    fn hash_ignores_the_wording_of_a_failure() {
        assert_eq!(noted(trap("one way")), noted(trap("another way")));
        assert_ne!(noted(trap("one way")), noted(out_of_fuel()));
    }
}

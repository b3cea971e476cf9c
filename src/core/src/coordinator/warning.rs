//! Warnings about a stored put: a large value, many siblings, a refusal that is not enforced.
//!
//! Not in the paper, whose objects are "usually less than 1 MB" (3). Refuses nothing: limits do.
//!
//! Invariant: a warning changes neither what is stored nor whether it is acknowledged.

use crate::bucket::Properties;
use crate::limits::SIBLINGS_WARN;
use std::fmt;

/// One warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Warning {
    /// The stored value has more bytes than the bucket wants.
    LargeValue { found: u64, limit: u64 },
    /// The key has more live siblings than `SIBLINGS_WARN`.
    ManySiblings { found: u64 },
    /// The bucket's validator refused the value, and only warns.
    Refused { code: String, message: String },
    /// The bucket's validator, which only warns, gave no usable verdict.
    Unjudged { reason: String },
    /// The write went on although no whole replica had shown it the key.
    Unconfirmed,
    /// A number was offered to a key that had a string, or the reverse. Only a coordinator of 0.5.0 accepts that.
    MixedOffer { is_string: bool },
    /// A save has changed something at these paths that another has removed.
    Voided { paths: String },
    /// A save has done something that its writer may not expect.
    Caution { message: String },
    /// The merged values share a history, but the resolver got no ancestor. Only a coordinator of 0.5.0 merges them.
    NoAncestor,
}

impl Warning {
    /// The warnings for a value of this size with this many live siblings.
    pub fn of(properties: &Properties, value_bytes: usize, siblings: usize) -> Vec<Self> {
        let large = properties
            .value_bytes_warn
            .filter(|limit| value_bytes > *limit)
            .map(|limit| Self::LargeValue {
                found: value_bytes as u64,
                limit: limit as u64,
            });
        let many = (siblings > SIBLINGS_WARN).then_some(Self::ManySiblings {
            found: siblings as u64,
        });
        large.into_iter().chain(many).collect()
    }

    /// The message for a put that the bucket tried to merge. It has a resolver already, and a typed bucket ignores a put's context.
    pub fn after_failed_merge(&self) -> String {
        match self {
            Self::ManySiblings { found } => format!(
                "the key has {found} siblings because the bucket could not merge them; if together they exceed its value limit, split the data over several keys"
            ),
            other => other.to_string(),
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LargeValue { found, limit } => write!(
                f,
                "the value has {found} bytes, the bucket warns above {limit}; split it, or store a reference"
            ),
            Self::ManySiblings { found } => write!(
                f,
                "the key has {found} siblings, a node warns above {SIBLINGS_WARN}; get it and put with its context, or bind a resolver"
            ),
            Self::Refused { code, message } => write!(
                f,
                "the bucket's validator would refuse the value: {code}: {message}; fix it before \
                 the validator is enforced"
            ),
            Self::Unconfirmed => f.write_str("no owner with the whole partition answered, so the key may have a value that this write has not seen"),
            Self::MixedOffer { is_string } => {
                let [offer, key] = if *is_string { ["string", "number"] } else { ["number", "string"] };
                write!(
                    f,
                    "the offer is a {offer}, but the key had a {key}, and every string is greater than every number; offer one kind only, and delete the key if it has the wrong one"
                )
            }
            Self::NoAncestor => f.write_str("the concurrent values share a history, but were merged without their common ancestor, so a removal or a change may have been undone; a bucket that is created with `--edits` needs no ancestor"),
            Self::Voided { paths } => write!(f, "the changes to {paths} have no effect, because another save has removed or replaced what they change, or because this node lacks it, as after a restore"),
            Self::Caution { message } => f.write_str(message),
            Self::Unjudged { reason } => {
                write!(f, "{reason}; it is stored, since the bucket only warns")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_warns_above_its_size_and_above_the_bound_of_siblings() {
        let properties = Properties {
            value_bytes_warn: Some(100),
            ..Properties::default()
        };
        assert_eq!(Warning::of(&properties, 100, SIBLINGS_WARN), []);
        let both = Warning::of(&properties, 101, SIBLINGS_WARN + 1);
        assert_eq!(both.len(), 2, "{both:?}");
        assert!(both[0].to_string().contains("101 bytes"));
    }

    #[test]
    fn without_a_size_no_value_is_too_large_to_go_unsaid() {
        assert_eq!(Warning::of(&Properties::default(), usize::MAX, 1), []);
    }
}

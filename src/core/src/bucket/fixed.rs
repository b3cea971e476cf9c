//! What follows from the properties that are fixed when a bucket is created.

use super::kind::BucketKind;
use super::{Properties, PropertiesError};
use crate::causality::lifetime::with_shared_expiry;
use crate::causality::object::Object;
use crate::names::BucketName;
use std::borrow::Cow;

impl Properties {
    /// An object with the expiries that hold in this bucket. Readers and writers judge it, but must not store it.
    pub fn with_expiry<'a>(&self, object: &'a Object) -> Cow<'a, Object> {
        if self.has_one_state() {
            with_shared_expiry(object)
        } else {
            Cow::Borrowed(object)
        }
    }

    /// The name under which the bucket's keys are placed, stored and sent.
    pub fn stored_name(&self, name: &BucketName) -> BucketName {
        let name = name.of(self.generation);
        match self.collection_separator {
            None => name,
            separator => name.with_separator(separator),
        }
    }

    pub(super) fn check_type(&self) -> Result<(), PropertiesError> {
        match &self.kind {
            BucketKind::Edits(_) if self.ancestors > 0 => {
                Err(PropertiesError::NotWithEdits("`ancestors`"))
            }
            BucketKind::Typed(data_type) if self.policy.resolver().is_none() => {
                Err(PropertiesError::TypeWithoutPlugin(data_type.name.clone()))
            }
            _ if self.keeps_expiry && !self.is_typed() => {
                Err(PropertiesError::KeepExpiryWithoutType)
            }
            _ => Ok(()),
        }
    }
}

//! Reads a document as the application's type, and makes the document to store from the application's value.

use crate::error::Error;
use crate::patch::{Patch, UnclearPart};
use rejoin_edits::Layout;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub fn encode<T: Serialize>(value: &T) -> Result<String, Error> {
    serde_json::to_string(value).map_err(unfit)
}

pub fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(json).map_err(unfit)
}

/// The stored document with the application's changes. `patch` says what the three texts are.
pub fn changed<T: Serialize + DeserializeOwned>(
    texts: [&str; 3],
    layout: &Layout,
) -> Result<String, Error> {
    // The type may not take an object that has only its changed fields.
    checked::<T>(Patch::default(), texts, layout)
        .or_else(|_| checked::<T>(Patch::filling_whole(), texts, layout))
}

/// The `defaults` of the save from `from` to `to`.
pub fn defaults<T: Serialize + DeserializeOwned>(
    from: Option<&str>,
    to: &str,
    layout: &Layout,
) -> Option<String> {
    crate::defaults::find(from, to, layout, |json| shown::<T>(&json.to_string()).ok())
}

/// A document after decoding and encoding.
fn shown<T: Serialize + DeserializeOwned>(json: &str) -> Result<Value, Error> {
    decode(encode(&decode::<T>(json.as_bytes())?)?.as_bytes())
}

fn checked<T: Serialize + DeserializeOwned>(
    mut patch: Patch,
    texts: [&str; 3],
    layout: &Layout,
) -> Result<String, Error> {
    let to = patch.apply(texts, layout).map_err(unclear)?.into_owned();
    if !patch.guesses.is_empty() {
        let found = shown::<T>(&to)?;
        let wanted = shown::<T>(texts[2])?;
        let mut guesses = patch.guesses.into_iter();
        if let Some(path) = guesses.find(|path| found.pointer(path) != wanted.pointer(path)) {
            return Err(unclear(UnclearPart(path)));
        }
    }
    Ok(to)
}

fn unclear(UnclearPart(path): UnclearPart) -> Error {
    Error::Refused {
        reason: "UNCLEAR_EDIT".to_owned(),
        message: format!(
            "nothing was stored: your type does not hold {path} as it is stored, and it is unclear which stored part you have changed; in a list, save one change at a time, or declare it with `byId`"
        ),
    }
}

fn unfit(error: serde_json::Error) -> Error {
    Error::Refused {
        reason: "BAD_VALUE".to_owned(),
        message: format!("the document does not fit its type: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeMap, BTreeSet};
    use std::net::Ipv6Addr;

    #[test]
    fn object_that_the_type_has_filled_in_reads_back_as_it_was_edited() {
        #[derive(Default, Serialize, serde::Deserialize)]
        struct Address {
            city: String,
            zip: String,
        }
        #[derive(Serialize, serde::Deserialize)]
        struct Profile {
            #[serde(default)]
            address: Address,
        }
        let edited = r#"{"address":{"city":"Oslo","zip":""}}"#;
        let texts = ["{}", r#"{"address":{"city":"","zip":""}}"#, edited];
        assert_eq!(changed::<Profile>(texts, &Layout::Auto).unwrap(), edited);
    }

    #[test]
    fn removal_of_a_name_that_the_type_respells_is_not_ignored() {
        let texts = [r#"{"::01":1}"#, r#"{"::1":1}"#, "{}"];
        let refusal = changed::<BTreeMap<Ipv6Addr, u8>>(texts, &Layout::Auto).unwrap_err();
        assert!(refusal.to_string().contains("UNCLEAR_EDIT"), "{refusal}");
    }

    #[test]
    fn member_of_a_set_that_the_type_sorts_and_respells_is_not_mistaken() {
        let seen = r#"["::1","::2"]"#;
        let without_first =
            |stored| changed::<BTreeSet<Ipv6Addr>>([stored, seen, r#"["::2"]"#], &Layout::Set);
        assert_eq!(without_first(r#"["::01","::02"]"#).unwrap(), r#"["::02"]"#);
        let refusal = without_first(r#"["::02","::01"]"#).unwrap_err();
        assert!(refusal.to_string().contains("UNCLEAR_EDIT"), "{refusal}");
    }
}

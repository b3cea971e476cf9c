//! Reads a document as the application's type, and makes the document to store from the application's value.

use crate::error::Error;
use crate::patch::{Patch, UnclearList};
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
    let mut patch = Patch::default();
    let to = patch.apply(texts, layout).map_err(unclear)?.into_owned();
    if !patch.guessed_lists.is_empty() {
        let read = |json: &str| decode::<Value>(encode(&decode::<T>(json.as_bytes())?)?.as_bytes());
        let found = read(&to)?;
        let wanted = read(texts[2])?;
        let mut lists = patch.guessed_lists.into_iter();
        if let Some(path) = lists.find(|path| found.pointer(path) != wanted.pointer(path)) {
            return Err(unclear(UnclearList(path)));
        }
    }
    Ok(to)
}

fn unclear(UnclearList(path): UnclearList) -> Error {
    Error::Refused {
        reason: "UNCLEAR_EDIT".to_owned(),
        message: format!(
            "nothing was stored: your type does not hold the items of {path} as they are stored, and it is unclear which of them you have changed; save one change at a time, or declare the list with `byId`"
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
    use std::collections::BTreeSet;
    use std::net::Ipv6Addr;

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

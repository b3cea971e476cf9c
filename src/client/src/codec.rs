//! Reads a document as the application's type, and makes the document to store from the application's value.

use crate::error::Error;
use crate::finite::FiniteCheck;
use crate::patch::{Patch, UnclearPart};
use rejoin_edits::Layout;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeSet;

pub fn encode<T: Serialize>(value: &T) -> Result<String, Error> {
    let json = serde_json::to_string(value).map_err(unfit)?;
    if json.contains("null") {
        value.serialize(FiniteCheck).map_err(unfit)?;
    }
    Ok(json)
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
    // Each round retracts a guess for good, so the rounds end.
    loop {
        let to = patch.apply(texts, layout).map_err(unclear)?.into_owned();
        let guesses = std::mem::take(&mut patch.guesses);
        let value = match decode::<T>(to.as_bytes()) {
            Ok(value) => value,
            Err(error)
                if patch.adds_defaults
                    && patch.wrong.is_superset(&guesses.iter().cloned().collect()) =>
            {
                return Err(error);
            }
            Err(_) if patch.adds_defaults => {
                patch.wrong.extend(guesses);
                continue;
            }
            Err(_) => {
                patch.adds_defaults = true;
                continue;
            }
        };
        let wrong = misread(&value, texts, guesses, &patch)?;
        match wrong.first() {
            None => return Ok(to),
            Some(path) if patch.wrong.is_superset(&wrong) => {
                return Err(unclear(UnclearPart(path.clone())));
            }
            Some(_) => patch.wrong.extend(wrong),
        }
    }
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

/// The guesses that `value`, which is what the type has read of the result, does not have as they were edited.
fn misread<T: Serialize + DeserializeOwned>(
    value: &T,
    [_, seen, edited]: [&str; 3],
    guesses: Vec<String>,
    patch: &Patch,
) -> Result<BTreeSet<String>, Error> {
    if guesses.is_empty() {
        return Ok(BTreeSet::new());
    }
    let found: Value = decode(encode(value)?.as_bytes())?;
    let (seen, tidied) = (decode(seen.as_bytes())?, shown::<T>(edited)?);
    let edited = decode(edited.as_bytes())?;
    let is_misread = |path: &String| {
        let part = |document: &Value| document.pointer(path).map(unordered);
        let found = part(&found);
        // A type may tidy what it reads, but then the change must still have had an effect.
        let is_tidied =
            || found == part(&tidied) && (patch.wrong.contains(path) || found != part(&seen));
        found != part(&edited) && !is_tidied()
    };
    Ok(guesses.into_iter().filter(is_misread).collect())
}

/// A `HashSet` has another order each time that it is read.
fn unordered(value: &Value) -> Value {
    match value {
        Value::Array(items) => {
            let mut items = Vec::from_iter(items.iter().map(unordered));
            items.sort_by_cached_key(Value::to_string);
            items.into()
        }
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| (name.clone(), unordered(field)))
            .collect(),
        other => other.clone(),
    }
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
    use std::collections::BTreeMap;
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
    fn name_that_the_type_respells_is_found_by_its_value_or_else_not_ignored() {
        type Hosts = BTreeMap<Ipv6Addr, f64>;
        let edit =
            |stored, edited| changed::<Hosts>([stored, r#"{"::1":1.0}"#, edited], &Layout::Auto);
        assert_eq!(edit(r#"{"::01":1.0}"#, "{}").unwrap(), "{}");
        assert_eq!(
            edit(r#"{"::01":1.0}"#, r#"{"::1":2.0}"#).unwrap(),
            r#"{"::01":2.0}"#
        );
        let refusal = edit(r#"{"::01":1}"#, "{}").unwrap_err();
        assert!(refusal.to_string().contains("UNCLEAR_EDIT"), "{refusal}");
    }

    #[derive(Serialize, serde::Deserialize)]
    #[serde(tag = "type")]
    enum Delivery {
        Poll {
            #[serde(default)]
            retries: u8,
        },
        Push {
            retries: u8,
        },
    }

    #[derive(Default, Serialize, serde::Deserialize)]
    #[serde(default)]
    struct Settings {
        #[serde(alias = "colour")]
        color: String,
        delivery: Option<Delivery>,
        ratio: f64,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        cart: BTreeMap<String, u8>,
        people: BTreeMap<String, BTreeMap<String, u8>>,
    }

    fn after(stored: &str, edit: fn(&mut Settings)) -> Result<String, Error> {
        let mut value = decode(stored.as_bytes())?;
        let seen = encode(&value)?;
        edit(&mut value);
        changed::<Settings>([stored, &seen, &encode(&value)?], &Layout::Auto)
    }

    #[test]
    fn result_is_one_that_the_type_can_read() {
        let paint = |it: &mut Settings| it.color = "blue".to_owned();
        assert_eq!(
            after(r#"{"colour":"red"}"#, paint).unwrap(),
            r#"{"colour":"blue"}"#
        );
        assert_eq!(
            after(r#"{"note":""}"#, paint).unwrap(),
            r#"{"color":"blue","note":""}"#
        );
        let push = |it: &mut Settings| it.delivery = Some(Delivery::Push { retries: 0 });
        let pushing = after(r#"{"delivery":{"type":"Poll"}}"#, push).unwrap();
        assert!(
            pushing.contains(r#"{"retries":0,"type":"Push"}"#),
            "{pushing}"
        );
        let refusal = after(r#"{"ratio":1.5}"#, |it| it.ratio = f64::NAN).unwrap_err();
        assert!(refusal.to_string().contains("BAD_VALUE"), "{refusal}");
    }

    #[test]
    fn number_that_json_cannot_hold_is_refused_and_not_stored_as_null() {
        assert_eq!(encode(&[None, Some(1.5)]).unwrap(), "[null,1.5]");
        for number in [f64::NAN, f64::INFINITY] {
            let value = BTreeMap::from([("ratios", vec![(1, Some(number))])]);
            let refusal = encode(&value).unwrap_err().to_string();
            assert!(refusal.contains("BAD_VALUE"), "{refusal}");
        }
        assert!(encode(&Ok::<_, ()>(f32::NEG_INFINITY)).is_err());
    }

    #[test]
    fn object_that_is_left_out_because_it_is_empty_is_not_removed() {
        let emptied = after(r#"{"cart":{"milk":1}}"#, |it| it.cart.clear());
        assert_eq!(emptied.unwrap(), r#"{"cart":{}}"#);
        let removed = after(r#"{"people":{"anna":{"age":1}}}"#, |it| it.people.clear());
        assert_eq!(removed.unwrap(), r#"{"people":{}}"#);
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

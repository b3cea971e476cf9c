//! The usable keys of a JSON Web Key Set.
//!
//! Invariant: a key's type fixes its algorithm, so no token can choose another.

use super::limits::{KEY_SET_BYTES_MAX, KEYS_MAX, SECRET_BYTES_MIN};
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk};
use jsonwebtoken::{Algorithm, DecodingKey};
use rejoin_system::text;
use serde::Deserialize as _;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// It has at least one key.
#[derive(Debug, PartialEq, Eq)]
pub struct KeySet(Vec<IssuerKey>);

#[derive(Debug)]
pub struct IssuerKey {
    pub id: Option<String>,
    pub algorithm: Algorithm,
    pub key: DecodingKey,
    /// The same in every set that has this key.
    pub fingerprint: [u8; 32],
}

impl KeySet {
    /// A set that anybody can fetch must not have secrets. No error repeats a part of the text.
    pub fn parse(bytes: &[u8], allows_secrets: bool) -> Result<Self, String> {
        if bytes.len() > KEY_SET_BYTES_MAX {
            return Err(format!("it has more than {KEY_SET_BYTES_MAX} bytes"));
        }
        let text = text::decode(bytes).map_err(|_| "it is not text")?;
        let set: Value = serde_json::from_str(&text)
            .map_err(|error| format!("it is not JSON, in line {}", error.line()))?;
        let keys = (set["keys"].as_array())
            .ok_or(r#"it is not a JSON Web Key Set, which has the form {"keys": [...]}"#)?;
        let keys = keys.iter().filter_map(IssuerKey::new);
        let keys = keys.filter(|key| allows_secrets || key.algorithm != Algorithm::HS256);
        let keys = Vec::from_iter(keys);
        match keys.len() {
            0 => Err(format!(
                "it has no key for RS256, ES256 or EdDSA; only a `keys_file` may have one for HS256, of at least {SECRET_BYTES_MIN} bytes"
            )),
            1..=KEYS_MAX => Ok(Self(keys)),
            count => Err(format!("it has {count} keys; the limit is {KEYS_MAX}")),
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &IssuerKey> {
        self.0.iter()
    }
}

impl IssuerKey {
    fn new(json: &Value) -> Option<Self> {
        let jwk = Jwk::deserialize(json).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let (algorithm, names): (_, &[&str]) = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => (Algorithm::RS256, &["RS256"]),
            AlgorithmParameters::EllipticCurve(it) if it.curve == EllipticCurve::P256 => {
                (Algorithm::ES256, &["ES256"])
            }
            AlgorithmParameters::OctetKeyPair(it) if it.curve == EllipticCurve::Ed25519 => {
                (Algorithm::EdDSA, &["EdDSA", "Ed25519"])
            }
            AlgorithmParameters::OctetKey(_)
                if key.try_get_as_bytes().ok()?.len() >= SECRET_BYTES_MIN =>
            {
                (Algorithm::HS256, &["HS256"])
            }
            _ => return None,
        };
        let is_meant = json["use"].as_str().is_none_or(|it| it == "sig")
            && json["alg"].as_str().is_none_or(|it| names.contains(&it));
        let fingerprint = Sha256::digest(serde_json::to_vec(&jwk.algorithm).ok()?).into();
        is_meant.then_some(Self {
            id: jwk.common.key_id,
            algorithm,
            key,
            fingerprint,
        })
    }
}

impl PartialEq for IssuerKey {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.fingerprint == other.fingerprint
    }
}

impl Eq for IssuerKey {}

//! A JSON Web Token whose signature has been checked.
//!
//! Invariant: of a token's header, only `kid` and `alg` count, and they only choose among the issuer's keys.

use super::key_set::KeySet;
use super::limits::LEEWAY_SECONDS;
use super::signatures;
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{Validation, decode, decode_header};
use serde_json::Value;

#[derive(Debug, PartialEq, Eq)]
pub struct UserToken {
    pub claims: Value,
    /// The fingerprint of the key that has signed it.
    key: [u8; 32],
}

/// Why a user's token is not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginFault {
    #[error("the token is invalid: {0}")]
    Invalid(String),
    #[error("the token is invalid: its `kid` names no key of its issuer")]
    UnknownKey,
    #[error("the token has expired; get a new one from the login service")]
    Expired,
    #[error(
        "this node has not been able to fetch the keys of the token's issuer; its log says why"
    )]
    NoKeys,
}

impl LoginFault {
    pub fn invalid(why: impl Into<String>) -> Self {
        Self::Invalid(why.into())
    }
}

/// A claim of a token that anybody could have written.
pub fn unverified_claim(text: &[u8], name: &str) -> Result<String, LoginFault> {
    let claims: Value = insecure_decode_claims(text).map_err(fault)?;
    let claim = claims[name].as_str().map(str::to_owned);
    claim.ok_or_else(|| LoginFault::invalid(format!("it has no `{name}`")))
}

impl UserToken {
    pub fn verify(text: &[u8], keys: &KeySet) -> Result<Self, LoginFault> {
        signatures::install();
        let header = decode_header(text).map_err(fault)?;
        let mut refusal = LoginFault::UnknownKey;
        let named = (keys.keys())
            .filter(|key| header.kid.is_none() || key.id.is_none() || key.id == header.kid);
        for key in named {
            let mut validation = Validation::new(key.algorithm);
            validation.set_required_spec_claims(&["iss", "exp", "sub"]);
            validation.leeway = LEEWAY_SECONDS;
            validation.validate_nbf = true;
            validation.validate_aud = false; // The issuer's `require` does that.
            match decode(text, &key.key, &validation) {
                Ok(token) => {
                    return Ok(Self {
                        claims: token.claims,
                        key: key.fingerprint,
                    });
                }
                Err(error) => match error.kind() {
                    ErrorKind::InvalidAlgorithm if refusal != LoginFault::UnknownKey => {}
                    ErrorKind::InvalidAlgorithm | ErrorKind::InvalidSignature => {
                        refusal = fault(error);
                    }
                    _ => return Err(fault(error)),
                },
            }
        }
        Err(refusal)
    }

    /// Whether it would still be verified.
    pub fn check_current(&self, keys: &KeySet, now_ms: u64) -> Result<(), LoginFault> {
        let expires = self.claims["exp"].as_f64().unwrap_or_default() as u64;
        if expires.saturating_add(LEEWAY_SECONDS) < now_ms / 1_000 {
            Err(LoginFault::Expired)
        } else if keys.keys().any(|key| key.fingerprint == self.key) {
            Ok(())
        } else {
            Err(LoginFault::invalid("its issuer has withdrawn its key"))
        }
    }

    /// Empty unless the claim is a string.
    pub fn text(&self, claim: &str) -> &str {
        self.claims[claim].as_str().unwrap_or_default()
    }

    /// The members of a claim that is a list, or else the claim itself.
    pub fn values(&self, claim: &str) -> &[Value] {
        match &self.claims[claim] {
            Value::Array(members) => members,
            single => std::slice::from_ref(single),
        }
    }
}

fn fault(error: Error) -> LoginFault {
    LoginFault::invalid(match error.kind() {
        ErrorKind::ExpiredSignature => return LoginFault::Expired,
        ErrorKind::InvalidSignature => "its signature is wrong".to_owned(),
        ErrorKind::InvalidAlgorithm => "its `alg` is not that of its key".to_owned(),
        ErrorKind::ImmatureSignature => "its `nbf` is in the future".to_owned(),
        ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name) => {
            format!("its `{name}` is missing or malformed")
        }
        _ => "it is not a signed JSON Web Token".to_owned(),
    })
}

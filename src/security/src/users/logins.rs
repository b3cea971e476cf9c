//! Checks users' tokens against the issuers of the current access file.
//!
//! Invariant: only signatures are remembered. Expiry, keys and claims are checked at each use.

use super::fetched::{FetchedKeys, KeyNews};
use super::issuer::{KeySource, TokenIssuer};
use super::key_set::KeySet;
use super::limits::{LOGIN_BYTES_MAX, VERIFIED_BYTES_MAX};
use super::token::{LoginFault, UserToken, unverified_claim};
use crate::rfc3339;
use sha2::{Digest as _, Sha256};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Debug, Default)]
pub struct Logins {
    pub fetched: FetchedKeys,
    verified: Mutex<VerifiedTokens>,
}

#[derive(Debug, Default)]
struct VerifiedTokens {
    by_hash: HashMap<[u8; 32], Arc<UserToken>>,
    bytes: usize,
}

impl Logins {
    /// Checks the signature. `issuer_of` has to follow.
    pub fn verify(
        &self,
        text: &[u8],
        issuers: &[TokenIssuer],
    ) -> Result<Arc<UserToken>, LoginFault> {
        if text.len() > LOGIN_BYTES_MAX {
            let why = format!("it has more than {LOGIN_BYTES_MAX} bytes");
            return Err(LoginFault::invalid(why));
        }
        let hash: [u8; 32] = Sha256::digest(text).into();
        if let Some(token) = self.verified().by_hash.get(&hash) {
            return Ok(Arc::clone(token));
        }
        let issuer = find(issuers, &unverified_claim(text, "iss")?)?;
        let token = Arc::new(UserToken::verify(text, &*self.keys(issuer)?)?);
        let mut verified = self.verified();
        if verified.bytes + text.len() > VERIFIED_BYTES_MAX {
            *verified = VerifiedTokens::default();
        }
        verified.bytes += text.len();
        verified.by_hash.insert(hash, Arc::clone(&token));
        Ok(token)
    }

    /// The issuer of a token that is valid now.
    pub fn issuer_of<'i>(
        &self,
        token: &UserToken,
        issuers: &'i [TokenIssuer],
    ) -> Result<&'i TokenIssuer, LoginFault> {
        let issuer = find(issuers, token.text("iss"))?;
        token.check_current(&*self.keys(issuer)?, rfc3339::now_ms())?;
        issuer.check_claims(token)?;
        Ok(issuer)
    }

    /// Asks for the keys of the token's issuer to be fetched.
    pub fn want_keys(&self, text: &[u8], issuers: &[TokenIssuer]) -> Option<KeyNews> {
        let issuer = find(issuers, &unverified_claim(text, "iss").ok()?).ok()?;
        self.fetched.want(issuer.keys_url()?)
    }

    fn keys(&self, issuer: &TokenIssuer) -> Result<Arc<KeySet>, LoginFault> {
        let keys = match &issuer.keys {
            KeySource::Url(url) => self.fetched.get(url),
            KeySource::File(_, keys) => keys.clone(),
        };
        keys.ok_or(LoginFault::NoKeys)
    }

    fn verified(&self) -> MutexGuard<'_, VerifiedTokens> {
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn find<'i>(issuers: &'i [TokenIssuer], iss: &str) -> Result<&'i TokenIssuer, LoginFault> {
    let found = issuers.iter().find(|issuer| issuer.iss == iss);
    found.ok_or_else(|| LoginFault::invalid("its `iss` is not an issuer of the access file"))
}

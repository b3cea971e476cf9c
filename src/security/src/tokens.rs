//! Bearer tokens: how they are generated, and how a token is recognised without being stored.
//!
//! A token is 256 random bits, so a brute-force search from its hash is infeasible, and SHA-256 is enough. A slow hash is for
//! passwords, which can be guessed; here it would only cost time with each request.
//!
//! Invariant: the text of a token is in no `Debug` output, and hashes are compared in constant time.

use rand::TryRng as _;
use rejoin_core::limits::access::TOKEN_RANDOM_BYTES;
use sha2::{Digest as _, Sha256};
use std::fmt;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

/// The prefix of every token, so that a search can find leaked tokens.
pub const MARK: &str = "rejoin-";

/// The text of a token. Presenting it authenticates as the token's caller.
pub struct TokenText(Zeroizing<String>);

impl TokenText {
    /// Generates a token with the random generator of the operating system.
    pub fn draw() -> Result<Self, rand::rngs::SysError> {
        let mut bytes = Zeroizing::new([0; TOKEN_RANDOM_BYTES]);
        rand::rngs::SysRng.try_fill_bytes(&mut *bytes)?;
        let text = format!("{MARK}{}", *Zeroizing::new(hex::encode(bytes.as_slice())));
        Ok(Self(Zeroizing::new(text)))
    }

    /// For showing it to its owner, once.
    pub fn text(&self) -> &str {
        &self.0
    }

    pub fn hash(&self) -> TokenHash {
        TokenHash::of(self.0.as_bytes())
    }
}

impl fmt::Debug for TokenText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(hidden)")
    }
}

/// The SHA-256 of a token, as stored in an access file.
#[derive(Clone, Copy)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    pub fn of(token: &[u8]) -> Self {
        Self(Sha256::digest(token).into())
    }

    /// From 64 hexadecimal digits.
    pub fn parse(digits: &str) -> Option<Self> {
        let mut hash = [0; 32];
        hex::decode_to_slice(digits, &mut hash).ok()?;
        Some(Self(hash))
    }

    /// The lookup key. It reveals nothing about the token: an attacker cannot craft a token with a chosen hash prefix to learn
    /// the rest.
    pub(super) fn prefix(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = self.0;
        u64::from_le_bytes([a, b, c, d, e, f, g, h])
    }
}

impl PartialEq for TokenHash {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for TokenHash {}

impl fmt::Display for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash(hidden)")
    }
}

/// Redacts every token in the text: external input may contain one by mistake.
pub fn without_tokens(text: &str) -> String {
    let mut parts = text.split(MARK);
    let mut clean = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
        clean.push_str(MARK);
        if rest.len() < part.len() {
            clean.push_str("(hidden)");
        }
        clean.push_str(rest);
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_recognised_by_its_hash_and_shown_by_no_debug_output() {
        let (one, other) = (
            TokenText::draw().expect("randomness"),
            TokenText::draw().expect("randomness"),
        );
        assert_eq!(one.text().len(), MARK.len() + 64);
        assert_ne!(one.text(), other.text());
        let written = one.hash().to_string();
        assert!(TokenHash::parse(&written) == Some(TokenHash::of(one.text().as_bytes())));
        assert!(TokenHash::parse(&written) != Some(other.hash()));
        assert!(!format!("{one:?} {:?}", one.hash()).contains(&one.text()[MARK.len()..]));
        assert!(TokenHash::parse("12").is_none());
    }

    #[test]
    fn a_token_in_a_text_is_hidden() {
        let token = TokenText::draw().expect("randomness");
        let text = format!(
            "unknown field `{}`, é rejoin-- {}",
            token.text(),
            token.text()
        );
        let clean = without_tokens(&text);
        assert!(!clean.contains(&token.text()[MARK.len()..]));
        assert_eq!(
            clean,
            "unknown field `rejoin-(hidden)`, é rejoin-- rejoin-(hidden)"
        );
    }
}

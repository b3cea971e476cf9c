//! A login service, as the access file describes it. Reads no file.

use super::grants::{CollectionGrant, CollectionGrantTable};
use super::key_set::KeySet;
use super::limits::REQUESTS_PER_SECOND_DEFAULT;
use super::token::{LoginFault, UserToken};
use rejoin_core::limits::access::{CALLER_BYTES_MAX, GRANTS_PER_CALLER_MAX};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;
use url::{Host, Url};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuerTable {
    issuer: String,
    keys_url: Option<String>,
    keys_file: Option<PathBuf>,
    #[serde(default)]
    require: BTreeMap<String, Value>,
    requests_per_second: Option<NonZeroU32>,
    #[serde(default)]
    blocked: BTreeSet<String>,
    #[serde(default)]
    grants: Vec<CollectionGrantTable>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct TokenIssuer {
    /// Begins the names of its users.
    pub name: String,
    /// The `iss` of its tokens.
    pub iss: String,
    pub keys: KeySource,
    pub requests_per_second: u32,
    pub grants: Vec<CollectionGrant>,
    require: BTreeMap<String, Value>,
    blocked: BTreeSet<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum KeySource {
    Url(Url),
    /// With its keys, once it has been read.
    File(PathBuf, Option<Arc<KeySet>>),
}

impl TokenIssuer {
    /// `earlier` are the other issuers of the file.
    pub fn new(name: String, table: IssuerTable, earlier: &[Self]) -> Result<Self, String> {
        if table.issuer.is_empty() || earlier.iter().any(|other| other.iss == table.issuer) {
            return Err("`issuer` has to be the `iss` of the tokens, and differ from that of every other issuer".to_owned());
        }
        let is_scalar = |it: &Value| it.is_string() || it.is_number() || it.is_boolean();
        if table.require.is_empty() || !table.require.values().all(is_scalar) {
            return Err(r#"`require` needs at least one claim with a single value, such as { aud = "rejoin" }; otherwise tokens for other applications would be accepted"#.to_owned());
        }
        if table.grants.len() > GRANTS_PER_CALLER_MAX {
            let found = table.grants.len();
            return Err(format!(
                "{found} grants of one issuer; the limit is {GRANTS_PER_CALLER_MAX}"
            ));
        }
        let keys = match (table.keys_url, table.keys_file) {
            (Some(url), None) => KeySource::Url(trusted_url(&url)?),
            (None, Some(file)) => KeySource::File(file, None),
            _ => return Err("give either `keys_url` or `keys_file`".to_owned()),
        };
        let mut grants: Vec<CollectionGrant> = Vec::new();
        for grant in table.grants {
            let grant = CollectionGrant::new(grant)?;
            (grants.iter()).try_for_each(|own| grant.check_apart(own, true))?;
            let mut others = earlier.iter().flat_map(|other| &other.grants);
            others.try_for_each(|other| grant.check_apart(other, false))?;
            grants.push(grant);
        }
        Ok(Self {
            name,
            iss: table.issuer,
            keys,
            requests_per_second: (table.requests_per_second)
                .map_or(REQUESTS_PER_SECOND_DEFAULT, u32::from),
            grants,
            require: table.require,
            blocked: table.blocked,
        })
    }

    pub fn keys_url(&self) -> Option<&Url> {
        match &self.keys {
            KeySource::Url(url) => Some(url),
            KeySource::File(..) => None,
        }
    }

    pub fn check_claims(&self, token: &UserToken) -> Result<(), LoginFault> {
        let is_unmet = |(claim, value): &(&String, &Value)| !token.values(claim).contains(value);
        if let Some((claim, _)) = self.require.iter().find(is_unmet) {
            let why = format!("its `{claim}` is not what the access file requires");
            Err(LoginFault::invalid(why))
        } else if self.blocked.contains(token.text("sub")) {
            Err(LoginFault::invalid("its `sub` is blocked"))
        } else {
            Ok(())
        }
    }
}

/// What validators and the audit log call a user. No listed caller has such a name.
pub fn user_name(issuer: &str, subject: &str) -> Result<Arc<str>, LoginFault> {
    let name = format!("{issuer}|{subject}");
    if subject.is_empty() || name.len() > CALLER_BYTES_MAX {
        return Err(LoginFault::invalid(format!(
            "its `sub` is empty, or makes the caller's name longer than {CALLER_BYTES_MAX} bytes"
        )));
    }
    Ok(name.into())
}

fn trusted_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("`keys_url` is no URL: {error}"))?;
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    if url.scheme() == "https" || (url.scheme() == "http" && is_loopback) {
        Ok(url)
    } else {
        Err("`keys_url` has to use HTTPS, or HTTP on loopback".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use crate::access_list::AccessList;

    const ISSUER: &str = r#"[issuers.app]
issuer = "https://login.example/"
keys_url = "https://login.example/jwks"
require = { aud = "rejoin" }
grants = [
  { bucket = "lists", collection = "user:{sub}", may = ["read", "write"] },
  { bucket = "lists", collection = "team:{teams}", may = ["read", "write"] },
  { bucket = "news", collection = "*", may = ["read"] },
]
"#;

    fn error(text: &str) -> String {
        AccessList::parse(text.as_bytes()).map_or_else(|it| it.to_string(), |_| String::new())
    }

    #[test]
    fn each_slip_in_an_issuer_is_named() {
        for (old, new, wanted) in [
            (
                "https://login.example/jwks",
                "http://login.example/",
                "HTTPS",
            ),
            (
                "https://login.example/jwks",
                "http://127.0.0.1.example/",
                "HTTPS",
            ),
            ("keys_url", "keys_file = 'k'\nkeys_url", "either"),
            (r#"{ aud = "rejoin" }"#, "{}", "`require`"),
            (r#""rejoin" }"#, r#"["rejoin"] }"#, "`require`"),
            ("require", "requests_per_second = 0\nrequire", "nonzero"),
            ("issuers.app", "issuers.'a|b'", "name"),
            (r#""news""#, r#""news*""#, "exact name"),
            (r#"["read"]"#, r#"["write"]"#, "`may`"),
            (r#"["read"]"#, r#"["read", "plugin"]"#, "`may`"),
            ("team:{teams}", "team:{teams}:x", "`collection`"),
            ("team:{teams}", "team:*", "`collection`"),
            ("team:{teams}", "{teams}", "begins"),
            ("team:{teams}", "user:{teams}", "begins"),
            ("team:{teams}", "user:admin", "begins"),
        ] {
            let error = error(&ISSUER.replace(old, new));
            assert!(error.contains(wanted), "{new}: {error}");
        }
        for (old, new) in [
            ("https://login.example/jwks", "http://[::1]:9/jwks"),
            ("team:{teams}", "user:{sub}"),
            ("team:{teams}", "user"),
        ] {
            assert_eq!(error(&ISSUER.replace(old, new)), "");
        }
    }

    #[test]
    fn two_issuers_share_neither_tokens_nor_prefixes() {
        let twin = ISSUER.replace("issuers.app", "issuers.other");
        assert!(error(&format!("{ISSUER}{twin}")).contains("`issuer`"));
        let other = twin.replace("login.example", "other.example");
        assert!(error(&format!("{ISSUER}{other}")).contains("begins"));
        let apart = other.replace("lists", "notes");
        assert_eq!(error(&format!("{ISSUER}{apart}")), "");
    }
}

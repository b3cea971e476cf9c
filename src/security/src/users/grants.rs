//! The collections that an issuer's users may reach.
//!
//! Invariant: whole collections are compared, and no value of a claim gives a collection that another grant builds from other parts.

use super::token::UserToken;
use crate::roles::Role;
use rejoin_core::names::BucketName;
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CollectionGrantTable {
    bucket: String,
    collection: String,
    may: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct CollectionGrant {
    bucket: String,
    collections: Collections,
    may_write: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Collections {
    All,
    Named(String),
    Claimed { prefix: String, claim: String },
}

impl CollectionGrant {
    pub fn new(table: CollectionGrantTable) -> Result<Self, String> {
        BucketName::new(&table.bucket)
            .map_err(|error| format!("`bucket` has to be an exact name: {error}"))?;
        let may = |role: &str| table.may.iter().any(|it| it == role);
        if !may("read") || table.may.iter().any(|it| it != "read" && it != "write") {
            return Err(r#"`may` has to be ["read"] or ["read", "write"]"#.to_owned());
        }
        let collections = Collections::parse(&table.collection).ok_or(
            "`collection` has to be `*`, a name, or a prefix followed by one claim, as in `user:{sub}`",
        )?;
        Ok(Self {
            may_write: may("write"),
            bucket: table.bucket,
            collections,
        })
    }

    pub fn gives(&self, role: Role, bucket: &str) -> bool {
        self.bucket == bucket && (role == Role::Read || (role == Role::Write && self.may_write))
    }

    pub fn covers(&self, collection: &[u8], token: &UserToken) -> bool {
        match &self.collections {
            Collections::All => true,
            Collections::Named(name) => name.as_bytes() == collection,
            Collections::Claimed { prefix, claim } => {
                let mut values = token.values(claim).iter().filter_map(|it| it.as_str());
                (collection.strip_prefix(prefix.as_bytes()))
                    .is_some_and(|rest| !rest.is_empty() && values.any(|it| it.as_bytes() == rest))
            }
        }
    }

    /// Fails if a user could get a collection of one grant by choosing a value for the claim of the other.
    pub fn check_apart(&self, other: &Self, has_same_issuer: bool) -> Result<(), String> {
        if self.bucket != other.bucket || (has_same_issuer && self.collections == other.collections)
        {
            return Ok(());
        }
        for [one, other] in [[self, other], [other, self]] {
            if let Collections::Claimed { prefix, .. } = &one.collections
                && let Collections::Named(start) | Collections::Claimed { prefix: start, .. } =
                    &other.collections
                && start.starts_with(prefix)
            {
                return Err(format!(
                    "in the bucket {}, the prefix {prefix:?} begins {start:?}, so one user's claim could name another's collection; give each grant a prefix of its own, such as `user:` and `team:`",
                    self.bucket
                ));
            }
        }
        Ok(())
    }
}

impl Collections {
    fn parse(text: &str) -> Option<Self> {
        let is_plain = |part: &str| !part.contains(['{', '}', '*']);
        if text == "*" {
            return Some(Self::All);
        }
        let Some((prefix, rest)) = text.split_once('{') else {
            return (!text.is_empty() && is_plain(text)).then(|| Self::Named(text.to_owned()));
        };
        let claim = rest.strip_suffix('}')?;
        (is_plain(prefix) && is_plain(claim) && !claim.is_empty()).then(|| Self::Claimed {
            prefix: prefix.to_owned(),
            claim: claim.to_owned(),
        })
    }
}

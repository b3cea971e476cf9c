//! The content of an access file, validated as a whole: callers, the hashes of their tokens, their rights, and the issuers of users.
//!
//! ```toml
//! [callers.shop]
//! tokens = [{ sha256 = "9f86d0...", expires = 2027-01-31T00:00:00Z }]
//! grants = [{ bucket = "carts", may = ["read", "write"] }]
//! ```
//!
//! Reads no file and no clock.
//!
//! Invariant: a token belongs to one caller, and a caller that is not in the access list has no rights.

pub use crate::access_file::check_name;
use crate::access_file::{AccessFile, CallerTable};
use crate::caller::AccessRefusal;
use crate::roles::Rights;
use crate::tokens::{TokenHash, without_tokens};
use crate::users::issuer::{IssuerTable, TokenIssuer};
use crate::users::limits::ISSUERS_MAX;
use rejoin_core::limits::access::{
    ACCESS_FILE_BYTES_MAX, CALLERS_MAX, GRANTS_PER_CALLER_MAX, TOKENS_PER_CALLER_MAX,
};
use rejoin_system::by_name::ByName;
use rejoin_system::text;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The callers of a node.
#[derive(Debug, Default)]
pub struct AccessList {
    callers: BTreeMap<Arc<str>, Entry>,
    /// Keyed by hash prefix; a match requires the whole hash, compared in constant time.
    tokens: BTreeMap<u64, Vec<Known>>,
    pub issuers: Vec<TokenIssuer>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Entry {
    rights: Rights,
    /// As they are written, to see what an edit changed.
    tokens: BTreeSet<(String, Option<u64>)>,
}

#[derive(Debug)]
struct Known {
    hash: TokenHash,
    name: Arc<str>,
    expires_ms: Option<u64>,
}

/// Why an access file is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessListError {
    #[error(
        "it has {found} bytes, the limit is {ACCESS_FILE_BYTES_MAX}; grant by prefix (`team-*`)"
    )]
    TooLarge { found: usize },
    #[error("line {line}: {what}")]
    Wrong { line: usize, what: String },
}

/// What an edit of the file changed, by the names of callers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AccessChanges {
    pub added: Vec<String>,
    pub removed: Vec<String>,
    pub changed: Vec<String>,
}

impl AccessList {
    /// Parses the content of an access file.
    pub fn parse(bytes: &[u8]) -> Result<Self, AccessListError> {
        if bytes.len() > ACCESS_FILE_BYTES_MAX {
            let found = bytes.len();
            return Err(AccessListError::TooLarge { found });
        }
        let text = text::decode(bytes).map_err(|error| AccessListError::Wrong {
            line: error.line,
            what: format!(
                "this is not valid {} text; save the file as UTF-8",
                error.encoding
            ),
        })?;
        let bytes = text.as_bytes();
        let ByName::<AccessFile>(file) =
            toml::from_str(&text).map_err(|error| AccessListError::Wrong {
                line: error.span().map_or(1, |span| line_of(bytes, span.start)),
                // The parser may quote the file, which may contain a token by mistake.
                what: without_tokens(error.message()).replace('\n', " "),
            })?;
        let mut access_list = Self::default();
        let wrong = |(at, what): (usize, String)| AccessListError::Wrong {
            line: line_of(bytes, at),
            what: without_tokens(&what),
        };
        for (name, table) in file.callers {
            let at = table.span().start;
            (access_list.enter(&name, table.into_inner(), at)).map_err(wrong)?;
        }
        for (name, table) in file.issuers {
            let at = table.span().start;
            let entered = access_list.enter_issuer(name, table.into_inner());
            entered.map_err(|what| wrong((at, what)))?;
        }
        Ok(access_list)
    }

    fn enter_issuer(&mut self, name: String, table: IssuerTable) -> Result<(), String> {
        check_name(&name)?;
        if self.issuers.len() == ISSUERS_MAX {
            return Err(format!("too many issuers; the limit is {ISSUERS_MAX}"));
        }
        let issuer = TokenIssuer::new(name, table, &self.issuers)?;
        self.issuers.push(issuer);
        Ok(())
    }

    fn enter(&mut self, name: &str, table: CallerTable, at: usize) -> Result<(), (usize, String)> {
        check_name(name).map_err(|what| (at, what))?;
        let counts = [
            ("callers", self.callers.len() + 1, CALLERS_MAX),
            (
                "tokens of one caller",
                table.tokens.len(),
                TOKENS_PER_CALLER_MAX,
            ),
            (
                "grants of one caller",
                table.grants.len(),
                GRANTS_PER_CALLER_MAX,
            ),
        ];
        for (what, found, limit) in counts {
            if found > limit {
                return Err((at, format!("{found} {what}; the limit is {limit}")));
            }
        }
        let name: Arc<str> = name.into();
        let mut entry = Entry {
            rights: Rights {
                is_admin: table.admin,
                grants: Vec::new(),
            },
            tokens: BTreeSet::new(),
        };
        for token in table.tokens {
            let at = token.span().start;
            let (hash, expires_ms) = token.into_inner().check().map_err(|what| (at, what))?;
            let known = Known {
                hash,
                name: Arc::clone(&name),
                expires_ms,
            };
            entry
                .tokens
                .insert((known.hash.to_string(), known.expires_ms));
            let candidates = self.tokens.entry(known.hash.prefix()).or_default();
            if let Some(other) = candidates.iter().find(|other| other.hash == known.hash) {
                let what = format!(
                    "this token already belongs to {}; list each token only once",
                    other.name
                );
                return Err((at, what));
            }
            candidates.push(known);
        }
        for grant in table.grants {
            let at = grant.span().start;
            let grant = grant.into_inner().check().map_err(|what| (at, what))?;
            entry.rights.grants.push(grant);
        }
        self.callers.insert(name, entry);
        Ok(())
    }

    /// The name of the caller that owns this token.
    pub fn holder(&self, hash: &TokenHash, now_ms: u64) -> Result<Arc<str>, AccessRefusal> {
        let candidates = self.tokens.get(&hash.prefix());
        let known =
            candidates.and_then(|candidates| candidates.iter().find(|known| known.hash == *hash));
        let known = known.ok_or(AccessRefusal::UnknownToken)?;
        match known.expires_ms {
            Some(expires_ms) if expires_ms <= now_ms => Err(AccessRefusal::ExpiredToken),
            _ => Ok(Arc::clone(&known.name)),
        }
    }

    /// The rights of a caller; `None` if the name is unknown.
    pub fn rights(&self, name: &str) -> Option<&Rights> {
        self.callers.get(name).map(|entry| &entry.rights)
    }

    pub fn callers_with(&self, wanted: impl Fn(&Rights) -> bool) -> BTreeSet<Arc<str>> {
        let callers = self.callers.iter();
        let found = callers.filter(|(_, entry)| wanted(&entry.rights));
        found.map(|(name, _)| Arc::clone(name)).collect()
    }

    /// How many callers are known.
    pub fn callers(&self) -> usize {
        self.callers.len()
    }

    /// The differences from an earlier access list. An issuer is named as its users are, as in `app|*`.
    pub fn changes_since(&self, before: &Self) -> AccessChanges {
        let mut changes = AccessChanges::default();
        let [callers, earlier] = [self, before].map(|it| {
            BTreeMap::from_iter(it.callers.iter().map(|(name, it)| (name.to_string(), it)))
        });
        changes.note(&callers, &earlier);
        let [issuers, earlier] = [self, before].map(|it| {
            BTreeMap::from_iter(it.issuers.iter().map(|it| (format!("{}|*", it.name), it)))
        });
        changes.note(&issuers, &earlier);
        changes
    }
}

impl AccessChanges {
    fn note<T: PartialEq>(&mut self, now: &BTreeMap<String, T>, before: &BTreeMap<String, T>) {
        for (name, entry) in now {
            match before.get(name) {
                None => self.added.push(name.clone()),
                Some(earlier) if earlier != entry => self.changed.push(name.clone()),
                Some(_) => {}
            }
        }
        let gone = before.keys().filter(|name| !now.contains_key(*name));
        self.removed.extend(gone.cloned());
    }
}

fn line_of(bytes: &[u8], at: usize) -> usize {
    let before = &bytes[..at.min(bytes.len())];
    1 + before.iter().filter(|byte| **byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rfc3339;
    use crate::roles::Role;
    use crate::tokens::TokenText;
    use proptest::prelude::*;

    fn file(token: &TokenText) -> String {
        let hash = token.hash();
        format!(
            "# who may do what\n[callers.shop]\ntokens = [\n  {{ sha256 = \"{hash}\", expires = 2027-01-31T00:00:00+01:00 }},\n]\n\
             grants = [{{ bucket = \"carts\", may = [\"read\", \"write\"] }}]\n\n[callers.root]\nadmin = true\n"
        )
    }

    fn wrong(text: &str) -> (usize, String) {
        match AccessList::parse(text.as_bytes()) {
            Err(AccessListError::Wrong { line, what }) => (line, what),
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn a_token_leads_to_its_caller_until_it_expires() {
        let token = TokenText::draw().expect("randomness");
        let access_list = AccessList::parse(file(&token).as_bytes()).expect("a book");
        let expires_ms = rfc3339::parse("2027-01-30T23:00:00Z").expect("a moment");
        assert_eq!(
            access_list.holder(&token.hash(), expires_ms - 1).as_deref(),
            Ok("shop")
        );
        assert_eq!(
            access_list.holder(&token.hash(), expires_ms),
            Err(AccessRefusal::ExpiredToken)
        );
        let other = TokenText::draw().expect("randomness");
        assert_eq!(
            access_list.holder(&other.hash(), 0),
            Err(AccessRefusal::UnknownToken)
        );
        assert!(
            access_list
                .rights("shop")
                .expect("known")
                .may(Role::Write, "carts")
        );
        assert!(access_list.rights("root").expect("known").is_admin);
        assert!(access_list.rights("nobody").is_none());
        assert_eq!(access_list.callers(), 2);
    }

    #[test]
    fn an_error_names_the_line_and_the_fix_and_shows_no_token() {
        let token = TokenText::draw().expect("randomness");
        let secret = token.text();
        let hash = token.hash();
        let cases = [
            (
                format!("[callers.a]\n\ntokens = [{{ sha256 = \"{secret}\" }}]"),
                3,
                "rejoin token new",
            ),
            (
                format!("[callers.a]\ntokens = [\"{secret}\"]"),
                2,
                "expected",
            ),
            (format!("[callers.a]\n{secret} = 1"), 2, "unknown field"),
            (
                format!("[callers.a]\ntokens = [{{ sha256 = \"{hash}\", expires = 2027-01-31 }}]"),
                2,
                "zone",
            ),
            (
                "[callers.a]\ngrants = [{ bucket = \"Carts\", may = [\"read\"] }]".to_owned(),
                2,
                "`bucket`",
            ),
            (
                "[callers.a]\n\ngrants = [{ bucket = \"c\", may = [\"admin\"] }]".to_owned(),
                3,
                "admin = true",
            ),
            (
                "[callers.a]\ngrants = [{ bucket = \"c\", may = [\"own\"] }]".to_owned(),
                2,
                "no role \"own\"",
            ),
            (
                "[callers.a]\ngrants = [{ bucket = \"c\", may = [] }]".to_owned(),
                2,
                "`may` is empty",
            ),
            (
                "\n[callers.\"a b\"]\nadmin = true".to_owned(),
                2,
                "a caller's name",
            ),
            ("[callers.a]\nadmin = \"yes\"".to_owned(), 2, "boolean"),
            (
                "[callers.a]\nadmin = true\nadmin = true".to_owned(),
                3,
                "duplicate",
            ),
            (
                format!(
                    "[callers.a]\ntokens = [{{ sha256 = \"{hash}\" }}]\n[callers.b]\ntokens = [{{ sha256 = \"{hash}\" }}]"
                ),
                4,
                "already belongs to a",
            ),
        ];
        for (text, line, part) in cases {
            let (found, what) = wrong(&text);
            assert_eq!(found, line, "{text}\n{what}");
            assert!(what.contains(part), "{text}\n{what}");
            assert!(!what.contains(&secret[7..]), "{what}");
            assert!(!what.contains('\n'), "{what}");
        }
    }

    #[test]
    fn a_access_list_is_bounded() {
        let many = (0..=TOKENS_PER_CALLER_MAX).map(|n| format!("{{ sha256 = \"{n:064x}\" }}"));
        let many: Vec<String> = many.collect();
        let (line, what) = wrong(&format!("[callers.a]\ntokens = [{}]", many.join(", ")));
        assert_eq!(line, 1);
        assert!(what.contains("the limit is 8"), "{what}");
        let long = vec![b'#'; ACCESS_FILE_BYTES_MAX + 1];
        assert!(matches!(
            AccessList::parse(&long),
            Err(AccessListError::TooLarge { .. })
        ));
        assert!(AccessList::parse(&long[1..]).is_ok());
        assert_eq!(AccessList::parse(b"").expect("an empty book").callers(), 0);
        assert!(matches!(
            AccessList::parse(b"a\n\xff"),
            Err(AccessListError::Wrong { line: 2, .. })
        ));
    }

    #[test]
    fn what_an_edit_changed_is_told_by_name() {
        let token = TokenText::draw().expect("randomness");
        let before = AccessList::parse(file(&token).as_bytes()).expect("a book");
        let after =
            "[callers.shop]\ngrants = [{ bucket = \"carts\", may = [\"read\"] }]\n[callers.new]\n";
        let after = AccessList::parse(after.as_bytes()).expect("a book");
        let changes = after.changes_since(&before);
        assert_eq!(changes.added, ["new"]);
        assert_eq!(changes.removed, ["root"]);
        assert_eq!(changes.changed, ["shop"]);
        assert_eq!(before.changes_since(&before), AccessChanges::default());
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_book_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = AccessList::parse(&bytes);
        }
    }
}

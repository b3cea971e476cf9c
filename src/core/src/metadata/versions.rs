//! Finds a plugin by `name@version`, a name, or the beginning of its digest.
//!
//! Invariant: nodes with the same rows find the same plugin; a name never passes from one author to another.

use super::catalog::Catalog;
use super::row::PluginFacts;
use crate::limits::versions::DIGEST_PREFIX_MIN;
use crate::metadata::incident::IncidentScope;
use crate::metadata::row::{Fact, Subject};
use crate::names::Digest;
use std::cmp::Reverse;
use xxhash_rust::xxh3::xxh3_64;

/// The author of a plugin that a node took from its own binary. No caller can have this name.
pub const SHIPPED_AUTHOR: &str = "\0shipped";

/// Why no plugin was found.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FindError {
    #[error(
        "there is no plugin {0:?}; see `rejoin plugin list`, or upload it with `rejoin plugin push FILE`"
    )]
    Nothing(String),
    #[error("{wanted:?} fits several plugins; name one of {fitting} by its version or digest")]
    Several { wanted: String, fitting: String },
}

impl Catalog {
    /// Finds the plugin that matches a reference. A name alone must have one version: this is for commands that destroy.
    pub fn find_plugin(&self, wanted: &str) -> Result<Digest, FindError> {
        let holder = wanted
            .split_once('@')
            .and_then(|(name, version)| self.holder_of(name, version));
        holder.map_or_else(|| find(wanted, self.plugins()), Ok)
    }

    /// The same, but a name alone means its newest version that is not quarantined, if one author has uploaded them all. An
    /// uploaded plugin wins over a shipped one.
    pub fn find_newest(&self, wanted: &str) -> Result<Digest, FindError> {
        let mut named: Vec<_> = self
            .plugins()
            .filter(|(_, facts)| facts.name == wanted)
            .collect();
        if named.iter().any(|(digest, _)| !self.is_shipped(*digest)) {
            named.retain(|(digest, _)| !self.is_shipped(*digest));
        }
        let has_one_author = named
            .windows(2)
            .all(|pair| self.have_one_author(pair[0].0, pair[1].0));
        let active = named
            .iter()
            .filter(|(digest, _)| self.incident(*digest, IncidentScope::Quarantine).is_none());
        match active.max_by_key(|(digest, facts)| (precedence(&facts.version), Reverse(*digest))) {
            Some((digest, _)) if has_one_author => Ok(*digest),
            _ => self.find_plugin(wanted),
        }
    }

    /// The uploaded plugins of a name, the newest first.
    pub fn versions_of(&self, name: &str) -> Vec<Digest> {
        let mut named: Vec<_> = self
            .plugins()
            .filter(|(digest, facts)| facts.name == name && !self.is_shipped(*digest))
            .collect();
        named.sort_by_key(|(digest, facts)| (Reverse(precedence(&facts.version)), *digest));
        named.into_iter().map(|(digest, _)| digest).collect()
    }

    /// A version above all that an upload of this name has, or had before it was removed.
    pub fn next_version(&self, name: &str) -> String {
        let removed = self
            .removals()
            .map(|(digest, removed)| (digest, &removed.facts));
        let majors = self
            .plugins()
            .chain(removed)
            .filter(|(digest, facts)| facts.name == name && !self.is_shipped(*digest))
            .filter_map(|(_, facts)| facts.version.split('.').next()?.parse::<u64>().ok());
        format!("{}.0.0", u128::from(majors.max().unwrap_or(0)) + 1)
    }

    pub fn have_one_author(&self, first: Digest, second: Digest) -> bool {
        let author = self.fact(&Subject::Author(first));
        author.is_some() && author == self.fact(&Subject::Author(second))
    }

    /// Whether a node took this plugin from its own binary.
    pub fn is_shipped(&self, digest: Digest) -> bool {
        self.fact(&Subject::Author(digest))
            == Some(&Fact::Author(xxh3_64(SHIPPED_AUTHOR.as_bytes())))
    }

    /// Finds a plugin that may have made merges, including a removed one. Undoing its merges does not need its code.
    pub fn find_merger(&self, wanted: &str) -> Result<Digest, FindError> {
        let removed = || {
            self.removals()
                .map(|(digest, removed)| (digest, &removed.facts))
        };
        match self.find_plugin(wanted) {
            Err(FindError::Nothing(_)) => match find(wanted, removed()) {
                Err(FindError::Nothing(nothing)) => {
                    Digest::parse(wanted).ok_or(FindError::Nothing(nothing))
                }
                found => found,
            },
            found => found,
        }
    }

    /// The plugin that has a name and version. Of two that were pushed at the same time, it is the one with the lower digest.
    /// An upload keeps them when a later release ships a plugin with the same ones.
    pub fn holder_of(&self, name: &str, version: &str) -> Option<Digest> {
        let named = self
            .plugins()
            .filter(|(_, facts)| facts.name == name && facts.version == version);
        named
            .map(|(digest, _)| digest)
            .min_by_key(|digest| (self.is_shipped(*digest), *digest))
    }
}

/// Orders versions as Semantic Versioning 2.0 does (item 11). Uploads may have leading zeros, which its parsers refuse.
fn precedence(version: &str) -> impl Ord {
    fn parts(text: &str) -> Vec<Result<u128, &str>> {
        text.split('.')
            .map(|part| part.parse().map_err(|_| part))
            .collect()
    }
    let version = version
        .split_once('+')
        .map_or(version, |(version, _)| version);
    let (numbers, pre_release) = version.split_once('-').unwrap_or((version, ""));
    (parts(numbers), pre_release.is_empty(), parts(pre_release))
}

fn find<'a>(
    wanted: &str,
    plugins: impl Iterator<Item = (Digest, &'a PluginFacts)>,
) -> Result<Digest, FindError> {
    let fits = |digest: Digest, name: &str, version: &str| match wanted.split_once('@') {
        Some(named) => named == (name, version),
        None => {
            let is_prefix =
                wanted.len() >= DIGEST_PREFIX_MIN && digest.to_string().starts_with(wanted);
            name == wanted || is_prefix
        }
    };
    let found: Vec<_> = plugins
        .filter(|(digest, facts)| fits(*digest, &facts.name, &facts.version))
        .collect();
    match found.as_slice() {
        [(digest, _)] => Ok(*digest),
        [] => Err(FindError::Nothing(wanted.chars().take(80).collect())),
        several => {
            let named = several
                .iter()
                .map(|(digest, facts)| format!("{}@{} ({digest:?})", facts.name, facts.version));
            Err(FindError::Several {
                wanted: wanted.to_owned(),
                fitting: named.collect::<Vec<_>>().join(", "),
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::FUEL_DEFAULT;
    use crate::metadata::row::{Fact, RemovedPlugin, Subject};
    use crate::names::NodeId;

    fn catalog(plugins: &[(u8, &str, &str)]) -> Catalog {
        let mut catalog = Catalog::default();
        for (digest, name, version) in plugins {
            let facts = PluginFacts {
                name: (*name).to_owned(),
                version: (*version).to_owned(),
                size_bytes: 1,
                is_resolver: true,
                is_validator: false,
                laws: Vec::new(),
                graded: None,
                fuel: FUEL_DEFAULT,
                is_editor: false,
                sight: Default::default(),
            };
            let subject = Subject::Plugin(Digest([*digest; 32]));
            let by = NodeId::new("a").expect("a good name");
            catalog
                .edit(
                    Subject::Author(Digest([*digest; 32])),
                    Fact::Author(0),
                    by.clone(),
                )
                .unwrap();
            let edited = catalog.edit(subject, Fact::Plugin(facts), by);
            edited.expect("in bounds");
        }
        catalog
    }

    #[test]
    fn a_plugin_is_found_by_version_by_its_only_name_and_by_the_beginning_of_its_digest() {
        let catalog = catalog(&[
            (1, "cart", "1.0.0"),
            (2, "cart", "1.1.0"),
            (3, "max", "1.0.0"),
        ]);
        assert_eq!(catalog.find_plugin("cart@1.1.0"), Ok(Digest([2; 32])));
        assert_eq!(catalog.find_plugin("max"), Ok(Digest([3; 32])));
        assert_eq!(catalog.find_plugin("010101"), Ok(Digest([1; 32])));
        let whole = Digest([2; 32]).to_string();
        assert_eq!(catalog.find_plugin(&whole), Ok(Digest([2; 32])));
        let several = catalog
            .find_plugin("cart")
            .expect_err("two versions")
            .to_string();
        assert!(
            several.contains("cart@1.0.0") && several.contains("cart@1.1.0"),
            "{several}"
        );
        for nothing in ["cart@2.0.0", "01010", "nobody", "@", ""] {
            let found = catalog.find_plugin(nothing);
            assert!(matches!(found, Err(FindError::Nothing(_))), "{nothing:?}");
        }
    }

    #[test]
    fn what_a_removed_plugin_merged_is_found_under_its_name_while_nothing_else_is() {
        let mut catalog = catalog(&[(1, "cart", "1.0.0")]);
        let digest = Digest([1; 32]);
        let removed = RemovedPlugin {
            number: 0,
            facts: catalog.plugin(digest).expect("it is there").clone(),
        };
        let by = NodeId::new("a").expect("a good name");
        let edited = catalog.edit(Subject::Plugin(digest), Fact::RemovedPlugin(removed), by);
        edited.expect("in bounds");
        assert!(catalog.find_plugin("cart@1.0.0").is_err());
        assert_eq!(catalog.holder_of("cart", "1.0.0"), None);
        assert_eq!(catalog.find_merger("cart@1.0.0"), Ok(digest));
        let long_gone = Digest([9; 32]);
        assert_eq!(catalog.find_merger(&long_gone.to_string()), Ok(long_gone));
        assert!(catalog.find_merger("max").is_err());
    }

    #[test]
    fn a_name_and_version_has_one_holder() {
        let catalog = catalog(&[(2, "cart", "1.0.0"), (1, "cart", "1.0.0")]);
        assert_eq!(catalog.find_plugin("cart@1.0.0"), Ok(Digest([1; 32])));
        assert_eq!(catalog.find_newest("cart"), Ok(Digest([1; 32])));
        assert_eq!(catalog.holder_of("cart", "1.0.1"), None);
    }

    #[test]
    fn a_name_means_its_newest_version_unless_the_authors_differ() {
        let mut catalog = catalog(&[
            (1, "cart", "1.9.0"),
            (2, "cart", "1.10.0-rc.1"),
            (3, "cart", "1.10.0"),
        ]);
        assert_eq!(catalog.find_newest("cart"), Ok(Digest([3; 32])));
        catalog
            .edit(
                Subject::Author(Digest([3; 32])),
                Fact::Author(7),
                NodeId::new("a").unwrap(),
            )
            .unwrap();
        assert!(matches!(
            catalog.find_newest("cart"),
            Err(FindError::Several { .. })
        ));
    }
}

//! Finds a plugin by `name@version`, a name, or the beginning of its digest.
//!
//! Invariant: a result is the only plugin that matches; if several match, the error names them all.

use super::catalog::Catalog;
use super::row::PluginFacts;
use crate::limits::versions::DIGEST_PREFIX_MIN;
use crate::names::Digest;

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
    /// Finds the plugin that matches a reference.
    pub fn find_plugin(&self, wanted: &str) -> Result<Digest, FindError> {
        find(wanted, self.plugins())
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

    /// The other plugin that has a name and version now.
    pub fn holder_of(&self, name: &str, version: &str, besides: Digest) -> Option<Digest> {
        let mut plugins = self.plugins();
        let taken = plugins.find(|(digest, facts)| {
            *digest != besides && facts.name == name && facts.version == version
        });
        taken.map(|(digest, _)| digest)
    }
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
            };
            let subject = Subject::Plugin(Digest([*digest; 32]));
            let by = NodeId::new("a").expect("a good name");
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
        assert_eq!(catalog.holder_of("cart", "1.0.0", Digest([2; 32])), None);
        assert_eq!(catalog.find_merger("cart@1.0.0"), Ok(digest));
        let long_gone = Digest([9; 32]);
        assert_eq!(catalog.find_merger(&long_gone.to_string()), Ok(long_gone));
        assert!(catalog.find_merger("max").is_err());
    }

    #[test]
    fn a_name_and_version_has_one_holder() {
        let catalog = catalog(&[(1, "cart", "1.0.0")]);
        let taken = |version, besides| catalog.holder_of("cart", version, Digest([besides; 32]));
        assert_eq!(taken("1.0.0", 2), Some(Digest([1; 32])));
        assert_eq!((taken("1.0.0", 1), taken("1.0.1", 2)), (None, None));
    }
}

//! The names of plugins, for replies that identify them by digest.
//!
//! Invariant: names are for the text only. JSON has the whole digest, whether the name is known or not.

use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

/// `name@version` by digest.
#[derive(Debug, Clone, Default)]
pub struct PluginNames(BTreeMap<String, String>);

impl PluginNames {
    pub fn new(plugins: &[proto::PluginStatus]) -> Self {
        let plugins = plugins.iter().filter_map(|status| status.plugin.as_ref());
        Self(
            plugins
                .map(|plugin| (plugin.digest.clone(), reference(plugin)))
                .collect(),
        )
    }

    /// The label of a whole digest, or of its first digits.
    pub fn label(&self, digest: &str) -> PluginLabel {
        let next = self.0.range(digest.to_owned()..).next();
        let known = next.filter(|(whole, _)| !digest.is_empty() && whole.starts_with(digest));
        PluginLabel {
            digest: known.map_or(digest, |(whole, _)| whole).to_owned(),
            name: known.map(|(_, name)| name.clone()),
        }
    }
}

/// A plugin in a view: `name@version`, and with `{:#}` also its short digest. A plugin that was removed has only the digest.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
pub struct PluginLabel {
    digest: String,
    #[serde(skip)]
    name: Option<String>,
}

impl PluginLabel {
    /// Whether the reply named no plugin.
    pub fn is_empty(&self) -> bool {
        self.digest.is_empty()
    }
}

impl Display for PluginLabel {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let digest = short(&self.digest);
        match &self.name {
            Some(name) if f.alternate() => write!(f, "{name} ({digest})"),
            Some(name) => f.write_str(name),
            None => f.write_str(digest),
        }
    }
}

/// `name@version`, as commands take it.
pub fn reference(plugin: &proto::Plugin) -> String {
    one_line(&format!("{}@{}", plugin.name, plugin.version)).into_owned()
}

/// Enough of a digest to tell plugins apart.
pub fn short(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}

/// A node's message with the digests of plugins shortened. Commands accept the short form too.
pub fn shorten_digests(message: &str) -> String {
    const DIGEST_DIGITS: usize = 64;
    let mut words = Vec::new();
    let mut previous = "";
    for word in message.split(' ') {
        let digits = word.bytes().take_while(u8::is_ascii_hexdigit).count();
        let (digest, rest) = word.split_at(digits);
        let names_plugin = ["plugin", "resolver", "validator"].contains(&previous);
        if names_plugin && digits == DIGEST_DIGITS {
            words.push(format!("{}{rest}", short(digest)));
        } else {
            words.push(word.to_owned());
        }
        previous = word;
    }
    words.join(" ")
}

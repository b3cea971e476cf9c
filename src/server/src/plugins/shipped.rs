//! The plugins inside the binary, and how a name finds a plugin.
//!
//! A shipped plugin joins the cluster like an upload when a bucket first needs it. Only the law check is skipped: its result is
//! recorded here, and a test repeats it.
//!
//! Invariant: an uploaded plugin wins over a shipped one of the same name.

use crate::reason::Reason;
use crate::status;
use rejoin_core::limits::{FUEL_DEFAULT, FUEL_GRANTED_MAX, FUEL_TIMES_MOST};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::grade::{Grade, Graded};
use rejoin_core::metadata::versions::FindError;
use rejoin_core::names::Digest;
use rejoin_edits::Layout;
use rejoin_sandbox::guest::Admitted;
use std::sync::LazyLock;
use tonic::Status;

/// Build metadata that keeps a user's own `counter@1.0.0` from colliding with the shipped one.
const SUFFIX: &str = "+shipped";

/// Every binary that `plugins/bin` has held, oldest first.
static BUILDS: LazyLock<Vec<ShippedBuild>> = LazyLock::new(|| {
    let lines = include_str!("../../shipped/VERSIONS").lines();
    lines.filter_map(ShippedBuild::parse).collect()
});

/// A plugin of `plugins/bin`.
#[derive(Clone, Copy)]
pub struct ShippedPlugin {
    pub name: &'static str,
    /// The name by which a bucket chooses it as its type, if it is one. Every shipped type is fit for `exact`.
    pub type_name: Option<&'static str>,
    pub bytes: &'static [u8],
    /// The cases, the median fuel and the most fuel of the law check that found it lawful. None for a validator.
    checked: Option<(u64, u64, u64)>,
}

/// One version of a shipped plugin, of this release or an earlier one.
#[derive(Clone, Copy)]
pub struct ShippedBuild {
    pub name: &'static str,
    /// Without build metadata.
    pub version: &'static str,
    pub digest: Digest,
}

macro_rules! shipped {
    ($name:literal, $type_name:expr, $checked:expr) => {
        ShippedPlugin {
            name: $name,
            type_name: $type_name,
            bytes: include_bytes!(concat!("../../shipped/", $name, ".wasm")),
            checked: $checked,
        }
    };
}

/// All of them. `rejoin plugin test FILE` prints the figures.
#[rustfmt::skip]
pub static SHIPPED: [ShippedPlugin; 20] = [
    shipped!("counter", Some("counter"), Some((7_957, 13_000, 285_000))),
    shipped!("set", Some("set"), Some((7_028, 24_000, 199_000))),
    shipped!("map", Some("map"), Some((6_363, 31_000, 349_000))),
    shipped!("lww-map", Some("lww-map"), Some((6_732, 31_000, 237_000))),
    shipped!("cart", Some("cart"), Some((7_508, 20_000, 188_000))),
    shipped!("max-type", Some("max"), Some((8_582, 16_000, 97_000))),
    shipped!("min", Some("min"), Some((8_245, 14_000, 98_000))),
    shipped!("yjs", Some("yjs"), Some((57, 96_999, 598_577))),
    shipped!("automerge", Some("automerge"), Some((35, 823_792, 8_062_542))),
    shipped!("loro", Some("loro"), Some((55, 572_340, 3_629_250))),
    shipped!("automerge-document", None, Some((1_508, 12_565, 5_735_326))),
    shipped!("cart-validator", None, None),
    shipped!("grow-only-set", None, Some((3_278, 8_451, 37_014))),
    shipped!("json-merge", None, Some((4_317, 35_000, 162_000))),
    shipped!("json-schema", None, None),
    shipped!("last-writer", None, Some((4_386, 510, 46_383))),
    shipped!("max", None, Some((13_426, 2_390, 7_010))),
    shipped!("observed-remove-set", None, Some((4_116, 8_998, 108_895))),
    shipped!("pn-counter", None, Some((3_772, 10_321, 52_905))),
    shipped!("shopping-cart", None, Some((4_494, 13_644, 39_546))),
];

impl ShippedPlugin {
    /// The plugin with exactly these bytes.
    pub fn by_digest(digest: Digest) -> Option<&'static Self> {
        Self::by_any_version(digest).filter(|plugin| plugin.build().digest == digest)
    }

    /// The plugin that has these bytes, or had them in an earlier version.
    pub fn by_any_version(digest: Digest) -> Option<&'static Self> {
        let build = ShippedBuild::by_digest(digest)?;
        SHIPPED.iter().find(|plugin| plugin.name == build.name)
    }

    /// Whether this is a version of a built-in type in which two states with the same view accept different operations.
    /// A validator sees only views, so it could pass a write that blocks later ones.
    pub fn hides_state(digest: Digest) -> bool {
        ShippedBuild::by_digest(digest).is_some_and(|build| {
            matches!(build.name, "map" | "lww-map")
                && matches!(build.version, "1.0.0" | "1.0.1" | "1.1.0" | "1.2.0")
        })
    }

    /// The plugin that a name or `name@version` means.
    pub fn by_name(wanted: &str) -> Option<&'static Self> {
        SHIPPED
            .iter()
            .find(|plugin| plugin.is_called(plugin.name, wanted))
    }

    /// The type that a name or `name@version` means.
    pub fn by_type(wanted: &str) -> Option<&'static Self> {
        let is_meant = |plugin: &&Self| {
            plugin.type_name.is_some_and(|name| {
                plugin.is_called(name, wanted) || plugin.is_called(plugin.name, wanted)
            })
        };
        SHIPPED.iter().find(is_meant)
    }

    /// The version inside this binary.
    pub fn build(&self) -> ShippedBuild {
        self.builds()
            .next()
            .expect("VERSIONS lists every shipped plugin")
    }

    /// The version that `wanted` pins if the cluster has it, and otherwise the one inside this binary.
    pub(super) fn version_in(&self, catalog: &Catalog, wanted: &str) -> Digest {
        let (_, pinned) = split_reference(wanted);
        self.builds()
            .find(|build| pinned == Some(build.version) && catalog.plugin(build.digest).is_some())
            .unwrap_or(self.build())
            .digest
    }

    pub fn graded(&self) -> Option<Graded> {
        self.checked.map(|(cases, fuel_median, fuel_most)| Graded {
            grade: Grade::Lawful,
            cases,
            fuel_median,
            fuel_most,
            finding: String::new(),
        })
    }

    /// Each is either a validator or a resolver.
    pub fn validates(&self) -> bool {
        self.checked.is_none()
    }

    /// The default fuel of a call, as an upload would be granted.
    pub fn fuel(&self) -> u64 {
        let most = self.checked.map_or(0, |(_, _, most)| most);
        (most * FUEL_TIMES_MOST).clamp(FUEL_DEFAULT, FUEL_GRANTED_MAX)
    }

    /// The newest first.
    fn builds(&self) -> impl Iterator<Item = ShippedBuild> {
        BUILDS
            .iter()
            .rev()
            .filter(|build| build.name == self.name)
            .copied()
    }

    /// An earlier version counts too: a program that pins it must still work on a new cluster.
    fn is_called(&self, name: &str, wanted: &str) -> bool {
        let (wanted, pinned) = split_reference(wanted);
        wanted == name
            && pinned.is_none_or(|pinned| self.builds().any(|build| build.version == pinned))
    }
}

impl ShippedBuild {
    pub fn by_digest(digest: Digest) -> Option<Self> {
        BUILDS.iter().find(|build| build.digest == digest).copied()
    }

    /// Whether it keeps a part of a value that only one side has, and so undoes removals in a bucket without edits.
    pub fn merges_parts(self) -> bool {
        matches!(self.name, "shopping-cart" | "json-merge")
    }

    fn parse(line: &'static str) -> Option<Self> {
        let (digest, reference) = line.split_once("  ")?;
        let (name, version) = split_reference(reference);
        Some(Self {
            name,
            version: version?,
            digest: Digest::parse(digest)?,
        })
    }
}

/// The plugin that a name, `name@version` or the beginning of a digest means. The cluster may not have a shipped one yet.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn find(catalog: &Catalog, wanted: &str) -> Result<Digest, Status> {
    let shipped = ShippedPlugin::by_name(wanted)
        .or_else(|| ShippedPlugin::by_digest(Digest::parse(wanted)?))
        .map(|plugin| plugin.version_in(catalog, wanted));
    // The same bytes may also have been pushed as a file.
    let is_shipped =
        |digest| catalog.is_shipped(digest) || ShippedBuild::by_digest(digest).is_some();
    match (catalog.find_newest(wanted), shipped) {
        // The catalog may have an earlier version of the shipped plugin.
        (Ok(found), Some(shipped)) if is_shipped(found) => Ok(shipped),
        (Ok(found), _) | (Err(FindError::Nothing(_)), Some(found)) => Ok(found),
        (Err(error), _) => Err(status::missing(Reason::NoSuchPlugin, error)),
    }
}

/// Whether it is `shopping-cart`, `json-merge`, or a script whose `merge` is `record`, `each`, `byId` or `union`.
pub fn merges_parts(resolver: &Admitted) -> bool {
    let description = &resolver.description;
    let is_split = matches!(
        description.layout,
        Some(Ok(Layout::Record(..)
            | Layout::Each(_)
            | Layout::Keyed(..)
            | Layout::Movable(_)
            | Layout::Set))
    );
    (is_split && description.script.is_some())
        || ShippedBuild::by_digest(resolver.digest).is_some_and(ShippedBuild::merges_parts)
}

/// The name, and the version if there is one.
fn split_reference(reference: &str) -> (&str, Option<&str>) {
    let reference = reference.strip_suffix(SUFFIX).unwrap_or(reference);
    reference
        .split_once('@')
        .map_or((reference, None), |(name, version)| (name, Some(version)))
}

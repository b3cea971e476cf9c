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
use tonic::Status;

/// Saves hashing every plugin to find one.
const DIGESTS: &str = include_str!("../../shipped/SHA256SUMS");

/// A plugin of `plugins/bin`.
#[derive(Clone, Copy)]
pub struct ShippedPlugin {
    pub name: &'static str,
    /// Without build metadata.
    pub version: &'static str,
    /// The name by which a bucket chooses it as its type, if it is one. Every shipped type is fit for `exact`.
    pub type_name: Option<&'static str>,
    pub bytes: &'static [u8],
    /// The cases, the median fuel and the most fuel of the law check that found it lawful. None for a validator.
    checked: Option<(u64, u64, u64)>,
}

macro_rules! shipped {
    ($name:literal, $version:literal, $type_name:expr, $checked:expr) => {
        ShippedPlugin {
            name: $name,
            version: $version,
            type_name: $type_name,
            bytes: include_bytes!(concat!("../../shipped/", $name, ".wasm")),
            checked: $checked,
        }
    };
}

/// All of them. `rejoin plugin test FILE` prints the figures.
#[rustfmt::skip]
pub static SHIPPED: [ShippedPlugin; 19] = [
    shipped!("counter", "1.0.0", Some("counter"), Some((9_135, 11_784, 60_666))),
    shipped!("set", "1.0.0", Some("set"), Some((7_798, 25_187, 231_331))),
    shipped!("map", "1.0.0", Some("map"), Some((7_225, 37_239, 309_888))),
    shipped!("cart", "1.0.0", Some("cart"), Some((7_718, 23_615, 233_838))),
    shipped!("max-type", "1.0.0", Some("max"), Some((10_200, 9_959, 66_286))),
    shipped!("min", "1.0.0", Some("min"), Some((10_183, 9_748, 66_286))),
    shipped!("yjs", "1.0.0", Some("yjs"), Some((57, 85_256, 435_743))),
    shipped!("automerge", "1.0.0", Some("automerge"), Some((39, 746_344, 7_512_254))),
    shipped!("loro", "1.0.0", Some("loro"), Some((57, 373_596, 2_077_757))),
    shipped!("automerge-document", "1.0.0", None, Some((1_508, 12_565, 5_735_326))),
    shipped!("cart-validator", "1.1.1", None, None),
    shipped!("grow-only-set", "1.0.1", None, Some((3_278, 8_451, 37_014))),
    shipped!("json-merge", "1.1.1", None, Some((4_322, 30_200, 165_240))),
    shipped!("json-schema", "1.0.0", None, None),
    shipped!("last-writer", "1.0.0", None, Some((4_386, 510, 46_383))),
    shipped!("max", "1.1.0", None, Some((13_738, 2_265, 5_058))),
    shipped!("observed-remove-set", "1.0.1", None, Some((4_116, 8_998, 108_895))),
    shipped!("pn-counter", "1.0.1", None, Some((3_772, 10_321, 52_905))),
    shipped!("shopping-cart", "1.1.1", None, Some((4_494, 13_644, 39_546))),
];

impl ShippedPlugin {
    pub fn by_digest(digest: Digest) -> Option<&'static Self> {
        SHIPPED
            .iter()
            .find(|plugin| plugin.digest() == Some(digest))
    }

    /// The type that a name or `name@version` means.
    pub(super) fn by_type(wanted: &str) -> Option<&'static Self> {
        let is_meant = |plugin: &&Self| {
            plugin.type_name.is_some_and(|name| {
                plugin.is_called(name, wanted) || plugin.is_called(plugin.name, wanted)
            })
        };
        SHIPPED.iter().find(is_meant)
    }

    /// None only if `SHA256SUMS` lacks the file, which a test rules out.
    pub fn digest(&self) -> Option<Digest> {
        DIGESTS.lines().find_map(|line| {
            let (digest, file) = line.split_once("  ")?;
            (file.strip_suffix(".wasm") == Some(self.name)).then(|| Digest::parse(digest))?
        })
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

    /// The default fuel of a call, as an upload would be granted.
    pub fn fuel(&self) -> u64 {
        let most = self.checked.map_or(0, |(_, _, most)| most);
        (most * FUEL_TIMES_MOST).clamp(FUEL_DEFAULT, FUEL_GRANTED_MAX)
    }

    fn is_called(&self, name: &str, wanted: &str) -> bool {
        let wanted = wanted.strip_suffix("+shipped").unwrap_or(wanted);
        wanted == name || wanted.split_once('@') == Some((name, self.version))
    }
}

/// The plugin that a name, `name@version` or the beginning of a digest means. The cluster may not have a shipped one yet.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn find(catalog: &Catalog, wanted: &str) -> Result<Digest, Status> {
    let is_meant = |plugin: &&ShippedPlugin| {
        plugin.is_called(plugin.name, wanted) || Digest::parse(wanted) == plugin.digest()
    };
    let shipped = SHIPPED
        .iter()
        .find(is_meant)
        .and_then(ShippedPlugin::digest);
    match (catalog.find_newest(wanted), shipped) {
        // The catalog may have the version that an earlier release shipped.
        (Ok(found), Some(shipped)) if catalog.is_shipped(found) => Ok(shipped),
        (Ok(found), _) | (Err(FindError::Nothing(_)), Some(found)) => Ok(found),
        (Err(error), _) => Err(status::missing(Reason::NoSuchPlugin, error)),
    }
}

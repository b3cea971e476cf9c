//! How much fuel a bucket grants its plugins where a request does not say.
//!
//! Measures nothing: the catalog has the measurements from the upload.
//!
//! Invariant: the fuel becomes a part of the bucket's row, so that it is the same on every node (law 7).

use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_wire::proto::v1 as proto;

/// What a request says of the fuel of one plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// An explicit amount.
    Chosen,
    /// The amount that the plugin needs.
    AsNeeded,
    /// Not specified: the fuel stays unless the plugin changes.
    Unnamed,
}

impl Choice {
    /// The choice in a request that names these fields; `role` is the field of the plugin.
    fn of(given: Option<&proto::Binding>, role: &str, paths: &[String]) -> Self {
        let fuel = format!("{role}.fuel");
        let is_named = paths.iter().any(|path| *path == role || *path == fuel);
        match (is_named, given.map_or(0, |binding| binding.fuel)) {
            (false, _) => Self::Unnamed,
            (true, 0) => Self::AsNeeded,
            (true, _) => Self::Chosen,
        }
    }

    fn grant(self, catalog: &Catalog, before: Option<&Binding>, wanted: Option<&mut Binding>) {
        let Some(wanted) = wanted else {
            return;
        };
        match self {
            Self::Chosen => {}
            Self::AsNeeded => wanted.fuel = catalog.fuel_for(wanted.digest, None),
            Self::Unnamed => wanted.fuel = catalog.fuel_for(wanted.digest, before),
        }
    }
}

/// Grants the plugins of a new bucket what they need, where the request does not choose.
pub fn grant_new(catalog: &Catalog, asked: &proto::Properties, wanted: &mut Properties) {
    let all = ["resolver".to_owned(), "validator".to_owned()];
    grant_updated(catalog, &Properties::default(), (asked, &all), wanted);
}

/// The same for an update, which names the fields that it sets.
pub fn grant_updated(
    catalog: &Catalog,
    before: &Properties,
    (given, paths): (&proto::Properties, &[String]),
    wanted: &mut Properties,
) {
    let resolver = match &mut wanted.policy {
        Policy::Resolver(binding) => Some(binding),
        Policy::Siblings | Policy::LastWriteWins => None,
    };
    let choice = Choice::of(given.resolver.as_ref(), "resolver", paths);
    choice.grant(catalog, before.policy.resolver(), resolver);
    let choice = Choice::of(given.validator.as_ref(), "validator", paths);
    let validator = before.validator.as_ref();
    choice.grant(catalog, validator, wanted.validator.as_mut());
}

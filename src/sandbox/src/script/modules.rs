//! The JavaScript of `plugins/script` that the binary embeds. A module follows those that it imports.

use crate::script_code::SHARED;
use sha2::{Digest as _, Sha256};
use std::sync::LazyLock;

/// The path and the source of a module.
pub(super) type RuntimeModule = (&'static str, &'static str);

macro_rules! modules {
    ($($path:literal),* $(,)?) => {
        &[$(($path, include_str!(concat!("../../script/", $path)))),*]
    };
}

/// What both the analysis and a packed script start with.
pub(super) static RUNTIME: &[RuntimeModule] = modules![
    "runtime/native.js",
    "rules/canonical.js",
    "rules/instant.js",
    "rules/rules.js",
    "rules/index.js",
    "runtime/globals/errors.js",
    "runtime/globals/clone.js",
    "runtime/globals/collation.js",
    "runtime/globals/console.js",
    "runtime/globals/dates.js",
    "runtime/globals/encoding.js",
    "runtime/globals/inherited.js",
    "runtime/globals/locale.js",
    "runtime/globals/search-params.js",
    "runtime/globals/host.js",
    "runtime/globals/url.js",
    "runtime/numbers.js",
    "runtime/environment.js",
    "runtime/shape.js",
    "runtime/write.js",
    "runtime/absent.js",
    "runtime/comparable.js",
    "runtime/script.js",
];
pub(super) static PLUGIN: &[RuntimeModule] = modules![
    "runtime/fit.js",
    "runtime/params.js",
    "runtime/variants.js",
    "runtime/plugin.js"
];
pub(super) static ANALYSIS: &[RuntimeModule] = modules![
    "analysis/tokens.js",
    "analysis/parameters.js",
    "analysis/source.js",
    "analysis/ancestor.js",
    "analysis/inference.js",
    "analysis/cases.js",
    "analysis/trials.js",
    "analysis/exports.js",
    "analysis/hard-numbers.js",
    "analysis/generator.js",
    "analysis/inherited.js",
    "analysis/globals.js",
    "analysis/rule-shape.js",
    "analysis/rule-values.js",
    "analysis/pitfalls.js",
    "analysis/search.js",
    "analysis/sight.js",
    "analysis/suggestion.js",
    "analysis/exploration.js",
    "analysis/probes.js",
    "analysis/upgrade.js",
    "analysis/analysis.js",
];

/// A hash of the engine and of all modules.
pub(super) static STAMP: LazyLock<[u8; 32]> = LazyLock::new(|| {
    let mut hash = Sha256::new_with_prefix(SHARED.digest.0);
    for (_, source) in RUNTIME.iter().chain(PLUGIN).chain(ANALYSIS) {
        hash.update(source);
    }
    hash.finalize().into()
});

//! What one law check may cost.
//!
//! Invariant: what ends a check early is counted in calls and fuel, which are the same everywhere; the clock only makes
//! an error.

/// Siblings of one case: more than the arrays of 16, 32 or 64 that resolvers tend to have.
pub const CASE_SIBLINGS_MAX: usize = 65;
/// Cases that are made of the author's samples.
pub const MUTATED_CASES: usize = 64;
/// Sibling sets of a bucket that a binding is tried on.
pub const LIVE_CASES_MAX: usize = 200;
/// Calls of one check; a case takes about 25, and many of them are answered from memory.
pub const CHECK_CALLS_MAX: u64 = 12_000;
/// Fuel of the fixed cases of one check, with the starts of their instances: a few seconds of CPU time, and 80 calls that use all of the default.
pub const CHECK_FUEL_MAX: u64 = 4_000_000_000;
/// Fuel for the live siblings of one key: a tenth of a second or so.
pub const LIVE_CHECK_FUEL: u64 = 200_000_000;
/// Calls that making one counterexample small may take.
pub const SHRINK_CALLS_MAX: u64 = 2_000;
/// Fuel of the same: ten calls that use all of the default.
pub const SHRINK_FUEL_MAX: u64 = 500_000_000;
/// What a call costs the host, in units of fuel: about the time of making an instance.
pub const CALL_OVERHEAD_FUEL: u64 = 60_000;
/// Fuel of one search, all overhead included: two or three seconds of CPU time.
pub const SEARCH_FUEL: u64 = 4_000_000_000;
/// A plugin of this size brings an interpreter or a runtime, which burns more fuel for each case.
pub const INTERPRETER_BYTES: usize = 1024 * 1024;
/// Fuel of one search of such a plugin.
pub const SEARCH_INTERPRETER_FUEL: u64 = 12_000_000_000;
/// Fuel of one search of a script, which was also searched from the inside when it was packed.
pub const SEARCH_SCRIPT_FUEL: u64 = 2_500_000_000;
/// A script that names its sizes gets one in so many of the generated cases, which keeps its push within seconds.
pub const SCRIPT_SHARE: usize = 4;
/// Of a script's value in a message, so many bytes are shown.
pub const SHOWN_JSON_BYTES_MAX: usize = 120;
/// Fuel of one call on a large case, unless the samples show that the plugin needs more.
pub const SEARCH_CALL_FUEL: u64 = 12_000_000;
/// A list of up to so many siblings is tried in every order, and so in every grouping.
pub const PERMUTED_SIBLINGS_MAX: usize = 4;
/// Orders that a longer list is tried in, besides its own.
pub const ORDERS_MAX: usize = 6;
/// Histories of three replicas that a sample is put through.
pub const HISTORIES: u64 = 3;
/// Of a value in a message, so many bytes are shown.
pub const SHOWN_BYTES_MAX: usize = 48;
/// Of an operation or a view in a message, so many bytes are shown.
pub const SHOWN_OPERATION_BYTES_MAX: usize = 120;
/// Fuel of the histories of a data type, all overhead included: about a second of CPU time.
pub const OPERATION_FUEL: u64 = 1_200_000_000;
/// An expensive type gets up to this much, to reach `OPERATION_HISTORIES_ENOUGH`.
pub const OPERATION_FUEL_MAX: u64 = 12_000_000_000;
/// With fewer histories than this, a type gets no verdict.
pub const OPERATION_HISTORIES_MIN: u64 = 8;
/// Histories that are run whatever they cost: every typical operation, and as many variations.
pub const OPERATION_HISTORIES_ENOUGH: u64 = 64;
/// Histories of the cheapest type.
pub const OPERATION_HISTORIES_MAX: u64 = 400;
/// The stages of large histories: the rounds of each history's series, the most histories, and their fuel. Limits in plugins tend
/// to be powers of two or ten, so the sizes lie just above those.
pub const LARGE_STAGES: [(usize, usize, u64); 6] = [
    (0, 400, 4_000_000_000),
    (12, 60, 2_000_000_000),
    (36, 30, 2_000_000_000),
    (140, 16, 4_000_000_000),
    (270, 8, 6_000_000_000),
    (1_100, 6, 4_000_000_000),
];
/// Lists of states from histories that the resolver's laws are tried on.
pub const REACHED_CASES_MAX: usize = 48;
/// The last so many of them are also seeds of the search.
pub const REACHED_SEEDS_MAX: usize = 4;
/// Fuel of the editing histories of a resolver with an editor, all overhead included: about a second of CPU time.
pub const EDIT_FUEL: u64 = 2_000_000_000;
/// An expensive library gets up to this much, to reach `EDIT_HISTORIES_ENOUGH`.
pub const EDIT_FUEL_MAX: u64 = 12_000_000_000;
/// With fewer editing histories than this, a resolver gets no verdict.
pub const EDIT_HISTORIES_MIN: u64 = 4;
/// Editing histories that are run whatever they cost: each length twice, and a long one.
pub const EDIT_HISTORIES_ENOUGH: u64 = 16;
/// Editing histories of the cheapest resolver. One takes about 90 calls.
pub const EDIT_HISTORIES_MAX: u64 = 48;
/// Lists of values from editing histories that the other laws are tried on.
pub const EDIT_CASES_MAX: usize = 8;
/// Of so many edits, one also goes through a data type's `view` and `apply`.
pub const TYPE_CHECKED_ONE_IN: u32 = 3;
/// `edit` and `fingerprint` get this multiple of a merge's fuel: they may load a whole document where `resolve` only joins bytes.
pub const LIBRARY_FUEL_TIMES: u64 = 4;
/// Fuel for the checks that can only give a warning.
pub const WARNING_FUEL: u64 = 1_000_000_000;
/// A longer fingerprint is made again when it is needed again, so that the check's memory stays small.
pub const FINGERPRINT_KEPT_BYTES_MAX: usize = 16 * 1024;
/// Siblings of a case whose fingerprints are compared in pairs.
pub const DISCERNED_SIBLINGS_MAX: usize = 4;
/// Merges of a value with itself that must all enlarge it before the check warns, and the cases on which that is tried.
pub const GROWTH_MERGES: usize = 5;
pub const GROWTH_CASES_MAX: usize = 4;

const _: () = assert!(SHRINK_CALLS_MAX < CHECK_CALLS_MAX);
const _: () = assert!(SHRINK_FUEL_MAX < CHECK_FUEL_MAX);

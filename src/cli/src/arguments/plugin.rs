//! Arguments of the `rejoin plugin` commands for versions: activation, rollback and shadow resolvers.

use super::deploy::KeyLimit;
use super::help::CommandHelp as _;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum Versions {
    /// Bind a plugin to a bucket.
    ///
    /// It is bound once every member has it and computes the same results on its samples.
    #[command(example = "rejoin plugin activate lists my-list@0.2.0")]
    Activate(Box<Activate>),
    /// Activate the newer versions of shipped plugins that come with the server.
    ///
    /// Params and limits stay as they are. For a script that has an older JavaScript engine, it shows which results the
    /// current engine would change. Without `--scripts`, your own plugins are not changed.
    #[command(example = "rejoin plugin upgrade likes")]
    #[command(example = "rejoin plugin upgrade --all --dry-run")]
    #[command(example = "rejoin plugin upgrade posts --scripts")]
    Upgrade(UpgradeArgs),
    /// Restore an earlier binding. Use `unmerge` to undo the merges made since.
    #[command(example = "rejoin plugin rollback lists")]
    #[command(example = "rejoin plugin rollback lists --role resolver")]
    Rollback {
        /// The bucket's name.
        bucket: String,
        /// Roll back only this role; without `--to`, to its last different binding [default: both].
        #[arg(long)]
        role: Option<RoleChoice>,
        /// Epoch to go back to, as `history` shows it [default: the previous epoch].
        #[arg(long, value_name = "EPOCH")]
        to: Option<u64>,
        /// Roll a type back even if the earlier version cannot read the stored states.
        #[arg(long)]
        force: bool,
    },
    /// Show the current and past plugin bindings of a bucket.
    #[command(example = "rejoin plugin history lists")]
    History {
        /// The bucket's name.
        bucket: String,
    },
    /// Stop calling the resolver of a bucket: siblings are returned and kept.
    #[command(example = "rejoin plugin pause lists")]
    Pause {
        /// The bucket's name.
        bucket: String,
    },
    /// Resume calling the resolver of a bucket.
    #[command(example = "rejoin plugin resume lists")]
    Resume {
        /// The bucket's name.
        bucket: String,
    },
    /// Undo the merges of a resolver that is no longer bound.
    ///
    /// The current resolver merges their inputs again; without one, or if it keeps them, they become siblings. All nodes must be up.
    /// A key whose merges cannot be repeated exactly is named and left as it is, and the command fails.
    #[command(example = "rejoin plugin unmerge lists --from my-list@0.2.0 --dry-run")]
    Unmerge(Unmerge),
    /// Run a shadow resolver alongside the bound resolver, only to compare their results.
    #[command(example = "rejoin plugin shadow lists my-list@0.2.0 --percent 10")]
    #[command(example = "rejoin plugin shadow lists --off")]
    Shadow(Box<ShadowArgs>),
    /// Show how the shadow resolver's results compare with the bound resolver's.
    #[command(example = "rejoin plugin shadow-report lists --replay")]
    ShadowReport {
        /// The bucket's name.
        bucket: String,
        /// Replay the bucket's stored siblings and kept merge inputs, instead of showing the comparisons so far.
        #[arg(long)]
        replay: bool,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("buckets").args(["bucket", "all"]).required(true))]
pub struct UpgradeArgs {
    /// The bucket's name.
    pub bucket: Option<String>,
    /// Upgrade every bucket.
    #[arg(long)]
    pub all: bool,
    /// Also pack each script that has an older engine again, as a new version, and activate it.
    #[arg(long)]
    pub scripts: bool,
    /// Keys of each bucket on which the new version is tried, or `all`.
    #[arg(long, value_name = "COUNT", default_value_t)]
    pub keys: KeyLimit,
    /// Go on although stored keys would show something else, or would not fit the rule.
    #[arg(long)]
    pub accept: bool,
    /// Upgrade paused buckets too, which resumes their resolvers.
    #[arg(long)]
    pub include_paused: bool,
    /// A member that need not have the new versions yet, because it is down. May be given several times.
    #[arg(long, value_name = "NODE")]
    pub without: Vec<String>,
    /// Run all checks, but change no bucket.
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, Args)]
pub struct Activate {
    /// The bucket's name.
    pub bucket: String,
    /// `name@version`, the name for its newest version, or the first digits of the digest.
    pub plugin: String,
    /// Role to bind the plugin in [default: the role that it exports; if it exports both, resolver, except for a script].
    #[arg(long)]
    pub role: Option<RoleChoice>,
    /// File passed to the plugin with every call [default: the current params].
    #[arg(long, value_name = "FILE")]
    pub params: Option<PathBuf>,
    /// Fuel limit per call [default: the current limit if it was set explicitly, otherwise the plugin's measured need].
    #[arg(long, value_name = "UNITS")]
    pub fuel: Option<u64>,
    /// Whether a put merges its value with concurrent siblings through the resolver, and stores the result.
    #[arg(long, value_name = "BOOL")]
    pub merge_on_put: Option<bool>,
    /// With `=false`: confirm that a bucket without edits is to get a resolver that can undo removals.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub edits: Option<bool>,
    /// Bind the resolver even if it breaks a law that it claims. Gets may then show wrong merges.
    #[arg(long)]
    pub allow_unlawful: bool,
    /// Go on although stored keys would show something else, or would not fit the rule.
    #[arg(long)]
    pub accept: bool,
    /// A member that need not have the plugin yet; it returns siblings until it does. May be given several times.
    #[arg(long, value_name = "NODE")]
    pub without: Vec<String>,
    /// Only check whether all members are ready and agree.
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoleChoice {
    Resolver,
    Validator,
    Both,
}

#[derive(Debug, Args)]
pub struct Unmerge {
    /// The bucket's name.
    pub bucket: String,
    /// Undo the merges since this epoch, or the merges by this plugin [default: the previous resolver].
    #[arg(long, value_name = "EPOCH|PLUGIN")]
    pub from: Option<String>,
    /// Only count the changes; do not make them.
    #[arg(long)]
    pub dry_run: bool,
    /// Resume from this position, as printed by an interrupted unmerge.
    #[arg(long, value_name = "HEX")]
    pub resume: Option<String>,
}

#[derive(Debug, Args)]
pub struct ShadowArgs {
    /// The bucket's name.
    pub bucket: String,
    /// The shadow resolver: `name@version`, its name, or the first digits of its digest.
    #[arg(required_unless_present = "off")]
    pub plugin: Option<String>,
    /// File passed to the shadow resolver with every call [default: the resolver's params].
    #[arg(long, value_name = "FILE")]
    pub params: Option<PathBuf>,
    /// Fuel limit per call
    /// [default: the resolver's limit if it was set explicitly, otherwise the plugin's measured need].
    #[arg(long, value_name = "UNITS")]
    pub fuel: Option<u64>,
    /// Percentage of resolver calls that also go to the shadow resolver.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub percent: u8,
    /// Stop running the shadow resolver.
    #[arg(long, conflicts_with_all = ["plugin", "params", "fuel", "percent"])]
    pub off: bool,
}

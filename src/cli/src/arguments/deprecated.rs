//! The spellings of earlier releases, which the parser accepts beside the current ones.
//!
//! They are added to the definition only for parsing, so help texts, completions and man pages do not show them. They cause no
//! warning: scripts read contexts and JSON errors from standard error.
//!
//! Invariant: a command line that is valid without this module means the same with it.

use super::author::Language;
use super::bucket::GuestLimit;
use super::certificate::Certificate;
use super::global::TIMEOUT_MS_MAX;
use super::quantity::{Days, millis};
use super::{Arguments, BucketCommand, ClusterCommand, Command as Parsed};
use bytes::Bytes;
use clap::builder::{PossibleValue, PossibleValuesParser, Resettable, TypedValueParser};
use clap::{
    Arg, ArgAction, ArgMatches, Command, CommandFactory as _, FromArgMatches as _, ValueEnum as _,
    value_parser,
};
use rejoin_core::escape::unescape;
use rejoin_core::limits::transport::CERTIFICATE_DAYS_MAX;
use std::convert::Infallible;
use std::ffi::OsString;

/// Parses a command line in the syntax of this release or an earlier one. The first word is the program's name.
pub fn parse(
    words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<Arguments, clap::Error> {
    parse_with_matches(words).map(|(arguments, _)| arguments)
}

/// Like [`parse`]. The matches tell an option that was given from its default.
pub fn parse_with_matches(
    words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<(Arguments, ArgMatches), clap::Error> {
    let mut definition = extend(Arguments::command(), "");
    let matches = definition.try_get_matches_from_mut(words)?;
    let mut arguments =
        Arguments::from_arg_matches(&matches).map_err(|error| error.format(&mut definition))?;
    apply(&matches, &mut arguments);
    Ok((arguments, matches))
}

/// Adds the old spellings to a command and its subcommands. `path` is empty for the root, else like `bucket create`.
fn extend(command: Command, path: &str) -> Command {
    let command = command
        .mut_args(|arg| widen(arg, path))
        .args(removed_options(path).into_iter().map(|arg| arg.hide(true)))
        .mut_subcommands(|below| {
            let path = format!("{path} {}", below.get_name());
            extend(below, path.trim_start())
        });
    if path.is_empty() {
        return command;
    }
    let version = Arg::new("version")
        .short('V')
        .long("version")
        .action(ArgAction::Version)
        .hide(true);
    command
        .version(env!("CARGO_PKG_VERSION"))
        .disable_version_flag(true)
        .arg(version)
}

/// Lets a current argument take its former name or its former values.
fn widen(arg: Arg, path: &str) -> Arg {
    let id = arg.get_id().clone();
    match (path, id.as_str()) {
        ("serve", "client") => arg.alias("bind-client"),
        ("serve", "peer") => arg.alias("bind-peer"),
        ("plugin activate" | "plugin shadow" | "plugin test", "params") => arg.alias("params-file"),
        ("plugin logs", "limit") => arg.alias("lines"),
        ("plugin unmerge", "resume") => arg.alias("token"),
        ("plugin new", "lang") => arg.value_parser(language()),
        ("bucket create", "resolver_limits" | "validator_limits") => arg.value_parser(guest_limit),
        ("cluster policy", "replace_after_ms") => arg.value_parser(duration_or_seconds),
        ("cluster resize", "weight") => arg.required_unless_present(Resettable::Reset),
        ("get" | "put" | "delete" | "explain" | "cluster preference" | "cluster record", "key")
        // These are newer, but must find the keys that a put has stored.
        | ("apply", "key")
        | ("scan" | "export" | "watch", "prefix" | "start" | "end")
        | ("keys", "prefix") => arg.value_parser(escaped_or_literal),
        _ => arg,
    }
}

/// The options that have no current counterpart with the same values. [`apply`] reads them.
fn removed_options(path: &str) -> Vec<Arg> {
    let option = |name: &'static str| Arg::new(name).long(name);
    let flag = |name| option(name).action(ArgAction::SetTrue);
    let milliseconds = |name, current: &'static str| {
        option(name)
            .value_parser(value_parser!(u64))
            .conflicts_with(current)
    };
    match path {
        "" => vec![
            milliseconds("timeout-ms", "timeout_ms")
                .value_parser(value_parser!(u64).range(1..=TIMEOUT_MS_MAX))
                .global(true),
            // Its id is that of the current option, to which clap therefore passes it on.
            flag("trace").global(true),
        ],
        "put" => vec![milliseconds("ttl-ms", "ttl_ms")],
        "bucket create" => vec![
            milliseconds("ttl-ms", "ttl_ms"),
            milliseconds("retain-ms", "retain_ms"),
            flag("replace"),
        ],
        "cert authority" | "cert node" | "cert client" => vec![
            option("days")
                .value_parser(value_parser!(u32).range(1..=i64::from(CERTIFICATE_DAYS_MAX)))
                .conflicts_with("expires"),
        ],
        _ => Vec::new(),
    }
}

/// Copies the values of removed options to the current arguments.
fn apply(matches: &ArgMatches, arguments: &mut Arguments) {
    let mut innermost = matches;
    while let Some((_, below)) = innermost.subcommand() {
        innermost = below;
    }
    let number = |name: &str| innermost.get_one::<u64>(name).copied();
    if let Some(timeout_ms) = number("timeout-ms") {
        arguments.server.timeout_ms = timeout_ms;
    }
    match &mut arguments.command {
        Parsed::Put(put) => put.ttl_ms = put.ttl_ms.or(number("ttl-ms")),
        Parsed::Bucket(BucketCommand::Create(create)) => {
            create.replace = innermost.get_flag("replace");
            let properties = &mut create.properties;
            properties.ttl_ms = properties.ttl_ms.or(number("ttl-ms"));
            properties.retain_ms = properties.retain_ms.or(number("retain-ms"));
        }
        Parsed::Cert(command) => {
            let expires = match command {
                Certificate::Authority { expires, .. } => expires,
                Certificate::Node { issue, .. } | Certificate::Client { issue, .. } => {
                    &mut issue.expires
                }
                Certificate::Revoke { .. } => return,
            };
            if let Some(days) = innermost.get_one::<u32>("days") {
                *expires = Days(*days);
            }
        }
        // Without any option, the command resets both settings.
        Parsed::Cluster(ClusterCommand::Resize { weight, zone, .. })
            if weight.is_none() && zone.is_none() =>
        {
            *weight = Some(1);
            *zone = Some(String::new());
        }
        _ => {}
    }
}

fn language() -> impl TypedValueParser<Value = Language> {
    let names = Language::value_variants()
        .iter()
        .map(|language| PossibleValue::new(language.word()).aliases(language.former_word()));
    PossibleValuesParser::new(names)
        .try_map(|word| Language::of(&word).ok_or("there is no such language"))
}

/// Also takes `wall_ms=NUMBER`.
fn guest_limit(text: &str) -> Result<GuestLimit, String> {
    match text.strip_prefix("wall_ms=").map(str::parse) {
        Some(Ok(wall_ms)) => Ok(GuestLimit::WallMs(wall_ms)),
        _ => GuestLimit::parse(text),
    }
}

/// Milliseconds, from a duration or a bare number of seconds.
fn duration_or_seconds(text: &str) -> Result<u64, String> {
    match text.parse::<u64>() {
        Ok(seconds) => Ok(seconds.saturating_mul(1000)),
        Err(_) => millis(text),
    }
}

/// A key with a backslash that begins no escape cannot be in the current syntax, so all of it is literal.
fn escaped_or_literal(text: &str) -> Result<Bytes, Infallible> {
    Ok(unescape(text).unwrap_or_else(|_| Bytes::copy_from_slice(text.as_bytes())))
}

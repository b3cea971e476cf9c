//! Reads a file of buckets. Each table is parsed as the options of `rejoin bucket create`, so the two cannot differ.
//!
//! Invariant: nothing in the file is ignored.

use crate::arguments::CreateBucket;
use crate::failure::FailureKind;
use crate::input::plugin_input;
use anyhow::Context as _;
use bytes::Bytes;
use clap::error::ContextKind;
use clap::{Arg, ArgAction, Args as _, Command, FromArgMatches as _};
use rejoin_core::escape::one_line;
use rejoin_core::names::BucketName;
use rejoin_server::plugins::params::compact;
use rejoin_system::text;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml::{Spanned, Value};

/// The property that binds a plugin in each role that it has.
pub const RULES: &str = "rules";
/// Everything that is kept by role has this order.
pub const ROLES: [&str; 2] = ["resolver", "validator"];
pub const RESOLVER: usize = 0;
pub const VALIDATOR: usize = 1;
pub const PARAMS: [&str; 2] = ["resolver-params", "validator-params"];

/// The buckets of a file, in its order.
pub struct BucketFile {
    pub folder: PathBuf,
    pub entries: Vec<BucketEntry>,
}

pub struct BucketEntry {
    pub create: CreateBucket,
    pub rules: Option<String>,
    /// By role.
    pub params: [Option<GivenParams>; 2],
}

/// A plugin's params, as the file gives them.
#[derive(Clone)]
pub enum GivenParams {
    File(PathBuf),
    Json(serde_json::Value),
    Bytes(Bytes),
}

impl BucketFile {
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        let text = text::read(path).with_context(|| format!("reading {name}"))?;
        let line_at = |at: usize| 1 + text.bytes().take(at).filter(|it| *it == b'\n').count();
        let refused = |at: usize, why: &str| {
            FailureKind::Refused.error(format!("{name}:{}: {}", line_at(at), one_line(why)))
        };
        let tables: BTreeMap<Spanned<String>, Value> = toml::from_str(&text)
            .map_err(|error| refused(error.span().map_or(0, |it| it.start), error.message()))?;
        let mut tables = Vec::from_iter(tables);
        tables.sort_by_key(|(bucket, _)| bucket.span().start);
        let folder = path.parent().unwrap_or(Path::new("")).to_owned();
        let entries = tables.iter().map(|(bucket, table)| {
            let at = bucket.span().start;
            let bucket = bucket.get_ref();
            entry(bucket, table, &folder).map_err(|why| refused(at, &format!("[{bucket}]: {why}")))
        });
        Ok(Self {
            entries: entries.collect::<anyhow::Result<_>>()?,
            folder,
        })
    }

    /// All that may name another file.
    pub fn paths(&self) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        for entry in &self.entries {
            let given = &entry.create.properties;
            let rules = [&entry.rules, &entry.create.data_type];
            let rules = rules.into_iter().chain([&given.resolver, &given.validator]);
            paths.extend(rules.flatten().map(|rule| self.folder.join(rule)));
            for params in entry.params.iter().flatten() {
                if let GivenParams::File(path) = params {
                    paths.push(path.clone());
                }
            }
        }
        paths
    }
}

impl BucketEntry {
    /// How the file names the plugin that gets this role.
    pub fn label(&self, role: usize) -> Option<&String> {
        let given = &self.create.properties;
        let resolver = self.create.data_type.as_ref().or(given.resolver.as_ref());
        let own = [resolver, given.validator.as_ref()][role];
        own.or(self.rules.as_ref()).or(resolver)
    }
}

impl GivenParams {
    /// The bytes to bind. They are the `bound` ones if only the layout of their JSON differs.
    pub fn bytes(&self, bound: Option<&Bytes>) -> anyhow::Result<Bytes> {
        let bytes = match self {
            Self::File(path) => plugin_input(path)?,
            Self::Json(json) => json.to_string().into(),
            Self::Bytes(bytes) => bytes.clone(),
        };
        let is_same = |bound: &&Bytes| match self {
            Self::Json(json) => {
                serde_json::from_slice::<serde_json::Value>(bound).is_ok_and(|it| it == *json)
            }
            _ => compact(bound) == compact(&bytes),
        };
        Ok(bound.filter(is_same).cloned().unwrap_or(bytes))
    }

    fn of(value: &Value, folder: &Path) -> Option<Self> {
        match value {
            Value::String(path) => Some(Self::File(folder.join(path))),
            Value::Table(_) => json(value).map(Self::Json),
            Value::Array(bytes) => {
                let byte = |byte: &Value| u8::try_from(byte.as_integer()?).ok();
                let bytes: Option<Vec<u8>> = bytes.iter().map(byte).collect();
                Some(Self::Bytes(bytes?.into()))
            }
            _ => None,
        }
    }
}

pub fn binding(properties: &proto::Properties, role: usize) -> Option<&proto::Binding> {
    [&properties.resolver, &properties.validator][role].as_ref()
}

pub fn binding_mut(properties: &mut proto::Properties, role: usize) -> &mut Option<proto::Binding> {
    match role {
        RESOLVER => &mut properties.resolver,
        _ => &mut properties.validator,
    }
}

/// None for what JSON cannot hold.
fn json(value: &Value) -> Option<serde_json::Value> {
    Some(match value {
        Value::String(text) => text.clone().into(),
        Value::Integer(number) => (*number).into(),
        Value::Float(number) => serde_json::Number::from_f64(*number)?.into(),
        Value::Boolean(flag) => (*flag).into(),
        Value::Datetime(_) => return None,
        Value::Array(items) => items.iter().map(json).collect::<Option<_>>()?,
        Value::Table(table) => {
            let members = table
                .iter()
                .map(|(name, it)| Some((name.clone(), json(it)?)));
            serde_json::Value::Object(members.collect::<Option<_>>()?)
        }
    })
}

fn entry(bucket: &str, table: &Value, folder: &Path) -> Result<BucketEntry, String> {
    let table = table
        .as_table()
        .ok_or("a bucket is a table, as in `[orders]`, with its properties in the lines below")?;
    BucketName::new(bucket).map_err(|error| error.to_string())?;
    let mut definition = CreateBucket::augment_args(Command::new("bucket"))
        .no_binary_name(true)
        .disable_help_flag(true)
        .arg(Arg::new(RULES).long(RULES));
    definition.build();
    let mut words = Vec::new();
    let mut params = [None, None];
    for (name, value) in table {
        if let Some(role) = PARAMS.iter().position(|it| it == name) {
            params[role] = Some(GivenParams::of(value, folder).ok_or_else(|| {
                format!(
                    "`{name}` takes the name of a file, a table without dates, or an array of bytes"
                )
            })?);
            continue;
        }
        let mut options = definition.get_arguments();
        let Some(option) = options.find(|option| option.get_long() == Some(name)) else {
            return Err(unknown(&definition, bucket, name, value));
        };
        words.extend(words_of(name, option.get_action(), value)?);
    }
    words.extend(["--".to_owned(), bucket.to_owned()]);
    let matches = definition.try_get_matches_from(words).map_err(complaint)?;
    Ok(BucketEntry {
        create: CreateBucket::from_arg_matches(&matches).map_err(complaint)?,
        rules: matches.get_one::<String>(RULES).cloned(),
        params,
    })
}

/// A property, as it would stand on the command line.
fn words_of(name: &str, action: &ArgAction, value: &Value) -> Result<Vec<String>, String> {
    let plain = |value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Integer(_) | Value::Boolean(_) => Ok(value.to_string()),
        _ => Err(format!(
            "`{name}` takes a string, a whole number, true or false"
        )),
    };
    match (action, value) {
        (ArgAction::SetTrue, Value::Boolean(is_set)) => {
            Ok(Vec::from_iter(is_set.then(|| format!("--{name}"))))
        }
        (ArgAction::SetTrue, _) => Err(format!("`{name}` takes true or false, without quotes")),
        (ArgAction::Append, Value::Table(parts)) => parts
            .iter()
            .map(|(part, value)| Ok(format!("--{name}={part}={}", plain(value)?)))
            .collect(),
        (ArgAction::Append, Value::Array(items)) => items
            .iter()
            .map(|value| Ok(format!("--{name}={}", plain(value)?)))
            .collect(),
        _ => Ok(vec![format!("--{name}={}", plain(value)?)]),
    }
}

fn unknown(definition: &Command, bucket: &str, name: &str, value: &Value) -> String {
    let parsed = definition
        .clone()
        .try_get_matches_from([format!("--{name}")]);
    let similar = parsed.err().and_then(|error| {
        let similar = error.get(ContextKind::SuggestedArg)?.to_string();
        Some(similar.trim_start_matches('-').to_owned())
    });
    let advice = match similar {
        Some(similar) => format!("did you mean `{similar}`?"),
        None if value.is_table() => {
            format!("a bucket with a dot in its name needs quotes, as in [\"{bucket}.{name}\"]")
        }
        None => "the properties are `rules` and the options of `rejoin bucket create`".to_owned(),
    };
    format!("there is no property `{name}`; {advice}")
}

/// The parser's error, without its advice for a command line.
fn complaint(error: clap::Error) -> String {
    let text = error.render().to_string();
    let first = text.split("\n\n").next().unwrap_or_default();
    let words = first.trim_start_matches("error: ").split_whitespace();
    Vec::from_iter(words).join(" ").replace("'--", "'")
}

//! Arguments of `rejoin apply`, `scan`, `export` and `import`.

use super::bucket::{AckChoice, QuorumChoice, ack_choice, quorum_choice};
use super::quantity::millis;
use bytes::Bytes;
use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use rejoin_core::escape::unescape;
use rejoin_wire::write_options::WriteFields;
use std::path::PathBuf;

/// The options that all writes to keys share.
#[derive(Debug, Args)]
pub struct WriteArgs {
    /// Acknowledgements to wait for; overrides the bucket's W.
    #[arg(long, value_name = "COUNT")]
    pub w: Option<u32>,
    /// Acknowledgements that must come from the key's N primaries.
    #[arg(long, value_name = "COUNT")]
    pub pw: Option<u32>,
    /// When a replica acknowledges the write; overrides the bucket's setting.
    #[arg(long)]
    pub ack: Option<AckChoice>,
    /// Acknowledgements that must be durable, regardless of --ack.
    #[arg(long, value_name = "COUNT")]
    pub dw: Option<u32>,
    /// Which replicas count towards W; overrides the bucket's setting.
    #[arg(long)]
    pub quorum: Option<QuorumChoice>,
    /// Zones that must acknowledge; overrides the bucket's setting.
    #[arg(long, value_name = "COUNT")]
    pub write_zones: Option<u32>,
    /// Fail if the key's first primary is unreachable, instead of writing through another node.
    #[arg(long)]
    pub require_first_primary: bool,
    /// Print the steps of the request on standard error.
    #[arg(long)]
    pub trace: bool,
}

impl WriteArgs {
    pub fn options(&self) -> WriteFields {
        WriteFields {
            w: self.w,
            pw: self.pw,
            dw: self.dw,
            ack: ack_choice(self.ack).into(),
            quorum: quorum_choice(self.quorum).into(),
            write_zones: self.write_zones,
            require_first_primary: self.require_first_primary,
        }
    }
}

#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// The name of a bucket that has a type, or that merges edits.
    pub bucket: String,
    /// The key; `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(value_parser = unescape, required_unless_present = "batch")]
    pub key: Option<Bytes>,
    /// The operation, such as '{"increment": 1}'; `-` reads it from standard input.
    #[arg(required_unless_present_any = ["file", "batch"])]
    pub operation: Option<String>,
    /// Read the operation from this file.
    #[arg(long, value_name = "FILE", conflicts_with = "operation")]
    pub file: Option<PathBuf>,
    /// Apply one operation for each line of this JSON Lines file; `-` reads standard input.
    ///
    /// A line has "key" and "operation", and optionally "request_id", "ttl_ms" and the "context" of a save. Operations on the same key are applied in
    /// the order of their lines.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["key", "operation", "file", "request_id"])]
    pub batch: Option<PathBuf>,
    /// Names the operation, so that a node that remembers the id does not apply it again [default: a random id].
    #[arg(long, value_name = "ID", value_parser = request_id)]
    pub request_id: Option<String>,
    /// A new time to live; 0: no expiry [default: the key keeps its expiry].
    #[arg(long = "ttl", value_name = "DURATION", value_parser = millis)]
    pub ttl_ms: Option<u64>,
    /// Apply only if the key has no value.
    #[arg(long, conflicts_with_all = ["if_present", "if_context"])]
    pub if_absent: bool,
    /// Apply only if the key has a value.
    #[arg(long, conflicts_with = "if_context")]
    pub if_present: bool,
    /// Apply only if the key has not changed since --context was printed.
    #[arg(long, requires = "context", conflicts_with = "batch")]
    pub if_context: bool,
    /// Context printed by the previous get: for --if-context, or that of OLD in a save, '{"from": OLD, "to": NEW}'.
    #[arg(long, value_name = "CONTEXT", conflicts_with = "batch")]
    pub context: Option<String>,
    /// Do not fetch or print the key's new value.
    #[arg(long)]
    pub omit_value: bool,
    #[command(flatten)]
    pub write: WriteArgs,
}

#[derive(Debug, Args)]
pub struct ScanArgs {
    /// The bucket's name.
    pub bucket: String,
    #[command(flatten)]
    pub range: RangeArgs,
    /// Go from the greatest key to the least.
    #[arg(long)]
    pub reverse: bool,
    /// Maximum number of keys to print [default: all].
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
    /// Also print the values, after a tab. A key with siblings gets one line for each.
    #[arg(long)]
    pub values: bool,
    /// Like --values, but in a bucket that has a type, print the stored states instead of their views.
    #[arg(long)]
    pub raw: bool,
}

/// Which keys a scan reads, and from how many replicas.
#[derive(Debug, Args)]
pub struct RangeArgs {
    /// Only keys with this prefix; `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(long, value_name = "TEXT", value_parser = unescape)]
    pub prefix: Option<Bytes>,
    /// Only this key and greater ones.
    #[arg(long, value_name = "KEY", value_parser = unescape)]
    pub start: Option<Bytes>,
    /// Only keys less than this one.
    #[arg(long, value_name = "KEY", value_parser = unescape)]
    pub end: Option<Bytes>,
    /// Replicas to wait for; overrides the bucket's R.
    #[arg(long, value_name = "COUNT")]
    pub r: Option<u32>,
    /// Replies that must come from a key's N primaries.
    #[arg(long, value_name = "COUNT")]
    pub pr: Option<u32>,
    /// Which replicas count towards R; overrides the bucket's setting.
    #[arg(long)]
    pub quorum: Option<QuorumChoice>,
    /// Go on although a partition has no whole replica or no quorum, and warn that keys may be missing.
    #[arg(long)]
    pub allow_partial: bool,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// The bucket's name.
    pub bucket: String,
    /// Write to this new file instead of standard output. A name that ends in .gz is compressed.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub range: RangeArgs,
    #[command(flatten)]
    pub follow: FollowArgs,
}

#[derive(Debug, Args)]
pub struct FollowArgs {
    /// Print the bucket's content and then its changes, until the command is stopped. The bucket needs a change feed.
    #[arg(long, conflicts_with_all = ["out", "RangeArgs"])]
    pub follow: bool,
    /// Resume at the cursor in this file, and keep it up to date.
    #[arg(long, value_name = "FILE", requires = "follow")]
    pub cursor_file: Option<PathBuf>,
    /// Follow one of several equal parts of the bucket, counted from 0, as in 0/4.
    #[arg(long, value_name = "I/N", value_parser = slice, requires = "follow")]
    pub slice: Option<(u32, u32)>,
    /// Follow only this collection, named without the separator; `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(long, value_name = "NAME", value_parser = collection, requires = "follow", conflicts_with = "slice")]
    pub collection: Option<Bytes>,
    /// Stop once the feed has caught up.
    #[arg(long, requires = "follow")]
    pub until_caught_up: bool,
}

/// An empty name, usually an unset shell variable, must not stand for the whole bucket.
fn collection(text: &str) -> Result<Bytes, String> {
    if text.is_empty() {
        return Err("the name is empty".to_owned());
    }
    unescape(text)
}

fn slice(text: &str) -> Result<(u32, u32), String> {
    let numbers = text
        .split_once('/')
        .and_then(|(slice, slices)| slice.parse().ok().zip(slices.parse().ok()));
    numbers
        .filter(|(slice, slices)| slice < slices)
        .ok_or_else(|| "write it as I/N, with I from 0 to N - 1".to_owned())
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    /// The name of an existing bucket.
    pub bucket: String,
    /// JSON Lines, a JSON array or CSV, which may be compressed with gzip; `-` reads standard input.
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// The file has plain records: store each one under the string or number in this field or column.
    ///
    /// A path such as `Item.id` names a nested field. Repeat the option for a key of several parts, which are joined by the
    /// bucket's collection separator, or else by `/`.
    #[arg(long, value_name = "PATH")]
    pub key_field: Vec<String>,
    /// Store only this field or column of a plain record, such as the count for a counter.
    #[arg(long, value_name = "PATH", requires = "key_field")]
    pub value_field: Option<String>,
    /// Pad the number in the last key field with zeros to this many digits, so that keys sort by it.
    #[arg(long, value_name = "COUNT", requires = "key_field", value_parser = clap::value_parser!(u8).range(1..))]
    pub key_digits: Option<u8>,
    /// The array or map that holds the records, such as `hits.hits`; `.` is the whole file.
    ///
    /// In a map, `--key-field @key` stands for the name of each record.
    #[arg(long, value_name = "PATH")]
    pub records: Option<String>,
    /// A plain record expires at the time in this field: ISO 8601, or seconds or a finer unit since 1970.
    #[arg(long, value_name = "PATH", requires = "key_field")]
    pub expiry_field: Option<String>,
    /// How long a plain record lives after its --expiry-field, or else from now, where 0 means no expiry.
    #[arg(long = "ttl", value_name = "DURATION", value_parser = millis, requires = "key_field")]
    pub ttl_ms: Option<u64>,
    /// The --expiry-field holds the time that remains, in this unit, as a dump of Redis does.
    #[arg(
        long,
        value_name = "UNIT",
        requires = "expiry_field",
        conflicts_with = "ttl_ms"
    )]
    pub lifetime_in: Option<LifetimeUnit>,
    /// How numbers are written [default: as the file suggests].
    #[arg(long, value_name = "STYLE")]
    pub numbers: Option<NumbersChoice>,
    /// Which rows of a table are headers [default: as the file suggests].
    #[arg(long, value_name = "ROWS", requires = "key_field")]
    pub headers: Option<HeadersChoice>,
    /// What quotes mean in a table [default: as the file suggests].
    #[arg(long, value_name = "STYLE", requires = "key_field")]
    pub quotes: Option<QuotesChoice>,
    /// What to do with spaces around keys and unquoted cells [default: trim cells under a padded header].
    #[arg(long, value_name = "ACTION", requires = "key_field")]
    pub spaces: Option<SpacesChoice>,
    /// Store nothing: show the first keys and values, and the warnings, errors and counts of the whole file.
    #[arg(long)]
    pub dry_run: bool,
    /// The file's encoding, such as windows-1252 or shift_jis [default: UTF-8 or UTF-16].
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub encoding: Option<&'static Encoding>,
    /// What to do if a key already has another value [default: report; the states of a type are merged].
    #[arg(long, value_name = "ACTION")]
    pub if_exists: Option<IfExists>,
    #[command(flatten)]
    pub write: WriteArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum IfExists {
    /// Keep the stored value, and report the line as skipped.
    Report,
    /// Keep the stored value, and only count the line.
    Keep,
    /// Replace the stored value.
    Replace,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LifetimeUnit {
    Seconds,
    Milliseconds,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum NumbersChoice {
    /// Counts and offers are numbers such as $1,200.50.
    DecimalPoint,
    /// Counts and offers are numbers such as 1.200,50.
    DecimalComma,
    /// Cells are offered as strings, and keys stay as they are written.
    Text,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum HeadersChoice {
    /// Only the first that has the named fields.
    First,
    /// Each that has the named fields, as in joined files.
    Joined,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum QuotesChoice {
    /// They enclose a cell, which may span lines.
    Csv,
    /// They are ordinary characters, and each line is a row.
    Text,
    /// The same, but backslashes begin escapes, as in PostgreSQL's COPY and `mysql --batch`.
    Backslash,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SpacesChoice {
    /// Remove them.
    Trim,
    /// Store them.
    Keep,
}

fn encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or_else(|| "use a name that browsers know, such as windows-1252".to_owned())
}

/// An empty id, usually an unset shell variable, would give no protection.
fn request_id(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("the id is empty".to_owned());
    }
    Ok(text.to_owned())
}

//! Views, and the one function that prints them as text or as JSON.
//!
//! A command builds one view of its answer: a struct whose `Serialize` is the JSON and whose `Display` is the text. Fields
//! that only the text needs are `#[serde(skip)]`. The views here are parts of the answers of several commands.
//!
//! Invariant: the JSON of a view is one line, with its fields in alphabetical order.

use crate::plugin_names::{PluginLabel, PluginNames, shorten_digests};
use crate::readable::{ago, count, size};
use crate::table::Table;
use bytes::Bytes;
use rejoin_core::escape::{escape, one_line, printable_bytes, printable_json};
use rejoin_wire::proto::v1 as proto;
use serde::{Serialize, Serializer};
use std::collections::HashMap;
use std::fmt::{self, Display, Formatter};

/// Declares views of messages: for each, a struct that derives `Serialize`, and a `new` with the arguments after `from`.
///
/// A field without `= value` is a copy of the first argument's field of the same name. A view whose text is a plain
/// format string of its fields has it after `=>`; the others implement `Display`.
macro_rules! views {
    (@value $source:ident.$field:ident) => { Clone::clone(&$source.$field) };
    (@value $source:ident.$field:ident = $value:expr) => { $value };
    (@text $name:ident [$($field:ident)+]) => {};
    (@text $name:ident [$($field:ident)+] $text:literal) => {
        impl std::fmt::Display for $name {
            #[allow(unused_variables, reason = "the text need not show every field")]
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let Self { $($field),+ } = self;
                write!(f, $text)
            }
        }
    };
    ($(
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident from ($source:ident: $source_type:ty $(, $more:ident: $more_type:ty)*) {
            $($(#[$field_attribute:meta])* $field_visibility:vis $field:ident: $type:ty $(= $value:expr)?,)+
        } $(=> $text:literal)?
    )+) => {$(
        #[derive(serde::Serialize)]
        $(#[$attribute])*
        $visibility struct $name {
            $($(#[$field_attribute])* $field_visibility $field: $type,)+
        }

        impl $name {
            $visibility fn new($source: $source_type $(, $more: $more_type)*) -> Self {
                Self { $($field: views!(@value $source.$field $(= $value)?),)+ }
            }
        }

        views!(@text $name [$($field)+] $($text)?);
    )+};
}

/// What can be printed in both formats. The text may end with a line feed or without.
pub trait Printable: Serialize + Display {}

impl<T: Serialize + Display> Printable for T {}

/// How answers are printed: for people, or for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Text,
    Json,
}

impl Format {
    /// Prints a view on standard output.
    pub fn print(self, view: &impl Printable) {
        outln!("{}", self.render(view));
    }

    /// Prints each view. Where there is none, the text says `if_empty` and the JSON has no line.
    pub fn print_all(self, views: impl Iterator<Item: Printable>, if_empty: impl Display) {
        let mut views = views.peekable();
        if views.peek().is_none() && self == Self::Text {
            outln!("{if_empty}");
        }
        views.for_each(|view| self.print(&view));
    }

    /// Like `print_all`, with one table as the text of all views.
    pub fn print_table<V: Serialize>(
        self,
        views: &[V],
        table: fn(&[V]) -> Table,
        if_empty: impl Display,
    ) {
        match self {
            Self::Text if views.is_empty() => outln!("{if_empty}"),
            Self::Text => outln!("{}", table(views).to_string().trim_end()),
            Self::Json => views.iter().for_each(|view| outln!("{}", json_line(view))),
        }
    }

    /// Prints a line for people on standard error; nothing with JSON.
    pub fn note(self, line: impl Display) {
        if self == Self::Text {
            errln!("{line}");
        }
    }

    /// A view without its last line feed.
    pub fn render(self, view: &impl Printable) -> String {
        match self {
            Self::Text => {
                let text = view.to_string();
                text.strip_suffix('\n').unwrap_or(&text).to_owned()
            }
            Self::Json => json_line(view),
        }
    }
}

fn json_line(view: &impl Serialize) -> String {
    printable_json(&to_json(view).to_string()).into_owned()
}

/// The JSON of a view.
pub fn to_json(view: &impl Serialize) -> serde_json::Value {
    serde_json::to_value(view).expect("the maps of views have text as their keys")
}

/// The view of each item.
pub fn each<T, V>(items: &[T], view: impl Fn(&T) -> V) -> Vec<V> {
    items.iter().map(view).collect()
}

/// Writes each item in a line of its own, after `indent`.
pub fn lines(f: &mut Formatter<'_>, indent: &str, items: &[impl Display]) -> fmt::Result {
    let mut items = items.iter();
    items.try_for_each(|item| writeln!(f, "{indent}{item}"))
}

/// A hash or an identifier of 64 bits, with all its digits.
pub fn hex64(number: u64) -> String {
    format!("{number:016x}")
}

/// Prints the warnings about an edit of a bucket, in every format.
pub fn warn_all(warnings: &[String]) {
    for warning in warnings {
        errln!("warning: {}", one_line(warning));
    }
}

/// Warns if some nodes do not know of an edit of the catalog yet.
pub fn warn_unreached(reached: u32, total: u32) {
    if reached < total {
        errln!(
            "{reached} of {total} nodes have the change; the others get it when they are reachable"
        );
    }
}

/// A key or a value. The text is escaped; the JSON has the field `NAME` if the bytes are UTF-8, else `NAME_hex`.
pub struct BytesView {
    name: &'static str,
    bytes: Bytes,
}

impl BytesView {
    pub fn key(key: &Bytes) -> Self {
        let (name, bytes) = ("key", key.clone());
        Self { name, bytes }
    }

    pub fn value(value: &Bytes) -> Self {
        let (name, bytes) = ("value", value.clone());
        Self { name, bytes }
    }

    /// For reading only: unlike `Display`, it does not double backslashes.
    pub fn to_line(&self) -> String {
        one_line(&printable_bytes(&self.bytes)).into_owned()
    }
}

impl Serialize for BytesView {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { name, bytes } = self;
        match std::str::from_utf8(bytes) {
            Ok(text) => serializer.collect_map([(name, text)]),
            Err(_) => serializer.collect_map([(format!("{name}_hex"), hex::encode(bytes))]),
        }
    }
}

impl Display for BytesView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&escape(&self.bytes))
    }
}

views! {
    /// A value with what is stored beside it; the text has the bytes only.
    pub struct ValueView from (value: &proto::Value) {
        #[serde(flatten)]
        bytes: BytesView = BytesView::value(&value.value),
        content_type: String,
        metadata: HashMap<String, String>,
        written_at_ms: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        expires_at_ms: Option<u64>,
    } => "{bytes}"

    /// An estimate of what a bucket holds.
    pub struct UsageView from (usage: &proto::BucketUsage) {
        pub keys: u64,
        pub bytes: u64,
        #[serde(skip)]
        text: String = format!("about {}, {}", count(usage.keys, "key"), size(usage.bytes)),
    } => "{text}"

    /// A stored version.
    pub struct SiblingView from (sibling: &proto::Sibling, names: &PluginNames) {
        dot: String,
        tombstone: bool,
        is_withheld: bool,
        merged_by: PluginLabel = names.label(&sibling.merged_by),
        value: Option<ValueView> = sibling.value.as_ref().map(ValueView::new),
    }

    /// A merge whose inputs a replica retains.
    pub struct MergeView from (merge: &proto::RetainedMerge, names: &PluginNames) {
        dot: String,
        merged_by: String,
        merged_at_ms: u64,
        inputs: Vec<SiblingView> = SiblingView::all(&merge.inputs, names),
    }

    /// How the bucket's policy arrived at an answer.
    pub struct ResolvedView from (resolved: &proto::Resolved, names: &PluginNames) {
        resolution: &'static str = resolution_name(resolved.resolution()),
        plugin: String,
        fuel: u64,
        reason: String,
        /// All that in one line; none if there was nothing to decide.
        #[serde(skip)]
        pub line: Option<String> = resolution_line(resolved, names),
    }
}

impl ValueView {
    /// The bytes as text that a program can parse: unlike in the view's own line, backslashes and line feeds stay.
    pub fn as_text(&self) -> String {
        printable_bytes(&self.bytes.bytes)
    }
}

impl SiblingView {
    /// The view of each sibling.
    pub fn all(siblings: &[proto::Sibling], names: &PluginNames) -> Vec<Self> {
        each(siblings, |sibling| Self::new(sibling, names))
    }
}

impl Display for SiblingView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}  ", self.dot)?;
        match (&self.value, self.tombstone) {
            (_, true) => f.write_str("(deleted)")?,
            _ if self.is_withheld => f.write_str("(shown only with the role `plugin`)")?,
            (Some(value), false) => value.fmt(f)?,
            (None, false) => {}
        }
        match self.merged_by.is_empty() {
            true => Ok(()),
            false => write!(f, "  (merged by {})", self.merged_by),
        }
    }
}

impl MergeView {
    /// Writes a line about the merge, and below it a line for each input.
    pub fn write(&self, f: &mut Formatter<'_>, indent: &str) -> fmt::Result {
        let (dot, when) = (&self.dot, ago(self.merged_at_ms));
        writeln!(f, "{indent}{dot} was merged {when} from")?;
        // An input may lack a dot.
        let inputs = each(&self.inputs, |input| {
            input.to_string().trim_start().to_owned()
        });
        lines(f, &format!("{indent}  "), &inputs)
    }
}

impl ResolvedView {
    /// Of the field of a reply, which a node may leave out.
    pub fn of(resolved: &Option<proto::Resolved>, names: &PluginNames) -> Self {
        Self::new(&resolved.clone().unwrap_or_default(), names)
    }
}

fn resolution_name(resolution: proto::Resolution) -> &'static str {
    match resolution {
        proto::Resolution::Unspecified => "unspecified",
        proto::Resolution::Single => "single",
        proto::Resolution::Merged => "merged",
        proto::Resolution::Siblings => "siblings",
    }
}

fn resolution_line(resolved: &proto::Resolved, names: &PluginNames) -> Option<String> {
    match resolved.resolution() {
        proto::Resolution::Merged if resolved.plugin.is_empty() => {
            Some("the latest of several versions".to_owned())
        }
        proto::Resolution::Merged => Some(format!("merged by {}", names.label(&resolved.plugin))),
        proto::Resolution::Siblings => Some(format!(
            "siblings: {}",
            shorten_digests(&one_line(&resolved.reason))
        )),
        proto::Resolution::Single | proto::Resolution::Unspecified => None,
    }
}

//! Answers the plugin contract, with `updater`, `equality` and `editor`, for a [`Library`].
//!
//! Invariant: the key, the metadata and all clocks play no part in an answer.

use crate::Library;
use crate::edit::Choices;
use bindings::exports::rejoin::library::{editor, equality};
use bindings::exports::rejoin::plugin::{about, resolver};
use bindings::exports::rejoin::updater::updater;
use std::cmp::Reverse;
use std::marker::PhantomData;

pub use editor::Change;

const CONTENT_TYPE: &str = "application/octet-stream";
/// A library's errors may quote what they found.
const REASON_CHARS_MAX: usize = 200;
/// Begins the reason for keeping states that contradict each other. A node then refuses the put that brought the second.
const INCOMPATIBLE: &str = "incompatible: ";

pub mod bindings {
    wit_bindgen::generate!({
        inline: "
            package rejoin:document;
            world document {
                export rejoin:plugin/about@1.0.0;
                export rejoin:plugin/resolver@1.0.0;
                export rejoin:updater/updater@1.0.0;
                export rejoin:library/equality@1.0.0;
                export rejoin:library/editor@1.0.0;
            }
        ",
        path: ["../../../wit/v1", "../../../wit/updater-v1", "../../../wit/library-v1"],
        world: "rejoin:document/document",
        generate_all,
        pub_export_macro: true,
    });
}

/// Makes a crate the plugin of one [`Library`].
#[macro_export]
macro_rules! export_type {
    ($library:ty) => {
        use $crate::plugin::bindings;
        type Exported = $crate::plugin::Plugin<$library>;
        bindings::export!(Exported with_types_in bindings);
    };
}

/// The exports of a document type.
pub struct Plugin<L>(PhantomData<L>);

impl<L: Library> about::Guest for Plugin<L> {
    fn describe() -> about::Description {
        let limits = format!(
            r#"{{"fuel": {}, "memory_bytes": {}}}"#,
            L::FUEL,
            L::MEMORY_BYTES
        );
        about::Description {
            name: L::NAME.into(),
            version: L::VERSION.into(),
            laws: about::Laws::all(),
            samples: sample::<L>().into_iter().collect(),
            extras: vec![about::Extra {
                name: "limits".into(),
                value: limits.into_bytes(),
            }],
        }
    }

    fn check_params(params: Vec<u8>) -> Result<(), String> {
        if params.is_empty() {
            Ok(())
        } else {
            Err(format!("{} takes no params", L::NAME))
        }
    }
}

impl<L: Library> resolver::Guest for Plugin<L> {
    fn resolve(
        _key: Vec<u8>,
        siblings: Vec<resolver::Sibling>,
        _extras: Vec<resolver::Extra>,
        _params: Vec<u8>,
    ) -> resolver::Resolution {
        let mut values: Vec<&[u8]> = siblings.iter().map(|it| it.value.as_slice()).collect();
        values.sort_by_key(|value| (Reverse(value.len()), *value));
        values.dedup();
        match L::merge(&values) {
            Ok(merged) => resolver::Resolution::Merged(merged),
            Err(why) => resolver::Resolution::KeepSiblings(reason_to_keep::<L>(&values, &why)),
        }
    }
}

impl<L: Library> updater::Guest for Plugin<L> {
    /// An update names its own changes, so a retry changes nothing whoever sends it.
    fn apply(
        _key: Vec<u8>,
        _state: Option<Vec<u8>>,
        operation: Vec<u8>,
        _by: updater::Writer,
        _params: Vec<u8>,
    ) -> Result<updater::Applied, updater::Refusal> {
        L::check(&operation).map_err(refusal::<L>("malformed-operation"))?;
        Ok(updater::Applied {
            delta: operation,
            needs_latest: false,
        })
    }

    fn view(
        _key: Vec<u8>,
        state: Vec<u8>,
        _params: Vec<u8>,
    ) -> Result<updater::Shown, updater::Refusal> {
        Ok(updater::Shown {
            value: L::view(state).map_err(refusal::<L>("invalid-state"))?,
            content_type: CONTENT_TYPE.into(),
        })
    }

    fn operations(_params: Vec<u8>) -> Vec<Vec<u8>> {
        Vec::new()
    }
}

impl<L: Library> equality::Guest for Plugin<L> {
    /// What the library refuses equals only itself.
    fn fingerprint(_key: Vec<u8>, value: Vec<u8>, _params: Vec<u8>) -> Vec<u8> {
        match L::fingerprint(&value) {
            Ok(fingerprint) => [b"=".as_slice(), &fingerprint].concat(),
            Err(_) => [b"!".as_slice(), &value].concat(),
        }
    }
}

impl<L: Library> editor::Guest for Plugin<L> {
    fn parse(_key: Vec<u8>, value: Vec<u8>, _params: Vec<u8>) -> Result<(), String> {
        L::check(&value).map_err(|why| explain::<L>(&why))
    }

    fn edit(
        _key: Vec<u8>,
        state: Option<Vec<u8>>,
        actor: u32,
        kind: Change,
        seed: u64,
        _params: Vec<u8>,
    ) -> Option<Vec<u8>> {
        L::edit(state.as_deref(), actor, Choices::new(kind, seed))
    }
}

/// A new document, and two concurrent edits of it. The actors are high, so that the law check's own differ from them.
fn sample<L: Library>() -> Option<about::Sample> {
    let start = L::edit(None, 1_001, Choices::new(Change::Add, 1))?;
    let added = L::edit(Some(&start), 1_002, Choices::new(Change::Add, 2))?;
    let replaced = L::edit(Some(&start), 1_003, Choices::new(Change::Replace, 3))?;
    let mut values = [start, added, replaced];
    values.sort();
    let siblings = values.map(|value| about::Sibling {
        value,
        content_type: CONTENT_TYPE.into(),
        metadata: Vec::new(),
        written_at_ms: 0,
        extras: Vec::new(),
    });
    Some(about::Sample {
        key: b"document".to_vec(),
        siblings: siblings.into(),
        params: Vec::new(),
    })
}

fn reason_to_keep<L: Library>(values: &[&[u8]], why: &str) -> String {
    match values
        .iter()
        .find_map(|value| L::view(value.to_vec()).err())
    {
        Some(why) => format!("a sibling is not {}: {}", L::VALUE, shorten(&why)),
        None => format!(
            "{INCOMPATIBLE}{} cannot merge the changes, as happens when two clients share an id: {}; load the document with a new id, and make the edit again",
            L::NAME,
            shorten(why)
        ),
    }
}

fn refusal<L: Library>(code: &'static str) -> impl Fn(String) -> updater::Refusal {
    move |why| updater::Refusal {
        code: code.into(),
        message: explain::<L>(&why),
    }
}

fn explain<L: Library>(why: &str) -> String {
    format!("the value is not {}: {}", L::VALUE, shorten(why))
}

fn shorten(why: &str) -> String {
    why.chars().take(REASON_CHARS_MAX).collect()
}

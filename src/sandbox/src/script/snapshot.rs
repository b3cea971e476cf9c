//! Writes the engine again, with an instance's memory as its data and only the exports that a script has functions for.
//!
//! The engine's one global is its stack pointer, which every call restores, so the memory is its whole state.

use super::modules::STAMP;
use super::refusal::refused;
use crate::offsets::indices;
use crate::script_code::ENGINE;
use crate::upload_error::UploadError;
use bytes::Bytes;
use wasm_encoder::{
    ConstExpr, CustomSection, DataCountSection, DataSection, ExportKind, ExportSection,
    MemorySection, MemoryType, Module, RawSection,
};
use wasmparser::{ExportSectionReader, ExternalKind, Parser, Payload};

const SOURCE_SECTION: &str = "rejoin-script";
const STAMP_SECTION: &str = "rejoin-script-engine";
/// As in `plugins/script/rebuild`. The stack comes first, and holds nothing between calls.
const STACK_BYTES: usize = 256 * 1024;
const PAGE_BYTES: usize = 64 * 1024;
/// Every node maps the snapshot for each version that it keeps. The half MiB is for the module and the globals of Node.js.
const MEMORY_BYTES_MAX: usize = (8 * 1024 + 512) * 1024;
/// Every release allows an interpreter's nesting of blocks only in an upload of more than this.
const PLUGIN_BYTES_MIN: usize = 1024 * 1024;
/// The interfaces that are exported only if the script has a function.
const OPTIONAL: [(&str, &str); 3] = [
    ("/resolver@", "merge"),
    ("/validator@", "validate"),
    ("/updater@", "apply"),
];

/// The source of a packed script; none for another plugin.
pub fn source_of(plugin: &[u8]) -> Option<&str> {
    std::str::from_utf8(custom_section(plugin, SOURCE_SECTION)?).ok()
}

/// Whether a script was packed with the engine and the runtime of this build.
pub fn is_current(plugin: &[u8]) -> bool {
    custom_section(plugin, STAMP_SECTION) == Some(&STAMP[..])
}

fn custom_section<'a>(plugin: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut payloads = Parser::new(0).parse_all(plugin).map_while(Result::ok);
    payloads.find_map(|payload| match payload {
        Payload::CustomSection(section) if section.name() == name => Some(section.data()),
        _ => None,
    })
}

pub(super) fn plugin(
    memory: &[u8],
    functions: &[String],
    source: &str,
) -> Result<Bytes, UploadError> {
    if memory.len() > MEMORY_BYTES_MAX {
        return Err(refused(format!(
            "its top level uses {} bytes of memory, and the limit is {MEMORY_BYTES_MAX}",
            memory.len()
        )));
    }
    let mut module = Module::new();
    for payload in Parser::new(0).parse_all(ENGINE) {
        match payload? {
            Payload::MemorySection(_) => module.section(MemorySection::new().memory(MemoryType {
                minimum: (memory.len() / PAGE_BYTES) as u64,
                maximum: None,
                memory64: false,
                shared: false,
                page_size_log2: None,
            })),
            Payload::ExportSection(all) => module.section(&exports(all, functions)?),
            Payload::DataCountSection { .. } => module.section(&DataCountSection { count: 1 }),
            Payload::DataSection(_) => module.section(&data(memory)),
            other => match other.as_section() {
                Some((id, range)) => module.section(&RawSection {
                    id,
                    data: &ENGINE[indices(range)],
                }),
                None => continue,
            },
        };
    }
    module.section(&CustomSection {
        name: SOURCE_SECTION.into(),
        data: source.as_bytes().into(),
    });
    module.section(&CustomSection {
        name: STAMP_SECTION.into(),
        data: STAMP[..].into(),
    });
    let padding = vec![0; PLUGIN_BYTES_MIN.saturating_sub(module.len())];
    module.section(&CustomSection {
        name: "padding".into(),
        data: padding.into(),
    });
    Ok(module.finish().into())
}

fn exports(
    all: ExportSectionReader<'_>,
    functions: &[String],
) -> Result<ExportSection, UploadError> {
    let mut kept = ExportSection::new();
    for export in all {
        let export = export?;
        let is_missing = OPTIONAL.iter().any(|(interface, function)| {
            export.name.contains(interface) && !functions.iter().any(|name| name == function)
        });
        let kind = match export.kind {
            ExternalKind::Memory => ExportKind::Memory,
            _ => ExportKind::Func,
        };
        if export.name.starts_with("cm32p2") && !is_missing {
            kept.export(export.name, kind, export.index);
        }
    }
    Ok(kept)
}

fn data(memory: &[u8]) -> DataSection {
    let used = memory.get(STACK_BYTES..).unwrap_or_default();
    let end = used
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1);
    let mut section = DataSection::new();
    section.active(
        0,
        &ConstExpr::i32_const(STACK_BYTES as i32),
        used[..end].iter().copied(),
    );
    section
}

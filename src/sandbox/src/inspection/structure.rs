//! Counts what an upload is made of, before anything that could be expensive looks at it.
//!
//! Compiling is not linear in the bytes: 83 KiB of loops over locals were measured to take 27 s and
//! 1.3 GiB. So functions, locals, nesting and branch tables are counted, over all nested modules
//! together. Knows nothing of types or of the contract.
//!
//! Invariant: takes time proportional to the bytes and a fixed amount of memory and stack.

use crate::offsets::indices;
use crate::upload_error::UploadError;
use rejoin_core::limits::{
    GUEST_INSTANCES_MAX, GUEST_MEMORY_BYTES_MAX, GUEST_TABLE_ELEMENTS_MAX, PLUGIN_BYTES_DEFAULT,
    PLUGIN_BYTES_MAX,
};
use std::ops::Range;
use wasmparser::{FunctionBody, MemoryType, Operator, Parser, Payload, TableType};

/// How large and intricate an upload may be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StructureLimits {
    /// Bytes of the whole upload.
    pub plugin_bytes: usize,
    /// Functions of all modules.
    pub functions: u64,
    /// Bytes of one function body.
    pub function_bytes: u64,
    /// Locals of one function.
    pub locals: u64,
    /// Blocks within blocks of one function.
    pub nesting: u64,
    /// Targets of all `br_table`s of one function.
    pub branch_targets: u64,
    /// Types, imports, exports, globals, tables' segments and other items, of each kind.
    pub items: u64,
    /// Pieces of memory that are filled at the start: copied, not compiled. Go has one for every few constants.
    pub data_segments: u64,
    /// Modules and components within the upload, itself included.
    pub modules: u64,
}

/// Modules within components within components; tools emit three levels.
const MODULE_DEPTH_MAX: u64 = 8;
/// Component types within component types. Reading them recurses, so it is bounded beforehand.
const TYPE_DEPTH_MAX: u64 = 256;

impl Default for StructureLimits {
    /// Ample for Rust, C and Zig; bombs beyond it were measured to cost minutes.
    fn default() -> Self {
        Self {
            plugin_bytes: PLUGIN_BYTES_DEFAULT,
            functions: 5_000,
            function_bytes: 64 * 1024,
            locals: 1_000,
            nesting: 256,
            branch_targets: 4_096,
            items: 1_000,
            data_segments: 32_768,
            modules: 64,
        }
    }
}

impl StructureLimits {
    /// The limits for a plugin that was accepted before: no release has allowed an upload more, however it was configured.
    pub fn for_stored() -> Self {
        const FACTOR: u64 = (PLUGIN_BYTES_MAX / MIB) as u64;
        let plain = Self::default();
        Self {
            plugin_bytes: PLUGIN_BYTES_MAX,
            functions: plain.functions * FACTOR,
            function_bytes: plain.function_bytes * FACTOR,
            locals: plain.locals * FACTOR,
            nesting: plain.nesting * 8,
            branch_targets: plain.branch_targets * FACTOR,
            items: plain.items * FACTOR,
            data_segments: plain.data_segments * FACTOR,
            modules: plain.modules,
        }
    }

    /// What an upload of so many bytes may have. Whoever sends an interpreter sends megabytes, so a small file is held to
    /// small limits whatever large ones may have. JavaScript was measured to have blocks 281 deep in 1.6 MB, Go 296 in 2 MB
    /// and 41,932 data segments in the template of a data type, and Python 13,484 functions, one of 426,843 bytes, 781 blocks,
    /// 15,849 branch targets and 4,446 exports in 18.4 MB.
    fn of_upload(&self, bytes: usize) -> Self {
        let by_size = bytes.div_ceil(MIB).max(1) as u64;
        // An operator who takes larger uploads than most also takes more intricate ones.
        let by_choice = (self.plugin_bytes / PLUGIN_BYTES_DEFAULT).max(1) as u64;
        let grown = |plain: u64, most: u64| plain * by_size.min(most) * by_choice;
        Self {
            plugin_bytes: self.plugin_bytes,
            functions: grown(self.functions, u64::MAX),
            function_bytes: grown(self.function_bytes, 8),
            locals: grown(self.locals, 1),
            nesting: grown(self.nesting, 4),
            branch_targets: grown(self.branch_targets, 8),
            items: grown(self.items, 8),
            data_segments: grown(self.data_segments, 4),
            modules: self.modules,
        }
    }
}

const MIB: usize = 1024 * 1024;

/// Refuses an upload with more of anything than the limits allow.
pub(super) fn check(bytes: &[u8], limits: &StructureLimits) -> Result<(), UploadError> {
    let (mut counts, limits) = (Counts::default(), &limits.of_upload(bytes.len()));
    for payload in Parser::new(0).parse_all(bytes) {
        counts.add(&payload.map_err(UploadError::from)?, bytes, limits)?;
    }
    Ok(())
}

/// What was seen so far, in all modules together.
#[derive(Default)]
struct Counts {
    depth: u64,
    modules: u64,
    functions: u64,
    types: u64,
    imports: u64,
    exports: u64,
    globals: u64,
    segments: u64,
    data_segments: u64,
    wiring: u64,
    instances: u64,
    memory_bytes: u64,
    table_elements: u64,
    type_depth: u64,
}

impl Counts {
    fn add(
        &mut self,
        payload: &Payload,
        bytes: &[u8],
        limits: &StructureLimits,
    ) -> Result<(), UploadError> {
        let items = limits.items;
        match payload {
            Payload::Version { .. } => self.enter(limits),
            Payload::End(_) => {
                self.depth = self.depth.saturating_sub(1);
                Ok(())
            }
            Payload::FunctionSection(r) => count(
                &mut self.functions,
                r.count(),
                "functions",
                limits.functions,
            ),
            Payload::CodeSectionEntry(body) => check_function(body, limits),
            Payload::TypeSection(r) => count(&mut self.types, r.count(), "types", items),
            Payload::CoreTypeSection(r) => count(&mut self.types, r.count(), "types", items),
            Payload::ComponentTypeSection(r) => {
                count(&mut self.types, r.count(), "types", items)?;
                self.add_type_depth(&bytes[indices(r.range())])
            }
            Payload::ImportSection(r) => count(&mut self.imports, r.count(), "imports", items),
            Payload::ComponentImportSection(r) => {
                count(&mut self.imports, r.count(), "imports", items)
            }
            Payload::ExportSection(r) => count(&mut self.exports, r.count(), "exports", items),
            Payload::ComponentExportSection(r) => {
                count(&mut self.exports, r.count(), "exports", items)
            }
            Payload::GlobalSection(r) => count(&mut self.globals, r.count(), "globals", items),
            Payload::DataSection(r) => {
                let limit = limits.data_segments;
                count(&mut self.data_segments, r.count(), "data segments", limit)
            }
            Payload::ElementSection(r) => count(&mut self.segments, r.count(), "segments", items),
            Payload::InstanceSection(r) => {
                let limit = GUEST_INSTANCES_MAX as u64 * 4;
                count(&mut self.instances, r.count(), "core instances", limit)
            }
            Payload::ComponentInstanceSection(r) => {
                count(&mut self.wiring, r.count(), "instances and aliases", items)
            }
            Payload::ComponentAliasSection(r) => {
                count(&mut self.wiring, r.count(), "instances and aliases", items)
            }
            Payload::ComponentCanonicalSection(r) => {
                count(&mut self.wiring, r.count(), "instances and aliases", items)
            }
            Payload::MemorySection(r) => {
                let memories = r.clone().into_iter();
                memories
                    .map(read)
                    .try_for_each(|memory| self.add_memory(&memory?))
            }
            Payload::TableSection(r) => {
                let tables = r.clone().into_iter();
                tables
                    .map(read)
                    .try_for_each(|table| self.add_table(&table?.ty))
            }
            _ => Ok(()),
        }
    }

    fn enter(&mut self, limits: &StructureLimits) -> Result<(), UploadError> {
        self.depth += 1;
        if self.depth > MODULE_DEPTH_MAX {
            return Err(too_many("levels of modules", self.depth, MODULE_DEPTH_MAX));
        }
        count(
            &mut self.modules,
            1,
            "modules and components",
            limits.modules,
        )
    }

    fn add_memory(&mut self, memory: &MemoryType) -> Result<(), UploadError> {
        let bytes = memory.initial.saturating_mul(65_536);
        let limit = GUEST_MEMORY_BYTES_MAX as u64;
        add(
            &mut self.memory_bytes,
            bytes,
            "bytes of initial memory",
            limit,
        )
    }

    fn add_table(&mut self, table: &TableType) -> Result<(), UploadError> {
        let limit = GUEST_TABLE_ELEMENTS_MAX as u64;
        add(
            &mut self.table_elements,
            table.initial,
            "initial table elements",
            limit,
        )
    }

    /// A type within a type is announced by 0x01 (a type follows) and 0x41 or 0x42 (a component, an
    /// instance). The pairs that occur bound the depth from above, whatever else they may be.
    fn add_type_depth(&mut self, section: &[u8]) -> Result<(), UploadError> {
        let announces = |pair: &&[u8]| pair[0] == 0x01 && matches!(pair[1], 0x41 | 0x42);
        let found = section.windows(2).filter(announces).count() as u64;
        add(
            &mut self.type_depth,
            found,
            "levels of nested component types",
            TYPE_DEPTH_MAX,
        )
    }
}

fn check_function(body: &FunctionBody, limits: &StructureLimits) -> Result<(), UploadError> {
    let Range { start, end } = body.range();
    let mut size = 0;
    let bytes = end - start;
    add(
        &mut size,
        bytes,
        "bytes in one function",
        limits.function_bytes,
    )?;
    let mut locals = 0;
    for group in body.get_locals_reader().map_err(UploadError::from)? {
        let (more, _) = read(group)?;
        count(&mut locals, more, "locals in one function", limits.locals)?;
    }
    check_operators(body, limits)
}

fn check_operators(body: &FunctionBody, limits: &StructureLimits) -> Result<(), UploadError> {
    let (mut depth, mut targets) = (0u64, 0u64);
    for operator in body.get_operators_reader().map_err(UploadError::from)? {
        match read(operator)? {
            Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                count(&mut depth, 1, "levels of nested blocks", limits.nesting)?;
            }
            Operator::End => depth = depth.saturating_sub(1),
            Operator::BrTable { targets: table } => {
                let what = "branch table targets in one function";
                count(&mut targets, table.len(), what, limits.branch_targets)?;
            }
            _ => {}
        }
    }
    Ok(())
}

fn read<T>(item: wasmparser::Result<T>) -> Result<T, UploadError> {
    item.map_err(UploadError::from)
}

fn count(sum: &mut u64, more: u32, what: &'static str, limit: u64) -> Result<(), UploadError> {
    add(sum, u64::from(more), what, limit)
}

fn add(sum: &mut u64, more: u64, what: &'static str, limit: u64) -> Result<(), UploadError> {
    *sum = sum.saturating_add(more);
    match *sum > limit {
        true => Err(too_many(what, *sum, limit)),
        false => Ok(()),
    }
}

fn too_many(what: &'static str, found: u64, limit: u64) -> UploadError {
    UploadError::Structure { what, found, limit }
}

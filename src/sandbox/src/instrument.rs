//! Reads the constants of a plugin's code, and makes a copy of it that records which branches a call takes.
//!
//! Works on the largest core module of a component. The copy has a second memory with one counter for each basic block, and one
//! slot for each comparison with a constant. Everything is appended, so no index of the original changes. Runs nothing.
//!
//! Invariant: the copy only guides the law check. It never serves, and no verdict rests on its answers.

use crate::engine::ENGINE_FEATURES;
use crate::offsets::indices;
use std::collections::BTreeMap;
use wasm_encoder::{
    Alias, CanonicalFunctionSection, CanonicalOption, CodeSection, ComponentAliasSection,
    ComponentExportKind, ComponentExportSection, ComponentSection, ComponentTypeSection,
    ComponentValType, Encode, ExportKind, Function, InstructionSink, MemArg, MemArgTarget,
    MemoryType, Module, PrimitiveValType, RawSection, ValType,
};
use wasmparser::types::Types;
use wasmparser::{
    BinaryReader, DataKind, FunctionBody, Instance, Operator, Parser, Payload, Validator,
};

/// The copy's additional export: `func() -> list<u8>`, the trace of the calls so far.
pub const TRACE_FUNCTION: &str = "rejoin-trace";
const TRACE_MEMORY: &str = "rejoin-trace-memory";
/// Larger code is an interpreter or a large library: compiling it again takes seconds, and its branches say little.
const CODE_BYTES_MAX: usize = 256 * 1024;
/// Bytes of data segments that are kept.
const DATA_BYTES_MAX: usize = 1024 * 1024;
/// The trace follows its own address and length in the second memory.
const HEADER_BYTES: usize = 8;

/// What the code does with a constant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConstantUse {
    /// The trace has the last value that it was compared with, in 8 bytes at this offset.
    Compared(usize),
    Arithmetic,
    /// It may be an address or a length.
    Other,
}

/// One constant in the code.
#[derive(Debug, Clone, Copy)]
pub struct CodeConstant {
    pub value: i64,
    pub usage: ConstantUse,
    /// The offset in the trace of the counter of its basic block.
    pub block: usize,
}

/// What was read from a plugin.
#[derive(Debug, Default)]
pub struct CodeMap {
    /// The offset in the trace of each basic block's counter, which is one byte and wraps.
    pub blocks: Vec<usize>,
    /// In the order of the code.
    pub constants: Vec<CodeConstant>,
    /// Data segments by their address.
    pub data: BTreeMap<i64, Vec<u8>>,
    trace_bytes: usize,
}

/// Maps a valid component. Returns no copy if its code is too large, or laid out in an unusual way.
pub fn instrument(component: &[u8]) -> (CodeMap, Option<Vec<u8>>) {
    let mut map = CodeMap::default();
    let copy = map
        .component(component)
        .filter(|copy| validate(copy).is_some());
    (map, copy)
}

impl CodeMap {
    fn component(&mut self, component: &[u8]) -> Option<Vec<u8>> {
        let sections = top_level(component)?;
        let modules = sections.iter().filter_map(|payload| match payload {
            Payload::ModuleSection {
                unchecked_range, ..
            } => Some(indices(unchecked_range.clone())),
            _ => None,
        });
        let (main, index) = modules.zip(0..).max_by_key(|(range, _)| range.len())?;
        let module = self.module(component.get(main.clone())?)?;
        let instances = sections.iter().filter_map(|payload| match payload {
            Payload::InstanceSection(section) => Some(section.clone()),
            _ => None,
        });
        let instance = instances.flatten().position(|instance| matches!(instance, Ok(Instance::Instantiate { module_index, .. }) if module_index == index))?;
        let mut copy = wasm_encoder::Component::new();
        for (id, range) in sections.iter().filter_map(Payload::as_section) {
            let range = indices(range);
            let data = if range == main {
                &module
            } else {
                component.get(range)?
            };
            copy.section(&RawSection { id, data });
        }
        let mut copy = copy.finish();
        export_trace(&mut copy, &validate(component)?, instance as u32);
        Some(copy)
    }

    fn module(&mut self, module: &[u8]) -> Option<Vec<u8>> {
        let payloads = top_level(module)?;
        self.read_data(&payloads);
        let bodies = payloads.iter().filter_map(|payload| match payload {
            Payload::CodeSectionEntry(body) => Some(body),
            _ => None,
        });
        if bodies
            .clone()
            .map(|body| body.as_bytes().len())
            .sum::<usize>()
            > CODE_BYTES_MAX
        {
            return None;
        }
        let types = validate(module)?;
        let types = types.as_ref();
        let imported = types.function_count() - bodies.clone().count() as u32;
        let mut code = CodeSection::new();
        for (body, index) in bodies.zip(imported..) {
            let params = types[types.core_function_at(index)]
                .unwrap_func()
                .params()
                .len();
            code.raw(&self.function(module, body, params as u32)?);
        }
        code.function(&self.trace_function());
        let mut copy = Module::new();
        for payload in &payloads {
            let Some((id, range)) = payload.as_section() else {
                continue;
            };
            let original = module.get(indices(range))?;
            let data = match payload {
                // The type `() -> i32`.
                Payload::TypeSection(_) => appended(original, 1, &[0x60, 0, 1, 0x7f])?,
                Payload::FunctionSection(_) => {
                    appended(original, 1, &encoded(&[&types.core_type_count_in_module()]))?
                }
                Payload::MemorySection(_) => {
                    appended(original, 1, &encoded(&[&self.trace_memory()]))?
                }
                Payload::ExportSection(_) => {
                    let function =
                        encoded(&[&TRACE_FUNCTION, &ExportKind::Func, &types.function_count()]);
                    let memory = encoded(&[&TRACE_MEMORY, &ExportKind::Memory, &1_u32]);
                    appended(original, 2, &[function, memory].concat())?
                }
                Payload::CodeSectionStart { .. } => {
                    copy.section(&code);
                    continue;
                }
                _ => original.to_vec(),
            };
            copy.section(&RawSection { id, data: &data });
        }
        Some(copy.finish())
    }

    fn read_data(&mut self, payloads: &[Payload]) {
        let sections = payloads.iter().filter_map(|payload| match payload {
            Payload::DataSection(section) => Some(section.clone()),
            _ => None,
        });
        let mut left = DATA_BYTES_MAX;
        for segment in sections.flatten().flatten() {
            if let DataKind::Active { offset_expr, .. } = segment.kind
                && let Ok(Operator::I32Const { value }) = offset_expr.get_operators_reader().read()
            {
                let kept = &segment.data[..segment.data.len().min(left)];
                left -= kept.len();
                self.data.insert(value.into(), kept.to_vec());
            }
        }
    }

    /// The body with its probes, and two more locals that hold an operand while it is recorded.
    fn function(&mut self, module: &[u8], body: &FunctionBody, params: u32) -> Option<Vec<u8>> {
        let locals = body.get_locals_reader().ok()?.into_iter().flatten();
        let scratch = params + locals.map(|(count, _)| count).sum::<u32>();
        let operators = body.get_operators_reader().ok()?.into_iter_with_offsets();
        let operators: Vec<_> = operators.collect::<Result<_, _>>().ok()?;
        let declared = module.get(indices(body.range().start..operators.first()?.1))?;
        let mut out = appended(
            declared,
            2,
            &encoded(&[&1_u32, &ValType::I32, &1_u32, &ValType::I64]),
        )?;
        let mut block = self.count_block(&mut out);
        for ((operator, start), (next, end)) in operators.iter().zip(&operators[1..]) {
            if let Some(value) = constant(operator) {
                let usage = match operator {
                    Operator::I32Const { .. } if is_comparison(next) => {
                        let slot = self.allocate(8);
                        InstructionSink::new(&mut out)
                            .local_tee(scratch)
                            .i32_const(0)
                            .local_get(scratch)
                            .i64_extend_i32_s()
                            .i64_store(in_trace(slot));
                        ConstantUse::Compared(slot)
                    }
                    Operator::I64Const { .. } if is_comparison(next) => {
                        let slot = self.allocate(8);
                        InstructionSink::new(&mut out)
                            .local_tee(scratch + 1)
                            .i32_const(0)
                            .local_get(scratch + 1)
                            .i64_store(in_trace(slot));
                        ConstantUse::Compared(slot)
                    }
                    // A range check adds the negated lower bound.
                    Operator::I32Const { value: ..-64 } if matches!(next, Operator::I32Add) => {
                        ConstantUse::Arithmetic
                    }
                    Operator::I32Const { .. } if is_reduction(next) => ConstantUse::Arithmetic,
                    Operator::I64Const { .. }
                    | Operator::F32Const { .. }
                    | Operator::F64Const { .. } => ConstantUse::Arithmetic,
                    _ => ConstantUse::Other,
                };
                self.constants.push(CodeConstant {
                    value,
                    usage,
                    block,
                });
            }
            out.extend(module.get(indices(*start..*end))?);
            if starts_block(operator) && !matches!(next, Operator::End | Operator::Loop { .. }) {
                block = self.count_block(&mut out);
            }
        }
        InstructionSink::new(&mut out).end();
        Some(out)
    }

    fn count_block(&mut self, out: &mut Vec<u8>) -> usize {
        let counter = self.allocate(1);
        self.blocks.push(counter);
        InstructionSink::new(out)
            .i32_const(0)
            .i32_const(0)
            .i32_load8_u(in_trace(counter))
            .i32_const(1)
            .i32_add()
            .i32_store8(in_trace(counter));
        counter
    }

    fn allocate(&mut self, bytes: usize) -> usize {
        self.trace_bytes += bytes;
        self.trace_bytes - bytes
    }

    /// Returns the trace as the canonical ABI returns a list: the address of its address and length.
    fn trace_function(&self) -> Function {
        let header = (self.trace_bytes as i64) << 32 | HEADER_BYTES as i64;
        let mut function = Function::new([]);
        function
            .instructions()
            .i32_const(0)
            .i64_const(header)
            .i64_store(MemArg {
                offset: 0,
                ..in_trace(0)
            })
            .i32_const(0)
            .end();
        function
    }

    fn trace_memory(&self) -> MemoryType {
        let pages = (HEADER_BYTES + self.trace_bytes).div_ceil(64 * 1024) as u64;
        MemoryType {
            minimum: pages,
            maximum: Some(pages),
            memory64: false,
            shared: false,
            page_size_log2: None,
        }
    }
}

/// Lifts the trace function of a core instance, and exports it.
fn export_trace(component: &mut Vec<u8>, original: &Types, instance: u32) {
    let counts = original.as_ref();
    let mut aliases = ComponentAliasSection::new();
    for (kind, name) in [
        (ExportKind::Func, TRACE_FUNCTION),
        (ExportKind::Memory, TRACE_MEMORY),
    ] {
        aliases.alias(Alias::CoreInstanceExport {
            instance,
            kind,
            name,
        });
    }
    aliases.append_to_component(component);
    let list = counts.component_type_count();
    let mut types = ComponentTypeSection::new();
    types.defined_type().list(PrimitiveValType::U8);
    types
        .function()
        .params::<_, ComponentValType>([])
        .result(Some(ComponentValType::Type(list)));
    types.append_to_component(component);
    CanonicalFunctionSection::new()
        .lift(
            counts.function_count(),
            list + 1,
            [CanonicalOption::Memory(counts.memory_count())],
        )
        .append_to_component(component);
    ComponentExportSection::new()
        .export(
            TRACE_FUNCTION,
            ComponentExportKind::Func,
            counts.component_function_count(),
            None,
        )
        .append_to_component(component);
}

/// The payloads of a module or component, without those of what it contains.
fn top_level(bytes: &[u8]) -> Option<Vec<Payload<'_>>> {
    let (mut depth, mut payloads) = (0, Vec::new());
    for payload in Parser::new(0).parse_all(bytes) {
        match payload.ok()? {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::CustomSection(_) => {}
            payload if depth == 1 => payloads.push(payload),
            _ => {}
        }
    }
    Some(payloads)
}

fn validate(bytes: &[u8]) -> Option<Types> {
    Validator::new_with_features(ENGINE_FEATURES)
        .validate_all(bytes)
        .ok()
}

/// An encoded vector with `count` more items.
fn appended(vector: &[u8], count: u32, items: &[u8]) -> Option<Vec<u8>> {
    let mut reader = BinaryReader::new(vector, 0);
    let count = encoded(&[&(reader.read_var_u32().ok()? + count)]);
    Some([&count, &vector[reader.current_position()..], items].concat())
}

fn encoded(items: &[&dyn Encode]) -> Vec<u8> {
    let mut bytes = Vec::new();
    items.iter().for_each(|item| item.encode(&mut bytes));
    bytes
}

/// An upload has one memory for each module, so the trace is in the second.
fn in_trace(offset: usize) -> MemArg {
    MemArg {
        offset: (HEADER_BYTES + offset) as u64,
        align: 0,
        target: MemArgTarget::Memory(1),
        ordering: None,
    }
}

fn constant(operator: &Operator) -> Option<i64> {
    match *operator {
        Operator::I32Const { value } => Some(value.into()),
        Operator::I64Const { value } => Some(value),
        // The address of a string or a table is often folded into the load.
        Operator::I32Load8U { memarg }
        | Operator::I32Load { memarg }
        | Operator::I64Load { memarg }
            if memarg.offset >= 1_024 =>
        {
            Some(memarg.offset as i64)
        }
        Operator::F32Const { value } => Some(f32::from(value) as i64),
        Operator::F64Const { value } => Some(f64::from(value) as i64),
        _ => None,
    }
}

fn starts_block(operator: &Operator) -> bool {
    use Operator::{BrIf, Else, End, If, Loop};
    matches!(operator, If { .. } | Else | Loop { .. } | BrIf { .. } | End)
}

/// Compilers compare short strings with `xor`.
fn is_comparison(operator: &Operator) -> bool {
    use Operator::*;
    matches!(operator, I32Eq | I32Ne | I32Xor | I64Eq | I64Ne | I64Xor)
        || matches!(
            operator,
            I32LtS | I32LtU | I32GtS | I32GtU | I32LeS | I32LeU | I32GeS | I32GeU
        )
        || matches!(
            operator,
            I64LtS | I64LtU | I64GtS | I64GtU | I64LeS | I64LeU | I64GeS | I64GeU
        )
}

fn is_reduction(operator: &Operator) -> bool {
    use Operator::{I32And, I32DivS, I32DivU, I32RemS, I32RemU};
    matches!(operator, I32DivS | I32DivU | I32RemS | I32RemU | I32And)
}

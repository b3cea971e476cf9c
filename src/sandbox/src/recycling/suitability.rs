//! Decides from a component's bytes whether it runs on recycled memories or in Wasmtime's pool.
//!
//! It accepts the plain shape that linkers emit. Everything else stays in the pool, which is always correct.
//!
//! Invariant: a suitable component is within all limits of the pool, and starting it takes exactly `copy_fuel` more than there.

use super::RESIDENT_BYTES;
use super::mapping::PAGE_BYTES;
use wasmparser::{
    ComponentAlias, ComponentExternalKind, ComponentOuterAliasKind, ComponentTypeRef, ConstExpr,
    DataKind, ElementItems, ElementKind, Encoding, Instance, Operator, Parser, Payload, TableInit,
    TypeRef,
};

/// Too few to describe an instance that is larger than the pool allows.
const COMPONENT_BYTES_MAX: usize = 1024 * 1024;
/// The plugin's own, and those that tools add to connect its imports.
const MODULES_MAX: u32 = 4;
/// Every call copies and clears the data. This much still lies within the resident window.
const DATA_BYTES_MAX: usize = 64 * 1024;
/// Wasmtime always makes an image of data that spans less than 16 MiB, so the pool would not copy it too.
const MEMORY_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// Each becomes native code. Linkers emit two or three.
const DATA_SEGMENTS_MAX: u8 = 64;

/// The fuel that Wasmtime charges for copying the data into a recycled memory, or 0 if the component stays in the pool.
///
/// The plugin does not pay it, because the law check counts the fuel for starting (law 15).
pub(crate) fn copy_fuel(component: &[u8]) -> u8 {
    // One unit for the function that copies, and one for each segment's offset.
    data_segments(component).map_or(0, |segments| 1 + segments)
}

/// What was seen of one core module.
#[derive(Default)]
struct Module {
    memory_bytes: Option<u64>,
    table_elements: Option<u64>,
    data_segments: u8,
    data_bytes: usize,
    /// Wasmtime runs code to start it even in the pool, so copying its data would take no additional function.
    needs_startup: bool,
}

/// The number of data segments, if the component gains from recycled memories and behaves on them as in the pool.
fn data_segments(component: &[u8]) -> Option<u8> {
    require(component.len() <= COMPONENT_BYTES_MAX)?;
    let (mut depth, mut modules, mut instances) = (0, 0, 0);
    let mut segments = None;
    let mut module = None;
    let mut instantiated = Vec::new();
    for payload in Parser::new(0).parse_all(component) {
        match (payload.ok()?, &mut module) {
            (Payload::Version { encoding, .. }, _) => {
                depth += 1;
                if encoding == Encoding::Module {
                    modules += 1;
                    require(depth == 2 && modules <= MODULES_MAX)?;
                    module = Some(Module::default());
                }
            }
            (Payload::End(_), _) => {
                depth -= 1;
                if let Some(module) = module.take()
                    && module.memory_bytes.is_some()
                {
                    require(segments.replace(module.data_segments).is_none())?;
                    require(!module.needs_startup && module.data_bytes > 0)?;
                }
            }
            (payload, Some(module)) => module.add(payload)?,
            (Payload::InstanceSection(section), None) => {
                require(depth == 1)?;
                for instance in section {
                    if let Instance::Instantiate { module_index, .. } = instance.ok()? {
                        instances += 1;
                        require(instances <= MODULES_MAX)?;
                        instantiated.push(module_index);
                    }
                }
            }
            (payload, None) => require(!names_a_module(payload)?)?,
        }
    }
    instantiated.sort_unstable();
    segments.filter(|_| instantiated.into_iter().eq(0..modules))
}

impl Module {
    fn add(&mut self, payload: Payload) -> Option<()> {
        match payload {
            // Only a module with a data count may use `memory.init`.
            Payload::StartSection { .. } | Payload::DataCountSection { .. } => return None,
            Payload::ImportSection(section) => {
                for import in section.into_imports() {
                    self.needs_startup |= !matches!(import.ok()?.ty, TypeRef::Func(_));
                }
            }
            Payload::MemorySection(section) => {
                for memory in section {
                    let bytes = memory.ok()?.initial.checked_mul(PAGE_BYTES as u64)?;
                    require(self.memory_bytes.replace(bytes).is_none())?;
                    // The pool keeps all of a smaller memory.
                    require(bytes > RESIDENT_BYTES as u64)?;
                    require(bytes <= MEMORY_BYTES_MAX)?;
                }
            }
            Payload::TableSection(section) => {
                for table in section {
                    let table = table.ok()?;
                    require(self.table_elements.replace(table.ty.initial).is_none())?;
                    self.needs_startup |= !matches!(table.init, TableInit::RefNull);
                }
            }
            Payload::GlobalSection(section) => {
                for global in section {
                    self.needs_startup |= constant(&global.ok()?.init_expr).is_none();
                }
            }
            Payload::ElementSection(section) => {
                for element in section {
                    let element = element.ok()?;
                    self.needs_startup |= !match (element.kind, element.items) {
                        (
                            ElementKind::Active { offset_expr, .. },
                            ElementItems::Functions(functions),
                        ) => fits(&offset_expr, functions.count().into(), self.table_elements),
                        _ => false,
                    };
                }
            }
            Payload::DataSection(section) => {
                self.data_segments = section.count().try_into().ok()?;
                require(self.data_segments <= DATA_SEGMENTS_MAX)?;
                for segment in section {
                    let segment = segment.ok()?;
                    let DataKind::Active { offset_expr, .. } = segment.kind else {
                        return None;
                    };
                    let bytes = segment.data.len();
                    self.data_bytes += bytes;
                    require(fits(&offset_expr, bytes as u64, self.memory_bytes))?;
                    require(self.data_bytes <= DATA_BYTES_MAX)?;
                }
            }
            _ => {}
        }
        Some(())
    }
}

/// Whether a section of a component gives a module another index, under which it could be instantiated twice.
fn names_a_module(payload: Payload) -> Option<bool> {
    let mut is_named = false;
    match payload {
        Payload::ComponentImportSection(section) => {
            for import in section {
                is_named |= matches!(import.ok()?.ty, ComponentTypeRef::Module(_));
            }
        }
        Payload::ComponentExportSection(section) => {
            for export in section {
                is_named |= export.ok()?.kind == ComponentExternalKind::Module;
            }
        }
        Payload::ComponentAliasSection(section) => {
            for alias in section {
                is_named |= matches!(
                    alias.ok()?,
                    ComponentAlias::InstanceExport {
                        kind: ComponentExternalKind::Module,
                        ..
                    } | ComponentAlias::Outer {
                        kind: ComponentOuterAliasKind::CoreModule,
                        ..
                    }
                );
            }
        }
        _ => {}
    }
    Some(is_named)
}

/// Whether a segment has a constant offset, and lies within the module's own table or memory.
fn fits(offset: &ConstExpr, length: u64, size: Option<u64>) -> bool {
    constant(offset)
        .zip(size)
        .is_some_and(|(offset, size)| u64::from(offset) + length <= size)
}

/// The value of a lone `i32.const`.
fn constant(expression: &ConstExpr) -> Option<u32> {
    let mut operators = expression.get_operators_reader();
    match (operators.read().ok()?, operators.read().ok()?) {
        (Operator::I32Const { value }, Operator::End) => Some(value.cast_unsigned()),
        _ => None,
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

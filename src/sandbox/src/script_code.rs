//! Separates a packed script into the engine's code, which all scripts share, and the memory that is its own.
//!
//! The shared module is the engine with its memory imported. What remains of a script is a component that defines the memory and
//! imports that module, so compiling it takes milliseconds. Only native code is made this way: the stored plugin stays whole.
//!
//! Invariant: the two parts give the bytes and the fuel of the whole plugin (invariant 7).

use crate::offsets::indices;
use rejoin_core::names::Digest;
use sha2::{Digest as _, Sha256};
use std::convert::Infallible;
use std::sync::LazyLock;
use wasm_encoder::reencode::{self, Reencode, ReencodeComponent, RoundtripReencoder};
use wasm_encoder::{
    Component, ComponentImportSection, ComponentTypeRef, CoreTypeSection, EntityType, ExportKind,
    ExportSection, ImportSection, InstanceSection, MemoryType, Module, ModuleArg, ModuleSection,
    ModuleType, RawSection, SectionId,
};
use wasmparser::{
    CompositeInnerType, DataKind, Export, ExternalKind, FuncType, Import, Instance, Operator,
    Parser, Payload, TypeRef,
};

pub(crate) const ENGINE: &[u8] = include_bytes!("../script/engine.wasm");
/// The names under which the shared module imports its memory.
pub(crate) const MEMORY_IMPORT: (&str, &str) = ("script", "memory");

pub(crate) static SHARED: LazyLock<SharedEngine> =
    LazyLock::new(|| SharedEngine::new().expect("the embedded engine is a valid module"));

/// The engine without its memory.
pub(crate) struct SharedEngine {
    /// A core module.
    pub code: Vec<u8>,
    pub digest: Digest,
    /// The name under which a script imports it. Native code that was made for another engine then fails to link.
    pub import_name: String,
    pub parts: Parts<'static>,
}

/// A core module, sorted by what scripts have in common.
#[derive(Default)]
pub(crate) struct Parts<'a> {
    /// The sections that are the same in every script.
    common: Vec<(u8, &'a [u8])>,
    /// The sections of the memory and its data.
    own: Vec<(u8, &'a [u8])>,
    exports: Vec<Export<'a>>,
    imports: Vec<Import<'a>>,
    types: Vec<FuncType>,
    /// The index of each function's type.
    functions: Vec<u32>,
    pub pages: u64,
    /// Each segment with its address.
    pub data: Vec<(usize, &'a [u8])>,
}

impl SharedEngine {
    fn new() -> Option<Self> {
        let parts = Parts::parse(ENGINE)?;
        let mut module = Module::new();
        for (id, data) in &parts.common {
            if *id == SectionId::Import as u8 {
                let mut imports = ImportSection::new();
                for import in &parts.imports {
                    let ty = RoundtripReencoder.entity_type(import.ty).ok()?;
                    imports.import(import.module, import.name, ty);
                }
                imports.import(MEMORY_IMPORT.0, MEMORY_IMPORT.1, parts.memory_type());
                module.section(&imports);
                continue;
            }
            // Exports come right before the elements.
            if *id == SectionId::Element as u8 {
                let mut exports = ExportSection::new();
                for export in &parts.exports {
                    let kind = RoundtripReencoder.export_kind(export.kind).ok()?;
                    exports.export(export.name, kind, export.index);
                }
                module.section(&exports);
            }
            module.section(&RawSection { id: *id, data });
        }
        let code = module.finish();
        let digest = Digest(Sha256::digest(&code).into());
        Some(Self {
            code,
            digest,
            import_name: format!("script-engine-x{digest}"),
            parts,
        })
    }

    /// A plugin's component without the engine's code. `None` unless the plugin is a script that was packed with this engine.
    pub fn remainder(&self, plugin: &[u8], component: &[u8]) -> Option<Vec<u8>> {
        let script = Parts::parse(plugin)?;
        let is_known = |export| self.parts.exports.contains(export);
        if script.common != self.parts.common
            || script.pages < self.parts.pages
            || !script.exports.iter().all(is_known)
        {
            return None;
        }
        let mut remainder = Component::new();
        let mut types = CoreTypeSection::new();
        types.ty().module(&self.parts.module_type(&script.exports)?);
        remainder.section(&types);
        let mut imports = ComponentImportSection::new();
        imports.import(self.import_name.as_str(), ComponentTypeRef::Module(0));
        remainder.section(&imports);
        remainder.section(&ModuleSection(&script.memory_module()));
        let no_arguments: [(&str, ModuleArg); 0] = [];
        remainder.section(InstanceSection::new().instantiate(MEMORY_MODULE, no_arguments));
        let mut relinker = Relinker {
            main: main_module(component)?,
            modules_seen: 0,
        };
        relinker
            .parse_component(&mut remainder, Parser::new(0), component)
            .ok()?;
        Some(remainder.finish())
    }
}

impl<'a> Parts<'a> {
    /// `None` for a component, and for a module that is laid out unlike the engine.
    fn parse(module: &'a [u8]) -> Option<Self> {
        if !Parser::is_core_wasm(module) {
            return None;
        }
        let mut parts = Self::default();
        for payload in Parser::new(0).parse_all(module) {
            let payload = payload.ok()?;
            let Some((id, range)) = payload.as_section() else {
                continue;
            };
            let section = (id, module.get(indices(range))?);
            match payload {
                Payload::CustomSection(_) | Payload::DataCountSection { .. } => {}
                Payload::ExportSection(all) => {
                    parts.exports = all.into_iter().collect::<Result<_, _>>().ok()?;
                }
                Payload::MemorySection(all) => {
                    parts.pages = all.into_iter().next()?.ok()?.initial;
                    parts.own.push(section);
                }
                Payload::DataSection(all) => {
                    for segment in all {
                        let segment = segment.ok()?;
                        parts.data.push((address(&segment.kind)?, segment.data));
                    }
                    parts.own.push(section);
                }
                other => {
                    parts.read_signatures(other)?;
                    parts.common.push(section);
                }
            }
        }
        Some(parts)
    }

    fn read_signatures(&mut self, payload: Payload<'a>) -> Option<()> {
        match payload {
            Payload::TypeSection(groups) => {
                for group in groups {
                    for ty in group.ok()?.into_types() {
                        let CompositeInnerType::Func(ty) = ty.composite_type.inner else {
                            return None;
                        };
                        self.types.push(ty);
                    }
                }
            }
            Payload::ImportSection(all) => {
                for import in all.into_imports() {
                    let import = import.ok()?;
                    let TypeRef::Func(ty) = import.ty else {
                        return None;
                    };
                    self.functions.push(ty);
                    self.imports.push(import);
                }
            }
            Payload::FunctionSection(all) => {
                for ty in all {
                    self.functions.push(ty.ok()?);
                }
            }
            _ => {}
        }
        Some(())
    }

    fn memory_type(&self) -> EntityType {
        EntityType::Memory(MemoryType {
            minimum: self.pages,
            maximum: None,
            memory64: false,
            shared: false,
            page_size_log2: None,
        })
    }

    /// The type of the shared module, as far as a script with these exports uses it.
    fn module_type(&self, exports: &[Export]) -> Option<ModuleType> {
        let mut module = ModuleType::new();
        let declare = |module: &mut ModuleType, function: usize| {
            let ty = self.types.get(*self.functions.get(function)? as usize)?;
            let index = module.type_count();
            let ty = RoundtripReencoder.func_type(ty.clone()).ok()?;
            module.ty().func_type(&ty);
            Some(EntityType::Function(index))
        };
        for (function, import) in self.imports.iter().enumerate() {
            let ty = declare(&mut module, function)?;
            module.import(import.module, import.name, ty);
        }
        module.import(MEMORY_IMPORT.0, MEMORY_IMPORT.1, self.memory_type());
        for export in exports {
            let ty = match export.kind {
                ExternalKind::Memory => self.memory_type(),
                _ => declare(&mut module, export.index as usize)?,
            };
            module.export(export.name, ty);
        }
        Some(module)
    }

    /// A module of the memory alone. Wasmtime maps its data copy-on-write, as it would that of the whole plugin.
    fn memory_module(&self) -> Module {
        let mut module = Module::new();
        for (id, data) in &self.own {
            module.section(&RawSection { id: *id, data });
            if *id == SectionId::Memory as u8 {
                module.section(ExportSection::new().export(MEMORY_IMPORT.1, ExportKind::Memory, 0));
            }
        }
        module
    }
}

/// Where a data segment lies, if that is a constant.
fn address(kind: &DataKind) -> Option<usize> {
    let DataKind::Active { offset_expr, .. } = kind else {
        return None;
    };
    let mut operators = offset_expr.get_operators_reader();
    match (operators.read().ok()?, operators.read().ok()?) {
        (Operator::I32Const { value }, Operator::End) => usize::try_from(value).ok(),
        _ => None,
    }
}

/// The index of the plugin among the modules of its component. The others are small adapters.
fn main_module(component: &[u8]) -> Option<u32> {
    let payloads = Parser::new(0).parse_all(component).map_while(Result::ok);
    let lengths = payloads.filter_map(|payload| match payload {
        Payload::ModuleSection {
            unchecked_range, ..
        } => Some(indices(unchecked_range).len()),
        _ => None,
    });
    lengths.zip(0..).max().map(|(_, index)| index)
}

/// The indexes of what the remainder declares before anything else.
const SHARED_MODULE: u32 = 0;
const MEMORY_MODULE: u32 = 1;
const MEMORY_INSTANCE: u32 = 0;

/// Copies a component that `inspection` has wrapped, with the shared module in place of the main one.
///
/// Such a component has no core types, and its nested components have no modules.
struct Relinker {
    main: u32,
    modules_seen: u32,
}

impl Reencode for Relinker {
    type Error = Infallible;
}

impl ReencodeComponent for Relinker {
    fn module_index(&mut self, index: u32) -> u32 {
        if index == self.main {
            SHARED_MODULE
        } else {
            MEMORY_MODULE + index + u32::from(index < self.main)
        }
    }

    fn instance_index(&mut self, index: u32) -> u32 {
        MEMORY_INSTANCE + 1 + index
    }

    fn parse_component_submodule(
        &mut self,
        component: &mut Component,
        _: Parser,
        data: &[u8],
    ) -> Result<(), reencode::Error> {
        if self.modules_seen != self.main {
            let id = wasm_encoder::ComponentSectionId::CoreModule.into();
            component.section(&RawSection { id, data });
        }
        self.modules_seen += 1;
        Ok(())
    }

    fn parse_component_custom_section(
        &mut self,
        _: &mut Component,
        _: wasmparser::CustomSectionReader<'_>,
    ) -> Result<(), reencode::Error> {
        Ok(())
    }

    fn parse_instance(
        &mut self,
        instances: &mut InstanceSection,
        instance: Instance<'_>,
    ) -> Result<(), reencode::Error> {
        match instance {
            Instance::Instantiate { module_index, args } if module_index == self.main => {
                let mut arguments = vec![(MEMORY_IMPORT.0, ModuleArg::Instance(MEMORY_INSTANCE))];
                for argument in &args {
                    let index = self.instance_index(argument.index);
                    arguments.push((argument.name, ModuleArg::Instance(index)));
                }
                instances.instantiate(SHARED_MODULE, arguments);
                Ok(())
            }
            other => reencode::component_utils::parse_instance(self, instances, other),
        }
    }
}

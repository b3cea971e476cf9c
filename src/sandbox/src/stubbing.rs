//! Defines the functions that a Rust library imports from a browser, so that its core module imports only the contract.
//!
//! Random bytes come from a fixed sequence, the clock stands at 1970, and the rest of wasm-bindgen's imports trap. The
//! exports that exist for wasm-bindgen's tool are dropped, with the code that only they reach. Build tools call this; a node
//! does not. `plugins/wrap` includes this file, so it uses nothing else of this crate.
//!
//! Invariant: the same module gives the same bytes, and a module without such imports is returned as it is.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use wasm_encoder::reencode::{Error, Reencode};
use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, ElementSection, ExportSection, Function, FunctionSection,
    GlobalSection, GlobalType, ImportSection, InstructionSink, MemArg, MemArgTarget, Module,
    NameMap, NameSection, RawSection, StartSection,
};
use wasmparser::ValType::{F64, I32};
use wasmparser::{
    Export, ExternalKind, FuncType, FunctionBody, Import, KnownCustom, Name, Parser, Payload,
    TypeRef,
};

/// Returns the module with stubs in place of its imports from a browser. A component is returned as it is.
pub fn stub_imports(module: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    if !Parser::is_core_wasm(module) {
        return Ok(Cow::Borrowed(module));
    }
    let parsed = ParsedModule::new(module)?;
    if parsed.functions.iter().all(|each| each.stub().is_none()) {
        return Ok(Cow::Borrowed(module));
    }
    parsed.rewrite(module).map(Cow::Owned)
}

/// What stands in for an import.
#[derive(Clone, Copy)]
enum Stub {
    /// Fills the buffer in its two parameters. For getrandom it also returns 0, which means success.
    RandomBytes {
        returns_status: bool,
    },
    RandomFraction,
    Clock,
    Trap,
}

impl Stub {
    fn for_import(import: &Import, signature: &FuncType) -> Option<Self> {
        let is_bindgen = import.module.starts_with("__wbindgen_");
        // wasm-bindgen calls the import of a JavaScript function `__wbg_NAME_HASH`.
        let name = import
            .name
            .strip_prefix("__wbg_")
            .and_then(|rest| rest.rsplit_once('_'))
            .map_or(import.name, |(name, _)| name);
        if !is_bindgen && import.module != "env" {
            return None;
        }
        match (name, signature.params(), signature.results()) {
            ("__getrandom_custom" | "__getrandom_v03_custom", [I32, I32], [I32]) => {
                Some(Self::RandomBytes {
                    returns_status: true,
                })
            }
            _ if !is_bindgen => None,
            ("getRandomValues", [I32, I32], []) => Some(Self::RandomBytes {
                returns_status: false,
            }),
            ("random", [], [F64]) => Some(Self::RandomFraction),
            ("now", [], [F64]) => Some(Self::Clock),
            _ => Some(Self::Trap),
        }
    }

    /// `state` is the global that holds the position in the random sequence.
    fn body(self, state: u32) -> Function {
        let mut function = Function::new([]);
        let mut code = function.instructions();
        match self {
            Self::RandomBytes { returns_status } => {
                fill_buffer(&mut code, state);
                if returns_status {
                    code.i32_const(0);
                }
            }
            Self::RandomFraction => {
                next_random(&mut code, state, 53);
                code.f64_convert_i64_u()
                    .f64_const(((1_u64 << 53) as f64).into())
                    .f64_div();
            }
            Self::Clock => {
                code.f64_const(0.0.into());
            }
            Self::Trap => {
                code.unreachable();
            }
        }
        code.end();
        function
    }
}

fn fill_buffer(code: &mut InstructionSink, state: u32) {
    const ADDRESS: u32 = 0;
    const LENGTH: u32 = 1;
    code.block(BlockType::Empty).loop_(BlockType::Empty);
    code.local_get(LENGTH).i32_eqz().br_if(1);
    code.local_get(LENGTH).i32_const(1).i32_sub();
    code.local_tee(LENGTH).local_get(ADDRESS).i32_add();
    next_random(code, state, 8);
    code.i64_store8(MemArg {
        offset: 0,
        align: 0,
        target: MemArgTarget::Memory(0),
        ordering: None,
    });
    code.br(0).end().end();
}

/// The top bits of Knuth's linear congruential generator. Zeros would not do: a library may draw until two numbers differ.
fn next_random(code: &mut InstructionSink, state: u32, bits: i64) {
    code.global_get(state)
        .i64_const(6_364_136_223_846_793_005)
        .i64_mul()
        .i64_const(1_442_695_040_888_963_407)
        .i64_add()
        .global_set(state);
    code.global_get(state).i64_const(64 - bits).i64_shr_u();
}

struct ModuleFunction<'a> {
    type_index: u32,
    origin: Origin<'a>,
}

enum Origin<'a> {
    Imported(Import<'a>),
    Stubbed(&'a str, Stub),
    Defined(FunctionBody<'a>),
}

impl ModuleFunction<'_> {
    fn stub(&self) -> Option<(&str, Stub)> {
        match self.origin {
            Origin::Stubbed(name, stub) => Some((name, stub)),
            _ => None,
        }
    }
}

#[derive(Default)]
struct ParsedModule<'a> {
    payloads: Vec<Payload<'a>>,
    /// By their index.
    functions: Vec<ModuleFunction<'a>>,
    /// Memories, tables and globals.
    other_imports: Vec<Import<'a>>,
    /// Those that stay.
    exports: Vec<Export<'a>>,
}

impl<'a> ParsedModule<'a> {
    fn new(module: &'a [u8]) -> Result<Self, Error> {
        let mut parsed = Self::default();
        let mut signatures = Vec::new();
        let mut declared = Vec::new().into_iter();
        for payload in Parser::new(0).parse_all(module) {
            let payload = payload?;
            match &payload {
                Payload::TypeSection(section) => {
                    signatures = section
                        .clone()
                        .into_iter_err_on_gc_types()
                        .collect::<Result<_, _>>()?;
                }
                Payload::ImportSection(section) => {
                    for import in section.clone().into_imports() {
                        parsed.add_import(import?, &signatures);
                    }
                }
                Payload::FunctionSection(section) => {
                    let types: Vec<u32> = section.clone().into_iter().collect::<Result<_, _>>()?;
                    declared = types.into_iter();
                }
                Payload::ExportSection(section) => {
                    parsed.exports = section.clone().into_iter().collect::<Result<_, _>>()?;
                    parsed.exports.retain(is_needed);
                }
                Payload::CodeSectionEntry(body) => parsed.functions.push(ModuleFunction {
                    type_index: declared.next().ok_or(Error::InvalidCodeSectionSize)?,
                    origin: Origin::Defined(body.clone()),
                }),
                _ => {}
            }
            parsed.payloads.push(payload);
        }
        Ok(parsed)
    }

    fn add_import(&mut self, import: Import<'a>, signatures: &[FuncType]) {
        let TypeRef::Func(type_index) = import.ty else {
            self.other_imports.push(import);
            return;
        };
        let origin = signatures
            .get(type_index as usize)
            .and_then(|signature| Stub::for_import(&import, signature))
            .map_or(Origin::Imported(import), |stub| {
                Origin::Stubbed(import.name, stub)
            });
        self.functions.push(ModuleFunction { type_index, origin });
    }

    /// The functions that can still be called, by their old index and in their new order: imports first.
    fn reachable(&self) -> Result<Vec<(u32, &ModuleFunction<'a>)>, Error> {
        let mut pending = References::default();
        for export in &self.exports {
            pending.parse_export(&mut ExportSection::new(), *export)?;
        }
        for payload in &self.payloads {
            match payload {
                Payload::StartSection { func, .. } => pending.0.push(*func),
                Payload::ElementSection(section) => {
                    pending.parse_element_section(&mut ElementSection::new(), section.clone())?;
                }
                Payload::GlobalSection(section) => {
                    pending.parse_global_section(&mut GlobalSection::new(), section.clone())?;
                }
                _ => {}
            }
        }
        let mut reached = BTreeSet::new();
        while let Some(index) = pending.0.pop() {
            let origin = self.functions.get(index as usize).map(|each| &each.origin);
            if reached.insert(index)
                && let Some(Origin::Defined(body)) = origin
            {
                pending.parse_function_body(&mut CodeSection::new(), body.clone())?;
            }
        }
        let mut kept: Vec<_> = (0..).zip(&self.functions).collect();
        kept.retain(|(index, _)| reached.contains(index));
        kept.sort_by_key(|(_, function)| !matches!(function.origin, Origin::Imported(_)));
        Ok(kept)
    }

    fn rewrite(&self, module: &[u8]) -> Result<Vec<u8>, Error> {
        let kept = self.reachable()?;
        let mut indices = Renumbering(kept.iter().map(|(old, _)| *old).zip(0..).collect());
        let (globals, random_state) = self.globals(&mut indices)?;

        let mut imports = ImportSection::new();
        let mut functions = FunctionSection::new();
        let mut code = CodeSection::new();
        for import in &self.other_imports {
            indices.parse_import(&mut imports, *import)?;
        }
        for (_, function) in &kept {
            match &function.origin {
                Origin::Imported(import) => indices.parse_import(&mut imports, *import)?,
                Origin::Stubbed(_, stub) => {
                    functions.function(function.type_index);
                    code.function(&stub.body(random_state));
                }
                Origin::Defined(body) => {
                    functions.function(function.type_index);
                    indices.parse_function_body(&mut code, body.clone())?;
                }
            }
        }
        let mut exports = ExportSection::new();
        for export in &self.exports {
            indices.parse_export(&mut exports, *export)?;
        }

        let mut out = Module::new();
        for payload in &self.payloads {
            match payload {
                Payload::ImportSection(_) => out.section(&imports),
                Payload::FunctionSection(_) => out.section(&functions),
                // The module may have had no section of globals. It belongs right before the exports.
                Payload::GlobalSection(_) => continue,
                Payload::ExportSection(_) => out.section(&globals).section(&exports),
                Payload::StartSection { func, .. } => out.section(&StartSection {
                    function_index: indices.function_index(*func)?,
                }),
                Payload::ElementSection(section) => {
                    let mut elements = ElementSection::new();
                    indices.parse_element_section(&mut elements, section.clone())?;
                    out.section(&elements)
                }
                Payload::CodeSectionStart { .. } => out.section(&code),
                // The others are wasm-bindgen's, or hold indices and offsets that no longer apply.
                Payload::CustomSection(section)
                    if !section.name().starts_with("component-type") =>
                {
                    continue;
                }
                _ => match payload.as_section() {
                    Some((id, range)) => out.section(&RawSection {
                        id,
                        data: module
                            .get(range.start as usize..range.end as usize)
                            .ok_or(Error::InvalidCodeSectionSize)?,
                    }),
                    None => continue,
                },
            };
        }
        out.section(&self.names(&kept));
        Ok(out.finish())
    }

    /// The module's globals and one more for the random sequence, with its index.
    fn globals(&self, indices: &mut Renumbering) -> Result<(GlobalSection, u32), Error> {
        let mut globals = GlobalSection::new();
        for payload in &self.payloads {
            if let Payload::GlobalSection(section) = payload {
                indices.parse_global_section(&mut globals, section.clone())?;
            }
        }
        let is_global = |import: &&Import| matches!(import.ty, TypeRef::Global(_));
        let index = self.other_imports.iter().filter(is_global).count() as u32 + globals.len();
        let state = GlobalType {
            val_type: wasm_encoder::ValType::I64,
            mutable: true,
            shared: false,
        };
        globals.global(state, &ConstExpr::i64_const(0));
        Ok((globals, index))
    }

    /// A stub is named after its import, so that the backtrace of a trap shows what the library asked for.
    fn names(&self, kept: &[(u32, &ModuleFunction)]) -> NameSection {
        let mut old_names = BTreeMap::new();
        for payload in &self.payloads {
            if let Payload::CustomSection(section) = payload
                && let KnownCustom::Name(subsections) = section.as_known()
            {
                for subsection in subsections.map_while(Result::ok) {
                    if let Name::Function(names) = subsection {
                        let names = names.into_iter().map_while(Result::ok);
                        old_names.extend(names.map(|naming| (naming.index, naming.name)));
                    }
                }
            }
        }
        let mut names = NameMap::new();
        for (new, (old, function)) in (0..).zip(kept) {
            let import = function.stub().map(|(name, _)| name);
            if let Some(name) = import.or(old_names.get(old).copied()) {
                names.append(new, name);
            }
        }
        let mut section = NameSection::new();
        section.functions(&names);
        section
    }
}

/// A library's own `#[wasm_bindgen]` functions may have any name, so what stays is listed instead of what goes.
fn is_needed(export: &Export) -> bool {
    export.kind != ExternalKind::Func
        || ["rejoin:", "cm32p2", "cabi_", "_initialize"]
            .iter()
            .any(|prefix| export.name.starts_with(prefix))
}

/// Collects every function index in what it encodes.
#[derive(Default)]
struct References(Vec<u32>);

impl Reencode for References {
    type Error = Infallible;

    fn function_index(&mut self, index: u32) -> Result<u32, Error> {
        self.0.push(index);
        Ok(index)
    }
}

/// Function indices, from old to new.
struct Renumbering(BTreeMap<u32, u32>);

impl Reencode for Renumbering {
    type Error = Infallible;

    /// An index that the module does not define stays undefined, for validation to refuse.
    fn function_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.0.get(&index).copied().unwrap_or(u32::MAX))
    }
}

//! What a Rust library gets in place of a browser's functions, run in an engine that provides no imports.

use rejoin_sandbox::stubbing::stub_imports;
use std::collections::BTreeSet;
use wasmtime::{Engine, Instance, Module, Store, WasmResults};

const LIBRARY: &str = r#"(module
  (import "__wbindgen_placeholder__" "__wbindgen_describe" (func $describe (param i32)))
  (import "env" "__getrandom_custom" (func $getrandom-2 (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "sched_yield" (func $unreached (result i32)))
  (import "env" "__getrandom_v03_custom" (func $getrandom-3 (param i32 i32) (result i32)))
  (import "__wbindgen_placeholder__" "__wbg_now_0123456789abcdef" (func $now (result f64)))
  (import "__wbindgen_placeholder__" "__wbg_random_0123456789abcdef" (func $random (result f64)))
  (import "__wbindgen_placeholder__" "__wbg_fetch_0123456789abcdef" (func $fetch))
  (memory (export "memory") 1)
  (table 1 funcref)
  (elem (i32.const 0) $seven)
  (func (export "__wbindgen_describe_leftover") (call $describe (call $unreached)))
  (func $seven (result i32) (i32.const 7))
  (func (export "rejoin:indirect") (result i32) (call_indirect (result i32) (i32.const 0)))
  (func (export "rejoin:fill") (result i32)
    (i32.or (call $getrandom-2 (i32.const 1) (i32.const 16)) (call $getrandom-3 (i32.const 17) (i32.const 16))))
  (func (export "rejoin:now") (result f64) (call $now))
  (func (export "rejoin:random") (result f64) (call $random))
  (func (export "rejoin:fetch") (call $fetch)))"#;

struct Stubbed {
    store: Store<()>,
    instance: Instance,
}

impl Stubbed {
    fn new() -> Self {
        let module = wat::parse_str(LIBRARY).expect("it is well formed");
        let module = stub_imports(&module).expect("it can be read");
        let engine = Engine::default();
        let module = Module::new(&engine, module).expect("it is valid");
        let mut store = Store::new(&engine, ());
        let instance = Instance::new(&mut store, &module, &[]).expect("it imports nothing");
        Self { store, instance }
    }

    fn call<T: WasmResults>(&mut self, name: &str) -> wasmtime::Result<T> {
        let function = self
            .instance
            .get_typed_func::<(), T>(&mut self.store, name)?;
        function.call(&mut self.store, ())
    }

    /// The two buffers that getrandom fills, with the byte on either side.
    fn random_bytes(&mut self) -> Vec<u8> {
        assert_eq!(self.call::<i32>("rejoin:fill").expect("it returns"), 0);
        let memory = self.instance.get_memory(&mut self.store, "memory");
        memory.expect("it is exported").data(&self.store)[..34].to_vec()
    }
}

#[test]
fn random_bytes_vary_within_an_instance_but_not_between_instances() {
    let mut library = Stubbed::new();
    let first = library.random_bytes();
    assert_eq!([first[0], first[33]], [0, 0]);
    assert!(BTreeSet::from_iter(&first).len() > 24, "{first:?}");
    assert_ne!(library.random_bytes(), first);
    assert_eq!(Stubbed::new().random_bytes(), first);
    for _ in 0..100 {
        let fraction: f64 = library.call("rejoin:random").expect("it returns");
        assert!(0.0 < fraction && fraction < 1.0, "{fraction}");
    }
}

#[test]
fn clock_stands_at_zero_and_other_imports_trap_by_name() {
    let mut library = Stubbed::new();
    assert_eq!(library.call::<f64>("rejoin:now").expect("it returns"), 0.0);
    let trap = library.call::<()>("rejoin:fetch").expect_err("it traps");
    assert!(format!("{trap:?}").contains("__wbg_fetch"), "{trap:?}");
}

#[test]
fn leftovers_are_dropped_but_functions_of_the_table_stay() {
    let mut library = Stubbed::new();
    let leftover = library
        .instance
        .get_export(&mut library.store, "__wbindgen_describe_leftover");
    assert!(leftover.is_none());
    assert_eq!(
        library.call::<i32>("rejoin:indirect").expect("it returns"),
        7
    );
}

#[test]
fn module_without_such_imports_keeps_its_bytes() {
    let text = r#"(module (import "env" "now" (func (result f64))) (func (export "unused")))"#;
    let module = wat::parse_str(text).expect("it is well formed");
    assert_eq!(
        stub_imports(&module).expect("it can be read").to_vec(),
        module
    );
}

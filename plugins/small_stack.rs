//! The build script that gives a plugin a small stack. A node keeps the first 256 KiB of a memory resident between calls, and with
//! the default stack of 1 MiB, each call would fault its data and heap in again.

fn main() {
    if std::env::var("CARGO_CFG_TARGET_FAMILY").is_ok_and(|family| family == "wasm") {
        // `rustc-link-arg-examples` would skip the types, which are examples but not executables.
        println!("cargo::rustc-link-arg=-zstack-size=131072");
    }
}

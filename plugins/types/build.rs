//! Gives the plugins a small stack. The server resets an instance's memory after every write, and the default is 1 MiB.

fn main() {
    if std::env::var("CARGO_CFG_TARGET_FAMILY").is_ok_and(|family| family == "wasm") {
        // `rustc-link-arg-examples` would skip the types, which are examples but not executables.
        println!("cargo::rustc-link-arg=-zstack-size=131072");
    }
}

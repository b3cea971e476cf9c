//! Gives the plugins a small stack. The server resets an instance's memory after every write, and the default is 1 MiB.

fn main() {
    if std::env::var("CARGO_CFG_TARGET_FAMILY").is_ok_and(|family| family == "wasm") {
        println!("cargo::rustc-link-arg-examples=-zstack-size=131072");
    }
}

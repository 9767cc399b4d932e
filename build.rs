//! Links debug builds at a fixed address. The tests start the binary thousands of times, and relocating it would take
//! half of each start. A Cargo profile cannot say this.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is_debug = env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    if is_debug && env::var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu")) {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}

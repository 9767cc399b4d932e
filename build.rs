//! Passes options to the linker of the `tidemark` binary, if it knows them. A Cargo profile cannot.

use std::env;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let option = if env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some() {
        // The tests start the binary thousands of times, and relocating it takes most of each start.
        "-no-pie"
    } else {
        // Many crates compile the same generic function. This keeps one copy.
        "-Wl,--icf=all"
    };
    let is_glibc = env::var("CARGO_CFG_TARGET_ENV").is_ok_and(|name| name == "gnu");
    if is_glibc && links_with(option) == Some(true) {
        println!("cargo::rustc-link-arg-bins={option}");
    }
}

/// Whether an empty program links for the target with `option`.
fn links_with(option: &str) -> Option<bool> {
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg("--target").arg(env::var_os("TARGET")?);
    rustc.arg("-o").arg(Path::new(&env::var_os("OUT_DIR")?).join("probe"));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(env::var("CARGO_ENCODED_RUSTFLAGS").ok()?.split('\x1f').filter(|flag| !flag.is_empty()));
    rustc.args([&format!("-Clink-arg={option}"), "-"]);
    let mut child = rustc.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().ok()?;
    child.stdin.take()?.write_all(b"fn main() {}").ok()?;
    Some(child.wait().ok()?.success())
}

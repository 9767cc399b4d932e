//! Linker flags for the binary, which a Cargo profile cannot set.

use std::env;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// Merge identical functions, and store relocations compactly. Together they save a fourteenth of the binary.
const SIZE_FLAGS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let variable = |name| env::var(name).unwrap_or_default();
    if !variable("TARGET").ends_with("-linux-gnu") {
        return;
    }
    if variable("PROFILE") == "debug" {
        // The tests start the binary thousands of times, and relocating it would take half of each start.
        println!("cargo::rustc-link-arg-bins=-no-pie");
    } else if variable("TARGET") == variable("HOST") && variable("DEBUG") == "false" {
        // Not with debug information: a profile would name the wrong one of two merged functions.
        for flag in SIZE_FLAGS.into_iter().filter(|flag| is_supported(flag).unwrap_or(false)) {
            println!("cargo::rustc-link-arg-bins={flag}");
        }
    }
}

/// Whether an empty program links with `flag` and runs. GNU ld cannot merge, and compact relocations need glibc 2.36.
fn is_supported(flag: &str) -> Option<bool> {
    let program = PathBuf::from(env::var_os("OUT_DIR")?).join("probe");
    let source = program.with_extension("rs");
    fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(&source).arg("-o").arg(&program).arg(format!("-Clink-arg={flag}"));
    rustc.args(env::var("CARGO_ENCODED_RUSTFLAGS").ok()?.split('\x1f').filter(|flag| !flag.is_empty()));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    Some(rustc.output().ok()?.status.success() && Command::new(program).output().ok()?.status.success())
}

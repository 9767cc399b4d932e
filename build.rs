//! Lists the pages of the manual that the binary contains, and sets linker flags, which a Cargo profile cannot.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// What `docs/` has for contributors. `packaging/build` leaves out the same.
const INTERNALS: [&str; 4] = ["internals", "decisions", "ARCHITECTURE.md", "testing.md"];

/// Merge identical functions, and store relocations compactly. Together they save a fourteenth of the binary.
const SIZE_FLAGS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=docs");
    let mut pages =
        vec![page("changelog", "CHANGELOG.md"), page("alerts.yml", "packaging/prometheus/alerts.yml")];
    list_pages(Path::new("docs"), &mut pages)?;
    pages.sort();
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?);
    fs::write(out_dir.join("manual.rs"), format!("[{}]", pages.join(",\n")))?;
    set_linker_flags();
    Ok(())
}

/// An item of `PAGES` in `src/cli/manual.rs`.
fn page(name: &str, path: &str) -> String {
    format!("({name:?}, include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/\", {path:?})))")
}

fn list_pages(dir: &Path, pages: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if INTERNALS.iter().any(|name| path.ends_with(name)) {
            continue;
        }
        let text = path.to_string_lossy();
        if path.is_dir() {
            list_pages(&path, pages)?;
        } else if let Some(name) = text.strip_prefix("docs/").and_then(|rest| rest.strip_suffix(".md")) {
            pages.push(page(name, &text));
        }
    }
    Ok(())
}

fn set_linker_flags() {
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

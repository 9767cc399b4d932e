//! The programs under test. Cargo builds them on first use, so they are never older than their source.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

/// Names a binary to test instead, such as that of a release.
const BINARY_VARIABLE: &str = "TIDEMARK_TEST_BINARY";

/// Whether the binary is optimized. It has the profile of these tests.
pub const IS_OPTIMIZED: bool = !cfg!(debug_assertions);

/// A failure is kept too, so that a source that does not compile is built once and not for each test.
static TIDEMARK: LazyLock<Result<PathBuf, String>> =
    LazyLock::new(|| match std::env::var_os(BINARY_VARIABLE) {
        Some(path) => {
            repository().join(path).canonicalize().map_err(|error| format!("{BINARY_VARIABLE}: {error}"))
        }
        None => build(&["--package", "tidemark", "--bin", "tidemark"]),
    });

/// The top directory of the checkout.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

/// The path of the `tidemark` binary.
pub fn tidemark_path() -> &'static Path {
    TIDEMARK.as_ref().unwrap()
}

/// The path of an example of the SDK.
pub fn example_path(name: &str) -> PathBuf {
    build(&["--package", "tidemark-client", "--example", name]).unwrap()
}

/// Builds one program with the profile and in the target directory of this test, and returns its path.
fn build(selection: &[&str]) -> Result<PathBuf, String> {
    // This test is somewhere below TARGET/PROFILE.
    let test = std::env::current_exe().unwrap();
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap().canonicalize().unwrap();
    let profile = test.strip_prefix(&target).unwrap().iter().next().unwrap();

    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "--message-format=json-render-diagnostics"]).args(selection);
    cargo.arg("--profile").arg(if profile == "debug" { "dev".as_ref() } else { profile });
    cargo.arg("--target-dir").arg(&target);
    // Cargo sets these for a test. Build scripts that watch them, such as ring's, would run again.
    for (name, _) in std::env::vars_os() {
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
        {
            cargo.env_remove(name);
        }
    }
    let output = cargo.current_dir(repository()).stderr(Stdio::inherit()).output().unwrap();
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<serde_json::Value>();
    let programs = messages.filter_map(|message| message.ok()?["executable"].as_str().map(PathBuf::from));
    programs.last().filter(|_| output.status.success()).ok_or_else(|| format!("cannot build {selection:?}"))
}

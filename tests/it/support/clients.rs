//! Foreign clients and servers, fetched into the target directory on first use.

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::{Server, tidemark_path};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients");

/// A browser keeps two cores busy by itself.
static BROWSER: Mutex<()> = Mutex::new(());

/// Runs `tests/clients/fetch` and returns the path that it prints. Only an ignored test may call this, also on a machine
/// that has the program already.
pub fn fetch(arguments: &[&str]) -> PathBuf {
    assert!(
        std::env::args_os().any(|argument| argument == "--ignored" || argument == "--include-ignored"),
        "this test needs {arguments:?}, but `cargo test` must need no foreign program: \
         mark it with #[ignore = \"real clients: needs PROGRAMS; run tests/clients/run\"]"
    );
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("clients");
    let output = Command::new(format!("{SCRIPTS}/fetch")).arg(dir).args(arguments).output().unwrap();
    assert!(
        output.status.success(),
        "cannot fetch {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap().trim_end().into()
}

/// Writes `ca.pem`, `server.pem` and `server.key` into the scratch folder, for a second server with TLS.
pub fn write_certificates(server: &Server) {
    let subject = |name: &str| {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let mut authority = subject("ca");
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let own = CertifiedIssuer::signed_by(subject("server"), KeyPair::generate().unwrap(), &ca).unwrap();
    for (name, text) in
        [("ca.pem", ca.pem()), ("server.pem", own.pem()), ("server.key", own.key().serialize_pem())]
    {
        std::fs::write(server.scratch().join(name), text).unwrap();
    }
}

/// Runs the tests of one file in `tests/clients` against `server`.
pub fn pytest(server: &Server, file: &str) {
    pytest_with(server, file, &[]);
}

/// As [`pytest`], with further environment variables.
pub fn pytest_with(server: &Server, file: &str, variables: &[(&str, &OsStr)]) {
    pytest_in("requirements.txt", server, file, variables);
}

/// As [`pytest_with`], with the packages of another file in `tests/clients`.
pub fn pytest_in(requirements: &str, server: &Server, file: &str, variables: &[(&str, &OsStr)]) {
    let output = Command::new(fetch(&["python", requirements]))
        .args(["-m", "pytest", "-qrs", "--tb=short", "-p", "no:cacheprovider", "-p", "pytest_timeout"])
        // A signal cannot interrupt a connector that hangs in native code.
        .args(["--timeout=300", "--timeout-method=thread", file])
        .current_dir(SCRIPTS)
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        .envs(variables.iter().copied())
        .env("no_proxy", "127.0.0.1,localhost")
        .env("TIDEMARK_TEST_HTTP", server.http_address())
        .env("TIDEMARK_TEST_GRPC", server.address())
        .env("TIDEMARK_TEST_BINARY", tidemark_path())
        .env("TIDEMARK_TEST_SCRATCH", server.scratch())
        .env("TIDEMARK_TEST_PID", server.pid().to_string())
        .output()
        .unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{stdout}\n{stderr}");
    for skipped in stdout.lines().filter(|line| line.starts_with("SKIPPED")) {
        // The harness would hide `eprintln!` in a test that passes.
        writeln!(std::io::stderr().lock(), "warning: {skipped}").unwrap();
    }
}

/// As [`pytest_with`], for tests that drive Chromium.
pub fn pytest_in_browser(server: &Server, file: &str, variables: &[(&str, &OsStr)]) {
    let chromium = fetch(&["debian", "chromium-headless-shell", "fonts-dejavu-core", "fonts-inter"]);
    let _turn = BROWSER.lock();
    pytest_with(server, file, &[variables, &[("TIDEMARK_TEST_CHROMIUM", chromium.as_os_str())]].concat());
}

/// As [`pytest_with`], for tests that start Debian's InfluxDB with `tests/clients/influxql/influxd.py`.
pub fn pytest_with_influxdb(server: &Server, file: &str, variables: &[(&str, &OsStr)]) {
    let influxdb = fetch(&["debian", "influxdb", "influxdb-client", "tzdata"]);
    pytest_with(server, file, &[variables, &[("TIDEMARK_TEST_INFLUXDB", influxdb.as_os_str())]].concat());
}

/// Runs the tests of one file in `tests/clients` with Node.js.
pub fn node_test(file: &str, variables: &[(&str, &OsStr)]) {
    let mut node = Command::new(fetch(&["node"]).join("node"));
    node.arg(file).current_dir(SCRIPTS).env("NODE_PATH", fetch(&["npm"])).envs(variables.iter().copied());
    let output = node.output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{stdout}\n{stderr}");
}
